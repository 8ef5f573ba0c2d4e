//! A get that finds every write that was acknowledged before it began, or names the members that may hide one (rule M11).
//!
//! It asks all possible stand-ins, and then all homes. In the other order, a handoff could move a write from a stand-in that
//! has not answered yet to a home that has. It repairs nothing, and uses no digests.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::coordinators::current::{CurrentSearch, VersionAnswers};
use crate::coordinators::roll_call::{RollCall, about_read, possible_holders, require_home};
use crate::coordinators::{CoordinatorLayer, CoordinatorStep};
use crate::layout::MemberRole;
use crate::origin::Origin;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::bucket::BucketSettings;
use crate::types::ids::{NodeId, VersionId};
use crate::types::place::Place;
use crate::types::reserved::LOCK_READ;
use crate::wire::fault::timed_out_read;
use crate::wire::message::{Message, OpId, ReadResult, RecordCopy};
use crate::wire::operation::{Operation, Progress};
use crate::wire::request::{Answer, Get, GetOutcome, ReadFault, ReadGap, WantedBodies};

/// The receiver of a whole get's result: a client, or a write that waits for a round.
pub(crate) trait WholeReader: Send {
    fn take_answer(&mut self, step: &mut CoordinatorStep<'_>, answer: Answer);

    /// Called whenever the get asks slow members again.
    fn keep_waiting(&mut self, _: &mut CoordinatorStep<'_>, _: OpId) {}
}

impl WholeReader for Origin {
    fn take_answer(&mut self, step: &mut CoordinatorStep<'_>, answer: Answer) {
        self.answer(step, answer);
    }
}

pub(crate) struct WholeGetOp<Reader> {
    id: OpId,
    reader: Reader,
    place: Place,
    settings: BucketSettings,
    wants_bodies: bool,
    is_salvage: bool,
    is_before_lock: bool,
    /// The state of the search for the current version. `None` if the get reads one known record.
    search: Option<CurrentSearch>,
    answers: VersionAnswers,
    heard: Vec<NodeId>,
    roll: RollCall,
    is_last_stage: bool,
    deadline_us: u64,
}

impl<Reader: WholeReader> WholeGetOp<Reader> {
    pub(crate) fn new(
        step: &mut CoordinatorStep<'_>,
        reader: Reader,
        deadline_ms: u32,
        get: &Get,
        is_salvage: bool,
    ) -> Self {
        let seeks_current = get.version.is_none() && get.settings.versioning.has_versions();
        let place = step.buckets().place(&get.settings, &get.key);
        Self {
            id: step.new_op(),
            reader,
            place: place.of_version(get.version.unwrap_or_default()),
            settings: get.settings,
            wants_bodies: get.bodies != WantedBodies::None,
            is_salvage,
            is_before_lock: false,
            search: seeks_current.then(CurrentSearch::default),
            answers: VersionAnswers::default(),
            heard: Vec::new(),
            roll: RollCall::new(step, &get.settings, deadline_ms),
            is_last_stage: false,
            deadline_us: step.now().after_ms(u64::from(deadline_ms)),
        }
    }

    /// Makes the get a [`LOCK_READ`], which asks spares too, and reports every silent member that is not removed.
    pub(super) const fn prepare_lock(&mut self) {
        self.is_before_lock = true;
        self.roll.require_all();
    }

    fn members_to_ask(&self, step: &CoordinatorStep<'_>) -> Vec<NodeId> {
        if self.is_before_lock {
            step.layout().members().iter().map(|member| member.id).collect()
        } else {
            possible_holders(step, &self.settings, self.place.partition)
        }
    }

    fn is_home(&self, step: &CoordinatorStep<'_>, node: NodeId) -> bool {
        (step.layout()).is_home(node, self.place.partition, self.settings.copies())
    }

    /// Begins or restarts the whole get with its first stage, which queries the possible stand-ins.
    fn begin(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        (self.answers, self.heard) = (VersionAnswers::default(), Vec::new());
        self.begin_stage(step, false)
    }

    fn begin_stage(&mut self, step: &mut CoordinatorStep<'_>, is_last: bool) -> Progress {
        (self.id, self.is_last_stage) = (step.new_op(), is_last);
        let mut members = self.members_to_ask(step);
        // The homes are asked last, so that no handoff can slip between the two stages (rule M11).
        members.retain(|node| self.is_home(step, *node) == is_last && step.is_up(*node));
        self.roll.call(step, members.into_iter());
        self.ask(step)
    }

    fn ask(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        for node in &self.roll.waiting {
            let message = Message::Read {
                op: self.id,
                place: self.place.clone(),
                known: None,
                bodies: if self.wants_bodies {
                    WantedBodies::All
                } else {
                    WantedBodies::None
                },
                to_merge: false,
                versions: self.search.as_ref().map(|search| search.question.clone()),
            };
            let mut about = about_read(&self.settings, self.is_salvage);
            if self.is_before_lock {
                about.request = LOCK_READ;
            }
            step.send(*node, message, about);
        }
        self.advance(step)
    }

    fn advance(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        if !self.roll.is_over(step) {
            return RollCall::next_wake(step);
        }
        if !self.is_last_stage {
            return self.begin_stage(step, true);
        }
        if !self.is_salvage
            && let Err(fault) = require_home(step, &self.settings, self.place.partition, &self.heard)
        {
            return self.fail(step, fault);
        }
        let search = self.search.as_mut();
        match search.map_or(Some(self.place.version), |search| search.settle(&self.answers)) {
            Some(version) => self.finish(step, version),
            None => self.begin(step),
        }
    }

    fn finish(&mut self, step: &mut CoordinatorStep<'_>, version: VersionId) -> Progress {
        let RecordCopy { record, bodies } = self.answers.copy(version).cloned().unwrap_or_default();
        let (partition, is_heard) = (self.place.partition, |node| self.heard.contains(&node));
        let mut gap = ReadGap::default();
        if self.is_before_lock {
            gap.silent = self.members_to_ask(step);
            gap.silent
                .retain(|node| !is_heard(*node) && step.layout().role(*node) != Some(MemberRole::Gone));
        } else {
            gap.add_partition(step, &self.settings, partition, |node| {
                !self.is_salvage && is_heard(node)
            });
        }
        let homes: Vec<NodeId> = step.layout().homes(partition, self.settings.copies()).collect();
        let got = GetOutcome {
            record,
            bodies,
            coordinator: step.me(),
            down: homes.iter().copied().filter(|home| !is_heard(*home)).collect(),
            preference_list: homes,
            clocks: Vec::new(),
            stand_ins: Vec::new(),
            holders_unheard: Vec::new(),
        };
        self.reader.take_answer(step, Answer::WholeGot(Box::new(got), gap));
        Progress::Done
    }

    fn fail(&mut self, step: &mut CoordinatorStep<'_>, fault: ReadFault) -> Progress {
        self.reader.take_answer(step, Answer::ReadFailed(fault));
        Progress::Done
    }

    /// Whether a copy has the bodies that were asked for, and they match their digests.
    fn is_sound(&self, copy: &RecordCopy) -> bool {
        let siblings = copy.record.siblings().iter();
        let mut with_body = siblings.filter(|own| self.wants_bodies && own.content.body_length().is_some());
        with_body.all(|own| (copy.bodies.iter()).any(|(dot, body)| *dot == own.dot && own.content.is_body(body)))
    }
}

impl<Reader: WholeReader> Operation<CoordinatorLayer> for WholeGetOp<Reader> {
    fn id(&self) -> OpId {
        self.id
    }

    fn start(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        self.begin(step)
    }

    fn reply(&mut self, step: &mut CoordinatorStep<'_>, from: NodeId, message: Message) -> Progress {
        let Message::ReadReply { result, .. } = message else {
            return self.advance(step);
        };
        let result = result.ok().filter(|result| match result {
            ReadResult::Absent => true,
            ReadResult::Same | ReadResult::Recalled(_) => false,
            ReadResult::Copy(copy) => self.is_sound(copy),
            ReadResult::Versions(held) => held.copies.iter().all(|copy| self.is_sound(copy)),
        });
        if self.roll.note(from, result.is_some())
            && let Some(result) = result
        {
            self.heard.push(from);
            match result {
                ReadResult::Copy(copy) => self.answers.merge(copy),
                ReadResult::Versions(held) => self.answers.add(held, self.is_home(step, from)),
                ReadResult::Absent | ReadResult::Same | ReadResult::Recalled(_) => {}
            }
        }
        self.advance(step)
    }

    fn timer(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        if step.now().mono_us >= self.deadline_us {
            return self.fail(step, timed_out_read(self.settings.r.min(self.settings.n), 0));
        }
        self.reader.keep_waiting(step, self.id);
        self.roll.time_out(step);
        self.ask(step)
    }

    fn layout_changed(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        self.begin(step)
    }

    fn peer_down(&mut self, step: &mut CoordinatorStep<'_>, node: NodeId) -> Progress {
        self.roll.note(node, false);
        self.advance(step)
    }
}
