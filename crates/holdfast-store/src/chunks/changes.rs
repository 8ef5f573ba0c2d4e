//! Keeps the index entries that each write or removal has changed, until the core takes them for its fingerprints.
//!
//! **Invariant**: an operation has its complete changes here, or nothing. Then the core reads the index (rule A2).

use std::collections::BTreeMap;

use holdfast_core::types::storage::{ChunkToken, IndexEntry};
use parking_lot::Mutex;

use super::ChunkLocation;

/// `None` marks a write that may replace an entry.
#[derive(Default)]
pub(crate) struct IndexChanges(Mutex<BTreeMap<ChunkToken, Option<Vec<IndexEntry>>>>);

impl IndexChanges {
    pub(super) fn record(&self, token: ChunkToken, locations: &[ChunkLocation]) {
        let entries = locations.iter().map(|at| at.header.entry(at.piece, at.digest));
        self.0.lock().entry(token).or_insert_with(|| Some(entries.collect()));
    }

    /// Whatever else is recorded for this operation would be incomplete.
    pub(super) fn mark_unknown(&self, token: ChunkToken) {
        self.0.lock().insert(token, None);
    }

    pub(crate) fn take(&self, token: ChunkToken) -> Option<Vec<IndexEntry>> {
        self.0.lock().remove(&token).flatten()
    }
}
