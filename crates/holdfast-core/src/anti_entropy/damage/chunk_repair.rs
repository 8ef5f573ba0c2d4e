//! Decides when a damaged chunk on this node's disk is repaired, and reports the outcome. Scrubs find
//! such chunks, and so do reads (rule Q3). `bodies/make.rs` does the work.
//!
//! **Invariants.** A chunk has one repair at a time, and few chunks are repaired at once, because
//! each repair holds a body (promise P8). A failed repair is not repeated for a while. Otherwise
//! nodes whose copies are all damaged would ask each other without end.
//!
//! The chunks of a deleted or replaced object stay for an hour (rule D10). So a repair that finds no intact copy asks the
//! homes of the key whether anything names the chunk. If not, nothing is lost, and the piece counts as no damage.
//!
//! **Weak.** A chunk whose index entry is damaged, too, is not repaired, because nobody knows what
//! it was.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::anti_entropy::{AntiEntropyLayer, AntiEntropyStep};
use crate::bodies::placement::chunk_partition;
use crate::replica::chunks::ChunkWaiter;
use crate::replica::parts::Parts;
use crate::replica::step::{About, Step};
use crate::types::disk_class::DiskClass;
use crate::types::erasure::{Piece, PieceId, PieceRange};
use crate::types::event::ClusterEvent;
use crate::types::garbage::{GcReply, GcRequest};
use crate::types::ids::{ChunkId, NodeId};
use crate::types::invariant::invariant;
use crate::types::planted::Planted;
use crate::types::storage::ChunkHeader;
use crate::wire::message::{Message, OpId, Refusal};
use crate::wire::operation::{Operation, Progress};
use crate::wire::piece_message::{MakeOutcome, PieceReply, PieceRequest, WantedPiece};

/// The most chunk repairs in flight. Further damaged chunks wait until a later read finds their damage again.
const CHUNK_REPAIRS_MAX: usize = 4;

/// A failed repair is not repeated for this long, in milliseconds. That is much longer than a
/// repair takes, together with the repairs that its requests begin on other nodes.
const RETRY_MS: u64 = 300_000;

/// The shorter retry delay after a transient failure: an unreachable node or an I/O error. In milliseconds.
const RETRY_AWAY_MS: u64 = 30_000;

/// The time between two looks for damaged pieces whose retry delay has passed, in milliseconds.
const LOOK_EVERY_MS: u64 = 10_000;

/// A repair repeats its request after this long, in milliseconds. Even a request to this node itself is dropped if the
/// layout changes or its rows cannot be loaded.
const ASK_AGAIN_MS: u64 = 5_000;

/// The most chunks for which the time of the next repair attempt is remembered.
const RETRY_TIMES_MAX: usize = 1_024;

/// Chunks that are being repaired, or that could not be repaired lately.
#[derive(Default)]
pub(crate) struct ChunkRepairs {
    in_flight: BTreeSet<ChunkId>,
    /// The earliest time at which each chunk's repair may be retried, in monotonic microseconds.
    not_before_us: BTreeMap<ChunkId, u64>,
    next_look_us: u64,
    /// The last chunk whose repair was retried, so that chunks which cannot be repaired do not starve the others.
    last_retried: Option<ChunkId>,
    pub(crate) repaired_count: u64,
}

impl ChunkRepairs {
    pub(crate) fn has_room(&self) -> bool {
        self.in_flight.len() < CHUNK_REPAIRS_MAX
    }

    pub(crate) fn forget_delays(&mut self) {
        self.not_before_us.clear();
    }

    fn is_due(&self, now_us: u64, chunk: ChunkId) -> bool {
        self.not_before_us.get(&chunk).is_none_or(|time| *time <= now_us)
    }

