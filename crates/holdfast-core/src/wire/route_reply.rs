//! A node's answer to a gateway that looks up the route to a key.

use alloc::string::String;
use alloc::vec::Vec;

use crate::chord::Hop;
use crate::types::ids::{NodeId, Partition};

/// The most nodes in a key's route: the homes for any bucket but the system bucket, and some possible stand-ins.
pub const PLACED_MAX: usize = 16;

/// Answers [`crate::wire::message::Message::Find`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RouteReply {
    /// The owner of the position on the Chord ring, or nodes that are closer to the position.
    pub hop: Hop,
    /// The position's partition and preference list. Only the last hop of a lookup returns them.
    pub key_route: Option<KeyRoute>,
    /// The addresses of the nodes in `hop` and `key_route`, as far as they are known.
    pub addresses: Vec<(NodeId, String)>,
}

/// A position's partition and the beginning of its preference list, according to the layout.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyRoute {
    /// The base-2 logarithm of the number of partitions.
    pub partition_bits: u8,
    pub partition: Partition,
    pub members: u32,
    /// The beginning of the preference list, at most [`PLACED_MAX`] nodes.
    pub nodes: Vec<NodeId>,
}
