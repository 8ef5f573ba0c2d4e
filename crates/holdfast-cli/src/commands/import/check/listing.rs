//! Walks the versions of a bucket key by key, with one page in memory.
//!
//! **Weak**: all versions of one key are held in memory.

use std::collections::BTreeMap;

use holdfast_client::s3::{Method, S3Request};
use holdfast_s3::remote::{RemoteEntry, RemotePage, RemoteWalk};

use crate::commands::import::source::{SourceError, StoreReader};

pub const NULL_ID: &str = "null";

#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct CheckedVersion {
    pub id: String,
    pub is_marker: bool,
    pub modified_ms: u64,
    /// The version's ETag. Empty for a delete marker.
    pub etag: String,
    pub size: u64,
}

/// The versions of one key, newest first.
pub struct CheckedKey {
    pub key: String,
    pub versions: Vec<CheckedVersion>,
}

pub struct VersionListing<'a> {
    store: &'a StoreReader,
    bucket: &'a str,
    walk: RemoteWalk,
    has_begun: bool,
    keys: BTreeMap<String, Vec<RemoteEntry>>,
}

impl<'a> VersionListing<'a> {
    pub fn new(store: &'a StoreReader, bucket: &'a str, prefix: &str) -> Self {
        let mut walk = RemoteWalk::after("", true);
        prefix.clone_into(&mut walk.prefix);
        Self {
            store,
            bucket,
            walk,
            has_begun: false,
            keys: BTreeMap::new(),
        }
    }

    /// Lists the versions of exactly this key, which comes first in a listing with itself as the prefix.
    pub async fn of_key(store: &StoreReader, bucket: &str, key: &str) -> Result<Vec<CheckedVersion>, SourceError> {
        let first = VersionListing::new(store, bucket, key).next_key().await?;
        Ok(first
            .filter(|first| first.key == key)
            .map(|first| first.versions)
            .unwrap_or_default())
    }

    pub async fn next_key(&mut self) -> Result<Option<CheckedKey>, SourceError> {
        while self.keys.is_empty() && !self.walk.is_over {
            match self.read_page().await {
                // Falls back to a plain listing, because Garage has no ListObjectVersions.
                Err(error) if error.is_unimplemented() && !self.has_begun => self.walk.lists_versions = false,
                read => read?,
            }
            self.has_begun = true;
        }
        let version = |entry: RemoteEntry| CheckedVersion {
            id: entry.version_id,
            is_marker: entry.is_marker,
            modified_ms: entry.modified_ms,
            etag: entry.etag,
            size: entry.size,
        };
        Ok(self.keys.pop_first().map(|(key, entries)| CheckedKey {
            key,
            versions: entries.into_iter().rev().map(version).collect(),
        }))
    }

    async fn read_page(&mut self) -> Result<(), SourceError> {
        let request = || S3Request {
            query: self
                .walk
                .query()
                .into_iter()
                .map(|(name, value)| (name, value.into()))
                .collect(),
            ..S3Request::bucket(Method::Get, self.bucket)
        };
        let root = if self.walk.lists_versions {
            "ListVersionsResult"
        } else {
            "ListBucketResult"
        };
        let page = RemotePage::read(&self.store.document(request, root).await?);
        let page = page.map_err(|_| SourceError::broken("its listing lacks a key, a date or IsTruncated"))?;
        let page = self
            .walk
            .advance(page)
            .map_err(|error| SourceError::broken(format!("it {error}")))?;
        self.keys = page.keys;
        Ok(())
    }
}
