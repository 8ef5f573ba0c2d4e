//! How commands talk to people: results, progress bars and questions.

pub(crate) mod confirm;
pub mod print;
pub(crate) mod progress;
pub(crate) mod wording;
