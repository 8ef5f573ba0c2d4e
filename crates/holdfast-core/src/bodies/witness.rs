//! When a chunk goes to the witness, and when a single copy of it is enough (rules W2, W3).
//!
//! A chunk's write counts the three homes that a record would have, but asks the witness only if the two servers cannot
//! give the quorum. The witness keeps that copy as a stray, until both servers have theirs (rule E6).

use alloc::vec::Vec;

use crate::bodies::placement::Placement;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::bucket::BucketSettings;
use crate::types::ids::{NodeId, Partition};
use crate::types::quorum::{Tally, Vote};

/// Whether this disk refuses new pieces for lack of space. A witness refuses earlier, so that records still fit.
pub(super) fn lacks_room(step: &ReplicaStep<'_>) -> bool {
    step.disk().is_full() || step.layout().is_witness(step.me()) && step.disk().is_nearly_full()
}

/// The homes of a chunk that its write may do without, because an operator has accepted single copies while they are
/// away. The list is empty as soon as one uncovered member is up, and if no other home would be left.
pub(super) fn uncovered_homes(step: &ReplicaStep<'_>, partition: Partition, settings: &BucketSettings) -> Vec<NodeId> {
    let (layout, uncovered) = (step.layout(), step.layout().uncovered_members());
    if uncovered.is_empty() || !layout.has_witness() || uncovered.iter().any(|node| step.is_up(*node)) {
        return Vec::new();
    }
    let homes = layout.old_homes(partition, layout.chunk_copies(settings.copies()));
    let (absent, left): (Vec<_>, Vec<_>) = homes.partition(|home| uncovered.contains(home));
    if left.is_empty() { Vec::new() } else { absent }
}

/// The quorum of a write that has [`uncovered_homes`]: one copy on a server.
pub(super) fn single_copy_quorum(step: &ReplicaStep<'_>, partition: Partition, settings: &BucketSettings) -> Tally {
    let layout = step.layout();
    layout.tally(partition, layout.chunk_copies(settings.copies()), |_| 1)
}

/// A home of the chunk that was not asked yet.
pub(super) fn unasked_server(
    step: &ReplicaStep<'_>,
    tally: &Tally,
    partition: Partition,
    settings: &BucketSettings,
) -> Option<NodeId> {
    let placement = Placement::of_partition(step.layout(), partition, settings.copies());
    tally.with(Vote::Spare).find(|home| placement.is_home(*home))
}

/// A member that was not asked yet, and without which the responsive homes and their stand-ins give no quorum. That is
/// the witness, except during a change of members.
pub(super) fn needed_reserve(step: &ReplicaStep<'_>, tally: &Tally) -> Option<NodeId> {
    let mut expected = tally.clone();
    let slow = tally.asked().into_iter().filter(|node| step.is_unresponsive(*node));
    for node in slow.chain(tally.with(Vote::Spare)) {
        expected.set(node, Vote::Down);
    }
    tally.with(Vote::Spare).find(|home| expected.wants_stand_in(*home))
}
