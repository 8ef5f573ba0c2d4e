//! The conditions of rule X1, the evidence that they rest on, and the switches that turn them off.

use crate::absence::state::{
    ALL_HOMES, AbsenceState, COLLECTOR, EVERYBODY, HOMES, Member, NOTED, STAND_IN, bit, members_of,
};
use crate::absence::{Absence, Source};

/// A condition that is left out. Those from `ContextsDiffer` on were missing in the first draft of the rule.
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
    /// A body is old for a member that has confirmed a record with the sibling, as the design first said.
    ConfirmationSuffices,
    ComparedWithinSpan,
    ComparedBesideHint,
    ComparedBesideProposal,
    /// Only the collector's own comparison counts.
    OneHomeCompares,
    NothingWithdrawn,
    /// A home that has withdrawn its evidence counts the very next comparison.
    ComparedAfterWithdrawal,
    /// A body is new if its sibling is, whenever its parts were written.
    NewBySibling,
    /// Only what the collector has seen counts against a new body.
    OneMemberLooks,
    BudgetIgnored,
    /// The homes cover the noted sibling, but not all that the reachable rows and hints cover.
    ContextsDiffer,
    /// A home withdraws its evidence only if the upload's row that it shows is completed.
    OpenRowKeepsEvidence,
    /// A home keeps its evidence about a member to which it promises a ballot.
    PromiseKeepsEvidence,
    /// A member with a replaced disk remembers nothing and does not object, and the others keep their evidence.
    LostDiskAgrees,
    /// After the loss of a disk, comparisons count before the hints of that time are delivered.
    ComparedBesideOrphan,
    /// A comparison does not tell whom the other member has seen up.
    SightingsNotPassedOn,
    /// A home takes a gateway's write although it has long been cut off from all members.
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

    /// Gossip tells each side who is up. A put goes to any side that takes writes, or with a front end that leaves.
    pub(super) fn look_around(&self, state: &mut AbsenceState) {
        for member in members_of(EVERYBODY) {
            state.members[member].seen_up |= state.side_of(member) & self.scope.leavers & !bit(member);
        }
        if self.scope.source == Source::Retry && state.pending.writers != 0 {
            let is_carried_off = state.pending.writers & state.away != 0;
            let is_anywhere = is_carried_off || self.writes_alone(state) || self.has(Fault::CutOffHomeWrites);
            state.pending.writers |= if is_anywhere { EVERYBODY } else { state.reachable() };
        }
    }

    /// A complete comparison (rule A1). It carries neither hints nor proposals, so the other must have none.
    pub(super) fn compare(&self, state: &mut AbsenceState, home: usize, other: usize) {
        let theirs = state.members[other];
        if other != STAND_IN {
            state.copy(bit(home) | bit(other), bit(home) | bit(other));
        }
        let is_evidence = (state.is_aged || self.has(Fault::ComparedWithinSpan))
            && (other != STAND_IN || state.owed == 0 || self.has(Fault::ComparedBesideHint))
            && !state.has_orphans
            && (!theirs.has_proposal || self.has(Fault::ComparedBesideProposal))
            && (state.pending.ignoring & bit(home) == 0 || self.has(Fault::ComparedAfterWithdrawal));
        let is_confirmed = self.has(Fault::ConfirmationSuffices) && state.members[other].record.live() & NOTED != 0;
        if is_evidence || is_confirmed {
            state.members[home].compared |= bit(other) & self.scope.leavers;
            if !self.has(Fault::SightingsNotPassedOn) {
                state.members[home].seen_up |= theirs.seen_up & !bit(home);
            }
        }
    }

    /// A completion or a round reads two homes, and may then name the body for a span. It does so only if the upload
    /// is open or a sibling is live, because the chunks may otherwise be gone (rule D10).
    pub(super) fn read(&self, state: &mut AbsenceState, reader: usize, home: usize) -> Option<()> {
        let shown = state.merged(bit(reader) | bit(home));
        let is_upload = self.scope.source == Source::Completion;
        (shown.live() != 0 || is_upload && shown.context == 0).then_some(())?;
        let keeps_evidence = if is_upload {
            self.has(Fault::OpenRowKeepsEvidence) && state.members[home].record.context == 0
        } else {
            self.has(Fault::PromiseKeepsEvidence)
        };
        state.pending.writers = bit(reader);
        state.pending.is_early = state.written & NOTED == 0;
        if !keeps_evidence && !self.has(Fault::NothingWithdrawn) {
            state.members[home].compared &= !bit(reader);
            state.pending.ignoring = bit(home);
        }
        Some(())
    }

    /// The lost disk may have seen anybody, withdrawn evidence, or passed the twin on. So all evidence begins anew.
    pub(super) fn lose_disk(&self, state: &mut AbsenceState, member: usize) {
        state.is_disk_lost = true;
        state.members[member] = Member::default();
        state.refilling = bit(member) & ALL_HOMES;
        state.pending.ignoring &= !bit(member);
        if member == STAND_IN {
            state.owed = 0;
        }
        if !self.has(Fault::LostDiskAgrees) {
            state.members.iter_mut().for_each(|other| other.compared = 0);
            state.has_orphans = self.scope.hints && !self.has(Fault::ComparedBesideOrphan);
            state.members[member].seen_up = self.scope.leavers & !bit(member);
            state.pending.ignoring = if state.pending.writers == 0 { 0 } else { ALL_HOMES };
        } else if member != COLLECTOR && member != STAND_IN {
            state.members[member].compared = self.scope.leavers & !bit(member);
        }
        self.look_around(state);
    }

    pub(super) fn may_free(&self, state: &AbsenceState) -> bool {
        let is_quiet = state.pending.writers == 0 || self.has(Fault::StretchLeftOut);
        let is_known = |absent| self.is_old(state, absent) || self.is_new(state, absent);
        is_quiet && self.is_replaced(state) && !self.is_named(state) && members_of(state.away).all(is_known)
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

    /// Condition 3: the reachable homes know every sibling with this body that the absent member holds.
    pub(super) fn is_old(&self, state: &AbsenceState, absent: usize) -> bool {
        let is_alone = self.has(Fault::OneHomeCompares) || self.has(Fault::ConfirmationSuffices);
        let homes = if is_alone {
            bit(COLLECTOR)
        } else {
            state.reachable() & ALL_HOMES
        };
        members_of(homes).all(|home| state.members[home].compared & bit(absent) != 0)
    }

    /// Condition 3 again: the absent member has never heard of the body.
    pub(super) fn is_new(&self, state: &AbsenceState, absent: usize) -> bool {
        let witnesses = if self.has(Fault::OneMemberLooks) {
            bit(COLLECTOR)
        } else {
            state.reachable()
        };
        (!self.writes_alone(state) || self.has(Fault::BudgetIgnored))
            && members_of(witnesses).all(|member| state.members[member].seen_up & bit(absent) == 0)
    }
}
