//! *A lost disk counts again only after it has copied everything from enough homes* (rule S2).
//!
//! A refill from too few homes loses a write only if those very homes have missed it. So this checker judges the refill
//! itself, by the pages that have reached the member. `successors.rs` judges the fill of a new home.

use std::collections::BTreeSet;

use holdfast_core::layout::{Layout, LayoutStamp};
use holdfast_core::types::bucket::Copies;
use holdfast_core::types::ids::NodeId;

/// The peers that have sent one process their last page of Paxos acceptor states, which ends the copy, in each layout.
#[derive(Clone, Default, Debug)]
pub struct Fills(BTreeSet<(LayoutStamp, NodeId)>);

impl Fills {
    pub fn note_last_page(&mut self, stamp: LayoutStamp, source: NodeId) {
        self.0.insert((stamp, source));
    }

    /// Checks a member that ends the refill of its lost disk. Half of the old homes include one of every majority, and so
    /// have every acknowledged write.
    #[must_use]
    pub fn check_refill(&self, layout: &Layout, node: NodeId, copies: &[Copies]) -> Option<String> {
        let mut sets = copies
            .iter()
            .flat_map(|n| layout.partitions().map(|partition| (partition, *n)));
        sets.find_map(|(partition, n)| {
            let old = Vec::from_iter(layout.old_homes(partition, n));
            let others = old.iter().filter(|home| **home != node);
            let needed = old.len().div_ceil(2).min(others.clone().count());
            let copied = others.filter(|home| self.0.contains(&(layout.stamp(), **home))).count();
            (copied < needed && old.contains(&node)).then(|| {
                format!(
                    "{node} takes {partition:?} for filled from {copied} of {} homes",
                    old.len()
                )
            })
        })
    }
}
