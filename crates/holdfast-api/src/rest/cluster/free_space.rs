//! Frees the space of deleted and overwritten objects early, at an operator's request.

use axum::Extension;
use axum::extract::State;
use holdfast_client::types::cluster::FreeingSpace;
use holdfast_client::types::status::Success;
use holdfast_objects::access::Caller;
use http::StatusCode;
use serde::Serialize;
use utoipa::ToSchema;

use crate::json::{NodeNames, SortedJson};
use crate::problem::ApiResult;
use crate::rest::App;

/// The node has begun to free space
#[derive(Serialize, ToSchema)]
#[schema(as = FreeingSpace)]
pub(crate) struct FreeingAnswer {
    // Wraps the client's released type, because a new field in it would break programs that construct it.
    #[serde(flatten)]
    begun: FreeingSpace,
    /// The part of `bytes` that is known to stay until absent members return or are removed, or until hints are delivered
    held_bytes: u64,
}

/// Free the space of deleted objects now
///
/// Skips the hour for which deleted and overwritten objects stay for their readers, so running
/// downloads of them may break. While a member is down, the data that it may still need stay.
/// Covers what was deleted so far of the keys that this node stores: ask every node. Needs an operator.
#[utoipa::path(
    post, path = "/v1/free-space", operation_id = "free_space", tag = "cluster",
    responses((status = 202, description = "The node has begun", body = FreeingAnswer))
)]
pub(crate) async fn begin(
    State(app): App,
    by: Extension<Caller>,
) -> ApiResult<(StatusCode, SortedJson<FreeingAnswer>)> {
    let operator = by.require_operator()?;
    let node = app.backend.require_node("space to free")?;
    let view = app.backend.server.view();
    let bytes = match node.running().map(|running| running.for_operator(operator).clone()) {
        Some(running) => tokio::task::spawn_blocking(move || running.freeable_bytes()).await.ok(),
        None => None,
    };
    let wait_ms = node.free_space(operator);
    let begun = FreeingSpace {
        status: Success::Success,
        node: NodeNames::of(&app.backend).node(view.node),
        bytes: bytes.unwrap_or(view.forgetting.bytes),
        wait_s: wait_ms.div_ceil(1_000),
        warning: "Running downloads of deleted or overwritten objects may break.".into(),
    };
    let is_stopped = !view.forgetting.frees_without_all && view.members.iter().any(|member| !member.up);
    let held_bytes = if is_stopped {
        begun.bytes
    } else {
        view.forgetting.held_bytes.min(begun.bytes)
    };
    Ok((StatusCode::ACCEPTED, SortedJson(FreeingAnswer { begun, held_bytes })))
}
