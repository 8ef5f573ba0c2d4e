//! Finds out when this node has seen all siblings that a member held, so that garbage need not wait if that member
//! leaves (rule X1).
//!
//! A comparison shows that if the member has said before it that all its siblings are in its records, and every key that
//! differed has been repaired.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::anti_entropy::AntiEntropyStep;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::ids::NodeId;
use crate::types::place::Place;
use crate::wire::LEVEL_OF_0_5;

/// The comparisons that begin at once after the last body. The members of a larger cluster get their periodic turns.
const COMPARISONS_MAX: usize = 8;

/// The comparison that counts for each member. It loses its entry at the first failure.
#[derive(Default)]
pub(super) struct SeenSiblings(BTreeMap<NodeId, Progress>);

struct Progress {
    /// When the member answered, in Unix milliseconds.
    as_of_ms: u64,
    are_rows_compared: bool,
    /// Repairs outlast the comparison that began them.
    repairing: BTreeSet<Place>,
}

impl SeenSiblings {
    pub(super) fn begin(&mut self, member: NodeId, as_of_ms: u64) {
        let progress = Progress {
            as_of_ms,
            are_rows_compared: false,
            repairing: BTreeSet::new(),
        };
        self.0.insert(member, progress);
    }

    /// Drops the entry of a comparison that has not seen all rows. An entry that only waits for repairs stays.
    pub(super) fn fail(&mut self, member: NodeId) {
        self.0
            .retain(|node, progress| *node != member || progress.are_rows_compared);
    }

    pub(super) fn rows_compared(&mut self, member: NodeId) {
        self.0
            .entry(member)
            .and_modify(|progress| progress.are_rows_compared = true);
    }

    pub(super) fn key_repair_begun(&mut self, member: NodeId, place: &Place) {
        if let Some(progress) = self.0.get_mut(&member).filter(|progress| !progress.are_rows_compared) {
            progress.repairing.insert(place.clone());
        }
    }

    pub(super) fn key_repair_ended(&mut self, place: &Place, has_failed: bool) {
        self.0
            .retain(|_, progress| !(progress.repairing.remove(place) && has_failed));
    }
}

impl AntiEntropyStep<'_> {
    /// Whether a comparison with this member should first ask whether it can count. It cannot while any member holds hints,
    /// because a stand-in could hand the only copy of a sibling to this member afterwards.
    pub(super) fn wants_to_see_siblings(&self, member: NodeId) -> bool {
        let has_hints = self.hints().index().has_any() || self.membership().gossip.all_hint_holders().next().is_some();
        !has_hints
            && self.membership().is_known_to_have(member, LEVEL_OF_0_5)
            && self.garbage().lacks_comparison(member)
    }

    /// Stores the times of the comparisons whose repairs have all ended. A repair skips a member that is down.
    pub(super) fn note_seen_siblings(&mut self) {
        let is_done = |_: &NodeId, progress: &mut Progress| progress.are_rows_compared && progress.repairing.is_empty();
        for (member, progress) in Vec::from_iter(self.anti_entropy.seen_siblings.0.extract_if(.., is_done)) {
            if self.is_up(member) {
                self.garbage_mut().note_compared(member, progress.as_of_ms);
            }
        }
    }

    /// The members to compare with now, because no body has been stored for a commit span. Those compared longest ago come first.
    pub(super) fn members_after_last_body(&mut self) -> Vec<NodeId> {
        if !self.garbage_mut().take_due_comparisons() {
            return Vec::new();
        }
        let members = self.layout().members().iter().map(|member| member.id);
        let mut due = Vec::from_iter(members.filter(|node| self.is_up(*node) && self.wants_to_see_siblings(*node)));
        due.sort_by_cached_key(|node| self.garbage().contact(*node).compared_ms);
        due.truncate(COMPARISONS_MAX);
        due
    }
}
