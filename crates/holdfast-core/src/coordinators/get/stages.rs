//! The two stages of a get, and how long it waits in each (rule Q3).
//!
//! A handoff moves a write from a stand-in to a home. If the home answered before it and the stand-in afterwards,
//! neither would show the write. So a get asks the holders of hints first, and then the homes. If a holder answers
//! after the homes were asked, the second stage begins again. That happens at most once for each holder.

use alloc::vec::Vec;

use crate::coordinators::CoordinatorStep;
use crate::coordinators::get::{GetOp, hedge_us};
use crate::coordinators::hint_holders::{absent_stand_ins, is_worth_waiting};
use crate::coordinators::survey::HintSurvey;
use crate::replica::step::Step;
use crate::types::ids::NodeId;
use crate::types::quorum::Vote;
use crate::types::response_times::DiskWork;
use crate::wire::operation::Progress;
use crate::wire::request::{Answer, ReadFault};

/// Whose answers a get waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stage {
    Holders,
    /// The stage of the homes begins with this node's copy, because the other homes get its digest.
    OwnCopy,
    Homes,
}

impl GetOp {
    /// Begins the first stage. Usually there are no holders, and it ends at once.
    pub(super) fn ask_holders(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        (self.stage, self.asked_us) = (Stage::Holders, step.now().mono_us);
        for node in self.holders.pending() {
            self.ask(step, *node);
        }
        self.judge(step)
    }

    /// Asks the silent holders again, or goes on without them. A get in doubt waits even for a single one, because it
    /// cannot know yet whether a home will be silent too. It never gives up on a holder that its survey has found,
    /// or then on this node: it may answer from one hint alone, and the silent holder may have a newer one (rule Q6).
    pub(super) fn holders_timed_out(&mut self, step: &mut CoordinatorStep<'_>) -> Progress {
        let mut late = self.holders.pending().to_vec();
        let is_found = |survey: &HintSurvey| {
            (late.iter()).any(|node| *node == step.me() || survey.holds_hints(*node, self.place.partition))
        };
        let keeps_waiting = self.survey.as_deref().is_some_and(is_found)
            || self.is_in_doubt && is_worth_waiting(step, &late, self.asked_us, self.deadline_us);
        step.note_unanswered(&late, self.asked_us);
        if !keeps_waiting {
            self.holders.give_up(step);
            return self.read_homes(step);
        }
        self.hedges += 1;
        step.remove_queued(DiskWork::RecordRead, &mut late, self.asked_us);
        for node in late {
            self.ask(step, node);
        }
        self.next_wake(step)
    }

    /// Whether the get is in doubt, and so many members are missing that they could hold all copies of a write.
    pub(super) fn may_miss_write(&self, step: &CoordinatorStep<'_>) -> bool {
        self.is_in_doubt && {
            let missing_homes = [Vote::Asked, Vote::Down, Vote::No].map(|vote| self.tally.count(vote));
            let missing_holders =
                self.holders.silent_count() + absent_stand_ins(step, &self.settings, self.place.partition);
            missing_homes.iter().sum::<usize>() + missing_holders >= self.settings.w.into()
        }
    }

    /// Whether a get that has its quorum still waits for the other homes. It waits as long as for a slow home, and
    /// longer if it may miss a write.
    pub(super) fn waits_for_homes(&self, step: &CoordinatorStep<'_>) -> bool {
        if !self.is_in_doubt {
            return false;
        }
        let awaited = Vec::from_iter(self.tally.with(Vote::Asked));
        if self.may_miss_write(step) && is_worth_waiting(step, &awaited, self.asked_us, self.deadline_us) {
            return true;
        }
        // This node's own copy already had its time before the other homes were asked.
        let is_prompt = |home: &NodeId| *home != step.me() && !step.is_unresponsive(*home);
        awaited.iter().any(is_prompt) && step.now().mono_us < self.asked_us + hedge_us(step)
    }

    /// Fails the get if a stand-in has sent its hint in an expired reply. That stand-in's clock is far behind, so it
    /// may hold writes that the homes have dropped as expired, and the get must not just ignore it.
    pub(super) fn fail_for_expired_hint(&self, step: &mut CoordinatorStep<'_>, from: NodeId) -> Option<Progress> {
        self.holders.pending().contains(&from).then(|| {
            let (needed, answered) = (self.tally.needed() as u8, self.tally.count(Vote::Yes) as u8);
            self.origin.answer(
                step,
                Answer::ReadFailed(ReadFault::TimedOut {
                    needed: needed.max(answered + 1),
                    answered,
                }),
            );
            Progress::Done
        })
    }
}
