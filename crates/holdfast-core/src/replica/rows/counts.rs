//! Counts the objects and bytes that this node holds of each bucket in each partition.
//!
//! When a damaged row is repaired while others of its bucket cannot be read, the bucket's count is a guess. The node
//! looks for the other damaged rows at once. The count is exact again when the last one is repaired; until then another
//! home is asked.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::registry::Registry;
use crate::replica::rows::Rows;
use crate::replica::scan_skipping_corruption::{END, ScannedRow, scan_skipping_corruption};
use crate::replica::step::Step;
use crate::types::fingerprint::KeyRange;
use crate::types::ids::{BucketId, Partition, SYSTEM_BUCKET};
use crate::types::place::{Place, after_prefix, bucket_of_row};
use crate::types::record::Record;
use crate::types::storage::{Batch, ReadError, Space, Storage, Visit};
use crate::wire::format::record::decode_row;
use crate::wire::format::rows::{decode_counts, encode_counts};
use crate::wire::load::Load;
use crate::wire::message::Refusal;
use crate::wire::request::ObjectCount;

/// Counts the objects on a disk whose bucket is deleted, by bucket.
pub fn count_orphans(registry: &Registry, storage: &dyn Storage) -> Result<BTreeMap<BucketId, ObjectCount>, ReadError> {
    let mut orphans: BTreeMap<BucketId, ObjectCount> = BTreeMap::new();
    scan_skipping_corruption(storage, Space::Counts, &[], &END, &mut |key, row| {
        if let (Some((partition, id)), ScannedRow::Sound(row)) = (bucket_of_row(key), row)
            // Skip the counts of hidden siblings (the longer keys), because no listing of orphans shows those.
            && key == count_key(partition, id).as_slice()
            && let Ok(count) = decode_counts(row)
            && count.objects > 0
            && id != SYSTEM_BUCKET
        {
            *orphans.entry(id).or_default() += count;
        }
        true
    })?;
    orphans.retain(|id, _| registry.is_deleted(*id));
    Ok(orphans)
}

