//! The routes by which `holdfast salvage` uploads data from old disks, and asks what is still lost (rule R6).

use axum::body::{Body, to_bytes};
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use holdfast_client::types::repair::UnreadablePage;
use holdfast_core::wire::format::salvage::{BATCH_BYTES_MAX, encode_outcomes};
use holdfast_core::wire::salvage::SalvageBatch;
use holdfast_objects::features::FeatureState;
use holdfast_objects::features::lost_objects::{CheckPosition, take_offers};
use http::StatusCode;
use serde::Deserialize;
use utoipa::IntoParams;

use super::lost_objects::lost_keys_json;
use crate::json::SortedJson;
use crate::problem::{ApiResult, Problem};
use crate::rest::problem_responses::{AnyConflict, BadRequest, NotThisNode};
use crate::rest::query::Query;
use crate::rest::{App, By};

/// Offer pieces and records of old disks
///
/// Only `holdfast salvage` can make the offers. The cluster takes what it has lost, and a request may be repeated.
/// Needs an operator.
#[utoipa::path(
    post, path = "/v1/salvage", operation_id = "salvage", tag = "cluster",
    request_body(description = "A batch of offers, of at most 48 MiB", content(("application/octet-stream"))),
    responses(
        (status = 200, description = "The outcome of each offer", content(("application/octet-stream"))),
        BadRequest, AnyConflict, NotThisNode,
    )
)]
pub(crate) async fn offer(State(app): App, by: By, body: Body) -> ApiResult<Response> {
    let operator = by.require_operator()?;
    let node = app.backend.require_node("disks")?.running();
    let node = node
        .ok_or_else(|| Problem::not_implemented("a salvage"))?
        .for_operator(operator);
    let bytes = to_bytes(body, BATCH_BYTES_MAX)
        .await
        .map_err(Problem::incomplete_body)?;
    let batch = SalvageBatch::decode(&bytes).map_err(|error| {
        let advice = "use `holdfast salvage` of the same release as this node";
        Problem::bad_request(format!("the body is no batch of offers: {error}"), advice)
    })?;
    drop(bytes);
    if batch.cluster != node.identity().cluster {
        return Err(Problem::new(
            StatusCode::CONFLICT,
            "other_cluster",
            format!("the offers are for the cluster {}", batch.cluster),
            "name the REST endpoints of that cluster only",
        ));
    }
    let outcomes = take_offers(&FeatureState::of(&app.backend).lost, operator, node, batch.offers).await;
    Ok(encode_outcomes(outcomes).into_response())
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct CheckQuery {
    /// Where to continue, as in `next` of the previous page
    #[serde(default)]
    after: String,
}

/// Check a page of objects for missing data
///
/// The pages cover all buckets. All data are read, and each encryption key is tried. What is
/// lost joins the list of lost objects. Needs an operator.
#[utoipa::path(
    post, path = "/v1/lost-objects/check", operation_id = "check_objects", tag = "cluster", params(CheckQuery),
    responses((status = 200, description = "The objects that cannot be read", body = UnreadablePage), BadRequest)
)]
pub(crate) async fn check(
    State(app): App,
    by: By,
    Query(query): Query<CheckQuery>,
) -> ApiResult<SortedJson<UnreadablePage>> {
    let operator = by.require_operator()?;
    let from = CheckPosition::parse(&query.after)
        .ok_or_else(|| Problem::bad_request("`after` is no position of a check", "use `next` of the previous page"))?;
    let found = FeatureState::of(&app.backend).lost.check_page(operator, from).await;
    let mut page = UnreadablePage::default();
    (page.checked, page.unlisted_bucket) = (found.checked, found.unlisted);
    page.lost = lost_keys_json(&app.backend, found.lost).await;
    page.unavailable = lost_keys_json(&app.backend, found.unchecked).await;
    page.next = found.next.as_ref().map(CheckPosition::text);
    Ok(SortedJson(page))
}
