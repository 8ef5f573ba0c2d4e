//! One replaced body, which a home frees while members are absent (rule X1).
//!
//! Two siblings name the body: the one that the collector has dropped, and a *twin* from a retry, a second fan-out
//! or another completion. The twin may lie only on an absent member, and must not return without its body.
//! There are three homes and a stand-in, and R is 2. Members leave and return at any step, and any number of writes
//! replace either sibling anywhere. The model frees as early as the rule allows, and deletes on all members at once.
//!
//! A round that locks or finds a version writes no twin here, because that twin could never be shown. A version counts
//! as replaced only by a removal, and in a lock bucket only by a round's. That beats any later lock or found flag, and
//! its ballot supersedes earlier proposals (rule V2, [`crate::locks`]).
//!
//! **Weak**: messages and comparisons are single steps, and so is the collector's stretch, which must outlast the
//! writes that are under way ([`crate::gc_barrier`] has both of its ends). An upload's row travels with the record,
//! and all completions write one record, whose context stands for the fingerprint of a key's versions. The homes never change, so there are no former rows. Reads that reach
//! fewer than R homes are promised nothing. Everybody knows at once who holds hints, and a recent proposal spoils a
//! comparison as a stale one does.

mod rules;
mod state;

pub use crate::absence::rules::AbsenceFault;
pub use crate::absence::state::AbsenceState;
use crate::absence::state::{
    ALL_HOMES, BodyRecord, COLLECTOR, EVERYBODY, HOMES, MEMBERS, NOTED, Pending, STAND_IN, TWIN, bit, members_of,
};
use crate::search::Model;

pub const HAS_BODY: &str = "no read of R homes and the hints shows a sibling whose body was deleted";

pub const FREED_OLD: &str = "an old body was freed while an absent member named it";
pub const FREED_NEW: &str = "a new body was freed without a comparison";
pub const FREED_TWIN: &str = "a body was freed while an absent member held the twin";
pub const FREED_AFTER_LOSS: &str = "a body was freed during an absence, after a disk was lost";

/// Where the twin comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TwinSource {
    /// A plain put is retried, or makes a second fan-out, within its commit span (rules D4, D7).
    Retry,
    /// An upload is completed once more, at any time.
    Completion,
}

/// What may happen in a run.
#[derive(Clone, Copy, Debug)]
pub struct AbsenceScope {
    pub source: TwinSource,
    /// The members that may leave, as bits. The homes are 0 to 2, the collector first, and the stand-in is 3.
    pub leavers: u8,
    pub absent_max: u32,
    /// How many absent members the budget covers. They are fewer than W, so they begin no write (rule Q1). A budget of
    /// 2 beside a `w` of 2 stands for a larger cluster, because three homes with a W of 3 free nothing without one.
    pub budget: u32,
    pub w: u32,
    /// The members that may coordinate a write of the body.
    pub writers: u8,
    /// The members that may coordinate a replacing write.
    pub replacers: u8,
    pub hints: bool,
    pub proposals: bool,
    /// The members of which one may lose its disk.
    pub losers: u8,
}

impl AbsenceScope {
    /// One home comes and goes, and nothing else fails.
    pub const fn of(source: TwinSource) -> Self {
        Self {
            source,
            leavers: 0b100,
            absent_max: 1,
            budget: 1,
            w: 2,
            writers: EVERYBODY,
            replacers: EVERYBODY,
            hints: true,
            proposals: true,
            losers: 0,
        }
    }

    /// Any two of these members may be absent together.
    pub const fn two_of(self, leavers: u8) -> Self {
        Self {
            leavers,
            absent_max: 2,
            ..self
        }
    }

    pub const fn without_hints(self) -> Self {
        Self { hints: false, ..self }
    }

