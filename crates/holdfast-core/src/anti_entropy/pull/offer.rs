//! Sends an offer of records to a home for a comparison or a handoff, and resends it until it is answered (rule A3).

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::anti_entropy::AntiEntropyStep;
use crate::anti_entropy::pull::{PullOp, is_overdue};
use crate::replica::step::{About, Step};
use crate::types::fingerprint::Digest;
use crate::types::ids::NodeId;
use crate::types::place::Place;
use crate::wire::LEVEL_OF_0_6;
use crate::wire::message::{Message, OpId};
use crate::wire::pull_message::{PullReply, PullRequest};

/// Whether a member's format level includes the messages of a pull, which release 0.5.0 cannot decode.
pub(crate) fn can_pull(step: &AntiEntropyStep<'_>, member: NodeId) -> bool {
    step.membership().is_known_to_have(member, LEVEL_OF_0_6)
}

pub(crate) struct Offer {
    pub(crate) op: OpId,
    /// The member that has the records, and the one that is to fetch them. One of the two is this node.
    holder: NodeId,
    pub(crate) home: NodeId,
    records: Vec<(Place, Digest)>,
    /// When the offer was sent, or the home last reported that it is pulling, in monotonic microseconds.
    heard_us: u64,
}

impl Offer {
    /// Sends an offer under a new id, which the calling operation must take.
    pub(crate) fn begin(
        step: &mut AntiEntropyStep<'_>,
        holder: NodeId,
        home: NodeId,
        records: Vec<(Place, Digest)>,
    ) -> Self {
        let mut offer = Self {
            op: step.new_op(),
            holder,
            home,
            records,
            heard_us: 0,
        };
        offer.send(step);
        offer
    }

    fn send(&mut self, step: &mut AntiEntropyStep<'_>) {
        let (op, records) = (self.op, self.records.clone());
        self.heard_us = step.now().mono_us;
        if self.home == step.me() {
            PullOp::spawn(step, self.holder, (self.home, op), records);
        } else {
            let ask = Box::new(PullRequest::Offer(records));
            step.send(self.home, Message::Pull { op, ask }, About::default());
        }
    }

    /// Resends the offer after a timeout without any reply from the home. Returns whether the offer was resent.
    pub(crate) fn repeat_if_overdue(&mut self, step: &mut AntiEntropyStep<'_>) -> bool {
        let is_overdue = is_overdue(step, self.op, self.home, self.heard_us);
        if is_overdue {
            self.send(step);
        }
        is_overdue
    }

    /// Handles a reply of the home. The last one yields each offered key, with its digest if the home has confirmed it.
    pub(crate) fn take_reply(&mut self, now_us: u64, reply: PullReply) -> Option<Vec<(Place, Option<Digest>)>> {
        self.heard_us = now_us;
        let PullReply::Held(marks) = reply else { return None };
        let is_held = |at: usize| marks.get(at) == Some(&true);
        let records = core::mem::take(&mut self.records).into_iter().enumerate();
        Some(Vec::from_iter(
            records.map(|(at, (place, digest))| (place, is_held(at).then_some(digest))),
        ))
    }
}
