//! When a read of a copy or a fragment does without its source (rule Q2). `types/response_times.rs` has the reasons.

use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::disk_class::DiskClass;
use crate::types::erasure::Piece;
use crate::types::ids::NodeId;
use crate::types::response_times::DiskWork;
use crate::wire::message::OpId;

/// Another node is asked for a client's range after this long at the earliest, in milliseconds, and each further one
/// after twice as long as the one before.
pub(super) const HEDGE_MS: u64 = 400;

/// Background reads wait behind those of clients, so they are compared only with each other.
fn work_of(step: &ReplicaStep<'_>) -> DiskWork {
    match step.io().class {
        DiskClass::Client => DiskWork::ChunkRead,
        DiskClass::Background => DiskWork::BackgroundRead,
    }
}

pub(super) fn measure(step: &mut ReplicaStep<'_>, op: OpId, node: NodeId, asked_us: u64) {
    let asked_us = step.timeouts_begin_us(op, asked_us);
    step.measure(work_of(step), node, asked_us);
}

/// Whether a new read uses a member only if no other will do.
pub(super) fn is_avoided(step: &ReplicaStep<'_>, node: NodeId) -> bool {
    let times = step.membership().response_times.of(work_of(step));
    // A read of the own disk cannot get lost, so no further one has to test whether that disk still hangs.
    let hangs = node == step.me() && times.is_silent(node) && step.chunks().longest_read_wait_us() >= HEDGE_MS * 1_000;
    hangs || step.is_unresponsive(node) || times.is_avoided(node, step.now().mono_us)
}

/// Whether other members are asked in place of one whose read has passed its timeout.
pub(super) fn try_hedge(step: &mut ReplicaStep<'_>, op: OpId, node: NodeId, piece: Piece, asked_us: u64) -> bool {
    // A second read would share the link with the first one (rule Z1).
    if step.was_in_transit(op, HEDGE_MS) || step.now().mono_us < asked_us + step.membership().links.slack_us(node) {
        return false;
    }
    let asked_us = step.timeouts_begin_us(op, asked_us);
    let reads = match piece {
        Piece::Copy => 1,
        Piece::Fragment(fragment) => fragment.code().k(),
    };
    let (work, now_us) = (work_of(step), step.now().mono_us);
    let is_hedged = step.response_times(work).try_hedge(node, asked_us, now_us, reads);
    if is_hedged {
        step.note_unanswered(&[node], asked_us);
        step.chunks_mut().pieces_mut().stats.hedged_reads += 1;
    }
    is_hedged
}