    pub const fn losing_a_disk(self) -> Self {
        Self {
            losers: EVERYBODY,
            ..self
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Absence {
    pub scope: AbsenceScope,
    pub planted: &'static [AbsenceFault],
}

/// One atomic step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AbsenceStep {
    Leave(usize),
    Return(usize),
    WriteNoted(usize),
    Read { by: usize, at: usize },
    WriteTwin(usize),
    AcceptTwin(usize),
    FinishRound(usize),
    Replace { sibling: u8, at: usize },
    Send { from: usize, to: usize },
    Compare { home: usize, with: usize },
    SpanOfSiblingPasses,
    SpanOfWritePasses,
    LoseDisk(usize),
    Refill { from: u8 },
    Free,
}

impl Absence {
    /// The steps that bring a sibling into a record, or take one out.
    fn write(&self, state: &mut AbsenceState, step: AbsenceStep, at: usize) -> Option<()> {
        (state.refilling & bit(at) == 0 && (at < HOMES || self.scope.hints)).then_some(())?;
        let is_writer = state.pending.writers & self.scope.writers & bit(at) != 0;
        let has_quorum = at < HOMES && state.homes_beside(at).count_ones() >= 2;
        let may_begin = if self.scope.source == TwinSource::Retry {
            is_writer
        } else {
            has_quorum
        };
        let (is_first, is_twin_due) = (state.written & NOTED == 0, is_writer && state.written & TWIN == 0);
        let member = &mut state.members[at];
        match step {
            AbsenceStep::WriteNoted(_) if is_first && may_begin => member.record.context |= NOTED,
            AbsenceStep::WriteTwin(_) if is_twin_due => member.record.context |= TWIN,
            AbsenceStep::AcceptTwin(_) if is_twin_due && at < HOMES && self.scope.proposals => {
                member.has_proposal = true;
            }
            AbsenceStep::FinishRound(_) if member.has_proposal && has_quorum => {
                (member.has_proposal, member.record.context) = (false, member.record.context | TWIN);
            }
            AbsenceStep::Replace { sibling, .. }
                if member.record.live() & sibling != 0 && self.scope.replacers & bit(at) != 0 =>
            {
                member.record.replaced |= sibling;
            }
            _ => return None,
        }
        state.written |= member.record.context | if member.has_proposal { TWIN } else { 0 };
        if at == STAND_IN {
            state.owed = ALL_HOMES;
        }
        if step == AbsenceStep::WriteNoted(at) && self.has(AbsenceFault::NewBySibling) {
            state.members.iter_mut().for_each(|member| member.seen_up = 0);
            self.look_around(state);
        }
        Some(())
    }

    /// A record goes to a home, or as a hint for the homes that the sender misses (rules H1, H3).
    fn send(&self, state: &mut AbsenceState, from: usize, to: usize) -> Option<()> {
        if to == STAND_IN {
            let missing = ALL_HOMES & !state.side_of(from);
            (self.scope.hints && missing != 0 && state.members[from].record.context != 0).then_some(())?;
            state.owed |= missing;
        }
        state.copy(bit(from), bit(to));
        if from == STAND_IN {
            (state.owed & bit(to) != 0).then_some(())?;
            state.owed &= !bit(to);
            if state.owed == 0 {
                state.members[STAND_IN].record = BodyRecord::default();
            }
        }
        Some(())
    }

    /// The state after a step, if the step is possible.
    fn after(&self, state: &AbsenceState, step: AbsenceStep) -> Option<AbsenceState> {
        use AbsenceStep as Step;
        let (scope, mut next) = (self.scope, *state);
        let may_read =
            scope.source == TwinSource::Completion && state.pending.writers == 0 && state.written & TWIN == 0;
        match step {
            Step::Leave(member) if scope.leavers & bit(member) != 0 && state.away.count_ones() < scope.absent_max => {
                next.away |= bit(member);
                self.look_around(&mut next);
            }
            Step::Return(member) => {
                next.away &= !bit(member);
                self.look_around(&mut next);
            }
            Step::WriteNoted(at)
            | Step::WriteTwin(at)
            | Step::AcceptTwin(at)
            | Step::FinishRound(at)
            | Step::Replace { at, .. } => self.write(&mut next, step, at)?,
            Step::Read { by, at } if may_read && (bit(by) | bit(at)) & !state.homes_beside(by) == 0 => {
                self.read(&mut next, by, at)?;
            }
            Step::Send { from, to } => self.send(&mut next, from, to)?,
            Step::Compare { home, with } if home < HOMES => self.compare(&mut next, home, with),
            Step::SpanOfSiblingPasses if state.written & NOTED != 0 => {
                next.is_aged = true;
                if state.pending.is_early {
                    next.pending = Pending::default();
                }
            }
            Step::SpanOfWritePasses => next.pending = Pending::default(),
            // The others learn of a disk that was lost during an absence when its member returns.
            Step::LoseDisk(member) if scope.losers & state.reachable() & bit(member) != 0 && !state.is_disk_lost => {
                self.lose_disk(&mut next, member);
            }
            Step::Refill { from } if from.count_ones() + scope.w == 4 => {
                let home = members_of(state.refilling).next()?;
                (from & !state.homes_beside(home) == 0).then_some(())?;
                next.copy(from, state.refilling);
                next.refilling = 0;
            }
            Step::Free if self.may_free(state) => next.is_freed = true,
            _ => return None,
        }
        if next.is_freed {
            // From now on, only what hides no sibling is tried: absence and evidence would just multiply the states.
            (next.away, next.is_aged) = (0, true);
            for member in &mut next.members {
                (member.compared, member.seen_up) = (0, 0);
            }
        }
        (next != *state).then_some(next)
    }
}

impl Model for Absence {
    type State = AbsenceState;
    type Step = AbsenceStep;

    /// The first chunk has just been written. Whoever is away has been so for a commit span.
    fn initial_states(&self) -> Vec<AbsenceState> {
        let is_possible = |away: &u8| away & !self.scope.leavers == 0 && away.count_ones() <= self.scope.absent_max;
        let begin = |away| {
            let mut state = AbsenceState {
                away,
                ..AbsenceState::default()
            };
            if self.scope.source == TwinSource::Retry {
                (state.pending.writers, state.pending.is_early) = (state.reachable(), true);
            }
            self.look_around(&mut state);
            state
        };
        (0..EVERYBODY).filter(is_possible).map(begin).collect()
    }

    fn steps(&self, state: &AbsenceState, next: &mut Vec<(AbsenceStep, AbsenceState)>) {
        use AbsenceStep as Step;
        let mut take = |step| next.extend(self.after(state, step).map(|after| (step, after)));
        [Step::SpanOfSiblingPasses, Step::SpanOfWritePasses, Step::Free]
            .into_iter()
            .for_each(&mut take);
        (1..ALL_HOMES).for_each(|from| take(Step::Refill { from }));
        for at in 0..MEMBERS {
            let moves = [Step::Leave, Step::Return, Step::LoseDisk];
            let writes = [Step::WriteNoted, Step::WriteTwin, Step::AcceptTwin, Step::FinishRound];
            moves.into_iter().chain(writes).for_each(|step| take(step(at)));
            [NOTED, TWIN]
                .into_iter()
                .for_each(|sibling| take(Step::Replace { sibling, at }));
            for other in members_of(state.side_of(at) & !bit(at)) {
                take(Step::Read { by: other, at });
                take(Step::Send { from: at, to: other });
                take(Step::Compare { home: at, with: other });
            }
        }
    }

    fn broken_promise(&self, state: &AbsenceState) -> Option<&'static str> {
        (state.is_freed && state.is_body_shown()).then_some(HAS_BODY)
    }

    fn situations(&self) -> &'static [&'static str] {
        &[FREED_OLD, FREED_NEW, FREED_TWIN, FREED_AFTER_LOSS]
    }

    fn situations_met(&self, before: &AbsenceState, step: &AbsenceStep, _: &AbsenceState) -> u32 {
        if *step != AbsenceStep::Free || before.away == 0 {
            return 0;
        }
        let held = before.merged(before.away).live();
        let met = [
            held != 0 && members_of(before.away).all(|absent| !self.is_new(before, absent)),
            members_of(before.away).all(|absent| !self.is_old(before, absent)),
            held & TWIN != 0,
            before.is_disk_lost,
        ];
        met.into_iter().rev().fold(0, |bits, is| bits << 1 | u32::from(is))
    }

    /// The body is freed, or the collector has no reason to free it.
    fn is_converged(&self, state: &AbsenceState) -> bool {
        let record = state.members[COLLECTOR].record;
        state.is_freed || record.replaced & NOTED == 0 || record.live() != 0
    }

    fn is_reliable(&self, step: &AbsenceStep) -> bool {
        use AbsenceStep::{Compare, FinishRound, Free, Refill, Return, Send, SpanOfWritePasses};
        matches!(
            step,
            Return(_) | Send { .. } | Compare { .. } | FinishRound(_) | SpanOfWritePasses | Refill { .. } | Free
        )
    }
}
