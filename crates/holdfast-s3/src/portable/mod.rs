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
    /// An opaque id that distinguishes this write from the other writes of its key. Only the cluster that exported it
    /// can interpret it.
    pub stamp: String,
    /// The version's Last-Modified, in Unix milliseconds.
    pub date_ms: u64,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_marker: bool,
    /// Whether this is a sibling of the null version that S3 does not show. It ranks below the sibling that is shown.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_hidden_sibling: bool,
    pub etag: String,
    pub size: u64,
    /// The version's stored headers, sorted by name: metadata, checksums, tags, ACL and lock.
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

/// The frame that begins one part of a body. Every version but a delete marker has at least one.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PortablePart {
    /// The part's number, or 0 for a body that was put in one piece.
    pub number: u16,
    /// How many bytes of the part follow. For SSE-C it counts the encrypted bytes.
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
    /// The opaque id of the write whose body is wanted, as in [`PortableVersion::stamp`]. Empty in a deletion.
    #[serde(default)]
    pub stamp: String,
    /// How many parts of the body the requester already has. Ignored if the version was rewritten since `stamp`.
    #[serde(default)]
    pub parts_held: u16,
}

/// The frame that identifies the sending bucket at the start of a stream to a replica.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplicaOrigin {
    /// The ids of the sending cluster and bucket. A replica accepts only the origin that reached it first.
    pub id: String,
    /// The name of the sending bucket, for people.
    pub bucket: String,
    pub has_versions: bool,
    pub has_lock: bool,
    /// The Unix millisecond after which the sender read all keys of the stream. It orders their null versions (rule
    /// M12).
    pub read_ms: u64,
}

/// What a receiver has done with one version or deletion.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum VersionReceipt {
    Stored,
    /// The receiver already had the version. Its tags, ACL and lock are now the sender's.
    Present,
    /// The version must be sent again with its body, apart from the first `parts_held` parts.
    NeedsBody {
        parts_held: u16,
    },
    /// The replica already has a more recent snapshot of the key. The sender must read the key again, and send it with
    /// a `read_ms` above the one given here.
    Outdated {
        read_ms: u64,
    },
    /// The receiver has failed to store the version or deletion, but a retry may succeed.
    Failed {
        why: String,
    },
    /// The receiver refuses the version or deletion, and no retry will succeed until somebody removes the cause.
    Refused {
        why: String,
    },
}

/// The frame that ends every stream of versions, so that a truncated stream is detected.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StreamEnd {
    /// In a listing: the write ids (`stamp`) of the versions whose KMS key does not decrypt them, or cannot be looked
    /// up.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub erased: Vec<String>,
    /// The position at which the next page of a listing begins, or `None` after the last page.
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
    /// Whether this version and `other` have the same body, so that a body exported for one also belongs to the other.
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
