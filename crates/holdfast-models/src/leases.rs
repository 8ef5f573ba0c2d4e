//! The lease of the registry, and a change that is answered before it ends (rules B4, B7).
//!
//! Three members and a gateway use one row while it is changed once. The change is already chosen at
//! the start, and its coordinator may have died: so its client may be a retry that has found it
//! committed on one member only. A frozen or unreachable server is one that takes no step.
//!
//! **Weak**: a request and its reply are one step, and all clocks run at the same speed. The gateway
//! asks member 0, only that member restarts, and only member 2 is removed.

use crate::search::Model;

pub const REVOKED: &str = "no holder of a lease uses the old row once the change is answered";

pub const EARLY: &str = "the change was answered before a lease could end";
pub const WAITED: &str = "the change was answered while a member lacked it";

/// The length of a lease in ticks. Two are enough to tell the rest of a lease from a whole one.
const LEASE: u8 = 2;
const MEMBERS: usize = 3;
const GATEWAYS_NODE: usize = 0;
const RESTARTING: usize = 0;
const LEAVING: usize = 2;

/// What may happen in a run.
#[derive(Clone, Copy, Debug)]
pub struct LeasesScope {
    pub gateway: bool,
    pub restart: bool,
    pub removal: bool,
}

/// A planted fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LeasesFault {
    DigestsNotCompared,
    VouchedDuringRound,
    WholeLeasePassedOn,
    MajorityConfirms,
    ChangesNotListed,
    GatewayNotAwaited,
    RestartNotAwaited,
    LeaseOfEarlierRunTaken,
    RemovalNotAwaited,
}

#[derive(Clone, Copy, Debug)]
pub struct Leases {
    pub scope: LeasesScope,
    pub planted: Option<LeasesFault>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
struct Member {
    /// It is one of the majority that has chosen the change.
    has_accepted: bool,
    has_change: bool,
    /// Ticks that are left of its lease.
    lease: u8,
    /// Ticks until it confirms again, because it has lost track of holders.
    untracked: u8,
    has_confirmed: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Change {
    Chosen,
    /// Ticks until it is answered without confirmations, and how many members it asks.
    Waiting(u8, usize),
    Answered,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct LeasesState {
    members: [Member; MEMBERS],
    /// The members of the layout are those below this number.
    member_count: usize,
    change: Change,
    gateway_lease: u8,
    gateway_has_old_row: bool,
    /// Ticks for which the gateway's node counts it as a holder.
    gateway_tracked: u8,
    /// Ticks since the restart, up to one lease.
    uptime: Option<u8>,
}

/// One atomic step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LeasesStep {
    Tick,
    Commit(usize),
    /// Two members are a majority, with or without the one that asks.
    Vouch {
        to: usize,
        by: [usize; 2],
    },
    Share {
        to: usize,
        by: usize,
    },
    ShareWithGateway,
    Invalidate,
    BeginWait,
    Confirm(usize),
    Answer,
    /// The member loses a commit that it has not synced.
    Restart,
    Remove,
}

impl Leases {
    fn is(&self, fault: LeasesFault) -> bool {
        self.planted == Some(fault)
    }

    fn includes(&self, member: Member, other: Member) -> bool {
        member.has_change || !other.has_change || self.is(LeasesFault::DigestsNotCompared)
    }

    fn rest_of(&self, lease: u8) -> u8 {
        if self.is(LeasesFault::WholeLeasePassedOn) {
            LEASE
        } else {
            lease
        }
    }

    /// The state after a step, if the step is possible.
    fn after(&self, state: &LeasesState, step: LeasesStep) -> Option<LeasesState> {
        let (mut next, members) = (state.clone(), state.members);
        match step {
            LeasesStep::Tick => next.tick(),
            LeasesStep::Commit(member) => next.members[member].has_change = true,
            LeasesStep::Vouch { to, by } => {
                let vouches = |voucher: Member| {
                    let is_unfinished = voucher.has_accepted && !voucher.has_change;
                    (!is_unfinished || self.is(LeasesFault::VouchedDuringRound)) && self.includes(members[to], voucher)
                };
                require(by.iter().all(|voucher| vouches(members[*voucher])))?;
                next.members[to].lease = LEASE;
            }
            LeasesStep::Share { to, by } => {
                let is_of_this_run = to != RESTARTING
                    || state.uptime.is_none_or(|uptime| LEASE - members[by].lease < uptime)
                    || self.is(LeasesFault::LeaseOfEarlierRunTaken);
                require(members[by].lease > 0 && is_of_this_run && self.includes(members[to], members[by]))?;
                next.members[to].lease = members[to].lease.max(self.rest_of(members[by].lease));
            }
            LeasesStep::ShareWithGateway => {
                let node = members[GATEWAYS_NODE];
                require(self.scope.gateway && node.lease > 0)?;
                (next.gateway_lease, next.gateway_tracked) = (self.rest_of(node.lease), LEASE);
                next.gateway_has_old_row &= !node.has_change || self.is(LeasesFault::ChangesNotListed);
            }
            LeasesStep::Invalidate => {
                require(state.gateway_tracked > 0 && members[GATEWAYS_NODE].has_change)?;
                next.gateway_has_old_row = false;
            }
            LeasesStep::BeginWait => {
                require(state.change == Change::Chosen && members.iter().any(|member| member.has_change))?;
                next.change = Change::Waiting(LEASE, state.member_count);
            }
            LeasesStep::Confirm(member) => {
                require(self.may_confirm(state, member))?;
                next.members[member].has_confirmed = true;
            }
            LeasesStep::Answer => {
                let Change::Waiting(left, asked) = state.change else {
                    return None;
                };
                let needed = if self.is(LeasesFault::MajorityConfirms) {
                    2
                } else {
                    asked
                };
                require(left == 0 || members.iter().filter(|member| member.has_confirmed).count() >= needed)?;
                next.change = Change::Answered;
                next.members.iter_mut().for_each(|member| member.has_confirmed = false);
            }
            LeasesStep::Restart => {
                require(self.scope.restart && state.uptime.is_none())?;
                (next.uptime, next.gateway_tracked) = (Some(0), 0);
                let member = &mut next.members[RESTARTING];
                (member.has_change, member.lease) = (false, 0);
                member.untracked = if self.is(LeasesFault::RestartNotAwaited) {
                    0
                } else {
                    LEASE
                };
            }
            LeasesStep::Remove => {
                require(self.scope.removal && state.member_count == MEMBERS)?;
                next.member_count = LEAVING;
                if !self.is(LeasesFault::RemovalNotAwaited) {
                    next.members[..LEAVING]
                        .iter_mut()
                        .for_each(|member| member.untracked = LEASE);
                }
            }
        }
        Some(next)
    }

