//! Saves what is intact in a damaged store (rules R4, R6). [`OldStore`] reads any store, and [`mend`] gives one new
//! rows that hold all that could be read.

mod mend;
mod segment_copy;

pub use crate::old_store::{Damage, OldPiece, OldStore, RowLoss};
pub use mend::{MendOptions, MendProgress, Mended, REPORT_FILE, Reconciler, examine, is_unfinished_copy, mend};
