//! Tracks whether this node and a member have caught up with each other since one of them was away.
//!
//! If no node stood in, no hint counts the writes that a home has missed. Only a comparison finds
//! them (rule A1). So two nodes have caught up once a whole comparison has ended, and every key that
//! it found to differ is repaired. A comparison that fails is retried with exponential backoff, because
//! the next periodic one with that member may be hours away.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::anti_entropy::AntiEntropyStep;
use crate::anti_entropy::compare::CompareOp;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::ids::NodeId;
use crate::types::place::Place;

/// The pause before a failed comparison's first retry, in milliseconds. It doubles, as a disk can stay full for days.
const FIRST_PAUSE_MS: u64 = 2_000;

#[derive(Default)]
pub(super) struct CatchUpRetries {
    /// The backoff of each reachable member whose comparison with this node must be retried.
    backoffs: BTreeMap<NodeId, Backoff>,
    /// The member whose comparison is being retried now. No other retry starts until that comparison ends.
    running: Option<NodeId>,
}

#[derive(Default)]
struct Backoff {
    retries: u32,
    /// When the next retry is due, in monotonic microseconds. `None` from the start of a retry until it has failed.
    due_us: Option<u64>,
}

/// For each member, the comparison that shows whether it has caught up. Absent if none has begun, or it has failed.
#[derive(Default)]
pub(super) struct CatchUp(BTreeMap<NodeId, CountedComparison>);

#[derive(Default)]
struct CountedComparison {
    /// The records are compared (chunks can take hours more), but `note_equal_records` has yet to report that.
    has_compared_records: bool,
    has_ended: bool,
    /// The keys that the comparison found to differ and that are still being repaired, possibly after its end.
    repairing: BTreeSet<Place>,
}

impl CatchUp {
    pub(super) fn is_done(&self, member: NodeId) -> bool {
        self.0
            .get(&member)
            .is_some_and(|counted| counted.has_ended && counted.repairing.is_empty())
    }

    fn is_repairing(&self, member: NodeId) -> bool {
        self.0.get(&member).is_some_and(|counted| !counted.repairing.is_empty())
    }

    /// Forgets the finished comparison with a member that has returned. A running one began after the absence.
    pub(super) fn member_returned(&mut self, member: NodeId) {
        if self.running(member).is_none() {
            self.0.remove(&member);
        }
    }

    pub(super) fn comparison_begun(&mut self, member: NodeId) {
        self.0.entry(member).or_default();
    }

    pub(super) fn records_compared(&mut self, member: NodeId) {
        if let Some(counted) = self.running(member) {
            counted.has_compared_records = true;
        }
    }

    pub(super) fn comparison_ended(&mut self, member: NodeId, is_complete: bool) {
        match self.running(member) {
            Some(counted) if is_complete => counted.has_ended = true,
            Some(_) => _ = self.0.remove(&member),
            None => {}
        }
    }

    pub(super) fn key_repair_begun(&mut self, member: NodeId, place: Place) {
        if let Some(counted) = self.running(member) {
            counted.repairing.insert(place);
        }
    }

    pub(super) fn key_repair_ended(&mut self, place: &Place, has_failed: bool) {
        self.0
            .retain(|_, counted| !(counted.repairing.remove(place) && has_failed));
    }

    fn running(&mut self, member: NodeId) -> Option<&mut CountedComparison> {
        self.0.get_mut(&member).filter(|counted| !counted.has_ended)
    }
}

impl AntiEntropyStep<'_> {
    /// Retries the comparisons with members that have not caught up, or that may lack chunks which this disk could not
    /// read (rule E8). Only one retry runs at a time, because several would repair the same keys and delay each other.
    pub(super) fn retry_catching_up(&mut self) {
        // A comparison is not retried on a full disk.
        if self.disk().is_full() {
            return;
        }
        let state = &*self.anti_entropy;
        let members = self.layout().members().iter().map(|member| member.id);
        let up = members.filter(|node| *node != self.me() && self.is_up(*node));
        let behind =
            Vec::from_iter(up.filter(|node| !state.has_caught_up_with(*node) || state.unserved.contains(node)));
        let (now, state) = (self.now(), &mut *self.anti_entropy);
        let retries = &mut state.catch_up_retries;
        retries.backoffs.retain(|node, _| behind.contains(node));
        retries.running = retries.running.filter(|node| state.comparing.contains(node));
        if retries.running.is_some() {
            return;
        }
        for node in behind {
            if state.comparing.contains(&node) || state.catch_up.is_repairing(node) {
                continue;
            }
            let backoff = retries.backoffs.entry(node).or_default();
            let pause_ms = FIRST_PAUSE_MS.saturating_mul(2u64.saturating_pow(backoff.retries));
            if *backoff.due_us.get_or_insert(now.after_ms(pause_ms)) <= now.mono_us {
                (backoff.retries, backoff.due_us) = (backoff.retries + 1, None);
                retries.running = Some(node);
                return CompareOp::spawn(self, node);
            }
        }
    }

    /// Reports each member whose records now equal this node's to the tracker of members' outages (rule Q6).
    pub(super) fn note_equal_records(&mut self) {
        let counted = self.anti_entropy.catch_up.0.iter_mut();
        let equal = counted.filter_map(|(member, counted)| {
            (counted.repairing.is_empty() && core::mem::take(&mut counted.has_compared_records)).then_some(*member)
        });
        for member in equal.collect::<Vec<_>>() {
            self.io_mut().membership.observer.records_compared(member);
        }
    }
}
