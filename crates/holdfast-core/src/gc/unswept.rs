//! Tracks the *unswept* chunks: those on this disk that no sweep has found in an object yet (rule D10).
//!
//! **Invariant**: an unswept chunk is listed in memory, or its commit deadline is at or above the partition's bound.
//! The disk has only a watermark for each partition, which no such deadline is below. After a start the watermark is
//! the bound. A repair may write a chunk long after its deadline, and then lowers the watermark.
//!
//! **Weak**: a crash right after such a write can lose the lower watermark. That costs only space, until `recheck.rs`
//! finds the chunk.

use alloc::vec::Vec;

use crate::gc::GcStep;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::ids::{ChunkId, Partition};
use crate::types::storage::{Batch, Space};
use crate::wire::format::rows::{decode, encode};

/// The most unswept chunks listed for a partition. Each costs a seek, so for many more a scan of its index is cheaper.
const LISTED_MAX: usize = 32;

/// The chunks of one partition that no sweep has found in an object yet.
pub(super) struct Unswept {
    /// The next garbage sweep checks all chunks with this commit deadline or a later one, even if they are not listed.
    pub(super) from_ms: u64,
    /// The unswept chunks that are listed individually, sorted by commit deadline.
    pub(super) listed: Vec<(u64, ChunkId)>,
}

impl Unswept {
    pub(super) const NONE: Self = Self {
        from_ms: u64::MAX,
        listed: Vec::new(),
    };

    pub(super) fn contains(&self, deadline_ms: u64, id: ChunkId) -> bool {
        deadline_ms >= self.from_ms || self.listed.binary_search(&(deadline_ms, id)).is_ok()
    }

    /// Marks a chunk for the next garbage sweep. A full list evicts its latest chunk, so that a few repairs of old
    /// chunks do not lower `from_ms` to their old deadlines.
    pub(super) fn insert(&mut self, deadline_ms: u64, id: ChunkId) {
        if self.contains(deadline_ms, id) {
            return;
        }
        let at = self.listed.partition_point(|listed| *listed < (deadline_ms, id));
        self.listed.insert(at, (deadline_ms, id));
        if self.listed.len() >= LISTED_MAX
            && let Some((latest_ms, _)) = self.listed.pop()
        {
            self.from_ms = self.from_ms.min(latest_ms);
        }
    }

    /// Whether the list of chunks for the next garbage sweep is under half full. The rest is reserved for repairs.
    pub(super) const fn has_room(&self) -> bool {
        self.listed.len() < LISTED_MAX / 2
    }

    pub(super) fn merge(&mut self, other: &Self) {
        self.from_ms = self.from_ms.min(other.from_ms);
        other
            .listed
            .iter()
            .for_each(|(deadline_ms, id)| self.insert(*deadline_ms, *id));
    }

    fn earliest_ms(&self) -> u64 {
        self.listed
            .first()
            .map_or(self.from_ms, |(first_ms, _)| self.from_ms.min(*first_ms))
    }
}

fn mark_key(partition: Partition) -> Vec<u8> {
    [b"swept".as_slice(), &partition.0.to_be_bytes()].concat()
}

impl GcStep<'_> {
    /// Reads a number from [`Space::Meta`]. Returns `None` if its row is missing or damaged.
    pub(super) fn stored_number(&self, key: &[u8]) -> Option<u64> {
        decode("state of the sweep", &self.disk().read_meta(key).ok()??).ok()
    }

    pub(super) fn store_number(&mut self, key: &[u8], number: u64) {
        if self.stored_number(key) != Some(number) && !self.io().storage().refuses_deletions() {
            let mut batch = Batch::default();
            batch.put(Space::Meta, key.to_vec(), encode(&number, 9));
            self.disk_mut().write_changes(batch);
        }
    }

    fn mark_ms(&self, partition: Partition) -> u64 {
        self.stored_number(&mark_key(partition)).unwrap_or(0)
    }

    pub(super) fn unswept(&mut self, partition: Partition) -> &mut Unswept {
        let is_known = self.gc.unswept.contains_key(&partition);
        let from_ms = if is_known { 0 } else { self.mark_ms(partition) };
        self.gc.unswept.entry(partition).or_insert(Unswept {
            from_ms,
            ..Unswept::NONE
        })
    }

    /// Marks a chunk for a later sweep, because a piece of it was written or the homes' answer was not final.
    pub(crate) fn sweep_later(&mut self, partition: Partition, id: ChunkId, deadline_ms: u64) {
        self.unswept(partition).insert(deadline_ms, id);
        if deadline_ms < self.mark_ms(partition) {
            self.store_number(&mark_key(partition), deadline_ms);
        }
    }

    /// Stores the commit deadline below which a partition's chunks need no garbage sweep. It is never in the future.
    pub(super) fn advance_mark(&mut self, partition: Partition) {
        let mark_ms = self.unswept(partition).earliest_ms().min(self.now().wall_ms);
        self.store_number(&mark_key(partition), mark_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::ids::PartId;

    #[test]
    fn a_full_list_forgets_no_chunk_and_an_old_one_does_not_lower_the_bound() {
        let (mut unswept, id) = (
            Unswept::NONE,
            ChunkId {
                part: PartId(1),
                index: 0,
            },
        );
        let mut deadlines = (0..200).map(|number| 1_000 + number * 77 % 200).chain([5]);
        deadlines
            .clone()
            .for_each(|deadline_ms| unswept.insert(deadline_ms, id));
        assert!(deadlines.all(|deadline_ms| unswept.contains(deadline_ms, id)));
        assert!(unswept.listed.len() < LISTED_MAX && !unswept.contains(999, id));
        assert_eq!(unswept.earliest_ms(), 5);
    }
}
