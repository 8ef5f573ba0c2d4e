//! The contents of a bucket of the foreign store.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use holdfast_core::types::bucket::Versioning;
use holdfast_digest::{Digest, Md5};
use holdfast_s3::encoding::binary::hex;
use holdfast_s3::model::tags::Tags;

pub const NULL_ID: &str = "null";

/// An object or a delete marker.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct ForeignVersion {
    pub id: String,
    pub is_marker: bool,
    pub body: Bytes,
    pub etag: String,
    pub date_ms: u64,
    pub tags: Tags,
    /// The content type, user metadata and the like.
    pub headers: Vec<(String, String)>,
    pub has_hold: bool,
}

pub struct ForeignBucket {
    pub versioning: Versioning,
    /// The versions of each key, oldest first.
    pub keys: BTreeMap<String, Vec<ForeignVersion>>,
    /// Listings leave these keys out, as MinIO does with `a/b` while `a` exists.
    pub unlisted: BTreeSet<String>,
    /// Every request for this key takes some seconds.
    pub slow_key: Option<&'static str>,
    ids_used: u64,
}

pub fn etag_of(body: &[u8]) -> String {
    hex(&Md5::digest(body))
}

impl ForeignVersion {
    pub fn object(body: Bytes) -> Self {
        Self {
            etag: etag_of(&body),
            body,
            ..Self::default()
        }
    }

    pub fn marker() -> Self {
        Self {
            is_marker: true,
            ..Self::default()
        }
    }
}

impl ForeignBucket {
    pub(super) const fn new(versioning: Versioning) -> Self {
        Self {
            versioning,
            keys: BTreeMap::new(),
            unlisted: BTreeSet::new(),
            slow_key: None,
            ids_used: 0,
        }
    }

    pub fn current(&self, key: &str) -> Option<&ForeignVersion> {
        self.keys.get(key)?.last().filter(|version| !version.is_marker)
    }

    /// Version ids alternate between Holdfast's format and a foreign one, which an import must hash (rule M5).
    pub fn new_id(&mut self) -> String {
        self.ids_used += 1;
        match self.ids_used {
            number if number % 2 == 0 => format!("{number:032x}"),
            number => format!("version-{number}"),
        }
    }

    /// Stores a version as the current one. An empty id is filled in according to the bucket's versioning.
    pub fn write(&mut self, key: &str, mut version: ForeignVersion) {
        if version.id.is_empty() {
            version.id = if self.versioning.is_enabled() {
                self.new_id()
            } else {
                NULL_ID.to_owned()
            };
        }
        self.remove(key, &version.id);
        if self.versioning.has_versions() || !version.is_marker {
            self.keys.entry(key.to_owned()).or_default().push(version);
        }
    }

    pub fn remove(&mut self, key: &str, id: &str) {
        if let Some(versions) = self.keys.get_mut(key) {
            versions.retain(|version| version.id != id);
            if versions.is_empty() {
                self.keys.remove(key);
            }
        }
    }

    /// Without an id, this finds the current object.
    pub fn find_mut(&mut self, key: &str, id: Option<&str>) -> Option<&mut ForeignVersion> {
        let versions = self.keys.get_mut(key)?;
        match id {
            Some(id) => versions.iter_mut().find(|version| version.id == id),
            None => versions.last_mut().filter(|version| !version.is_marker),
        }
    }
}
