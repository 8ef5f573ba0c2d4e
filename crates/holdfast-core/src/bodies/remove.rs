//! Removes the chunks of collected bodies from this disk (rule D10).

use alloc::vec::Vec;

use crate::bodies::placement::chunk_partition;
use crate::replica::chunks::ChunkWaiter;
use crate::replica::chunks::keys::chunk_key;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::garbage::ChunkRange;
use crate::types::ids::{ChunkId, NodeId, Partition};
use crate::types::storage::WriteSeq;
use crate::wire::message::{Message, OpId, Refusal};

/// The most chunks that one message may name. Each may lie in a segment file of its own, and each of those
/// is synced while writes wait.
pub(crate) const CHUNKS_AT_ONCE: usize = 64;

/// Removes up to [`CHUNKS_AT_ONCE`] chunks from this disk, and the hints for them. The waiter
/// is told when they are gone.
fn remove_chunks(step: &mut ReplicaStep<'_>, waiter: ChunkWaiter, ranges: &[ChunkRange]) {
    let layout = step.layout();
    let ids = ranges.iter().flat_map(|range| {
        (range.from..range.to).map(|index| ChunkId {
            part: range.part,
            index,
        })
    });
    let chunks: Vec<(Partition, ChunkId)> = ids.map(|id| (chunk_partition(layout, id), id)).collect();
    for (partition, id) in &chunks {
        if step.hints().index().are_of(*partition) {
            // An unreadable hint stays for now. Its handoff will find that the chunk is gone.
            let _ = step.hints_mut().disown_chunk(&chunk_key(*partition, *id));
        }
    }
    step.chunks_mut().remove(waiter, chunks);
}

/// Removes chunks for a node that collects garbage, which may be this one. It is answered when they are gone.
pub(crate) fn serve_removal(step: &mut ReplicaStep<'_>, from: NodeId, op: OpId, ranges: &[ChunkRange]) {
    let counts = ranges
        .iter()
        .map(|range| u64::from(range.to.saturating_sub(range.from)));
    if counts.sum::<u64>() > CHUNKS_AT_ONCE as u64 {
        let result = Err(Refusal::Malformed);
        return step.reply(from, Message::GcReply { op, result });
    }
    remove_chunks(step, ChunkWaiter::Member(from, op, WriteSeq(0)), ranges);
}
