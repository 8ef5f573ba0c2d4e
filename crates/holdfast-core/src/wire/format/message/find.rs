//! The encoding of a key's route, which a node sends to a gateway: the next Chord hop, and the key's placement.

use alloc::string::String;
use alloc::vec::Vec;

use crate::chord::{ChordPeer, DEAD_MAX, Hop, SUCCESSORS};
use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::ids::NodeId;
use crate::wire::format::encoding::{Checked, Limited, ListOf, Plain};
use crate::wire::format::field::Field;
use crate::wire::format::limit::ADDRESS_BYTES_MAX;
use crate::wire::format::table::{in_order, tagged};
use crate::wire::route_reply::{KeyRoute, PLACED_MAX, RouteReply};

/// The most nodes in one list of a lookup: dead nodes, a node with its successors, or the start of a preference list.
const NAMED_MAX: usize = largest([DEAD_MAX, SUCCESSORS + 1, PLACED_MAX]);

const fn largest(of: [usize; 3]) -> usize {
    let first = if of[0] > of[1] { of[0] } else { of[1] };
    if first > of[2] { first } else { of[2] }
}

fn check_length<T>(list: &[T]) -> Result<(), DecodeError> {
    if list.len() > 2 * NAMED_MAX {
        return Err(DecodeError::TooLong { what: "list of nodes" });
    }
    Ok(())
}

pub(super) const NODES: Checked<Plain, Vec<NodeId>> = Checked(Plain, |nodes| check_length(nodes));

const PEERS: Checked<Plain, Vec<ChordPeer>> = Checked(Plain, |peers| check_length(peers));

type Addresses = Vec<(NodeId, String)>;

const ADDRESSES: Checked<ListOf<(Plain, Limited)>, Addresses> =
    Checked(ListOf((Plain, Limited("address", ADDRESS_BYTES_MAX))), |addresses| {
        check_length(addresses)
    });

in_order! {
    KeyRoute: partition_bits, partition, members, nodes as NODES;
    RouteReply: hop, key_route, addresses as ADDRESSES;
}

tagged! {
    Hop, "hop":
    0 Owners(peers as PEERS);
    1 Closer(peers as PEERS);
}

impl Field for ChordPeer {
    const BYTES_MIN: usize = NodeId::BYTES_MIN;

    fn write(&self, to: &mut Encoder) {
        self.node.write(to);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        NodeId::read(from).map(Self::of)
    }
}
