//! Fingerprints of what is on this disk (rules A1, A2). They follow every change of a row, and tell
//! for a range of keys what this node and another should both hold there.
//!
//! Fingerprints live in memory only. After a start they are unknown until the disk has been read
//! through once, since a wrong fingerprint would hide a difference for ever. Scrubs read the disk
//! again and compare (`anti_entropy/damage/scrub.rs`).
//!
//! `with_peer.rs` selects the rows that two nodes have in common. The fingerprints of chunks are in
//! `replica/chunks/sums.rs`.

mod with_peer;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::replica::buckets::Buckets;
use crate::replica::chunks::Chunks;
use crate::replica::step::Step;
use crate::types::fingerprint::{Digest, Fingerprint, FingerprintKey, KeyRange, SEGMENT_ROWS, Segments};
use crate::types::ids::{BucketId, Partition};
use crate::types::place::{after_key, bucket_of_row};
use crate::types::planted::Planted;
use crate::types::storage::{Batch, ReadError, Space, Visit};
use crate::wire::format::record::{bytes_digest, row_digest};
use crate::wire::load::Load;

/// The keyspaces whose rows are replicated, and which homes therefore compare.
pub(crate) const COMPARED_SPACES: [Space; 3] = [Space::Rows, Space::Uploads, Space::Parts];

/// The most segments that one step fingerprints after a start. Each costs a seek.
const SMALL_SEGMENTS_AT_ONCE: usize = 32;

/// The fingerprints of all replicated rows on this disk, by keyspace and segment.
pub(crate) struct FingerprintIndex {
    key: FingerprintKey,
    rows: [Segments; COMPARED_SPACES.len()],
}

/// The smaller segments that a segment of rows is split into: the first key and the fingerprint of each.
type CutSegment = Vec<(Vec<u8>, Fingerprint)>;

/// The range and the fingerprint of some consecutive rows that were just read.
struct ReadRows {
    first: Option<Vec<u8>>,
    /// The exclusive end of the rows that were read, or empty for the end of the keyspace.
    to: Vec<u8>,
    fingerprint: Fingerprint,
}

impl FingerprintIndex {
    /// Creates the fingerprints of a disk that has not been read yet, which are all unknown.
    pub(crate) fn unread(key: FingerprintKey) -> Self {
        Self {
            key,
            rows: [Segments::unread(), Segments::unread(), Segments::unread()],
        }
    }

    /// The segments of a keyspace, or `None` if homes do not compare that keyspace.
    fn of(&mut self, space: Space) -> Option<&mut Segments> {
        let at = COMPARED_SPACES.iter().position(|compared| *compared == space)?;
        self.rows.get_mut(at)
    }

    fn segments(&self, space: Space) -> Option<&Segments> {
        let at = COMPARED_SPACES.iter().position(|compared| *compared == space)?;
        self.rows.get(at)
    }

    /// Whether the fingerprints of all rows have been computed since the start.
    pub(crate) fn are_known(&self) -> bool {
        self.rows.iter().all(|segments| segments.read_to().is_none())
    }

    /// The partition, bucket and number of records of each segment. `None` until the disk has been read through.
    pub(crate) fn record_counts(&self) -> Option<Vec<(Partition, BucketId, u64)>> {
        let segments = self.segments(Space::Rows).filter(|_| self.are_known())?;
        let placed = |(start, count)| bucket_of_row(start).map(|(partition, bucket)| (partition, bucket, count));
        Some(segments.row_counts().filter_map(placed).collect())
    }

    /// The number of unreadable ranges that have been found so far, in all keyspaces.
    pub(crate) fn damaged_ranges_count(&self) -> u64 {
        self.rows.iter().map(|segments| segments.damage_count() as u64).sum()
    }
}

/// The exclusive end for a scan of a range. An open range ends at a key above every partition's number.
pub(crate) fn end_of_scan(range: &KeyRange) -> &[u8] {
    if range.to.is_empty() { &[0xff; 64] } else { &range.to }
}

/// A load of all rows in a range of a keyspace.
pub(crate) fn load_whole(space: Space, range: &KeyRange) -> Load {
    Load::range(space, &range.from, end_of_scan(range), usize::MAX)
}

