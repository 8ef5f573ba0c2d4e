//! Runs the stabilization cycles that keep a node's Chord table correct: decides what to send next, and passes
//! the answers to [`ChordTable`]. The caller sends the messages, and says when a node has not
//! answered in time.

use alloc::collections::BTreeMap;

use crate::chord::{ChordPeer, ChordTable, Neighbours};

/// A message that Chord's stabilization asks its caller to send.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StabilizerMessage {
    /// Asks a node for its neighbours. The caller reports the answer or a timeout, with the same token.
    Ask {
        to: ChordPeer,
        /// The id by which the answer or the timeout is matched to this request.
        token: u64,
    },
    /// Notifies a node that this node regards it as its successor.
    Notify { to: ChordPeer },
}

/// The purpose of a stabilization request that awaits its answer.
#[derive(Clone, Copy, Debug)]
enum PendingQuestion {
    Successor(ChordPeer),
    Candidate,
    /// Probes whether the predecessor `old` is alive, because the node `by` claims its place.
    Predecessor {
        old: ChordPeer,
        by: ChordPeer,
    },
}

/// A node's Chord table, and its stabilization requests that await an answer. There is at most one request for the
/// current cycle, one for each claim to be the predecessor, and one for each node that has joined.
#[derive(Clone, Debug)]
pub struct Stabilizer {
    table: ChordTable,
    pending: BTreeMap<u64, PendingQuestion>,
    last_token: u64,
}

impl Stabilizer {
    #[must_use]
    pub const fn new(table: ChordTable) -> Self {
        Self {
            table,
            pending: BTreeMap::new(),
            last_token: 0,
        }
    }

    #[must_use]
    pub const fn table(&self) -> &ChordTable {
        &self.table
    }

    /// The Chord table, for the caller to set fingers and to remove dead nodes.
    pub const fn table_mut(&mut self) -> &mut ChordTable {
        &mut self.table
    }

    /// Begins a stabilization cycle by asking the successor, unless the last cycle is still running.
    pub fn begin(&mut self) -> Option<StabilizerMessage> {
        let mut pending = self.pending.values();
        let is_running = pending.any(|what| !matches!(what, PendingQuestion::Predecessor { .. }));
        let successor = self.table.successor().filter(|_| !is_running)?;
        Some(self.ask(successor, PendingQuestion::Successor(successor)))
    }

    /// Handles a node's answer to the request for its neighbours that had this token.
    pub fn answered(&mut self, token: u64, neighbours: &Neighbours) -> Option<StabilizerMessage> {
        match self.pending.remove(&token)? {
            PendingQuestion::Successor(_) => match self.table.successor_answered(neighbours) {
                Some(candidate) => Some(self.ask(candidate, PendingQuestion::Candidate)),
                None => self.notify(),
            },
            PendingQuestion::Candidate => {
                self.table.candidate_answered(neighbours);
                self.notify()
            }
            // The old predecessor is alive, and stays.
            PendingQuestion::Predecessor { .. } => None,
        }
    }

    /// Handles the timeout of the request for neighbours that had this token.
    pub fn unanswered(&mut self, token: u64) -> Option<StabilizerMessage> {
        match self.pending.remove(&token)? {
            PendingQuestion::Successor(peer) => {
                self.table.remove(peer);
                let next = self.table.successor()?;
                Some(self.ask(next, PendingQuestion::Successor(next)))
            }
            PendingQuestion::Candidate => self.notify(),
            PendingQuestion::Predecessor { old, by } => {
                self.table.replace_predecessor(old, by);
                None
            }
        }
    }

    /// Handles Chord's *notify* from a node that regards this node as its successor.
    pub fn notified(&mut self, by: ChordPeer) -> Option<StabilizerMessage> {
        let old = self.table.notified(by)?;
        Some(self.ask(old, PendingQuestion::Predecessor { old, by }))
    }

    /// Handles the news that a node has joined: asks it for its neighbours if it may be the new successor.
    pub fn arrived(&mut self, peer: ChordPeer) -> Option<StabilizerMessage> {
        self.table
            .is_nearer(peer)
            .then(|| self.ask(peer, PendingQuestion::Candidate))
    }

    fn notify(&self) -> Option<StabilizerMessage> {
        self.table.successor().map(|to| StabilizerMessage::Notify { to })
    }

    fn ask(&mut self, to: ChordPeer, why: PendingQuestion) -> StabilizerMessage {
        self.last_token += 1;
        let token = self.last_token;
        self.pending.insert(token, why);
        StabilizerMessage::Ask { to, token }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chord::tests::peer;

    fn stabilizer(at: u64) -> Stabilizer {
        let members: alloc::vec::Vec<ChordPeer> = [10, 20, 30, 40].map(peer).to_vec();
        Stabilizer::new(ChordTable::with_members(peer(at), &members, 2))
    }

    fn ask(message: Option<StabilizerMessage>) -> (ChordPeer, u64) {
        match message {
            Some(StabilizerMessage::Ask { to, token }) => (to, token),
            other => panic!("no question: {other:?}"),
        }
    }

    #[test]
    fn a_cycle_asks_the_successor_then_the_candidate_and_notifies_the_nearer() {
        let (mut ten, mut twenty) = (stabilizer(10), stabilizer(20));
        assert_eq!(twenty.notified(peer(15)), None);
        let (to, token) = ask(ten.begin());
        assert_eq!((to, ten.begin()), (peer(20), None), "one cycle at a time");
        let (to, candidate) = ask(ten.answered(token, &twenty.table().neighbours()));
        assert_eq!(to, peer(15));
        assert_eq!(
            ten.answered(token, &twenty.table().neighbours()),
            None,
            "answered already"
        );
        let mut fifteen = ChordTable::alone(peer(15), 2);
        assert!(fifteen.join(&ten.table().neighbours()));
        let last = ten.answered(candidate, &fifteen.neighbours());
        assert_eq!(last, Some(StabilizerMessage::Notify { to: peer(15) }));
        assert_eq!(ten.table().successors(), [peer(15), peer(20)]);
    }

    #[test]
    fn a_dead_successor_is_replaced_by_the_next_at_once() {
        let mut ten = stabilizer(10);
        let (_, token) = ask(ten.begin());
        let (to, token) = ask(ten.unanswered(token));
        assert_eq!(to, peer(30));
        assert_eq!(ten.unanswered(token), None, "no successor is left");
        assert_eq!(ten.begin(), None);
    }

    #[test]
    fn a_farther_predecessor_is_accepted_once_the_old_one_is_dead() {
        let mut forty = stabilizer(40);
        let (to, token) = ask(forty.notified(peer(20)));
        assert_eq!(to, peer(30));
        let thirty = stabilizer(30);
        assert_eq!(forty.answered(token, &thirty.table().neighbours()), None);
        assert_eq!(forty.table().predecessor(), Some(peer(30)), "it is still there");
        let (_, token) = ask(forty.notified(peer(20)));
        assert_eq!(forty.unanswered(token), None);
        assert_eq!(forty.table().predecessor(), Some(peer(20)));
    }

    #[test]
    fn a_new_node_is_asked_only_if_it_is_nearer_than_the_successor() {
        let mut ten = stabilizer(10);
        assert_eq!(ten.arrived(peer(25)), None);
        let (to, token) = ask(ten.arrived(peer(12)));
        assert_eq!(to, peer(12));
        assert_eq!(
            ten.unanswered(token),
            Some(StabilizerMessage::Notify { to: peer(20) }),
            "it died before it answered"
        );
    }
}
