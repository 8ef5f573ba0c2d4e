//! Counts the hints on this disk, by home and by partition, so that handoff and gossip need no scan.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::replica::hints::damaged::DamagedHints;
use crate::replica::scan_skipping_corruption::{END, ScannedRow, scan_skipping_corruption};
use crate::types::ids::{NodeId, Partition};
use crate::types::storage::{ReadError, Space, Storage};
use crate::wire::format::hint::decode_owed;

/// The undelivered hints that this node holds for one home.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Owed {
    pub home: NodeId,
    /// The number of hints for the home, for records and chunks together.
    pub count: u64,
    /// Since when this node has held hints for the home without a break, in microseconds since the start. Hints found
    /// on disk count from the start.
    pub since_us: u64,
}

/// How many hints this node has, by home and by partition, exactly as on disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct HintIndex {
    owed: BTreeMap<NodeId, Owed>,
    partitions: BTreeMap<Partition, u64>,
    /// How many hints of each partition were added since this process started.
    begun: BTreeMap<Partition, u64>,
    /// How many chunks have a hint. Beside a witness, these are the chunks with a single copy (rule W3).
    pub(crate) chunk_count: u64,
    pub(super) damaged: DamagedHints,
}

impl HintIndex {
    /// Counts the hints on disk. A damaged hint is counted, though not for a home.
    pub(crate) fn read(storage: &dyn Storage) -> Result<Self, ReadError> {
        let mut index = Self::default();
        for space in [Space::Hints, Space::ChunkHints] {
            scan_skipping_corruption(storage, space, &[], &END, &mut |key, row| {
                let partition = partition_of_key(key);
                let owed = match row {
                    ScannedRow::Sound(row) => decode_owed(row).ok(),
                    ScannedRow::Damaged | ScannedRow::Hidden => None,
                };
                if let Some(owed) = owed {
                    index.change(partition, &[], &owed, 0);
                    index.chunk_count += u64::from(space == Space::ChunkHints);
                    return true;
                }
                *index.partitions.entry(partition).or_default() += 1;
                if row != ScannedRow::Hidden {
                    index.damaged.note(space, key);
                }
                true
            })?;
        }
        Ok(index)
    }

    /// Recounts all hints on disk, which is needed after the removal of damaged hints whose homes are unknown.
    pub(super) fn recount(&mut self, storage: &dyn Storage, now_us: u64) -> Result<(), ReadError> {
        let mut counted = Self::read(storage)?;
        for owed in counted.owed.values_mut() {
            owed.since_us = self.owed.get(&owed.home).map_or(now_us, |known| known.since_us);
        }
        self.owed = counted.owed;
        self.chunk_count = counted.chunk_count;
        self.partitions = counted.partitions;
        self.damaged.note_all(counted.damaged);
        Ok(())
    }

    /// Updates the counts for a hint whose homes change. Returns whether the set of partitions with hints has changed.
    pub(super) fn change(&mut self, partition: Partition, before: &[NodeId], after: &[NodeId], now_us: u64) -> bool {
        for home in after.iter().filter(|home| !before.contains(home)) {
            let first = Owed {
                home: *home,
                count: 0,
                since_us: now_us,
            };
            self.owed.entry(*home).or_insert(first).count += 1;
        }
        for home in before.iter().filter(|home| !after.contains(home)) {
            lower(&mut self.owed, *home, |owed| &mut owed.count);
        }
        let known = self.partitions.len();
        match (before.is_empty(), after.is_empty()) {
            (true, false) => {
                *self.partitions.entry(partition).or_default() += 1;
                *self.begun.entry(partition).or_default() += 1;
            }
            (false, true) => lower(&mut self.partitions, partition, |count| count),
            _ => {}
        }
        known != self.partitions.len()
    }

    pub(crate) fn partitions(&self) -> Vec<Partition> {
        self.partitions.keys().copied().collect()
    }

    pub(crate) fn has_any(&self) -> bool {
        !self.partitions.is_empty()
    }

    pub(crate) fn are_of(&self, partition: Partition) -> bool {
        self.partitions.contains_key(&partition)
    }

    /// How many hints of a partition were added since the start. If this is the same at two moments without hints,
    /// there was no hint in between.
    pub(crate) fn begun(&self, partition: Partition) -> u64 {
        self.begun.get(&partition).copied().unwrap_or(0)
    }

    /// The number of undelivered hints for a home, for records and chunks together.
    pub(crate) fn owed_to(&self, home: NodeId) -> u64 {
        self.owed.get(&home).map_or(0, |owed| owed.count)
    }

    /// Each home for which this node holds hints, with their number.
    pub(crate) fn all(&self) -> impl Iterator<Item = Owed> + '_ {
        self.owed.values().copied()
    }
}

fn lower<K: Ord, V>(counts: &mut BTreeMap<K, V>, key: K, count_of: impl Fn(&mut V) -> &mut u64) {
    if let Some(count) = counts.get_mut(&key).map(count_of) {
        *count -= 1;
        if *count == 0 {
            counts.remove(&key);
        }
    }
}

/// The partition of a hint, with which the keys of both record hints and chunk hints begin.
pub(super) fn partition_of_key(key: &[u8]) -> Partition {
    Partition(key.first_chunk().map_or(0, |bytes| u16::from_be_bytes(*bytes)))
}
