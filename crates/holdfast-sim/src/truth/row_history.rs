//! Every value that the rows of one disk have had, and which of those values were synced.
//!
//! A message describes a disk as it was at some moment since its request arrived. So checkers ask what a row has held
//! since then, and need not know when a node read or wrote it.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use holdfast_core::types::ids::VersionId;
use holdfast_core::types::place::{Place, after_key};
use holdfast_core::types::record::Record;
use holdfast_core::types::storage::{Batch, ReadError, Space, Storage, Visit, WriteSeq};
use holdfast_core::wire::format::hint::decode_hint;
use holdfast_core::wire::format::record::decode_row;
use holdfast_store::MemoryStore;

/// The key of the tick bound in [`Space::Meta`] (docs/internals/format.md).
pub const TICK_BOUND_KEY: &[u8] = b"tick-bound";

/// What a read of a row returns.
pub type RowValue = Result<Option<Bytes>, ReadError>;

/// One change of a batch.
#[derive(Clone, Debug)]
pub struct BatchChange {
    pub seq: WriteSeq,
    pub space: Space,
    pub key: Vec<u8>,
    pub before: RowValue,
    pub after: Option<Bytes>,
}

/// A value that a batch has replaced.
#[derive(Debug)]
struct Replaced {
    value: RowValue,
    at_us: u64,
    /// The process that wrote the batch. Each numbers its batches from 1.
    incarnation: u32,
    seq: WriteSeq,
    /// A power cut has undone the batch that wrote this value, so it was never synced.
    is_undone: bool,
}

#[derive(Debug, Default)]
pub struct RowHistory {
    /// By space and key, oldest first.
    replaced: [BTreeMap<Vec<u8>, Vec<Replaced>>; Space::ALL.len()],
    of_step: Vec<BatchChange>,
    begun_us: Option<u64>,
}

impl RowHistory {
    /// Notes a batch before the store applies it. Rows that a node derives from others are left out.
    pub fn note_batch(&mut self, store: &MemoryStore, seq: WriteSeq, batch: &Batch) {
        for (space, key, after) in &batch.changes {
            let is_followed = match space {
                Space::Meta => key == TICK_BOUND_KEY,
                Space::Counts | Space::Versions | Space::HintVersions => false,
                Space::Dead | Space::Strays => false,
                _ => true,
            };
            if is_followed {
                self.of_step.push(BatchChange {
                    seq,
                    space: *space,
                    key: key.clone(),
                    before: store.get(*space, key),
                    after: after.clone(),
                });
            }
        }
    }

    /// When a node first ran on this disk.
    #[must_use]
    pub const fn begun_us(&self) -> Option<u64> {
        self.begun_us
    }

    /// Dates the writes of a step, and returns them.
    pub fn end_step(&mut self, at_us: u64, incarnation: u32) -> Vec<BatchChange> {
        self.begun_us.get_or_insert(at_us);
        for write in &self.of_step {
            let of_row = self.replaced[write.space as usize].entry(write.key.clone());
            of_row.or_default().push(Replaced {
                value: write.before.clone(),
                at_us,
                incarnation,
                seq: write.seq,
                is_undone: false,
            });
        }
        std::mem::take(&mut self.of_step)
    }

    /// Notes that a power cut has undone a process's batches after `last_kept`. The first of them that changed a row
    /// replaced a value that stays.
    pub fn note_power_cut(&mut self, incarnation: u32, last_kept: WriteSeq) {
        for values in self.replaced.iter_mut().flat_map(BTreeMap::values_mut) {
            let is_lost = |old: &&mut Replaced| old.incarnation == incarnation && old.seq > last_kept;
            (values.iter_mut().filter(is_lost).skip(1)).for_each(|old| old.is_undone = true);
        }
    }
}

