//! Reads and changes whether a bucket keeps versions, for how long, and how it locks them.

use axum::body::Body;
use axum::extract::{Path, State};
use holdfast_client::types::versions::VersioningUpdate;

use super::InBucket;
use crate::http::document;
use crate::json::SortedJson;
use crate::problem::ApiResult;
use crate::rest::problem_responses::{AnyConflict, BadRequest, NoSuchBucket, ReadFaults, WriteFaults};
use crate::rest::{App, By};
use crate::versioning::{VersioningAnswer, change_settings, read_settings};

/// Get the versioning of a bucket
#[utoipa::path(
    get, path = "/v1/buckets/{bucket}/versioning", operation_id = "bucket_versioning", tag = "buckets", params(InBucket),
    responses((status = 200, description = "Its versioning and object lock", body = VersioningAnswer), NoSuchBucket, ReadFaults)
)]
pub(crate) async fn read(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
) -> ApiResult<SortedJson<VersioningAnswer>> {
    Ok(SortedJson(read_settings(&app.backend, &caller, &bucket).await?))
}

/// Change the versioning of a bucket
///
/// Once answered, it holds on every node and gateway. Versioning can be suspended, but not turned off.
/// With object lock it cannot be suspended either.
#[utoipa::path(
    put, path = "/v1/buckets/{bucket}/versioning", operation_id = "change_bucket_versioning", tag = "buckets",
    params(InBucket),
    request_body(content = VersioningUpdate, example = json!({"versioning": "enabled", "keep_versions_days": 30})),
    responses(
        (status = 200, description = "Changed", body = VersioningAnswer),
        BadRequest, NoSuchBucket, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn change(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
    body: Body,
) -> ApiResult<SortedJson<VersioningAnswer>> {
    let asked: VersioningUpdate = document(body).await?;
    Ok(SortedJson(
        change_settings(&app.backend, &caller, &bucket, &asked).await?,
    ))
}
