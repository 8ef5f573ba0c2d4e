//! Finds out when this node has seen all siblings that a member held, so that garbage collection need not wait for that
//! member during a later absence (rule X1).
//!
//! A comparison proves that if the member first confirmed that all its siblings are in its records, and every key that
//! differed has been repaired.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::anti_entropy::AntiEntropyStep;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::ids::NodeId;
use crate::types::place::Place;

/// The most comparisons that begin at once when writes of bodies pause. Further members await their periodic turn.
const COMPARISONS_MAX: usize = 8;

/// For each member, the comparison that may prove that this node has seen all of the member's siblings.
#[derive(Default)]
pub(super) struct SeenSiblings(BTreeMap<NodeId, Progress>);

struct Progress {
    /// When the member confirmed that all its siblings are in its records, in Unix milliseconds.
    as_of_ms: u64,
    are_rows_compared: bool,
    /// The keys that the comparison found to differ and that are still being repaired, possibly after its end.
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

    /// Stops tracking a failed comparison with a member, unless it has covered all rows and only waits for repairs.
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
    /// Whether a comparison with this member should try to prove that all its siblings were seen (rule X1). It cannot
    /// while any member holds hints, because a stand-in could later hand it the only copy of a sibling.
    pub(super) fn wants_to_see_siblings(&self, member: NodeId) -> bool {
        let has_hints = self.hints().index().has_any() || self.membership().gossip.all_hint_holders().next().is_some();
        !has_hints && self.garbage().lacks_comparison(member)
    }

    /// Stores the time of each comparison whose repairs have all ended, unless its member is down, which repairs skip.
    pub(super) fn note_seen_siblings(&mut self) {
        let is_done = |_: &NodeId, progress: &mut Progress| progress.are_rows_compared && progress.repairing.is_empty();
        for (member, progress) in Vec::from_iter(self.anti_entropy.seen_siblings.0.extract_if(.., is_done)) {
            if self.is_up(member) {
                self.garbage_mut().note_compared(member, progress.as_of_ms);
            }
        }
    }

    /// The members to compare with once no body was stored for a commit span (rule X1), least recently compared first.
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
