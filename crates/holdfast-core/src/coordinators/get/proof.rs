//! A get that cannot reach R homes (rule Q6). It surveys all members, reads the holders of hints and then the homes,
//! and fails unless its answer is known to be current.

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::coordinators::CoordinatorStep;
use crate::coordinators::get::GetOp;
use crate::coordinators::hint_holders::HintHolders;
use crate::coordinators::roll_call::storing_members;
use crate::coordinators::survey::HintSurveyOp;
use crate::replica::step::Step;
use crate::types::ids::NodeId;
use crate::types::invariant::invariant;
use crate::types::planted::Planted;
use crate::types::quorum::{Vote, majority};
use crate::wire::message::Refusal;
use crate::wire::operation::Progress;
use crate::wire::request::{Get, ReadFault};

impl GetOp {
    pub(super) fn needs_survey(&self, step: &CoordinatorStep<'_>) -> bool {
        self.survey.is_none() && !self.tally.is_met_by_homes() && !step.is_planted(Planted::OutdatedHomeBelieved)
    }

    /// Ends this get, which starts again after the survey.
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
        HintSurveyOp::spawn(
            step,
            &self.settings,
            alloc::vec![self.place.partition],
            self.deadline_us,
            Box::new(move |survey| {
                next.survey = Some(Box::new(survey));
                next
            }),
        );
        Progress::Done
    }

    /// Asks the holders of hints that the survey has found.
    pub(super) fn ask_surveyed_holders(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        let partition = self.place.partition;
        let holds = |node: &NodeId| self.survey.iter().any(|survey| survey.holds_hints(*node, partition));
        let holders = storing_members(step).filter(|node| self.tally.get(*node).is_none() && step.is_up(*node));
        self.holders = HintHolders::asking(holders.filter(holds).collect());
        self.defers_homes = true;
        self.ask_holders(step);
        self.judge(step)
    }

    /// The error to answer if the merged record may be outdated. A client that believes a wrong *not found* creates the
    /// object anew or deletes its other copies.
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
        let survey = self.survey.as_ref()?;
        let mut heard: Vec<NodeId> = self.tally.with(Vote::Yes).collect();
        // What was written while the silent homes were away stays readable on this side of a partition. A hint for
        // fewer homes is from another outage, and a majority may have replaced it since.
        let holders = || {
            self.copies
                .iter()
                .filter(|(node, record)| record.is_some() && !heard.contains(node))
        };
        let homes = Vec::from_iter(step.layout().old_homes(self.place.partition, self.settings.copies()));
        let is_covered =
            |home: &NodeId| heard.contains(home) || holders().any(|(node, _)| survey.may_owe(*node, *home));
        if holders().next().is_some() && homes.iter().filter(|home| !is_covered(home)).count() < majority(homes.len()) {
            return None;
        }
        heard.extend(self.holders.heard());
        (survey.require_proof(step, &self.settings, self.place.partition, &heard)).err()
    }
}
