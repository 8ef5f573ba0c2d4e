//! Offers a copy that was damaged to the chunk's other homes, once it is intact again (rule R5).
//!
//! Handover and handoff skip a damaged copy, so those homes may lack the chunk. This member stops counting as a loss
//! with the repair, so they must not wait for the next comparison of chunks.

use alloc::boxed::Box;
use alloc::vec;

use crate::bodies::piece_handover::{PieceHandover, Scope, is_plain_copy};
use crate::bodies::placement::Placement;
use crate::replica::ReplicaLayer;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::erasure::{Piece, PieceId};
use crate::types::ids::NodeId;
use crate::wire::load::Load;
use crate::wire::message::{Message, OpId};
use crate::wire::operation::{Operation, OperationEvent, Progress};

pub(crate) struct OfferRepairedCopyOp {
    id: OpId,
    copy: PieceId,
    offer: Option<PieceHandover>,
}

impl OfferRepairedCopyOp {
    /// Begins the offer if the write that is ending replaces a damaged copy. During a change, the handover repeats, too.
    pub(crate) fn spawn_if_damaged(step: &mut ReplicaStep<'_>, copy: PieceId) {
        if step.chunks().pieces().is_damaged(copy) {
            step.layouts_mut().note_repaired_copy();
            let id = step.new_op();
            step.io_mut().spawned.push(Box::new(Self { id, copy, offer: None }));
        }
    }

    fn begin(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        let Ok(Some(chunk)) = step.chunks().stored(self.copy.partition, self.copy.chunk) else {
            return Progress::Done;
        };
        // Strays have their worklist (rule E6), and an unconfirmed disk must not give its pieces to others (rule S1).
        let is_own_copy = Placement::of_header(step.buckets(), &chunk.header).is_some_and(|placement| {
            is_plain_copy(placement, &chunk) && placement.piece_of(step.me()) == Some(Piece::Copy)
        });
        if !is_own_copy || !step.disk().trust().is_confirmed() {
            return Progress::Done;
        }
        self.offer = Some(PieceHandover::new(step, self.id, vec![chunk], Scope::Everything));
        self.advance(step, OperationEvent::Start)
    }

    /// Makes one attempt. If that fails, the next comparison of chunks reaches the home.
    fn advance(&mut self, step: &mut ReplicaStep<'_>, event: OperationEvent) -> Progress {
        let Some(offer) = &mut self.offer else {
            return Progress::Until(step.now().mono_us);
        };
        match offer.handle(step, event) {
            Some(_) => Progress::Done,
            None => Progress::Until(offer.wake_us),
        }
    }
}

impl Operation<ReplicaLayer> for OfferRepairedCopyOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn is_background(&self) -> bool {
        true
    }

    fn load(&self, _: &ReplicaStep<'_>, event: &OperationEvent) -> Load {
        if self.offer.is_none() && matches!(event, OperationEvent::Start | OperationEvent::Timer) {
            Load::chunk(self.copy.partition, self.copy.chunk)
        } else {
            Load::NONE
        }
    }

    fn start(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        self.begin(step)
    }

    fn timer(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        if self.offer.is_some() {
            self.advance(step, OperationEvent::Timer)
        } else {
            self.begin(step)
        }
    }

    fn reply(&mut self, step: &mut ReplicaStep<'_>, from: NodeId, message: Message) -> Progress {
        self.advance(step, OperationEvent::Reply(from, message))
    }

    fn peer_down(&mut self, step: &mut ReplicaStep<'_>, node: NodeId) -> Progress {
        self.advance(step, OperationEvent::PeerDown(node))
    }

    /// Begins again, because the chunk may have other homes now.
    fn layout_changed(&mut self, step: &mut ReplicaStep<'_>) -> Option<Progress> {
        (self.id, self.offer) = (step.new_op(), None);
        Some(Progress::Until(step.now().mono_us))
    }
}
