//! Answers members' requests about pieces, and tracks the refill of this disk's pieces (rule E8).

use alloc::collections::BTreeSet;
use bytes::Bytes;

use crate::bodies::make::{MakeCause, confirm, serve_make};
use crate::bodies::strays::note_if_stray;
use crate::bodies::write::write_refusal;
use crate::layout::MemberRole;
use crate::replica::chunks::ChunkWaiter;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::damage::REFILLING_KEY;
use crate::types::ids::{ChunkId, NodeId, Partition};
use crate::types::storage::{Batch, Space, WriteSeq};
use crate::wire::load::Load;
use crate::wire::message::{Message, OpId, Refusal};
use crate::wire::piece_message::{HeldPieces, PieceReply, PieceRequest};

/// The index entries that must be loaded before [`serve_piece`] runs.
pub(crate) fn load_for_piece(ask: &PieceRequest) -> Load {
    match ask {
        PieceRequest::Survey { partition, chunk, .. } => Load::chunk(*partition, *chunk),
        PieceRequest::Confirm(pieces) => {
            let ids = pieces.iter().map(|wanted| wanted.id);
            ids.map(|id| Load::chunk(id.partition, id.chunk)).collect()
        }
        PieceRequest::Make(wanted, _) | PieceRequest::Remake(wanted) => {
            Load::chunk(wanted.id.partition, wanted.id.chunk)
        }
        PieceRequest::Suspect(id) => Load::chunk(id.partition, id.chunk),
        PieceRequest::Write(..) | PieceRequest::Read(_) | PieceRequest::Compared => Load::NONE,
    }
}

pub(crate) fn serve_piece(step: &mut ReplicaStep<'_>, from: NodeId, op: OpId, ask: PieceRequest) {
    match ask {
        PieceRequest::Write(header, body) => match write_refusal(step) {
            Some(refusal) => step.reply(
                from,
                Message::WriteChunkReply {
                    op,
                    result: Err(refusal),
                },
            ),
            None => {
                // A stand-in's fragment is a stray (rule T3), and so is a salvaged piece whose home is away (rule R6).
                let waiter = ChunkWaiter::Member(from, op, note_if_stray(step, &header, body.piece));
                step.chunks_mut().write_piece(waiter, header, body);
            }
        },
        PieceRequest::Read(range) => {
            let waiter = ChunkWaiter::Member(from, op, WriteSeq(0));
            step.chunks_mut().read_piece(waiter, range);
        }
        PieceRequest::Survey { partition, chunk, pass } => {
            let result = held_pieces(step, partition, chunk);
            step.reply_about_piece(from, op, PieceReply::Survey { pass, result });
        }
        PieceRequest::Confirm(pieces) => {
            let digests = pieces.iter().map(|wanted| confirm(step, from, wanted)).collect();
            step.reply_about_piece(from, op, PieceReply::Confirmed(digests));
        }
        PieceRequest::Make(wanted, held) => {
            // Only a salvage sends this request without holding a piece. The chunk then has enough pieces (rule R6).
            if held.is_empty() {
                step.chunks_mut().pieces_mut().forget_shortage(wanted.id.chunk);
            }
            serve_make(step, (from, op), wanted, MakeCause::Named(&held));
        }
        PieceRequest::Remake(wanted) => serve_make(step, (from, op), wanted, MakeCause::Damaged),
        PieceRequest::Compared => {
            let now_us = step.now().mono_us;
            let work = step.chunks_mut().pieces_mut();
            if work.refilled_by.as_mut().is_some_and(|members| members.insert(from)) {
                work.last_report_us = now_us;
                work.records_from.clear();
            }
        }
        // Anti-entropy handles reports of suspect pieces, because it decides when damage is repaired.
        PieceRequest::Suspect(_) => {}
    }
}

/// This disk's answer to a survey: which pieces of a chunk it holds, and whether any is changing.
pub(crate) fn held_pieces(step: &ReplicaStep<'_>, partition: Partition, chunk: ChunkId) -> Result<HeldPieces, Refusal> {
    let is_busy = step.chunks().is_changing(chunk);
    let chunk = step.chunks().stored(partition, chunk)?;
    Ok(HeldPieces { chunk, is_busy })
}

