//! Sends a large body, and detects when the node stops reading it.
//!
//! A slow connection may need minutes, while a frozen node reads nothing, so the timeouts limit stalls and not the
//! total time. reqwest's own read timeout starts with the request and would end every long upload, so the caller needs
//! a client without one ([`http_without_timeout`](super::Endpoints::http_without_timeout)).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use reqwest::{Body, RequestBuilder, Response};
use tokio::time::timeout;

use crate::connection::connect_error::ConnectError;

/// How long an upload may make no progress before it counts as stalled.
#[derive(Clone, Copy)]
pub struct StallTimeouts {
    /// The stall timeout while there are bytes left to send.
    pub sending: Duration,
    /// How long the node may take to store the body and answer, after the last byte was sent.
    pub storing: Duration,
}

/// Sends a request with a body of this length. The pieces should be small, because one counts as
/// sent as soon as the connection asks for it.
pub async fn send(
    request: RequestBuilder,
    length: u64,
    pieces: impl Stream<Item = std::io::Result<Bytes>> + Send + 'static,
    timeouts: StallTimeouts,
) -> Result<Response, ConnectError> {
    let sent = Arc::new(AtomicU64::new(0));
    let counted = Arc::clone(&sent);
    let pieces = pieces.inspect(move |piece| {
        let bytes = piece.as_ref().map_or(0, Bytes::len);
        counted.fetch_add(bytes as u64, Ordering::Relaxed);
    });
    let request = request.header("content-length", length).body(Body::wrap_stream(pieces));
    let mut answer = Box::pin(request.send());
    let mut seen = 0;
    loop {
        let wait = if sent.load(Ordering::Relaxed) >= length {
            timeouts.storing
        } else {
            timeouts.sending
        };
        match timeout(wait, &mut answer).await {
            Ok(answered) => return answered.map_err(ConnectError::from),
            Err(_) if sent.load(Ordering::Relaxed) > seen => seen = sent.load(Ordering::Relaxed),
            Err(_) => return Err(ConnectError::Stalled),
        }
    }
}
