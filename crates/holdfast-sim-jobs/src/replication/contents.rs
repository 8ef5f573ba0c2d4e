//! Reads the contents of the origin and the target directly, bypassing the WAN link and the replication job.
//!
//! A site is read by a *whole listing*, which contains every acknowledged write unless it reports a gap (rule M11).
//! `holdfast-sim` verifies that guarantee against the disks.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_core::types::ids::VersionId;
use holdfast_core::types::lock::Lock;
use holdfast_objects::access::OpenBucket;
use holdfast_objects::attributes::{Attribute, Attributes};
use holdfast_objects::features::portable::export;
use holdfast_objects::operations::ObjectRef;
use holdfast_s3::model::tags::Tags;
use holdfast_s3::portable::PortableVersion;

use super::plan::{BUCKET, KEYS};
use crate::foreign_store::{ForeignStore, NULL_ID};
use crate::objects::{bucket, operator, read};
use crate::site::Site;

/// The versions of each of [`KEYS`], newest first.
pub(super) type BucketContents = [Vec<PortableVersion>; KEYS.len()];

pub(super) enum TargetStore {
    Replica(Site),
    Foreign(Arc<ForeignStore>),
}

/// The object that a get returns.
pub(super) fn served(versions: &[PortableVersion]) -> Option<&PortableVersion> {
    versions.first().filter(|current| !current.is_marker)
}

/// Objects are matched by ETag, because null versions share an id, whereas every put has a unique body.
pub(super) fn is_among(version: &PortableVersion, versions: &[PortableVersion]) -> bool {
    versions
        .iter()
        .any(|other| other.etag == version.etag && (!version.is_marker || other.id == version.id))
}

pub(super) fn lock_of(version: &PortableVersion) -> Lock {
    Attributes::new(&version.headers).get()
}

pub(super) fn tags_of(version: &PortableVersion) -> Tags {
    Attributes::new(&version.headers).get()
}

pub(super) fn describe_version(version: &PortableVersion) -> String {
    let PortableVersion { key, id, date_ms, .. } = version;
    let content = if version.is_marker { "marker" } else { &version.etag };
    let (tags, lock) = (tags_of(version), lock_of(version).encode());
    format!("[{key}] {id:.8} {content:.6} of {date_ms} {tags} {lock}")
        .trim_end()
        .to_owned()
}

/// Returns `None` if too many nodes are unreachable for a complete listing.
pub(super) async fn contents_of(site: &Site) -> Option<BucketContents> {
    let listed = site.call(site.random_node(), |backend| async move {
        let bucket = backend.client_for(operator()).read_bucket(BUCKET).await.ok()??;
        let bucket = OpenBucket::for_operator(operator(), bucket);
        export::page(&backend, &bucket, "", "").await.ok()
    });
    let page = listed.await.ok()?.filter(|page| page.gaps.is_empty())?;
    assert!(page.next.is_none(), "the versions of a run fit one page");
    let shown = || page.versions.iter().filter(|version| !version.is_hidden_sibling);
    Some(KEYS.map(|key| shown().filter(|version| version.key == key).cloned().collect()))
}

impl TargetStore {
    pub(super) async fn contents(&self) -> Option<BucketContents> {
        let store = match self {
            Self::Replica(site) => return contents_of(site).await,
            Self::Foreign(store) => store,
        };
        let current = |key: &str| {
            store.with_bucket(BUCKET, |bucket| {
                Vec::from_iter(bucket.current(key).map(|object| PortableVersion {
                    key: key.to_owned(),
                    id: NULL_ID.to_owned(),
                    etag: object.etag.clone(),
                    headers: vec![(Tags::HEADER.to_owned(), object.tags.encode())],
                    ..PortableVersion::default()
                }))
            })
        };
        Some(KEYS.map(current))
    }

    pub(super) async fn body(&self, key: &'static str, id: &str) -> Option<Bytes> {
        let id = VersionId::parse(id).unwrap_or(VersionId::NULL);
        match self {
            Self::Foreign(store) => store.with_bucket(BUCKET, |bucket| Some(bucket.current(key)?.body.clone())),
            Self::Replica(site) => {
                let object = site.retry("read the replica", move |backend| async move {
                    let bucket = bucket(&backend, BUCKET).await?;
                    read(ObjectRef::new(&backend, &bucket, key).at(Some(id))).await
                });
                Some(object.await?.body)
            }
        }
    }
}
