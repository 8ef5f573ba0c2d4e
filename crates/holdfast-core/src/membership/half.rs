//! Tracks whether this node belongs to the surviving half of a single machine's disks, which serves reads (rule T5).
//!
//! `layout_change/half_check.rs` polls the disks to find that out, and `coordinators/half.rs` acts on it.

use alloc::vec::Vec;

use crate::layout::{Half, Layout};
use crate::membership::Membership;
use crate::types::ids::NodeId;

#[derive(Default)]
pub(crate) struct HalfWatch {
    /// The surviving half of the machine's disks, if all of them agreed to serve reads when last polled.
    pub(crate) agreed: Option<Half>,
    /// Since when the remaining disks have agreed that they are a half, in monotonic microseconds.
    pub(crate) agreed_since_us: u64,
    /// When this node next checks whether exactly half of the disks are up, in monotonic microseconds.
    pub(crate) check_us: u64,
    /// Whether exactly half of the machine's disks were up at the last check.
    pub(crate) is_half_up: bool,
    pub(crate) is_checking: bool,
}

impl HalfWatch {
    /// Records that the surviving disks agree to serve reads. Keeps `guarantors` only if they agreed before as well.
    pub(crate) fn agree(&mut self, mut half: Half, now_us: u64) {
        match self.agreed.take().filter(|earlier| earlier.lost == half.lost) {
            Some(earlier) => half.guarantors = earlier.guarantors,
            None => self.agreed_since_us = now_us,
        }
        self.agreed = Some(half);
    }

    /// When to ask the surviving half of the disks again whether they may serve reads. `None` once they agree.
    pub(crate) fn next_us(&self) -> Option<u64> {
        (self.is_half_up && self.agreed.is_none() && !self.is_checking).then_some(self.check_us)
    }
}

impl Membership {
    pub(crate) fn lost_half(&self, layout: &Layout) -> Option<Vec<NodeId>> {
        layout.lost_half(|node| self.is_up(node))
    }

    /// The half of the machine's disks that serves reads, if any. It ends once a disk comes or goes, or homes change.
    pub(crate) fn half(&self, layout: &Layout) -> Option<&Half> {
        let agreed = self.half_watch.agreed.as_ref();
        agreed.filter(|half| self.lost_half(layout).as_ref() == Some(&half.lost))
    }
}
