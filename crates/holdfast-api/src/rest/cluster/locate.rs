//! Where a key is stored: its position on the ring, and its replicas.

use axum::extract::{Path, State};
use holdfast_client::types::ring::KeyLocation;
use holdfast_client::types::status::Success;
use holdfast_core::types::ids::Position;
use holdfast_objects::access::{self, Caller, WantedAction};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::json::{NodeNames, SortedJson};
use crate::problem::{ApiResult, Problem};
use crate::rest::buckets::InBucket;
use crate::rest::problem_responses::{BadRequest, NoSuchBucket, ReadFaults};
use crate::rest::query::Query;
use crate::rest::{App, By, RestState};

/// The key to locate.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct LocateQuery {
    /// Name of the bucket
    #[param(required, nullable = false, example = "photos")]
    bucket: Option<String>,
    /// The key
    #[param(required, nullable = false, example = "cat.jpg")]
    key: Option<String>,
}

/// The key to locate in the bucket of the path.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct LocateKeyQuery {
    /// The key
    #[param(required, nullable = false, example = "cat.jpg")]
    key: Option<String>,
}

/// Locate a key
#[utoipa::path(
    get, path = "/v1/locate", operation_id = "locate", tag = "cluster", params(LocateQuery),
    responses((status = 200, description = "There", body = KeyLocation), BadRequest, NoSuchBucket, ReadFaults)
)]
pub(crate) async fn locate(
    State(app): App,
    caller: By,
    Query(query): Query<LocateQuery>,
) -> ApiResult<SortedJson<KeyLocation>> {
    let bucket = query
        .bucket
        .ok_or_else(|| Problem::bad_request("bucket is missing", "use ?bucket=&key="))?;
    found(&app, &caller, &bucket, query.key.as_deref()).await
}

/// Locate a key of a bucket
#[utoipa::path(
    get, path = "/v1/buckets/{bucket}/locate", operation_id = "locate_in_bucket", tag = "cluster",
    params(InBucket, LocateKeyQuery),
    responses((status = 200, description = "There", body = KeyLocation), BadRequest, NoSuchBucket, ReadFaults)
)]
pub(crate) async fn locate_in(
    State(app): App,
    caller: By,
    Path(InBucket { bucket }): Path<InBucket>,
    Query(query): Query<LocateKeyQuery>,
) -> ApiResult<SortedJson<KeyLocation>> {
    found(&app, &caller, &bucket, query.key.as_deref()).await
}

async fn found(
    app: &RestState,
    caller: &Caller,
    bucket: &str,
    key: Option<&str>,
) -> ApiResult<SortedJson<KeyLocation>> {
    let (_, located) = located(app, caller, bucket, key).await?;
    Ok(SortedJson(located))
}

/// Computes a key's position on the ring, its partition and its preference list.
pub(crate) async fn located(
    app: &RestState,
    caller: &Caller,
    bucket: &str,
    key: Option<&str>,
) -> ApiResult<(Position, KeyLocation)> {
    let key = key.ok_or_else(|| Problem::bad_request("key is missing", "use ?key="))?;
    let opened = access::open_object(&app.backend, caller, bucket, WantedAction::get(key)).await?;
    let bucket = opened.judge(None).await?;
    let location = app.backend.server.locate(&bucket, key).await?;
    let layout = app.backend.server.node().map(|node| node.layout());
    let codes = layout.map(|layout| layout.codes_of(bucket.settings.copies()));
    let json = KeyLocation {
        codes: codes
            .into_iter()
            .flatten()
            .flatten()
            .map(|code| code.to_string())
            .collect(),
        status: Success::Success,
        bucket: bucket.name.clone(),
        key: key.to_owned(),
        position: location.position.to_string(),
        partition: location.partition.0,
        homes: location.homes,
        preference_list: NodeNames::of(&app.backend).nodes(&location.preference_list),
    };
    Ok((location.position, json))
}
