//! One version of an object, as both of MinIO's formats describe it.

use std::collections::BTreeMap;

use holdfast_s3::model::checksum::Checksum;

use crate::flaw::{FlawKind, VolumeFlaw};

pub(crate) const NULL_VERSION: &str = "null";

#[derive(Clone, Default, PartialEq, Debug)]
pub(crate) struct StoredVersion {
    pub id: String,
    pub modified_ms: u64,
    pub is_marker: bool,
    pub size: u64,
    /// MinIO's metadata by lower-case names: the ETag, headers, tags, locks, and its own notes.
    pub metadata: BTreeMap<String, Vec<u8>>,
    pub checksum: Option<Checksum>,
    /// The parts of the body, whose sizes add up to `size`.
    pub parts: Vec<BodyPart>,
    pub protection: Protection,
    /// Why the version cannot be imported, if its metadata shows that.
    pub flaw: Option<VolumeFlaw>,
}

#[derive(Clone, PartialEq, Debug)]
pub(crate) struct BodyPart {
    pub file: String,
    /// The offset in `file` at which this part of the object's body begins.
    pub offset: u64,
    /// The part's size in bytes, without the hashes between its blocks.
    pub size: u64,
}

/// The checksum, if any, by which damage to a body is detected.
#[derive(Clone, Copy, Default, PartialEq, Debug)]
pub(crate) enum Protection {
    #[default]
    None,
    /// The MD5 of the whole body.
    Md5([u8; 16]),
    /// Each block of a part is preceded by its hash.
    BlockHashes { block_bytes: u64 },
}

impl StoredVersion {
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        str::from_utf8(self.metadata.get(name)?).ok()
    }

    pub(crate) fn etag(&self) -> &str {
        self.text("etag").unwrap_or_default()
    }

    pub(crate) fn has_lock(&self) -> bool {
        let is_lock = |(name, value): (&String, &Vec<u8>)| name.starts_with("x-amz-object-lock-") && !value.is_empty();
        self.metadata.iter().any(is_lock)
    }

    /// The flaw of a version that MinIO has encrypted, compressed or moved to a tier, so that its stored bytes are not
    /// the client's. `file` holds the metadata.
    pub(crate) fn transformation(&self, file: &str) -> Option<VolumeFlaw> {
        let has = |prefix| self.metadata.keys().any(|name| name.starts_with(prefix));
        let (kind, how) = if self.text("x-minio-internal-transition-status") == Some("complete") {
            (FlawKind::Tiered, "in a remote tier")
        } else if has("x-minio-internal-server-side-encryption") || has("x-minio-internal-encrypted") {
            (FlawKind::Encrypted, "encrypted")
        } else if has("x-minio-internal-compression") {
            (FlawKind::Compressed, "compressed")
        } else {
            return None;
        };
        let which = match self.id.as_str() {
            NULL_VERSION => "the object".to_owned(),
            id => format!("version {id}"),
        };
        Some(kind.at(file, format!("says that {which} is {how}")))
    }
}
