//! The checkers of records: their dots and contexts, the puts that write them, and the hints and comparisons that spread them.

pub mod acked_kept;
pub mod answers;
pub mod bodies;
pub mod catching_up;
pub mod clocks;
pub mod contexts;
pub mod dots;
pub mod fan_outs;
pub mod hosts;
pub mod lives;
pub mod puts;
pub mod repairs;
pub mod replaced;
pub mod retries;
pub mod rows;
pub mod stand_ins;
