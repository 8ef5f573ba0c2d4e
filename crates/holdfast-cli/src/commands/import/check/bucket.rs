//! Walks the listings of one bucket in both stores in step, and compares each key.
//!
//! A key that one listing lacks is looked up in that store before it is reported. So neither a store that sorts keys
//! differently nor one that hides keys causes a false report.
//!
//! **Weak**: a key that the source lists out of order is counted twice.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use holdfast_client::s3::Method;
use holdfast_s3::encoding::time::parse_http_date;
use holdfast_terminal::failure::{Exit, Failure};
use reqwest::header::HeaderMap;

use super::compare::{DifferenceKind, KeyComparison};
use super::details::SharedVersion;
use super::listing::{CheckedKey, CheckedVersion, NULL_ID, VersionListing};
use crate::commands::import::source::{SourceError, StoreReader};

const KEYS_AT_ONCE: usize = 16;
const VERSIONS_AT_ONCE: usize = 4;

/// A key, with its versions in the source's listing and in this cluster's.
struct ListedKey {
    key: String,
    source: Vec<CheckedVersion>,
    here: Vec<CheckedVersion>,
}

/// A listing, and its next key once that has been read.
struct PeekedListing<'a> {
    listing: VersionListing<'a>,
    next: Option<CheckedKey>,
}

pub struct BucketCheck<'a> {
    pub source: &'a StoreReader,
    pub here: &'a StoreReader,
    pub bucket: &'a str,
    pub source_bucket: &'a str,
    /// When the bucket was created in this cluster. Versions with an earlier date cannot have been written by its clients.
    pub created_ms: u64,
    pub bodies: bool,
}

