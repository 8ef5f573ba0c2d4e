//! Plans and grants for moving the parts of an object straight to and from its nodes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::cluster::NodeJson;
use super::status::Success;

/// A node for the transfer
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = TransferNode))]
pub struct TransferNode {
    pub id: String,
    pub name: String,
    /// Address of its REST endpoint, if known
    pub rest: String,
    /// Whether the node asked can use it
    pub up: bool,
}

/// Where the body of an object is stored, with grants to read it
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ReadPlan {
    pub status: Success,
    #[cfg_attr(feature = "openapi", schema(example = "photos"))]
    pub bucket: String,
    #[cfg_attr(feature = "openapi", schema(example = "cat.jpg"))]
    pub key: String,
    /// The version that the grants read. Absent in a bucket that never had versioning
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(required = false, nullable = false))]
    pub version_id: Option<String>,
    /// Dot of the version, the one that S3 would return
    pub dot: String,
    pub etag: String,
    /// Size of the body
    pub size: u64,
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub modified: String,
    /// Headers stored with the object
    pub headers: BTreeMap<String, String>,
    /// Number of concurrent versions
    pub siblings: usize,
    /// False if the body has no chunks but is stored inline with the record. Read it from any node
    /// then
    pub direct: bool,
    /// The nodes that this response refers to
    pub nodes: Vec<TransferNode>,
    pub parts: Vec<PartToRead>,
    /// First byte of the next page. Null on the last page
    pub next: Option<u64>,
    /// When the grants expire
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub expires: String,
}

/// A part of a body, with a grant to read it
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PartToRead {
    pub number: u16,
    /// Offset in the body
    pub offset: u64,
    /// Size of the part
    pub size: u64,
    /// Size of each chunk except the last
    pub chunk_bytes: u32,
    /// Checksum of the part, if known
    pub crc64nvme: Option<String>,
    /// For each chunk the nodes that store it, preferred first, as indexes into `nodes`
    pub homes: Vec<Vec<usize>>,
    /// For the header `Authorization: Grant`
    pub grant: String,
}

/// Which nodes should receive the parts of an upload, with grants to send them
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct WritePlan {
    pub status: Success,
    #[cfg_attr(feature = "openapi", schema(example = "photos"))]
    pub bucket: String,
    #[cfg_attr(feature = "openapi", schema(example = "cat.jpg"))]
    pub key: String,
    /// The nodes that this response refers to
    pub nodes: Vec<TransferNode>,
    pub parts: Vec<PartToSend>,
    /// When the grants expire
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub expires: String,
}

/// Which node should receive a part, with a grant to send it
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PartToSend {
    pub number: u16,
    /// The preferred node, as an index into `nodes`. Any other accepts the part, too
    pub node: usize,
    /// For the header `Authorization: Grant`
    pub grant: String,
}

/// A part that was stored and added to its upload
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PartTaken {
    pub status: Success,
    /// The part's number
    pub part: u16,
    /// Size of the part
    pub bytes: u64,
    pub etag: String,
    /// The checksum from the request, verified
    pub checksum: String,
    /// The node that received it
    pub node: NodeJson,
    /// Whether this is the node that the grant names
    pub chosen: bool,
}
