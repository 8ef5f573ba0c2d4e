//! Asks all members which pieces of a chunk they hold, and decides when too few exist to rebuild it (rule E7).
//!
//! One pass proves nothing: a home may answer before it makes its piece, and the holder of a stray after it has dropped
//! that. In a second pass under the same layout, the home has its piece.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::bodies::placement::possible_holders;
use crate::replica::parts::ReplicaStep;
use crate::replica::step::{About, Step};
use crate::types::ids::{ChunkId, NodeId, Partition, RequestId};
use crate::wire::message::{Message, OpId};
use crate::wire::operation::RESEND_MS;
use crate::wire::piece_message::PieceRequest;

/// The search for a chunk's pieces counts a member as unreachable after this many unanswered requests.
const QUESTIONS_MAX: u32 = 4;

/// A survey's pause after a pass during which pieces were changing, in milliseconds. It doubles each time.
const PAUSE_MS: u64 = 25;

/// A survey gives up after this many passes during which pieces were changing.
const DISTURBED_PASSES_MAX: u32 = 8;

/// Why a range of a chunk cannot be read from its pieces.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum GatherFault {
    /// All members have answered, and together they hold no intact copy and too few intact fragments.
    Short,
    /// These members are unreachable, and may hold the missing pieces.
    Away(Vec<NodeId>),
    /// Some pieces of the chunk are unreadable or inconsistent, but the chunk is not proven lost.
    Unreadable,
    /// The chunk's pieces were being written or removed during every search, or their disks were overloaded.
    Busy,
}

#[derive(Default)]
pub(super) struct PieceSurvey {
    /// The request id that all survey requests and reads of pieces carry in their header.
    pub(super) request: RequestId,
    /// The number of the survey's current pass, or 0 before the first.
    pass: u32,
    /// The members that have yet to answer the survey's current pass. Empty between two passes.
    awaited: BTreeSet<NodeId>,
    questions: u32,
    away: Vec<NodeId>,
    /// A piece of the chunk has changed during or since the survey's latest pass.
    is_disturbed: bool,
    /// The latest poll of all members for the chunk's pieces has ended, and its result is not evaluated yet.
    is_over: bool,
    disturbed_passes: u32,
    /// The consecutive passes during which no piece changed, and how many of them in a row every member has answered.
    calm_passes: u32,
    complete_passes: u32,
    pub(super) begun_us: u64,
    /// When the survey resends its requests or begins its next pass, in monotonic microseconds.
    pub(super) wake_us: Option<u64>,
}

impl PieceSurvey {
    pub(super) const fn has_begun(&self) -> bool {
        self.pass > 0
    }

    pub(super) fn is_running(&self) -> bool {
        !self.awaited.is_empty()
    }

    pub(super) fn begin(&mut self, step: &mut ReplicaStep<'_>, op: OpId, chunk: (Partition, ChunkId)) {
        let (up, away): (Vec<_>, _) = possible_holders(step.layout()).partition(|node| step.is_up(*node));
        (self.awaited, self.away) = (up.into_iter().collect(), away);
        (self.is_disturbed, self.is_over, self.questions) = (false, self.awaited.is_empty(), 0);
        (self.pass, self.begun_us) = (self.pass + 1, step.now().mono_us);
        self.ask(step, op, chunk);
    }

    fn ask(&mut self, step: &mut ReplicaStep<'_>, op: OpId, (partition, chunk): (Partition, ChunkId)) {
        (self.questions, self.wake_us) = (self.questions + 1, Some(step.now().after_ms(RESEND_MS)));
        let pass = self.pass;
        for node in &self.awaited {
            self.send(step, *node, op, PieceRequest::Survey { partition, chunk, pass });
        }
    }

    pub(super) fn send(&self, step: &mut ReplicaStep<'_>, to: NodeId, op: OpId, ask: PieceRequest) {
        let about = About {
            request: self.request,
            ..About::default()
        };
        step.send(to, Message::Piece { op, ask: Box::new(ask) }, about);
    }

    /// Resends the survey's unanswered requests, or ends the pause between two passes.
    pub(super) fn timer(&mut self, step: &mut ReplicaStep<'_>, op: OpId, chunk: (Partition, ChunkId)) {
        if self.wake_us.take_if(|wake_us| *wake_us <= step.now().mono_us).is_none() || !self.is_running() {
            return;
        }
        if self.questions < QUESTIONS_MAX {
            return self.ask(step, op, chunk);
        }
        for node in self.awaited.clone() {
            self.note_away(node);
        }
    }

    /// Records a member's answer to a survey. Returns false if the answer is a duplicate or belongs to another pass.
    pub(super) fn note_answer(&mut self, node: NodeId, pass: u32) -> bool {
        let is_awaited = pass == self.pass && self.awaited.remove(&node);
        if is_awaited && self.awaited.is_empty() {
            (self.is_over, self.wake_us) = (true, None);
        }
        is_awaited
    }

    pub(super) fn note_away(&mut self, node: NodeId) {
        if self.note_answer(node, self.pass) {
            self.away.push(node);
        }
    }

    /// Notes that a piece was changing or missing when read, so the reports so far cannot prove the chunk lost.
    pub(super) const fn note_disturbance(&mut self) {
        self.is_disturbed = true;
    }

    /// Restarts the survey: answers under two layouts prove nothing together, and members drop requests of the old one.
    pub(super) fn layout_changed(&mut self, step: &mut ReplicaStep<'_>, op: OpId, chunk: (Partition, ChunkId)) {
        if self.has_begun() {
            (self.calm_passes, self.complete_passes) = (0, 0);
            self.begin(step, op, chunk);
        }
    }

    /// Continues the survey because the known pieces are not enough. Returns a fault once further passes are futile.
    pub(super) fn search(
        &mut self,
        step: &mut ReplicaStep<'_>,
        op: OpId,
        chunk: (Partition, ChunkId),
    ) -> Option<GatherFault> {
        if core::mem::take(&mut self.is_over)
            && let Some(fault) = self.judge(step)
        {
            return Some(fault);
        }
        if !self.is_running() && self.wake_us.is_none() {
            self.begin(step, op, chunk);
        }
        None
    }

    fn judge(&mut self, step: &ReplicaStep<'_>) -> Option<GatherFault> {
        if self.is_disturbed {
            self.wake_us = Some(step.now().after_ms(PAUSE_MS << self.disturbed_passes));
            (self.disturbed_passes, self.calm_passes, self.complete_passes) = (self.disturbed_passes + 1, 0, 0);
            return (self.disturbed_passes >= DISTURBED_PASSES_MAX).then_some(GatherFault::Busy);
        }
        self.calm_passes += 1;
        if !self.away.is_empty() {
            self.complete_passes = 0;
            return (self.calm_passes >= 2).then(|| GatherFault::Away(self.away.clone()));
        }
        self.complete_passes += 1;
        (self.complete_passes >= 2).then_some(GatherFault::Short)
    }
}
