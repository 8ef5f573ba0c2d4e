//! How commands talk to people: results, progress bars and questions.

pub mod confirm;
pub mod print;
pub mod progress;
