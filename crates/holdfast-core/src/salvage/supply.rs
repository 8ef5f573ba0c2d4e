//! Stores an old disk's pieces of one chunk, and then has all homes rebuild their own pieces (rules R6, E5).
//!
//! A piece goes to its home. If that is down, full or an empty slot, the piece becomes a stray on the serving member
//! that holds the fewest pieces of the chunk. Surveys find it there (rule E7), so the pieces of several disks and of
//! several runs combine with those that the cluster has left.
//!
//! **Weak**: if this node fails after the last write, the other homes get their pieces only from the next comparison.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::bodies::placement::{Placement, possible_holders};
use crate::replica::ReplicaLayer;
use crate::replica::parts::ReplicaStep;
use crate::replica::poll::{Next, Poll};
use crate::replica::step::Step;
use crate::salvage::census::{Census, placement_of};
use crate::types::erasure::{Piece, PieceBody};
use crate::types::ids::NodeId;
use crate::types::storage::{ChunkHeader, StoredPiece};
use crate::wire::message::{Message, OpId, Refusal};
use crate::wire::piece_message::{MakeOutcome, PieceReply, PieceRequest, WantedPiece};
use crate::wire::salvage::SalvageOutcome;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Counting,
    Writing,
    Making,
}

pub(super) struct SupplyTask {
    header: ChunkHeader,
    /// The salvaged pieces that are not stored yet. The last one is written first.
    pieces: Vec<PieceBody>,
    stage: Stage,
    census: Census,
    /// The members that have been asked to store the piece that is being written.
    tried: BTreeSet<NodeId>,
    refusal: Option<Refusal>,
    stored_count: u64,
    stored_bytes: u64,
}

impl SupplyTask {
    pub(super) fn new(header: ChunkHeader, pieces: Vec<PieceBody>) -> Self {
        Self {
            header,
            pieces,
            stage: Stage::Counting,
            census: Census::default(),
            tried: BTreeSet::new(),
            refusal: None,
            stored_count: 0,
            stored_bytes: 0,
        }
    }

    /// Whether a salvaged piece has the right length and kind. The store verifies its checksums later. Fragments are
    /// rejected in a cluster without codes, whose members may be unable to read them (rule E10).
    fn is_well_formed(&self, step: &ReplicaStep<'_>, body: &PieceBody) -> bool {
        let (length, block_bytes) = (self.header.length, step.config().block_bytes);
        (body.piece == Piece::Copy || step.layout().handles_pieces())
            && body.bytes.len() == body.piece.length(length, block_bytes) as usize
            && body.checksums.of_piece(body.piece, length, block_bytes).is_some()
    }

    fn next_holder(&self, step: &ReplicaStep<'_>, placement: Placement<'_>, piece: Piece) -> Option<NodeId> {
        let is_usable = |member: &NodeId| step.is_up(*member) && !self.tried.contains(member);
        let homes = placement.pieces().filter(|(own, _)| *own == piece);
        homes.filter_map(|(_, home)| home).find(is_usable).or_else(|| {
            let others = step.layout().preference_list(self.header.partition).filter(is_usable);
            let serving = others.filter(|member| step.layout().is_serving(*member));
            serving.min_by_key(|member| self.census.pieces_on(*member).count())
        })
    }

    /// The piece that a salvage has a member rebuild. A stray's holder refuses, but learns that the chunk is readable.
    fn piece_for(&self, placement: Placement<'_>, member: NodeId) -> Option<Piece> {
        placement
            .piece_of(member)
            .or_else(|| self.census.pieces_on(member).next())
    }

    fn take_write(&mut self, from: NodeId, result: Result<(), Refusal>) {
        match result {
            Ok(()) => {
                let Some(body) = self.pieces.pop() else { return };
                let (piece, digest) = (body.piece, body.checksums.of_chunk.digest());
                self.census.add(from, StoredPiece { piece, digest });
                self.stored_count += 1;
                self.stored_bytes += body.bytes.len() as u64;
                self.tried.clear();
            }
            // Drop the piece: its bytes do not match their checksums, so every other member would refuse it too.
            Err(Refusal::Malformed) => {
                self.refusal = Some(Refusal::Malformed);
                self.pieces.pop();
                self.tried.clear();
            }
            Err(refusal) => self.refusal = Some(refusal),
        }
    }

    fn outcome(&self) -> SalvageOutcome {
        if self.stored_count == 0 || !self.pieces.is_empty() {
            return self.refusal.map_or(SalvageOutcome::Undecided, SalvageOutcome::Refused);
        }
        SalvageOutcome::StoredPieces {
            count: self.stored_count,
            bytes: self.stored_bytes,
        }
    }
}

impl Poll<ReplicaLayer> for SupplyTask {
    type Outcome = SalvageOutcome;

    fn begin(&mut self, step: &ReplicaStep<'_>) -> Next<SalvageOutcome> {
        (self.stage, self.census, self.tried) = (Stage::Counting, Census::default(), BTreeSet::new());
        match placement_of(step, &self.header) {
            Err(outcome) => Next::Answer(outcome),
            Ok(_) if self.pieces.iter().all(|body| self.is_well_formed(step, body)) => {
                Next::Ask(possible_holders(step.layout()).collect())
            }
            Ok(_) => Next::Answer(SalvageOutcome::Refused(Refusal::Malformed)),
        }
    }

    fn ask(&self, step: &mut ReplicaStep<'_>, member: NodeId, op: OpId) {
        let request = match self.stage {
            Stage::Counting => return Census::ask(step, member, op, &self.header),
            Stage::Writing => (self.pieces.last()).map(|body| PieceRequest::Write(self.header.clone(), body.clone())),
            Stage::Making => {
                let piece = placement_of(step, &self.header)
                    .ok()
                    .and_then(|placement| self.piece_for(placement, member));
                piece.map(|piece| PieceRequest::Make(WantedPiece::of(&self.header, piece), Vec::new()))
            }
        };
        if let Some(request) = request {
            step.ask_about_piece(member, op, request);
        }
    }

    fn take_reply(&mut self, from: NodeId, reply: Message) -> bool {
        match (self.stage, reply) {
            (Stage::Counting, reply) => self.census.take_reply(from, reply),
            (Stage::Writing, Message::WriteChunkReply { result, .. }) if result != Err(Refusal::Overloaded) => {
                self.take_write(from, result);
                true
            }
            (Stage::Making, Message::PieceReply { reply, .. }) => !matches!(
                *reply,
                PieceReply::Made(_, MakeOutcome::Pending | MakeOutcome::Refused(Refusal::Overloaded))
            ),
            _ => false,
        }
    }

    fn conclude(&mut self, step: &ReplicaStep<'_>) -> Next<SalvageOutcome> {
        let (Ok(placement), Stage::Counting | Stage::Writing) = (placement_of(step, &self.header), self.stage) else {
            return Next::Answer(self.outcome());
        };
        if let Some(holder) = (self.pieces.last()).and_then(|body| self.next_holder(step, placement, body.piece)) {
            self.stage = Stage::Writing;
            self.tried.insert(holder);
            return Next::Ask(Vec::from([holder]));
        }
        self.stage = Stage::Making;
        let members = possible_holders(step.layout()).filter(|member| self.piece_for(placement, *member).is_some());
        Next::Ask(members.filter(|_| self.census.spare_count().is_some()).collect())
    }
}
