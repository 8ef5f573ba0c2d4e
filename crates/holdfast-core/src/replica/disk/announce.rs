//! Announces this node's start to a member until the member has answered (rule S1). Every new
//! connection begins an announcement.

use alloc::boxed::Box;

use crate::replica::ReplicaLayer;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::{About, Step};
use crate::types::ids::NodeId;
use crate::wire::message::{Message, OpId};
use crate::wire::operation::{Operation, Progress, RESEND_MS};

/// Resends the announcement of this node's start to one member until it answers.
pub(crate) struct AnnounceOp {
    id: OpId,
    to: NodeId,
}

impl AnnounceOp {
    /// Begins to announce this node's start to a member, unless that is under way. Each new connection needs an
    /// announcement, because the member may have forgotten the last one.
    pub(crate) fn spawn(step: &mut ReplicaStep<'_>, to: NodeId) {
        if step.disk_mut().state.trust.announcing.insert(to) {
            let id = step.new_op();
            step.io_mut().spawned.push(Box::new(Self { id, to }));
        }
    }

    fn send(&self, step: &mut ReplicaStep<'_>) -> Progress {
        let said = step.disk_mut().state.trust.announcement;
        step.send(self.to, Message::Announce { op: self.id, said }, About::default());
        Progress::Until(step.now().after_ms(RESEND_MS))
    }

    fn over(&self, step: &mut ReplicaStep<'_>) -> Progress {
        step.disk_mut().state.trust.announcing.remove(&self.to);
        Progress::Done
    }
}

impl Operation<ReplicaLayer> for AnnounceOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn reply(&mut self, step: &mut ReplicaStep<'_>, from: NodeId, message: Message) -> Progress {
        match message {
            Message::Announced { known, run, .. } if from == self.to => {
                step.disk_mut().confirmed_by(from, known, run);
                self.over(step)
            }
            _ => Progress::Until(step.now().after_ms(RESEND_MS)),
        }
    }

    fn timer(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        self.send(step)
    }

    fn layout_changed(&mut self, step: &mut ReplicaStep<'_>) -> Progress {
        self.send(step)
    }

    fn peer_down(&mut self, step: &mut ReplicaStep<'_>, node: NodeId) -> Progress {
        if node == self.to {
            self.over(step)
        } else {
            Progress::Until(step.now().after_ms(RESEND_MS))
        }
    }
}
