//! Asks all members about their hints before a read, and decides whether fewer than R homes suffice (rules Q6, M11).
//!
//! **Weak:** a write that reached W homes and no other member leaves no trace here while those homes stay away.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::coordinators::half::read_tally;
use crate::coordinators::hint_holders::holders_of;
use crate::coordinators::roll_call::{RollCall, copies_of_write, storing_members};
use crate::coordinators::{CoordinatorLayer, CoordinatorStep};
use crate::layout::MemberRole;
use crate::replica::step::{About, Step};
use crate::stand_ins::host_of;
use crate::types::bucket::BucketSettings;
use crate::types::garbage::{GcReply, GcRequest};
use crate::types::ids::{NodeId, Partition, Tick};
use crate::types::member::testimony::Testimony;
use crate::types::place::Place;
use crate::types::planted::Planted;
use crate::types::quorum::{Vote, majority};
use crate::wire::message::{Message, OpId, Refusal};
use crate::wire::operation::{Operation, Progress};
use crate::wire::request::ReadFault;

/// The members' replies to a survey of their hints.
pub(super) struct HintSurvey {
    pub(super) roll: RollCall,
    /// Each member's report of which members it has seen down. Omits spares.
    answers: BTreeMap<NodeId, Testimony>,
    holders: BTreeSet<(Partition, NodeId)>,
    /// Whether a member has refused to report because it abstains (rules S1, S2).
    has_abstention: bool,
}

impl HintSurvey {
    pub(super) fn holds_hints(&self, node: NodeId, partition: Partition) -> bool {
        self.holders.contains(&(partition, node))
    }

    pub(super) fn holds_no_hints(&self, node: NodeId, partition: Partition) -> bool {
        self.has_answered(node) && !self.holds_hints(node, partition)
    }

    /// A member's report of its hints and of the outages it has seen. `None`: it is silent, or a spare.
    pub(super) fn testimony_of(&self, node: NodeId) -> Option<&Testimony> {
        self.answers.get(&node)
    }

    /// Whether a member that is up may hold a write of the get's key that it does not show, because it abstains or
    /// keeps rows as a former home (rule L5).
    pub(super) fn may_hide_writes(&self) -> bool {
        self.has_abstention || (self.answers.values()).any(|testimony| testimony.former_tick != Tick::default())
    }

    fn has_answered(&self, node: NodeId) -> bool {
        self.answers.contains_key(&node)
    }

    /// Fails unless the members that a read has `heard` are R homes, or are known to lack no acknowledged write. The
    /// read must have asked the homes after the holders of hints, or a handoff could pass between their answers.
    pub(super) fn require_proof(
        &self,
        step: &CoordinatorStep<'_>,
        settings: &BucketSettings,
        partition: Partition,
        heard: &[NodeId],
    ) -> Result<(), ReadFault> {
        let mut tally = read_tally(step, partition, settings);
        heard.iter().for_each(|node| tally.set(*node, Vote::Yes));
        if tally.is_met_by_homes() || tally.has_home_with(Vote::Yes) && self.proves(step, settings, partition, heard) {
            return Ok(());
        }
        Err(ReadFault::Unavailable {
            needed: tally.needed() as u8,
            reached: tally.yes() as u8,
            down: tally.with(Vote::Spare).collect(),
        })
    }

    fn proves(
        &self,
        step: &CoordinatorStep<'_>,
        settings: &BucketSettings,
        partition: Partition,
        heard: &[NodeId],
    ) -> bool {
        let (layout, n) = (step.layout(), settings.copies());
        // Only the old homes matter: every acknowledged write had a quorum of them, also in a joint layout (rule L3).
        let (heard_homes, silent_homes): (Vec<_>, Vec<_>) =
            layout.old_homes(partition, n).partition(|home| heard.contains(home));
        let silent_others: Vec<NodeId> = storing_members(step)
            .filter(|node| !layout.is_home(*node, partition, n))
            .filter(|node| !heard.contains(node) && !self.holds_no_hints(*node, partition))
            .collect();
        let gossiped = holders_of(step, partition, n);
        if (silent_others.iter()).any(|node| self.holds_hints(*node, partition) || gossiped.contains(node)) {
            return false;
        }
        // Assume at most a majority of copies, because a round is chosen by a majority, however high W is.
        let copies = copies_of_write(step, settings, partition).min(majority(layout.old_list(partition, n).len()));
        // One machine needs no further proof: its disks start and stop together, and no network separates them. But
        // while a half was off, the other half may have run alone (rule T5), unless a guarantor disproves it (rule R6).
        if layout.is_single_machine() {
            let silent = [silent_homes, silent_others].concat();
            return (step.half()).is_none_or(|half| !half.has_restarted || half.is_guaranteed(&silent, copies));
        }
        // Require half of the members to answer, or a majority beyond a network partition could hold unseen hints.
        // Beside a witness the voters count, because one server may have most of the disks (rule W4).
        let (answered, all) = if layout.old_witness().is_some() {
            let answered = layout.voters().filter(|voter| self.has_answered(*voter));
            (answered.count(), layout.voters().count())
        } else {
            (self.answers.len(), storing_members(step).count())
        };
        if 2 * answered < all {
            return false;
        }
        // Fail if a silent member may hold a hint that gossip has not reported yet. Stand-ins avoid the machines of the
        // other homes (rule K6), so the disks that have failed with those homes do not count.
        let has_failed_with_home = |node: &NodeId| {
            let host = host_of(layout, *node);
            let shares_host = |homes: &[NodeId]| homes.iter().any(|home| host_of(layout, *home) == host);
            host.is_some() && shares_host(&silent_homes) && !shares_host(&heard_homes)
        };
        if !silent_others.iter().all(has_failed_with_home) {
            return false;
        }
        let is_vouched_for = |silent: &NodeId| {
            self.answers.iter().any(|(node, testimony)| {
                let is_home = heard_homes.contains(node);
                let saw_absence = heard_homes.iter().any(|home| testimony.seen_leaving.contains(home));
                testimony.compared.contains(silent) && (is_home || saw_absence && silent_others.is_empty())
            })
        };
        let unknown_count = silent_homes.iter().filter(|home| !is_vouched_for(home)).count();
        unknown_count < copies || step.is_planted(Planted::ObserversNotNeeded)
    }
}

