//! Decides whether any member has an intact copy of one version's record and of its small body or manifest (rule U1).
//!
//! A get cannot tell: it fails once too few homes are intact, and it overlooks a damaged home that alone has the write.
//! So this read asks every member. One that calls its copy damaged is asked again, for the record alone.
//!
//! **Invariant**: the answer is *lost* only if every member has answered.
//!
//! **Weak**: all members are asked at once, so a hint can slip between two answers. A caller reads twice.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::bodies::placement::possible_holders;
use crate::coordinators::{CoordinatorLayer, CoordinatorStep};
use crate::origin::Origin;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::bucket::BucketSettings;
use crate::types::ids::{Dot, NodeId, RequestId};
use crate::types::place::Place;
use crate::types::record::{Record, Sibling};
use crate::wire::message::{Message, OpId, ReadResult, Refusal};
use crate::wire::operation::{Operation, Progress, RESEND_MS};
use crate::wire::request::{Answer, Get, GetOutcome, PAST_DAMAGE, ReadFault, ReadGap};

pub(crate) struct AuditGetOp {
    id: OpId,
    origin: Origin,
    place: Place,
    settings: BucketSettings,
    waiting: BTreeSet<NodeId>,
    found: Findings,
    /// When the read gives up on silent members, in monotonic microseconds.
    deadline_us: u64,
}

/// What the members have of the version.
#[derive(Default)]
struct Findings {
    record: Record,
    bodies: Vec<(Dot, Bytes)>,
    damaged: BTreeSet<NodeId>,
    /// The members that have not said what they hold.
    unheard: BTreeSet<NodeId>,
}

impl Findings {
    fn add(&mut self, from: NodeId, record: &Record, mut bodies: Vec<(Dot, Bytes)>) {
        bodies.retain(|(dot, body)| {
            !self.has_body(*dot) && record.find(*dot).is_some_and(|sibling| sibling.content.is_body(body))
        });
        self.bodies.append(&mut bodies);
        if record.newest().is_some() {
            self.record.merge(record);
        }
        self.unheard.remove(&from);
    }

    fn has_body(&self, dot: Dot) -> bool {
        self.bodies.iter().any(|(own, _)| *own == dot)
    }

    /// `None` if the version is intact on some member, or provably does not exist.
    fn fault(&self) -> Option<ReadFault> {
        let is_intact = |sibling: &Sibling| sibling.content.body_length().is_none() || self.has_body(sibling.dot);
        let is_known = self.record.newest().is_some();
        if is_known && self.record.siblings().iter().all(is_intact) {
            None
        } else if self.unheard.is_empty() {
            (is_known || !self.damaged.is_empty()).then_some(ReadFault::Lost)
        } else {
            Some(ReadFault::Unavailable {
                needed: 1,
                reached: 0,
                down: self.unheard.iter().copied().collect(),
            })
        }
    }
}

impl AuditGetOp {
    pub(crate) fn new(step: &mut CoordinatorStep<'_>, origin: Origin, deadline_ms: u32, get: &Get) -> Self {
        let place = step.buckets().place(&get.settings, &get.key);
        Self {
            id: step.new_op(),
            origin,
            place: place.of_version(get.version.unwrap_or_default()),
            settings: get.settings,
            waiting: BTreeSet::new(),
            found: Findings::default(),
            deadline_us: step.now().after_ms(u64::from(deadline_ms / 2)),
        }
    }

    fn ask(&self, step: &mut CoordinatorStep<'_>, member: NodeId) {
        let request = if self.found.damaged.contains(&member) {
            PAST_DAMAGE
        } else {
            RequestId::default()
        };
        step.ask_for_copy(member, self.id, self.place.clone(), request);
    }

    fn advance(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        if !self.waiting.is_empty() {
            return Progress::Until(step.now().after_ms(RESEND_MS).min(self.deadline_us));
        }
        let found = core::mem::take(&mut self.found);
        let answer = if let Some(fault) = found.fault() {
            Answer::ReadFailed(fault)
        } else {
            let homes = step.layout().homes(self.place.partition, self.settings.copies());
            let got = GetOutcome {
                record: found.record,
                bodies: found.bodies,
                coordinator: step.me(),
                preference_list: homes.collect(),
                clocks: Vec::new(),
                down: Vec::new(),
                stand_ins: Vec::new(),
                holders_unheard: Vec::new(),
            };
            let gap = ReadGap {
                silent: found.unheard.into_iter().collect(),
                ..ReadGap::default()
            };
            Answer::WholeGot(Box::new(got), gap)
        };
        self.origin.answer(step, answer);
        Progress::Done
    }
}

impl Operation<CoordinatorLayer> for AuditGetOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn start(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        self.found.unheard = possible_holders(step.layout()).collect();
        self.waiting.clone_from(&self.found.unheard);
        self.waiting.retain(|member| step.is_up(*member));
        self.timer(step)
    }

    fn reply(&mut self, step: &mut CoordinatorStep<'_>, from: NodeId, message: Message) -> Progress {
        if let Message::ReadReply { result, .. } = message
            && self.waiting.remove(&from)
        {
            match result {
                Ok(ReadResult::Copy(copy)) => self.found.add(from, &copy.record, copy.bodies),
                Ok(ReadResult::Recalled(recalled)) => self.found.add(from, &recalled.record, Vec::new()),
                Ok(ReadResult::Absent) => self.found.add(from, &Record::new(), Vec::new()),
                // A repeated refusal may answer a repeated request, so the member stays awaited.
                Err(refusal @ (Refusal::Damaged | Refusal::Overloaded)) => {
                    self.waiting.insert(from);
                    if refusal == Refusal::Damaged && self.found.damaged.insert(from) {
                        self.ask(step, from);
                    }
                }
                Ok(ReadResult::Same | ReadResult::Versions(_)) | Err(_) => {}
            }
        }
        self.advance(step)
    }

    fn timer(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        if step.now().mono_us >= self.deadline_us {
            self.waiting.clear();
        }
        for member in &self.waiting {
            self.ask(step, *member);
        }
        self.advance(step)
    }

    fn layout_changed(&mut self, step: &mut CoordinatorStep<'_>) -> Option<Progress> {
        (self.id, self.found) = (step.new_op(), Findings::default());
        Some(self.start(step))
    }

    fn peer_down(&mut self, step: &mut CoordinatorStep<'_>, node: NodeId) -> Progress {
        self.waiting.remove(&node);
        self.advance(step)
    }
}
