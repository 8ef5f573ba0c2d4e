//! Keeps a get from missing a write that a handoff moves from a stand-in to a home while the get runs (rule Q3).
//!
//! A home may answer before the handoff, and the stand-in after it has removed its hint. So the homes' replies count only
//! if they were requested after the last reply of a hint holder. A get asks the holders first. If one of them answers
//! only after its timeout, the get reads the homes again.

use crate::coordinators::CoordinatorStep;
use crate::coordinators::get::{GetOp, OwnRead};
use crate::coordinators::half::read_tally;
use crate::replica::step::Step;
use crate::stand_ins::StandIns;
use crate::types::quorum::Vote;
use crate::wire::operation::Progress;

impl GetOp {
    /// Queries the hint holders, and defers the homes until they have answered. Usually there are no holders.
    pub(super) fn ask_holders_first(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        (self.defers_homes, self.asked_us) = (true, step.now().mono_us);
        self.ask_holders(step);
        self.judge(step)
    }

    /// Continues with the homes although a hint holder is silent, unless the get needs that holder for a proof (rule Q6).
    pub(super) fn holders_timed_out(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        if self.survey.is_some() {
            self.hedges += 1;
            self.ask_holders(step);
            return self.next_wake(step);
        }
        step.note_unanswered(self.holders.asked(), self.asked_us);
        self.read_own_hint_and_homes(step)
    }

    /// Whether a handoff may have passed unseen. A get without R homes needs no second read, because its survey of hints
    /// has made it wait for the holders first (rule Q6).
    pub(super) fn must_reread_homes(&self) -> bool {
        self.has_late_holder && self.tally.is_met_by_homes()
    }

    /// Keeps the hint holders' replies, and queries the homes again. Holders that are still silent are queried again too.
    pub(super) fn reread_homes(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        (self.id, self.own, self.own_digest) = (step.new_op(), None, None);
        (self.begun_us, self.asks_others, self.has_late_holder) = (step.now().mono_us, false, false);
        self.tally = read_tally(step, self.place.partition, &self.settings);
        self.stand_ins = StandIns::default();
        self.copies.retain(|(node, _)| self.tally.get(*node).is_none());
        if let Some(asked) = &mut self.versions {
            asked.answers.retain(|(node, _)| self.tally.get(*node).is_none());
        }
        let Some(unfinished) = self.loading.take() else {
            return self.read_homes(step);
        };
        // This node's disk has already timed out in this get, so other nodes are queried without waiting for it again.
        self.load_own(step, unfinished);
        if unfinished == OwnRead::Copy {
            self.tally.set(step.me(), Vote::Asked);
            self.ask_needed(step, 1);
        }
        self.ask_others(step)
    }
}