    /// Registers a chunk's repair and returns true, unless one is running, has failed lately, or too many are running.
    fn begin(&mut self, now_us: u64, not_before_us: u64, chunk: ChunkId) -> bool {
        if !self.has_room() || !self.is_due(now_us, chunk) {
            return false;
        }
        if self.not_before_us.len() >= RETRY_TIMES_MAX {
            self.not_before_us.retain(|_, time| *time > now_us);
            if self.not_before_us.len() >= RETRY_TIMES_MAX {
                return false;
            }
        }
        self.not_before_us.insert(chunk, not_before_us);
        self.in_flight.insert(chunk)
    }

    /// Registers a chunk's repair for a repair on demand, which ignores the retry delay. Returns whether it may begin.
    fn begin_on_demand(&mut self, not_before_us: u64, chunk: ChunkId) -> bool {
        if !self.has_room() || !self.in_flight.insert(chunk) {
            return false;
        }
        if self.not_before_us.len() < RETRY_TIMES_MAX {
            self.not_before_us.insert(chunk, not_before_us);
        }
        true
    }

    fn end(&mut self, chunk: ChunkId, repaired: bool) {
        self.in_flight.remove(&chunk);
        if repaired {
            self.not_before_us.remove(&chunk);
        }
    }

    /// Ends a failed chunk repair that could not ask every node, and allows a retry from `not_before_us` on.
    fn end_incomplete(&mut self, chunk: ChunkId, not_before_us: u64) {
        self.in_flight.remove(&chunk);
        if let Some(time) = self.not_before_us.get_mut(&chunk) {
            *time = not_before_us.min(*time);
        }
    }
}

pub(crate) fn may_have_other_home(step: &AntiEntropyStep<'_>, header: &ChunkHeader) -> bool {
    let copies = step.buckets().known_n(header.owner.bucket);
    copies.is_none_or(|n| step.layout().homes(header.partition, n).any(|home| home != step.me()))
}

/// Has this node make a damaged piece again, and records the outcome. Copies and fragments share that path (rule E5).
pub(crate) struct ChunkRepairOp {
    id: OpId,
    header: ChunkHeader,
    piece: Piece,
    /// Once no member has an intact copy: the homes of the key that have not yet denied that they name the chunk.
    awaited: Option<Vec<NodeId>>,
}

impl ChunkRepairOp {
    /// Begins to repair a piece of this disk, unless a repair is running or has failed lately. Until the piece is
    /// repaired, this node does not confirm it, and the disk counts as damaged (rules E6, R5).
    pub(crate) fn spawn(step: &mut AntiEntropyStep<'_>, id: PieceId) {
        if !step.is_planted(Planted::DamagedCopyConfirmed) && !step.chunks_mut().pieces_mut().note_damaged(id) {
            step.anti_entropy.damage.note_overflow();
        }
        let (now_us, not_before_us) = (step.now().mono_us, step.now().after_ms(RETRY_MS));
        if step.disk().is_full() || !step.anti_entropy.chunk_repairs.begin(now_us, not_before_us, id.chunk) {
            return;
        }
        match step.chunks().stored(id.partition, id.chunk) {
            Ok(Some(chunk)) if chunk.holds(id.piece) => Self::spawn_for(step, chunk.header, id.piece),
            // An absent piece gets no retry delay, or the next error about it would count as damage for that long.
            Ok(_) => {
                step.chunks_mut().pieces_mut().forget(id.chunk, Some(id.piece));
                step.anti_entropy.chunk_repairs.end(id.chunk, true);
            }
            Err(_) => step.anti_entropy.chunk_repairs.end(id.chunk, false),
        }
    }

