//! Reads the records that a rolled-back disk has put aside, and merges those that `disk/refill.rs` allows (rule T7).
//!
//! A merge never replaces a newer version, and can be repeated after a crash. Hints, open uploads and acceptor
//! states stay aside. The module `salvage` does the same for the disks of other members (rule R6).
//!
//! The old rows are never simply compared with other members, because a comparison works both ways, and would undo the
//! deletions that the disk has forgotten.
//!
//! **Weak**: beside a sound home, a write that this home had missed is given up, because it looks like a forgotten
//! deletion. Where old records return, so do objects that were deleted since.

use alloc::boxed::Box;
use alloc::format;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::registry::{RegistryEntry, StoredSetting, system_settings};
use crate::replica::ReplicaLayer;
use crate::replica::buckets::copy_without_round;
use crate::replica::disk::refill::is_rolled_back;
use crate::replica::disk::sync_queue::SyncWaiter;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::rows::moved::PAGE_ROWS_MAX;
use crate::replica::scan_skipping_corruption::{END, ScannedRow, scan_skipping_corruption};
use crate::replica::step::Step;
use crate::types::bucket::{Bucket, BucketState};
use crate::types::ids::{NodeId, SYSTEM_BUCKET, Tick};
use crate::types::old_copy::{OldRecordsCursor, ROLLED_BACK_KEY};
use crate::types::place::{Place, after_key};
use crate::types::record::Record;
use crate::types::reserved::GIVEN_UP_PREFIX;
use crate::types::storage::{ReadError, Space, Storage};
use crate::wire::effect::{Effect, Notice};
use crate::wire::format::record::decode_row;
use crate::wire::layout_message::MovedRows;
use crate::wire::load::Load;
use crate::wire::message::{OpId, RecordCopy};
use crate::wire::operation::{Operation, OperationEvent, Progress, RESEND_MS};

/// A page of records from a disk that proved to be an old copy. The default, an empty last page, is for a deleted copy.
#[derive(Clone, Default, Debug)]
pub struct OldRecords {
    rows: MovedRows,
    pub next: Option<OldRecordsCursor>,
}

/// Read access to the rows of a store that no node uses any more, and that may be damaged.
pub trait OldRows {
    fn row(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, ReadError>;

    /// Up to `count_max` intact rows from this key on, in key order. There are fewer only at the end of the keyspace.
    fn page(&self, space: Space, from: &[u8], count_max: usize) -> Result<Vec<(Vec<u8>, Bytes)>, ReadError>;

    /// Whether the reads so far may have skipped a row without an error.
    fn has_damage(&self) -> bool;
}

impl<S: Storage> OldRows for S {
    fn row(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, ReadError> {
        self.get(space, key)
    }

    fn page(&self, space: Space, from: &[u8], count_max: usize) -> Result<Vec<(Vec<u8>, Bytes)>, ReadError> {
        let mut rows = Vec::new();
        scan_skipping_corruption(self, space, from, &END, &mut |key, row| {
            if let ScannedRow::Sound(row) = row {
                rows.push((key.to_vec(), Bytes::copy_from_slice(row)));
            }
            rows.len() < count_max
        })?;
        Ok(rows)
    }

    fn has_damage(&self) -> bool {
        self.has_lasting_damage()
    }
}

/// Whether a salvage may bring back records of this bucket (rule R6). The names of the cluster's own buckets begin with
/// an underscore, and their old records would repeat finished work.
pub(crate) fn may_return_to(bucket: &Bucket) -> bool {
    bucket.state != BucketState::Deleted && !bucket.name.starts_with('_')
}

impl OldRecords {
    /// Reads a page of an old copy, and skips damaged records. The runtime calls this outside the core's lock.
    pub fn read(old: &dyn OldRows, cursor: &OldRecordsCursor) -> Result<Self, ReadError> {
        let (page, mut rows) = (
            old.page(Space::Rows, &cursor.from, PAGE_ROWS_MAX)?,
            MovedRows::default(),
        );
        for (key, row) in &page {
            match read_record(old, key, row) {
                Err(ReadError::Corrupt) => {}
                // Rows of the registry would revive revoked keys and deleted buckets.
                Ok((place, _)) if place.bucket == SYSTEM_BUCKET => {}
                record => rows.records.push(record?),
            }
        }
        let next = match page.get(PAGE_ROWS_MAX - 1) {
            Some((last, _)) => Some((cursor.copy_index, after_key(last))),
            // This old store was still refilling after an earlier rollback, so the store before it must be read too.
            None => (old.row(Space::Meta, ROLLED_BACK_KEY) != Ok(None)).then(|| (cursor.copy_index + 1, Vec::new())),
        };
        let next = next.map(|(copy_index, from)| OldRecordsCursor { copy_index, from });
        Ok(Self { rows, next })
    }
}

fn read_record(old: &dyn OldRows, key: &[u8], row: &[u8]) -> Result<(Place, RecordCopy), ReadError> {
    let (place, _) = Place::parse(key).ok_or(ReadError::Corrupt)?;
    let (_, record) = decode_row(row).map_err(|_| ReadError::Corrupt)?;
    let mut bodies = Vec::new();
    for sibling in (record.siblings().iter()).filter(|sibling| sibling.content.body_length().is_some()) {
        let body = old.row(Space::Bodies, &place.body_key(sibling.dot))?;
        let body = body.filter(|body| sibling.content.is_body(body));
        bodies.push((sibling.dot, body.ok_or(ReadError::Corrupt)?));
    }
    Ok((place, RecordCopy { record, bodies }))
}

/// Merges one page of old records. The next page is read only after the sync, which bounds the memory.
pub(crate) struct OldRecordsOp {
    id: OpId,
    page: OldRecords,
    /// Whether the refill goes on after this page. If not, the page only records that a layout change gives up.
    is_of_refill: bool,
    is_merged: bool,
    has_reported_failure: bool,
}

impl OldRecordsOp {
    pub(crate) fn spawn(step: &mut ReplicaStep<'_>, page: OldRecords) {
        Self::spawn_for(step, page, true);
    }