/// Records the beginning and the end of the refill of this disk's pieces.
///
/// A replaced disk answers for its rows again long before it has its pieces. It has them once the other members have
/// compared their chunks with it. The refill then ends with a last comparison of records (see [`awaits_records_of`]).
pub(crate) fn track_piece_refill(step: &mut ReplicaStep<'_>) {
    let is_refilling = step.chunks().pieces().refilled_by.is_some() || step.disk().trust().is_filling();
    if !step.layout().handles_pieces() && !is_refilling {
        return;
    }
    let (is_spare, is_filling) = (
        step.layout().is_spare_or_drained_spare(step.me()),
        step.disk().trust().is_filling(),
    );
    let work = step.chunks_mut().pieces_mut();
    work.refills_as_spare = !is_filling && work.refilled_by.is_some() && (is_spare || work.refills_as_spare);
    let (work, mut batch) = (step.chunks().pieces(), Batch::default());
    let awaited = work
        .refilled_by
        .as_ref()
        .and_then(|members| awaited_member(step, members).or_else(|| awaited_member(step, &work.records_from)));
    match (&work.refilled_by, work.refill_ends_in, is_filling) {
        (None, _, true) | (_, Some(_), true) => {
            batch.put(Space::Meta, REFILLING_KEY.to_vec(), Bytes::new());
            step.disk_mut().write_changes(batch);
            let work = step.chunks_mut().pieces_mut();
            (work.refilled_by, work.refill_ends_in) = (Some(BTreeSet::new()), None);
        }
        (Some(_), None, false) if awaited.is_none() => {
            batch.remove(Space::Meta, REFILLING_KEY.to_vec());
            step.chunks_mut().pieces_mut().refill_ends_in = Some(step.disk_mut().write_changes(batch));
        }
        // Before the sync, a power cut would restart the refill, so the budget must not count on this disk yet (rule T1).
        (_, Some(seq), false) if step.disk().is_synced(seq) => {
            let work = step.chunks_mut().pieces_mut();
            (work.refilled_by, work.refill_ends_in) = (None, None);
        }
        _ => {}
    }
    let work = step.chunks_mut().pieces_mut();
    work.refill_awaits = awaited.filter(|_| work.refilled_by.is_some());
}

/// Whether the refill has all reports, and still needs a comparison of records with this member.
///
/// The lost disk may have shared a record only with a stand-in, whose hint reached another home after this node had copied
/// that home's rows. A member reports only once it has delivered such hints, so a later comparison finds the record.
pub(crate) fn awaits_records_of(step: &ReplicaStep<'_>, member: NodeId) -> bool {
    let work = step.chunks().pieces();
    let has_all_reports = (work.refilled_by.as_ref()).is_some_and(|members| awaited_member(step, members).is_none());
    has_all_reports && !work.records_from.contains(&member)
}

/// A member whose comparison the refill still needs, preferably one that is down. Such a member may hold the last copy
/// of a record or chunk, so the refill lasts until it returns or is removed. Codes make no exception, because small chunks
/// are copied.
fn awaited_member(step: &ReplicaStep<'_>, members: &BTreeSet<NodeId>) -> Option<NodeId> {
    let layout = step.layout();
    // A spare's refill ends if it is added or drained while a member is down. It would otherwise count as a second loss
    // beside the dead member that it replaces.
    let was_spare = step.chunks().pieces().refills_as_spare && layout.role(step.me()) != Some(MemberRole::Spare);
    if was_spare && layout.members().iter().any(|member| !step.is_up(member.id)) {
        return None;
    }
    let mut draining = layout.with_role(MemberRole::Leaving);
    draining.retain(|node| !layout.is_spare_or_drained_spare(*node));
    let holders = layout.serving().map(|member| member.id).chain(draining);
    let awaited = holders.filter(|node| *node != step.me() && !members.contains(node));
    awaited.min_by_key(|node| step.is_up(*node))
}
