//! Every judgement of a run, in a folder for each subject. `promise.rs` lists what is judged.
//!
//! Most checkers are functions that take the true history and something that was observed, and return what is wrong with
//! it. Those that read disks, links or processes are methods that this module adds to `World`. The world calls them at each
//! step, mostly through `steps.rs`, and imports nothing from here.

pub mod chunks;
pub mod claims;
pub mod converged;
pub mod evidence;
pub mod failures;
pub mod garbage;
pub mod healing_cost;
pub mod layouts;
pub mod members;
pub mod reads;
pub mod records;
pub mod replicas;
pub mod responsive;
pub mod rounds;
pub mod steps;
#[cfg(test)]
mod tests;
pub mod versions;
