//! Events of the cluster, as server-sent events (HTML, §9.2) with one JSON object each.
//!
//! A node reports what it sees itself, so a client that wants everything listens to every node. No
//! client depends on events: all that they report can also be queried.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Extension, State};
use axum::response::Response;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use holdfast_objects::access::Caller;
use holdfast_status::json::events::EventFormatter;
use http::HeaderValue;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::request::Parts;
use serde_json::Value;

use crate::problem::ApiResult;
use crate::rest::App;

/// Interval between keep-alive comments. Writing them reveals a client that has gone away.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);

/// Listen to the events of a node
///
/// An endless stream of server-sent events. Each is a line `data: ` with one `Event` as JSON. Lines
/// that begin with `:` are comments: one comes at once, and another after 15 seconds without
/// events.
#[utoipa::path(
    get, path = "/v1/cluster/events", operation_id = "follow_events", tag = "cluster",
    responses((status = 200, description = "Server-sent events. Each `data:` line has one `Event`",
        body = String, content_type = "text/event-stream",
        example = "data: {\"at\":\"2026-01-02T03:04:05.678Z\",\"event\":\"down\",\"member\":{\"id\":\"6f1c2b7a9d3e4f50\",\"name\":\"node-2\"},\"node\":{\"id\":\"1a2b3c4d5e6f7081\",\"name\":\"node-1\"}}\n\n"))
)]
pub(crate) async fn follow(
    State(app): App,
    Extension(caller): Extension<Caller>,
    request: Parts,
) -> ApiResult<Response> {
    app.backend.require_node("events")?;
    let revoked = Arc::clone(&app.authenticator).revoked(caller, request).await?;
    let backend = Arc::clone(&app.backend);
    let notices = backend.server.events();
    let formatter = Arc::new(EventFormatter::of(&backend));
    let lines = stream::unfold(notices, move |mut notices| {
        let (backend, formatter) = (Arc::clone(&backend), Arc::clone(&formatter));
        async move {
            let line = match tokio::time::timeout(KEEP_ALIVE_INTERVAL, notices.next()).await {
                Ok(Some(notice)) => line(&formatter.event_json(&backend, &notice)),
                Ok(None) => return None,
                Err(_) => ": nothing happens\n\n".to_owned(),
            };
            Some((Ok::<_, Infallible>(Bytes::from(line)), notices))
        }
    });
    // We send a comment at once, so that the client knows before the first event that the stream works.
    let first = stream::once(async { Ok(Bytes::from_static(b": listening\n\n")) });
    let lines = lines.take_until(revoked);
    let mut response = Response::new(Body::from_stream(first.chain(lines)));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}

/// Formats one cluster event as a server-sent event.
fn line(event: &Value) -> String {
    format!("data: {event}\n\n")
}
