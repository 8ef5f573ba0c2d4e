//! Fingerprints of the chunks on this disk, for comparisons (rules A1, A2).
//!
//! Each partition's chunk index is cut into segments, which are read when a comparison first needs them. From then
//! on the store names the entries that each write or removal has changed, and those update the sums.
//!
//! **Invariant**: a known sum equals the index, apart from changes that the store has not reported yet. The store
//! changes the index before it reports, so a read in between may have counted the change already. Such a segment is
//! read again, and so is one whose change the store cannot name.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::replica::chunks::Chunks;
use crate::replica::chunks::keys::chunk_key;
use crate::replica::chunks::span::{ChunkSpan, LAST_ID, Walked};
use crate::replica::step::Step;
use crate::types::bucket::Copies;
use crate::types::erasure::Piece;
use crate::types::fingerprint::{Digest, Fingerprint};
use crate::types::ids::{BucketId, ChunkId, Partition};
use crate::types::storage::{ChunkToken, IndexEntry, ReadError, StoredChunk};

/// The most index entries that one step of a comparison reads, because it holds the core's lock.
pub(crate) const CHUNKS_PER_STEP: usize = 4_096;

/// The number of chunks in a newly cut segment of the chunk index.
const SEGMENT_CHUNKS: usize = 512;

/// A segment with more chunks is split before a part of it is fingerprinted. Its whole fingerprint stays valid.
pub(crate) const SEGMENT_CHUNKS_MAX: usize = 2 * SEGMENT_CHUNKS;

/// A class of pieces that share one fingerprint. Either all pieces of a class belong on this disk or none does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct PieceClass {
    /// The number of copies, in place of the bucket. With many buckets, each chunk would otherwise be its own class.
    /// `None` for all unknown buckets.
    pub(crate) copies: Option<Copies>,
    pub(crate) piece: Piece,
    /// The most data fragments (k) of any erasure code in use that these chunks are long enough for, or 0.
    pub(crate) k_max: u8,
}

/// The fingerprints of one range of the chunk index: one for each [`PieceClass`], usually one or two.
#[derive(Default)]
pub(crate) struct ClassSums(pub(crate) Vec<(PieceClass, Fingerprint)>);

impl ClassSums {
    fn update(&mut self, class: PieceClass, change: impl FnOnce(&mut Fingerprint)) {
        let at = self.0.iter().position(|(of, _)| *of == class).unwrap_or_else(|| {
            self.0.reserve_exact(1);
            self.0.push((class, Fingerprint::default()));
            self.0.len() - 1
        });
        change(&mut self.0[at].1);
        if self.0[at].1 == Fingerprint::default() {
            self.0.swap_remove(at);
        }
    }

    fn take_away(&mut self, other: &Self) {
        for (class, part) in &other.0 {
            self.update(*class, |sum| sum.take_away(*part));
        }
    }

    pub(crate) fn count(&self) -> u64 {
        self.0.iter().map(|(_, sum)| sum.count).fold(0, u64::saturating_add)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum SumState {
    Unread,
    /// The last read of the segment has failed. The next comparison tries again.
    Unreadable,
    /// This range of the chunk index must be reread. Its fingerprints stay current, to be checked against that read.
    Doubted,
    Known,
}

/// A range of the chunk index with its fingerprints: the chunks after the previous segment, up to `last`.
pub(crate) struct ChunkSegment {
    last: ChunkId,
    state: SumState,
    sums: ClassSums,
    /// The last chunk operation that had begun when the segment was read. The read may include changes up to that one.
    read_at: ChunkToken,
    /// An upper bound on the segment's chunks. The fingerprints count pieces, of which a chunk may have several.
    chunks_max: usize,
}

impl ChunkSegment {
    const UNREAD: Self = Self {
        last: LAST_ID,
        state: SumState::Unread,
        sums: ClassSums(Vec::new()),
        read_at: ChunkToken(0),
        chunks_max: 0,
    };

    pub(crate) fn sums(&self) -> Option<&ClassSums> {
        (self.state == SumState::Known).then_some(&self.sums)
    }

    pub(crate) const fn awaits_read(&self) -> bool {
        matches!(self.state, SumState::Unread | SumState::Doubted)
    }

    pub(crate) fn is_too_long(&self) -> bool {
        self.state == SumState::Known && self.chunks_max > SEGMENT_CHUNKS_MAX
    }

    const fn is_counted(&self) -> bool {
        matches!(self.state, SumState::Known | SumState::Doubted)
    }
}

static UNREAD_PARTITION: [ChunkSegment; 1] = [ChunkSegment::UNREAD];

/// A segment of the chunk index, and its overlap with a requested span of chunks.
#[derive(Clone, Copy)]
pub(crate) struct Overlap<'a> {
    pub(crate) segment: &'a ChunkSegment,
    pub(crate) whole: ChunkSpan,
    /// The overlap of this segment of the chunk index with the requested range.
    pub(crate) part: ChunkSpan,
}

#[derive(Default)]
pub(crate) struct ChunkSums {
    /// The segments of a partition are in order, and the last one ends at [`LAST_ID`].
    segments: BTreeMap<Partition, Vec<ChunkSegment>>,
    /// The number of copies that each bucket had when its pieces were added to the chunk fingerprints.
    copies: BTreeMap<BucketId, Option<Copies>>,
    /// The k of each erasure code that was in use when the fingerprints were computed.
    ks: Vec<u8>,
    /// The number of segments whose fingerprints did not match the chunk index when it was read again.
    pub(crate) wrong: u64,
}

impl ChunkSums {
    fn segment_of(&mut self, partition: Partition, id: ChunkId) -> Option<&mut ChunkSegment> {
        let segments = self.segments.get_mut(&partition)?;
        let at = segments.partition_point(|segment| segment.last < id);
        segments.get_mut(at)
    }

