//! Finds the node that owns a position without a list of all members: Chord, for gateways (rule
//! L6).
//!
//! A node keeps its next few successors on the ring of positions, its predecessor, and *fingers*:
//! nodes about 2, 4, 8 … 2⁶³ positions ahead. So a lookup that begins at any node needs about
//! ½·log₂ n questions. Successors keep the ring correct, and fingers make it fast.
//!
//! [`ChordTable`] is what a node knows, [`Stabilizer`] keeps that up to date, and [`Lookup`] finds an
//! owner. None of them sends anything: the caller carries their questions and the answers.
//!
//! **Invariant**: Chord only locates. The layout says who owns a key, and the node that is asked
//! checks it. So an outdated ring costs a hop, never a write.
//!
//! Stoica et al., SIGCOMM 2001 and ToN 2003, in the form that Zave proved correct ("Reasoning about
//! identifier spaces", TSE 2017). We differ from Zave in three ways:
//!
//! 1. A successor list shrinks when an entry dies. She pads it, but none of her conditions needs that.
//! 2. Only the node right before a position names its owner. While nodes came and went, answers from a
//!    list of twenty misdirected 26 to 150 of 10,000 lookups, and those from the first successor at most two.
//! 3. A new node notifies its predecessor, or lookups would miss it for half a minute.
//!
//! `cargo xtask sim --chord` compares path lengths with the papers' figures, and `--storms 1000` checks
//! Zave's invariant after every step.

pub(crate) mod flaw;
pub mod lookup;
pub(crate) mod message;
pub(crate) mod route;
pub(crate) mod stabilize;
pub(crate) mod stabilizer;

use alloc::vec::Vec;

pub use crate::chord::flaw::ChordFlaw;
pub use crate::chord::lookup::{DEAD_MAX, Lookup};
pub use crate::chord::message::ChordMessage;
pub use crate::chord::stabilizer::{Stabilizer, StabilizerMessage};

pub use crate::chord::route::Hop;
use crate::types::ids::{NodeId, Position};

/// The size of a node's Chord finger table: one finger for each power of two.
pub const FINGERS: usize = 64;

/// The length of a member's successor list. It must exceed the nodes that can die between two stabilization cycles.
pub const SUCCESSORS: usize = 8;

/// A node and its position on the ring.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ChordPeer {
    /// The node's ring position: a hash of its id, so that neighbours on the ring have nothing else in common.
    pub at: Position,
    pub node: NodeId,
}

impl ChordPeer {
    /// Derives a node's ring position from its id.
    #[must_use]
    pub fn of(node: NodeId) -> Self {
        let hash = blake3::derive_key("holdfast chord position v1", &node.0.to_be_bytes());
        let first = hash.first_chunk().copied().unwrap_or_default();
        Self {
            at: Position(u64::from_be_bytes(first)),
            node,
        }
    }
}

/// A node's neighbours on the ring, as the node itself knows them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Neighbours {
    /// The node whose neighbours are listed.
    pub of: ChordPeer,
    pub predecessor: Option<ChordPeer>,
    /// The node's successors on the ring, nearest first.
    pub successors: Vec<ChordPeer>,
}

/// A node's Chord routing table: its predecessor, successors and fingers.
#[derive(Clone, Debug)]
pub struct ChordTable {
    me: ChordPeer,
    predecessor: Option<ChordPeer>,
    /// The node's successors, nearest first. Empty only if the node is alone on the ring.
    successors: Vec<ChordPeer>,
    /// The length of the successor list. It must exceed the nodes that can die between two stabilization cycles.
    successors_max: usize,
    /// The finger table: for each power of two, the first known node at or after that distance.
    fingers: Vec<Option<ChordPeer>>,
    next_finger: usize,
    flaw: Option<ChordFlaw>,
}

impl ChordTable {
    /// The table of a node that knows all members. A ring must begin with more members than a node
    /// keeps successors, or the first joins could break it (Zave).
    #[must_use]
    pub fn with_members(me: ChordPeer, members: &[ChordPeer], successors_max: usize) -> Self {
        let mut ring = members.to_vec();
        ring.push(me);
        ring.sort_unstable();
        ring.dedup();
        Self::with_sorted_members(me, &ring, successors_max)
    }

    /// Like [`Self::with_members`], for members that are sorted by position and include this node.
    #[must_use]
    pub fn with_sorted_members(me: ChordPeer, ring: &[ChordPeer], successors_max: usize) -> Self {
        let own = ring.partition_point(|peer| *peer < me);
        let others = || ring[own..].iter().chain(&ring[..own]).skip(1);
        let mut table = Self::alone(me, successors_max);
        table.successors = others().take(table.successors_max).copied().collect();
        table.predecessor = (ring.len() > 1).then(|| ring[(own + ring.len() - 1) % ring.len()]);
        for (power, finger) in table.fingers.iter_mut().enumerate() {
            let to = Position(me.at.0.wrapping_add(1 << power));
            let first = ring.partition_point(|peer| peer.at < to);
            *finger = ring
                .get(first)
                .or_else(|| ring.first())
                .copied()
                .filter(|peer| *peer != me);
        }
        table
    }

    /// Joins the ring between the node `before.of` and its successor. Adopts that node's whole successor list (Zave),
    /// since with a single successor the first failure would cut this node off. Returns false if this node's position
    /// does not lie between the two. [`Lookup`] finds the right place.
    pub fn join(&mut self, before: &Neighbours) -> bool {
        let next = before.successors.first().copied().unwrap_or(before.of);
        let is_its_place = self.me.at != before.of.at && is_between(before.of.at, self.me.at, next.at);
        if is_its_place {
            self.predecessor = Some(before.of);
            self.adopt_successors(next, before.successors.get(1..).unwrap_or_default());
        }
        is_its_place
    }

