//! The checkers of versions and locks.

pub mod history;
