//! Tracks whether this node and a member have caught up with each other since one of them was away.
//!
//! If no node stood in, no hint counts the writes that a home has missed. Only a comparison finds
//! them (rule A1). So two nodes have caught up once a whole comparison has ended, and every key that
//! it found to differ is repaired. After a failure, the next regular comparison counts.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::anti_entropy::AntiEntropyStep;
use crate::replica::step::Step;
use crate::types::ids::NodeId;
use crate::types::place::Place;

/// The comparison that counts for each member. No entry: none has begun, or it has failed.
#[derive(Default)]
pub(super) struct CatchUp(BTreeMap<NodeId, CountedComparison>);

#[derive(Default)]
struct CountedComparison {
    /// All records have been compared, and the witness has not been told yet. The chunks that follow can take hours.
    has_compared_records: bool,
    has_ended: bool,
    /// Repairs outlast the comparison that began them.
    repairing: BTreeSet<Place>,
}

impl CatchUp {
    pub(super) fn is_done(&self, member: NodeId) -> bool {
        self.0
            .get(&member)
            .is_some_and(|counted| counted.has_ended && counted.repairing.is_empty())
    }

    /// A running comparison still counts, because the loss of the member would have ended it.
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
    /// Lets this node testify to each member whose records it has compared and repaired (rule Q6).
    pub(super) fn note_equal_records(&mut self) {
        let counted = self.anti_entropy.catch_up.0.iter_mut();
        let equal = counted.filter_map(|(member, counted)| {
            (counted.repairing.is_empty() && core::mem::take(&mut counted.has_compared_records)).then_some(*member)
        });
        for member in equal.collect::<Vec<_>>() {
            self.io_mut().membership.witness.records_compared(member);
        }
    }
}
