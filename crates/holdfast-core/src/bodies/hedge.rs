//! Decides when a slow read of a copy or fragment is hedged (rule Q2). `types/response_times.rs` has the reasons.

use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::disk_class::DiskClass;
use crate::types::erasure::Piece;
use crate::types::ids::NodeId;
use crate::types::response_times::DiskWork;
use crate::wire::message::OpId;

/// The shortest time before a client's read of a chunk is hedged, in milliseconds. It doubles for each further node.
pub(super) const HEDGE_MS: u64 = 400;

/// The class of response times for this read. Background reads queue behind clients' reads, so they have their own.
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

/// Whether a member is slow or unresponsive, so that a new read uses it only if no other member will do.
pub(super) fn is_avoided(step: &ReplicaStep<'_>, node: NodeId) -> bool {
    let times = step.membership().response_times.of(work_of(step));
    // Avoid this node's own disk while a read hangs on it. Local reads cannot get lost, so no new one must probe it.
    let hangs = node == step.me() && times.is_silent(node) && step.chunks().longest_read_wait_us() >= HEDGE_MS * 1_000;
    hangs || step.is_unresponsive(node) || times.is_avoided(node, step.now().mono_us)
}

/// Decides whether a read that has passed its timeout is hedged by asking other members.
pub(super) fn try_hedge(step: &mut ReplicaStep<'_>, op: OpId, node: NodeId, piece: Piece, asked_us: u64) -> bool {
    // Do not hedge while the read may be in transit, because a second read would share its link (rule Z1).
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
