//! Computes the next hop of a Chord lookup: the owners of the position if it lies before this node's successor, or else
//! the nearest known nodes before the position.

use alloc::vec::Vec;

use crate::chord::{ChordPeer, ChordTable, FINGERS, distance, is_between};
use crate::types::ids::{NodeId, Position};

/// The most nodes that a [`Hop::Closer`] lists. More than one, because the nearest may have died.
const NAMED: usize = 4;

/// The next hop of a Chord lookup.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Hop {
    /// The nodes that may own the position on the Chord ring: the first live one in this list owns it.
    Owners(Vec<ChordPeer>),
    /// Nodes that lie before the target position and closer to it, nearest first. Empty if none is known.
    Closer(Vec<ChordPeer>),
}

impl ChordTable {
    /// The next hop towards a position, without nodes that the asker has found dead. Only the node
    /// right before a position names its owners, because what others know of distant successors may
    /// be many cycles old.
    #[must_use]
    pub fn hop(&self, to: Position, dead: &[NodeId]) -> Hop {
        let is_own = match self.predecessor {
            Some(before) => is_between(before.at, to, self.me.at) || to == self.me.at,
            None => self.successors.is_empty(),
        };
        let is_alive = |peer: &&ChordPeer| !dead.contains(&peer.node);
        let next = self.successors.iter().filter(is_alive);
        if is_own {
            return Hop::Owners(core::iter::once(&self.me).chain(next).copied().collect());
        }
        let is_next = |peer: &ChordPeer| is_between(self.me.at, to, peer.at) || to == peer.at;
        if next.clone().next().is_some_and(is_next) {
            return Hop::Owners(next.copied().collect());
        }
        let known = self.fingers.iter().flatten().chain(&self.successors).filter(is_alive);
        let known = known.filter(|peer| is_between(self.me.at, peer.at, to));
        let mut before: Vec<ChordPeer> = known.copied().collect();
        before.sort_unstable_by_key(|peer| distance(peer.at, to));
        before.dedup();
        before.truncate(NAMED);
        Hop::Closer(before)
    }

    /// The finger to refresh in this stabilization cycle, and the position to look up for it. Fingers whose positions
    /// lie before the successor are set to the successor without a lookup.
    pub fn next_finger(&mut self) -> (usize, Position) {
        let reach = self.successor().map_or(0, |peer| distance(self.me.at, peer.at));
        let near = FINGERS - reach.leading_zeros() as usize;
        let next = self.successor();
        self.fingers[..near].fill(next);
        if self.next_finger < near || self.next_finger >= FINGERS {
            self.next_finger = near.min(FINGERS - 1);
        }
        let power = self.next_finger;
        self.next_finger = power + 1;
        (power, Position(self.me.at.0.wrapping_add(1 << power)))
    }

    /// Stores the result of a finger's lookup in the finger table.
    pub fn set_finger(&mut self, power: usize, peer: ChordPeer) {
        if let Some(finger) = self.fingers.get_mut(power) {
            *finger = Some(peer).filter(|peer| *peer != self.me);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chord::tests::peer;

    fn table(successors_max: usize) -> ChordTable {
        let members: Vec<ChordPeer> = [10, 20, 30, 40, 50, 60, 70].map(peer).to_vec();
        ChordTable::with_members(peer(10), &members, successors_max)
    }

    #[test]
    fn only_the_node_right_before_a_position_names_its_owners() {
        let hop = |to: u64, dead: &[u64]| {
            let dead: Vec<NodeId> = dead.iter().map(|node| NodeId(*node)).collect();
            table(3).hop(Position(to), &dead)
        };
        let owners = |peers: &[u64]| Hop::Owners(peers.iter().map(|at| peer(*at)).collect());
        assert_eq!(hop(15, &[]), owners(&[20, 30, 40]));
        assert_eq!(hop(20, &[]), owners(&[20, 30, 40]));
        assert_eq!(
            hop(25, &[]),
            Hop::Closer([20].map(peer).to_vec()),
            "a node may have joined between 20 and 30"
        );
        assert_eq!(
            hop(25, &[20]),
            owners(&[30, 40]),
            "20 is dead, so this node is right before 25"
        );
        assert_eq!(hop(10, &[]), owners(&[10, 20, 30, 40]));
        assert_eq!(hop(75, &[20]), owners(&[10, 30, 40]), "the ring wraps around");
    }

    #[test]
    fn other_nodes_name_the_nearest_nodes_before_it() {
        // The fingers of 10: 1, 2, 4 and 8 ahead is 20; 16 ahead is 30; 32 ahead is 50; beyond 70
        // is 10 itself.
        let closer = |to: u64, dead: &[NodeId]| table(1).hop(Position(to), dead);
        assert_eq!(closer(65, &[]), Hop::Closer([50, 30, 20].map(peer).to_vec()));
        assert_eq!(
            closer(50, &[]),
            Hop::Closer([30, 20].map(peer).to_vec()),
            "before it, not at it"
        );
        assert_eq!(
            closer(65, &[NodeId(50), NodeId(30)]),
            Hop::Closer([20].map(peer).to_vec())
        );
    }

    #[test]
    fn a_single_node_owns_every_position() {
        let alone = ChordTable::with_members(peer(10), &[], 2);
        for to in [0, 10, 11, u64::MAX] {
            assert_eq!(alone.hop(Position(to), &[]), Hop::Owners([10].map(peer).to_vec()));
        }
    }

    #[test]
    fn fingers_are_refreshed_in_turn_except_near_ones() {
        let mut table = table(2);
        assert_eq!(
            table.next_finger(),
            (4, Position(26)),
            "the successor is 10 ahead, so it is the finger for 1, 2, 4 and 8"
        );
        assert_eq!(table.next_finger(), (5, Position(42)));
        table.set_finger(5, peer(60));
        assert!(table.fingers().any(|finger| finger == (5, peer(60))));
        for power in 6..FINGERS {
            assert_eq!(table.next_finger().0, power);
        }
        assert_eq!(table.next_finger().0, 4, "the next turn begins");
        table.set_finger(6, peer(10));
        assert!(
            table.fingers().all(|(_, finger)| finger != peer(10)),
            "a node is not its own finger"
        );
    }
}
