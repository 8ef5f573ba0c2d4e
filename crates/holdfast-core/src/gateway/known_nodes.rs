//! The nodes to which a gateway keeps connections: those configured at its start, and those it met in lookups. Their
//! number is bounded, however large the cluster is.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use crate::chord::ChordPeer;
use crate::types::ids::NodeId;
use crate::types::time::Now;

/// The most nodes to which a gateway stays connected, unless more are busy at once. That is enough for the homes of the
/// keys in use, and for some nodes that lookups pass through.
const NODES_MAX: usize = 64;

/// For how long a gateway tries a node last after a request to that node has timed out.
const UNRESPONSIVE_US: u64 = 5_000_000;

#[derive(Debug)]
struct KnownNode {
    address: String,
    used_us: u64,
    /// Until this time the gateway tries the node last, because a request to it has timed out.
    unresponsive_until_us: u64,
}

/// The nodes that a gateway knows, and which of them it is connected to.
#[derive(Debug, Default)]
pub(crate) struct KnownNodes {
    known: BTreeMap<NodeId, KnownNode>,
    up: BTreeSet<NodeId>,
    is_changed: bool,
}

impl KnownNodes {
    /// Records a node's address. If too many nodes are known, the least recently used idle one is evicted. A busy node
    /// stays, because eviction would cut its connection.
    pub(super) fn learn(&mut self, now: Now, node: NodeId, address: &str, is_busy: impl Fn(NodeId) -> bool) {
        if address.is_empty() {
            return;
        }
        if let Some(entry) = self.known.get_mut(&node) {
            if entry.address != address {
                entry.address = address.into();
                self.is_changed = true;
            }
            return;
        }
        if self.known.len() >= NODES_MAX {
            // Do not evict a node that was added just now, because the nodes of one lookup reply are needed together.
            let is_idle = |(node, entry): &(&NodeId, &KnownNode)| entry.used_us < now.mono_us && !is_busy(**node);
            let oldest = self.known.iter().filter(is_idle).min_by_key(|(_, entry)| entry.used_us);
            if let Some(oldest) = oldest.map(|(node, _)| *node) {
                self.known.remove(&oldest);
            }
        }
        let entry = KnownNode {
            address: address.into(),
            used_us: now.mono_us,
            unresponsive_until_us: 0,
        };
        self.known.insert(node, entry);
        self.is_changed = true;
    }

    /// All nodes that the gateway knows, with their addresses, if any has changed since the last call.
    pub(super) fn take_changed(&mut self) -> Option<Vec<(NodeId, String)>> {
        let list = || self.known.iter().map(|(node, entry)| (*node, entry.address.clone()));
        core::mem::take(&mut self.is_changed).then(|| list().collect())
    }

    pub(super) fn set_up(&mut self, node: NodeId, is_up: bool) {
        if is_up {
            self.up.insert(node);
        } else {
            self.up.remove(&node);
        }
    }

    /// Whether this gateway is connected to a node, or trying to connect.
    pub(super) fn knows(&self, node: NodeId) -> bool {
        self.known.contains_key(&node)
    }

    pub(super) fn is_any_up(&self) -> bool {
        !self.up.is_empty()
    }

    pub(super) fn is_up(&self, node: NodeId) -> bool {
        self.up.contains(&node)
    }

    /// Whether a request to the node has timed out recently, so that the gateway should try it last.
    pub(super) fn is_unresponsive(&self, now: Now, node: NodeId) -> bool {
        self.known
            .get(&node)
            .is_some_and(|entry| entry.unresponsive_until_us > now.mono_us)
    }

    /// Marks a node as unresponsive, because a request to it has timed out.
    pub(super) fn unanswered(&mut self, now: Now, node: NodeId) {
        if let Some(entry) = self.known.get_mut(&node) {
            entry.unresponsive_until_us = now.after_us(UNRESPONSIVE_US);
        }
    }

