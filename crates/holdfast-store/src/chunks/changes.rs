//! Keeps the index entries that each chunk write or removal has changed, until the core collects them to update its
//! fingerprints.
//!
//! **Invariant**: either all changes of an operation are recorded here, or none. If none are, the core reads the index
//! (rule A2).

use std::collections::BTreeMap;

use holdfast_core::types::storage::{ChunkToken, IndexEntry};
use parking_lot::Mutex;

use super::ChunkLocation;

/// The index entries that each operation has changed. `None` means unknown, for a write that may replace an entry.
#[derive(Default)]
pub(crate) struct IndexChanges(Mutex<BTreeMap<ChunkToken, Option<Vec<IndexEntry>>>>);

impl IndexChanges {
    pub(super) fn record(&self, token: ChunkToken, locations: &[ChunkLocation]) {
        let entries = locations.iter().map(|at| at.header.entry(at.piece, at.digest));
        self.0.lock().entry(token).or_insert_with(|| Some(entries.collect()));
    }

    /// Marks a chunk operation's changes of the chunk index as unknown, so that no incomplete list is recorded later.
    pub(super) fn mark_unknown(&self, token: ChunkToken) {
        self.0.lock().insert(token, None);
    }

    pub(crate) fn take(&self, token: ChunkToken) -> Option<Vec<IndexEntry>> {
        self.0.lock().remove(&token).flatten()
    }
}
