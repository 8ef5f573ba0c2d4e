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
use crate::replica::poll::{Next, Poll, PollOp, Urgency};
use crate::replica::step::Step;
use crate::types::bucket::BucketSettings;
use crate::types::disk_class::DiskClass;
use crate::types::ids::{Dot, NodeId, RequestId};
use crate::types::place::Place;
use crate::types::record::{Record, Sibling};
use crate::types::reserved::PAST_DAMAGE;
use crate::wire::message::{Message, OpId, ReadResult, Refusal};
use crate::wire::operation::RESEND_MS;
use crate::wire::request::{Answer, Get, GetOutcome, ReadFault, ReadGap};

pub(crate) struct AuditGet {
    place: Place,
    settings: BucketSettings,
    found: Findings,
    /// Whether the last reply was the first in which its sender called its copy damaged.
    is_damage_new: bool,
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

impl AuditGet {
    pub(crate) fn spawn(step: &mut CoordinatorStep<'_>, origin: Origin, deadline_ms: u32, get: &Get) {
        let place = step.buckets().place(&get.settings, &get.key);
        let audit = Self {
            place: place.of_version(get.version.unwrap_or_default()),
            settings: get.settings,
            found: Findings::default(),
            is_damage_new: false,
        };
        let timeout_ms = u64::from(deadline_ms / 2);
        let urgency = Urgency {
            class: DiskClass::Client,
            resend_ms: RESEND_MS,
            timeout_ms,
            deadline_us: step.now().after_ms(timeout_ms),
        };
        let answer = move |step: &mut CoordinatorStep<'_>, answer: Answer| origin.answer(step, answer);
        let op = PollOp::<CoordinatorLayer, _>::new(step.new_op(), audit, urgency, Box::new(answer));
        step.spawned.push(Box::new(op));
    }
}

impl Poll<CoordinatorLayer> for AuditGet {
    type Outcome = Answer;

    fn begin(&mut self, step: &CoordinatorStep<'_>) -> Next<Answer> {
        self.found = Findings::default();
        self.found.unheard.extend(possible_holders(step.layout()));
        Next::Ask(self.found.unheard.iter().copied().collect())
    }

    fn ask(&self, step: &mut CoordinatorStep<'_>, member: NodeId, op: OpId) {
        let request = if self.found.damaged.contains(&member) {
            PAST_DAMAGE
        } else {
            RequestId::default()
        };
        step.ask_for_copy(member, op, self.place.clone(), request);
    }

    fn take_reply(&mut self, from: NodeId, reply: Message) -> bool {
        self.is_damage_new = false;
        let Message::ReadReply { result, .. } = reply else {
            return false;
        };
        match result {
            Ok(ReadResult::Copy(copy)) => self.found.add(from, &copy.record, copy.bodies),
            Ok(ReadResult::Recalled(recalled)) => self.found.add(from, &recalled.record, Vec::new()),
            Ok(ReadResult::Absent) => self.found.add(from, &Record::new(), Vec::new()),
            // A repeated refusal may answer a repeated request, so the member stays awaited.
            Err(refusal @ (Refusal::Damaged | Refusal::Overloaded)) => {
                self.is_damage_new = refusal == Refusal::Damaged && self.found.damaged.insert(from);
                return false;
            }
            Ok(ReadResult::Same | ReadResult::Versions(_)) | Err(_) => {}
        }
        true
    }

    fn has_new_request(&self) -> bool {
        self.is_damage_new
    }

    fn conclude(&mut self, step: &CoordinatorStep<'_>) -> Next<Answer> {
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
        Next::Answer(answer)
    }
}
