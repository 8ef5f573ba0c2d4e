//! The entry of a bucket's replication queue. It is one header of an empty object, so that one listing reads many.

use holdfast_s3::model::versions::VersionName;
use serde::{Deserialize, Serialize};

use crate::attributes::{Attribute, Attributes};
use crate::storage::hidden_buckets::HiddenBucket;
use crate::storage::queue::QueueItem;

/// A write that waits to be replicated.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct QueuedKey {
    /// Empty if the entry cannot be parsed.
    pub(crate) key: String,
    pub(crate) kind: ChangeKind,
    /// The version id as clients see it. It is `null` for a new version if the outcome of the write is unknown.
    pub(crate) version: String,
    /// `None`: the outcome of the write is unknown.
    pub(crate) dot: Option<String>,
    /// The tick of the write, or a lower one if its outcome is unknown.
    pub(crate) tick: u64,
    /// The write has lifted a legal hold, which no read shows once the version is removed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) lifts_hold: bool,
    /// The date of the marker that the write has removed. That of an expiry is later than its tick (rule V9).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) marker_ms: Option<u64>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ChangeKind {
    #[default]
    Put,
    Marker,
    /// The deletion of an object in a bucket without versioning.
    Deletion,
    /// The removal of a version by its id.
    Removal,
    /// Tags, ACL or lock have changed.
    Amendment,
}

impl ChangeKind {
    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Marker => "marker",
            Self::Deletion => "deletion",
            Self::Removal => "removal",
            Self::Amendment => "amendment",
        }
    }
}

impl QueueItem for QueuedKey {
    const BUCKET: HiddenBucket = HiddenBucket::Replication;

    fn parse(_: &str, attributes: &Attributes<'_>) -> Option<Self> {
        Some(attributes.get::<Self>()).filter(|write| !write.key.is_empty())
    }
}

impl Attribute for QueuedKey {
    const HEADER: &'static str = "holdfast-change";

    fn decode(text: Option<&str>) -> Self {
        text.and_then(|json| serde_json::from_str(json).ok())
            .filter(|write: &Self| VersionName::parse(&write.version).is_ok())
            .unwrap_or_default()
    }

    fn encode(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }
}
