//! Decides which of an old disk's pieces the cluster wants: the missing pieces of a chunk that is unreadable, and that
//! an object uses (rule R6).
//!
//! A wrong decision costs only traffic and space, because a piece cannot bring back a version (rule T7).

use alloc::vec::Vec;

use crate::bodies::placement::possible_holders;
use crate::layout::MemberRole;
use crate::replica::ReplicaLayer;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::poll::{Next, Poll};
use crate::replica::step::{About, Step};
use crate::salvage::census::{Census, placement_of};
use crate::types::garbage::{GcReply, GcRequest};
use crate::types::ids::NodeId;
use crate::types::place::Place;
use crate::wire::message::{Message, OpId};
use crate::wire::salvage::{ChunkOffer, SalvageOutcome};

enum Stage {
    /// Counts the chunk's pieces on its homes. Most chunks are complete there, so other members are rarely asked.
    CountingHomes,
    CountingOthers,
    /// Asks the homes of this key whether an object still references the chunk's part.
    AskingForName(Place),
}

pub(super) struct ChunkTask {
    offer: ChunkOffer,
    stage: Stage,
    census: Census,
    is_named: bool,
    /// How many homes of the key have replied that nothing references the chunk's part.
    denials: usize,
}

impl ChunkTask {
    pub(super) fn new(offer: ChunkOffer) -> Self {
        Self {
            offer,
            stage: Stage::CountingHomes,
            census: Census::default(),
            is_named: false,
            denials: 0,
        }
    }

    /// Whether the key has lost all its former homes, so that its record may still come from another old disk.
    fn may_await_record(&self, step: &ReplicaStep<'_>, place: &Place) -> bool {
        let is_lost = |home: &NodeId| matches!(step.layout().role(*home), None | Some(MemberRole::Gone));
        let known = self.offer.disk.as_ref().zip(step.buckets().known_n(place.bucket));
        known.is_some_and(|(disk, copies)| disk.layout.old_list(place.partition, copies).iter().all(is_lost))
    }

    fn wanted_pieces(&self) -> SalvageOutcome {
        let mut pieces = self.offer.pieces.clone();
        pieces.retain(|piece| self.offer.has_failed_read || !self.census.has(*piece));
        SalvageOutcome::WantsPieces(pieces)
    }
}

impl Poll<ReplicaLayer> for ChunkTask {
    type Outcome = SalvageOutcome;

    fn begin(&mut self, step: &ReplicaStep<'_>) -> Next<SalvageOutcome> {
        (self.stage, self.census, self.denials) = (Stage::CountingHomes, Census::default(), 0);
        placement_of(step, &self.offer.header)
            .map_or_else(Next::Answer, |placement| Next::Ask(placement.homes().collect()))
    }

    fn ask(&self, step: &mut ReplicaStep<'_>, member: NodeId, op: OpId) {
        let Stage::AskingForName(place) = &self.stage else {
            return Census::ask(step, member, op, &self.offer.header);
        };
        let ask = GcRequest::Named(Vec::from([(place.clone(), self.offer.header.id.part)]));
        step.send(member, Message::GcRequest { op, ask }, About::default());
    }

    fn take_reply(&mut self, from: NodeId, reply: Message) -> bool {
        let Message::GcReply { result, .. } = reply else {
            return self.census.take_reply(from, reply);
        };
        if let Ok(GcReply::Named(parts)) = result {
            self.is_named |= !parts.is_empty();
            self.denials += usize::from(parts.is_empty());
        }
        true
    }

    fn conclude(&mut self, step: &ReplicaStep<'_>) -> Next<SalvageOutcome> {
        let placement = match placement_of(step, &self.offer.header) {
            Ok(placement) => placement,
            Err(outcome) => return Next::Answer(outcome),
        };
        let spare_count = self.census.spare_count().filter(|_| !self.offer.has_failed_read);
        // Treat a chunk that lacks any piece as at risk, because all of its remaining pieces may be damaged.
        let is_fragile = spare_count.is_none() || !self.census.is_complete(placement);
        match &self.stage {
            Stage::CountingHomes if is_fragile => {
                self.stage = Stage::CountingOthers;
                Next::Ask(
                    possible_holders(step.layout())
                        .filter(|member| !placement.is_home(*member))
                        .collect(),
                )
            }
            Stage::CountingHomes | Stage::CountingOthers if spare_count.is_some() => {
                Next::Answer(SalvageOutcome::Listed { is_fragile })
            }
            Stage::CountingHomes | Stage::CountingOthers if self.offer.is_awaited => Next::Answer(self.wanted_pieces()),
            Stage::CountingHomes | Stage::CountingOthers => {
                let Some(place) = step.buckets().place_of(&self.offer.header.owner) else {
                    return Next::Answer(SalvageOutcome::Unneeded);
                };
                let homes = step.buckets().homes_of(&place);
                self.stage = Stage::AskingForName(place);
                Next::Ask(homes)
            }
            Stage::AskingForName(place) => {
                let is_denied = !self.is_named && 2 * self.denials > step.buckets().homes_of(place).len();
                Next::Answer(if is_denied && !self.may_await_record(step, place) {
                    SalvageOutcome::Unneeded
                } else {
                    self.wanted_pieces()
                })
            }
        }
    }
}
