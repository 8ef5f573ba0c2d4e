//! Counts the hints on this disk, by home and by partition, so that handoff and gossip need no scan.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::replica::hints::damaged::DamagedHints;
use crate::replica::scan_skipping_corruption::{END, ScannedRow, scan_skipping_corruption};
use crate::types::ids::{NodeId, Partition};
use crate::types::storage::{ReadError, Space, Storage};
use crate::wire::format::hint::decode_owed;

/// What this node owes a home.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Owed {
    pub home: NodeId,
    /// Hints for records and chunks together.
    pub count: u64,
    /// Since when this node has owed the home something without a break, in microseconds since the
    /// start. Hints found on disk count from the start.
    pub since_us: u64,
}

/// How many hints this node has, by home and by partition, exactly as on disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct HintIndex {
    owed: BTreeMap<NodeId, Owed>,
    partitions: BTreeMap<Partition, u64>,
    /// How many hints of each partition were added in this run.
    begun: BTreeMap<Partition, u64>,
    /// Hints that were found damaged.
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

    /// Counts again after hints were removed whose homes are unknown.
    pub(super) fn recount(&mut self, storage: &dyn Storage, now_us: u64) -> Result<(), ReadError> {
        let mut counted = Self::read(storage)?;
        for owed in counted.owed.values_mut() {
            owed.since_us = self.owed.get(&owed.home).map_or(now_us, |known| known.since_us);
        }
        self.owed = counted.owed;
        self.partitions = counted.partitions;
        self.damaged.note_all(counted.damaged);
        Ok(())
    }

    /// Updates the counts. Returns whether the set of partitions with hints has changed.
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

    /// How many hints of a partition were added in this run. If this is the same at two moments
    /// without hints, there was no hint in between.
    pub(crate) fn begun(&self, partition: Partition) -> u64 {
        self.begun.get(&partition).copied().unwrap_or(0)
    }

    /// Hints for a home, records and chunks together.
    pub(crate) fn owed_to(&self, home: NodeId) -> u64 {
        self.owed.get(&home).map_or(0, |owed| owed.count)
    }

    /// Homes that are owed something, and how much.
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

/// The keys of both keyspaces begin with the partition.
pub(super) fn partition_of_key(key: &[u8]) -> Partition {
    Partition(key.first_chunk().map_or(0, |bytes| u16::from_be_bytes(*bytes)))
}
