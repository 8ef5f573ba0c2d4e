//! Helpers with which workloads call a backend, as the S3 front end would. They must run inside `Site::call`.

use std::sync::OnceLock;

use bytes::Bytes;
use futures_util::stream;
use holdfast_core::types::bucket::Versioning;
use holdfast_core::types::ids::VersionId;
use holdfast_core::wire::request::{StateChange, WantedBodies};
use holdfast_node::cluster::CreateBucket;
use holdfast_objects::access::{Caller, OpenBucket};
use holdfast_objects::backend::Backend;
use holdfast_objects::backend::records::WriteOptions;
use holdfast_objects::buckets::set_configuration;
use holdfast_objects::error::{BackendResult, OperationError};
use holdfast_objects::operations::ingest::IncomingBody;
use holdfast_objects::operations::{self, CommittedObject, ObjectRef};
use holdfast_objects::server::Operator;
use holdfast_objects::storage::listing::{VersionPosition, VersionQuery};
use holdfast_s3::configuration::lifecycle::LIFECYCLE;
use holdfast_s3::error::ErrorCode::ServiceUnavailable;
use holdfast_s3::limits::PAGE_ENTRIES_MAX;
use holdfast_s3::model::digests::DeclaredDigests;
use holdfast_s3::model::tags::Tags;
use holdfast_sim::rng::Rng;
use http_body_util::BodyExt;

pub const ROOT_KEY_ID: &str = "simulated-root";
pub const ROOT_SECRET: &str = "simulated-secret";

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReadObject {
    pub version: VersionId,
    pub body: Bytes,
    pub tags: Tags,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredVersion {
    pub key: String,
    pub version: VersionId,
    pub is_marker: bool,
    pub etag: String,
    pub modified_ms: u64,
}

/// Workloads get only a `Backend`, as handlers do. The site owns the servers, so it stores this proof when it starts one.
pub static OPERATOR: OnceLock<Operator> = OnceLock::new();

pub fn root() -> Caller {
    Caller::impersonated(operator(), ROOT_KEY_ID, true)
}

pub fn operator() -> Operator {
    *OPERATOR.get().expect("a server has started")
}

pub async fn bucket(backend: &Backend, name: &str) -> BackendResult<OpenBucket> {
    let bucket = backend.client_for(operator()).bucket(name).await?;
    let bucket = bucket.ok_or_else(|| OperationError::NoSuchBucket(name.to_owned()))?;
    Ok(OpenBucket::for_operator(operator(), bucket))
}

/// Draws the settings of a bucket. Most buckets use sloppy quorums, which are the default.
pub fn draw_bucket(rng: &mut Rng) -> CreateBucket {
    let kinds = [
        Versioning::Off,
        Versioning::Suspended,
        Versioning::Enabled,
        Versioning::Locked,
    ];
    let strict = rng.per_mille(120);
    CreateBucket {
        owner: ROOT_KEY_ID.to_owned(),
        versioning: kinds[rng.weighted(&[25, 10, 40, 25])],
        strict,
        sloppy: Some(!strict && rng.per_mille(880)),
        ..CreateBucket::default()
    }
}

/// Draws a body that is unique to its label. A few are large enough to be stored as chunks.
pub fn draw_body(rng: &mut Rng, label: &str) -> Bytes {
    let line = format!("{label}\n");
    line.repeat(if rng.per_mille(80) { 34_000 / line.len() } else { 1 })
        .into()
}

pub fn incoming(body: Bytes) -> IncomingBody<stream::Iter<std::iter::Once<BackendResult<Bytes>>>> {
    let length = body.len() as u64;
    IncomingBody::new(
        stream::iter(std::iter::once(Ok(body))),
        Some(length),
        DeclaredDigests::default(),
    )
}

pub async fn put(
    object: ObjectRef<'_>,
    body: Bytes,
    headers: Vec<(String, String)>,
    options: WriteOptions,
) -> BackendResult<CommittedObject> {
    object.put(incoming(body), headers, options).await
}

/// Returns `None` if the object does not exist or is a delete marker.
pub async fn read(object: ObjectRef<'_>) -> BackendResult<Option<ReadObject>> {
    let changed = object.changed_tags().await?;
    let found = match object.get(WantedBodies::Newest).await {
        Err(
            OperationError::NoSuchKey(_) | OperationError::NoSuchVersion { .. } | OperationError::DeleteMarker { .. },
        ) => {
            return Ok(None);
        }
        found => object.unlock(found?).await?,
    };
    let body = object
        .read(&found, 0..found.sibling.content.size)
        .await?
        .collect()
        .await;
    Ok(Some(ReadObject {
        version: found.version,
        body: body
            .map_err(|_| ServiceUnavailable.because("the body was interrupted"))?
            .to_bytes(),
        tags: changed.of(&found.sibling),
    }))
}

/// Lists all versions and delete markers, ordered by key and then newest first.
pub async fn versions(backend: &Backend, bucket: &OpenBucket) -> BackendResult<Vec<StoredVersion>> {
    let (mut all, mut next) = (Vec::new(), Some(VersionPosition::default()));
    while let Some(after) = next {
        let query = VersionQuery {
            prefix: "",
            delimiter: "",
            after,
            count_max: PAGE_ENTRIES_MAX,
        };
        let page = operations::list_versions(backend, bucket, query).await?;
        all.extend(page.versions().map(|listed| StoredVersion {
            key: listed.key.to_owned(),
            version: listed.version,
            is_marker: listed.is_marker,
            etag: listed.content.etag.to_owned(),
            modified_ms: listed.modified_ms,
        }));
        next = page.next;
    }
    Ok(all)
}

/// `rules` are the `Rule` elements of an S3 lifecycle configuration.
pub async fn set_lifecycle(backend: &Backend, name: &str, rules: &str) -> BackendResult<()> {
    let document = format!("<LifecycleConfiguration>{rules}</LifecycleConfiguration>");
    let bucket = bucket(backend, name).await?;
    set_configuration(backend, &bucket, LIFECYCLE, Some(&document)).await
}

/// Whether a client may conclude from this error that its write never takes effect.
pub fn changed_nothing(error: &OperationError) -> bool {
    !matches!(error, OperationError::Write(error) if error.state == StateChange::Unknown)
}
