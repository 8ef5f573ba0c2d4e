//! Adds the routine comparisons to the schedule: with one member after the other at a fixed interval (rule A1), and
//! with several when writes of large objects pause (rule X1).
//!
//! In a large cluster most members share nothing with this node but the registry. They get few turns, so the time until
//! a missed write is repaired does not grow with the number of members.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::anti_entropy::AntiEntropyStep;
use crate::bodies::placement::stripe_peers;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::comparison::{ComparedData, ComparisonReason};
use crate::types::ids::NodeId;

/// One comparison in this many is with a member that shares no partition with this node. That keeps the registry equal
/// between groups of members that have no partition in common.
const UNRELATED_EVERY: u64 = 10;

/// Chunks are compared only in every tenth lap of the rotation, because each chunk in transit shows as a difference. In
/// between, a reader finds a missing chunk on another node.
const CHUNKS_EVERY: u64 = 10;

/// The most comparisons that begin at once when writes of large objects pause. Further members await their turn.
const SIBLING_COMPARISONS_MAX: usize = 8;

/// Each node begins after its own id, so that nodes which start together do not all compare with the same member.
#[derive(Default)]
pub(super) struct Rotation {
    /// When the next turn is due, in monotonic microseconds.
    pub(super) next_us: Option<u64>,
    count: u64,
    last_sharing: Option<NodeId>,
    last_unrelated: Option<NodeId>,
}

impl Rotation {
    /// Chooses the next member to compare with. Both lists must be sorted.
    fn next(&mut self, me: NodeId, sharing: &[NodeId], unrelated: &[NodeId]) -> Option<NodeId> {
        self.count += 1;
        let is_unrelated = sharing.is_empty() || !unrelated.is_empty() && self.count.is_multiple_of(UNRELATED_EVERY);
        let (members, last) = if is_unrelated {
            (unrelated, &mut self.last_unrelated)
        } else {
            (sharing, &mut self.last_sharing)
        };
        let next = members.iter().find(|node| **node > last.unwrap_or(me));
        Some(*last.insert(*next.or(members.first())?))
    }
}

impl AntiEntropyStep<'_> {
    /// Gives the next member its turn if the interval has passed, and returns whether it has.
    pub(crate) fn rotate_if_due(&mut self) -> bool {
        let (now, every_ms) = (self.now(), self.config().compare_every_ms);
        let is_confirmed = self.disk().trust().is_confirmed();
        let next_us = &mut self.anti_entropy.comparisons.rotation.next_us;
        let is_due = is_confirmed && next_us.take_if(|due_us| *due_us <= now.mono_us).is_some();
        // A confirmed disk may still prove to be an old copy, and its planned turn would then stay due for ever.
        *next_us = is_confirmed.then(|| next_us.unwrap_or(now.after_ms(every_ms)));
        if is_due {
            self.take_turn();
        }
        is_due
    }

    fn take_turn(&mut self) {
        let (me, now, (sharing, unrelated)) = (self.me(), self.now(), self.sharing_and_unrelated());
        let lap_ms = self.config().compare_every_ms.saturating_mul(sharing.len() as u64);
        let state = &mut self.anti_entropy.comparisons;
        let Some(member) = state.rotation.next(me, &sharing, &unrelated) else {
            return;
        };
        let catch_up = state.catch_up_with(member);
        let is_old = |compared_us: u64| (now.mono_us - compared_us) / 1_000 / CHUNKS_EVERY >= lap_ms;
        // A turn also hurries a comparison of chunks that is wanted anyway. It moves chunks even while it cannot count.
        let are_chunks_due =
            catch_up.chunks_compared_us.is_none_or(is_old) || state.schedule.wants(member, ComparedData::Chunks);
        if are_chunks_due && catch_up.has_compared_records {
            (state.schedule).add_routine(member, ComparedData::Chunks, ComparisonReason::Rotation);
        }
        (state.schedule).add_routine(member, ComparedData::Records, ComparisonReason::Rotation);
        state.update_soon();
    }

    /// Splits the members to compare with in two: those that share a partition with this node, and the rest.
    fn sharing_and_unrelated(&self) -> (Vec<NodeId>, Vec<NodeId>) {
        let (layout, me, n_max) = (self.layout(), self.me(), self.buckets().n_max());
        let homes = layout.partitions().map(|partition| layout.old_list(partition, n_max));
        let of_stripes = layout
            .partitions()
            .flat_map(|partition| stripe_peers(layout, partition, me));
        let of_copies = homes.filter(|homes| homes.contains(&me)).flatten().copied();
        let sharing: BTreeSet<NodeId> = of_copies.chain(of_stripes).collect();
        let members = self.members_to_compare().into_iter();
        members.partition(|node| sharing.contains(node))
    }

    /// Once no body was stored for a commit span, asks for comparisons with the least recently compared members.
    pub(crate) fn look_for_siblings_if_due(&mut self) {
        if !self.garbage_mut().take_due_comparisons() {
            return;
        }
        let mut members = self.members_to_compare();
        members.retain(|member| self.wants_to_see_siblings(*member));
        members.sort_by_cached_key(|member| self.garbage().contact(*member).compared_ms);
        let state = &mut self.anti_entropy.comparisons;
        for member in members.into_iter().take(SIBLING_COMPARISONS_MAX) {
            (state.schedule).add_routine(member, ComparedData::Records, ComparisonReason::Siblings);
        }
        state.update_soon();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_member_gets_a_turn_and_those_that_share_a_partition_get_most() {
        let (sharing, unrelated) = ([2, 6, 8].map(NodeId), [1, 7].map(NodeId));
        let mut rotation = Rotation::default();
        let chosen = (0..20).filter_map(|_| rotation.next(NodeId(5), &sharing, &unrelated));
        let chosen: Vec<u64> = chosen.map(|node| node.0).collect();
        assert_eq!(chosen, [6, 8, 2, 6, 8, 2, 6, 8, 2, 7, 6, 8, 2, 6, 8, 2, 6, 8, 2, 1]);
        assert_eq!(rotation.next(NodeId(5), &[], &unrelated), Some(NodeId(7)));
        assert_eq!(rotation.next(NodeId(5), &[], &[]), None);
    }
}
