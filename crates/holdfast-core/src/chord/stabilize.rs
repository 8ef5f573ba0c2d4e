//! Keeps the ring correct while nodes join and die (Zave's *stabilize* and *rectify*). In each
//! cycle a node asks its successor for its neighbours and takes over its successor list. If that
//! names a node between the two, the node asks that one, too. In the end it notifies its successor.
//!
//! Two rules make this correct where the first published protocol was not. A node takes another one
//! for its successor only after that one has answered it. And a predecessor gives way to a node
//! farther away only when it is dead.

use alloc::vec::Vec;

use crate::chord::{ChordFlaw, ChordPeer, ChordTable, Neighbours, distance, is_between};

impl ChordTable {
    /// This node's nearest successor, which stabilization asks next, or `None` if this node is alone.
    #[must_use]
    pub fn successor(&self) -> Option<ChordPeer> {
        self.successors.first().copied()
    }

    /// Adopts the successor's list of successors. Returns a candidate that may lie between this node and the successor.
    /// The caller must ask that candidate, and pass its answer to [`Self::candidate_answered`].
    pub fn successor_answered(&mut self, neighbours: &Neighbours) -> Option<ChordPeer> {
        if self.successor() != Some(neighbours.of) {
            // Ignores the answer of a former successor: a nearer node was found meanwhile, or it was presumed dead.
            return None;
        }
        let claims = neighbours.predecessor;
        let candidate = claims.filter(|peer| is_between(self.me.at, peer.at, neighbours.of.at));
        self.adopt_successors(neighbours.of, &neighbours.successors);
        match candidate {
            Some(peer) if ChordFlaw::CandidateUnasked.is(self.flaw) => {
                let rest = self.successors.clone();
                self.adopt_successors(peer, &rest);
                None
            }
            _ => candidate,
        }
    }

    /// Makes a candidate that has answered the new successor, if it is still nearer than the present one.
    pub fn candidate_answered(&mut self, neighbours: &Neighbours) {
        if self.is_nearer(neighbours.of) {
            self.adopt_successors(neighbours.of, &neighbours.successors);
        }
    }

    /// Whether a node lies nearer than the successor. A node that has joined tells its predecessor,
    /// which then asks it at once and not only in the next cycle.
    #[must_use]
    pub fn is_nearer(&self, peer: ChordPeer) -> bool {
        let is_nearer = |now: ChordPeer| is_between(self.me.at, peer.at, now.at);
        peer != self.me && self.successor().is_none_or(is_nearer)
    }

    /// Removes a dead or departed node from the successors and fingers. The successor list stays shorter until the next
    /// stabilization cycle. A dead predecessor stays until another node claims its place ([`Self::notified`]).
    pub fn remove(&mut self, peer: ChordPeer) {
        self.successors.retain(|own| *own != peer);
        self.fingers
            .iter_mut()
            .filter(|finger| **finger == Some(peer))
            .for_each(|finger| *finger = None);
    }

    /// Handles Chord's *notify* from a node that regards this node as its successor. Returns the known predecessor if
    /// that lies nearer: the caller must probe it, and call [`Self::replace_predecessor`] if it is dead.
    pub fn notified(&mut self, by: ChordPeer) -> Option<ChordPeer> {
        if by == self.me {
            return None;
        }
        if self.successors.is_empty() {
            // This node was alone on the ring, so the notifying node also becomes its successor.
            self.successors.push(by);
        }
        match self.predecessor {
            Some(old) if old == by => None,
            Some(old) if !is_between(old.at, by.at, self.me.at) => Some(old),
            _ => {
                self.predecessor = Some(by);
                None
            }
        }
    }

    /// Replaces a dead predecessor by the node that has claimed its place.
    pub fn replace_predecessor(&mut self, old: ChordPeer, by: ChordPeer) {
        if self.predecessor == Some(old) && !ChordFlaw::DeadPredecessorKept.is(self.flaw) {
            self.predecessor = Some(by);
        }
    }

    /// Sets the successor, and behind it the successor's own list. On a small ring the list ends
    /// before this node.
    pub(super) fn adopt_successors(&mut self, next: ChordPeer, rest: &[ChordPeer]) {
        let mut list = Vec::with_capacity(self.successors_max);
        if ChordFlaw::JoinsWithOneSuccessor.is(self.flaw) && self.successors.is_empty() {
            list.push(next);
        } else {
            let mut last = 0;
            for peer in core::iter::once(&next).chain(rest) {
                // The list must ascend by distance, so it ends where it would wrap around to this node.
                let far = distance(self.me.at, peer.at);
                if far <= last || list.len() == self.successors_max {
                    break;
                }
                last = far;
                list.push(*peer);
            }
        }
        if ChordFlaw::OldListKept.is(self.flaw) {
            let known = self.successors.iter().filter(|own| **own != next).copied();
            list.truncate(1);
            list.extend(known);
            list.truncate(self.successors_max);
        }
        self.successors = list;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chord::tests::peer;

    fn table(at: u64, members: &[u64], successors_max: usize) -> ChordTable {
        let members: Vec<ChordPeer> = members.iter().map(|at| peer(*at)).collect();
        ChordTable::with_members(peer(at), &members, successors_max)
    }

    #[test]
    fn a_candidate_becomes_the_successor_only_after_it_answered() {
        let mut ten = table(10, &[20, 30, 40], 3);
        let mut twenty = table(20, &[10, 30, 40], 3);
        assert_eq!(twenty.notified(peer(15)), None, "15 is nearer than 10");
        assert_eq!(ten.successor_answered(&twenty.neighbours()), Some(peer(15)));
        assert_eq!(ten.successors(), [peer(20), peer(30), peer(40)], "not yet");
        let mut fifteen = ChordTable::alone(peer(15), 3);
        assert!(fifteen.join(&ten.neighbours()));
        ten.candidate_answered(&fifteen.neighbours());
        assert_eq!(ten.successors(), [peer(15), peer(20), peer(30)]);
        ten.candidate_answered(&twenty.neighbours());
        assert_eq!(ten.successor(), Some(peer(15)), "a late answer changes nothing");
    }

    #[test]
    fn the_next_successor_replaces_a_dead_one_and_the_list_refills() {
        let mut ten = table(10, &[20, 30, 40, 50], 3);
        ten.remove(peer(20));
        assert_eq!(ten.successors(), [peer(30), peer(40)]);
        let mut thirty = table(30, &[10, 20, 40, 50], 3);
        assert_eq!(
            thirty.notified(peer(10)),
            Some(peer(20)),
            "the known predecessor must be asked"
        );
        thirty.replace_predecessor(peer(20), peer(10));
        assert_eq!(thirty.predecessor(), Some(peer(10)));
        assert_eq!(ten.successor_answered(&thirty.neighbours()), None);
        assert_eq!(ten.successors(), [peer(30), peer(40), peer(50)]);
        assert_eq!(
            ten.successor_answered(&table(40, &[10, 30], 3).neighbours()),
            None,
            "it is not the successor"
        );
    }

    #[test]
    fn a_successor_list_ends_before_the_node_itself() {
        let mut ten = table(10, &[20, 30], 8);
        ten.successor_answered(&table(20, &[10, 30], 8).neighbours());
        assert_eq!(ten.successors(), [peer(20), peer(30)]);
        ten.remove(peer(20));
        ten.remove(peer(30));
        assert_eq!(ten.successor(), None, "alone");
        assert_eq!(ten.notified(peer(30)), None);
        assert_eq!((ten.successor(), ten.predecessor()), (Some(peer(30)), Some(peer(30))));
    }
}
