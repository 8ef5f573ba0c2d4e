//! The live load of the cluster, and the overview of its space and its last day.

use axum::extract::State;
use holdfast_client::types::usage::{Overview, TopLoad};

use crate::json::SortedJson;
use crate::rest::{App, By};

/// Get the current load
///
/// Returns the requests of all nodes in the last two seconds, by bucket, access key, operation and object. Nodes
/// measure only while somebody asks, so the first request takes two seconds. A gateway returns its own load.
#[utoipa::path(
    get, path = "/v1/top", operation_id = "top", tag = "cluster",
    responses((status = 200, description = "The load", body = TopLoad))
)]
pub(crate) async fn top(State(app): App, by: By) -> SortedJson<TopLoad> {
    let mut top = app.watch.state().top().await;
    if let Ok(operator) = by.require_key_manager() {
        let registry = app.backend.client_for(operator).registry();
        for load in &mut top.keys {
            let name = registry.access_key(&load.name).map(|key| key.name.clone());
            load.label = name.filter(|name| !name.is_empty());
        }
    }
    SortedJson(top)
}

/// Get the overview
///
/// Returns what the cluster stores, how much more fits and for how long, the largest and the busiest buckets, and the
/// requests of the last day. What cannot be read within some seconds is left out, and named in `warnings`.
#[utoipa::path(
    get, path = "/v1/overview", operation_id = "overview", tag = "cluster",
    responses((status = 200, description = "The overview", body = Overview))
)]
pub(crate) async fn overview(State(app): App) -> SortedJson<Overview> {
    SortedJson(Box::pin(app.watch.state().overview()).await)
}
