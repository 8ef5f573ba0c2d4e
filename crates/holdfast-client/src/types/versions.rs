//! Versions and locks: the settings of a bucket, the history of its keys, and ways to bring objects back.

use serde::{Deserialize, Serialize};

use super::status::Success;

/// `off`: the bucket never had versioning. `suspended`: it keeps its versions, but new writes replace each other
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum VersioningState {
    #[default]
    Off,
    Enabled,
    Suspended,
}

/// `governance` yields to clients with the right to bypass it. `compliance` yields to nobody
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = RetentionMode))]
#[serde(rename_all = "lowercase")]
pub enum RetentionModeJson {
    Governance,
    Compliance,
}

impl RetentionModeJson {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Governance => "governance",
            Self::Compliance => "compliance",
        }
    }
}

/// Protects a version from removal until a time
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Retention))]
pub struct RetentionJson {
    pub mode: RetentionModeJson,
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub until: String,
}

/// The retention that new versions get. It has either `days` or `years`
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = DefaultRetention))]
pub struct DefaultRetentionJson {
    pub mode: RetentionModeJson,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(format = Int64, maximum = 4294967295u32))]
    pub days: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(format = Int64, maximum = 4294967295u32))]
    pub years: Option<u32>,
}

/// Whether a bucket keeps versions, and locks them
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Versioning))]
pub struct VersioningJson {
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub versioning: VersioningState,
    /// Whether versions can have a retention or a legal hold. It cannot be turned off
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required = true))]
    pub object_lock: bool,
    /// The retention that new versions get. Absent if they get none
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(required = false, nullable = false))]
    pub default_retention: Option<DefaultRetentionJson>,
}

/// The versioning of a bucket
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct VersioningAnswer {
    pub status: Success,
    #[serde(flatten)]
    pub settings: VersioningJson,
    /// A version is removed so many days after it was replaced or deleted. Absent: no such limit is set, or the
    /// client may not read the lifecycle rules. Other lifecycle rules may remove versions sooner
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(required = false, nullable = false))]
    pub keep_versions_days: Option<u32>,
}

/// What to change. Absent fields stay as they are
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct VersioningUpdate {
    /// `enabled` or `suspended`
    #[serde(skip_serializing_if = "Option::is_none")]
    pub versioning: Option<VersioningState>,
    /// Turns object lock on for good, and enables versioning
    #[serde(skip_serializing_if = "Option::is_none")]
    pub object_lock: Option<bool>,
    /// Also turns object lock on
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default_retention: Option<DefaultRetentionJson>,
    /// New versions get no retention any more. Existing ones keep theirs
    #[serde(default)]
    pub remove_default_retention: bool,
    /// Remove a version so many days after it was replaced or deleted. 0 removes this limit. Other lifecycle rules stay
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(format = Int64, maximum = 4294967295u32))]
    pub keep_versions_days: Option<u32>,
    /// Must be true for a default retention in the mode `compliance`
    #[serde(default)]
    pub confirm_compliance: bool,
}

/// A version or a delete marker
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = ListedVersion))]
pub struct ListedVersionJson {
    #[cfg_attr(feature = "openapi", schema(example = "cat.jpg"))]
    pub key: String,
    /// 32 hex digits, or `null` for what was written without versioning. An imported version keeps its id
    pub version_id: String,
    /// Whether it is the current version of its key
    pub latest: bool,
    /// Whether it says that the object was deleted
    pub delete_marker: bool,
    pub size: u64,
    /// ETag without quotes
    pub etag: String,
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub modified: String,
    /// Absent if it has none, or the client may not read it
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(required = false, nullable = false))]
    pub retention: Option<RetentionJson>,
    /// Absent if it has none, or the client may not read it
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(required = false, nullable = false))]
    pub legal_hold: Option<bool>,
}

/// A page of versions: by key, and within a key the newest first
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = VersionPage))]
pub struct VersionPageJson {
    pub status: Success,
    #[cfg_attr(feature = "openapi", schema(example = "photos"))]
    pub bucket: String,
    pub versions: Vec<ListedVersionJson>,
    /// Groups of keys that share a prefix up to the delimiter
    pub prefixes: Vec<String>,
    /// Continue with this as `after`. Null on the last page
    pub next: Option<String>,
    /// Continue with this as `after_version`, unless it is null
    pub next_version: Option<String>,
}

/// An object that was undeleted
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Undeleted {
    pub status: Success,
    #[cfg_attr(feature = "openapi", schema(example = "photos"))]
    pub bucket: String,
    #[cfg_attr(feature = "openapi", schema(example = "cat.jpg"))]
    pub key: String,
    /// The version that is current now
    pub version_id: String,
    pub markers_removed: u64,
    /// Whether the version was copied on top of the delete markers, because the client may not remove them
    pub copied: bool,
}

/// `restore`: the object was overwritten since. `undelete`: it was deleted since. `delete`: it did not exist then
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "lowercase")]
pub enum RewindAction {
    Restore,
    Undelete,
    Delete,
}

/// A key whose current state differs from its state at the time to which the bucket is rewound
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct RewindChange {
    #[cfg_attr(feature = "openapi", schema(example = "cat.jpg"))]
    pub key: String,
    pub action: RewindAction,
    /// The version to restore. Absent for `delete`
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(required = false, nullable = false))]
    pub version_id: Option<String>,
    /// Size of the version to restore; for `delete`, of the current one
    pub size: u64,
    /// When the version to restore was written; for `delete`, the current one
    #[cfg_attr(feature = "openapi", schema(format = DateTime))]
    pub modified: String,
}

/// A [`RewindPage`] without the fields on expired versions. Programs of release 0.4.0 rely on this form
#[derive(Debug, Serialize, Deserialize)]
pub struct RewindPlan {
    pub status: Success,
    pub bucket: String,
    pub changes: Vec<RewindChange>,
    pub examined: u64,
    pub next: Option<String>,
}

/// A page of what a rewind would change
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = RewindPlan))]
pub struct RewindPage {
    pub status: Success,
    #[cfg_attr(feature = "openapi", schema(example = "photos"))]
    pub bucket: String,
    pub changes: Vec<RewindChange>,
    /// Objects that the rewind skips, because their version of that time may have expired or been overwritten
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unknown: Vec<String>,
    /// The time since which lifecycle rules have kept all old versions. Present only if the rewind goes back further
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(required = false, nullable = false, format = DateTime))]
    pub kept_since: Option<String>,
    /// How many keys were compared
    pub examined: u64,
    /// Continue with this as `after`. Null on the last page
    pub next: Option<String>,
}

/// The object lock of a version: its retention and legal hold
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Lock))]
pub struct LockJson {
    pub status: Success,
    #[cfg_attr(feature = "openapi", schema(example = "photos"))]
    pub bucket: String,
    #[cfg_attr(feature = "openapi", schema(example = "cat.jpg"))]
    pub key: String,
    pub version_id: String,
    /// Absent if it has none
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(required = false, nullable = false))]
    pub retention: Option<RetentionJson>,
    /// Protects the version until it is lifted
    pub legal_hold: bool,
}

/// Exactly one of `retention`, `remove_retention` and `legal_hold`
#[derive(Default, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct LockChange {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retention: Option<RetentionJson>,
    #[serde(default)]
    pub remove_retention: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub legal_hold: Option<bool>,
    /// Must be true for a retention in the mode `compliance`
    #[serde(default)]
    pub confirm_compliance: bool,
}
