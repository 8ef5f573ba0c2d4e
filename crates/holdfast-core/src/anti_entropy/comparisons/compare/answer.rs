//! Answers a peer's comparison, and computes which rows or chunks of a range both nodes should hold (rule A1).

use alloc::vec::Vec;

use crate::bodies::compare::{
    has_many_shared_chunks, known_shared_chunks, load_for_chunk_pieces, load_for_shared_chunks, segments_to_read,
    shared_chunk_pieces, shared_chunks,
};
use crate::replica::chunks::sums::CHUNKS_PER_STEP;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::fingerprint::{Digest, Fingerprint, KeyRange, SEGMENT_ROWS_MAX, together};
use crate::types::ids::NodeId;
use crate::types::place::after_key;
use crate::wire::load::Load;
use crate::wire::message::{Comparison, ComparisonSubject, RangeRows, Refusal};

/// The most rows that one answer to a comparison lists. A longer list is truncated, and names its end.
pub(super) const ROWS_MAX: usize = 1_000;

/// A comparison lists the rows of a differing range if there are at most this many. A larger range is split.
const LISTED_AT_ONCE: u64 = 32;

/// The most subranges in one answer to a comparison.
const PIECES_MAX: usize = 16;

/// Splits a range into subranges that a peer can then ask about. Returns the end of each, and the fingerprint of what
/// both nodes should hold in it. A damaged subrange has an unknown fingerprint.
pub(crate) fn shared_pieces(
    step: &mut ReplicaStep<'_>,
    peer: NodeId,
    what: ComparisonSubject,
    range: &KeyRange,
) -> Result<Vec<(Vec<u8>, Fingerprint)>, Refusal> {
    match what {
        ComparisonSubject::Rows(space) => step.fingerprints_mut().shared_row_pieces(peer, space, range),
        ComparisonSubject::Chunks => Ok(shared_chunk_pieces(step, peer, range)),
    }
}

/// The rows that must be loaded before [`shared_pieces`] runs.
pub(crate) fn load_for_pieces(step: &ReplicaStep<'_>, peer: NodeId, what: ComparisonSubject, range: &KeyRange) -> Load {
    match what {
        ComparisonSubject::Rows(space) => step.fingerprints().load_for_pieces(space, range),
        ComparisonSubject::Chunks => load_for_chunk_pieces(step, peer, range),
    }
}

/// The rows that must be loaded before [`shared_range`] runs. Lists of chunks have their own limit, not `rows_max`.
pub(crate) fn load_for_range(
    step: &ReplicaStep<'_>,
    peer: NodeId,
    what: ComparisonSubject,
    range: &KeyRange,
    rows_max: usize,
) -> Load {
    match what {
        ComparisonSubject::Rows(space) => step.fingerprints().load_for_shared_rows(peer, space, range, rows_max),
        ComparisonSubject::Chunks => load_for_shared_chunks(step, peer, range),
    }
}

/// The rows that must be loaded before [`serve_compare`] runs: none if the fingerprints in memory are equal, as usual.
pub(crate) fn load_for_answer(
    step: &ReplicaStep<'_>,
    peer: NodeId,
    what: ComparisonSubject,
    range: &KeyRange,
    theirs: Fingerprint,
) -> Load {
    let ComparisonSubject::Rows(space) = what else {
        return load_for_chunk_answer(step, peer, range, theirs);
    };
    if !step.fingerprints().knows(space, range) {
        return Load::NONE;
    }
    let pieces = load_for_pieces(step, peer, what, range);
    if step.fingerprints().known_shared(peer, space, range) == Some(theirs) {
        return pieces;
    }
    // The load must cover either a list of rows, or the one segment that is split into subranges.
    let rows_max = ROWS_MAX.max(SEGMENT_ROWS_MAX as usize);
    pieces.and(load_for_range(step, peer, what, range, rows_max))
}

