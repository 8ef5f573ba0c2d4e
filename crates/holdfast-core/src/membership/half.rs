//! Whether this node belongs to half of a single machine that serves reads (rule T5).
//!
//! `layout_change/half_survey.rs` finds that out, and `coordinators/half.rs` acts on it.

use alloc::vec::Vec;

use crate::layout::{Half, Layout};
use crate::membership::Membership;
use crate::types::ids::NodeId;

#[derive(Default)]
pub(crate) struct HalfWatch {
    /// The half on which all remaining disks agreed when this node last polled them.
    pub(crate) agreed: Option<Half>,
    /// When that agreement began, in monotonic microseconds.
    pub(crate) agreed_since_us: u64,
    /// When the disks are counted next, in monotonic microseconds.
    pub(crate) check_us: u64,
    /// Exactly half of the disks were up at the last count.
    pub(crate) is_half_up: bool,
    pub(crate) is_surveying: bool,
}

impl HalfWatch {
    /// Begins or renews an agreement. Guarantors count only while the agreement lasts without a break.
    pub(crate) fn agree(&mut self, mut half: Half, now_us: u64) {
        match self.agreed.take().filter(|earlier| earlier.lost == half.lost) {
            Some(earlier) => half.guarantors = earlier.guarantors,
            None => self.agreed_since_us = now_us,
        }
        self.agreed = Some(half);
    }

    /// Only a half that serves no reads yet needs a timer. Otherwise gossip wakes the node often enough.
    pub(crate) fn next_us(&self) -> Option<u64> {
        (self.is_half_up && self.agreed.is_none() && !self.is_surveying).then_some(self.check_us)
    }
}

impl Membership {
    pub(crate) fn lost_half(&self, layout: &Layout) -> Option<Vec<NodeId>> {
        layout.lost_half(|node| self.is_up(node))
    }

    /// The half that serves reads. It ends as soon as a disk comes or goes, or the homes change.
    pub(crate) fn half(&self, layout: &Layout) -> Option<&Half> {
        let agreed = self.half_watch.agreed.as_ref();
        agreed.filter(|half| self.lost_half(layout).as_ref() == Some(&half.lost))
    }
}
