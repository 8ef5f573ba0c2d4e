//! The messages with which nodes keep the Chord ring in order. They carry no positions, because
//! those follow from the ids ([`ChordPeer::of`](crate::chord::ChordPeer::of)).

use alloc::vec::Vec;

use crate::chord::{Hop, Neighbours};
use crate::types::ids::{NodeId, Position};

/// A message that maintains or queries the Chord ring. It may be lost, duplicated or late: requests are retried, and a
/// reply that no node waits for is ignored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ChordMessage {
    /// Asks a node for its predecessor and successors on the Chord ring.
    NeighboursRequest {
        /// An id that the asker chooses, and that the reply repeats.
        token: u64,
    },
    /// The answer to [`Self::NeighboursRequest`].
    NeighboursReply {
        /// The token of the request that this reply answers.
        token: u64,
        /// The sender's predecessor and successors on the Chord ring.
        neighbours: Neighbours,
    },
    /// Notifies the receiver that the sender regards it as its successor.
    Notify,
    /// Asks for the next hop towards a position on the Chord ring.
    Find {
        /// An id that the asker chooses, and that the reply repeats.
        token: u64,
        to: Position,
        /// Nodes that did not answer the asker. The answer leaves them out.
        dead: Vec<NodeId>,
    },
    /// The answer to [`Self::Find`].
    FindReply {
        /// The token of the request that this reply answers.
        token: u64,
        /// The candidates for the position's owner, or nodes that are closer to the position.
        hop: Hop,
    },
}