    /// Repairs a piece that may be sound, such as one whose read has met an I/O error, which a bad sector gives every
    /// time. A chunk's only copy is skipped, because its repair could never end.
    pub(crate) fn spawn_for_suspect(step: &mut AntiEntropyStep<'_>, id: PieceId) {
        // Only parity is suspected without a failed read. Any other piece may have been read or rewritten since this
        // request was sent, and would count as corrupt because its I/O error is forgotten.
        let pieces = step.chunks().pieces();
        if !id.piece.is_parity() && !pieces.is_doubted(id) && !pieces.is_damaged(id) {
            return;
        }
        let stored = step.chunks().stored(id.partition, id.chunk);
        let is_only_copy = matches!(stored, Ok(Some(chunk)) if !may_have_other_home(step, &chunk.header));
        if !is_only_copy || id.piece != Piece::Copy || step.chunks().pieces().is_damaged(id) {
            Self::spawn(step, id);
        }
    }

    /// Retries without waiting for a comparison, because damage keeps dead members from being replaced (rule R5). This
    /// needs no timer, because gossip wakes the node.
    pub(crate) fn retry_if_due(step: &mut AntiEntropyStep<'_>) {
        if step.anti_entropy.chunk_repairs.next_look_us <= step.now().mono_us {
            step.anti_entropy.chunk_repairs.next_look_us = step.now().after_ms(LOOK_EVERY_MS);
            Self::retry_damaged(step);
            Self::retry_out_of_reach(step);
        }
    }

    /// Tries again to make pieces whose sources were unreachable, because each counts as a loss until it is made or found
    /// to be short (rule T1). Only a survey that every member answers can find that (rule E7).
    fn retry_out_of_reach(step: &mut AntiEntropyStep<'_>) {
        if step.layout().members().iter().all(|member| step.is_up(member.id)) {
            for wanted in step.chunks_mut().pieces_mut().next_out_of_reach(CHUNK_REPAIRS_MAX) {
                let op = step.new_op();
                step.ask_about_piece(step.me(), op, PieceRequest::Remake(wanted));
            }
        }
    }

    /// Retries skipped and failed repairs of damaged pieces. Healthy reads touch no parity, so nothing else would find
    /// those pieces before the next scrub. A message to this node itself loads their index entries. Each successful
    /// repair calls this again, so a long list is worked off without pauses.
    pub(crate) fn retry_damaged(step: &mut AntiEntropyStep<'_>) {
        let (repairs, chunks) = (&step.anti_entropy.chunk_repairs, step.chunks());
        let (pieces, is_later) = (chunks.pieces(), |chunk: ChunkId| Some(chunk) > repairs.last_retried);
        let later = pieces.damaged_pieces().filter(|(chunk, _)| is_later(*chunk));
        let due = later.chain(pieces.damaged_pieces().filter(|(chunk, _)| !is_later(*chunk)));
        let due = due.filter(|(chunk, _)| repairs.is_due(step.now().mono_us, *chunk));
        for (chunk, piece) in Vec::from_iter(due.take(CHUNK_REPAIRS_MAX - repairs.in_flight.len())) {
            step.anti_entropy.chunk_repairs.last_retried = Some(chunk);
            let (partition, op) = (chunk_partition(step.layout(), chunk), step.new_op());
            let id = PieceId {
                partition,
                chunk,
                piece,
            };
            if !step.chunks().pieces().is_doubted(id) {
                step.ask_about_piece(step.me(), op, PieceRequest::Suspect(id));
            } else if !step.chunks().is_reading(id) {
                // A rebuild excludes the piece itself, and may then have too few fragments. So the read is retried
                // first: success clears the damage, and another I/O error starts the repair.
                step.chunks_mut()
                    .read_piece(ChunkWaiter::Own(op), PieceRange::whole(id));
            }
        }
    }

    /// Begins to repair a chunk for a repair on demand, even if its repair has failed lately. Returns false if too many
    /// chunks are being repaired, and the caller must retry. Only this node's own scrub may call this. If a member's
    /// read could, nodes whose copies are all damaged would ask each other without end.
    pub(crate) fn spawn_on_demand(step: &mut AntiEntropyStep<'_>, header: &ChunkHeader) -> bool {
        if step.anti_entropy.repair.is_repairing_chunk(header.id) {
            return true;
        }
        let Some(piece) = step.chunks().pieces().damaged_piece(header.id) else {
            // The damaged piece has been rebuilt or dropped meanwhile.
            return true;
        };
        if step.disk().is_full() {
            step.anti_entropy.repair.chunk_repair_failed(header);
            return true;
        }
        let begins = step
            .anti_entropy
            .chunk_repairs
            .begin_on_demand(step.now().after_ms(RETRY_MS), header.id);
        if begins {
            Self::spawn_for(step, header.clone(), piece);
        }
        begins
    }

