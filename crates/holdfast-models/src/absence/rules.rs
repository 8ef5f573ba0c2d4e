//! The conditions of rule X1, the evidence that they rest on, and the switches that turn them off.

use crate::absence::state::{
    ALL_HOMES, AbsenceState, COLLECTOR, EVERYBODY, HOMES, MemberMemory, NOTED, STAND_IN, bit, members_of,
};
use crate::absence::{Absence, TwinSource};

/// A condition that is left out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AbsenceFault {
    /// The reachable homes need not be a quorum.
    QuorumLeftOut,
    /// Only the collector must have replaced the sibling.
    OneHomeReplaces,
    /// A refilling home is not asked, and counts for the quorum.
    RefillingPassedOver,
    HintsUnasked,
    ProposalsUnasked,
    /// The collector does not wait for the writes that are under way.
    StretchLeftOut,
    ComparedWithinSpan,
    /// A comparison counts although some member holds hints.
    ComparedBesideHint,
    ComparedBesideProposal,
    /// Only the collector's own comparison counts.
    OneHomeCompares,
    /// No completion tells a home.
    NothingWithdrawn,
    /// A home that has withdrawn its evidence counts the very next comparison.
    ComparedAfterWithdrawal,
    /// A body is new if its sibling is, whenever its parts were written.
    NewBySibling,
    /// Only what the collector has seen counts against a new body.
    OneMemberLooks,
    BudgetIgnored,
    /// A body may be old for one absent member and new for another.
    OldAndNewMixed,
    /// The homes cover the noted sibling, but not all that the reachable rows and hints cover.
    ContextsDiffer,
    /// A completion that has read the upload as open tells no home.
    OpenUploadUntold,
    /// A home with a replaced disk does not object to an old body.
    LostDiskAgrees,
    /// A home with a replaced disk counts comparisons from its start on.
    ComparedAfterStart,
    /// A member with a replaced disk does not object to a new body.
    LostDiskSawNobody,
    /// A coordinator begins a write although it holds fewer than W members up (rule Q1).
    CutOffHomeWrites,
    /// The quorum may be smaller than W, though a refill asks only N − W + 1 homes (rule S2).
    QuorumBelowW,
}

use AbsenceFault as Fault;

impl Absence {
    pub(super) fn has(&self, fault: Fault) -> bool {
        self.planted.contains(&fault)
    }

    /// Absent members that the budget does not cover can take writes alone (rule T1).
    fn writes_alone(&self, state: &AbsenceState) -> bool {
        state.away.count_ones() > self.scope.budget
    }

    /// Gossip tells each side who is up. A put goes to any side that takes writes, and stays with a member that leaves.
    pub(super) fn look_around(&self, state: &mut AbsenceState) {
        for member in members_of(EVERYBODY) {
            state.members[member].seen_up |= state.side_of(member) & self.scope.leavers & !bit(member);
        }
        if self.scope.source == TwinSource::Retry && state.pending.writers != 0 {
            let is_anywhere = self.writes_alone(state) || self.has(Fault::CutOffHomeWrites);
            state.pending.writers |= if is_anywhere { EVERYBODY } else { state.reachable() };
        }
    }

    /// A complete comparison (rule A1). It carries no proposals, so the other must have none. Nobody may hold hints.
    pub(super) fn compare(&self, state: &mut AbsenceState, home: usize, other: usize) {
        let theirs = state.members[other];
        if other != STAND_IN {
            state.copy(bit(home) | bit(other), bit(home) | bit(other));
        }
        let is_evidence = (state.is_aged || self.has(Fault::ComparedWithinSpan))
            && (state.owed == 0 || self.has(Fault::ComparedBesideHint))
            && (!theirs.has_proposal || self.has(Fault::ComparedBesideProposal))
            && (state.pending.ignoring & bit(home) == 0 || self.has(Fault::ComparedAfterWithdrawal));
        if is_evidence {
            state.members[home].compared |= bit(other) & self.scope.leavers;
        }
    }

