//! Lists, reads, merges and drops the rows that move when the homes of a partition change (rule L5).

use alloc::vec::Vec;

use crate::layout::LayoutStamp;
use crate::replica::fingerprints::compared_digest;
use crate::replica::rows::Rows;
use crate::replica::rows::counts::count_key;
use crate::replica::rows::held::Held;
use crate::replica::scan_skipping_corruption::{END, ScannedRow, scan_skipping_corruption};
use crate::replica::step::Step;
use crate::types::fingerprint::Digest;
use crate::types::ids::{BucketId, Partition, SYSTEM_BUCKET};
use crate::types::place::{Place, after_prefix, bucket_of_row};
use crate::types::record::Record;
use crate::types::storage::{Batch, ReadError, Space, Visit};
use crate::wire::effect::{Effect, Notice};
use crate::wire::format::record::{RowLocal, encode_row};
use crate::wire::layout_message::MovedRows;
use crate::wire::load::{KeyChange, KeyRows, Load, RowLoader};
use crate::wire::message::{MultipartRow, RangeRows, RecordCopy, Refusal};
use crate::wire::request::WantedBodies;

/// The most rows in one page of rows that move to new homes, and the most buckets that one page skips.
pub(crate) const PAGE_ROWS_MAX: usize = 128;

/// A message of moved rows is full at this many bytes, so that clients' messages do not wait long behind it.
pub(crate) const MOVED_BYTES_MAX: u64 = 128 << 10;

/// The most keys that are remembered as beyond repair. Another repair finds a forgotten one so again.
const BEYOND_REPAIR_MAX: usize = 8_192;

/// The placeholder digest that a page of moved rows lists for a damaged row.
pub(crate) const UNREADABLE: Digest = Digest([0; 16]);

/// What a page does about the rows that a damaged block hides.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum HiddenRows {
    /// Skipping costs a failing read for each partition that the block spans, during which the node answers nothing.
    Skip,
    Fail,
}

/// What the failed repair of a damaged copy has learned from the other homes.
pub(super) struct BeyondRepair {
    stamp: LayoutStamp,
    /// Whether the undamaged homes, which lack the damaged write, are a majority.
    has_intact_majority: bool,
}

/// Loads what [`Rows::page_of_rows`] reads, and returns the keys of the page.
pub(crate) fn load_page(
    loader: &mut dyn RowLoader,
    space: Space,
    from: &[u8],
    is_wanted: impl Fn(Partition, BucketId) -> bool,
) -> Vec<Vec<u8>> {
    let (mut keys, mut skipped) = (Vec::new(), 0);
    loader.scan(space, from, &END, &mut |key, _| match bucket_of_row(key) {
        _ if keys.len() == PAGE_ROWS_MAX || skipped == PAGE_ROWS_MAX => Visit::Stop,
        Some((partition, id)) if !is_wanted(partition, id) => {
            skipped += 1;
            Visit::SeekTo(after_prefix(count_key(partition, id)))
        }
        _ => {
            keys.push(key.to_vec());
            Visit::Next
        }
    });
    keys
}

/// The load for one row that moves to a new home. For a record, it covers the related rows that `rows` selects.
pub(crate) fn load_for_moved_row(space: Space, key: &[u8], rows: KeyRows) -> Load {
    match Place::parse(key) {
        Some((place, _)) if matches!(space, Space::Rows | Space::Hints) => Load::key(&place, rows),
        _ => Load::row(space, key),
    }
}

impl MovedRows {
    /// The rows that must be loaded before these rows are merged, including the bodies that they may mend.
    pub(crate) fn load(&self) -> Load {
        let rows = KeyRows {
            bodies: WantedBodies::All,
            ..KeyRows::change(KeyChange::Any)
        };
        let records = self.records.iter().map(|(place, _)| Load::key(place, rows));
        let indexes = Load::indexes_for_changes(Held::AsHome, self.records.iter().map(|(place, _)| place.clone()));
        records.fold(Load::multipart(&self.multipart).and(indexes), Load::and)
    }
}

