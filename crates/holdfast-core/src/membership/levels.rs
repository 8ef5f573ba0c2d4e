//! Remembers each member's format level, and watches for running members whose release this node refuses (rule L8).
//!
//! Gossip forgets a dead member's level when all others restart. Features that need the level on all members would then
//! stay unavailable until its removal, against rule T1. So each node stores the levels that it has seen.
//!
//! **Weak**: a member may be downgraded while it is down. Going back to an older release is not supported.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::layout::{Layout, MemberRole};
use crate::membership::Membership;
use crate::types::ids::NodeId;
use crate::types::member::state::MemberState;
use crate::types::storage::{Batch, Space, Storage};
use crate::types::time::Now;
use crate::wire::PEER_LEVEL_MIN;
use crate::wire::effect::{Effect, Notice};
use crate::wire::format::rows::{decode, encode};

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

    /// Updates [`Self::older_members`], and reports a change. A stored level does not count, because that member may
    /// have been upgraded since.
    pub(crate) fn judge_older_members(&mut self, now: Now, layout: &Layout, effects: &mut Vec<Effect>) {
        let is_older = |node: &NodeId| {
            !self.is_known_to_have(*node, PEER_LEVEL_MIN)
                && self.gossip.facts_of(*node).is_some()
                && !self.is_connected(*node)
                && layout.role(*node) != Some(MemberRole::Gone)
                && matches!(
                    self.gossip.state_of(now, *node, false),
                    MemberState::Up | MemberState::Suspect
                )
        };
        let older = Vec::from_iter(layout.members().iter().map(|member| member.id).filter(is_older));
        if older != self.older_members {
            effects.push(Effect::Notice(Notice::OlderMembers(older.clone())));
            self.older_members = older;
        }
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