/// Creates the get or listing that runs once the survey of hints is complete.
type NextRead = Box<dyn FnOnce(HintSurvey) -> Box<dyn Operation<CoordinatorLayer>> + Send>;

pub(super) struct HintSurveyOp {
    id: OpId,
    partitions: Vec<Partition>,
    /// The record that the get after the survey will read. `None` for a listing.
    place: Option<Box<Place>>,
    /// The members' reports of their hints so far, and the read that waits for them. `None` once that read has begun.
    pending: Option<(HintSurvey, NextRead)>,
}

impl HintSurveyOp {
    pub(super) fn spawn(
        step: &mut CoordinatorStep<'_>,
        settings: &BucketSettings,
        partitions: Vec<Partition>,
        place: Option<Box<Place>>,
        deadline_us: u64,
        next: NextRead,
    ) {
        let left_ms = deadline_us.saturating_sub(step.now().mono_us) / 1_000;
        let mut roll = RollCall::new(step, settings, left_ms as u32);
        // Ask spares about hints too: a get may answer from one hint alone, so it must not miss a newer one on a spare.
        let mut spares = step.layout().with_role(MemberRole::Spare);
        spares.retain(|spare| place.is_some() && step.is_up(*spare));
        roll.call(step, storing_members(step).chain(spares));
        let survey = HintSurvey {
            roll,
            answers: BTreeMap::new(),
            holders: BTreeSet::new(),
            has_abstention: false,
        };
        let (id, pending) = (step.new_op(), Some((survey, next)));
        step.spawned.push(Box::new(Self {
            id,
            partitions,
            place,
            pending,
        }));
    }

    fn ask(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        for node in self.pending.iter().flat_map(|(survey, _)| &survey.roll.waiting) {
            let ask = GcRequest::Testimony(self.partitions.clone(), self.place.clone());
            step.send(*node, Message::GcRequest { op: self.id, ask }, About::default());
        }
        self.advance(step)
    }

    fn advance(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        let Some((survey, next)) = self.pending.take_if(|(survey, _)| survey.roll.is_over(step)) else {
            return RollCall::next_wake(step);
        };
        step.spawned.push(next(survey));
        Progress::Done
    }
}

impl Operation<CoordinatorLayer> for HintSurveyOp {
    fn id(&self) -> OpId {
        self.id
    }

    fn start(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        self.ask(step)
    }

    fn reply(&mut self, step: &mut CoordinatorStep<'_>, from: NodeId, message: Message) -> Progress {
        let (Some((survey, _)), Message::GcReply { result, .. }) = (&mut self.pending, message) else {
            return self.advance(step);
        };
        survey.has_abstention |= matches!(result, Err(Refusal::Abstains));
        if survey.roll.note(from, matches!(result, Ok(GcReply::Testimony(..))))
            && let Ok(GcReply::Testimony(held, testimony)) = result
        {
            let hinted = held.partitions.into_iter().filter(|(_, holds, _)| *holds);
            survey.holders.extend(hinted.map(|(partition, ..)| (partition, from)));
            if step.layout().role(from) != Some(MemberRole::Spare) {
                survey.answers.insert(from, testimony);
            }
        }
        self.advance(step)
    }

    fn timer(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        if let Some((survey, _)) = &mut self.pending {
            survey.roll.time_out(step);
        }
        self.ask(step)
    }

    fn layout_changed(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        self.ask(step)
    }

    fn peer_down(&mut self, step: &mut CoordinatorStep<'_>, node: NodeId) -> Progress {
        if let Some((survey, _)) = &mut self.pending {
            survey.roll.note(node, false);
        }
        self.advance(step)
    }
}
