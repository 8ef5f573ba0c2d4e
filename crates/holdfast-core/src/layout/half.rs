//! Half of a single machine's disks: when they are a half, and the layouts by which they take over (rules T5, T6).
//!
//! A take-over has two steps. A forced layout takes the votes of the lost disks, so that empty disks can join. The lost
//! disks keep their places meanwhile, so no write gets by with fewer copies. A joint layout then replaces all at once.
//!
//! **Invariant**: a layout that has taken votes is settled, and the disks without a vote are serving.

use alloc::vec::Vec;

use crate::layout::{Layout, LayoutChange, LayoutRefusal, MemberRole};
use crate::types::ids::NodeId;

/// Half of a single machine's disks, which serve reads without the others.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Half {
    /// The serving disks that are down. As many are up.
    pub lost: Vec<NodeId>,
    /// No majority has confirmed one of the disks since its start. The half may thus be an old copy, or the other half
    /// may have taken over.
    pub has_restarted: bool,
}

impl LayoutChange {
    /// Whether a half takes over by this change: it is forced, and names no member.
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

    /// The serving disks that are down, if they are exactly half of a single machine whose layout is settled.
    pub(crate) fn lost_half(&self, is_up: impl Fn(NodeId) -> bool) -> Option<Vec<NodeId>> {
        if self.is_joint() || !self.is_single_machine() {
            return None;
        }
        let serving = || self.serving().map(|member| member.id);
        let lost = Vec::from_iter(serving().filter(|node| !is_up(*node)));
        (2 * lost.len() == serving().count()).then_some(lost)
    }

    /// The lost disks whose votes a take-over has taken, until empty disks replace them.
    #[must_use]
    pub fn taken_over_from(&self) -> &[NodeId] {
        &self.lineage.taken_over_from
    }

    /// The forced layout in which only the disks of this half vote.
    pub(crate) fn taken_over(&self, half: &Half, random: u16) -> Self {
        // One bit tells the two halves apart, so that they never draw the same era.
        let has_lost_first = self.serving().next().is_some_and(|first| half.lost.contains(&first.id));
        let mut next = self.successor();
        next.begin_era(random << 1 | u16::from(has_lost_first));
        next.list_era_of(self);
        next.lineage.taken_over_from.clone_from(&half.lost);
        next
    }

    /// The next layout, in which all disks vote again because a lost one has returned.
    pub(crate) fn with_votes_returned(&self) -> Self {
        let mut next = self.successor();
        next.lineage.taken_over_from.clear();
        next
    }

    /// Ends a take-over if this layout changes homes. Its old homes have a quorum only if all lost disks are given up.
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
