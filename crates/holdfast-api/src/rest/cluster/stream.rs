//! One stream of server-sent events with the state of the whole cluster: `view` every two seconds,
//! `happened` for each event of any node, and `requests` with a sample of requests.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Extension, State};
use axum::response::Response;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use holdfast_objects::access::Caller;
use http::HeaderValue;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::request::Parts;
use tokio::sync::broadcast::error::RecvError;

use crate::problem::ApiResult;
use crate::rest::App;

/// Interval between keep-alive comments. Writing them reveals a client that has gone away.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);

/// Watch the whole cluster
///
/// An endless stream of server-sent events. First come recent events of the node asked, each as
/// `event: past` with an `Event`. Then come:
///
/// - `event: view`, at once and every two seconds: a `View`
/// - `event: happened`, for events of any node: an `Event`
/// - `event: requests`: a list of `Request`, a sample of the requests answered
/// - `event: missed`: the number of events dropped because this client was too slow
///
/// Lines that begin with `:` are comments. One comes after 15 seconds without events.
#[utoipa::path(
    get, path = "/v1/cluster/stream", operation_id = "follow_cluster", tag = "cluster",
    responses((status = 200, description = "Server-sent events. `event:` has the type of the following `data:`",
        body = String, content_type = "text/event-stream",
        example = "event: happened\ndata: {\"at\":\"2026-01-02T03:04:05.678Z\",\"event\":\"down\",\"member\":{\"id\":\"6f1c2b7a9d3e4f50\",\"name\":\"node-2\"},\"node\":{\"id\":\"1a2b3c4d5e6f7081\",\"name\":\"node-1\"}}\n\n"))
)]
pub(crate) async fn follow(State(app): App, Extension(caller): Extension<Caller>, request: Parts) -> ApiResult {
    let revoked = Arc::clone(&app.authenticator).revoked(caller, request).await?;
    let state = app.watch.state();
    // Refreshes the members' reports, so that the stream's first view is not stale.
    state.refresh_reports(&app.backend.server.view()).await;
    let (past, frames) = state.listen();
    let now = format!("event: view\ndata: {}\n\n", state.view());
    let begin = past.into_iter().map(|frame| frame.to_string()).chain([now]);
    let begin: Vec<_> = begin.map(|frame| Ok::<_, Infallible>(Bytes::from(frame))).collect();
    let lines = stream::unfold(frames, |mut frames| async {
        let line = match tokio::time::timeout(KEEP_ALIVE_INTERVAL, frames.recv()).await {
            Ok(Ok(frame)) => frame.to_string(),
            Ok(Err(RecvError::Lagged(count))) => format!("event: missed\ndata: {count}\n\n"),
            Ok(Err(RecvError::Closed)) => return None,
            Err(_) => ": nothing happens\n\n".to_owned(),
        };
        Some((Ok::<_, Infallible>(Bytes::from(line)), frames))
    });
    let lines = lines.take_until(revoked);
    let mut response = Response::new(Body::from_stream(stream::iter(begin).chain(lines)));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}
