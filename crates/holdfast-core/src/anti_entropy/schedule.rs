//! Schedules this node's comparisons (rule A1): with one member after the other at a fixed interval, and at once with a
//! member that has returned.
//!
//! In a large cluster most members share nothing with this node but the registry. They get few turns, so the time until
//! a missed write is repaired does not grow with the number of members.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::anti_entropy::AntiEntropyStep;
use crate::anti_entropy::chunk_repair::ChunkRepairOp;
use crate::anti_entropy::compare::CompareOp;
use crate::anti_entropy::damaged_registry::REPAIR_EVERY_MS;
use crate::bodies::compare::is_refilling;
use crate::bodies::placement::stripe_peers;
use crate::replica::disk::trust::FILL_EVERY_MS;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::ids::NodeId;

/// One comparison in this many is with a member that shares no partition with this node. That keeps the registry equal
/// between groups of members that have no partition in common.
const UNRELATED_EVERY: u64 = 10;

/// The rotation of the periodic comparisons. Each node begins after its own id, so that nodes which start together do
/// not all compare with the same member.
#[derive(Default)]
pub(super) struct ComparisonTurns {
    count: u64,
    last_preferred: Option<NodeId>,
    last_unrelated: Option<NodeId>,
}

impl ComparisonTurns {
    /// Chooses the next member to compare with. Both lists must be sorted.
    fn next(&mut self, me: NodeId, preferred: &[NodeId], unrelated: &[NodeId]) -> Option<NodeId> {
        self.count += 1;
        let is_unrelated = preferred.is_empty() || !unrelated.is_empty() && self.count.is_multiple_of(UNRELATED_EVERY);
        let (members, last) = if is_unrelated {
            (unrelated, &mut self.last_unrelated)
        } else {
            (preferred, &mut self.last_preferred)
        };
        let next = members.iter().find(|node| **node > last.unwrap_or(me));
        Some(*last.insert(*next.or(members.first())?))
    }
}

