//! Remembers when this disk last erased a tombstone of a key, in bounded space (rule R6).
//!
//! A key whose tombstone was collected (rule G3) looks like one whose only write was lost with its disks. A salvage must
//! bring back the second, and never the first. So each erasure raises the time in one of 65,536 cells, which the key's hash
//! selects. This is a Bloom filter with one hash function and timestamps instead of bits.
//!
//! **Invariant**: a key's cell is never below the time at which this disk last erased its tombstone.
//!
//! **Weak**: keys share cells, so many erasures after a loss keep some lost records from returning. The log stays on its
//! disk when keys move to other homes.

use alloc::vec::Vec;
use bytes::Bytes;

use crate::replica::old_records::may_return_to;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::place::Place;
use crate::types::record::Record;
use crate::types::storage::{Batch, Space, Storage};
use crate::wire::format::rows::{decode, encode};
use crate::wire::salvage::Recollection;

/// The prefix of the rows in [`Space::Meta`] that hold the cells of the log of erased tombstones.
pub(crate) const CELLS_PREFIX: &[u8] = b"erased/";

/// The row of [`Space::Meta`] with the last start that kept the erasure log, and the time until which it has gaps.
const KEPT_KEY: &[u8] = b"erasure-log";

/// The erasure log's cells share rows, because all of [`Space::Meta`] is in memory. The 4,096 rows take about 1 MB.
const CELLS_PER_ROW: u16 = 16;

/// A key's cell in the erasure log. All versions share it, so that a lost version does not return to a purged key.
pub(crate) struct LogCell {
    pub(crate) row_key: Vec<u8>,
    index: usize,
}

impl LogCell {
    pub(crate) fn of(place: &Place) -> Self {
        let hash = blake3::hash(&place.of_key().row_key());
        let number = u16::from_be_bytes([hash.as_bytes()[0], hash.as_bytes()[1]]);
        Self {
            row_key: [CELLS_PREFIX, &(number / CELLS_PER_ROW).to_be_bytes()].concat(),
            index: usize::from(number % CELLS_PER_ROW),
        }
    }

    /// When a tombstone of this cell was last erased, in Unix milliseconds, or `None` if the row is damaged.
    pub(crate) fn time_in(&self, row: Option<&Bytes>) -> Option<u64> {
        cells_in(row).map(|cells| cells[self.index])
    }
}

fn cells_in(row: Option<&Bytes>) -> Option<Vec<u64>> {
    let Some(row) = row else {
        return Some(alloc::vec![0; CELLS_PER_ROW.into()]);
    };
    let cells: Vec<u64> = decode("log of erasures", row).ok()?;
    (cells.len() == usize::from(CELLS_PER_ROW)).then_some(cells)
}

fn read_kept(storage: &dyn Storage) -> Option<(u64, u64)> {
    decode("log of erasures", &storage.get(Space::Meta, KEPT_KEY).ok()??).ok()
}

/// Records that this start keeps the erasure log. A start without that record ran a release before 0.5.0.
pub(crate) fn continue_log(storage: &dyn Storage, boot: u64, started_ms: u64, batch: &mut Batch) {
    let unlogged_until_ms = match read_kept(storage) {
        _ if boot == 1 => 0,
        Some((last_boot, until_ms)) if last_boot.saturating_add(1) == boot => until_ms,
        _ => started_ms,
    };
    batch.put(Space::Meta, KEPT_KEY.to_vec(), encode(&(boot, unlogged_until_ms), 17));
}

/// Logs the erasure of a tombstone, in the batch that erases it.
pub(crate) fn log_erasure(step: &ReplicaStep<'_>, place: &Place, batch: &mut Batch) {
    // Skip deleted and internal buckets: a salvage never restores their records, and their queues would fill the log.
    let bucket = step.buckets().registry().bucket_by_id(place.bucket);
    if bucket.is_some_and(|bucket| !may_return_to(bucket)) {
        return;
    }
    let (cell, now_ms) = (LogCell::of(place), step.now().wall_ms);
    let mut changes = batch.changes.iter().rev();
    let row = match changes.find(|(space, key, _)| *space == Space::Meta && *key == cell.row_key) {
        Some((.., unwritten)) => Ok(unwritten.clone()),
        None => step.disk().read_meta(&cell.row_key),
    };
    // Set all cells of a damaged row to now, because any of them may have held a time up to now.
    let cells = row.ok().and_then(|row| cells_in(row.as_ref()));
    let mut cells = cells.unwrap_or_else(|| alloc::vec![now_ms; CELLS_PER_ROW.into()]);
    cells[cell.index] = cells[cell.index].max(now_ms);
    batch.put(Space::Meta, cell.row_key, encode(&cells, 130));
}

/// A salvage's evidence about a key: its record on this disk, and when a tombstone of it may have been erased.
pub(crate) fn recollect(step: &ReplicaStep<'_>, place: &Place, record: Record) -> Recollection {
    let cell = LogCell::of(place);
    let row = step.disk().read_meta(&cell.row_key).ok();
    let erased_ms = row.and_then(|row| cell.time_in(row.as_ref())).unwrap_or(u64::MAX);
    Recollection {
        record,
        born_ms: step.disk().identity().born_ms,
        erased_ms,
        unlogged_until_ms: read_kept(step.io().storage()).map_or(u64::MAX, |(_, until_ms)| until_ms),
    }
}
