//! Replicas: create, configure, promote and demote them.

use axum::body::Body;
use axum::extract::{Path, State};
use holdfast_client::types::replication::{CopiedSettings, CopySettings, DemoteBucket, ReplicaBucket, ReplicationList};
use holdfast_client::types::status::Success;
use holdfast_node::cluster::CreateBucket;
use holdfast_objects::features::backup::BucketDefinition;
use holdfast_objects::features::backup::replica_settings::{self, SettingsCopy};
use holdfast_objects::features::replication::replicas::{self, ReplicaReport};

use super::backups::ACCESS_BYTES_MAX;
use super::{InBucket, NewSettings};
use crate::http::{document, large_document};
use crate::json::SortedJson;
use crate::problem::ApiResult;
use crate::rest::problem_responses::{AnyConflict, BadRequest, NoSuchBucket, NotThisNode, WriteFaults};
use crate::rest::{App, By};
use crate::validation::create_bucket_request;

pub(super) fn replica_json(report: ReplicaReport) -> ReplicaBucket {
    ReplicaBucket {
        bucket: report.bucket,
        origin: report.origin,
        last_contact_ms: report.last_contact_ms,
        is_promoted: report.is_promoted,
    }
}

fn list_of(report: ReplicaReport) -> SortedJson<ReplicationList> {
    SortedJson(ReplicationList {
        status: Success::Success,
        buckets: Vec::new(),
        replicas: vec![replica_json(report)],
    })
}

/// Create a replica
///
/// Another cluster fills this bucket, and clients only read it. It gets the versioning and the object lock of its
/// origin. It is 409 if the bucket exists, unless it is a replica already.
#[utoipa::path(
    put, path = "/v1/replicas/{bucket}", operation_id = "create_replica", tag = "replication", params(InBucket),
    request_body(content = Option<NewSettings>, description = "Settings of the bucket. It cannot be strict"),
    responses(
        (status = 200, description = "The replica", body = ReplicationList),
        BadRequest, AnyConflict, NotThisNode, WriteFaults,
    )
)]
pub(crate) async fn create(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
    body: Body,
) -> ApiResult<SortedJson<ReplicationList>> {
    let operator = caller.require_operator()?;
    let settings: NewSettings = document(body).await?;
    settings.require_name(&bucket)?;
    let new = settings.validated(&bucket, &caller)?;
    Ok(list_of(
        replicas::create(&app.backend, operator, &caller, &bucket, new).await?,
    ))
}

/// Copy settings and keys to a replica
///
/// The replica gets the settings of its origin, except for events, access log and replication. A copied key works only
/// in the replicas for which it was copied. It is 409 if the bucket is no replica of this origin, or a key's id is taken.
#[utoipa::path(
    post, path = "/v1/replicas/{bucket}/settings", operation_id = "copy_replica_settings", tag = "replication", params(InBucket),
    request_body = CopySettings,
    responses(
        (status = 200, description = "The changes", body = CopiedSettings),
        BadRequest, NoSuchBucket, AnyConflict, NotThisNode, WriteFaults,
    )
)]
pub(crate) async fn copy_settings(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
    body: Body,
) -> ApiResult<SortedJson<CopiedSettings>> {
    let operator = caller.require_operator()?;
    app.backend.require_node("replicas")?;
    let asked: CopySettings = large_document(body, ACCESS_BYTES_MAX).await?;
    create_bucket_request::validate(&bucket, &CreateBucket::default())?;
    let copy = SettingsCopy {
        origin_id: asked.origin_id,
        definition: BucketDefinition::parse(asked.definition)?,
        keys: asked.keys,
        dry_run: asked.dry_run,
    };
    let outcome = Box::pin(replica_settings::copy(&app.backend, operator, &bucket, copy)).await?;
    Ok(SortedJson(CopiedSettings {
        status: Success::Success,
        changes: outcome.changes,
        conflicts: outcome.conflicts,
        warnings: outcome.warnings,
    }))
}

/// Promote a replica
///
/// The bucket takes clients' writes from now on, and refuses its origin. Its lifecycle rules begin to act.
#[utoipa::path(
    post, path = "/v1/replicas/{bucket}/promote", operation_id = "promote_replica", tag = "replication", params(InBucket),
    responses(
        (status = 200, description = "The promoted replica", body = ReplicationList),
        BadRequest, NoSuchBucket, AnyConflict, NotThisNode, WriteFaults,
    )
)]
pub(crate) async fn promote(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
) -> ApiResult<SortedJson<ReplicationList>> {
    let operator = caller.require_operator()?;
    create_bucket_request::validate(&bucket, &CreateBucket::default())?;
    Ok(list_of(replicas::promote(&app.backend, operator, &bucket).await?))
}

/// Demote a bucket to a replica
///
/// The bucket keeps its objects and settings, refuses clients' writes, and takes those of the origin, which may replace
/// what only this bucket has. `holdfast replication failback` therefore compares both first. A promotion undoes this.
#[utoipa::path(
    post, path = "/v1/replicas/{bucket}/demote", operation_id = "demote_bucket", tag = "replication", params(InBucket),
    request_body = DemoteBucket,
    responses(
        (status = 200, description = "The replica", body = ReplicationList),
        BadRequest, NoSuchBucket, AnyConflict, NotThisNode, WriteFaults,
    )
)]
pub(crate) async fn demote(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
    body: Body,
) -> ApiResult<SortedJson<ReplicationList>> {
    let operator = caller.require_operator()?;
    let to: DemoteBucket = document(body).await?;
    create_bucket_request::validate(&bucket, &CreateBucket::default())?;
    Ok(list_of(
        replicas::demote(&app.backend, operator, &bucket, &to.origin_id, &to.origin_bucket).await?,
    ))
}
