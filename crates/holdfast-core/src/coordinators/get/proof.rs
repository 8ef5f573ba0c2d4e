//! Handles a get that cannot reach R homes (rule Q6). The get surveys all members for hints, reads the hint holders and
//! then the homes, and fails unless its result is provably current.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::coordinators::CoordinatorStep;
use crate::coordinators::get::GetOp;
use crate::coordinators::hint_holders::HintHolders;
use crate::coordinators::survey::{HintSurvey, HintSurveyOp};
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::context::Context;
use crate::types::ids::NodeId;
use crate::types::invariant::invariant;
use crate::types::planted::Planted;
use crate::types::quorum::{Vote, majority};
use crate::types::record::Record;
use crate::wire::fault::read_fault;
use crate::wire::message::Refusal;
use crate::wire::operation::Progress;
use crate::wire::request::{Get, ReadFault};

impl GetOp {
    pub(super) fn needs_survey(&self, step: &CoordinatorStep<'_>) -> bool {
        self.survey.is_none() && !self.tally.is_met_by_homes() && !step.is_planted(Planted::OutdatedHomeBelieved)
    }

    /// Ends this operation and surveys all members for hints. The get restarts when the survey is complete.
    pub(super) fn begin_survey(&self, step: &mut CoordinatorStep<'_>) -> Progress {
        let get = Get {
            settings: self.settings,
            key: self.place.object_key(),
            r: None,
            bodies: self.wanted,
            version: self.versions.is_none().then_some(self.place.version),
        };
        let mut next = Box::new(Self::new(step, self.origin, 0, &get));
        (next.deadline_us, next.skips_own) = (self.deadline_us, self.skips_own);
        next.is_in_doubt = self.is_in_doubt;
        next.shown_earlier.clone_from(&self.shown_earlier);
        match (&self.versions, &mut next.versions) {
            (Some(asked), Some(next)) => {
                (next.highest_before_survey, next.ticks) = (asked.highest, asked.ticks.clone())
            }
            _ => next.shown_before_survey = self.shown_writes(),
        }
        HintSurveyOp::spawn(
            step,
            &self.settings,
            alloc::vec![self.place.partition],
            Some(Box::new(self.place.clone())),
            self.deadline_us,
            Box::new(move |survey| {
                next.survey = Some(Box::new(survey));
                next
            }),
        );
        Progress::Done
    }

    /// The merged context of all records that this get has received.
    fn shown_writes(&self) -> Context {
        let mut shown = Context::new();
        for record in self.copies.iter().filter_map(|(_, record)| record.as_ref()) {
            shown.merge(record.context());
        }
        shown
    }

    /// Whether the get lacks a write that a member has shown in an earlier attempt, and that member is silent now.
    pub(super) fn lacks_earlier_write(&self) -> bool {
        if let Some(asked) = &self.versions {
            let has_answered = |node: &NodeId| asked.answers.iter().any(|(other, _)| other == node);
            let heard = asked.ticks.iter().filter(|(node, _)| has_answered(node));
            let highest = heard.map(|(_, tick)| *tick).max().unwrap_or_default();
            return asked.ticks.iter().any(|(_, tick)| *tick > highest);
        }
        let is_silent = |node: NodeId| self.tally.get(node) != Some(Vote::Yes) && !self.holders.heard().contains(&node);
        (self.shown_earlier.iter()).any(|(node, shown)| is_silent(*node) && !self.shown_writes().includes(shown))
    }

    /// Whether a write that the get saw before its survey is missing now. The hint may have gone to an abstaining home.
    fn has_lost_shown_write(&self) -> bool {
        match &self.versions {
            Some(asked) => asked.highest < asked.highest_before_survey,
            None => !self.shown_writes().includes(&self.shown_before_survey),
        }
    }

    /// The members that, according to the survey, hold hints for the key's partition, and those that any get asks. The
    /// survey may not have heard a holder, and if R homes answer after all, no proof notices that (rule Q3).
    pub(super) fn surveyed_holders(&self, step: &CoordinatorStep<'_>) -> HintHolders {
        let partition = self.place.partition;
        let holds = |node: &NodeId| self.survey.iter().any(|survey| survey.holds_hints(*node, partition));
        let members = step.layout().members().iter().map(|member| member.id);
        let holders = members.filter(|node| self.tally.get(*node).is_none() && step.is_up(*node));
        HintHolders::beside(step, &self.settings, partition, holders.filter(holds).collect())
    }

