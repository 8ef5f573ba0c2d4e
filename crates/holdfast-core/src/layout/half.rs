//! Recognises when exactly half of a single machine's disks are left, and computes their take-over (rules T5, T6).
//!
//! A take-over has two steps. First a forced layout excludes the lost disks from voting, so that the others can admit
//! empty disks. The lost disks remain homes meanwhile, so the write quorum does not shrink. A joint layout then
//! replaces all of them at once.
//!
//! **Invariant**: a layout that excludes disks from voting is settled, and those disks are serving.

use alloc::vec::Vec;

use crate::layout::{Layout, LayoutChange, LayoutRefusal, MemberRole, N_ALL};
use crate::types::ids::{NodeId, Partition};

/// Half of a single machine's disks, which serve reads while the other half is down.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Half {
    /// The disks of the other half, which are down.
    pub lost: Vec<NodeId>,
    /// Whether a disk of the half has restarted, and no majority has confirmed it since. If so, the half may be an old
    /// copy, or the other half may have taken over.
    pub has_restarted: bool,
    /// The *guarantors*: lost disks that can still be read, and have no record that the surviving half lacks (rule R6).
    pub guarantors: Vec<NodeId>,
}

impl Half {
    /// Whether the surviving half may lack writes that the other half accepted while this one was switched off.
    #[must_use]
    pub const fn may_be_outdated(&self) -> bool {
        self.has_restarted && self.guarantors.is_empty()
    }

    /// Whether the readable lost disks (guarantors) prove that no write with `copies` copies lies only on `silent`
    /// members. They prove nothing while a surviving disk is silent, because it alone may hold their records.
    #[must_use]
    pub fn is_guaranteed(&self, silent: &[NodeId], copies: usize) -> bool {
        !self.guarantors.is_empty()
            && silent.iter().all(|node| self.lost.contains(node))
            && silent.iter().filter(|node| !self.guarantors.contains(node)).count() < copies
    }
}

impl LayoutChange {
    /// Whether this change is a take-over by half of a machine's disks: it is forced, and has no edits.
    #[must_use]
    pub const fn is_take_over(&self) -> bool {
        self.force.is_some() && self.edits.is_empty()
    }
}

impl Layout {
    /// Whether the serving members are the disks of one host.
    #[must_use]
    pub fn is_single_machine(&self) -> bool {
        let mut hosts = self.serving().map(|member| &member.host);
        let first = hosts.next();
        self.settings.members_are_disks && hosts.all(|host| Some(host) == first)
    }

    /// The disks that are down, if they are exactly half of a single machine.
    ///
    /// In a joint layout the old homes count, because every write has had a quorum of them (rule L3). If the layout has
    /// given up some old homes, as at the end of a take-over, the remaining ones must all be up, and the new homes count.
    pub(crate) fn lost_half(&self, is_up: impl Fn(NodeId) -> bool) -> Option<Vec<NodeId>> {
        if !self.is_single_machine() || self.gives_up() && !self.voters().all(&is_up) {
            return None;
        }
        let disks = if self.gives_up() {
            self.new_homes(Partition(0), N_ALL)
        } else {
            self.old_list(Partition(0), N_ALL)
        };
        let host = &self.serving().next()?.host;
        let mut members = self.members.iter().filter(|member| disks.contains(&member.id));
        let lost = Vec::from_iter(members.clone().map(|member| member.id).filter(|node| !is_up(*node)));
        (2 * lost.len() == disks.len() && members.all(|member| member.host == *host)).then_some(lost)
    }

    /// Whether the disks that are down could have a majority in `next`, or reach a write quorum that they cannot reach
    /// in this layout. If not, the surviving half's reads are correct whether or not `next` was chosen.
    pub(crate) fn may_be_outrun_in(&self, next: &Self, is_up: impl Fn(NodeId) -> bool) -> bool {
        let is_absent_newcomer = |node| !is_up(node) && self.voters().all(|voter| voter != node);
        // Checks whether a down disk becomes a home in `next`. While this layout is joint, the half reads its old
        // homes, to which a settled successor no longer writes.
        let gains_absent_home = |partition| {
            let (old, new) = (self.old_list(partition, N_ALL), next.old_list(partition, N_ALL));
            (1..=new.len()).any(|n| !is_up(new[n - 1]) && old.iter().take(n).all(|home| *home != new[n - 1]))
        };
        next.has_voter_majority(|voter| !is_up(*voter))
            || next.serving().any(|member| is_absent_newcomer(member.id))
            || next.copies != self.copies
            || next.gives_up()
            || self.partitions().any(gains_absent_home)
    }

    /// The lost disks that a take-over has excluded from voting, until empty disks replace them.
    #[must_use]
    pub fn taken_over_from(&self) -> &[NodeId] {
        &self.lineage.taken_over_from
    }

    /// The forced layout in which only the disks of `half` vote. If this layout is joint, `cancelled` is its successor
    /// that returns to the old homes.
    pub(crate) fn taken_over(&self, half: &Half, random: u16, cancelled: Option<Self>) -> Self {
        let mut next = cancelled.unwrap_or_else(|| self.successor());
        // One bit of the forced layout's random number names the half, so the two halves never draw the same.
        let has_lost_first = next.serving().next().is_some_and(|first| half.lost.contains(&first.id));
        next.begin_era(random << 1 | u16::from(has_lost_first));
        next.list_era_of(self);
        next.lineage.taken_over_from.clone_from(&half.lost);
        next
    }

    /// The layout that undoes a take-over because a lost disk has returned: all disks vote again.
    pub(crate) fn with_votes_returned(&self) -> Self {
        let mut next = self.successor();
        next.lineage.taken_over_from.clear();
        next
    }

    /// Ends a take-over if this layout changes homes. The old homes have a quorum only if all lost disks are given up.
    pub(super) fn finish_take_over(&mut self) -> Result<(), LayoutRefusal> {
        if !self.is_joint() || self.taken_over_from().is_empty() {
            return Ok(());
        }
        let lost = core::mem::take(&mut self.lineage.taken_over_from);
        match lost.into_iter().find(|node| self.role(*node) != Some(MemberRole::Gone)) {
            Some(node) => Err(LayoutRefusal::IsDown(node)),
            None if self.gives_up() => Ok(()),
            None => Err(LayoutRefusal::WouldLoseData(self.partitions().collect())),
        }
    }
}
