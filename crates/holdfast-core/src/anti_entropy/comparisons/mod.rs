//! Comparisons between this node and the other members (rule A1): why each is wanted, when it runs, and what it proves.
//!
//! [`reasons`] derives from the node's state which comparisons are wanted, and [`rotation`] adds the routine ones. They
//! wait in one table, the [`schedule`], from which every comparison begins. [`compare`] runs it to one outcome,
//! and [`proofs`] draws the conclusions. A proof changes the state that was the reason, and only that ends the retries.

// Layer: what is wanted, and what a refill waits for.
mod record_partners;
mod refill_deliveries;
mod schedule;

// Layer: what a comparison proves.
mod proofs;

// Layer: one comparison.
pub(crate) mod compare;

// Layer: why comparisons are wanted.
mod reasons;
mod rotation;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::anti_entropy::AntiEntropyStep;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::comparison::{ComparisonState, WantedComparison};
use crate::types::ids::NodeId;
use crate::types::time::Now;
use compare::CompareOp;
use proofs::CatchUp;
use record_partners::awaited_record_partners;
use refill_deliveries::RefillDeliveries;
use rotation::Rotation;
use schedule::Schedule;

/// The time between two polls of the reasons for comparisons, in milliseconds. Each poll begins at most one retry,
/// because the retries with many members would repair the same keys and delay each other.
const POLL_MS: u64 = 500;

#[derive(Default)]
pub(crate) struct Comparisons {
    schedule: Schedule,
    rotation: Rotation,
    catch_up: BTreeMap<NodeId, CatchUp>,
    deliveries: RefillDeliveries,
    /// When the reasons are polled next, in monotonic microseconds. An empty schedule needs no timer for that, because
    /// gossip wakes the node.
    next_poll_us: u64,
    /// The schedule is to be updated at the end of this input, without waiting for the poll.
    is_outdated: bool,
    /// The number of rows and chunks that comparisons have found to differ.
    pub(super) differences: u64,
}

impl Comparisons {
    pub(crate) fn has_caught_up_with(&self, member: NodeId) -> bool {
        let catch_up = self.catch_up_with(member);
        catch_up.has_equal_records && catch_up.has_sent_chunks
    }

    /// When the next comparison may begin, in monotonic microseconds.
    pub(crate) fn next_us(&self) -> Option<u64> {
        let wanted_us = self.schedule.next_us().map(|due_us| due_us.max(self.next_poll_us));
        wanted_us.into_iter().chain(self.rotation.next_us).min()
    }

    pub(crate) fn wanted(&self, now: Now) -> Vec<(WantedComparison, ComparisonState)> {
        self.schedule.states(now).collect()
    }

    /// Discards what comparisons have shown about a member, or are about to show, because it may have missed writes
    /// since.
    pub(super) fn member_returned(&mut self, member: NodeId) {
        self.catch_up.remove(&member);
        self.schedule.forget(member);
        self.update_soon();
    }

    pub(super) const fn update_soon(&mut self) {
        self.is_outdated = true;
    }

    fn catch_up_with(&self, member: NodeId) -> CatchUp {
        self.catch_up.get(&member).copied().unwrap_or_default()
    }

    fn catch_up_mut(&mut self, member: NodeId) -> &mut CatchUp {
        self.catch_up.entry(member).or_default()
    }
}

impl AntiEntropyStep<'_> {
    /// A member that may still lack a record of which a removed member held a copy as a stand-in (rule T1).
    pub(crate) fn partner_awaited_after_removal(&self) -> Option<NodeId> {
        let (layout, state) = (self.layout(), &self.anti_entropy.comparisons);
        if !layout.lacks_copies_of_removed() || layout.is_joint() {
            return None;
        }
        let has_compared = |member| state.catch_up_with(member).has_exchanged_records;
        awaited_record_partners(self.replica(), None, has_compared).pop_first()
    }

    /// Discards the exchanges of records with all members, also those that are down, because a new layout may have
    /// removed a stand-in that has taken writes since.
    pub(crate) fn forget_exchanged_records(&mut self) {
        for catch_up in self.anti_entropy.comparisons.catch_up.values_mut() {
            catch_up.has_exchanged_records = false;
        }
    }

    /// Updates the schedule, and begins the comparisons that are due. No comparison begins anywhere else.
    pub(crate) fn begin_due_comparisons(&mut self) {
        let (now, state) = (self.now(), &mut self.anti_entropy.comparisons);
        let is_poll = state.next_poll_us <= now.mono_us;
        if !core::mem::take(&mut state.is_outdated) && !is_poll {
            return;
        }
        if is_poll {
            state.next_poll_us = now.after_ms(POLL_MS);
        }
        state.deliveries.sample(self.below.replica());
        let members = self.members_to_compare();
        let wanted = members.iter().flat_map(|member| self.wanted_with(*member));
        let wanted = wanted.map(|wanted| (wanted, self.obstacle_to(wanted))).collect();
        let schedule = &mut self.anti_entropy.comparisons.schedule;
        schedule.update(&members, wanted);
        for (member, data) in schedule.begin_due(now, is_poll) {
            CompareOp::spawn(self, member, data);
        }
    }

    /// The other members that are up, in the order of their ids. There are none for an unconfirmed disk, which may be
    /// an old copy whose records must not spread (rule S1).
    fn members_to_compare(&self) -> Vec<NodeId> {
        let members = self.layout().members().iter().map(|member| member.id);
        let is_confirmed = self.disk().trust().is_confirmed();
        Vec::from_iter(members.filter(|node| is_confirmed && *node != self.me() && self.is_up(*node)))
    }
}
