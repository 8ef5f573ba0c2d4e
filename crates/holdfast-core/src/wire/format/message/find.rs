//! The encoding of a key's route, which a node sends to a gateway: the next Chord hop, and the key's placement.

use alloc::string::String;
use alloc::vec::Vec;

use crate::chord::{ChordPeer, DEAD_MAX, Hop, SUCCESSORS};
use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::ids::NodeId;
use crate::wire::format::field::{Field, read_all};
use crate::wire::format::limit::ADDRESS_BYTES_MAX;
use crate::wire::route_reply::{KeyRoute, PLACED_MAX, RouteReply};

/// The most nodes in one list of a lookup: dead nodes, a node with its successors, or the start of a preference list.
const NAMED_MAX: usize = largest([DEAD_MAX, SUCCESSORS + 1, PLACED_MAX]);

const OWNERS: u8 = 0;

const CLOSER: u8 = 1;

const fn largest(of: [usize; 3]) -> usize {
    let first = if of[0] > of[1] { of[0] } else { of[1] };
    if first > of[2] { first } else { of[2] }
}

/// Reads a list of node ids, and refuses one that is too long.
pub fn read_nodes(from: &mut Decoder<'_>) -> Result<Vec<NodeId>, DecodeError> {
    bounded(read_all(from, NodeId::BYTES_MIN, Field::read)?)
}

fn bounded<T>(list: Vec<T>) -> Result<Vec<T>, DecodeError> {
    if list.len() > 2 * NAMED_MAX {
        return Err(DecodeError::TooLong { what: "list of nodes" });
    }
    Ok(list)
}

impl Field for Hop {
    const BYTES_MIN: usize = 2;

    fn write(&self, to: &mut Encoder) {
        let (tag, peers) = match self {
            Self::Owners(peers) => (OWNERS, peers),
            Self::Closer(peers) => (CLOSER, peers),
        };
        to.u8(tag);
        to.count(peers.len());
        peers.iter().for_each(|peer| peer.node.write(to));
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let tag = from.u8()?;
        let peers = read_nodes(from)?.into_iter().map(ChordPeer::of).collect();
        match tag {
            OWNERS => Ok(Self::Owners(peers)),
            CLOSER => Ok(Self::Closer(peers)),
            tag => Err(DecodeError::BadTag { what: "hop", tag }),
        }
    }
}

impl Field for KeyRoute {
    const BYTES_MIN: usize = 1 + 2 + 4 + 1;

    fn write(&self, to: &mut Encoder) {
        to.u8(self.partition_bits);
        self.partition.write(to);
        to.u32(self.members);
        self.nodes.write(to);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            partition_bits: from.u8()?,
            partition: Field::read(from)?,
            members: from.u32()?,
            nodes: read_nodes(from)?,
        })
    }
}

fn read_address(from: &mut Decoder<'_>) -> Result<(NodeId, String), DecodeError> {
    Ok((Field::read(from)?, from.text("address", ADDRESS_BYTES_MAX)?.into()))
}

impl Field for RouteReply {
    const BYTES_MIN: usize = Hop::BYTES_MIN + 1 + 1;

    fn write(&self, to: &mut Encoder) {
        self.hop.write(to);
        self.key_route.write(to);
        to.count(self.addresses.len());
        for (node, address) in &self.addresses {
            node.write(to);
            to.bytes(address.as_bytes());
        }
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            hop: Field::read(from)?,
            key_route: Field::read(from)?,
            addresses: bounded(read_all(from, NodeId::BYTES_MIN + 1, read_address)?)?,
        })
    }
}
