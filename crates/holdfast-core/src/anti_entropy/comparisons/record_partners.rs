//! Decides with which members this node must compare its records before a lost member counts as replaced (rule T1).
//!
//! The lost member may have stood in for a home, and no other member knows for which keys. Such a record may now lie on
//! this node alone. It has a write quorum of copies again once a majority of its homes have compared with this node.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::layout::{DEFAULT_COPIES, MemberRole};
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::ids::NodeId;
use crate::types::quorum::majority;

/// The uncompared homes in each of this node's sets of homes of which too few have compared. A `refilling` member is no
/// stand-in where it is a home, so those sets are left out.
pub(super) fn awaited_record_partners(
    step: &ReplicaStep<'_>,
    refilling: Option<NodeId>,
    has_compared: impl Fn(NodeId) -> bool,
) -> BTreeSet<NodeId> {
    let (layout, me, buckets) = (step.layout(), step.me(), step.buckets());
    let in_use = buckets.registry().buckets().map(|bucket| bucket.settings.copies());
    let counts = BTreeSet::from_iter(in_use.chain([DEFAULT_COPIES]).map(|copies| layout.n_of(copies)[0]));
    let mut awaited = BTreeSet::new();
    for (partition, n) in layout.partitions().flat_map(|at| counts.iter().map(move |n| (at, *n))) {
        let homes = layout.old_list(partition, n);
        if !homes.contains(&me) || refilling.is_some_and(|member| homes.contains(&member)) {
            continue;
        }
        let present = (homes.iter().copied()).filter(|home| layout.role(*home) != Some(MemberRole::Gone));
        let (compared, uncompared): (Vec<_>, Vec<_>) = present.partition(|home| *home == me || has_compared(*home));
        if compared.len() < majority(homes.len()) {
            awaited.extend(uncompared);
        }
    }
    awaited
}
