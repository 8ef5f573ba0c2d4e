//! What clients may rely on, and the situations in which that is at risk.

use super::state::{Copied, Decisions, Home, Lineage, Observed, Phase, ReadStage};
use super::{HOMES, MAJORITY, RoundsState, RoundsStep, Write};

/// A fork is a race with two winners, or an acknowledged write that is lost.
pub const ONE_WINNER: &str = "of two chosen records, one continues the other";
pub const APPLIED_ONCE: &str = "no request is applied twice";
pub const ONE_ANSWER: &str = "a request is applied if it was acknowledged, and never if it was refused";
pub const READS_GO_ON: &str = "a strict read returns nothing older than an earlier one may have";

pub const CONTINUED: &str = "a write is chosen in another proposer's round";
pub const BURIED: &str = "a commit buries a rival proposal";
pub const RETRIED: &str = "a request that was answered is in a round again";
pub const CRASHED: &str = "a crash loses rows";
pub const REJOINED: &str = "a home votes again after copying";
pub const LATE_ACCEPT: &str = "an accept reaches a home after its register was copied";
pub const READ_WAITED: &str = "a strict read waits at a stale home";
pub(super) const SITUATIONS: [&str; 7] = [CONTINUED, BURIED, RETRIED, CRASHED, REJOINED, LATE_ACCEPT, READ_WAITED];

const WRITES: [Write; 3] = [Write::CreateP, Write::CreateQ, Write::Delete];

impl Observed {
    pub(super) fn note_chosen(&mut self, record: Lineage, answers: Decisions) {
        self.has_forked |= !record.continues(self.chosen) && !self.chosen.continues(record);
        self.chosen.merge(record);
        self.answers.merge(answers);
    }

    fn times_applied(&self, write: Write) -> usize {
        self.chosen.ancestors().filter(|record| record.is_live(write)).count()
    }
}

pub(super) fn broken(state: &RoundsState) -> Option<&'static str> {
    let observed = &state.observed;
    let is_told_wrongly = |write| observed.answers.has(write, observed.times_applied(write) == 0);
    if observed.has_forked {
        Some(ONE_WINNER)
    } else if WRITES.into_iter().any(|write| observed.times_applied(write) > 1) {
        Some(APPLIED_ONCE)
    } else if WRITES.into_iter().any(is_told_wrongly) {
        Some(ONE_ANSWER)
    } else {
        (state.count(|home| home.read == ReadStage::AnsweredStale) >= MAJORITY).then_some(READS_GO_ON)
    }
}

pub(super) fn situations_met(before: &RoundsState, step: &RoundsStep, after: &RoundsState) -> u32 {
    let bit = |situation, is_met: bool| {
        let index = SITUATIONS.iter().position(|listed| is_met && *listed == situation);
        index.map_or(0, |index| 1 << index)
    };
    let held = |name| {
        before
            .homes
            .iter()
            .find(|home| home.name() == name)
            .expect("steps name homes")
    };
    let is_answered = |write: &Write| after.observed.answers.find(*write).is_some();
    match *step {
        RoundsStep::Accept { home, ballot } => {
            let is_continued = WRITES
                .iter()
                .any(|write| after.observed.chosen.is_live(*write) && !is_answered(write));
            let is_late = held(home).copied != Copied::Nothing && held(home).rows.register.accepted < ballot;
            bit(CONTINUED, is_continued) | bit(LATE_ACCEPT, is_late)
        }
        RoundsStep::Commit { home, ballot } => match (held(home).rows.register, before.phase(ballot)) {
            (register, Phase::Chosen(chosen)) if register.accepted < ballot => bit(
                BURIED,
                register
                    .unfinished
                    .is_some_and(|rival| !chosen.record.continues(rival.record)),
            ),
            _ => 0,
        },
        RoundsStep::Propose { batch, .. } => bit(RETRIED, batch.iter().any(is_answered)),
        RoundsStep::Crash { home } => bit(CRASHED, held(home).rows != held(home).synced),
        RoundsStep::CopyReceipts { home, .. } => bit(
            REJOINED,
            !held(home).may_promise() && after.count(Home::may_promise) == HOMES,
        ),
        RoundsStep::Read { .. } => bit(
            READ_WAITED,
            after.count(|home| matches!(home.read, ReadStage::Waits(_))) > 0,
        ),
        _ => 0,
    }
}