    /// The routing table of a node that is alone on the ring.
    #[must_use]
    pub fn alone(me: ChordPeer, successors_max: usize) -> Self {
        Self {
            me,
            predecessor: None,
            successors: Vec::new(),
            successors_max: successors_max.max(1),
            fingers: alloc::vec![None; FINGERS],
            next_finger: 0,
            flaw: None,
        }
    }

    /// Plants a protocol flaw in the routing table, for the simulator.
    #[must_use]
    pub const fn with_flaw(mut self, flaw: Option<ChordFlaw>) -> Self {
        self.flaw = flaw;
        self
    }

    #[must_use]
    pub const fn me(&self) -> ChordPeer {
        self.me
    }

    #[must_use]
    pub const fn predecessor(&self) -> Option<ChordPeer> {
        self.predecessor
    }

    /// This node's successors on the ring, nearest first.
    #[must_use]
    pub fn successors(&self) -> &[ChordPeer] {
        &self.successors
    }

    /// The known entries of the finger table, each with the exponent of its distance.
    pub fn fingers(&self) -> impl Iterator<Item = (u32, ChordPeer)> + '_ {
        (0..)
            .zip(&self.fingers)
            .filter_map(|(power, peer)| Some((power, (*peer)?)))
    }

    /// What this node answers when it is asked for its neighbours.
    #[must_use]
    pub fn neighbours(&self) -> Neighbours {
        Neighbours {
            of: self.me,
            predecessor: self.predecessor,
            successors: self.successors.clone(),
        }
    }
}

/// Distance from one position up to another, around the ring.
pub(crate) const fn distance(from: Position, to: Position) -> u64 {
    to.0.wrapping_sub(from.0)
}

/// Whether `at` lies strictly between `after` and `before`, going up and around the ring. If both ends are equal, every
/// other position lies between them.
pub(crate) const fn is_between(after: Position, at: Position, before: Position) -> bool {
    let whole = distance(after, before).wrapping_sub(1);
    let part = distance(after, at).wrapping_sub(1);
    // If both ends are the same, `whole` wraps around to the largest number.
    part < whole
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop_assert, prop_assert_eq, proptest};

    use super::*;

    /// A node whose position and id are this number.
    pub(super) fn peer(at: u64) -> ChordPeer {
        ChordPeer {
            at: Position(at),
            node: NodeId(at),
        }
    }

    fn between(after: u64, at: u64, before: u64) -> bool {
        is_between(Position(after), Position(at), Position(before))
    }

    #[test]
    fn an_arc_wraps_around_and_excludes_its_ends() {
        assert!(between(10, 15, 20) && !between(10, 10, 20) && !between(10, 20, 20) && !between(10, 25, 20));
        assert!(between(20, 25, 10) && between(20, 5, 10) && !between(20, 15, 10));
        assert!(
            between(10, 11, 10) && between(10, 9, 10) && !between(10, 10, 10),
            "every other position"
        );
        assert!(!between(10, 10, 11) && !between(10, 11, 11), "nothing lies there");
    }

    proptest! {
        #[test]
        fn every_position_lies_on_exactly_one_of_two_arcs(a in any::<u64>(), b in any::<u64>(), x in any::<u64>()) {
            if a != b && x != a && x != b {
                prop_assert!(between(a, x, b) != between(b, x, a));
            }
            prop_assert_eq!(between(a, x, a), x != a);
        }
    }

    #[test]
    fn a_table_of_known_members_is_complete() {
        let members: Vec<ChordPeer> = [10, 40, 20, 30].map(peer).to_vec();
        let table = ChordTable::with_members(peer(30), &members, 2);
        assert_eq!(table.successors(), [peer(40), peer(10)]);
        assert_eq!(table.predecessor(), Some(peer(20)));
        let fingers: Vec<(u32, ChordPeer)> = table.fingers().collect();
        assert_eq!((fingers[0], fingers[3]), ((0, peer(40)), (3, peer(40))));
        assert_eq!(fingers[4], (4, peer(10)), "16 positions ahead lies beyond the last");
        let alone = ChordTable::with_members(peer(30), &[], 2);
        assert_eq!((alone.successors(), alone.predecessor()), (&[][..], None));
    }

    #[test]
    fn a_joining_node_takes_over_the_whole_list_only_at_its_position() {
        let members: Vec<ChordPeer> = [10, 20, 30, 40].map(peer).to_vec();
        let before = ChordTable::with_members(peer(20), &members, 3).neighbours();
        let mut joined = ChordTable::alone(peer(25), 3);
        assert!(joined.join(&before));
        assert_eq!(joined.successors(), [peer(30), peer(40), peer(10)]);
        assert_eq!(joined.predecessor(), Some(peer(20)));
        assert!(!ChordTable::alone(peer(35), 3).join(&before));
        assert!(!ChordTable::alone(peer(20), 3).join(&before), "the position is taken");
        let mut second = ChordTable::alone(peer(7), 3);
        assert!(second.join(&ChordTable::alone(peer(20), 3).neighbours()), "anywhere");
        assert_eq!(
            (second.successors(), second.predecessor()),
            (&[peer(20)][..], Some(peer(20)))
        );
    }

    #[test]
    fn positions_follow_from_ids_and_differ() {
        let mut peers: Vec<ChordPeer> = (0..100).map(|node| ChordPeer::of(NodeId(node))).collect();
        assert_eq!(peers[7], ChordPeer::of(NodeId(7)));
        peers.sort_unstable();
        peers.dedup_by_key(|peer| peer.at);
        assert_eq!(peers.len(), 100);
    }
}
