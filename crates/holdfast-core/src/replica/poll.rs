//! Asks a set of members, and waits until each has answered, is down or has timed out.
//!
//! A [`Poll`] says whom to ask and what the answers mean. [`PollOp`] tracks the awaited members, resends requests and
//! starts over in a new layout. An operation that may stop at a quorum counts votes in a `Tally` instead.
//!
//! **Invariant**: each set of members is asked under an id of its own, so a late reply never answers a later request.
//!
//! **Weak**: `RollCall`, `GcRequests`, `HalfCheckOp` and `PieceSurvey` also await members, but resend or give up by
//! other rules, and so keep their own code. A fix here does not reach them.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::disk_class::DiskClass;
use crate::types::ids::NodeId;
use crate::wire::message::{Message, OpId};
use crate::wire::operation::{Layer, Operation, Progress};

pub(crate) enum Next<Outcome> {
    /// Ask those of these members that are up.
    Ask(Vec<NodeId>),
    Answer(Outcome),
}

/// A series of requests, each to a set of members, that leads to one outcome.
pub(crate) trait Poll<L: Layer>: Send {
    type Outcome;

    fn begin(&mut self, step: &L::Step<'_>) -> Next<Self::Outcome>;

    /// Sends or resends the current request to a member.
    fn ask(&self, step: &mut L::Step<'_>, member: NodeId, op: OpId);

    /// Records the reply of an awaited member. Returns false if the member must be asked again.
    fn take_reply(&mut self, from: NodeId, reply: Message) -> bool;

    /// Whether the last reply has changed the request to its sender, who is then asked again without a pause.
    fn has_new_request(&self) -> bool {
        false
    }

    /// Decides what follows, once no member is awaited any more.
    fn conclude(&mut self, step: &L::Step<'_>) -> Next<Self::Outcome>;

    fn layout_changed(&mut self, step: &L::Step<'_>) -> Next<Self::Outcome> {
        self.begin(step)
    }
}

/// How urgent a poll is, and how long it waits.
#[derive(Clone, Copy)]
pub(crate) struct Urgency {
    pub(crate) class: DiskClass,
    pub(crate) resend_ms: u64,
    /// How long one set of members is awaited.
    pub(crate) timeout_ms: u64,
    /// No member is awaited after this time, in monotonic microseconds, however often the poll has started over.
    pub(crate) deadline_us: u64,
}

type Receiver<L, Outcome> = Box<dyn Fn(&mut <L as Layer>::Step<'_>, Outcome) + Send>;

pub(crate) struct PollOp<L: Layer, P: Poll<L>> {
    id: OpId,
    poll: P,
    urgency: Urgency,
    receiver: Receiver<L, P::Outcome>,
    awaited: BTreeSet<NodeId>,
    /// When the awaited members count as silent, in monotonic microseconds. `None` before the first request.
    timeout_us: Option<u64>,
}

impl<L: Layer, P: Poll<L>> PollOp<L, P>
where
    for<'a> L::Step<'a>: Parts<'a>,
{
    /// Prepares a poll, whose outcome goes to `receiver`.
    pub(crate) fn new(id: OpId, poll: P, urgency: Urgency, receiver: Receiver<L, P::Outcome>) -> Self {
        Self {
            id,
            poll,
            urgency,
            receiver,
            awaited: BTreeSet::new(),
            timeout_us: None,
        }
    }

    fn follow(&mut self, step: &mut L::Step<'_>, next: Next<P::Outcome>) -> Progress {
        match next {
            Next::Answer(outcome) => {
                (self.receiver)(step, outcome);
                Progress::Done
            }
            Next::Ask(members) => {
                self.awaited = members.into_iter().filter(|member| step.is_up(*member)).collect();
                let timeout_us = step.now().after_ms(self.urgency.timeout_ms);
                if self
                    .timeout_us
                    .replace(timeout_us.min(self.urgency.deadline_us))
                    .is_some()
                {
                    self.id = step.new_op();
                }
                self.timer(step)
            }
        }
    }

    fn conclude_or(&mut self, step: &mut L::Step<'_>, waiting: Progress) -> Progress {
        if !self.awaited.is_empty() {
            return waiting;
        }
        let next = self.poll.conclude(step);
        self.follow(step, next)
    }
}

impl<L: Layer, P: Poll<L>> Operation<L> for PollOp<L, P>
where
    for<'a> L::Step<'a>: Parts<'a>,
{
    fn id(&self) -> OpId {
        self.id
    }

    fn disk_class(&self) -> DiskClass {
        self.urgency.class
    }

    fn start(&mut self, step: &mut L::Step<'_>) -> Progress {
        let next = self.poll.begin(step);
        self.follow(step, next)
    }

    fn reply(&mut self, step: &mut L::Step<'_>, from: NodeId, message: Message) -> Progress {
        if !self.awaited.contains(&from) {
            return Progress::Unchanged;
        }
        if self.poll.take_reply(from, message) {
            self.awaited.remove(&from);
        } else if self.poll.has_new_request() {
            self.poll.ask(step, from, self.id);
        }
        self.conclude_or(step, Progress::Unchanged)
    }

    fn timer(&mut self, step: &mut L::Step<'_>) -> Progress {
        let (now, timeout_us) = (step.now(), self.timeout_us.unwrap_or_default());
        if now.mono_us >= timeout_us {
            self.awaited.clear();
        }
        for member in &self.awaited {
            self.poll.ask(step, *member, self.id);
        }
        let wake_us = now.after_ms(self.urgency.resend_ms).min(timeout_us);
        self.conclude_or(step, Progress::Until(wake_us))
    }

    fn peer_down(&mut self, step: &mut L::Step<'_>, node: NodeId) -> Progress {
        self.awaited.remove(&node);
        self.conclude_or(step, Progress::Unchanged)
    }

    fn layout_changed(&mut self, step: &mut L::Step<'_>) -> Progress {
        let next = self.poll.layout_changed(step);
        self.follow(step, next)
    }
}
