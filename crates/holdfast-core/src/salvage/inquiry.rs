//! Runs one offer of a salvage as a series of requests, each to a set of members. It retries unanswered requests, and
//! restarts the series in a new layout.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::replica::ReplicaLayer;
use crate::replica::parts::ReplicaStep;
use crate::replica::step::Step;
use crate::types::disk_class::DiskClass;
use crate::types::ids::NodeId;
use crate::wire::effect::{ClientToken, Effect};
use crate::wire::message::{Message, OpId};
use crate::wire::operation::{Operation, Progress};
use crate::wire::salvage::SalvageOutcome;

/// How often a salvage resends a request. Rarely, as it may carry a whole chunk and waits behind clients at the disk.
const RESEND_MS: u64 = 3_000;

/// A salvage gives up on a member that has not answered a request for this long.
const PATIENCE_MS: u64 = 30_000;

pub(super) enum Next {
    Ask(Vec<NodeId>),
    Answer(SalvageOutcome),
}

/// The state machine that handles one record or chunk which a salvage offers.
pub(super) trait Task: Send + 'static {
    /// Decides the first action for a salvaged record or chunk. Called at the start, and again in each new layout.
    fn begin(&mut self, step: &ReplicaStep<'_>) -> Next;

    /// Sends the salvage's current request about its record or chunk to a member.
    fn ask(&self, step: &mut ReplicaStep<'_>, member: NodeId, op: OpId);

    /// Records a member's reply. Returns false if the member is busy, and must be asked again.
    fn take_reply(&mut self, from: NodeId, reply: Message) -> bool;

    /// Decides the salvage's next action, once each queried member has answered, is down or has timed out.
    fn conclude(&mut self, step: &ReplicaStep<'_>) -> Next;
}

struct InquiryOp {
    id: OpId,
    token: ClientToken,
    task: Box<dyn Task>,
    awaited: BTreeSet<NodeId>,
    resend_us: u64,
    deadline_us: u64,
}

pub(super) fn spawn(step: &mut ReplicaStep<'_>, token: ClientToken, task: impl Task) {
    let op = InquiryOp {
        id: step.new_op(),
        token,
        task: Box::new(task),
        awaited: BTreeSet::new(),
        resend_us: 0,
        deadline_us: 0,
    };
    step.io_mut().spawned.push(Box::new(op));
}

impl InquiryOp {
    fn follow(&mut self, step: &mut ReplicaStep<'_>, next: Next) -> Progress {
        match next {
            Next::Answer(outcome) => {
                step.emit(Effect::Salvaged(self.token, outcome));
                Progress::Done
            }
            Next::Ask(members) => {
                self.awaited = members.into_iter().filter(|member| step.is_up(*member)).collect();
                (self.id, self.deadline_us) = (step.new_op(), step.now().after_ms(PATIENCE_MS));
                self.timer(step)
            }
        }
    }

    fn advance(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        if !self.awaited.is_empty() {
            return Progress::Until(self.resend_us);
        }
        let next = self.task.conclude(step);
        self.follow(step, next)
    }
}

impl Operation<ReplicaLayer> for InquiryOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn disk_class(&self) -> DiskClass {
        DiskClass::Background
    }

    fn start(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        let next = self.task.begin(step);
        self.follow(step, next)
    }

    fn reply(&mut self, step: &mut ReplicaStep<'_>, from: NodeId, message: Message) -> Progress {
        if self.awaited.contains(&from) && self.task.take_reply(from, message) {
            self.awaited.remove(&from);
        }
        self.advance(step)
    }

    fn timer(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        if step.now().mono_us >= self.deadline_us {
            self.awaited.clear();
        }
        for member in &self.awaited {
            self.task.ask(step, *member, self.id);
        }
        self.resend_us = step.now().after_ms(RESEND_MS);
        self.advance(step)
    }

    fn peer_down(&mut self, step: &mut ReplicaStep<'_>, node: NodeId) -> Progress {
        self.awaited.remove(&node);
        self.advance(step)
    }

    fn layout_changed(&mut self, step: &mut ReplicaStep<'_>) -> Option<Progress> {
        Some(self.start(step))
    }
}