    /// Marks a chunk's segment as unread, because the chunk's index entries may have changed in an unknown way.
    pub(super) fn forget(&mut self, partition: Partition, id: ChunkId) {
        if let Some(segment) = self.segment_of(partition, id) {
            segment.state = SumState::Unread;
        }
    }
}

impl Chunks<'_> {
    pub(crate) fn segments_in(&self, span: ChunkSpan) -> impl Iterator<Item = Overlap<'_>> {
        let segments = self.state.sums.segments.get(&span.partition);
        let segments = segments.map_or(UNREAD_PARTITION.as_slice(), Vec::as_slice);
        let first = segments.partition_point(|segment| Some(segment.last) <= span.after);
        let last = segments.partition_point(|segment| segment.last < span.last);
        (first..=last).map(move |at| {
            let after = at.checked_sub(1).map(|before| segments[before].last);
            let last = segments[at].last;
            Overlap {
                segment: &segments[at],
                whole: ChunkSpan { after, last, ..span },
                part: ChunkSpan {
                    after: after.max(span.after),
                    last: last.min(span.last),
                    ..span
                },
            }
        })
    }

    fn present_copies(&self, bucket: BucketId) -> Option<Copies> {
        Some(self.layout().common_copies(self.buckets.known_n(bucket)?))
    }

    /// Drops all chunk fingerprints if the layout or the registry has changed their classes. Returns whether it did.
    pub(crate) fn drop_outdated_sums(&mut self) -> bool {
        let ks = Vec::from_iter(self.layout().codes_in_use().map(|code| code.k()));
        let mut counted = self.state.sums.copies.iter();
        let is_outdated = ks != self.state.sums.ks || counted.any(|(id, copies)| self.present_copies(*id) != *copies);
        if is_outdated {
            self.state.sums = ChunkSums {
                ks,
                wrong: self.state.sums.wrong,
                ..ChunkSums::default()
            };
        }
        is_outdated
    }

    /// Makes the next comparisons reread the whole chunk index, and count the fingerprints that were wrong.
    pub(crate) fn doubt_sums(&mut self) {
        let segments = self.state.sums.segments.values_mut().flatten();
        for segment in segments.filter(|segment| segment.is_counted()) {
            segment.state = SumState::Doubted;
        }
    }

    /// Lets the next comparison retry the segment of the chunk index that ends with `span`, if its read has failed.
    pub(crate) fn retry_unreadable(&mut self, span: ChunkSpan) {
        let segment = self.state.sums.segment_of(span.partition, span.last);
        if let Some(segment) = segment.filter(|segment| segment.state == SumState::Unreadable) {
            segment.state = SumState::Unread;
        }
    }

    /// The class of a piece, and its digest in comparisons. All fragments of a stripe have the same digest, so their
    /// homes agree although their bytes differ (rule E5). A copy's digest is zero.
    pub(crate) fn classify(&self, entry: &IndexEntry) -> (PieceClass, Digest) {
        let (sums, piece) = (&self.state.sums, entry.id.piece);
        let blocks = entry.chunk_length / self.config().block_bytes;
        let k_max = sums
            .ks
            .iter()
            .copied()
            .filter(|k| u32::from(*k) <= blocks)
            .max()
            .unwrap_or(0);
        let counted = sums.copies.get(&entry.bucket).copied();
        let copies = counted.unwrap_or_else(|| self.present_copies(entry.bucket));
        let digest = if piece == Piece::Copy { 0 } else { entry.digest.0 };
        (
            PieceClass { copies, piece, k_max },
            Digest(u128::from(digest).to_be_bytes()),
        )
    }

    fn hash(&self, entry: &IndexEntry) -> (PieceClass, Fingerprint) {
        let (class, digest) = self.classify(entry);
        let key = chunk_key(entry.id.partition, entry.id.chunk);
        (class, self.config().fingerprint_key.row(&key, digest))
    }

    pub(crate) fn sums_of(&self, chunks: &[StoredChunk]) -> ClassSums {
        let mut sums = ClassSums::default();
        for entry in chunks.iter().flat_map(StoredChunk::entries) {
            let (class, hash) = self.hash(&entry);
            sums.update(class, |sum| sum.add(hash));
        }
        sums
    }

    fn remember_class(&mut self, bucket: BucketId) {
        let copies = self.present_copies(bucket);
        self.state.sums.copies.entry(bucket).or_insert(copies);
    }

    /// Updates the chunk fingerprints for an index entry that the operation with this token has added or removed.
    pub(super) fn update_sums(&mut self, token: ChunkToken, entry: &IndexEntry, is_added: bool) {
        self.remember_class(entry.bucket);
        let (class, hash) = self.hash(entry);
        let segment = self.state.sums.segment_of(entry.id.partition, entry.id.chunk);
        let Some(segment) = segment.filter(|segment| segment.is_counted()) else {
            return;
        };
        if token <= segment.read_at {
            segment.state = SumState::Unread;
        } else if is_added {
            segment.sums.update(class, |sum| sum.add(hash));
            segment.chunks_max += 1;
        } else {
            segment.sums.update(class, |sum| sum.take_away(hash));
            segment.chunks_max = segment.chunks_max.min(segment.sums.count() as usize);
        }
    }

    /// Fingerprints these segments of the chunk index and splits long ones, as far as one step may read.
    pub(crate) fn read_segments(&mut self, spans: &[ChunkSpan]) {
        let mut budget = CHUNKS_PER_STEP;
        for span in spans {
            if budget > 0 {
                let walked = self.walk(*span, &mut budget);
                self.replace_segment(*span, walked);
            }
        }
    }

    fn replace_segment(&mut self, span: ChunkSpan, Walked { mut chunks, rest }: Walked) {
        if let Ok(Some(_)) = rest {
            // Keep only full segments of an unfinished read, or every step would leave a short segment behind.
            chunks.truncate(chunks.len() / SEGMENT_CHUNKS * SEGMENT_CHUNKS);
        }
        for chunk in &chunks {
            self.remember_class(chunk.header.owner.bucket);
        }
        let segment_of = |chunks: &[StoredChunk]| ChunkSegment {
            last: chunks.last().map_or(span.last, |chunk| chunk.header.id),
            state: SumState::Known,
            sums: self.sums_of(chunks),
            read_at: ChunkToken(self.state.last_token),
            chunks_max: chunks.len(),
        };
        let is_complete = rest == Ok(None);
        // Add the remaining chunks to the last segment, so that a segment that has grown only a little is not split.
        let cuts = (chunks.len() / SEGMENT_CHUNKS).saturating_sub(1);
        let (head, tail) = chunks.split_at(if is_complete {
            cuts * SEGMENT_CHUNKS
        } else {
            chunks.len()
        });
        let mut new = Vec::from_iter(head.chunks(SEGMENT_CHUNKS).map(segment_of));
        new.extend(is_complete.then(|| ChunkSegment {
            last: span.last,
            ..segment_of(tail)
        }));

        let is_changing = self.is_changing_in(span);
        let sums = &mut self.state.sums;
        let segments = sums
            .segments
            .entry(span.partition)
            .or_insert_with(|| Vec::from([ChunkSegment::UNREAD]));
        let at = segments.partition_point(|segment| segment.last < span.last);
        let mut old = segments.remove(at);
        let can_check = old.is_counted() && !is_changing;
        new.iter().for_each(|segment| old.sums.take_away(&segment.sums));
        sums.wrong += u64::from(is_complete && can_check && !old.sums.0.is_empty());
        old.state = match rest {
            Err(_) => SumState::Unreadable,
            Ok(_) if can_check => SumState::Doubted,
            Ok(_) => SumState::Unread,
        };
        new.extend((!is_complete).then_some(old));
        segments.splice(at..at, new);
    }

    fn is_changing_in(&self, span: ChunkSpan) -> bool {
        self.changing()
            .any(|(of, id)| of == span.partition && span.after < Some(id) && id <= span.last)
    }

    /// Counts the chunk fingerprints that do not match the disk. Only tests call this.
    pub(crate) fn count_wrong(&self) -> Result<u64, ReadError> {
        let (mut wrong, mut budget) = (0, usize::MAX);
        let partitions = self.state.sums.segments.keys();
        for Overlap { segment, whole, .. } in partitions.flat_map(|of| self.segments_in(ChunkSpan::whole(*of))) {
            if segment.is_counted() && !self.is_changing_in(whole) {
                let walked = self.walk(whole, &mut budget);
                walked.rest?;
                let mut difference = self.sums_of(&walked.chunks);
                difference.take_away(&segment.sums);
                wrong += u64::from(!difference.0.is_empty());
            }
        }
        Ok(wrong)
    }
}
