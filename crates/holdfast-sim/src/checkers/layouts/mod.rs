//! The checkers of layouts, and of the fills and handovers that follow a change.

pub mod choices;
pub mod epochs;
pub mod fences;
pub mod fills;
pub mod handovers;
pub mod moved_rows;
pub mod successors;
pub mod votes;
