//! How long a get that has R answers waits for further members (rule Q3).

use crate::coordinators::CoordinatorStep;
use crate::coordinators::get::{GetOp, OwnRead, hedge_us};
use crate::coordinators::hint_holders::{absent_stand_ins, holders_deadline_us, likely_holders};
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::ids::NodeId;
use crate::types::quorum::Vote;
use crate::wire::operation::Progress;
use crate::wire::request::{Answer, ReadFault};

impl GetOp {
    /// Whether a get that has its quorum still waits for members that may have a newer write. It waits as long as for a
    /// slow home, and longer if so many members are silent that they could hold all copies of a write.
    pub(super) fn waits_for_holders(&self, step: &CoordinatorStep<'_>) -> bool {
        let homes = || self.tally.with(Vote::Asked).filter(|_| self.asks_all_homes);
        let own_hint = (self.loading == Some(OwnRead::Hint)).then(|| step.me());
        let awaited = || homes().chain(self.holders.asked().iter().copied()).chain(own_hint);
        let waited_us = step.now().mono_us.saturating_sub(self.asked_us);
        if self.asks_all_homes
            && awaited().any(|node| !step.membership().is_long_silent(step.now(), node))
            && awaited().count() + self.unavailable_count(step) >= self.settings.w.into()
        {
            return step.layouts().is_behind()
                || step.now().mono_us < holders_deadline_us(self.asked_us, self.deadline_us);
        }
        // This node's own copy and the other hint holders already had their time before the homes were queried.
        let is_prompt = |home| home != step.me() && !step.is_unresponsive(home);
        (own_hint.is_some() || homes().any(is_prompt)) && waited_us < hedge_us(step)
    }

    /// Whether a home has returned since the get chose whom to ask. Its reply may count although it has missed a write,
    /// so the likely stand-ins must be asked as well. A survey has found all holders of hints already.
    pub(super) fn has_missed_a_return(&self, step: &CoordinatorStep<'_>) -> bool {
        self.survey.is_none()
            && !self.asks_likely_stand_ins
            && self.has_stand_in(step, &likely_holders(step, &self.settings, self.place.partition))
    }

    /// Whether any of `nodes` is no home of the key.
    pub(super) fn has_stand_in(&self, step: &CoordinatorStep<'_>, nodes: &[NodeId]) -> bool {
        let (partition, n) = (self.place.partition, self.settings.copies());
        nodes.iter().any(|node| !step.layout().is_home(*node, partition, n))
    }

    /// Fails the get if a stand-in has sent its hint in an expired reply. That stand-in's clock is far behind, so it
    /// may hold writes that the homes have dropped as expired, and the get must not just ignore it.
    pub(super) fn fail_for_expired_hint(&self, step: &mut CoordinatorStep<'_>, from: NodeId) -> Option<Progress> {
        self.holders.asked().contains(&from).then(|| {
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

    /// How many members that may have a newer write will not answer.
    fn unavailable_count(&self, step: &CoordinatorStep<'_>) -> usize {
        let stand_ins = absent_stand_ins(step, &self.settings, self.place.partition) + self.holders.refused_count(step);
        let own = usize::from(self.lacks_own_hint);
        self.tally.count(Vote::Down) + self.tally.count(Vote::No) + stand_ins + own
    }
}