    fn spawn_for(step: &mut AntiEntropyStep<'_>, header: ChunkHeader, piece: Piece) {
        step.anti_entropy.repair.chunk_repair_begun(header.id);
        let id = step.new_op();
        step.spawned.push(Box::new(Self {
            id,
            header,
            piece,
            awaited: None,
        }));
    }

    fn ask_for_names(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        if step.buckets().is_lost(self.header.owner.bucket) {
            return self.finish_unneeded(step);
        }
        let Some(place) = step.buckets().place_of(&self.header.owner) else {
            return self.finish(step, MakeOutcome::Short);
        };
        let homes = step.buckets().homes_of(&place);
        for home in &homes {
            let ask = GcRequest::Named(Vec::from([(place.clone(), self.header.id.part)]));
            step.send(*home, Message::GcRequest { op: self.id, ask }, About::default());
        }
        self.awaited = Some(homes);
        Progress::Until(step.now().after_ms(ASK_AGAIN_MS))
    }

    fn finish_unneeded(&self, step: &mut AntiEntropyStep<'_>) -> Progress {
        let id = WantedPiece::of(&self.header, self.piece).id;
        step.chunks_mut().pieces_mut().note_need(id, false);
        step.anti_entropy.chunk_repairs.end(id.chunk, false);
        step.anti_entropy.repair.chunk_repair_dropped(id.chunk);
        Progress::Done
    }

    fn finish(&self, step: &mut AntiEntropyStep<'_>, outcome: MakeOutcome) -> Progress {
        let header = &self.header;
        invariant!(
            step,
            step.anti_entropy.chunk_repairs.in_flight.contains(&header.id)
                && step.anti_entropy.chunk_repairs.in_flight.len() <= CHUNK_REPAIRS_MAX,
            "promise P8: a chunk has one repair at a time, and few chunks have one"
        );
        let is_repaired = matches!(outcome, MakeOutcome::Confirmed(_) | MakeOutcome::Unconfirmed);
        // A retry may soon succeed if a source was down or busy, or if this disk or another had an I/O error.
        let id = WantedPiece::of(header, self.piece).id;
        step.chunks_mut().pieces_mut().note_need(id, true);
        if matches!(
            outcome,
            MakeOutcome::Refused(Refusal::Overloaded | Refusal::Absent | Refusal::Io)
        ) || !is_repaired && step.chunks().pieces().is_doubted(id)
        {
            let not_before_us = step.now().after_ms(RETRY_AWAY_MS);
            step.anti_entropy.chunk_repairs.end_incomplete(header.id, not_before_us);
        } else {
            step.anti_entropy.chunk_repairs.end(header.id, is_repaired);
        }
        step.anti_entropy.chunk_repairs.repaired_count += u64::from(is_repaired);
        step.anti_entropy.repair.chunk_repair_ended(header, is_repaired);
        if is_repaired {
            let of = header.owner.clone();
            step.tell(ClusterEvent::Mended { of });
            Self::retry_damaged(step);
        }
        Progress::Done
    }
}

