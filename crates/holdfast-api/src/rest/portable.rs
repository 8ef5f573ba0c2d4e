//! The data of backups, restores and failbacks: streams of versions and their bodies.
//! docs/internals/format.md has the frames.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use futures_core::Stream;
use futures_util::{StreamExt, stream};
use holdfast_core::types::import::ImportState;
use holdfast_node::cluster::CreateBucket;
use holdfast_objects::access::{Caller, OpenBucket};
use holdfast_objects::backend::Backend;
use holdfast_objects::features::portable::receive::{ReceiveOptions, receipt_frames, receive};
use holdfast_objects::features::portable::{FrameSource, export, salvage};
use holdfast_objects::features::replication::replicas::ReplicaAccess;
use holdfast_s3::portable::{CONTENT_TYPE, StreamEnd, VersionFrame, encode_frames};
use http::{StatusCode, header};
use serde::Deserialize;
use utoipa::IntoParams;

use super::buckets::InBucket;
use super::problem_responses::{AnyConflict, BadRequest, NoSuchBucket, NotThisNode, ReadFaults};
use super::query::Query;
use super::{App, By};
use crate::problem::{ApiResult, Problem};
use crate::validation::create_bucket_request;

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ExportQuery {
    /// The `next` of the previous page's end frame
    #[param(nullable = false)]
    after: Option<String>,
    /// Lists only the versions of this key
    #[param(nullable = false)]
    key: Option<String>,
}

/// Opens a bucket for an operator. Its name must be one that clients can use, so no request reaches a hidden bucket.
async fn open_bucket(backend: &Backend, caller: &Caller, name: &str) -> ApiResult<OpenBucket> {
    let operator = caller.require_operator()?;
    backend.require_node("backups")?;
    create_bucket_request::validate(name, &CreateBucket::default())?;
    let bucket = backend.client_for(operator).bucket(name).await?;
    let bucket = bucket.ok_or_else(|| Problem::no_such_bucket(name))?;
    Ok(OpenBucket::for_operator(operator, bucket))
}

fn streamed(frames: impl Stream<Item = VersionFrame> + Send + 'static) -> Response {
    let body = Body::from_stream(encode_frames(frames).map(Ok::<_, Infallible>));
    ([(header::CONTENT_TYPE, CONTENT_TYPE)], body).into_response()
}

/// List versions for a backup
///
/// A page has about 1,000 versions, by key and newest first, with their tags, ACL and lock. Its end frame has the next
/// page's position, and says why acknowledged writes may be missing.
#[utoipa::path(
    get, path = "/v1/backup/buckets/{bucket}/versions", operation_id = "export_versions", tag = "backups",
    params(InBucket, ExportQuery),
    responses(
        (status = 200, description = "A stream of versions", content(("application/vnd.holdfast.versions.v1"))),
        BadRequest, NoSuchBucket, NotThisNode, ReadFaults,
    )
)]
pub(crate) async fn export_versions(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
    Query(ExportQuery { after, key }): Query<ExportQuery>,
) -> ApiResult<Response> {
    let bucket = open_bucket(&app.backend, &caller, &bucket).await?;
    let after = after.unwrap_or_default();
    let page = salvage::page(&app.backend, &bucket, key.as_deref(), &after).await?;
    Ok(streamed(stream::iter(page.into_frames())))
}

/// Read bodies for a backup
///
/// The answer has one entry for each wanted version, in order: the version and its body, that it is gone, or why it
/// cannot be read. SSE-S3 and SSE-KMS bodies are decrypted, and SSE-C bodies stay sealed.
#[utoipa::path(
    post, path = "/v1/backup/buckets/{bucket}/bodies", operation_id = "export_bodies", tag = "backups", params(InBucket),
    request_body(description = "A stream of at most 1,000 wanted versions", content(("application/vnd.holdfast.versions.v1"))),
    responses(
        (status = 200, description = "A stream of versions with their bodies", content(("application/vnd.holdfast.versions.v1"))),
        BadRequest, NoSuchBucket, NotThisNode, ReadFaults,
    )
)]
pub(crate) async fn export_bodies(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
    body: Body,
) -> ApiResult<Response> {
    let bucket = open_bucket(&app.backend, &caller, &bucket).await?;
    let wanted = export::read_wanted(FrameSource::new(body.into_data_stream())).await?;
    let bodies = salvage::bodies(Arc::clone(&app.backend), bucket, wanted);
    Ok(streamed(
        bodies.chain(stream::iter([VersionFrame::End(StreamEnd::default())])),
    ))
}

/// Write versions of a restore
///
/// The bucket must be in the course of a restore. Versions keep their ids, dates and ETags. A request may be repeated,
/// and one that fails may have stored some of its versions.
#[utoipa::path(
    post, path = "/v1/restore/buckets/{bucket}/versions", operation_id = "restore_versions", tag = "backups",
    params(InBucket),
    request_body(description = "A stream of at most 1,000 versions with their bodies", content(("application/vnd.holdfast.versions.v1"))),
    responses(
        (status = 200, description = "A stream with one receipt for each version", content(("application/vnd.holdfast.versions.v1"))),
        BadRequest, NoSuchBucket, AnyConflict, NotThisNode, ReadFaults,
    )
)]
pub(crate) async fn restore_versions(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
    body: Body,
) -> ApiResult<Response> {
    let bucket = open_bucket(&app.backend, &caller, &bucket).await?;
    if bucket.settings.import != ImportState::Restoring {
        return Err(Problem::new(
            StatusCode::CONFLICT,
            "not_restoring",
            format!("the bucket {} is not being restored", bucket.name),
            "restore into a new bucket, with `holdfast restore --bucket BUCKET --as NEW`",
        ));
    }
    let frames = FrameSource::new(body.into_data_stream());
    let receipts = receive(&app.backend, &bucket, frames, ReceiveOptions::default()).await;
    let receipts = receipts.map_err(|error| Problem::from(error).with_unknown_state())?;
    Ok(streamed(stream::iter(receipt_frames(receipts))))
}

/// Write versions of a failback
///
/// The bucket must be demoted, and the stream must begin with its origin. Versions keep their ids, dates and ETags. A
/// request may be repeated, and one that fails may have stored some of its versions.
#[utoipa::path(
    post, path = "/v1/replicas/{bucket}/versions", operation_id = "return_versions", tag = "replication", params(InBucket),
    request_body(description = "A stream of at most 1,000 versions and deletions", content(("application/vnd.holdfast.versions.v1"))),
    responses(
        (status = 200, description = "A stream with one receipt for each", content(("application/vnd.holdfast.versions.v1"))),
        BadRequest, NoSuchBucket, AnyConflict, NotThisNode, ReadFaults,
    )
)]
pub(crate) async fn return_versions(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
    body: Body,
) -> ApiResult<Response> {
    open_bucket(&app.backend, &caller, &bucket).await?;
    let mut replica = ReplicaAccess::open(&app.backend, &caller, &bucket)
        .await?
        .for_failback(caller.require_operator()?);
    let receipts = replica.write(FrameSource::new(body.into_data_stream())).await;
    let receipts = receipts.map_err(|error| Problem::from(error).with_unknown_state())?;
    Ok(streamed(stream::iter(receipt_frames(receipts))))
}
