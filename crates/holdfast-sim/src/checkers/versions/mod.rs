//! The checkers of versions and locks.

pub mod disks;
pub mod history;
pub mod reads;
pub mod writes;