fn load_for_chunk_answer(step: &ReplicaStep<'_>, peer: NodeId, range: &KeyRange, theirs: Fingerprint) -> Load {
    if known_shared_chunks(step, peer, range) == Some(theirs) || split_at_unread(step, peer, range).is_some() {
        return Load::NONE;
    }
    let unread = segments_to_read(step, peer, range, true);
    if !unread.is_empty() {
        return Load::spans(unread, CHUNKS_PER_STEP);
    }
    let ends = load_for_chunk_pieces(step, peer, range);
    if has_many_shared_chunks(step, peer, range) {
        ends
    } else {
        ends.and(load_for_shared_chunks(step, peer, range))
    }
}

/// The fingerprint of what this node and `peer` should both hold in a range: the sum of [`shared_pieces`].
pub(crate) fn shared_fingerprint(
    step: &mut ReplicaStep<'_>,
    peer: NodeId,
    what: ComparisonSubject,
    range: &KeyRange,
) -> Result<Fingerprint, Refusal> {
    let pieces = shared_pieces(step, peer, what, range)?;
    Ok(together(pieces.into_iter().map(|(_, piece)| piece)))
}

/// Answers a comparison of what this node and `peer` should both hold in a range (rule A1). Returns `None` if this step
/// has only computed fingerprints of chunks, and the request must be loaded and served again.
pub(crate) fn serve_compare(
    step: &mut ReplicaStep<'_>,
    peer: NodeId,
    what: ComparisonSubject,
    range: &KeyRange,
    theirs: Fingerprint,
) -> Option<Result<Comparison, Refusal>> {
    if !step.disk().trust().is_confirmed() {
        return Some(Err(Refusal::NotReadYet));
    }
    if what == ComparisonSubject::Chunks {
        if step.chunks_mut().drop_outdated_sums() {
            return None;
        }
        if known_shared_chunks(step, peer, range) == Some(theirs) {
            return Some(Ok(Comparison::Equal));
        }
        let unread = segments_to_read(step, peer, range, true);
        if !unread.is_empty() {
            // Answer once part of the range has fingerprints, or other comparisons could delay the answer for ever.
            if split_at_unread(step, peer, range).is_none() {
                step.chunks_mut().read_segments(&unread);
            }
            return split_at_unread(step, peer, range).map(Ok);
        }
    }
    Some(compare_range(step, peer, what, range, theirs))
}

/// Answers a comparison for the start of a range, whose chunk fingerprints are known. The peer would time out before a
/// long range is read, so the rest is marked as unknown, which makes the peer ask again.
fn split_at_unread(step: &ReplicaStep<'_>, peer: NodeId, range: &KeyRange) -> Option<Comparison> {
    let end = segments_to_read(step, peer, range, true).first()?.start_key();
    let read = (end > range.from).then(|| KeyRange::new(range.from.clone(), end))?;
    let sum = known_shared_chunks(step, peer, &read).unwrap_or(Fingerprint::UNKNOWN);
    Some(Comparison::Pieces(alloc::vec![
        (read.to, sum),
        (range.to.clone(), Fingerprint::UNKNOWN)
    ]))
}

fn compare_range(
    step: &mut ReplicaStep<'_>,
    peer: NodeId,
    what: ComparisonSubject,
    range: &KeyRange,
    theirs: Fingerprint,
) -> Result<Comparison, Refusal> {
    let pieces = shared_pieces(step, peer, what, range)?;
    let own = together(pieces.iter().map(|(_, piece)| *piece));
    if own.is_unknown() {
        // Split a range with damage into subranges, so that the asker can still compare the intact ones.
        return if pieces.len() > 1 {
            Ok(Comparison::Pieces(in_groups(pieces, range)))
        } else {
            Err(Refusal::Damaged)
        };
    }
    if own == theirs {
        return Ok(Comparison::Equal);
    }
    // If the peer lacks over a quarter of the rows, all subranges would differ, so list the rows instead.
    let lacks_many = own.count > theirs.count.saturating_add(own.count / 4) || theirs.is_unknown();
    // So would they if this node lacks that many chunks, and each question would cost a round trip.
    let lacks_many = lacks_many || what == ComparisonSubject::Chunks && theirs.count > own.count + own.count / 4;
    // Avoid long chunk lists: the peer only names its own chunks, so it skips the subranges in which it has none.
    let listed_max = theirs.count.saturating_mul(LISTED_AT_ONCE).min(ROWS_MAX as u64);
    let may_list = what != ComparisonSubject::Chunks || own.count <= listed_max;
    if own.count <= LISTED_AT_ONCE || lacks_many && may_list {
        let rows_max = if lacks_many { ROWS_MAX } else { LISTED_AT_ONCE as usize };
        match shared_range(step, peer, what, &range.from, &range.to, rows_max) {
            // A row that was damaged after its fingerprint was computed must not hide the other subranges.
            Err(Refusal::Damaged) if pieces.len() > 1 && what != ComparisonSubject::Chunks => {}
            listed => return listed.map(Comparison::Rows),
        }
    }
    if pieces.len() > 1 {
        return Ok(Comparison::Pieces(in_groups(pieces, range)));
    }
    let listed = shared_range(step, peer, what, &range.from, &range.to, usize::MAX)?;
    // List the rows if they cannot be split into at least two subranges that cover the whole range.
    if listed.to != range.to || listed.rows.len() as u64 <= LISTED_AT_ONCE {
        return Ok(Comparison::Rows(listed));
    }
    Ok(Comparison::Pieces(in_groups(rows_in_pieces(step, &listed.rows), range)))
}

