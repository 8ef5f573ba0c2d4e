//! The entry of a bucket's replication queue. It is one header of an empty object, so that one listing reads many.

use holdfast_s3::model::versions::VersionName;
use serde::{Deserialize, Serialize};

use crate::attributes::{Attribute, Attributes};
use crate::storage::hidden_buckets::HiddenBucket;
use crate::storage::queue::QueueItem;

/// A write that waits to be replicated.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct QueuedKey {
    /// The written key. Empty if the queue entry cannot be parsed.
    pub(crate) key: String,
    pub(crate) kind: ChangeKind,
    /// The version id as clients see it. It is `null` for a new version if the outcome of the write is unknown.
    pub(crate) version: String,
    /// The dot of the write, or `None` if its outcome is unknown.
    pub(crate) dot: Option<String>,
    /// The tick of the write, or a lower one if its outcome is unknown.
    pub(crate) tick: u64,
    /// Whether the write has lifted a legal hold, which no read shows once the version is removed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) lifts_hold: bool,
    /// Whether a lifecycle rule has caused this marker, deletion or removal. Release 0.4.0 did not record that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) is_expiry: Option<bool>,
}

impl QueuedKey {
    /// Whether the write may be an expiry. A destructive one of unknown cause counts, so that a failback asks about it.
    pub(super) fn may_be_expiry(&self) -> bool {
        let destroys = matches!(self.kind, ChangeKind::Deletion | ChangeKind::Removal);
        self.is_expiry.unwrap_or(destroys)
    }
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
    /// A change of a version's tags, ACL or lock.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_destruction_that_release_0_4_has_queued_may_be_an_expiry() {
        for (fields, may_be_expiry) in [
            (r#""kind":"removal","marker_ms":7"#, true),
            (r#""kind":"deletion""#, true),
            (r#""kind":"marker""#, false),
            (r#""kind":"deletion","is_expiry":false"#, false),
            (r#""kind":"marker","is_expiry":true"#, true),
        ] {
            let json = format!(r#"{{"key":"k","version":"null","dot":null,"tick":1,{fields}}}"#);
            let write = QueuedKey::decode(Some(&json));
            assert_eq!(
                (write.key.as_str(), write.may_be_expiry()),
                ("k", may_be_expiry),
                "{json}"
            );
        }
    }
}
