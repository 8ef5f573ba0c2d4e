//! What this node has seen of the members' absences since its own start (rule Q6).
//!
//! A home that misses a write gets a hint if any other member can be reached (rule H4). So a member that ran
//! throughout a home's absence can testify that the home and its hints together lack nothing.
//!
//! **Weak:** none of this is stored, because a node cannot testify to the time in which it did not run.

use alloc::collections::{BTreeMap, BTreeSet};

use crate::types::ids::NodeId;
use crate::types::member::testimony::Testimony;
use crate::types::time::Now;

/// For this long after a member's absence, in microseconds, gossip may not have reported the hints that were stored for
/// it. Gossip needs about 7 s among 255 members.
pub(super) const HINT_NEWS_US: u64 = 15_000_000;

#[derive(Debug, Default)]
pub(crate) struct Observer {
    /// The members with which all shared records were compared since their last return: [`Testimony::compared`].
    compared: BTreeSet<NodeId>,
    /// The members that went down after a complete comparison with this node: [`Testimony::seen_leaving`].
    seen_leaving: BTreeSet<NodeId>,
    /// The members that are up, and since when, in monotonic microseconds.
    up_since_us: BTreeMap<NodeId, u64>,
}

impl Observer {
    pub(crate) fn member_left(&mut self, member: NodeId) {
        if self.up_since_us.remove(&member).is_some() && self.compared.contains(&member) {
            self.seen_leaving.insert(member);
        }
    }

    /// Records a member's return. It may have accepted writes meanwhile, so earlier comparisons with it stop counting.
    pub(crate) fn member_returned(&mut self, now: Now, member: NodeId) {
        self.up_since_us.insert(member, now.mono_us);
        self.compared.remove(&member);
    }

    pub(crate) fn records_compared(&mut self, member: NodeId) {
        self.compared.insert(member);
    }

    pub(crate) fn has_been_up_for(&self, now: Now, member: NodeId, time_ms: u64) -> bool {
        (self.up_since_us.get(&member)).is_some_and(|since_us| since_us + time_ms * 1_000 <= now.mono_us)
    }

    /// Whether a member that is up was out of this node's reach so recently that either may still lack writes.
    pub(super) fn has_just_returned(&self, now: Now, member: NodeId) -> bool {
        let since_us = self.up_since_us.get(&member);
        since_us.is_some_and(|since_us| now.mono_us < since_us + HINT_NEWS_US || !self.compared.contains(&member))
    }

    pub(crate) fn testimony(&self) -> Testimony {
        Testimony {
            compared: self.compared.iter().copied().collect(),
            seen_leaving: self.seen_leaving.iter().copied().collect(),
            ..Testimony::default()
        }
    }
}
