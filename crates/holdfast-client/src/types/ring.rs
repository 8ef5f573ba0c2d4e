//! Where keys lie on the ring, and the Chord tables that find them.

use serde::{Deserialize, Serialize};

use super::cluster::NodeJson;
use super::status::Success;

/// Where a key is stored
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Located))]
pub struct KeyLocation {
    pub status: Success,
    pub bucket: String,
    pub key: String,
    /// Position on the ring, in hex
    pub position: String,
    /// Partition that contains the position
    pub partition: u16,
    /// The first this many nodes of the preference list store the key
    pub homes: u8,
    /// The homes, then the members that can stand in
    pub preference_list: Vec<NodeJson>,
    /// The codes of the bucket's large chunks, which have homes of their own. A conversion may have two. Absent for
    /// copies, and if a gateway was asked
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub codes: Vec<String>,
}

/// Where some chunks of an object are stored. The server's answer has more fields.
#[derive(Debug, Serialize, Deserialize)]
pub struct ChunkLocations {
    pub chunks: Vec<ChunkLocation>,
    /// The number of the first chunk of the next page, or `None` on the last page.
    pub next: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct ChunkLocation {
    pub bytes: u64,
    /// The chunk's homes, or `None` if a gateway was asked.
    pub homes: Option<Vec<NodeJson>>,
    /// The chunk's erasure code, or `None` if each home has a full copy.
    pub erasure: Option<String>,
    /// The home of each fragment of the chunk, data fragments first. An empty slot has `None`.
    pub fragments: Option<Vec<Option<NodeJson>>>,
}

/// The Chord routing table of a node
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Table))]
pub struct ChordTableJson {
    pub status: Success,
    /// The node that answers
    pub node: NodeJson,
    /// The node's position on the ring, in hex
    #[cfg_attr(feature = "openapi", schema(example = "8208e2008e2ff716"))]
    pub position: String,
    /// The node before it on the ring, if known
    pub predecessor: Option<ChordNode>,
    /// The next nodes on the ring, nearest first
    pub successors: Vec<ChordNode>,
    /// Finger table: distant nodes, for short lookup paths
    pub fingers: Vec<Finger>,
}

/// A node and its position on the ring
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Place))]
pub struct ChordNode {
    pub node: NodeJson,
    /// Position on the ring, in hex
    #[cfg_attr(feature = "openapi", schema(example = "8208e2008e2ff716"))]
    pub position: String,
}

/// A finger: the first node at or after a position
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Finger {
    /// The Chord finger starts two to this power after the node's position
    pub power: u32,
    /// The ring position at which the Chord finger starts, in hex
    pub start: String,
    pub node: NodeJson,
    /// The node's position on the ring, in hex
    pub position: String,
}

/// The result of a Chord lookup
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Way))]
pub struct ChordRoute {
    pub status: Success,
    /// Position looked up, in hex
    pub position: String,
    /// Nodes that answered, in the order in which they were asked
    pub path: Vec<ChordNode>,
    /// Number of nodes that did not answer
    pub timeouts: usize,
    /// The node responsible for the position in Chord. Null if the lookup failed
    pub found: Option<ChordNode>,
    /// Where the key is stored, by the layout. Null if the lookup was for a position
    pub location: Option<KeyLocation>,
}