    /// Marks a node as responsive and recently used, because a message from it has arrived.
    pub(super) fn received_from(&mut self, now: Now, node: NodeId) {
        if let Some(entry) = self.known.get_mut(&node) {
            (entry.unresponsive_until_us, entry.used_us) = (0, now.mono_us);
        }
    }

    /// The connected nodes, rotated by `turn` to spread the load. If none is connected, all known nodes.
    pub(super) fn rotated(&self, turn: u64) -> Vec<NodeId> {
        let mut nodes: Vec<NodeId> = self.up.iter().copied().collect();
        if nodes.is_empty() {
            nodes = self.known.keys().copied().collect();
        }
        let first = turn.checked_rem(nodes.len() as u64).unwrap_or(0);
        nodes.rotate_left(first as usize);
        nodes
    }

    /// The connected nodes, or all known ones if none is connected, with their positions on the Chord ring.
    pub(super) fn chord_peers(&self) -> impl Iterator<Item = ChordPeer> {
        self.rotated(0).into_iter().map(ChordPeer::of)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(mono_us: u64) -> Now {
        Now { wall_ms: 0, mono_us }
    }

    const fn never_busy(_: NodeId) -> bool {
        false
    }

    #[test]
    fn the_least_recently_used_idle_node_makes_room() {
        let mut known_nodes = KnownNodes::default();
        for node in 0..NODES_MAX as u64 {
            known_nodes.learn(at(node), NodeId(node), "host:1", never_busy);
        }
        known_nodes.received_from(at(1_000), NodeId(0));
        assert_eq!(known_nodes.take_changed().map(|list| list.len()), Some(NODES_MAX));
        assert_eq!(known_nodes.take_changed(), None);
        known_nodes.learn(at(2_000), NodeId(999), "host:1", never_busy);
        let list = known_nodes.take_changed().expect("changed");
        assert_eq!(list.len(), NODES_MAX);
        assert!(!list.iter().any(|(node, _)| *node == NodeId(1)) && list.iter().any(|(node, _)| *node == NodeId(0)));
        known_nodes.learn(at(2_000), NodeId(998), "host:1", |node| node != NodeId(7));
        assert!(
            !known_nodes.knows(NodeId(7)) && known_nodes.knows(NodeId(2)),
            "the only idle one"
        );
        known_nodes.learn(at(2_000), NodeId(997), "host:1", |_| true);
        assert!(known_nodes.knows(NodeId(997)), "all are busy, so the bound is exceeded");
        known_nodes.take_changed();
        known_nodes.learn(at(2_000), NodeId(5), "", never_busy);
        known_nodes.learn(at(2_000), NodeId(5), "host:1", never_busy);
        assert_eq!(known_nodes.take_changed(), None, "nothing new");
        known_nodes.learn(at(2_000), NodeId(5), "other:1", never_busy);
        assert!(
            known_nodes
                .take_changed()
                .is_some_and(|list| list.contains(&(NodeId(5), "other:1".into())))
        );
    }

    #[test]
    fn nodes_take_turns_and_unresponsive_ones_are_known() {
        let mut known_nodes = KnownNodes::default();
        for node in 1..=3 {
            known_nodes.learn(at(0), NodeId(node), "host:1", never_busy);
        }
        assert_eq!(
            known_nodes.rotated(1),
            [NodeId(2), NodeId(3), NodeId(1)],
            "none is connected, so all are returned"
        );
        known_nodes.set_up(NodeId(1), true);
        known_nodes.set_up(NodeId(3), true);
        assert_eq!(
            (known_nodes.rotated(0), known_nodes.rotated(3)),
            ([1, 3].map(NodeId).to_vec(), [3, 1].map(NodeId).to_vec())
        );
        known_nodes.unanswered(at(0), NodeId(3));
        assert!(known_nodes.is_unresponsive(at(1), NodeId(3)) && !known_nodes.is_unresponsive(at(1), NodeId(1)));
        known_nodes.received_from(at(2), NodeId(3));
        assert!(!known_nodes.is_unresponsive(at(3), NodeId(3)));
    }
}
