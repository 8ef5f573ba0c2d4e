//! Repairs, and the objects that are lost or have lost their bucket.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use super::cluster::NodeJson;
use super::status::Success;

/// Progress of a node's repair
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = RepairOfNode))]
pub struct RepairStatus {
    pub status: Success,
    /// The node asked
    pub node: NodeJson,
    /// Null if no repair was started since the node's start
    pub repair: Option<Repair>,
}

/// Progress and findings of a repair
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Repair {
    /// Number of the repair since the node's start
    pub number: u64,
    pub running: bool,
    /// Current stage of the node's repair
    #[cfg_attr(feature = "openapi", schema(schema_with = super::words::repair_stages))]
    pub stage: Cow<'static, str>,
    /// Progress in percent. Never decreases, and is 100 only at the end
    #[cfg_attr(feature = "openapi", schema(minimum = 0, maximum = 100))]
    pub percent: f64,
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub begun: String,
    /// When it ended. Null while it runs
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub ended: Option<String>,
    /// Records read
    pub records: PortionJson,
    /// Chunks read
    pub chunks: PortionJson,
    /// Bytes of these chunks
    pub bytes: PortionJson,
    /// Comparison with each other member
    pub members: Vec<Compared>,
    /// Members that were down or did not complete the comparison
    pub left_out: Vec<NodeJson>,
    /// Damaged records, chunks and unreadable areas on this node's disk
    pub damaged: u64,
    /// Rows and chunks that differed between this node and another
    pub differences: u64,
    pub healed: HealedJson,
    pub unhealed: Unhealed,
    /// Null if this node was asked not to check the objects
    pub objects: Option<CheckedObjects>,
}

/// Whether the objects of all buckets have their chunks
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct CheckedObjects {
    pub checked: u64,
    /// Objects, or rests of buckets, that could not be checked, usually because a member is down
    pub unchecked: u64,
    /// Objects whose data no member has intact, or whose encryption key is gone
    pub lost: u64,
    /// The first hundred. `GET /v1/lost-objects` lists all
    pub lost_keys: Vec<LostKeyJson>,
}

/// Progress, relative to the total counted at the beginning
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Portion))]
pub struct PortionJson {
    pub done: u64,
    pub all: u64,
}

/// Progress of the comparison with a member
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Compared {
    pub member: NodeJson,
    #[cfg_attr(feature = "openapi", schema(schema_with = super::words::comparison_states))]
    pub state: Cow<'static, str>,
    pub parts: PortionJson,
}

/// What was repaired
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Healed))]
pub struct HealedJson {
    /// Keys whose replicas were made equal, or whose record was rewritten
    pub records: u64,
    /// Damaged chunks rewritten on this node's disk
    pub chunks: u64,
    /// Rows and chunks sent to other members because they lacked them
    pub sent: u64,
}

/// What could not be repaired
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Unhealed {
    pub count: u64,
    /// The first hundred keys that could not be repaired, if their names are known
    pub keys: Vec<UnhealedKey>,
}

/// A key that could not be repaired
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct UnhealedKey {
    /// Null if the node does not know the bucket
    pub bucket: Option<String>,
    pub key: String,
}

/// An object whose data are lost
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = LostKey))]
pub struct LostKeyJson {
    #[cfg_attr(feature = "openapi", schema(example = "photos"))]
    pub bucket: String,
    #[cfg_attr(feature = "openapi", schema(example = "cat.jpg"))]
    pub key: String,
    /// The version that is lost. Absent in a bucket without versions
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version_id: Option<String>,
}

/// A page of lost objects
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LostPage {
    pub status: Success,
    pub objects: Vec<LostKeyJson>,
    /// Value of `after` for the next page. Null on the last page
    pub next: Option<String>,
}

/// The objects of one page that cannot be read
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct UnreadablePage {
    pub status: Success,
    /// Objects and versions on this page
    pub checked: u64,
    /// Objects whose data no member has intact, or whose encryption key is gone
    pub lost: Vec<LostKeyJson>,
    /// Objects that cannot be read now, because a member has not answered or the master key is out of reach
    pub unavailable: Vec<LostKeyJson>,
    /// A bucket whose remaining objects cannot be listed now. The next page begins after it
    pub unlisted_bucket: Option<String>,
    /// Value of `after` for the next page. Null on the last page
    pub next: Option<String>,
}

/// The deleted buckets of which a node holds objects
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct OrphanCounts {
    pub status: Success,
    pub node: NodeJson,
    pub buckets: Vec<OrphanCount>,
}

/// The orphans of one bucket on one node
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct OrphanCount {
    pub id: String,
    /// The name that the bucket had. Empty if it is no longer known
    pub name: String,
    pub objects: u64,
    pub bytes: u64,
}

/// An object that is no orphan any more
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct OrphanRemoved {
    pub status: Success,
    pub key: String,
    /// Its keys in the other bucket, one for each concurrent version. Empty if it was discarded
    pub recovered_as: Vec<String>,
    /// The orphan's versions that were recovered, but also stay orphans until their locks end
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub locked: u64,
}
