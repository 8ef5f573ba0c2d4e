//! Versions in a form that names no node and no key of a cluster, so that any cluster can store them again. Backups and
//! replicas are made of them. `frames.rs` has the stream that carries them, and docs/internals/format.md its bytes.
//!
//! **Invariant**: archives store [`PortableVersion`] and [`PortablePart`] as JSON, so every later release must read
//! what this one writes. An unknown field is refused, because ignoring it could drop a protection.

mod body;
mod frames;

use serde::{Deserialize, Serialize};

pub use body::encode_frames;
pub use frames::{DATA_BYTES_MAX, VersionFrame, VersionFrameError, VersionFrameReader};

/// The content type of a stream of [`VersionFrame`]s.
pub const CONTENT_TYPE: &str = "application/vnd.holdfast.versions.v1";

/// The query parameter that addresses a replica on the S3 port, and the header by which `HeadBucket` shows one.
pub const REPLICA_PARAMETER: &str = "x-holdfast-replica";

/// The most versions, deletions or wanted bodies in one request.
pub const VERSIONS_PER_REQUEST_MAX: usize = 1_000;

/// A version or a delete marker, without its body.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PortableVersion {
    pub key: String,
    /// The version id as clients see it. It is `null` without versioning.
    pub id: String,
    /// Tells this write from the others of its key. Only the cluster that exported it knows what it means.
    pub stamp: String,
    /// Last-Modified, in Unix milliseconds.
    pub date_ms: u64,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_marker: bool,
    /// A concurrent value of the null version that S3 does not show. It ranks below the one that is shown.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_hidden_sibling: bool,
    pub etag: String,
    pub size: u64,
    /// Metadata, checksums, tags, ACL and lock, as they are stored, sorted by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub headers: Vec<(String, String)>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<PortableEncryption>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "snake_case")]
pub enum PortableEncryption {
    /// SSE-S3. The body travels decrypted, and the receiver encrypts it again.
    ClusterKey,
    /// SSE-KMS. The body travels decrypted, and the receiver encrypts it under its own key of this name.
    NamedKey { id: String, context: String },
    /// SSE-C. No cluster has the key, so the body travels sealed, with the headers that describe its seal.
    CustomerKey { headers: Vec<(String, String)> },
}

/// Begins one part of a body. Every version but a marker has at least one.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PortablePart {
    /// 0 for a body that was put in one piece.
    pub number: u16,
    /// How many bytes follow. For SSE-C these are the sealed ones.
    pub length: u64,
    pub is_last: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub checksums: Vec<(String, String)>,
    /// For SSE-C: the id from which the part's key derives, in hex.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_id: Option<String>,
}

/// Names a version whose body is wanted, or which is to be deleted.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VersionAddress {
    pub key: String,
    pub id: String,
    /// Empty in a deletion.
    #[serde(default)]
    pub stamp: String,
    /// The asker has this many parts already. It counts only while the version has this stamp.
    #[serde(default)]
    pub parts_held: u16,
}

/// Begins a stream to a replica.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplicaOrigin {
    /// The ids of the sending cluster and bucket. A replica accepts only the origin that reached it first.
    pub id: String,
    /// The name of the sending bucket, for people.
    pub bucket: String,
    pub has_versions: bool,
    pub has_lock: bool,
    /// The sender read all keys of the stream after this Unix millisecond, which orders their null versions (rule M12).
    pub read_ms: u64,
}

/// What a receiver has done with one version or deletion.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VersionReceipt {
    Stored,
    /// It was there already. Its tags, ACL and lock are now the sender's.
    Present,
    /// It must be sent with its body, apart from the first `parts_held` parts.
    NeedsBody {
        parts_held: u16,
    },
    /// The receiver has a state that was read later. The sender reads the key again, under a `read_ms` above this one.
    Outdated {
        read_ms: u64,
    },
    /// A retry may succeed.
    Failed {
        why: String,
    },
    /// No retry will succeed until somebody acts.
    Refused {
        why: String,
    },
}

/// Ends every stream, so that one that was cut off is noticed.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StreamEnd {
    /// In a listing: the stamps of the versions that their named key does not open, or whose key cannot be looked up.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub erased: Vec<String>,
    /// Where the next page of a listing begins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// Why acknowledged writes may be missing from this page, in words (rule M11).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gaps: Vec<String>,
    /// In a replica's answer to writes: the ids of its cluster and bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replica: Option<String>,
    /// In a replica's answer to writes: for each key in order, the id of its current version afterwards (rule M12). It is
    /// empty for a key without versions, and `None` if the replica has not read it. Release 0.4.0 reports nothing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub current: Vec<Option<String>>,
}

impl PortableVersion {
    /// Whether a body that was exported for one of the two also belongs to the other.
    #[must_use]
    pub fn has_body_of(&self, other: &Self) -> bool {
        (&self.key, &self.id, &self.stamp) == (&other.key, &other.id, &other.stamp)
            && (&self.etag, self.size, &self.encryption) == (&other.etag, other.size, &other.encryption)
    }

    #[must_use]
    pub fn address(&self) -> VersionAddress {
        VersionAddress {
            key: self.key.clone(),
            id: self.id.clone(),
            stamp: self.stamp.clone(),
            parts_held: 0,
        }
    }
}
