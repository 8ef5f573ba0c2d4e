//! The promises of the cluster, with a file for each. A checker is a function that takes the true
//! history and something that was observed, and returns what is wrong with it.

pub mod acked_kept;
pub mod bodies;
pub mod budget;
pub mod choices;
pub mod chosen;
pub mod clocks;
pub mod contexts;
pub mod current;
pub mod dots;
pub mod durable;
pub mod failed_disks;
pub mod fan_outs;
pub mod fills;
pub mod forgotten;
pub mod gates;
pub mod hosts;
pub mod judged;
pub mod layouts;
pub mod linearizable;
pub mod listing;
pub mod lives;
pub mod loaded;
pub mod membership;
pub mod names;
pub mod observers;
pub mod pieces;
pub mod registers;
pub mod repairs;
pub mod replaced;
pub mod retries;
pub mod stand_ins;
#[cfg(test)]
mod tests;
pub mod uploads;
pub mod versions;
pub mod votes;
pub mod witness;

pub use crate::promise::{Promise, Violation};
