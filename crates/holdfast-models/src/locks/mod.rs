//! One version in a bucket with object lock, from its put until its removal is forgotten (rules V8, V10).
//!
//! The put has reached one of three homes, or only a stand-in. Rounds lock the version, remove it, or
//! write to another version of the key. A node with old settings deletes it without a round. One
//! home's clock is far ahead. Every message arrives late, many times or never.
//!
//! **Weak**: the two promises of a round are one step, and so are a comparison and the questions of a
//! collection. There is one kind of lock, a retention that only grows. No disk is lost.

mod rules;
mod state;

pub use crate::locks::rules::{Ask, LocksFault};
use crate::locks::rules::{PUT_UNTIL, Rules};
pub use crate::locks::state::LocksState;
use crate::locks::state::{HOMES, PlainDelete, ROUNDS_MAX, VersionRecord};
use crate::search::Model;

pub const LOCK_HOLDS: &str = "a version stays, with its retention, until that has ended";
pub const DELETE_REFUSED: &str = "no majority confirms a plain delete of a version that a majority has locked";
pub const STAYS_REMOVED: &str = "a version that a round has removed, or whose removal is collected, never returns";
pub const HAS_BODY: &str = "a version that a home holds has its body";
pub const ONLY_REMOVALS_GO: &str = "only removals are collected";

pub const LOCK_REFUSES: &str = "a round refused to remove a locked version";
pub const LOCK_BEATS_DELETE: &str = "a locked value replaced a plain removal";
pub const PASSED_ON: &str = "a round for another version passed the record on";
pub const FORGOTTEN: &str = "the last home erased a removal by a round";

/// What the put has written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PutKind {
    Plain,
    Locked,
    Marker,
}

/// What may happen in a run.
#[derive(Clone, Copy, Debug)]
pub struct LocksScope {
    pub put: PutKind,
    /// For each of at most three rounds, what it may be asked.
    pub rounds: &'static [&'static [Ask]],
    /// The put is still under way at the start. Otherwise all homes hold it.
    pub slow_put: bool,
    pub plain_delete: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct Locks {
    pub scope: LocksScope,
    pub planted: Option<LocksFault>,
}

/// One atomic step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LocksStep {
    DeliverPut(usize),
    HandOff(usize),
    Compare { from: usize, to: usize },
    BeginDelete,
    DeliverDelete(usize),
    Propose { ask: Ask, by: [usize; 2] },
    Accept { ballot: u8, at: usize },
    Commit { ballot: u8, at: usize },
    RetentionOfPutEnds,
    MessagesExpire,
    FinishRounds,
    FreeBody,
    Collect,
    Erase(usize),
}

impl Locks {
    const fn put(&self) -> VersionRecord {
        match self.scope.put {
            PutKind::Plain | PutKind::Marker => VersionRecord::Value,
            PutKind::Locked => VersionRecord::Locked {
                amendment: 0,
                until: PUT_UNTIL,
            },
        }
    }

    /// The state after a step, if the step is possible.
    fn after(&self, state: &LocksState, step: LocksStep) -> Option<LocksState> {
        let (rules, mut next) = (Rules(self.planted), state.clone());
        match step {
            LocksStep::DeliverPut(home) if state.is_put_sent => rules.store(&mut next.homes[home], self.put()),
            LocksStep::HandOff(home) => rules.store(&mut next.homes[home], std::mem::take(&mut next.hint)),
            LocksStep::Compare { from, to } => rules.store(&mut next.homes[to], state.homes[from].record),
            LocksStep::BeginDelete if self.scope.plain_delete && state.delete == PlainDelete::NotBegun => {
                let is_late = state.records().filter(|record| record.is_locked()).count() > HOMES / 2;
                next.delete = if is_late {
                    PlainDelete::SentLate(0)
                } else {
                    PlainDelete::Sent
                };
            }
            LocksStep::DeliverDelete(home) if matches!(state.delete, PlainDelete::Sent | PlainDelete::SentLate(_)) => {
                rules.deliver_delete(&mut next, home);
            }
            LocksStep::Propose { ask, by } => rules.propose(&mut next, ask, by, self.put()),
            LocksStep::Accept { ballot, at } => rules.accept(&mut next, ballot, at)?,
            LocksStep::Commit { ballot, at } => rules.commit(&mut next, ballot, at)?,
            LocksStep::RetentionOfPutEnds if self.scope.put == PutKind::Locked => next.now = PUT_UNTIL,
            LocksStep::MessagesExpire => {
                (next.is_put_sent, next.rounds) = (false, [None; ROUNDS_MAX]);
                if state.delete != PlainDelete::NotBegun {
                    next.delete = PlainDelete::Over;
                }
            }
            LocksStep::FinishRounds if !state.has_messages() => rules.finish(&mut next),
            LocksStep::FreeBody if rules.is_body_garbage(state) => next.is_body_freed = true,
            LocksStep::Collect => next.collected = Some(rules.collectable(state, self.scope.put == PutKind::Marker)?),
            LocksStep::Erase(home) if state.collected == Some(state.homes[home].record) => {
                next.homes[home].record = VersionRecord::Absent;
            }
            _ => return None,
        }
        (next != *state).then_some(next)
    }
}