impl Rows<'_> {
    /// Objects and bytes of a bucket in a partition, on this node.
    fn count(&mut self, partition: Partition, bucket: BucketId) -> Result<ObjectCount, ReadError> {
        if let Some(count) = self.state.counts.get(&(partition, bucket)) {
            return Ok(*count);
        }
        let count = match self.io().storage.get(Space::Counts, &count_key(partition, bucket)) {
            Ok(None) => ObjectCount::default(),
            Ok(Some(row)) => decode_counts(&row).or_else(|_| self.count_anew(partition, bucket))?,
            Err(ReadError::Corrupt) => self.count_anew(partition, bucket)?,
            Err(error) => return Err(error),
        };
        self.state.counts.insert((partition, bucket), count);
        Ok(count)
    }

    /// Recounts a bucket's objects in a partition row by row, because the stored count is unreadable. A damaged row
    /// would block every write to the bucket, so it is marked for repair by the next comparison.
    fn count_anew(&mut self, partition: Partition, bucket: BucketId) -> Result<ObjectCount, ReadError> {
        let rows = rows_counted(partition, bucket);
        let counted = self.count_between(&rows.from, &rows.to);
        if counted == Err(ReadError::Corrupt) {
            self.fingerprints_mut().find_damage(Space::Rows, &rows);
        }
        counted
    }

    /// Counts a bucket's objects in a partition row by row, except the key at `place`, whose row may be damaged.
    fn count_others(&self, place: &Place) -> Result<ObjectCount, ReadError> {
        let rows = rows_counted(place.partition, place.bucket);
        let row = place.row_key();
        let mut count = self.count_between(&rows.from, &row)?;
        count += self.count_between(&after_prefix(row), &rows.to)?;
        Ok(count)
    }

    fn count_between(&self, from: &[u8], to: &[u8]) -> Result<ObjectCount, ReadError> {
        let mut count = ObjectCount::default();
        let mut is_sound = true;
        self.io().storage.scan(Space::Rows, from, to, &mut |_, row| {
            match decode_row(Bytes::copy_from_slice(row)) {
                Ok((_, record)) => count.add(record.visible().map(|sibling| sibling.content.size)),
                Err(_) => is_sound = false,
            }
            Visit::Next
        })?;
        if is_sound { Ok(count) } else { Err(ReadError::Corrupt) }
    }

    /// Takes a key whose row cannot be read out of the count, before `after` is written in its
    /// place.
    pub(super) fn count_as_absent(
        &mut self,
        place: &Place,
        after: &Record,
        batch: &mut Batch,
    ) -> Result<(), ReadError> {
        let size = after.visible().map(|sibling| sibling.content.size);
        let counted = (place.partition, place.bucket);
        let count = if let Ok(count) = self.count_others(place) {
            self.state.guessed_counts.remove(&counted);
            count
        } else {
            self.state.guessed_counts.insert(counted);
            self.guess_others(place, size)?
        };
        self.state.counts.insert(counted, count);
        // Store the count only for a deletion, because writing a visible sibling stores it in the same batch.
        if size.is_none() {
            batch.put(
                Space::Counts,
                count_key(place.partition, place.bucket),
                encode_counts(count),
            );
        }
        Ok(())
    }

    /// Guesses the count of a bucket's other keys when a second row is unreadable, too. The guess assumes that the
    /// damaged key was counted with the size of its replacement. The count is exact again after the last damaged row is
    /// repaired, so those rows are looked for at once. A wrong guess would otherwise stand until the next scrub.
    fn guess_others(&mut self, place: &Place, size: Option<u64>) -> Result<ObjectCount, ReadError> {
        self.fingerprints_mut()
            .find_damage(Space::Rows, &rows_counted(place.partition, place.bucket));
        let mut count = self.count(place.partition, place.bucket)?;
        count.remove(size);
        Ok(count)
    }

    pub(super) fn count_change(
        &mut self,
        place: &Place,
        before: &Record,
        after: &Record,
        batch: &mut Batch,
    ) -> Result<(), ReadError> {
        let size = |record: &Record| record.visible().map(|sibling| sibling.content.size);
        let (old, new) = (size(before), size(after));
        if old == new {
            return Ok(());
        }
        let mut count = self.count(place.partition, place.bucket)?;
        count.remove(old);
        count.add(new);
        self.state.counts.insert((place.partition, place.bucket), count);
        batch.put(
            Space::Counts,
            count_key(place.partition, place.bucket),
            encode_counts(count),
        );
        Ok(())
    }
}

/// The key range of a bucket's rows in a partition, which one stored count covers.
fn rows_counted(partition: Partition, bucket: BucketId) -> KeyRange {
    let prefix = count_key(partition, bucket);
    KeyRange::new(prefix.clone(), after_prefix(prefix))
}

/// The key under which [`Space::Counts`] holds the count of a bucket in a partition.
pub(in crate::replica) fn count_key(partition: Partition, bucket: BucketId) -> Vec<u8> {
    let mut key = Vec::with_capacity(10);
    key.extend_from_slice(&partition.0.to_be_bytes());
    key.extend_from_slice(&bucket.0.to_be_bytes());
    key
}

impl Rows<'_> {
    /// The rows that must be loaded before [`Self::count_in`] runs: the counts that are not cached yet.
    pub(crate) fn load_for_counts(&self, bucket: BucketId, partitions: &[Partition]) -> Load {
        let is_known = |of| self.state.counts.contains_key(&of) && self.state.sibling_counts.contains_key(&of);
        let unknown = partitions.iter().filter(|partition| !is_known((**partition, bucket)));
        unknown
            .map(|partition| Load::prefix(Space::Counts, &count_key(*partition, bucket)))
            .collect()
    }

    pub(crate) fn count_in(&mut self, bucket: BucketId, partitions: &[Partition]) -> Result<ObjectCount, Refusal> {
        let mut sum = ObjectCount::default();
        for partition in partitions {
            self.disk().refuse_if_abstaining(*partition, bucket)?;
            if self.state.guessed_counts.contains(&(*partition, bucket)) {
                return Err(Refusal::Damaged);
            }
            sum += self.count(*partition, bucket)?;
            sum += self.sibling_count(*partition, bucket)?;
        }
        Ok(sum)
    }
}
