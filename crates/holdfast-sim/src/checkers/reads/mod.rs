//! The checkers of gets and listings, and of the rows that a step reads.

pub mod current;
pub mod holders;
pub mod listing;
pub mod loaded;
pub mod observers;
pub mod sloppy;