impl Operation<AntiEntropyLayer> for ChunkRepairOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn disk_class(&self) -> DiskClass {
        DiskClass::Background
    }

    fn reply(&mut self, step: &mut AntiEntropyStep<'_>, from: NodeId, message: Message) -> Progress {
        match (message, &mut self.awaited) {
            (Message::PieceReply { reply, .. }, None) => match *reply {
                PieceReply::Made(_, MakeOutcome::Short) => return self.ask_for_names(step),
                PieceReply::Made(_, outcome) if outcome != MakeOutcome::Pending => return self.finish(step, outcome),
                _ => {}
            },
            (Message::GcReply { result, .. }, Some(awaited)) => {
                if !matches!(result, Ok(GcReply::Named(parts)) if parts.is_empty()) {
                    return self.finish(step, MakeOutcome::Short);
                }
                awaited.retain(|home| *home != from);
                if awaited.is_empty() {
                    return self.finish_unneeded(step);
                }
            }
            _ => {}
        }
        Progress::Until(step.now().after_ms(ASK_AGAIN_MS))
    }

    fn timer(&mut self, step: &mut AntiEntropyStep<'_>) -> Progress {
        if self.awaited.is_some() {
            // A silent home may name the chunk.
            return self.finish(step, MakeOutcome::Short);
        }
        let wanted = WantedPiece::of(&self.header, self.piece);
        step.ask_about_piece(step.me(), self.id, PieceRequest::Remake(wanted));
        Progress::Until(step.now().after_ms(ASK_AGAIN_MS))
    }

    fn peer_down(&mut self, step: &mut AntiEntropyStep<'_>, _: NodeId) -> Progress {
        Progress::Until(step.now().after_ms(ASK_AGAIN_MS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::ids::PartId;

    fn chunk(number: u128) -> ChunkId {
        ChunkId {
            part: PartId(number),
            index: 0,
        }
    }

    #[test]
    fn chunk_repairs_are_bounded_and_not_repeated_at_once() {
        let mut repairs = ChunkRepairs::default();
        assert!(repairs.begin(0, 100, chunk(1)));
        assert!(!repairs.begin(1, 101, chunk(1)), "it is being repaired");
        for number in 2..=CHUNK_REPAIRS_MAX as u128 {
            assert!(repairs.begin(1, 101, chunk(number)));
        }
        assert!(!repairs.begin(1, 101, chunk(99)), "too many");
        repairs.end(chunk(1), false);
        repairs.end(chunk(2), true);
        assert!(!repairs.begin(99, 199, chunk(1)), "it has just failed");
        assert!(
            repairs.begin(99, 199, chunk(2)),
            "it was repaired, and is damaged again"
        );
        repairs.end(chunk(2), true);
        assert!(repairs.begin(100, 200, chunk(1)));
        repairs.end_incomplete(chunk(1), 110);
        assert!(
            !repairs.begin(109, 209, chunk(1)) && repairs.begin(110, 210, chunk(1)),
            "the node that was away may be back"
        );
    }

    #[test]
    fn a_repair_on_demand_ignores_the_retry_time() {
        let mut repairs = ChunkRepairs::default();
        assert!(repairs.begin(0, 100, chunk(1)));
        assert!(!repairs.begin_on_demand(101, chunk(1)), "it is being repaired");
        repairs.end(chunk(1), false);
        assert!(!repairs.begin(1, 101, chunk(1)), "it has just failed");
        assert!(repairs.begin_on_demand(101, chunk(1)));
        for number in 2..=CHUNK_REPAIRS_MAX as u128 {
            assert!(repairs.begin_on_demand(101, chunk(number)));
        }
        assert!(!repairs.begin_on_demand(101, chunk(99)), "too many");
    }

    #[test]
    fn retry_times_that_have_passed_make_room() {
        let mut repairs = ChunkRepairs::default();
        for number in 0..RETRY_TIMES_MAX as u128 {
            assert!(repairs.begin(0, 100, chunk(number)));
            repairs.end(chunk(number), false);
        }
        assert!(
            !repairs.begin(50, 150, chunk(u128::MAX)),
            "full of chunks that may not be tried yet"
        );
        assert!(repairs.begin(100, 200, chunk(u128::MAX)));
        assert_eq!(repairs.not_before_us.len(), 1);
    }
}