impl BucketCheck<'_> {
    /// Streams each key of the bucket with its comparison, whose `alike` holds the fully equal versions.
    pub fn comparisons(&self) -> impl Stream<Item = Result<(String, KeyComparison), Failure>> {
        let keys = stream::try_unfold(self.listings(), async |mut sides| {
            Ok::<_, Failure>(self.next_key(&mut sides).await?.map(|key| (key, sides)))
        });
        keys.map_ok(|key| self.compare(key)).try_buffered(KEYS_AT_ONCE)
    }

    /// How many versions of the source the bucket here lacks, or has with another ETag. It reads only the listings, so
    /// both stores must sort their keys alike.
    pub async fn count_absent(&self) -> Result<u64, Failure> {
        let (mut sides, mut count) = (self.listings(), 0);
        while let Some(ListedKey { source, here, .. }) = self.next_key(&mut sides).await? {
            let copies: BTreeMap<&str, &CheckedVersion> = here.iter().map(|copy| (copy.id.as_str(), copy)).collect();
            for original in &source {
                let copy = copies.get(original.id.as_str());
                let is_here = copy.is_some_and(|copy| {
                    copy.is_marker == original.is_marker && (copy.is_marker || copy.etag == original.etag)
                });
                count += u64::from(!is_here);
            }
        }
        Ok(count)
    }

    fn listings(&self) -> [PeekedListing<'_>; 2] {
        [(self.source, self.source_bucket), (self.here, self.bucket)].map(|(store, bucket)| PeekedListing {
            listing: VersionListing::new(store, bucket, ""),
            next: None,
        })
    }

    fn listing_failure(&self, store: &StoreReader, error: &SourceError) -> Failure {
        store.failure(&format!("the listing of bucket {}", self.bucket), error)
    }

    async fn next_key(&self, sides: &mut [PeekedListing<'_>; 2]) -> Result<Option<ListedKey>, Failure> {
        for (side, store) in sides.iter_mut().zip([self.source, self.here]) {
            if side.next.is_none() {
                side.next = side
                    .listing
                    .next_key()
                    .await
                    .map_err(|error| self.listing_failure(store, &error))?;
            }
        }
        let [source, here] = sides;
        let order = match (&source.next, &here.next) {
            (Some(source), Some(here)) => source.key.cmp(&here.key),
            _ => Ordering::Equal,
        };
        let (source, here) = (
            source.next.take_if(|_| order.is_le()),
            here.next.take_if(|_| order.is_ge()),
        );
        let key = source.as_ref().or(here.as_ref()).map(|history| history.key.clone());
        let [source, here] = [source, here].map(|history| history.map(|history| history.versions).unwrap_or_default());
        Ok(key.map(|key| ListedKey { key, source, here }))
    }

    async fn compare(&self, listed: ListedKey) -> Result<(String, KeyComparison), Failure> {
        let ListedKey {
            key,
            mut source,
            mut here,
        } = listed;
        if here.is_empty() {
            let versions = VersionListing::of_key(self.here, self.bucket, &key).await;
            here = versions.map_err(|error| self.listing_failure(self.here, &error))?;
        } else if source.is_empty() {
            source = self.hidden_versions(&key, &here).await?;
        }
        let mut comparison = KeyComparison::of(&source, &here, self.created_ms);
        let is_current = |version: &CheckedVersion| [&source, &here].iter().all(|all| all.first() == Some(version));
        let details = stream::iter(std::mem::take(&mut comparison.alike)).map(async |version| {
            let address = SharedVersion {
                bucket: self.source_bucket,
                key: &key,
                id: Some(version.id.as_str()).filter(|id| *id != NULL_ID || !is_current(&version)),
            };
            let difference = match version.is_marker {
                true => Ok(None),
                false => address.compare(self.source, self.here, self.bucket, self.bodies).await,
            };
            (version, difference)
        });
        for (version, difference) in details.buffered(VERSIONS_AT_ONCE).collect::<Vec<_>>().await {
            match difference {
                Ok(None) => comparison.alike.push(version),
                Ok(Some(detail)) => comparison.add(DifferenceKind::Differs, &version, &detail),
                Err(error) if error.is_outage() => {
                    return Err(Failure::new(
                        format!("{}/{key} cannot be compared: {}", self.bucket, error.reason),
                        "check that both stores run, and run the command again",
                    )
                    .exit(Exit::Unavailable));
                }
                Err(error) => comparison.add(DifferenceKind::Unreadable, &version, &error.reason),
            }
        }
        Ok((key, comparison))
    }

    /// Finds by HEAD which of the versions in `here` the source has, although its listing lacks their key at this
    /// place. The source answers a HEAD of a delete marker with 405.
    async fn hidden_versions(&self, key: &str, here: &[CheckedVersion]) -> Result<Vec<CheckedVersion>, Failure> {
        // The source may answer a HEAD of `/a` with its object `a`, so only its listing counts.
        if key.starts_with('/') {
            return Ok(Vec::new());
        }
        let mut found = Vec::new();
        for version in here {
            let address = SharedVersion {
                bucket: self.source_bucket,
                key,
                id: Some(version.id.as_str()).filter(|id| *id != NULL_ID || here.len() > 1),
            };
            match self.source.send(|| address.request(Method::Head)).await {
                Ok(head) => found.push(version_in(head.headers(), version)),
                Err(error) if version.is_marker && error.code.as_deref() == Some("MethodNotAllowed") => {
                    found.push(version.clone());
                }
                // A 400 counts as absent too, because a store may refuse a version id that is not of its own form.
                Err(error) if error.is_absent() || error.code.as_deref() == Some("BadRequest") => {}
                Err(error) => return Err(self.source.failure(&format!("{}/{key}", self.bucket), &error)),
            }
        }
        Ok(found)
    }
}

/// The version that a HEAD describes. Its date has only seconds, so `copy`'s date is used if the second is equal.
fn version_in(headers: &HeaderMap, copy: &CheckedVersion) -> CheckedVersion {
    let text = |name| {
        headers
            .get(name)
            .and_then(|value| value.to_str().ok())
            .unwrap_or_default()
    };
    let modified_s = parse_http_date(text("last-modified")).unwrap_or_default();
    CheckedVersion {
        id: copy.id.clone(),
        is_marker: false,
        modified_ms: if copy.modified_ms / 1_000 == modified_s {
            copy.modified_ms
        } else {
            modified_s * 1_000
        },
        etag: text("etag").trim_matches('"').to_owned(),
        size: text("content-length").parse().unwrap_or_default(),
    }
}
