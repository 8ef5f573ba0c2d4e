//! Removes the chunks of collected bodies from this disk (rule D10).

use alloc::vec::Vec;

use crate::bodies::placement::{Placement, chunk_partition};
use crate::replica::chunks::ChunkWaiter;
use crate::replica::chunks::keys::chunk_key;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::garbage::ChunkRange;
use crate::types::ids::{ChunkId, NodeId, Partition};
use crate::types::planted::Planted;
use crate::types::storage::{Space, WriteSeq};
use crate::wire::load::Load;
use crate::wire::message::{Message, OpId, Refusal};

/// The most chunks that one removal request may name. Each may cost a sync of its own segment file, while writes wait.
pub(crate) const CHUNKS_AT_ONCE: usize = 64;

/// The partitions and ids of the first [`CHUNKS_AT_ONCE`] chunks in `ranges`.
fn chunks_in(step: &ReplicaStep<'_>, ranges: &[ChunkRange]) -> Vec<(Partition, ChunkId)> {
    let ids = ranges.iter().flat_map(|range| {
        (range.from..range.to).map(|index| ChunkId {
            part: range.part,
            index,
        })
    });
    ids.take(CHUNKS_AT_ONCE)
        .map(|id| (chunk_partition(step.layout(), id), id))
        .collect()
}

/// The rows that must be loaded before [`serve_removal`] runs: the hints that the chunks may have.
pub(crate) fn load_for_removal(step: &ReplicaStep<'_>, ranges: &[ChunkRange]) -> Load {
    let mut chunks = chunks_in(step, ranges);
    chunks.retain(|(partition, _)| step.hints().index().are_of(*partition));
    let hint = |(partition, id)| Load::row(Space::ChunkHints, &chunk_key(partition, id));
    chunks.into_iter().map(hint).collect()
}

/// Removes all pieces of up to [`CHUNKS_AT_ONCE`] chunks from this disk, with their hints, and then notifies `waiter`.
fn remove_chunks(step: &mut ReplicaStep<'_>, waiter: ChunkWaiter, ranges: &[ChunkRange]) {
    let chunks = chunks_in(step, ranges);
    for (partition, id) in &chunks {
        if step.hints().index().are_of(*partition) {
            // An unreadable hint stays for now. Its handoff will find that the chunk is gone.
            let _ = step.hints_mut().disown_chunk(&chunk_key(*partition, *id));
        }
    }
    if step.is_planted(Planted::CollectsWantedOnly) {
        let own = chunks.iter().filter_map(|(partition, id)| {
            let header = step.chunks().stored(*partition, *id).ok()??.header;
            Some(header.piece_id(Placement::of_header(step.buckets(), &header)?.piece_of(step.me())?))
        });
        let own = own.collect();
        return step.chunks_mut().remove_pieces(waiter, own);
    }
    step.chunks_mut().remove(waiter, chunks);
}

/// Removes chunks for a garbage collector, which may run on this node, and replies when they are gone.
pub(crate) fn serve_removal(step: &mut ReplicaStep<'_>, from: NodeId, op: OpId, ranges: &[ChunkRange]) {
    let counts = ranges
        .iter()
        .map(|range| u64::from(range.to.saturating_sub(range.from)));
    if counts.sum::<u64>() > CHUNKS_AT_ONCE as u64 {
        let result = Err(Refusal::Malformed);
        return step.reply(from, Message::GcReply { op, result });
    }
    // Ignore a duplicate request, which the collector sends while the removal is queued on a busy disk.
    if !step.chunks().is_serving(from, op) {
        remove_chunks(step, ChunkWaiter::Member(from, op, WriteSeq(0)), ranges);
    }
}
