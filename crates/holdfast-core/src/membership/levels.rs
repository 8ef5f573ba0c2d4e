//! Remembers each member's format level, even if the member has been down since this node started (rule L8).
//!
//! Gossip forgets a dead member's level when all others restart. Features that need the level on all members would then
//! stay unavailable until its removal, against rule T1. So each node stores the levels that it has seen.
//!
//! A member whose level was never seen counts as lacking the levels of 0.4.0 and later, as it may return with 0.3.0.
//!
//! **Weak**: a member may be downgraded while it is down. Going back to an older release is not supported.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::layout::Layout;
use crate::membership::Membership;
use crate::types::ids::NodeId;
use crate::types::member::facts::PieceFacts;
use crate::types::storage::{Batch, Space, Storage};
use crate::wire::format::rows::{decode, encode};
use crate::wire::{LEVEL_OF_0_4, LEVEL_OF_0_5};

const LEVELS_KEY: &[u8] = b"format-levels";

/// Reads the members' stored format levels. An unreadable row counts as empty, because gossip fills it again.
pub(super) fn stored_levels(storage: &dyn Storage) -> BTreeMap<NodeId, u64> {
    let row = storage.get(Space::Meta, LEVELS_KEY).ok().flatten();
    let levels = row.and_then(|row| decode::<Vec<(NodeId, u64)>>("format levels", &row).ok());
    levels.into_iter().flatten().collect()
}

impl Membership {
    fn level_of(&self, node: NodeId) -> Option<u64> {
        let gossiped = self.gossip.facts_of(node).map(|facts| facts.format_level.into());
        gossiped.or_else(|| self.stored_levels.get(&node).copied())
    }

    /// Whether a member was last seen with this format level, or a later one.
    pub(crate) fn is_known_to_have(&self, node: NodeId, level: u16) -> bool {
        node == self.me || self.level_of(node) >= Some(level.into())
    }

    /// Whether every member of the layout was last seen with this format level, or a later one.
    pub(crate) fn are_all_known_to_have(&self, layout: &Layout, level: u16) -> bool {
        (layout.members().iter()).all(|member| self.is_known_to_have(member.id, level))
    }

    /// Whether the last known format level of `node` is below `level`. False if its level is unknown.
    pub(crate) fn is_known_to_lack(&self, node: NodeId, level: u16) -> bool {
        node != self.me && self.level_of(node).is_some_and(|known| known < level.into())
    }

    /// Gossips the facts about this node's pieces, in a form that all members can read. An earlier release drops a
    /// datagram with a flag that it does not know.
    ///
    /// A member whose format level is unknown does not count as an earlier release, or each spare that joins would
    /// raise the budget for a moment. Its first datagram reports its level.
    pub(crate) fn gossip_piece_facts(&mut self, layout: &Layout, mut facts: PieceFacts) {
        let is_lacked = |level| (layout.members().iter()).any(|member| self.is_known_to_lack(member.id, level));
        // Reports damage as refilling to release 0.4.0, so that its autopilot counts this member as a loss (rule R5).
        if facts.is_damaged && is_lacked(LEVEL_OF_0_5) {
            (facts.is_damaged, facts.is_refilling) = (false, true);
        }
        facts.is_refilling = facts.is_refilling && (layout.handles_pieces() || !is_lacked(LEVEL_OF_0_4));
        self.gossip.set_piece_facts(facts);
    }

    /// Whether `node` is a spare that has joined, but that gossip has never reported as running.
    pub(crate) fn is_unstarted_spare(&self, layout: &Layout, node: NodeId) -> bool {
        layout.is_spare_or_drained_spare(node) && self.level_of(node).is_none()
    }

    /// Stores the members' format levels on disk if gossip has changed one.
    pub(crate) fn store_levels(&mut self, layout: &Layout, storage: &mut dyn Storage) {
        let members = layout.members().iter();
        let known = members.filter_map(|member| Some((member.id, self.level_of(member.id)?)));
        if (known.clone()).all(|(node, level)| self.stored_levels.get(&node) == Some(&level)) {
            return;
        }
        let (levels, mut batch) = (Vec::from_iter(known), Batch::default());
        batch.put(Space::Meta, LEVELS_KEY.to_vec(), encode(&levels, 64));
        storage.write(batch);
        self.stored_levels = levels.into_iter().collect();
    }
}
