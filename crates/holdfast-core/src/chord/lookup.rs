//! Looks up the owner of a position, node by node. The lookup is iterative: the asker itself goes
//! from node to node. So it sees the path, and a node that has died on the way costs one timeout
//! and not the lookup.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::chord::{ChordPeer, Hop, distance};
use crate::types::ids::{NodeId, Position};

/// The most nodes that one lookup asks. Far above any real path, it only ends lookups that run in circles.
const ASKED_MAX: usize = 256;

/// The most dead nodes that one lookup request lists.
pub const DEAD_MAX: usize = 64;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LookupResult {
    /// The nodes that answered the lookup, beginning with the asker. The last one is the owner, if it was found.
    pub path: Vec<ChordPeer>,
    /// How many nodes did not answer during the lookup.
    pub timeouts: usize,
    /// The owner of the position on the Chord ring.
    pub owner: Option<ChordPeer>,
}

/// A Chord lookup in progress.
#[derive(Clone, Debug)]
pub struct Lookup {
    to: Position,
    /// Candidates for the lookup's next hop, sorted by their distance before the target position.
    known: BTreeMap<(u64, NodeId), ChordPeer>,
    /// Candidates for the owner of the target position, most likely first.
    owners: Vec<ChordPeer>,
    dead: Vec<NodeId>,
    /// Nodes that have answered, each with the number of dead nodes known at that time. A node may be asked again once
    /// more dead nodes are known, because its answer may change.
    asked: BTreeMap<NodeId, usize>,
    path: Vec<ChordPeer>,
    owner: Option<ChordPeer>,
}

impl Lookup {
    /// Begins a lookup of the position `to` at the nodes `from`, which may lie anywhere on the ring.
    #[must_use]
    pub fn new(to: Position, from: impl IntoIterator<Item = ChordPeer>) -> Self {
        let mut lookup = Self {
            to,
            known: BTreeMap::new(),
            owners: Vec::new(),
            dead: Vec::new(),
            asked: BTreeMap::new(),
            path: Vec::new(),
            owner: None,
        };
        from.into_iter().for_each(|peer| lookup.learn(peer));
        lookup
    }

    /// The position whose owner is looked up.
    #[must_use]
    pub const fn to(&self) -> Position {
        self.to
    }

    /// The latest [`DEAD_MAX`] nodes that did not answer, for [`crate::chord::ChordTable::hop`] to leave out.
    #[must_use]
    pub fn dead(&self) -> &[NodeId] {
        &self.dead[self.dead.len().saturating_sub(DEAD_MAX)..]
    }

    /// The node to ask next: a candidate for the owner, which any answer confirms, or else the known node nearest
    /// before the position. `None` if the owner is found, or no node is left that may know it.
    #[must_use]
    pub fn next(&self) -> Option<ChordPeer> {
        if self.owner.is_some() || self.path.len() + self.dead.len() >= ASKED_MAX {
            return None;
        }
        let owner = self.owners.first().copied();
        let is_exhausted = |peer: &&ChordPeer| self.asked.get(&peer.node) == Some(&self.dead.len());
        owner.or_else(|| self.known.values().find(|peer| !is_exhausted(peer)).copied())
    }

    /// Advances the lookup with a node's answer.
    pub fn answered(&mut self, by: ChordPeer, hop: Hop) {
        self.path.push(by);
        if self.owners.first() == Some(&by) {
            self.owner = Some(by);
            return;
        }
        self.asked.insert(by.node, self.dead.len());
        match hop {
            Hop::Owners(owners) if owners.first() == Some(&by) => self.owner = Some(by),
            Hop::Owners(owners) => {
                self.owners = owners;
                self.owners.retain(|peer| !self.dead.contains(&peer.node));
            }
            Hop::Closer(peers) => peers.into_iter().for_each(|peer| self.learn(peer)),
        }
    }

