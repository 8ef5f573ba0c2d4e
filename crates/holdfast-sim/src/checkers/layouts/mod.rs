//! The checkers of layouts, and of the fills and handovers that follow a change.

pub mod choices;
pub mod epochs;
pub mod fills;
pub mod handovers;
