//! A home delays a strict read, as in the core's `coordinators/round/strict_read.rs` (rule C5).
//!
//! A read must return at least what any home had committed when it began, because an earlier read
//! may have returned that. It merges a majority, so only stale answers need to be followed.

use super::state::{Health, ReadStage};
use super::{RoundsFault, RoundsModel, RoundsState, RoundsStep, Successors};

impl RoundsModel {
    pub(super) fn read(&self, state: &RoundsState, at: usize, next: &mut Successors) {
        let home = &state.homes[at];
        let tick_min = match state.observed.read_tick_min {
            0 => state.observed.visible_tick,
            begun_at => begun_at,
        };
        if !self.scope.reads || home.health == Health::Filling || home.rows.record.tick() >= tick_min {
            return;
        }
        if home.rows.has_lost_proposal && !self.is_planted(RoundsFault::ReadIgnoresLostCommit) {
            return;
        }
        let register = &home.rows.register;
        let is_unfinished = register.unfinished.is_some() && !self.is_planted(RoundsFault::ReadIgnoresProposals);
        let lacks_commit = home.rows.lacks_commit() && !self.is_planted(RoundsFault::WaitEndsByBallotAlone);
        let mut after = *state;
        after.observed.read_tick_min = tick_min;
        after.homes[at].read = match home.read {
            ReadStage::NotAsked if is_unfinished => ReadStage::Waits(register.accepted),
            ReadStage::Waits(ballot) if is_unfinished && (register.committed < ballot || lacks_commit) => return,
            _ => ReadStage::AnsweredStale,
        };
        next.push((RoundsStep::Read { home: home.name() }, after));
    }
}