    /// The error with which the get fails if its merged record may be outdated. A client that believes a wrong *not
    /// found* would create the object anew or delete its other copies.
    pub(super) fn unproven_fault(&self, step: &CoordinatorStep<'_>) -> Option<ReadFault> {
        invariant!(
            step,
            self.tally.is_met_by_homes() || self.survey.is_some(),
            "rule Q6: fewer than R homes answer only after a survey"
        );
        invariant!(
            step,
            step.layout()
                .confirms_quorum(&self.tally, self.place.partition, self.settings.copies()),
            "rules Q3, L4: a read is answered by R nodes for the homes of the present layout"
        );
        invariant!(
            step,
            self.tally
                .with(Vote::Yes)
                .all(|home| self.copies.iter().any(|(node, _)| *node == home)),
            "rule Q3: a home counts only with its record, or with its word that it has none"
        );
        let is_found = self.copies.iter().any(|(_, record)| record.is_some());
        let is_home_missing = !self.tally.has_home_with(Vote::Yes) || self.tally.count(Vote::Down) > 0;
        if !is_found && is_home_missing && matches!(self.refusal, Some(Refusal::Damaged)) {
            return Some(ReadFault::Damaged);
        }
        // A node may refuse to read its hints of a bucket that it does not know yet, and soon will (rule B8).
        if self.holders.unheard().contains(&step.me()) && step.buckets().known_n(self.place.bucket).is_none() {
            return Some(self.unreachable_fault());
        }
        let survey = self.survey.as_ref()?;
        if self.has_lost_shown_write() {
            return Some(self.unreachable_fault());
        }
        if self.is_written_on_this_side(step, survey) && !survey.may_hide_writes() {
            return None;
        }
        // Fail the get if one home stands in for another: then nobody stored hints, so missed writes left no trace.
        if (self.tally.stand_ins(Vote::Yes)).any(|(_, node)| self.tally.homes().any(|home| home == node)) {
            return Some(self.unreachable_fault());
        }
        let mut heard: Vec<NodeId> = self.tally.with(Vote::Yes).collect();
        // This node reads its own hints even if it has refused the survey, because it may have lost some. That proves nothing.
        let has_testified = |node: &&NodeId| survey.holds_hints(**node, self.place.partition);
        heard.extend(self.holders.heard().iter().filter(has_testified));
        (survey.require_proof(step, &self.settings, self.place.partition, &heard)).err()
    }

    pub(super) fn unreachable_fault(&self) -> ReadFault {
        let down: Vec<NodeId> = self.tally.with(Vote::Down).collect();
        let needed = self.tally.needed() as u8;
        let reached = (self.tally.homes().len() - down.len()) as u8;
        (self.refusal).map_or(ReadFault::Unavailable { needed, reached, down }, read_fault)
    }

    /// Whether the record was written while the silent homes were away. Such a record stays readable on this side of a
    /// network partition. A hint for fewer homes is from another outage, and a majority may have replaced it since.
    fn is_written_on_this_side(&self, step: &CoordinatorStep<'_>, survey: &HintSurvey) -> bool {
        let (layout, partition, n) = (step.layout(), self.place.partition, self.settings.copies());
        let homes = Vec::from_iter(layout.old_homes(partition, n));
        let owed_by = |node: NodeId, record: &Record| {
            // If a member has not answered the survey, its record may be a former home's row instead of a hint.
            let testimony = survey.testimony_of(node)?;
            // When seeking the current version, trust the report: even a former home answers from its hints only.
            let is_hint =
                self.versions.is_some() || !testimony.hinted.is_empty() && record.context().includes(&testimony.hinted);
            is_hint.then_some(&testimony.owed)
        };
        let others = self.copies.iter().filter(|(node, _)| !homes.contains(node));
        let owed = Vec::from_iter(
            others
                .filter_map(|(node, record)| owed_by(*node, record.as_ref()?))
                .flatten(),
        );
        let is_uncovered = |home: &&NodeId| self.tally.get(**home) != Some(Vote::Yes) && !owed.contains(home);
        !owed.is_empty() && homes.iter().filter(is_uncovered).count() < majority(homes.len())
    }
}
