//! Computes fingerprints and lists of the chunks in a range that this node and a peer should both hold (rule A1).
//!
//! **Invariant**: a step reads at most [`CHUNKS_PER_STEP`] index entries. It either computes the fingerprints of
//! segments, or it reads the two segments at the ends of its range and one list.
//!
//! **Weak**: if chunks were removed after its load, a step may read entries that were not loaded, and wait for the disk
//! under the lock.

use alloc::vec::Vec;

use crate::bodies::placement::{Placement, stripe_peers};
use crate::replica::chunks::keys::chunk_key;
use crate::replica::chunks::span::{ChunkSpan, PAGE_CHUNKS};
use crate::replica::chunks::sums::{CHUNKS_PER_STEP, ClassSums, Overlap, PieceClass, SEGMENT_CHUNKS_MAX};
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::erasure::Piece;
use crate::types::fingerprint::{Digest, Fingerprint, KeyRange, together};
use crate::types::ids::{NodeId, Partition};
use crate::types::storage::ReadError;
use crate::wire::load::Load;
use crate::wire::message::{RangeRows, Refusal};

/// The most index entries that are read for one list of chunks. The step's other reads go to the range's two ends.
const LISTED_CHUNKS_MAX: usize = 1_536;
const _: () = assert!(LISTED_CHUNKS_MAX + 2 * (SEGMENT_CHUNKS_MAX + PAGE_CHUNKS) <= CHUNKS_PER_STEP);

/// The most segments of the chunk index that one step reads, because even an empty one costs a lookup.
const SEGMENTS_PER_STEP: usize = 256;

/// The segments of the chunk index that overlap a range, in the partitions that this node may share with `peer`.
fn overlaps<'s>(step: &'s ReplicaStep<'_>, peer: NodeId, range: &KeyRange) -> impl Iterator<Item = Overlap<'s>> {
    let may_share = may_share_chunks(step, peer);
    // Visit only the range's partitions, because all members compare with each other after a change of the layout.
    let first = partition_at(&range.from);
    let last = if range.to.is_empty() {
        u16::MAX
    } else {
        partition_at(&range.to)
    };
    (first..=last)
        .take(step.layout().partition_count().saturating_sub(first.into()))
        .map(Partition)
        .filter(may_share)
        .filter_map(move |partition| ChunkSpan::within(partition, range))
        .flat_map(move |span| step.chunks().segments_in(span))
}

/// The number of the partition with which a key begins, or before which a shorter one sorts.
fn partition_at(key: &[u8]) -> u16 {
    u16::from_be_bytes([0, 1].map(|at| key.get(at).copied().unwrap_or(0)))
}

fn shared_sum(step: &ReplicaStep<'_>, peer: NodeId, partition: Partition, sums: &ClassSums) -> Fingerprint {
    let shared = sums
        .0
        .iter()
        .filter(|(class, _)| is_shared(step, peer, partition, *class));
    together(shared.map(|(_, sum)| *sum))
}

/// The fingerprint of the shared chunks in a part of a segment, if it is known without reading the chunk index.
fn known_sum(step: &ReplicaStep<'_>, peer: NodeId, of: Overlap<'_>) -> Option<Fingerprint> {
    let sum = shared_sum(step, peer, of.part.partition, of.segment.sums()?);
    (of.part == of.whole || sum.count == 0).then_some(sum)
}

/// Whether a segment of the chunk index is summed already, and short enough to read a part of it in one step.
fn is_short(of: Overlap<'_>) -> bool {
    of.segment.sums().is_some() && !of.segment.is_too_long()
}

/// The next segments of the chunk index that must be read before a range has a fingerprint. If the range is to be
/// split, they include all segments that have grown too long.
pub(crate) fn segments_to_read(
    step: &ReplicaStep<'_>,
    peer: NodeId,
    range: &KeyRange,
    is_for_split: bool,
) -> Vec<ChunkSpan> {
    let must_cut = |of: &Overlap<'_>| of.segment.is_too_long() && (is_for_split || of.part != of.whole);
    let wanted = overlaps(step, peer, range).filter(|of| of.segment.awaits_read() || must_cut(of));
    wanted.map(|of| of.whole).take(SEGMENTS_PER_STEP).collect()
}

/// The fingerprint of the chunks in a range that are shared with `peer`, if it is known without reading the index.
pub(crate) fn known_shared_chunks(step: &ReplicaStep<'_>, peer: NodeId, range: &KeyRange) -> Option<Fingerprint> {
    overlaps(step, peer, range).try_fold(Fingerprint::default(), |mut sum, of| {
        sum.add(known_sum(step, peer, of)?);
        Some(sum)
    })
}

/// The index entries that must be loaded before [`shared_chunk_pieces`] runs.
pub(crate) fn load_for_chunk_pieces(step: &ReplicaStep<'_>, peer: NodeId, range: &KeyRange) -> Load {
    let ends = overlaps(step, peer, range).filter(|of| of.part != of.whole && is_short(*of));
    let ends = ends.filter(|of| known_sum(step, peer, *of).is_none());
    Load::spans(ends.map(|of| of.part).collect(), CHUNKS_PER_STEP - LISTED_CHUNKS_MAX)
}

