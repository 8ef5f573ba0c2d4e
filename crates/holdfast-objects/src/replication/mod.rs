//! Sends a bucket's versions to another store (rules M12, M13).

pub mod rules;
pub(crate) mod state;
