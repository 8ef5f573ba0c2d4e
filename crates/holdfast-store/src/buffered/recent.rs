//! The newest writes of the core, in memory: those that the engine does not have yet, and those that a
//! load under way may have missed.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;

use bytes::Bytes;
use holdfast_core::types::storage::{Space, WriteSeq};

/// The newest change of each row, and the batch that made it. `None` is a removal.
type Changes = BTreeMap<Bytes, (WriteSeq, Option<Bytes>)>;

#[derive(Default)]
pub(super) struct RecentWrites {
    spaces: [Changes; Space::ALL.len()],
    /// All changes, oldest first, each with its size in bytes.
    order: VecDeque<(WriteSeq, Space, Bytes, usize)>,
    bytes: usize,
    /// Every batch after this one is here.
    complete_after: WriteSeq,
}

impl RecentWrites {
    pub(super) fn insert(&mut self, seq: WriteSeq, space: Space, key: Bytes, value: Option<Bytes>) {
        // The core's own few rows stay for good, so they need no load.
        if space != Space::Meta {
            let bytes = key.len() + value.as_ref().map_or(0, Bytes::len);
            self.bytes += bytes;
            self.order.push_back((seq, space, key.clone(), bytes));
        }
        self.spaces[space as usize].insert(key, (seq, value));
    }

    /// The newest value of a row. `None`: it has not changed lately.
    pub(super) fn get(&self, space: Space, key: &[u8]) -> Option<Option<Bytes>> {
        self.spaces[space as usize].get(key).map(|(_, value)| value.clone())
    }

    /// Whether a row with `from <= key < to` has changed after a batch. The range must not be reversed.
    pub(super) fn has_changed(&self, space: Space, from: &[u8], to: &[u8], after: WriteSeq) -> bool {
        let range = (Bound::Included(from), Bound::Excluded(to));
        self.spaces[space as usize]
            .range::<[u8], _>(range)
            .any(|(_, (seq, _))| *seq > after)
    }

    pub(super) const fn complete_after(&self) -> WriteSeq {
        self.complete_after
    }

    /// Forgets the oldest changes up to the batch `up_to`, until no more than `bytes_max` are left.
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
