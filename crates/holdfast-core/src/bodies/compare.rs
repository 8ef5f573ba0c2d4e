//! The chunks of a range that this node and a peer should both hold, as fingerprints or as a list (rule A1).
//!
//! **Weak**: a step reads whole partitions, so it can exceed [`CHUNKS_PER_STEP`] by one partition. If chunks were
//! removed after its load, it may read headers that were not loaded, and wait for the disk under the lock.

use alloc::vec::Vec;

use crate::bodies::placement::{Placement, stripe_peers};
use crate::replica::chunks::PieceClass;
use crate::replica::chunks::keys::{chunk_key, last_chunk_before};
use crate::replica::chunks::sums::HEADERS_AT_ONCE;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::erasure::Piece;
use crate::types::fingerprint::{Digest, Fingerprint, KeyRange, together};
use crate::types::ids::{NodeId, Partition};
use crate::types::place::{after_key, after_prefix};
use crate::types::planted::Planted;
use crate::wire::load::Load;
use crate::wire::message::{RangeRows, Refusal};

/// Limits the chunk headers that one request or reply of a comparison covers, because they are hashed under
/// the core's lock.
pub(crate) const CHUNKS_PER_STEP: usize = 4_096;

/// The partitions of a range that this node may share with `peer`, each with its part of the range and
/// whether that is all of it.
fn partitions_in(step: &ReplicaStep<'_>, peer: NodeId, range: &KeyRange) -> Vec<(Partition, KeyRange, bool)> {
    let partitions = step.layout().partition_count() as u64;
    let number = |key: &[u8], default: u64| match key {
        [] => default,
        [high, low, ..] => u64::from(u16::from_be_bytes([*high, *low])),
        [high] => u64::from(*high) << 8,
    };
    let (first, last) = (number(&range.from, 0), number(&range.to, partitions));
    let part_of = |partition: Partition| {
        let start = partition.0.to_be_bytes().to_vec();
        let whole = KeyRange::new(start.clone(), after_prefix(start));
        let part = whole.cut_to(range);
        let is_whole = part == whole;
        (part.to.is_empty() || part.from < part.to).then_some((partition, part, is_whole))
    };
    (first..partitions.min(last + 1))
        .map(|number| Partition(number as u16))
        .filter(may_share_chunks(step, peer))
        .filter_map(part_of)
        .collect()
}

/// What [`shared_chunk_pieces`] reads.
pub(crate) fn load_for_chunk_pieces(step: &ReplicaStep<'_>, peer: NodeId, range: &KeyRange) -> Load {
    let mut parts = partitions_in(step, peer, range);
    parts.retain(|(partition, _, is_whole)| !is_whole || step.chunks().known_sums(*partition).is_none());
    load_parts(parts, usize::MAX)
}

/// The sum of [`shared_chunk_pieces`], if no header must be read for it.
pub(crate) fn known_shared_chunks(step: &ReplicaStep<'_>, peer: NodeId, range: &KeyRange) -> Option<Fingerprint> {
    let mut sum = Fingerprint::default();
    for (partition, _, is_whole) in partitions_in(step, peer, range) {
        let sums = step.chunks().known_sums(partition).filter(|_| is_whole)?;
        let shared = sums
            .iter()
            .filter(|(class, _)| is_shared(step, peer, partition, *class));
        shared.for_each(|(_, of_class)| sum.add(*of_class));
    }
    Some(sum)
}

/// Loads the chunk headers of a range, and starts no further partition once it has `count_max` of them.
pub(crate) fn load_for_shared_chunks(step: &ReplicaStep<'_>, peer: NodeId, range: &KeyRange, count_max: usize) -> Load {
    load_parts(partitions_in(step, peer, range), count_max)
}

fn load_parts(parts: Vec<(Partition, KeyRange, bool)>, count_max: usize) -> Load {
    let ranges = parts.into_iter().map(|(partition, part, _)| (partition, part));
    Load::chunks(ranges.collect(), count_max)
}

/// The key at which to split a range so that its first part has about [`CHUNKS_PER_STEP`] chunks. `None`: the
/// range needs no split.
pub(crate) fn chunk_split_key(step: &mut ReplicaStep<'_>, peer: NodeId, range: &KeyRange) -> Option<Vec<u8>> {
    let (mut parts, mut count) = (partitions_in(step, peer, range), 0);
    // A split after the last partition would leave an empty second part.
    parts.pop();
    parts.into_iter().find_map(|(partition, part, is_whole)| {
        let sum = if is_whole {
            let by_class = step.chunks_mut().sums(partition);
            by_class.map(|by_class| together(by_class.iter().map(|(_, sum)| *sum)))
        } else {
            let by_class = step.chunks().read_sums(partition, Some(&part), &|_| true);
            by_class.map(|by_class| together(by_class.into_values()))
        };
        // Split after a partition with a read error: its count is unknown, so later ones may not be loaded.
        count += sum.map_or(CHUNKS_PER_STEP as u64, |sum| sum.count);
        (count >= CHUNKS_PER_STEP as u64).then_some(part.to)
    })
}

