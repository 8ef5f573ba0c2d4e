//! Objects: listings, what their replicas know, and the results of writes.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::cluster::NodeJson;
use super::status::Success;

/// Highest tick known of one incarnation of a disk
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Life))]
pub struct ClockEntry {
    /// Id of the disk, or `round` for conditional writes and those of strict buckets
    pub actor: String,
    /// The disk's incarnation
    pub life: String,
    /// The highest tick (write counter) known of this actor
    pub tick: String,
}

/// The version vector that a replica has for a key
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Clock {
    /// The replica that has this version vector
    pub node: NodeJson,
    /// The highest tick known for each incarnation of a disk
    pub clock: Vec<ClockEntry>,
}

/// One version of a key
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Version))]
pub struct SiblingJson {
    /// Dot: the id of the version. Never changes
    #[cfg_attr(
        feature = "openapi",
        schema(example = "a3f0c1d2e4b59687-000001959f1c0000-000001959f1c8000")
    )]
    pub dot: String,
    /// `value`, or `deletion`
    #[cfg_attr(feature = "openapi", schema(schema_with = super::words::version_kinds))]
    pub kind: Cow<'static, str>,
    /// Size of the body
    pub size: u64,
    /// ETag without quotes
    pub etag: String,
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub modified: String,
    /// Headers stored with it
    pub headers: BTreeMap<String, String>,
}

/// A write that another node stores for a replica that is down
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Hinted))]
pub struct HintedJson {
    /// The replica that is down
    #[serde(rename = "for")]
    pub home: NodeJson,
    /// The node that stores the hint and will deliver it
    pub at: NodeJson,
}

/// Everything known about a write
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = WrittenCopies))]
pub struct WriteResultJson {
    pub status: Success,
    #[cfg_attr(feature = "openapi", schema(example = "photos"))]
    pub bucket: String,
    #[cfg_attr(feature = "openapi", schema(example = "cat.jpg"))]
    pub key: String,
    /// The version or delete marker that was written or removed. Absent in a bucket that never had versioning
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(required = false, nullable = false))]
    pub version_id: Option<String>,
    /// Dot of the written version
    pub dot: String,
    pub etag: String,
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub modified: String,
    /// Number of concurrent versions
    pub siblings: u32,
    /// Causal context. Send it in `Holdfast-Context` with the next write to replace exactly these
    /// versions
    pub context: String,
    /// The node that coordinated the write
    pub node: NodeJson,
    /// The nodes that store the key, preferred first
    pub preference_list: Vec<NodeJson>,
    /// Replicas that have synced the write
    pub replicas_written: Vec<NodeJson>,
    /// Replicas that were sent the write and have not answered yet
    pub pending: Vec<NodeJson>,
    /// Replicas that could not be reached
    pub down: Vec<NodeJson>,
    /// Nodes that have synced the write for replicas that are down
    pub hinted: Vec<HintedJson>,
    /// The version vector of each replica after the write
    pub clocks: Vec<Clock>,
}

/// Everything known about a read, without the bodies
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Known))]
pub struct KeyInfo {
    pub status: Success,
    #[cfg_attr(feature = "openapi", schema(example = "photos"))]
    pub bucket: String,
    #[cfg_attr(feature = "openapi", schema(example = "cat.jpg"))]
    pub key: String,
    /// The version that was read. Absent in a bucket that never had versioning
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(required = false, nullable = false))]
    pub version_id: Option<String>,
    /// Whether that version is a delete marker
    pub delete_marker: bool,
    /// Whether the object exists
    pub exists: bool,
    /// Number of concurrent versions
    pub siblings: usize,
    /// All versions including deletions, newest first
    pub versions: Vec<SiblingJson>,
    /// Causal context. Send it in `Holdfast-Context` with the next write to replace exactly these
    /// versions
    pub context: String,
    /// The node that coordinated the read
    pub node: NodeJson,
    /// The nodes that store the key, preferred first
    pub preference_list: Vec<NodeJson>,
    /// Replicas that could not be reached
    pub down: Vec<NodeJson>,
    /// Nodes that answered for replicas that are down
    pub stand_ins: Vec<NodeJson>,
    /// Nodes that may hold hints for this key and could not be asked
    pub holders_unheard: Vec<NodeJson>,
    /// The version vector of each replica that answered
    pub clocks: Vec<Clock>,
    /// When a lifecycle rule will delete the current version. Only the route `meta` reports it
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(format = DateTime, required = false, nullable = false))]
    pub expires: Option<String>,
}

/// All tags that an object shall have
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct NewObjectTags {
    /// At most 10. Keys and values may have any printable character
    pub tags: BTreeMap<String, String>,
}

/// The tags of an object
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = ObjectTags))]
pub struct ObjectTagsJson {
    pub status: Success,
    pub bucket: String,
    pub key: String,
    /// The version that has the tags. Absent in a bucket that never had versioning
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(required = false, nullable = false))]
    pub version_id: Option<String>,
    pub tags: BTreeMap<String, String>,
}

/// An object in a page
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Listed))]
pub struct ListedObjectJson {
    #[cfg_attr(feature = "openapi", schema(example = "cat.jpg"))]
    pub key: String,
    /// Its version. Absent in a bucket that never had versioning
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(required = false, nullable = false))]
    pub version_id: Option<String>,
    /// Size of the body
    pub size: u64,
    /// ETag without quotes
    pub etag: String,
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub modified: String,
    /// Dot of the version
    pub dot: String,
    /// Number of concurrent versions
    pub siblings: usize,
    /// The version vector of the key
    pub clock: Vec<ClockEntry>,
}

/// A page of keys
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = Page))]
pub struct ObjectPage {
    pub status: Success,
    #[cfg_attr(feature = "openapi", schema(example = "photos"))]
    pub bucket: String,
    pub objects: Vec<ListedObjectJson>,
    /// Groups of keys that share a prefix up to the delimiter
    pub prefixes: Vec<String>,
    /// Continue with this as `after`. Null on the last page
    pub next: Option<String>,
}

/// A URL that reads an object
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[cfg_attr(feature = "openapi", schema(as = SharedLink))]
pub struct SharedLink {
    pub status: Success,
    #[cfg_attr(feature = "openapi", schema(example = "photos"))]
    pub bucket: String,
    #[cfg_attr(feature = "openapi", schema(example = "cat.jpg"))]
    pub key: String,
    /// Presigned S3 URL. Everybody who has it can read the object until it expires
    pub url: String,
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub until: String,
    /// The caller: the id of an access key, or `admin`. Disabling the key or replacing its secret
    /// invalidates the URL
    pub signed_by: String,
}
