//! The collector: asks all homes, waits for a grace period without hints, and has the tombstone
//! removed. It may stop at any moment.

use super::state::BarrierState;
use super::{BarrierStep, GcBarrier, is_tombstone};
use crate::record::WriteSet;

/// A tombstone as its digest.
type Tombstone = (WriteSet, WriteSet);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug)]
pub enum CollectorStage {
    #[default]
    Idle,
    /// Asks each home whether it holds exactly this tombstone, synced.
    Asks,
    GracePeriod,
    Removes,
}

/// One collection of one tombstone.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug)]
pub struct Collector {
    pub stage: CollectorStage,
    pub tombstone: Tombstone,
    /// Homes that confirmed this stage.
    pub confirmed: u8,
}

/// Tombstones that a collector asked the homes to remove. Each request may arrive at any time, at
/// any home, any number of times.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug)]
pub struct LateRemovals([Option<Tombstone>; 2]);

impl LateRemovals {
    fn add(&mut self, tombstone: Tombstone) {
        let is_free = |cell: &&mut Option<Tombstone>| cell.is_none_or(|held| held == tombstone);
        let cell = self.0.iter_mut().find(is_free);
        *cell.expect("a script deletes at most twice") = Some(tombstone);
    }
}

impl GcBarrier {
    pub(super) fn collect(&self, state: &BarrierState, next: &mut Vec<(BarrierStep, BarrierState)>) {
        for collector in 0..self.scope.collectors {
            self.ask(state, collector, next);
            self.wait(state, collector, next);
            self.remove(state, collector, next);
            if state.collectors[usize::from(collector)].stage != CollectorStage::Idle {
                let mut after = *state;
                self.stop(&mut after, collector);
                next.push((BarrierStep::CollectorStops { collector }, after));
            }
        }
        for tombstone in state.late_removals.0.iter().flatten() {
            for home in 0..self.scope.homes {
                let mut after = *state;
                if self.remove_at(&mut after, home, *tombstone) && after != *state {
                    next.push((BarrierStep::LateRemoval { home }, after));
                }
            }
        }
    }

    fn stop(&self, state: &mut BarrierState, collector: u8) {
        state.collectors[usize::from(collector)] = Collector::default();
        state.forget_grace_period(collector);
    }

    fn all_homes(&self) -> u8 {
        (1 << self.scope.homes) - 1
    }

    fn ask(&self, state: &BarrierState, collector: u8, next: &mut Vec<(BarrierStep, BarrierState)>) {
        let run = state.collectors[usize::from(collector)];
        if run.stage > CollectorStage::Asks {
            return;
        }
        for home in (0..self.scope.homes).filter(|home| run.confirmed & 1 << home == 0) {
            let copy = state.copies[usize::from(home)];
            let (confirms, tombstone) = match run.stage {
                CollectorStage::Idle => (is_tombstone(&state.history, copy), copy.digest()),
                _ => {
                    let counts_as_one = copy.is_none() && !self.rules.absence_is_a_no;
                    (copy.digest() == run.tombstone || counts_as_one, run.tombstone)
                }
            };
            if confirms {
                let mut after = *state;
                if self.rules.confirms_synced {
                    after.unsynced[usize::from(home)] = None;
                }
                after.collectors[usize::from(collector)] = Collector {
                    stage: CollectorStage::Asks,
                    tombstone,
                    confirmed: run.confirmed | 1 << home,
                };
                next.push((BarrierStep::Ask { collector, home }, after));
            }
        }
    }

    /// Whether no member holds a hint, as far as the rules let the collector know.
    fn finds_no_hints(&self, state: &BarrierState) -> bool {
        if state.away {
            return !self.rules.away_waited_for;
        }
        !self.rules.hints_asked || state.copies[usize::from(self.stand_in())].is_none()
    }

    fn wait(&self, state: &BarrierState, collector: u8, next: &mut Vec<(BarrierStep, BarrierState)>) {
        let run = state.collectors[usize::from(collector)];
        let asked = if self.rules.all_homes_asked {
            run.confirmed == self.all_homes()
        } else {
            run.confirmed != 0
        };
        let begins = run.stage == CollectorStage::Asks && asked;
        let ends = run.stage == CollectorStage::GracePeriod && self.finds_no_hints(state);
        if ends || begins && !self.rules.grace_period {
            let mut after = *state;
            self.begin_removal(&mut after, collector);
            next.push((BarrierStep::EndGracePeriod { collector }, after));
        } else if begins && self.finds_no_hints(state) {
            let mut after = *state;
            let run = &mut after.collectors[usize::from(collector)];
            run.stage = CollectorStage::GracePeriod;
            run.confirmed = 0;
            for message in after.messages.iter_mut() {
                message.leftover |= 1 << collector;
            }
            next.push((BarrierStep::BeginGracePeriod { collector }, after));
        }
    }

    /// The stand-in reports a hint within a grace period at its end, so the collector may as well
    /// stop now.
    pub(super) fn stand_in_got_a_hint(&self, state: &mut BarrierState) {
        for collector in 0..self.scope.collectors {
            let waits = state.collectors[usize::from(collector)].stage == CollectorStage::GracePeriod;
            if waits && self.rules.past_hints_asked && self.rules.hints_asked {
                self.stop(state, collector);
            }
        }
    }

    fn begin_removal(&self, state: &mut BarrierState, collector: u8) {
        if self.rules.messages_expire {
            state.messages.retain(|message| message.leftover & 1 << collector == 0);
        }
        state.forget_grace_period(collector);
        let run = &mut state.collectors[usize::from(collector)];
        run.stage = CollectorStage::Removes;
        run.confirmed = 0;
        state.late_removals.add(run.tombstone);
    }

    fn remove(&self, state: &BarrierState, collector: u8, next: &mut Vec<(BarrierStep, BarrierState)>) {
        let run = state.collectors[usize::from(collector)];
        if run.stage != CollectorStage::Removes {
            return;
        }
        for home in (0..self.scope.homes).filter(|home| run.confirmed & 1 << home == 0) {
            let mut after = *state;
            if !self.remove_at(&mut after, home, run.tombstone) {
                continue;
            }
            let confirmed = &mut after.collectors[usize::from(collector)].confirmed;
            *confirmed |= 1 << home;
            if *confirmed == self.all_homes() {
                self.stop(&mut after, collector);
            }
            next.push((BarrierStep::Remove { collector, home }, after));
        }
    }

    /// A home removes its copy if that is still exactly the tombstone. Returns whether it confirms
    /// that it has none.
    fn remove_at(&self, state: &mut BarrierState, home: u8, tombstone: Tombstone) -> bool {
        let copy = state.copies[usize::from(home)];
        if copy.is_none() {
            return true;
        }
        if copy.digest() != tombstone {
            return false;
        }
        if self.rules.ticks_kept {
            let bound = &mut state.tick_bounds[usize::from(home)];
            *bound = (*bound).max(state.history.tick_max(copy.context));
        }
        let deletions = state
            .history
            .all()
            .filter(|(number, _)| copy.versions & 1 << number != 0);
        let replaced = deletions.fold(0, |set, (_, write)| set | write.replaced);
        let held = state.copies.iter().fold(0, |set, copy| set | copy.versions);
        let in_flight = state
            .messages
            .iter()
            .fold(0, |set, message| set | message.record.versions);
        state.removed_too_early |= (held | in_flight) & replaced != 0;
        state.forgotten |= copy.versions;
        state.drop_copy(home);
        true
    }
}