/// Groups the rows of a range into about [`PIECES_MAX`] subranges, and returns the end and the fingerprint of each.
fn rows_in_pieces(step: &ReplicaStep<'_>, rows: &[(Vec<u8>, Digest)]) -> Vec<(Vec<u8>, Fingerprint)> {
    let size = rows.len().div_ceil(PIECES_MAX).max(LISTED_AT_ONCE as usize / 2);
    let hash = step.config().fingerprint_key;
    let piece = |rows: &[(Vec<u8>, Digest)]| {
        let sum = together(rows.iter().map(|(key, digest)| hash.row(key, *digest)));
        (rows.last().map(|(key, _)| after_key(key)).unwrap_or_default(), sum)
    };
    rows.chunks(size).map(piece).collect()
}

/// Keys and digests of up to `rows_max` rows in `[from, to)` that this node and `peer` should
/// both hold, and the exclusive end of the list. An empty `to` is the end of the space.
pub(crate) fn shared_range(
    step: &ReplicaStep<'_>,
    peer: NodeId,
    what: ComparisonSubject,
    from: &[u8],
    to: &[u8],
    rows_max: usize,
) -> Result<RangeRows, Refusal> {
    match what {
        ComparisonSubject::Rows(space) => step.fingerprints().shared_rows(peer, space, from, to, rows_max),
        ComparisonSubject::Chunks => {
            shared_chunks(step, peer, &KeyRange::new(from.to_vec(), to.to_vec()), rows_max, || {})
        }
    }
}

/// Merges neighbouring subranges until at most [`PIECES_MAX`] are left. The last one ends where `range` does.
pub(crate) fn in_groups(pieces: Vec<(Vec<u8>, Fingerprint)>, range: &KeyRange) -> Vec<(Vec<u8>, Fingerprint)> {
    let size = pieces.len().div_ceil(PIECES_MAX).max(1);
    let group = |pieces: &[(Vec<u8>, Fingerprint)]| {
        let sum = together(pieces.iter().map(|(_, piece)| *piece));
        (pieces.last().map(|(end, _)| end.clone()).unwrap_or_default(), sum)
    };
    let mut groups: Vec<_> = pieces.chunks(size).map(group).collect();
    if let Some((end, _)) = groups.last_mut() {
        end.clone_from(&range.to);
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_are_few_and_cover_the_range() {
        let pieces: Vec<_> = (1..=100u8)
            .map(|number| {
                let fingerprint = Fingerprint {
                    sum: u128::from(number),
                    count: 1,
                };
                (alloc::vec![number], fingerprint)
            })
            .collect();
        let range = KeyRange::new(alloc::vec![0], alloc::vec![200]);
        let groups = in_groups(pieces, &range);
        assert!(groups.len() <= PIECES_MAX);
        assert!(groups.is_sorted_by_key(|(end, _)| end.clone()));
        assert_eq!(groups.iter().map(|(_, group)| group.count).sum::<u64>(), 100);
        assert_eq!(groups.last().map(|(end, _)| end.clone()), Some(alloc::vec![200]));
    }
}