/// Fingerprints of the chunks in a range that this node and `peer` should both hold: one for each
/// partition, with its end.
pub(crate) fn shared_chunk_pieces(
    step: &mut ReplicaStep<'_>,
    peer: NodeId,
    range: &KeyRange,
) -> Result<Vec<(Vec<u8>, Fingerprint)>, Refusal> {
    let mut pieces = Vec::new();
    for (partition, part, is_whole) in partitions_in(step, peer, range) {
        let read = if is_whole {
            chunks_of_partition(step, peer, partition)
        } else {
            step.chunks()
                .read_sums(partition, Some(&part), &|class| is_shared(step, peer, partition, class))
                .map(|by_class| together(by_class.into_values()))
        };
        let fingerprint = read.unwrap_or(Fingerprint::UNKNOWN);
        if fingerprint.count > 0 {
            pieces.push((part.to, fingerprint));
        }
    }
    Ok(pieces)
}

fn chunks_of_partition(step: &mut ReplicaStep<'_>, peer: NodeId, partition: Partition) -> Result<Fingerprint, Refusal> {
    let by_class = step.chunks_mut().sums(partition)?.to_vec();
    let shared = by_class
        .into_iter()
        .filter(|(class, _)| is_shared(step, peer, partition, *class));
    Ok(together(shared.map(|(_, sum)| sum)))
}

/// The keys of up to `rows_max` chunks in `[from, to)` that this node and `peer` should both hold.
pub(crate) fn shared_chunks(
    step: &ReplicaStep<'_>,
    peer: NodeId,
    from: &[u8],
    to: &[u8],
    rows_max: usize,
) -> Result<RangeRows, Refusal> {
    let mut rows: Vec<(Vec<u8>, Digest)> = Vec::new();
    for (partition, ..) in partitions_in(step, peer, &KeyRange::new(from.to_vec(), to.to_vec())) {
        let mut after = last_chunk_before(partition, from);
        loop {
            let headers = step.chunks().list(partition, after, HEADERS_AT_ONCE)?;
            let complete = headers.len() < HEADERS_AT_ONCE;
            for chunk in headers {
                after = Some(chunk.header.id);
                let key = chunk_key(partition, chunk.header.id);
                if !to.is_empty() && key.as_slice() >= to {
                    return Ok(RangeRows { rows, to: to.to_vec() });
                }
                let mut classes = step.chunks().classes(&chunk).filter(|_| key.as_slice() >= from);
                let Some((_, digest)) = classes.find(|(class, _)| is_shared(step, peer, partition, *class)) else {
                    continue;
                };
                if rows.len() >= rows_max {
                    let end = rows.last().map(|(key, _)| after_key(key)).unwrap_or_default();
                    return Ok(RangeRows { rows, to: end });
                }
                rows.push((key, digest));
            }
            if complete {
                break;
            }
        }
    }
    Ok(RangeRows { rows, to: to.to_vec() })
}

/// Returns a test of whether this node and `peer` may have chunks of a partition in common. The headers of
/// other partitions need not be read, and in a large cluster those are nearly all. The partitions of a conversion's
/// step are left to the handover, which keeps to the throttle (rule E9). That does not hold for a disk that is
/// refilling: it may have been lost after the handover had passed.
pub(crate) fn may_share_chunks<'a>(step: &ReplicaStep<'a>, peer: NodeId) -> impl Fn(&Partition) -> bool + use<'a> {
    let (layout, me, n_max) = (step.layout(), step.me(), step.buckets().n_max());
    let is_refill = is_refilling(step, me) || is_refilling(step, peer);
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

/// Two homes count a chunk if each holds its own piece. Strays are never compared (rule E5).
fn is_shared(step: &ReplicaStep<'_>, peer: NodeId, partition: Partition, class: PieceClass) -> bool {
    let copies = Placement::of_partition(step.layout(), partition, step.buckets().copies_of(class.bucket));
    let placement = if class.piece == Piece::Copy && step.is_planted(Planted::StrayCopiesRepaired) {
        copies
    } else {
        copies.with_blocks(class.k_max.into())
    };
    placement.is_compared_between([step.me(), peer]) && placement.piece_of(step.me()) == Some(class.piece)
}
