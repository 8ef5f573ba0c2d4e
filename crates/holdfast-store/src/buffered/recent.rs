//! The core's newest writes, in memory: those that the engine does not have yet, and those that a running load of rows
//! may have missed.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;

use bytes::Bytes;
use holdfast_core::types::storage::{Space, WriteSeq};

/// The newest change of each row, and the batch that made it. `None` is a removal.
type Changes = BTreeMap<Bytes, (WriteSeq, Option<Bytes>)>;

#[derive(Default)]
pub(super) struct RecentWrites {
    spaces: [Changes; Space::ALL.len()],
    /// All buffered changes of rows, oldest first, each with its size in bytes.
    order: VecDeque<(WriteSeq, Space, Bytes, usize)>,
    bytes: usize,
    /// The buffer of recent writes holds every batch after this sequence number.
    complete_after: WriteSeq,
}

impl RecentWrites {
    pub(super) fn insert(&mut self, seq: WriteSeq, space: Space, key: Bytes, value: Option<Bytes>) {
        // The few rows of `Space::Meta` are never evicted, so the core can read them without a load.
        if space != Space::Meta {
            let bytes = key.len() + value.as_ref().map_or(0, Bytes::len);
            self.bytes += bytes;
            self.order.push_back((seq, space, key.clone(), bytes));
        }
        self.spaces[space as usize].insert(key, (seq, value));
    }

    /// The newest value of a row, or `None` if the row is not among the recent writes.
    pub(super) fn get(&self, space: Space, key: &[u8]) -> Option<Option<Bytes>> {
        self.spaces[space as usize].get(key).map(|(_, value)| value.clone())
    }

    /// Whether a row with `from <= key < to` has changed after the batch `after`. The range must not be reversed.
    pub(super) fn has_changed(&self, space: Space, from: &[u8], to: &[u8], after: WriteSeq) -> bool {
        let range = (Bound::Included(from), Bound::Excluded(to));
        self.spaces[space as usize]
            .range::<[u8], _>(range)
            .any(|(_, (seq, _))| *seq > after)
    }

    pub(super) const fn complete_after(&self) -> WriteSeq {
        self.complete_after
    }

    /// Evicts the oldest buffered changes, up to the batch `up_to`, until at most `bytes_max` bytes are left.
    pub(super) fn forget(&mut self, up_to: WriteSeq, bytes_max: usize) {
        while let Some((seq, space, key, bytes)) = self
            .order
            .pop_front_if(|(seq, ..)| *seq <= up_to && self.bytes >= bytes_max)
        {
            self.bytes -= bytes;
            self.complete_after = seq;
            let changes = &mut self.spaces[space as usize];
            if changes.get(&key).is_some_and(|(newest, _)| *newest == seq) {
                changes.remove(&key);
            }
        }
    }
}