/// A member's disk, together with the earlier values of its rows.
#[derive(Clone, Copy)]
pub struct DiskView<'a> {
    pub store: &'a MemoryStore,
    pub history: &'a RowHistory,
    pub incarnation: u32,
    /// Until when its machine may have had another disk, whose past is not known.
    pub replaced_us: Option<u64>,
    /// Those other disks.
    pub predecessors: &'a [(MemoryStore, RowHistory)],
}

impl DiskView<'_> {
    fn replaced(&self, space: Space, key: &[u8]) -> &[Replaced] {
        self.history.replaced[space as usize]
            .get(key)
            .map_or(&[], Vec::as_slice)
    }

    /// The values that a row has had since then, newest first.
    pub fn values_since(&self, space: Space, key: &[u8], since_us: u64) -> impl Iterator<Item = RowValue> {
        let earlier = self.replaced(space, key).iter().rev();
        let earlier = earlier.take_while(move |old| old.at_us >= since_us);
        std::iter::once(self.store.get(space, key)).chain(earlier.map(|old| old.value.clone()))
    }

    pub fn value_at(&self, space: Space, key: &[u8], at_us: u64) -> RowValue {
        self.values_since(space, key, at_us).last().unwrap_or(Ok(None))
    }

    /// Whether a power cut at some moment since then would have left a value that passes the test. `None` if that is
    /// not known, because the row was unreadable or the disk was replaced.
    pub fn has_synced(&self, space: Space, key: &[u8], since_us: u64, test: impl Fn(&Bytes) -> bool) -> Option<bool> {
        let replaced = self.replaced(space, key);
        let is_unsynced = |old: &&Replaced| old.incarnation == self.incarnation && old.seq > self.store.last_synced();
        let unsynced_count = replaced.iter().rev().take_while(is_unsynced).count();
        let (earlier, unsynced) = replaced.split_at(replaced.len() - unsynced_count);
        let last = (unsynced.first()).map_or_else(|| self.store.get(space, key), |old| old.value.clone());
        let earlier = earlier.iter().rev().take_while(|old| old.at_us >= since_us);
        let earlier = earlier.filter(|old| !old.is_undone);
        let mut is_known = self.replaced_us < Some(since_us);
        for value in std::iter::once(last).chain(earlier.map(|old| old.value.clone())) {
            match value {
                Ok(Some(row)) if test(&row) => return Some(true),
                Ok(_) => {}
                Err(_) => is_known = false,
            }
        }
        is_known.then_some(false)
    }

    /// Whether this disk or a predecessor has at any time synced a value that passes the test. `None` if that is not known,
    /// because the row has been unreadable.
    pub fn has_ever_synced(&self, space: Space, key: &[u8], test: impl Fn(&Bytes) -> bool) -> Option<bool> {
        let predecessors = self.predecessors.iter().map(|(store, history)| (store, history));
        let mut is_known = true;
        for (store, history) in std::iter::once((self.store, self.history)).chain(predecessors) {
            let disk = DiskView {
                store,
                history,
                replaced_us: None,
                ..*self
            };
            match disk.has_synced(space, key, 0, &test) {
                Some(true) => return Some(true),
                Some(false) => {}
                None => is_known = false,
            }
        }
        is_known.then_some(false)
    }

    /// [`Self::has_synced`] for a record or a hint.
    pub fn has_synced_record(
        &self,
        space: Space,
        place: &Place,
        since_us: u64,
        test: impl Fn(&Record) -> bool,
    ) -> Option<bool> {
        let test = |row: &Bytes| record_in(space, row).is_some_and(|record| test(&record));
        self.has_synced(space, &place.row_key(), since_us, test)
    }

    /// Whether a row with `from <= key < to` has been written since then.
    #[must_use]
    pub fn has_changed(&self, space: Space, from: &[u8], to: &[u8], since_us: u64) -> bool {
        let bounds = (Bound::Included(from.min(to)), Bound::Excluded(to));
        let mut rows = self.history.replaced[space as usize].range::<[u8], _>(bounds);
        rows.any(|(_, replaced)| replaced.last().is_some_and(|old| old.at_us >= since_us))
    }

    /// The rows with `from <= key < to`, or `None` if one is unreadable.
    #[must_use]
    pub fn rows(&self, space: Space, from: &[u8], to: &[u8]) -> Option<Vec<(Vec<u8>, Bytes)>> {
        let mut rows = Vec::new();
        let scanned = self.store.scan(space, from, to, &mut |key, row| {
            rows.push((key.to_vec(), Bytes::copy_from_slice(row)));
            Visit::Next
        });
        scanned.ok().map(|()| rows)
    }

    /// The records of a key's versions that have not changed since then, without the null version.
    #[must_use]
    pub fn steady_versions(&self, space: Space, place: &Place, since_us: u64) -> Option<Vec<Record>> {
        let [from, to] = version_range(place);
        let rows = self.rows(space, &from, &to)?;
        let is_steady = |key: &[u8]| self.replaced(space, key).last().is_none_or(|old| old.at_us < since_us);
        let steady = rows.iter().filter(|(key, _)| is_steady(key));
        steady.map(|(_, row)| record_in(space, row)).collect()
    }
}

