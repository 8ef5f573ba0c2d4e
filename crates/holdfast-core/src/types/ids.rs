//! The ids of nodes, disks, buckets, writes and chunks.
//!
//! Every id is a newtype, because two bare `u64` side by side will one day be swapped. The runtime draws random ids;
//! nothing here draws randomness or reads a clock.

use alloc::string::String;
use core::fmt;

use holdfast_types::id;

pub use crate::types::request_id::RequestId;
pub use holdfast_types::dot::{ActorId, Dot, Life, Tick};

id!(
    /// A member's identity: it stands in the node's certificate and survives a wiped disk.
    NodeId(u64), "{:016x}"
);

id!(
    /// Identity of a cluster, drawn once at founding; a message from another cluster is refused.
    ClusterId(u128), "{:032x}"
);

id!(
    /// A bucket's id: a hash of its name and of how often that name was deleted, so racing creations agree (rule B1).
    BucketId(u64), "{:016x}"
);

id!(
    /// The id of one attempt to upload a part or a plain body. Its chunks belong to nothing else (rule D9).
    PartId(u128), "{:032x}"
);

id!(
    /// The id of a multipart upload.
    UploadId(u128), "{:032x}"
);

id!(
    /// A place on the ring of 2⁶⁴ positions.
    Position(u64), "{:016x}"
);

id!(
    /// One of the Q equal arcs of the ring: the top bits of a position.
    Partition(u16), "{}"
);

/// The id of one version of a key (rule V1).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug)]
pub struct VersionId(pub u128);

impl VersionId {
    /// The null version: the record that a key has in any bucket (rule V4).
    pub const NULL: Self = Self(0);

    /// The first 32 bits of every id that stands for another store's version id. Arbitrary, but part of the format.
    const FOREIGN_PREFIX: u128 = 0x1d7e_c5a9;

    #[must_use]
    pub const fn is_null(self) -> bool {
        self.0 == 0
    }

    /// The id of the version that a multipart completion writes. Retries compute the same id, and so find that version.
    #[must_use]
    pub fn of_upload(upload: UploadId, etag: &str) -> Self {
        Self::of_bytes(&[&upload.0.to_be_bytes(), etag.as_bytes()].concat())
    }

    /// Hashes the bytes that identify a write into a version id, which is never null and never foreign.
    pub(crate) fn of_bytes(bytes: &[u8]) -> Self {
        let hash = blake3::hash(bytes);
        let number = hash
            .as_bytes()
            .first_chunk()
            .map_or(1, |first| u128::from_be_bytes(*first).max(1));
        let id = Self(number);
        if id.is_foreign() { Self(!number) } else { id }
    }

    /// The *foreign* id that stands for another store's version id (rule M5).
    pub(crate) fn foreign(text: &str) -> Self {
        Self((Self::FOREIGN_PREFIX << 96) | (Self::of_bytes(text.as_bytes()).0 >> 32))
    }

    /// Whether this id stands for another store's version id, which is the only one that clients see.
    #[must_use]
    pub const fn is_foreign(self) -> bool {
        self.0 >> 96 == Self::FOREIGN_PREFIX
    }

    /// Parses a version id: `null` or 32 hex digits.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        if text == "null" {
            return Some(Self::NULL);
        }
        let is_hex = text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        let id = u128::from_str_radix(text, 16).ok().filter(|_| is_hex)?;
        // An id of all zeros must not be an alias of `null`, because it could bypass a policy's condition on the id.
        Some(Self(id.max(1)))
    }
}

impl fmt::Display for VersionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_null() {
            f.write_str("null")
        } else {
            write!(f, "{:032x}", self.0)
        }
    }
}

/// The id of the system bucket, which holds the registry (rule B3). It is fixed, so no lookup is needed.
pub const SYSTEM_BUCKET: BucketId = BucketId(0);

/// One chunk of a body. Chunks are immutable and never shared, and each has a position of its own
/// (rule D9).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ChunkId {
    pub part: PartId,
    /// The number of the chunk within its part, from 0.
    pub index: u32,
}

/// The maximum length of an object key in UTF-8 bytes, as in S3.
pub const KEY_BYTES_MAX: usize = 1024;

/// A key within a bucket.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ObjectKey {
    /// The bucket's id. Its name would be ambiguous, since a name can be deleted and reused.
    pub bucket: BucketId,
    pub key: String,
}
