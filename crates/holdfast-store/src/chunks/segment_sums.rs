//! The sum of the hashes of each segment's index entries, while a scrub runs. The scrub compares it with the sum for
//! the segment's records, and so finds missing records without a lookup for each.
//!
//! A scrub takes days, so removals subtract their entries. A wrong sum only makes the scrub read that segment's pieces
//! one by one.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};

use holdfast_core::types::erasure::PieceId;
use parking_lot::Mutex;

use super::{ChunkLocation, SegmentNumber, index};

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SegmentSum {
    pub sum: u64,
    /// The end of the segment's last indexed record. Records beyond it were written after the scrub began.
    pub end: u64,
}

#[derive(Debug, Default)]
pub(super) struct SegmentSums {
    /// A randomly seeded hasher, so that no upload can forge a record that makes up for a missing one in a sum.
    hasher: RandomState,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    sums: BTreeMap<SegmentNumber, SegmentSum>,
    /// The last chunk index entry whose hash the scrub has added to its segment's sum. Entries come in order of id.
    last_added: Option<PieceId>,
}

impl SegmentSums {
    pub(super) fn hash(&self, location: &ChunkLocation) -> u64 {
        self.hasher
            .hash_one((index::entry_key(location.id()), index::encode_entry(location)))
    }

    pub(super) fn clear(&self) {
        *self.state.lock() = State::default();
    }

    pub(super) fn add(&self, entry: &ChunkLocation) {
        let (hash, mut state) = (self.hash(entry), self.state.lock());
        state.last_added = Some(entry.id());
        let segment = state.sums.entry(entry.segment).or_default();
        (segment.sum, segment.end) = (segment.sum.wrapping_add(hash), segment.end.max(entry.end()));
    }

    /// Subtracts an index entry that is about to be removed from its segment's sum, if the sum includes it.
    pub(super) fn subtract(&self, entry: &ChunkLocation) {
        let mut state = self.state.lock();
        if Some(entry.id()) <= state.last_added
            && let Some(segment) = state.sums.get_mut(&entry.segment)
            && entry.offset < segment.end
        {
            segment.sum = segment.sum.wrapping_sub(self.hash(entry));
        }
    }

    /// Keeps the scrub from reading a segment that is removed.
    pub(super) fn forget(&self, number: SegmentNumber) {
        self.state.lock().sums.remove(&number);
    }

    pub(super) fn of(&self, number: SegmentNumber) -> SegmentSum {
        self.state.lock().sums.get(&number).copied().unwrap_or_default()
    }

    /// The first segment at or after `from` that had index entries when the scrub summed them.
    pub(super) fn first_from(&self, from: SegmentNumber) -> Option<SegmentNumber> {
        self.state.lock().sums.range(from..).next().map(|(number, _)| *number)
    }
}