    /// Marks a node that did not answer as dead for the rest of the lookup.
    pub fn unanswered(&mut self, peer: ChordPeer) {
        self.dead.push(peer.node);
        self.known.remove(&(distance(peer.at, self.to), peer.node));
        self.owners.retain(|owner| *owner != peer);
    }

    /// The owner of the target position, once that node has answered.
    #[must_use]
    pub const fn owner(&self) -> Option<ChordPeer> {
        self.owner
    }

    /// The nodes that answered the lookup, in order. The last one is the owner, if it was found.
    #[must_use]
    pub fn path(&self) -> &[ChordPeer] {
        &self.path
    }

    /// How many nodes did not answer during the lookup.
    #[must_use]
    pub fn timeouts(&self) -> usize {
        self.dead.len()
    }

    fn learn(&mut self, peer: ChordPeer) {
        if !self.dead.contains(&peer.node) {
            self.known.insert((distance(peer.at, self.to), peer.node), peer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chord::ChordTable;
    use crate::chord::tests::peer;

    fn ring(count: u64, successors_max: usize) -> BTreeMap<NodeId, ChordTable> {
        let members: Vec<ChordPeer> = (1..=count).map(|number| peer(number << 40)).collect();
        let tables = members
            .iter()
            .map(|me| (me.node, ChordTable::with_members(*me, &members, successors_max)));
        tables.collect()
    }

    fn run(ring: &BTreeMap<NodeId, ChordTable>, mut lookup: Lookup) -> Lookup {
        while let Some(asked) = lookup.next() {
            match ring.get(&asked.node) {
                Some(table) => lookup.answered(asked, table.hop(lookup.to(), lookup.dead())),
                None => lookup.unanswered(asked),
            }
        }
        lookup
    }

    #[test]
    fn a_lookup_finds_the_first_node_at_or_after_the_position() {
        let ring = ring(64, 2);
        for to in [0, 1, 5 << 40, (5 << 40) + 1, 64 << 40, (64 << 40) + 1, u64::MAX] {
            let lookup = run(&ring, Lookup::new(Position(to), [peer(9 << 40)]));
            let expected = ring.keys().find(|node| node.0 >= to).or_else(|| ring.keys().next());
            assert_eq!(lookup.owner().map(|found| found.node).as_ref(), expected, "{to:x}");
            assert_eq!(lookup.path().last().copied(), lookup.owner());
            assert!(
                lookup.path().len() <= 8 && lookup.timeouts() == 0,
                "{:?}",
                lookup.path()
            );
        }
    }

    #[test]
    fn dead_nodes_are_bypassed_and_the_next_successor_is_the_owner() {
        let mut ring = ring(64, 3);
        let to = Position((40 << 40) + 1);
        let whole = run(&ring, Lookup::new(to, [peer(9 << 40)]));
        assert_eq!(whole.owner(), Some(peer(41 << 40)));
        let on_the_way = whole.path()[1];
        ring.remove(&on_the_way.node);
        ring.remove(&peer(41 << 40).node);
        let lookup = run(&ring, Lookup::new(to, [peer(9 << 40)]));
        assert_eq!(lookup.owner(), Some(peer(42 << 40)));
        assert!(lookup.timeouts() >= 2, "both were asked");
    }

    #[test]
    fn a_lookup_ends_when_no_node_knows_more_or_after_too_many_nodes() {
        let mut lookup = Lookup::new(Position(7), [peer(1)]);
        lookup.answered(peer(1), Hop::Closer(Vec::new()));
        assert_eq!((lookup.next(), lookup.owner()), (None, None));
        let mut lookup = Lookup::new(Position(1 << 60), [peer(1)]);
        let mut asked = 0;
        while let Some(peer_asked) = lookup.next() {
            asked += 1;
            lookup.answered(peer_asked, Hop::Closer([peer(asked + 1)].to_vec()));
        }
        assert_eq!(asked as usize, ASKED_MAX);
    }
}
