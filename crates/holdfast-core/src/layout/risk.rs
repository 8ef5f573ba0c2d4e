//! Finds the partitions in which removing members could lose an acknowledged write (rules G4, E8, R5).
//!
//! Nothing is at risk within the budget (rule T1). Beyond it, an operator may still remove members that share no
//! partition, such as a whole zone.
//!
//! A write survives W - 1 losses, as W copies or as k + W - 1 fragments. During a conversion a chunk is complete in
//! its old form until it is complete in the new one, so each form is counted by itself.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::layout::{CodeFacts, Layout, N_ALL, QuorumsInUse};
use crate::types::erasure::Code;
use crate::types::ids::{NodeId, Partition};
use crate::types::quorum::majority;

/// The fewest lost members that can destroy a write under this erasure code. `quorums` do not name their buckets, so
/// the lowest W counts among the quorums that fit the code.
fn fatal_losses(code: Code, quorums: &QuorumsInUse) -> usize {
    let fitting = quorums.iter().filter(|(n, _)| *n != N_ALL && *n > code.m());
    let acknowledged = fitting.map(|(n, w)| usize::from(*w).clamp(1, majority(usize::from(*n))));
    acknowledged.fold(usize::from(code.m()) + 1, usize::min)
}

impl Layout {
    /// The partitions in which these members may hold the only copies of a write, or too many of its fragments.
    /// The refilling and damaged members in `facts` count too, and so do the holders of strays.
    #[must_use]
    pub fn at_risk_with(&self, gone: &[NodeId], quorums: &QuorumsInUse, facts: &CodeFacts) -> Vec<Partition> {
        let lost = self.unsound_members(&gone.iter().copied().collect(), facts);
        if self.cover_with(&lost, quorums, facts).is_some() {
            return Vec::new();
        }
        let mut incomplete = Vec::from_iter(facts.refilling.iter().chain(&facts.damaged).copied());
        // Uncovered members lack the single copies, so any other member may hold the only one (rule W3).
        if gone.iter().any(|node| !self.uncovered.contains(node)) {
            incomplete.extend(&self.uncovered);
        }
        let loses_copies = self.loses_copies(gone, &incomplete, quorums);
        let steady = self
            .codes
            .as_ref()
            .map(|codes| codes.steady_codes())
            .unwrap_or_default();
        let loses_fragments = |partition: Partition| {
            self.codes_in_use().any(|code| {
                self.lost_fragments(partition, code, gone, facts) >= fatal_losses(code, quorums)
                    && (steady.contains(&code) || self.is_converting_with(partition, code))
            })
        };
        let is_at_risk = |at: &Partition| loses_copies(*at) || loses_fragments(*at);
        self.partitions().filter(is_at_risk).collect()
    }

    /// Whether these members may hold the only copies of a change of the registry.
    #[must_use]
    pub fn is_registry_at_risk(&self, gone: &[NodeId]) -> bool {
        // Accepted single copies concern no rows (rule W3).
        let at_rest = self.follows_single_copies().then(|| self.at_rest());
        let layout = at_rest.as_ref().unwrap_or(self);
        (self.partitions()).any(layout.loses_copies(gone, &[], &[(N_ALL, N_ALL)].into()))
    }

    /// Returns a test of whether removing the `gone` members may lose all copies of a write in a partition. Refilling
    /// or damaged members count only where a gone member holds copies, as elsewhere the removal loses nothing more.
    fn loses_copies(
        &self,
        gone: &[NodeId],
        incomplete: &[NodeId],
        quorums: &QuorumsInUse,
    ) -> impl Fn(Partition) -> bool {
        let lost_among = move |holders: &[NodeId]| {
            let lost = holders
                .iter()
                .filter(|node| gone.contains(node) || incomplete.contains(node));
            if holders.iter().any(|node| gone.contains(node)) {
                lost.count()
            } else {
                0
            }
        };
        // While chunks move, any chunk holder may have chunks of any partition, as did the members removed earlier.
        let holders = lost_among(&Vec::from_iter(self.chunk_holders()));
        let moving = self.moving.filter(|_| holders > 0);
        let lost_anywhere = moving.map(|moving| holders + usize::from(moving.removed));
        move |partition: Partition| {
            quorums.iter().any(|(n, w)| {
                let homes = self.old_list(partition, *n);
                let lost = lost_anywhere.unwrap_or_else(|| lost_among(homes));
                lost >= usize::from(*w).clamp(1, majority(homes.len()))
            })
        }
    }

    /// Whether a partition may have fragments of `code` because of a running conversion.
    fn is_converting_with(&self, partition: Partition, code: Code) -> bool {
        let mut recodings = self.codes.iter().flat_map(|codes| codes.recodings.values());
        self.is_converting_in(partition)
            || recodings.any(|recoding| recoding.choice_in(partition.0.into()).code() == Some(code))
    }

    /// How many pieces a chunk of this code may lack once the `gone` members are removed. The result is 0 if they hold
    /// no piece, because their removal then loses nothing more.
    fn lost_fragments(&self, partition: Partition, code: Code, gone: &[NodeId], facts: &CodeFacts) -> usize {
        let slots = self.slots(partition, code);
        let may_hold = |node: &NodeId| {
            slots.contains(&Some(*node))
                || (self.is_moving_chunks() && self.chunk_holders().any(|holder| holder == *node))
        };
        let is_holder = |node: &&NodeId| may_hold(node) || facts.stray_holders.contains(node);
        let mut lost: BTreeSet<&NodeId> = gone.iter().filter(is_holder).collect();
        if lost.is_empty() {
            return 0;
        }
        lost.extend(facts.refilling.union(&facts.damaged).filter(|node| may_hold(node)));
        // Each empty slot was left by a removed member, so count the larger of the two numbers and not their sum.
        let removed = self.moving.map_or(0, |moving| usize::from(moving.removed));
        lost.len() + removed.max(self.empty_slots_count(code))
    }
}