impl Rows<'_> {
    /// The next page of keys and digests in the wanted buckets and partitions.
    pub(crate) fn page_of_rows(
        &self,
        space: Space,
        from: &[u8],
        hidden: HiddenRows,
        is_wanted: impl Fn(Partition, BucketId) -> bool,
    ) -> Result<RangeRows, ReadError> {
        let (mut rows, mut to, mut has_failed) = (Vec::new(), from.to_vec(), false);
        for _ in 0..PAGE_ROWS_MAX {
            scan_skipping_corruption(
                self.io().storage,
                space,
                &core::mem::take(&mut to),
                &END,
                &mut |key, row| {
                    match (row, bucket_of_row(key)) {
                        (ScannedRow::Hidden, _) => has_failed = hidden == HiddenRows::Fail,
                        _ if rows.len() == PAGE_ROWS_MAX => to = key.to_vec(),
                        (_, Some((partition, id))) if !is_wanted(partition, id) => {
                            to = after_prefix(count_key(partition, id))
                        }
                        (ScannedRow::Sound(row), _) => rows.push((key.to_vec(), compared_digest(space, row))),
                        (ScannedRow::Damaged, _) => rows.push((key.to_vec(), UNREADABLE)),
                    }
                    to.is_empty() && !has_failed
                },
            )?;
            if has_failed {
                return Err(ReadError::Corrupt);
            }
            if to.is_empty() || rows.len() == PAGE_ROWS_MAX {
                break;
            }
        }
        Ok(RangeRows { rows, to })
    }

    /// The digest by which homes compare a row. `None`: the row is absent or cannot be read.
    pub(crate) fn digest_of_row(&self, space: Space, key: &[u8]) -> Option<Digest> {
        let row = self.io().storage.get(space, key).ok()??;
        Some(compared_digest(space, &row))
    }

    /// The digest under which a former home offers a damaged record: that of the index's copy, or else [`UNREADABLE`].
    /// `None`: the version was removed, so nothing is lost with its record.
    pub(crate) fn digest_of_damaged_record(&self, place: &Place) -> Option<Digest> {
        let digest = |record| compared_digest(Space::Rows, &encode_row(RowLocal::default(), &record));
        (self.indexed_record(place)).map_or(Some(UNREADABLE), |record| record.map(digest))
    }

    /// Whether the last repair of this node's damaged copy has read all other homes of the present layout in vain.
    pub(crate) fn is_beyond_repair(&self, place: &Place) -> bool {
        self.failed_repair(place).is_some()
    }

    /// Whether this node votes without its damaged bodies, because they are lost and no round could do without it. Beside
    /// an intact majority it must not: it would spread a write that no client was told of, and hide a readable value.
    /// A row of the registry must be whole, because members apply its body.
    pub(in crate::replica) fn votes_without_bodies(&self, place: &Place) -> bool {
        place.bucket != SYSTEM_BUCKET
            && self
                .failed_repair(place)
                .is_some_and(|found| !found.has_intact_majority)
    }

    fn failed_repair(&self, place: &Place) -> Option<&BeyondRepair> {
        (self.state.beyond_repair.get(place)).filter(|found| found.stamp == self.layout().stamp())
    }

    pub(crate) fn note_beyond_repair(&mut self, place: &Place, has_intact_majority: bool) {
        if self.state.beyond_repair.len() >= BEYOND_REPAIR_MAX {
            self.state.beyond_repair.clear();
        }
        let stamp = self.layout().stamp();
        self.state.beyond_repair.insert(
            place.clone(),
            BeyondRepair {
                stamp,
                has_intact_majority,
            },
        );
    }

    pub(crate) fn note_repair_begun(&mut self, place: &Place) {
        self.state.beyond_repair.remove(place);
    }

    /// Reads as many wanted rows as fit a message. A damaged one fails the read and is repaired, unless the operator
    /// has given up lost data. If nobody can repair it, its intact remains move (rule U2).
    pub(crate) fn read_moved(&mut self, space: Space, wanted: &[(Vec<u8>, Digest)]) -> Result<MovedRows, Refusal> {
        let (mut moved, mut failure, mut lost) = (MovedRows::default(), None, Vec::new());
        for (key, _) in wanted {
            let (place, _) = Place::parse(key).ok_or(Refusal::Malformed)?;
            match self.add_moved(space, key, &place, &mut moved) {
                Ok(()) => {}
                Err(ReadError::Corrupt) if self.moves_unrepaired(space, &place) => {
                    let remains = if space == Space::Rows {
                        self.read_remains(&place)?
                    } else {
                        None
                    };
                    if !remains.as_ref().is_some_and(RecordCopy::has_all_bodies) {
                        lost.push(place.object_key());
                    }
                    moved.records.extend(remains.map(|copy| (place, copy)));
                }
                Err(ReadError::Corrupt) if self.layout().gives_up() => {}
                Err(error) => {
                    // Comparisons fetch a damaged row of an upload again. A record is repaired at once instead.
                    if space != Space::Rows {
                        self.fingerprints_mut().mark_damaged(space, key);
                    }
                    self.io_mut().follow_ups.read_repairs.push(place);
                    failure = failure.or(Some(error));
                }
            }
            moved.key_count += 1;
            // After a failure the remaining rows are read, too, so that all their repairs run before the next request.
            if failure.is_none() && moved.bytes() >= MOVED_BYTES_MAX {
                break;
            }
        }
        if let Some(error) = failure {
            return Err(error.into());
        }
        for of in lost {
            self.emit(Effect::Notice(Notice::BeyondRepair(of)));
        }
        Ok(moved)
    }

    /// Whether waiting for the repair of a damaged row is useless. The registry waits all the same: damage on every
    /// member would stay for ever, while a member without peers can still be salvaged (rule R4).
    fn moves_unrepaired(&self, space: Space, place: &Place) -> bool {
        if space == Space::Rows {
            return place.bucket != SYSTEM_BUCKET && self.is_beyond_repair(place);
        }
        let old_homes = |n| self.layout().old_homes(place.partition, n);
        (self.buckets().known_n(place.bucket)).is_some_and(|n| old_homes(n).eq([self.me()]))
    }

    /// A key's record with those of its body rows that are intact, or `None` if the record itself is lost. A
    /// damaged record of a version is taken from the index.
    pub(crate) fn read_remains(&self, place: &Place) -> Result<Option<RecordCopy>, ReadError> {
        let read = match self.read_copy(place) {
            Err(ReadError::Corrupt) => self.indexed_record(place),
            read => read.map(|copy| copy.map(|copy| copy.record)),
        };
        let record = match read {
            Ok(Some(record)) => record,
            Ok(None) | Err(ReadError::Corrupt) => return Ok(None),
            Err(error) => return Err(error),
        };
        self.with_intact_bodies(place, record).map(Some)
    }

    /// A record, which may be another member's, with the body rows that this disk can read for it.
    pub(crate) fn with_intact_bodies(&self, place: &Place, record: Record) -> Result<RecordCopy, ReadError> {
        let mut bodies = Vec::new();
        for sibling in record.siblings() {
            match self.read_bodies_in(Space::Bodies, place, [sibling]) {
                Err(ReadError::Corrupt) => {}
                read => bodies.extend(read?),
            }
        }
        Ok(RecordCopy { record, bodies })
    }

    fn add_moved(&self, space: Space, key: &[u8], place: &Place, moved: &mut MovedRows) -> Result<(), ReadError> {
        if space != Space::Rows {
            let value = self.io().storage.get(space, key)?;
            moved.multipart.extend(value.map(|value| MultipartRow {
                space,
                key: key.to_vec(),
                value,
            }));
        } else if let Some(copy) = self.read_whole(place)? {
            moved.records.push((place.clone(), copy));
        }
        Ok(())
    }

    pub(crate) fn merge_moved(&mut self, moved: &MovedRows) -> Result<(), Refusal> {
        if self.io().storage.is_exhausted() {
            return Err(Refusal::DiskFull);
        }
        for (place, copy) in &moved.records {
            if let Err(refusal) = self.merge_copy(place, copy, Batch::default()) {
                self.io_mut().follow_ups.read_repairs.push(place.clone());
                return Err(refusal);
            }
        }
        let mut batch = Batch::default();
        self.merge_multipart_rows(&moved.multipart, &mut batch)?;
        self.disk_mut().write_changes(batch);
        Ok(())
    }
}