/// The fingerprints of the chunks in a range that this node and `peer` should both hold: one for each segment, with its
/// end. The fingerprints of damaged segments and of [`segments_to_read`] are unknown.
pub(crate) fn shared_chunk_pieces(
    step: &mut ReplicaStep<'_>,
    peer: NodeId,
    range: &KeyRange,
) -> Vec<(Vec<u8>, Fingerprint)> {
    let (mut pieces, mut unknown, mut budget) = (Vec::new(), Vec::new(), CHUNKS_PER_STEP - LISTED_CHUNKS_MAX);
    for of in overlaps(step, peer, range) {
        let sum = known_sum(step, peer, of).or_else(|| {
            let walked = is_short(of).then(|| step.chunks().walk(of.part, &mut budget))?;
            let sums = (walked.rest == Ok(None)).then(|| step.chunks().sums_of(&walked.chunks))?;
            Some(shared_sum(step, peer, of.part.partition, &sums))
        });
        unknown.extend(sum.is_none().then_some(of.whole));
        if sum.is_none_or(|sum| sum.count > 0) {
            pieces.push((of.part.end_key(), sum.unwrap_or(Fingerprint::UNKNOWN)));
        }
    }
    for span in unknown {
        step.chunks_mut().retry_unreadable(span);
    }
    pieces
}

/// Whether a range has more shared chunks than fit into one segment, so that a comparison splits it unlisted.
pub(crate) fn has_many_shared_chunks(step: &ReplicaStep<'_>, peer: NodeId, range: &KeyRange) -> bool {
    let known = overlaps(step, peer, range).filter_map(|of| known_sum(step, peer, of));
    together(known).count > SEGMENT_CHUNKS_MAX as u64
}

/// The first spans of a range that may have shared chunks, as many as one step reads, and the span after them.
fn spans_to_list(step: &ReplicaStep<'_>, peer: NodeId, range: &KeyRange) -> (Vec<ChunkSpan>, Option<ChunkSpan>) {
    let wanted = overlaps(step, peer, range).filter(|of| known_sum(step, peer, *of).is_none_or(|sum| sum.count > 0));
    let mut spans = wanted.map(|of| of.part);
    (spans.by_ref().take(SEGMENTS_PER_STEP).collect(), spans.next())
}

/// The index entries that must be loaded before [`shared_chunks`] runs.
pub(crate) fn load_for_shared_chunks(step: &ReplicaStep<'_>, peer: NodeId, range: &KeyRange) -> Load {
    Load::spans(spans_to_list(step, peer, range).0, LISTED_CHUNKS_MAX)
}

/// The keys of the first chunks in a range that this node and `peer` should both hold. The list may end early
/// with fewer than `rows_max`. `on_damage` is called if a corrupt index entry hides chunks from it.
pub(crate) fn shared_chunks(
    step: &ReplicaStep<'_>,
    peer: NodeId,
    range: &KeyRange,
    rows_max: usize,
    mut on_damage: impl FnMut(),
) -> Result<RangeRows, Refusal> {
    let (spans, mut rest) = spans_to_list(step, peer, range);
    let (mut rows, mut budget) = (Vec::<(Vec<u8>, Digest)>::new(), LISTED_CHUNKS_MAX);
    for span in spans {
        let walked = step.chunks().walk(span, &mut budget);
        for chunk in &walked.chunks {
            let mut classes = chunk.entries().map(|entry| step.chunks().classify(&entry));
            let Some((_, digest)) = classes.find(|(class, _)| is_shared(step, peer, span.partition, *class)) else {
                continue;
            };
            let key = chunk_key(span.partition, chunk.header.id);
            if rows.len() >= rows_max {
                return Ok(RangeRows { rows, to: key });
            }
            rows.push((key, digest));
        }
        // A corrupt index entry hides the rest of its segment, but the list continues with the next segment.
        if walked.rest == Err(ReadError::Corrupt) {
            on_damage();
        } else if let Some(unread) = walked.rest? {
            rest = Some(unread);
            break;
        }
    }
    let to = rest.map_or_else(|| range.to.clone(), ChunkSpan::start_key);
    Ok(RangeRows { rows, to })
}

/// Returns a test of whether this node and `peer` may have chunks of a partition in common. The headers of other
/// partitions need not be read, and in a large cluster those are nearly all. Partitions that are being converted are
/// left to the handover, which obeys the throttle (rule E9). But they are compared while any member refills. Its disk
/// may have been lost after the handover had passed, and may have stood in for either of the two (rule E8).
pub(crate) fn may_share_chunks<'a>(step: &ReplicaStep<'a>, peer: NodeId) -> impl Fn(&Partition) -> bool + use<'a> {
    let (layout, me, n_max) = (step.layout(), step.me(), step.buckets().n_max());
    let is_refill = layout.has_conversion_step() && layout.members().iter().any(|member| is_refilling(step, member.id));
    move |partition| {
        let share_copies = Placement::of_partition(layout, *partition, n_max.into()).is_compared_between([me, peer]);
        (share_copies || stripe_peers(layout, *partition, me).any(|other| other == peer))
            && (is_refill || !layout.is_converting_in(*partition))
    }
}

/// Whether gossip says that a member has lost its disk, and does not have all its pieces again (rule E8).
pub(crate) fn is_refilling(step: &ReplicaStep<'_>, node: NodeId) -> bool {
    let facts = step.membership().gossip.facts_of(node);
    facts.is_some_and(|facts| facts.pieces.is_refilling)
}

/// Whether a comparison with `peer` covers a piece: both nodes are its chunk's homes, and it is no stray (rule E5).
fn is_shared(step: &ReplicaStep<'_>, peer: NodeId, partition: Partition, class: PieceClass) -> bool {
    let Some(copies) = class.copies else {
        // List the copies of an unknown bucket, or the peer would send them again. Fragments are only named (rule B8).
        return class.piece == Piece::Copy && step.buckets().seeks_bucket();
    };
    let placement = Placement::of_partition(step.layout(), partition, copies).with_blocks(class.k_max.into());
    placement.is_compared_between([step.me(), peer]) && placement.piece_of(step.me()) == Some(class.piece)
}