/// The row keys of a key's versions, without the null version.
#[must_use]
pub fn version_range(place: &Place) -> [Vec<u8>; 2] {
    let [first, last] = [1, u128::MAX].map(|id| place.of_version(VersionId(id)).row_key());
    [first, after_key(&last)]
}

/// The record in a row of [`Space::Rows`] or [`Space::Hints`].
#[must_use]
pub fn record_in(space: Space, row: &[u8]) -> Option<Record> {
    match space {
        Space::Hints => decode_hint(row).ok().map(|hint| hint.record),
        _ => decode_row(row).ok().map(|(_, record)| record),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_counts_from_its_sync_until_it_is_replaced() {
        let (mut store, mut history) = (MemoryStore::new(), RowHistory::default());
        for (at_us, value) in [(10, "first"), (20, "second")] {
            let mut batch = Batch::default();
            batch.put(Space::Parts, b"key".to_vec(), value);
            history.note_batch(&store, WriteSeq(store.last_write().0 + 1), &batch);
            store.write(batch);
            history.end_step(at_us, 0);
        }
        let synced_since = |store: &MemoryStore, since_us| {
            let disk = DiskView {
                store,
                history: &history,
                incarnation: 0,
                replaced_us: None,
                predecessors: &[],
            };
            ["first", "second"].map(|value| disk.has_synced(Space::Parts, b"key", since_us, |row| row == value))
        };
        assert_eq!(synced_since(&store, 0), [Some(false), Some(false)]);
        store.sync_up_to(WriteSeq(1));
        assert_eq!(synced_since(&store, 30), [Some(true), Some(false)]);
        store.sync();
        assert_eq!(synced_since(&store, 15), [Some(true), Some(true)]);
        assert_eq!(synced_since(&store, 30), [Some(false), Some(true)]);
        store.corrupt(Space::Parts, b"key");
        assert_eq!(synced_since(&store, 30), [None, None]);
    }

    #[test]
    fn a_value_that_a_power_cut_has_undone_was_never_synced() {
        let (mut store, mut history) = (MemoryStore::new(), RowHistory::default());
        let values = ["kept", "undone", "last"];
        for value in values {
            let mut batch = Batch::default();
            batch.put(Space::Parts, b"key".to_vec(), value);
            history.note_batch(&store, WriteSeq(store.last_write().0 + 1), &batch);
            store.write(batch);
            history.end_step(10, 0);
        }
        store.crash_keeping(1, 0);
        history.note_power_cut(0, WriteSeq(1));
        let disk = DiskView {
            store: &store,
            history: &history,
            incarnation: 1,
            replaced_us: None,
            predecessors: &[],
        };
        let synced = values.map(|value| disk.has_synced(Space::Parts, b"key", 0, |row| row == value));
        assert_eq!(synced, [Some(true), Some(false), Some(false)]);
    }
}
