//! *A new or lost disk counts only after it has copied everything from enough homes* (rules L5, S2).
//!
//! A fill from too few homes loses a write only if those very homes have missed it. So this checker judges the fill itself,
//! by the pages that have reached the member.

use std::collections::BTreeMap;

use holdfast_core::layout::{Layout, LayoutStamp};
use holdfast_core::types::bucket::Copies;
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::storage::Space;

use crate::promise::Promise;

/// The key spaces of the store that a partition's new home must copy from the old homes, besides the Paxos state.
const FILLED_SPACES: [Space; 3] = [Space::Rows, Space::Uploads, Space::Parts];

#[derive(Clone, Default, Debug)]
struct Source {
    asked_spaces: Vec<Space>,
    /// Whether this source has sent its last page of Paxos acceptor states, which is the last step of copying from it.
    is_copied: bool,
}

/// What one process has copied from each peer in each layout.
#[derive(Clone, Default, Debug)]
pub struct Fills(BTreeMap<(LayoutStamp, NodeId), Source>);

impl Fills {
    pub fn note_question(&mut self, stamp: LayoutStamp, source: NodeId, space: Space) {
        let asked = &mut self.0.entry((stamp, source)).or_default().asked_spaces;
        if !asked.contains(&space) {
            asked.push(space);
        }
    }

    pub fn note_last_page(&mut self, stamp: LayoutStamp, source: NodeId) {
        self.0.entry((stamp, source)).or_default().is_copied = true;
    }

    /// Checks a member that reports itself filled in a joint layout, for buckets with these numbers of copies. Enough
    /// sources must have sent their last page, and enough must have been asked for every space.
    #[must_use]
    pub fn check_new_home(&self, layout: &Layout, node: NodeId, copies: &[Copies]) -> [(Promise, Option<String>); 2] {
        let is_new = |old: &[NodeId], new: &[NodeId]| new.contains(&node) && !old.contains(&node);
        let is_whole = |source: &Source| FILLED_SPACES.iter().all(|space| source.asked_spaces.contains(space));
        let check = |promise, counts: fn(&Source) -> bool| (promise, self.check(layout, node, copies, is_new, counts));
        [
            check(Promise::FilledFirst, |source| source.is_copied),
            check(Promise::AllSpacesFilled, is_whole),
        ]
    }

    /// Checks a member that ends the refill of its lost disk.
    #[must_use]
    pub fn check_refill(&self, layout: &Layout, node: NodeId, copies: &[Copies]) -> Option<String> {
        self.check(
            layout,
            node,
            copies,
            |old, _| old.contains(&node),
            |source| source.is_copied,
        )
    }

    /// Half of the old homes include one of every majority, and so have every acknowledged write. `must_fill` gets the old
    /// and the new homes of a partition.
    fn check(
        &self,
        layout: &Layout,
        node: NodeId,
        copies: &[Copies],
        must_fill: impl Fn(&[NodeId], &[NodeId]) -> bool,
        counts: impl Fn(&Source) -> bool,
    ) -> Option<String> {
        let mut sets = copies
            .iter()
            .flat_map(|n| layout.partitions().map(|partition| (partition, *n)));
        sets.find_map(|(partition, n)| {
            let old = Vec::from_iter(layout.old_homes(partition, n));
            let others = old.iter().filter(|home| **home != node);
            let needed = old.len().div_ceil(2).min(others.clone().count());
            let sources = others.filter_map(|home| self.0.get(&(layout.stamp(), *home)));
            let copied = sources.filter(|source| counts(source)).count();
            (copied < needed && must_fill(&old, layout.new_homes(partition, n))).then(|| {
                format!(
                    "{node} takes {partition:?} for filled from {copied} of {} homes",
                    old.len()
                )
            })
        })
    }
}
