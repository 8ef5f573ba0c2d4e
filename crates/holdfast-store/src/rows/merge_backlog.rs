//! Keeps fjall out of the two levels that the store is merging, by a write stall.
//!
//! fjall moves tables out of a level from 1 on only if that level has over 256 MiB. It can move them into a gap between
//! the tables that we are replacing, where they would overlap our output. A later merge could then drop a tombstone
//! without its row.
//!
//! **Invariant**: while we merge a level, the levels above it and the memtables (the *backlog*) stay below that size.

use fjall::{AbstractTree, Keyspace};
use parking_lot::Mutex;

/// The size of the merge backlog at which writers stall. It lies 32 MiB below fjall's threshold, for writes that have
/// already passed the check.
pub(super) const BACKLOG_BYTES_MAX: u64 = if cfg!(test) { 32 << 20 } else { 224 << 20 };
/// The largest backlog of unmerged writes with which a merge begins, so that it usually ends before writers have to
/// stall.
const INITIAL_BYTES_MAX: u64 = BACKLOG_BYTES_MAX / 4;

/// The keyspace that the store is merging, if any, and the level that it merges into the next.
#[derive(Default)]
pub(super) struct MergeBacklog(Mutex<Option<(Keyspace, u8)>>);

/// A guard that stalls writers whenever the backlog of a merge is full, until it is dropped.
pub(super) struct BacklogLimit<'a>(&'a MergeBacklog);

impl MergeBacklog {
    /// Begins to limit the writes that may pile up above `level` while it is merged. Returns `None` if the levels above
    /// are too large, and must be merged first.
    pub(super) fn limit(&self, keyspace: &Keyspace, level: u8) -> Option<BacklogLimit<'_>> {
        *self.0.lock() = Some((keyspace.clone(), level));
        let limit = BacklogLimit(self);
        (bytes_above(keyspace, level) <= INITIAL_BYTES_MAX).then_some(limit)
    }

    /// Whether writers must wait for the merge to end.
    pub(super) fn is_full(&self, memtable_bytes: u64) -> bool {
        (self.0.lock().as_ref())
            .is_some_and(|(keyspace, level)| memtable_bytes + bytes_above(keyspace, *level) > BACKLOG_BYTES_MAX)
    }
}

impl Drop for BacklogLimit<'_> {
    fn drop(&mut self) {
        *self.0.0.lock() = None;
    }
}

fn bytes_above(keyspace: &Keyspace, level: u8) -> u64 {
    let version = keyspace.tree.current_version();
    version.iter_levels().take(level.into()).map(|level| level.size()).sum()
}
