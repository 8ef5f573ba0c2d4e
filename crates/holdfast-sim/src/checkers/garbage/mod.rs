//! The checkers of garbage collection.

pub mod agreements;
pub mod forgotten;
pub mod gates;
pub mod names;
pub mod removals;
