//! Finds the partitions in which removing members could lose an acknowledged write (rules G4, E8, R5).
//!
//! Nothing is at risk within the budget (rule T1). Beyond it, an operator may still remove members that share no
//! partition, such as a whole zone.
//!
//! A write survives W - 1 losses, as W copies or as k + W - 1 fragments. During a conversion a chunk is complete in
//! its old form until it is complete in the new one, so each form is counted by itself.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::layout::{CodeFacts, FailureUnit, Layout, N_ALL, QuorumsInUse};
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
        let unsound = Vec::from_iter(facts.refilling.iter().chain(&facts.damaged).copied());
        let mut incomplete = unsound.clone();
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
        let removed = self.moving.map_or(0, |moving| usize::from(moving.removed));
        let loses_fragments = |partition: Partition| {
            self.codes_in_use().any(|code| {
                // Each empty slot was left by a removed member, so count the larger of the two numbers and not their sum.
                let fatal = fatal_losses(code, quorums).saturating_sub(removed.max(self.empty_slots_count(code)));
                self.is_fatal(
                    &self.fragment_holders(partition, code, gone, facts),
                    fatal,
                    gone,
                    &unsound,
                ) && (steady.contains(&code) || self.is_converting_with(partition, code))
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

    /// Returns a test of whether removing the `gone` members may lose all copies of a write in a partition.
    fn loses_copies(
        &self,
        gone: &[NodeId],
        incomplete: &[NodeId],
        quorums: &QuorumsInUse,
    ) -> impl Fn(Partition) -> bool {
        // While chunks move, any chunk holder may have chunks of any partition, as did the members removed earlier.
        let holders = Vec::from_iter(self.chunk_holders());
        let moving = self.moving.filter(|_| holders.iter().any(|node| gone.contains(node)));
        move |partition: Partition| {
            quorums.iter().any(|(n, w)| {
                let homes = self.old_list(partition, *n);
                let fatal = usize::from(*w).clamp(1, majority(homes.len()));
                match moving {
                    Some(moving) => {
                        self.is_fatal(&holders, fatal.saturating_sub(moving.removed.into()), gone, incomplete)
                    }
                    None => self.is_fatal(homes, fatal, gone, incomplete),
                }
            })
        }
    }

    /// Whether at least `fatal` of the `holders` are gone or incomplete. That needs one that is gone, because the removal
    /// loses nothing more otherwise.
    fn is_fatal(&self, holders: &[NodeId], fatal: usize, gone: &[NodeId], incomplete: &[NodeId]) -> bool {
        let is_lost = |node: &NodeId| gone.contains(node) || incomplete.contains(node);
        let needed = (holders.len() + 1).saturating_sub(fatal);
        holders.iter().any(|node| gone.contains(node))
            && self.margin(holders, needed, FailureUnit::Member, is_lost).is_none()
    }

    /// Whether a partition may have fragments of `code` because of a running conversion.
    fn is_converting_with(&self, partition: Partition, code: Code) -> bool {
        let mut recodings = self.codes.iter().flat_map(|codes| codes.recodings.values());
        self.is_converting_in(partition)
            || recodings.any(|recoding| recoding.choice_in(partition.0.into()).code() == Some(code))
    }

    /// The members that may hold pieces of a chunk of this code. Of the holders of strays, only `gone` ones count.
    fn fragment_holders(&self, partition: Partition, code: Code, gone: &[NodeId], facts: &CodeFacts) -> Vec<NodeId> {
        let mut holders = BTreeSet::from_iter(self.slots(partition, code).iter().flatten().copied());
        holders.extend(self.chunk_holders().filter(|_| self.is_moving_chunks()));
        holders.extend(gone.iter().filter(|node| facts.stray_holders.contains(node)));
        Vec::from_iter(holders)
    }
}