    fn may_confirm(&self, state: &LeasesState, member: usize) -> bool {
        let is_same_layout = matches!(state.change, Change::Waiting(_, asked) if asked == state.member_count);
        let awaits_gateway = member == GATEWAYS_NODE
            && state.gateway_tracked > 0
            && state.gateway_has_old_row
            && !self.is(LeasesFault::GatewayNotAwaited);
        is_same_layout && state.members[member].has_change && state.members[member].untracked == 0 && !awaits_gateway
    }
}

fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}

impl LeasesState {
    fn tick(&mut self) {
        let count_down = |ticks: &mut u8| *ticks = ticks.saturating_sub(1);
        for member in &mut self.members {
            count_down(&mut member.lease);
            count_down(&mut member.untracked);
        }
        count_down(&mut self.gateway_lease);
        count_down(&mut self.gateway_tracked);
        if let Change::Waiting(left, _) = &mut self.change {
            count_down(left);
        }
        self.uptime = self.uptime.map(|uptime| LEASE.min(uptime + 1));
    }
}

impl Model for Leases {
    type State = LeasesState;
    type Step = LeasesStep;

    /// Any two members have chosen the change, just after all servers renewed their leases.
    fn initial_states(&self) -> Vec<LeasesState> {
        let gateway_lease = if self.scope.gateway { LEASE } else { 0 };
        let state = |outsider| LeasesState {
            members: std::array::from_fn(|member| Member {
                has_accepted: member != outsider,
                lease: LEASE,
                ..Member::default()
            }),
            member_count: MEMBERS,
            change: Change::Chosen,
            gateway_lease,
            gateway_has_old_row: self.scope.gateway,
            gateway_tracked: gateway_lease,
            uptime: None,
        };
        (0..MEMBERS).map(state).collect()
    }

    fn steps(&self, state: &LeasesState, next: &mut Vec<(LeasesStep, LeasesState)>) {
        use LeasesStep::{
            Answer, BeginWait, Commit, Confirm, Invalidate, Remove, Restart, Share, ShareWithGateway, Tick, Vouch,
        };
        let mut steps = vec![Tick, ShareWithGateway, Invalidate, BeginWait, Answer, Restart, Remove];
        for to in 0..state.member_count {
            steps.extend([Commit(to), Confirm(to)]);
            for by in 0..state.member_count {
                steps.push(Share { to, by });
                steps.extend((0..by).map(|other| Vouch { to, by: [other, by] }));
            }
        }
        next.extend(
            steps
                .into_iter()
                .filter_map(|step| Some((step, self.after(state, step)?))),
        );
    }

    fn broken_promise(&self, state: &LeasesState) -> Option<&'static str> {
        let is_old_row_used = state
            .members
            .iter()
            .any(|member| member.lease > 0 && !member.has_change)
            || state.gateway_lease > 0 && state.gateway_has_old_row;
        (state.change == Change::Answered && is_old_row_used).then_some(REVOKED)
    }

    fn situations(&self) -> &'static [&'static str] {
        &[EARLY, WAITED]
    }

    fn situations_met(&self, before: &LeasesState, step: &LeasesStep, _: &LeasesState) -> u32 {
        let is_answer = *step == LeasesStep::Answer;
        let is_early = matches!(before.change, Change::Waiting(LEASE, _));
        let is_lacking = before.members.iter().any(|member| !member.has_change);
        u32::from(is_answer && is_early) | u32::from(is_answer && is_lacking) << 1
    }

    fn is_converged(&self, state: &LeasesState) -> bool {
        state.change == Change::Answered
            && state.members[..state.member_count]
                .iter()
                .all(|member| member.lease > 0)
    }

    fn is_reliable(&self, step: &LeasesStep) -> bool {
        !matches!(step, LeasesStep::Restart | LeasesStep::Remove)
    }
}