    /// A completion reads two homes and tells two, itself among them, and may then name the body for a span. It does so
    /// only if the upload is open or a sibling is live, because the chunks may otherwise be gone (rule D10).
    pub(super) fn read(&self, state: &mut AbsenceState, reader: usize, home: usize) -> Option<()> {
        let shown = state.merged(bit(reader) | bit(home));
        let is_open = shown.context == 0;
        (is_open || shown.live() != 0).then_some(())?;
        state.pending.writers = bit(reader);
        state.pending.is_early = state.written & NOTED == 0;
        let is_untold = self.has(Fault::NothingWithdrawn) || is_open && self.has(Fault::OpenUploadUntold);
        if !is_untold {
            state.members[home].compared &= !bit(reader);
            state.pending.ignoring = bit(home);
        }
        Some(())
    }

    /// The new disk has compared nothing. The lost one may have seen anybody, or been told of a completion.
    pub(super) fn lose_disk(&self, state: &mut AbsenceState, member: usize) {
        let others = self.scope.leavers & !bit(member);
        state.is_disk_lost = true;
        state.members[member] = MemberMemory {
            compared: if self.has(Fault::LostDiskAgrees) { others } else { 0 },
            seen_up: if self.has(Fault::LostDiskSawNobody) { 0 } else { others },
            ..MemberMemory::default()
        };
        state.refilling = bit(member) & ALL_HOMES;
        state.pending.ignoring &= !bit(member);
        if state.pending.writers != 0 && !self.has(Fault::ComparedAfterStart) {
            state.pending.ignoring |= state.refilling;
        }
        if member == STAND_IN {
            state.owed = 0;
        }
        self.look_around(state);
    }

    pub(super) fn may_free(&self, state: &AbsenceState) -> bool {
        let is_quiet = state.pending.writers == 0 || self.has(Fault::StretchLeftOut);
        is_quiet && self.is_replaced(state) && !self.is_named(state) && self.is_unknown_to_absent(state)
    }

    /// Condition 3. A member for which the body is old may have passed the twin to one that the others have not seen,
    /// and then lost its disk. It cannot object while it is absent, so the body must be old for all or new for all.
    fn is_unknown_to_absent(&self, state: &AbsenceState) -> bool {
        let is_old = |absent| self.is_old(state, absent);
        let is_new = |absent| self.is_new(state, absent) || self.has(Fault::OldAndNewMixed) && is_old(absent);
        members_of(state.away).all(is_old) || members_of(state.away).all(is_new)
    }

    /// Condition 1. A twin that only one reachable copy covers may be live on an absent home, so all must cover it.
    fn is_replaced(&self, state: &AbsenceState) -> bool {
        let homes = state.reachable() & ALL_HOMES;
        let quorum = if self.has(Fault::QuorumBelowW) {
            2
        } else {
            self.scope.w.max(2)
        };
        let others = if self.has(Fault::ContextsDiffer) {
            0
        } else {
            state.merged(state.reachable()).replaced
        };
        let covers = |home: usize| (NOTED | others) & !state.members[home].record.replaced == 0;
        let asked = if self.has(Fault::OneHomeReplaces) {
            0
        } else {
            homes & !state.refilling
        };
        (homes.count_ones() >= quorum || self.has(Fault::QuorumLeftOut))
            && (homes & state.refilling == 0 || self.has(Fault::RefillingPassedOver))
            && state.homes_beside(COLLECTOR) & homes & bit(COLLECTOR) != 0
            && members_of(asked | bit(COLLECTOR)).all(covers)
    }

    /// Condition 2.
    fn is_named(&self, state: &AbsenceState) -> bool {
        members_of(state.reachable()).any(|index| {
            let member = state.members[index];
            member.record.live() != 0 && (index < HOMES || !self.has(Fault::HintsUnasked))
                || member.has_proposal && !self.has(Fault::ProposalsUnasked)
        })
    }

    /// The reachable homes know every sibling with this body that the absent member holds.
    pub(super) fn is_old(&self, state: &AbsenceState, absent: usize) -> bool {
        let homes = if self.has(Fault::OneHomeCompares) {
            bit(COLLECTOR)
        } else {
            state.reachable() & ALL_HOMES
        };
        members_of(homes).all(|home| state.members[home].compared & bit(absent) != 0)
    }

    /// The absent member has never heard of the body.
    pub(super) fn is_new(&self, state: &AbsenceState, absent: usize) -> bool {
        let observers = if self.has(Fault::OneMemberLooks) {
            bit(COLLECTOR)
        } else {
            state.reachable()
        };
        (!self.writes_alone(state) || self.has(Fault::BudgetIgnored))
            && members_of(observers).all(|member| state.members[member].seen_up & bit(absent) == 0)
    }
}