/// The first key of the next partition, where a scan resumes after damage. Empty if there is no next partition.
fn after_partition_of(key: &[u8]) -> Vec<u8> {
    let byte = |at: usize| key.get(at).copied().unwrap_or(0);
    let next = u16::from_be_bytes([byte(0), byte(1)]).checked_add(1);
    next.map_or_else(Vec::new, |next| next.to_be_bytes().into())
}

/// Keeps the fingerprints of rows current, and knows which ranges are damaged.
pub(crate) struct Fingerprints<'a> {
    pub(super) chunks: Chunks<'a>,
    state: &'a mut FingerprintIndex,
}

impl<'a> Fingerprints<'a> {
    pub(super) const fn new(chunks: Chunks<'a>, state: &'a mut FingerprintIndex) -> Self {
        Self { chunks, state }
    }

    const fn buckets(&self) -> &Buckets<'a> {
        &self.chunks.buckets
    }
}

/// The digest of a row that two homes compare. A row that cannot be decoded differs from all
/// others.
pub(super) fn compared_digest(space: Space, value: &[u8]) -> Digest {
    if space != Space::Rows {
        return bytes_digest(value);
    }
    row_digest(value).unwrap_or_else(|_| bytes_digest(value))
}

impl Fingerprints<'_> {
    /// Whether the fingerprints of all rows have been computed since the start.
    pub(crate) fn are_known(&self) -> bool {
        self.state.are_known()
    }

    pub(crate) fn damaged_ranges_count(&self) -> u64 {
        self.state.damaged_ranges_count()
    }

    /// Updates the fingerprints for a batch that is about to be written.
    pub(super) fn note_in_fingerprints(&mut self, batch: &Batch) {
        let is_learning = !self.state.are_known();
        if is_learning && self.is_planted(Planted::WrittenWhileReadUncounted) {
            return;
        }
        // If a batch changes a row several times, only the last change counts for the fingerprint.
        let mut last: BTreeMap<(Space, &[u8]), Option<&Bytes>> = BTreeMap::new();
        for (space, key, value) in &batch.changes {
            if COMPARED_SPACES.contains(space) {
                last.insert((*space, key), value.as_ref());
            }
        }
        let hash = self.state.key;
        for ((space, key), value) in last {
            let before = self.io().storage.get(space, key);
            let of = |value: &[u8]| hash.row(key, compared_digest(space, value));
            let after = value.map(|value| of(value));
            let before = before.map(|before| before.as_deref().map(of));
            let Some(segments) = self.state.of(space) else {
                continue;
            };
            match before {
                Ok(before) => segments.note(key, before, after),
                // The old row is unreadable, so it cannot be subtracted from the fingerprint, which becomes unknown.
                Err(_) => segments.mark_damaged(key),
            }
        }
    }

    /// The rows that must be loaded before [`Self::read_next_segments`] runs.
    pub(crate) fn load_for_next_segments(&self, space: Space) -> Load {
        let Some(from) = self.state.segments(space).and_then(Segments::read_to).cloned() else {
            return Load::NONE;
        };
        Load::scan((space, from), |&(space, ref from), loader| {
            let (to, mut bucket, mut rows, mut rows_of_segment) = (after_partition_of(from), None, 0, 0);
            loader.scan(space, from, end_of_scan(&KeyRange::default()), &mut |key, _| {
                let is_other_bucket = bucket
                    .replace(bucket_of_row(key))
                    .is_some_and(|last| last != bucket_of_row(key));
                if is_other_bucket || rows_of_segment == SEGMENT_ROWS {
                    if rows >= SEGMENT_ROWS || *key >= *to {
                        return Visit::Stop;
                    }
                    rows_of_segment = 0;
                }
                (rows, rows_of_segment) = (rows + 1, rows_of_segment + 1);
                Visit::Next
            });
        })
    }

    /// Fingerprints the next rows of a keyspace that were not read since the start. Returns whether it reached the end.
    ///
    /// Each bucket has a segment of its own in each of its partitions. The small segments of a partition are read
    /// together, because the caller pauses after each call, and a disk may have thousands of them.
    pub(crate) fn read_next_segments(&mut self, space: Space) -> bool {
        let mut rows = 0;
        for _ in 0..SMALL_SEGMENTS_AT_ONCE {
            let Some(from) = self.state.segments(space).and_then(Segments::read_to).cloned() else {
                return true;
            };
            // Retry a failed scan within its partition, because one damaged block can fail every scan that might touch
            // it.
            let to = after_partition_of(&from);
            let read = self
                .read_segment(space, &KeyRange::new(from.clone(), Vec::new()))
                .or_else(|| self.read_segment(space, &KeyRange::new(from.clone(), to.clone())));
            let Some(segments) = self.state.of(space) else {
                return true;
            };
            rows += read.as_ref().map_or(0, |read| read.fingerprint.count);
            match read {
                Some(read) => segments.push_read(read.first.as_deref(), read.to, read.fingerprint),
                None => segments.push_damaged(KeyRange::new(from, to.clone())),
            }
            let Some(next) = segments.read_to() else { return true };
            if rows >= SEGMENT_ROWS as u64 || *next >= to {
                break;
            }
        }
        false
    }

    /// Tries to read a damaged range again. Returns whether some of it can be read now.
    pub(crate) fn reread_damage(&mut self, space: Space, range: &KeyRange) -> bool {
        let segments = self.state.segments(space);
        let damage = segments.and_then(|segments| segments.first_damage(range)).cloned();
        let Some((damage, read)) = damage.and_then(|damage| Some((damage.clone(), self.read_segment(space, &damage)?)))
        else {
            return false;
        };
        if let Some(segments) = self.state.of(space) {
            segments.push_healed(&damage, read.first.as_deref(), read.to, read.fingerprint);
        }
        true
    }

    /// Fingerprints the first rows of a range: of one bucket in one partition, at most one segment, and up to the first
    /// damage. Returns `None` if the range begins with damage.
    fn read_segment(&self, space: Space, range: &KeyRange) -> Option<ReadRows> {
        let hash = self.state.key;
        let mut rows = ReadRows {
            first: None,
            to: range.to.clone(),
            fingerprint: Fingerprint::default(),
        };
        let mut last: Vec<u8> = Vec::new();
        let read = self
            .io()
            .storage
            .scan(space, &range.from, end_of_scan(range), &mut |key, value| {
                let first = rows.first.get_or_insert_with(|| key.to_vec());
                if bucket_of_row(first) != bucket_of_row(key) || rows.fingerprint.count >= SEGMENT_ROWS as u64 {
                    rows.to = key.to_vec();
                    return Visit::Stop;
                }
                last = key.to_vec();
                rows.fingerprint.add(hash.row(key, compared_digest(space, value)));
                Visit::Next
            });
        if read.is_err() {
            rows.first.as_ref()?;
            rows.to = after_key(&last);
        }
        Some(rows)
    }

    /// Recomputes a segment's fingerprint from the disk, and splits the segment if it has grown. Returns whether the
    /// old fingerprint was right, or `None` if the segment is unreadable, which comparisons will repair.
    pub(crate) fn read_again(&mut self, space: Space, segment: &KeyRange) -> Option<bool> {
        let cut = self.cut(space, segment, SEGMENT_ROWS);
        let segments = self.state.of(space)?;
        match cut {
            Ok(cut) => Some(segments.replace(segment, &cut)),
            Err(_) => {
                segments.mark_damaged(&segment.from);
                None
            }
        }
    }

    /// Finds the damage in a range, so that comparisons repair it.
    pub(super) fn find_damage(&mut self, space: Space, range: &KeyRange) {
        for segment in self.segments_in(space, range) {
            if self.sum_rows(space, &segment).is_err()
                && let Some(segments) = self.state.of(space)
            {
                segments.mark_damaged(&segment.from);
            }
        }
    }

    /// Splits a segment of fingerprinted rows that has grown too large, if there is one.
    pub(crate) fn cut_grown(&mut self) {
        for space in COMPARED_SPACES {
            if let Some(segment) = self.state.of(space).and_then(Segments::first_grown)
                && self.has_loaded_due_work(load_whole(space, &segment))
            {
                self.state.of(space).map(Segments::take_grown);
                let _ = self.read_again(space, &segment);
            }
        }
    }

    /// The key range of the next fingerprinted segment after `key`, or of the first one if `key` is `None`.
    pub(crate) fn segment_after(&self, space: Space, key: Option<&[u8]>) -> Option<KeyRange> {
        self.state.segments(space)?.next_after(key)
    }

    /// The number of unreadable ranges that have been found so far in a keyspace.
    pub(crate) fn damage_count(&self, space: Space) -> u64 {
        let segments = self.state.segments(space);
        segments.map_or(0, |segments| segments.damage_count() as u64)
    }

    /// The unreadable ranges that have been found so far in a keyspace.
    pub(crate) fn damages(&self, space: Space) -> Vec<KeyRange> {
        let segments = self.state.segments(space);
        segments.map_or_else(Vec::new, |segments| segments.damages().to_vec())
    }

    /// How many rows of a keyspace can be read.
    pub(crate) fn row_count(&self, space: Space) -> u64 {
        let segments = self.state.segments(space);
        segments.map_or(0, Segments::row_count)
    }

    /// The number of rows in the segment that begins at `start`.
    pub(crate) fn row_count_at(&self, space: Space, start: &[u8]) -> u64 {
        let segments = self.state.segments(space);
        segments.map_or(0, |segments| segments.row_count_at(start))
    }

    /// The key ranges of the fingerprinted segments that overlap a range.
    pub(crate) fn segments_in(&self, space: Space, range: &KeyRange) -> Vec<KeyRange> {
        let segments = self.state.segments(space);
        let pieces = segments.map(|segments| segments.pieces(range));
        pieces.into_iter().flatten().map(|piece| piece.range).collect()
    }

    /// Reads a range, and returns the first key and the fingerprint of each group of `rows` rows.
    fn cut(&self, space: Space, range: &KeyRange, rows: usize) -> Result<CutSegment, ReadError> {
        let hash = self.state.key;
        let mut pieces: CutSegment = Vec::new();
        self.io()
            .storage
            .scan(space, &range.from, end_of_scan(range), &mut |key, value| {
                let row = hash.row(key, compared_digest(space, value));
                match pieces.last_mut().filter(|(_, piece)| piece.count < rows as u64) {
                    Some((_, piece)) => piece.add(row),
                    None => pieces.push((key.to_vec(), row)),
                }
                Visit::Next
            })?;
        Ok(pieces)
    }

    /// Counts the fingerprints in memory that do not match the disk. Only tests call this.
    pub(crate) fn count_wrong(&self) -> Result<u64, ReadError> {
        let mut wrong = 0;
        for space in COMPARED_SPACES {
            let all = KeyRange::default();
            let Some(segments) = self
                .state
                .segments(space)
                .filter(|segments| segments.knows(&all) && !segments.is_damaged(&all))
            else {
                continue;
            };
            let mut sum = Fingerprint::default();
            for piece in segments.pieces(&all) {
                let on_disk = self.sum_rows(space, &piece.range)?;
                sum.add(on_disk);
                wrong += u64::from(piece.whole != Some(on_disk));
            }
            wrong += u64::from(self.sum_rows(space, &all)? != sum);
        }
        Ok(wrong)
    }

    fn sum_rows(&self, space: Space, range: &KeyRange) -> Result<Fingerprint, ReadError> {
        let rows = self.cut(space, range, usize::MAX)?;
        Ok(rows.first().map(|(_, fingerprint)| *fingerprint).unwrap_or_default())
    }

    /// Marks a row as unreadable, so that comparisons fetch it again.
    pub(crate) fn mark_damaged(&mut self, space: Space, key: &[u8]) {
        if let Some(segments) = self.state.of(space) {
            segments.mark_damaged(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// After partition 255 the scan began again at 1, so a member with a wide damaged block never finished its start.
    #[test]
    fn skipping_damage_visits_each_partition_once() {
        let next = |from: &Vec<u8>| Some(after_partition_of(from)).filter(|next| !next.is_empty());
        let starts = core::iter::successors(Some(Vec::new()), next);
        assert_eq!(starts.take(1 << 17).count(), 1 << 16);
    }
}