    fn spawn_for(step: &mut ReplicaStep<'_>, page: OldRecords, is_of_refill: bool) {
        let op = Self {
            id: step.new_op(),
            page,
            is_of_refill,
            is_merged: false,
            has_reported_failure: false,
        };
        step.io_mut().spawned.push(Box::new(op));
    }

    /// Returns true if it has begun to give up, for this disk's refill or for a layout change. The first page is a setting
    /// that tells all members of that, as the registry spreads (rule U3). It depends on the time alone, so members that
    /// write the same one agree without a round.
    pub(crate) fn give_up_if_due(step: &mut ReplicaStep<'_>) -> bool {
        let is_of_refill = step.disk_mut().judge_refill();
        if !step.disk_mut().notices_change_that_gives_up() && !is_of_refill {
            return false;
        }
        let entry = RegistryEntry::Setting(StoredSetting {
            name: format!("{GIVEN_UP_PREFIX}{}", step.now().wall_ms),
            value: Some("".into()),
        });
        let place = Place::of(&system_settings(1), &entry.row_key(), step.layout().partition_bits());
        let copy = copy_without_round(&entry, Record::default(), Tick(1));
        let mut page = OldRecords::default();
        page.rows.records.push((place, copy));
        page.next = is_rolled_back(step.io().storage).then(OldRecordsCursor::default);
        Self::spawn_for(step, page, is_of_refill);
        true
    }

    fn merge(&mut self, step: &mut ReplicaStep<'_>) {
        // Filter the pre-rollback records at each retry, because a home with complete data may have returned meanwhile.
        let is_taken = |place: &Place| place.bucket == SYSTEM_BUCKET || step.disk().takes_old_record(place);
        self.page.rows.records.retain(|(place, _)| is_taken(place));
        match step.rows_mut().merge_moved(&self.page.rows) {
            Ok(()) => {
                self.is_merged = true;
                let seq = step.io().storage.last_write();
                step.disk_mut().wait(seq, SyncWaiter::OwnCopy(self.id));
            }
            Err(_) if self.has_reported_failure => {}
            Err(cause) => {
                self.has_reported_failure = true;
                step.emit(Effect::Notice(Notice::OldRecordsDelayed(cause)));
            }
        }
    }
}

impl Operation<ReplicaLayer> for OldRecordsOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn load(&self, _: &ReplicaStep<'_>, _: &OperationEvent) -> Load {
        if self.is_merged {
            Load::NONE
        } else {
            self.page.rows.load()
        }
    }

    /// Merges the page of old records, or retries a merge that has failed, as on a full disk.
    fn timer(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        if !self.is_merged {
            self.merge(step);
        }
        Progress::Until(step.now().after_ms(RESEND_MS))
    }

    fn own_synced(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        if self.is_of_refill {
            step.disk_mut().old_records_taken(self.page.next.take());
        }
        Progress::Done
    }

    fn peer_down(&mut self, step: &mut ReplicaStep<'_>, _: NodeId) -> Progress {
        self.timer(step)
    }
}
