//! The chunks of a range that this node and a peer should both hold, as fingerprints or as a list (rule A1).

use alloc::vec::Vec;

use crate::bodies::placement::Placement;
use crate::replica::chunks::keys::{chunk_key, last_chunk_before};
use crate::replica::chunks::sums::HEADERS_AT_ONCE;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::fingerprint::{Digest, Fingerprint, KeyRange, together};
use crate::types::ids::{BucketId, NodeId, Partition};
use crate::types::place::{after_key, after_prefix};
use crate::wire::message::{RangeRows, Refusal};

/// Fingerprints of the chunks in a range that this node and `peer` should both hold: one for each
/// partition, with its end.
pub(crate) fn shared_chunk_pieces(
    step: &mut ReplicaStep<'_>,
    peer: NodeId,
    range: &KeyRange,
) -> Result<Vec<(Vec<u8>, Fingerprint)>, Refusal> {
    let partitions = step.layout().partition_count() as u64;
    let number = |key: &[u8], default: u64| match key {
        [] => default,
        [high, low, ..] => u64::from(u16::from_be_bytes([*high, *low])),
        [high] => u64::from(*high) << 8,
    };
    let (first, last) = (number(&range.from, 0), number(&range.to, partitions));
    let mut pieces = Vec::new();
    let in_range = (first..partitions.min(last + 1)).map(|number| Partition(number as u16));
    for partition in in_range.filter(may_share_chunks(step, peer)) {
        let start = partition.0.to_be_bytes().to_vec();
        let whole = KeyRange::new(start.clone(), after_prefix(start));
        let part = whole.cut_to(range);
        if !part.to.is_empty() && part.from >= part.to {
            continue;
        }
        let read = if part == whole {
            chunks_of_partition(step, peer, partition)
        } else {
            step.chunks()
                .read_sums(partition, Some(&part), &|bucket| {
                    is_shared(step, peer, partition, bucket)
                })
                .map(|by_bucket| together(by_bucket.into_values()))
        };
        let fingerprint = read.unwrap_or(Fingerprint::UNKNOWN);
        if fingerprint.count > 0 {
            pieces.push((part.to, fingerprint));
        }
    }
    Ok(pieces)
}

fn chunks_of_partition(step: &mut ReplicaStep<'_>, peer: NodeId, partition: Partition) -> Result<Fingerprint, Refusal> {
    let by_bucket = step.chunks_mut().sums(partition)?.to_vec();
    let shared = by_bucket
        .into_iter()
        .filter(|(bucket, _)| is_shared(step, peer, partition, *bucket));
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
    let first = from
        .get(..2)
        .map_or(0, |bytes| u16::from_be_bytes([bytes[0], bytes[1]]));
    let from_first = step.layout().partitions().skip(first.into());
    for partition in from_first.filter(may_share_chunks(step, peer)) {
        let mut after = last_chunk_before(partition, from);
        loop {
            let headers = step.chunks().headers(partition, after, HEADERS_AT_ONCE)?;
            let complete = headers.len() < HEADERS_AT_ONCE;
            for header in headers {
                after = Some(header.id);
                let key = chunk_key(partition, header.id);
                if !to.is_empty() && key.as_slice() >= to {
                    return Ok(RangeRows { rows, to: to.to_vec() });
                }
                if key.as_slice() < from || !is_shared(step, peer, partition, header.owner.bucket) {
                    continue;
                }
                if rows.len() >= rows_max {
                    let end = rows.last().map(|(key, _)| after_key(key)).unwrap_or_default();
                    return Ok(RangeRows { rows, to: end });
                }
                rows.push((key, Digest::default()));
            }
            if complete {
                break;
            }
        }
    }
    Ok(RangeRows { rows, to: to.to_vec() })
}

/// Returns a test of whether this node and `peer` may have chunks of a partition in common. The headers of
/// other partitions need not be read, and in a large cluster those are nearly all.
pub(crate) fn may_share_chunks<'a>(step: &ReplicaStep<'a>, peer: NodeId) -> impl Fn(&Partition) -> bool + use<'a> {
    let (layout, nodes, n_max) = (step.layout(), [step.me(), peer], step.buckets().n_max());
    move |partition| Placement::of_partition(layout, *partition, n_max.into()).is_compared_between(nodes)
}

fn is_shared(step: &ReplicaStep<'_>, peer: NodeId, partition: Partition, bucket: BucketId) -> bool {
    Placement::of_partition(step.layout(), partition, step.buckets().copies_of(bucket))
        .is_compared_between([step.me(), peer])
}
