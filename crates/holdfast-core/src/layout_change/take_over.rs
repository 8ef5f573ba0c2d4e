//! Checks an operator's take-over by half of a machine, and completes it once empty disks have joined (rule T6).
//!
//! **Invariant**: only an operator begins a take-over. If each half did so by itself when it is booted alone, there
//! would be two histories.

use alloc::vec::Vec;
use core::cmp::Reverse;

use crate::layout::{
    CodeFacts, Layout, LayoutChange, LayoutEdit, LayoutRefusal, Losses, Member, MemberRole, QuorumsInUse,
};
use crate::layout_change::{AutopilotObstacle, ChooseOp, LayoutStep};
use crate::membership::Membership;
use crate::replica::step::Step;
use crate::types::member::facts::Trust;
use crate::wire::effect::{Effect, Notice};

/// The layout that a forced change would give. The caller has checked that no majority can vote.
pub(super) fn plan_forced(
    layout: &Layout,
    membership: &Membership,
    change: &LayoutChange,
    quorums: &QuorumsInUse,
    facts: &CodeFacts,
) -> Result<Layout, LayoutRefusal> {
    let Some(random) = change.force.filter(|_| change.is_take_over()) else {
        let mut next = layout.changed_with(change, quorums, facts)?;
        // Only single machines begin to record their forced layouts, because only a launcher checks for forks.
        if layout.lists_eras() || layout.is_single_machine() {
            next.list_era_of(layout);
        }
        return Ok(next);
    };
    if change.based_on.is_some_and(|stamp| stamp != layout.stamp()) {
        return Err(LayoutRefusal::Outdated);
    }
    let half = membership.half(layout).ok_or(LayoutRefusal::NoMajority)?;
    let members = layout.members().iter().map(|member| member.id);
    let losses = Losses {
        down: members.filter(|node| !membership.is_up(*node)).collect(),
        ..Losses::default()
    };
    if layout.budget(facts, &losses).is_exceeded && !change.gives_up {
        // Reports all partitions as at risk, because any lost disk may have been a stand-in for any of them.
        return Err(LayoutRefusal::WouldLoseData(layout.partitions().collect()));
    }
    // A take-over cancels a running change, because the old homes hold every write. The change's new disks become
    // spares, and are used again. A recalled disk resumes leaving.
    let cancel = LayoutChange {
        edits: alloc::vec![LayoutEdit::Cancel],
        ..LayoutChange::default()
    };
    let cancelled = layout.is_joint().then(|| layout.changed_with(&cancel, quorums, facts));
    Ok(layout.taken_over(half, random, cancelled.transpose()?))
}

impl LayoutStep<'_> {
    /// Proposes the layout that ends a take-over, or else reports what prevents it.
    pub(super) fn complete_take_over(&mut self) {
        let reported = self.work.stats.autopilot_blocked.take();
        if self.work.steering > 0 || !self.is_first_voter() {
            return;
        }
        let is_back = |node| {
            let facts = self.membership().gossip.facts_of(node);
            self.is_up(node)
                && facts.is_some_and(|facts| facts.trust == Trust::Sound && facts.epoch == self.layout().epoch())
        };
        let lost = self.layout().taken_over_from();
        if lost.iter().copied().any(is_back) {
            let next = self.layout().with_votes_returned();
            return ChooseOp::propose(self, next);
        }
        let pairs = self.successors_of_lost_half();
        if pairs.len() < lost.len() {
            return;
        }
        let mut edits = Vec::new();
        for (old, new) in &pairs {
            if let Some(obstacle) = self.lack_of_room(old, new) {
                self.work.stats.autopilot_blocked = Some((old.id, obstacle));
                return;
            }
            let (old, new) = (old.id, new.id);
            edits.extend([LayoutEdit::Remove(old), LayoutEdit::Replace { old, new }]);
        }
        let change = LayoutChange {
            edits,
            // The lost disks must be given up, or the old homes have no quorum. `plan_forced` checked the budget.
            gives_up: true,
            ..LayoutChange::default()
        };
        match self.plan(&change) {
            Ok(next) => ChooseOp::propose(self, next),
            Err(refusal) => {
                self.work.stats.autopilot_blocked = Some((lost[0], AutopilotObstacle::TakeOverRefused));
                if self.work.stats.autopilot_blocked != reported {
                    self.emit(Effect::Notice(Notice::TakeOverRefused(refusal)));
                }
            }
        }
    }

    /// Pairs lost disks with the running spares of their host, largest first.
    fn successors_of_lost_half(&self) -> Vec<(Member, Member)> {
        let layout = self.layout();
        let mut members = layout.members().to_vec();
        members.sort_by_key(|member| Reverse(member.capacity_bytes));
        let is_ready = |node| layout.role(node) == Some(MemberRole::Spare) && self.is_up(node);
        let mut spares = members
            .iter()
            .filter(|member| is_ready(member.id) && !member.is_witness);
        let lost = members.iter().filter(|old| layout.taken_over_from().contains(&old.id));
        lost.filter_map(|old| Some((old.clone(), spares.find(|new| new.host == old.host)?.clone())))
            .collect()
    }

    /// An error if the disk `new` is too small to replace `old`, assuming that `old` held as much as this node's disk.
    fn lack_of_room(&self, old: &Member, new: &Member) -> Option<AutopilotObstacle> {
        // A disk up to 5 % smaller counts as equally large, because disks of one nominal size differ that much.
        let has_room = new.capacity_bytes >= old.capacity_bytes - old.capacity_bytes / 20
            || self.stored_bytes() <= new.capacity_bytes / 100 * AutopilotObstacle::USED_PERCENT_MAX;
        (!has_room).then(|| AutopilotObstacle::NoRoom {
            member: new.id,
            used_bytes: 0,
            incoming_bytes: self.stored_bytes(),
            total_bytes: new.capacity_bytes,
        })
    }
}