impl Model for Locks {
    type State = LocksState;
    type Step = LocksStep;

    fn initial_states(&self) -> Vec<LocksState> {
        let empty = LocksState {
            is_put_sent: self.scope.slow_put,
            promised_until: self.put().lock().1,
            ..LocksState::default()
        };
        let on_homes = |homes: &[usize]| {
            let mut state = empty.clone();
            homes.iter().for_each(|home| state.homes[*home].record = self.put());
            state
        };
        if !self.scope.slow_put {
            return vec![on_homes(&[0, 1, 2])];
        }
        let on_stand_in = LocksState {
            hint: self.put(),
            ..empty.clone()
        };
        vec![on_homes(&[0]), on_homes(&[1]), on_stand_in]
    }

    fn steps(&self, state: &LocksState, next: &mut Vec<(LocksStep, LocksState)>) {
        use LocksStep::{
            Accept, BeginDelete, Collect, Commit, Compare, DeliverDelete, DeliverPut, Erase, FinishRounds, FreeBody,
            HandOff, MessagesExpire, Propose, RetentionOfPutEnds,
        };
        let mut take = |step| next.extend(self.after(state, step).map(|after| (step, after)));
        [BeginDelete, RetentionOfPutEnds, MessagesExpire]
            .into_iter()
            .for_each(&mut take);
        [FinishRounds, FreeBody, Collect].into_iter().for_each(&mut take);
        let asks = self.scope.rounds.get(usize::from(state.rounds_begun));
        for at in 0..HOMES {
            let by = [(at + 1) % HOMES, (at + 2) % HOMES];
            [DeliverPut(at), HandOff(at), DeliverDelete(at), Erase(at)]
                .into_iter()
                .for_each(&mut take);
            by.into_iter().for_each(|from| take(Compare { from, to: at }));
            for ask in asks.copied().unwrap_or_default() {
                take(Propose { ask: *ask, by });
            }
            for ballot in 1..=state.rounds_begun {
                take(Accept { ballot, at });
                take(Commit { ballot, at });
            }
        }
    }

    fn broken_promise(&self, state: &LocksState) -> Option<&'static str> {
        let mut copies = state.records().chain(state.unfinished()).chain([state.hint]);
        let is_kept = copies.any(|copy| copy.lock().1 >= state.promised_until)
            && !state.is_removal_confirmed
            && !state.records().any(|record| record == VersionRecord::RoundRemoval);
        let is_held = state.records().any(VersionRecord::is_version);
        let broken = [
            (state.promised_until > state.now && !is_kept, LOCK_HOLDS),
            (
                matches!(state.delete, PlainDelete::SentLate(confirmed) if confirmed.count_ones() > 1 && is_held),
                DELETE_REFUSED,
            ),
            (state.collected.is_some_and(VersionRecord::is_version), ONLY_REMOVALS_GO),
            (
                state.is_found_again || state.collected.is_some() && is_held,
                STAYS_REMOVED,
            ),
            (state.is_body_freed && is_held, HAS_BODY),
        ];
        broken.into_iter().find_map(|(is, promise)| is.then_some(promise))
    }

    fn situations(&self) -> &'static [&'static str] {
        &[LOCK_REFUSES, LOCK_BEATS_DELETE, PASSED_ON, FORGOTTEN]
    }

    fn situations_met(&self, before: &LocksState, step: &LocksStep, after: &LocksState) -> u32 {
        let proposed = |asked: Ask| match step {
            LocksStep::Propose { ask, .. } if *ask == asked => after.rounds[usize::from(before.rounds_begun)]?.proposal,
            _ => None,
        };
        let mut changes = before.records().zip(after.records());
        let met = [
            proposed(Ask::Remove).is_some_and(VersionRecord::is_locked),
            changes.any(|(old, new)| old == VersionRecord::PlainRemoval && new.is_locked()),
            proposed(Ask::Other).is_some(),
            after.collected == Some(VersionRecord::RoundRemoval)
                && after.records().all(|record| record == VersionRecord::Absent),
        ];
        met.into_iter().rev().fold(0, |bits, is| bits << 1 | u32::from(is))
    }

    /// All homes hold the same version, or nothing of it is left.
    fn is_converged(&self, state: &LocksState) -> bool {
        let record = state.homes[0].record;
        state.records().all(|other| other == record)
            && (record.is_version() || record == VersionRecord::Absent && state.is_body_freed)
            && state.hint == VersionRecord::Absent
            && !state.has_messages()
            && !state.has_unfinished_round()
    }

    fn is_reliable(&self, step: &LocksStep) -> bool {
        use LocksStep::{Collect, Compare, Erase, FinishRounds, FreeBody, HandOff, MessagesExpire};
        matches!(
            step,
            HandOff(_) | Compare { .. } | MessagesExpire | FinishRounds | FreeBody | Collect | Erase(_)
        )
    }
}