impl AntiEntropyStep<'_> {
    /// Brings this node and a member up to date with each other after one of them was away:
    /// compares both, and delivers the hints for that member.
    pub(crate) fn catch_up_with(&mut self, node: NodeId) {
        self.anti_entropy.deliveries.member_returned(self.below.replica(), node);
        self.anti_entropy.lasting.member_returned();
        if self.disk().trust().is_confirmed() {
            self.repair_registry();
            self.assign_unreadable_rows();
            self.retry_repairs();
            self.repair_hints();
            self.anti_entropy.compared_without_chunks.remove(&node);
            self.anti_entropy.catch_up.member_returned(node);
            self.chunks_mut().pieces_mut().strays.hurry();
            CompareOp::spawn(self, node);
            self.begin_handoffs(&[node]);
        }
    }

    /// Catches up with all members when this disk has room again, because it has refused writes while it was full.
    pub(crate) fn catch_up_after_full_disk(&mut self) {
        let is_full = self.disk().is_full();
        if core::mem::replace(&mut self.anti_entropy.was_full, is_full) && !is_full {
            for member in self.layout().members() {
                if member.id != self.me() && self.is_up(member.id) {
                    self.catch_up_with(member.id);
                }
            }
        }
    }

    /// Begins a comparison with the next member in turn, if one is due (rule A1).
    pub(crate) fn compare_if_due(&mut self) {
        let after_last_body = self.members_after_last_body();
        if !self.disk().trust().is_confirmed() {
            // A confirmed disk may still prove to be an old copy, and its planned comparison would stay due for ever.
            self.anti_entropy.next_compare_us = None;
            return;
        }
        after_last_body
            .into_iter()
            .for_each(|node| CompareOp::spawn(self, node));
        self.disk_mut().plan_filling();
        ChunkRepairOp::retry_if_due(self);
        if self.anti_entropy.deliveries.sample_if_due(self.below.replica()) {
            self.repeat_unreported_comparisons();
            self.compare_with_refilling_members();
            self.retry_catching_up();
        }
        let latest_us = self.now().mono_us.saturating_add(self.compare_every_us());
        let next_us = (self.anti_entropy.next_compare_us).filter(|due_us| *due_us < latest_us);
        let is_due = next_us.is_some_and(|due_us| due_us <= self.now().mono_us);
        self.anti_entropy.next_compare_us = next_us.filter(|_| !is_due).or(Some(latest_us));
        if !is_due {
            return;
        }
        let (me, (preferred, unrelated)) = (self.me(), self.members_to_compare());
        self.assign_unreadable_rows();
        self.repair_hints();
        self.retry_repairs();
        if let Some(node) = self.anti_entropy.turns.next(me, &preferred, &unrelated) {
            CompareOp::spawn(self, node);
        }
    }

    /// Compares with refilling members again after hinted handoff, because the periodic comparison may be hours away (rule E8).
    fn repeat_unreported_comparisons(&mut self) {
        for node in core::mem::take(&mut self.anti_entropy.unreported) {
            if self.anti_entropy.deliveries.are_awaited(self.replica(), node) {
                self.anti_entropy.unreported.insert(node);
            } else if self.is_up(node) && is_refilling(self.replica(), node) {
                self.anti_entropy.compared_without_chunks.remove(&node);
                CompareOp::spawn(self, node);
            }
        }
    }

    /// Splits the members that are up in two: those that share a partition with this node or have not caught up with
    /// it, and the rest. A node that refills its disk gets only the members that it still needs.
    fn members_to_compare(&self) -> (Vec<NodeId>, Vec<NodeId>) {
        let (layout, me) = (self.layout(), self.me());
        let members = layout.members().iter().map(|member| member.id);
        let up = members.filter(|node| *node != me && self.is_up(*node));
        let sources: Vec<NodeId> = up
            .clone()
            .filter(|node| self.disk().trust().is_to_fill_from(*node))
            .collect();
        if !sources.is_empty() {
            return (sources, Vec::new());
        }
        let n_max = self.buckets().n_max();
        let homes = layout.partitions().map(|partition| layout.old_list(partition, n_max));
        let of_stripes = layout
            .partitions()
            .flat_map(|partition| stripe_peers(layout, partition, me));
        let of_copies = homes.filter(|homes| homes.contains(&me)).flatten().copied();
        let sharing: BTreeSet<NodeId> = of_copies.chain(of_stripes).collect();
        up.partition(|node| sharing.contains(node) || !self.anti_entropy.has_caught_up_with(*node))
    }

    /// Time between two comparisons, in microseconds. It is shorter while this node refills a lost
    /// disk (rule S2), or while its registry may lack rows (rules B3, B8).
    fn compare_every_us(&self) -> u64 {
        let every_us = self.config().compare_every_ms.saturating_mul(1_000);
        if self.buckets().may_lack_rows() {
            return every_us.min(REPAIR_EVERY_MS * 1_000);
        }
        let members = self.layout().members().iter().map(|member| member.id);
        let mut wanted = members.filter(|node| self.is_up(*node) && self.disk().trust().is_to_fill_from(*node));
        match self.disk().trust().fills_from_us().filter(|_| wanted.next().is_some()) {
            Some(from_us) => every_us
                .min(FILL_EVERY_MS * 1_000)
                .max(from_us.saturating_sub(self.now().mono_us))
                .min(every_us),
            None => every_us,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_member_gets_a_turn_and_preferred_ones_get_most() {
        let (preferred, unrelated) = ([2, 6, 8].map(NodeId), [1, 7].map(NodeId));
        let mut turns = ComparisonTurns::default();
        let chosen = (0..20).filter_map(|_| turns.next(NodeId(5), &preferred, &unrelated));
        let chosen: Vec<u64> = chosen.map(|node| node.0).collect();
        assert_eq!(chosen, [6, 8, 2, 6, 8, 2, 6, 8, 2, 7, 6, 8, 2, 6, 8, 2, 6, 8, 2, 1]);
        assert_eq!(turns.next(NodeId(5), &[], &unrelated), Some(NodeId(7)));
        assert_eq!(turns.next(NodeId(5), &[], &[]), None);
    }
}
