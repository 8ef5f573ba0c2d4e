//! The access log (target `access`) and the metrics of each request.
//!
//! An [`AccessLogEntry`] is created when a request arrives, and written when its response has been
//! sent or abandoned. Only then are size and duration known. If the target is disabled, it costs
//! one atomic load.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Instant;

use bytes::{Buf, Bytes};
use holdfast_core::types::ids::KEY_BYTES_MAX;
use holdfast_node::cluster::PoolShare;
use http::{HeaderValue, Method, Response, StatusCode, Uri};
use http_body::{Body, Frame, SizeHint};

use super::client_io::ResponseGuard;
use super::{ConnectionInfo, status_in_trailers};

/// The target of the access log's lines.
pub const ACCESS_TARGET: &str = "access";

/// A request may name a longer bucket than any that exists. Its name is cut to this length.
const BUCKET_BYTES_MAX: usize = 64;

/// Operation, client and target of a request, filled in by the handlers. Travels in the request's
/// extensions.
#[derive(Clone, Default)]
pub struct RequestInfo(Arc<RequestInfoFields>);

#[derive(Default)]
struct RequestInfoFields {
    operation: OnceLock<String>,
    principal: OnceLock<String>,
    bucket: OnceLock<Box<str>>,
    key: OnceLock<Box<str>>,
    bytes_in: AtomicU64,
    close: AtomicBool,
    slot: OnceLock<PoolShare>,
}

impl RequestInfo {
    /// Records the operation, and the access key that signed the request. Later calls change
    /// nothing.
    pub fn identify(&self, operation: &str, principal: Option<String>) {
        let _ = self.0.operation.set(operation.to_owned());
        if let Some(principal) = principal {
            let _ = self.0.principal.set(principal);
        }
    }

    /// Records the bucket and the object key that the request names, whether or not they exist. An empty text
    /// records nothing, so a form can add its key later. Apart from that, later calls change nothing.
    pub fn set_target(&self, bucket: &str, key: &str) {
        for (field, text, bytes_max) in [
            (&self.0.bucket, bucket, BUCKET_BYTES_MAX),
            (&self.0.key, key, KEY_BYTES_MAX),
        ] {
            if !text.is_empty() {
                field.get_or_init(|| text[..text.floor_char_boundary(bytes_max)].into());
            }
        }
    }

    /// The bucket that the request names. It is the client's text, and need not be a valid name.
    pub(crate) fn bucket(&self) -> Option<&str> {
        self.0.bucket.get().map(|bucket| &**bucket)
    }

    /// The object key that the request names.
    pub(crate) fn key(&self) -> Option<&str> {
        self.0.key.get().map(|key| &**key)
    }

    /// Closes the connection after the response, because the next bytes may not be a request.
    pub(crate) fn close_after_response(&self) {
        self.0.close.store(true, Ordering::Relaxed);
    }

    /// Keeps a request slot until the response has been sent.
    pub(crate) fn hold(&self, slot: PoolShare) {
        let _ = self.0.slot.set(slot);
    }

    pub(crate) fn closes(&self) -> bool {
        self.0.close.load(Ordering::Relaxed)
    }

    /// Counts received bytes of the body.
    pub(crate) fn count_in(&self, bytes: usize) {
        self.0.bytes_in.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}

/// A request in progress. Dropping it writes the log line.
pub(crate) struct AccessLogEntry {
    front_end: &'static str,
    request_id: String,
    method: Method,
    uri: Uri,
    remote: SocketAddr,
    began: Instant,
    note: RequestInfo,
    status: StatusCode,
    bytes_out: u64,
    whole: bool,
    _answering: ResponseGuard,
}

impl AccessLogEntry {
    pub(crate) fn open(
        front_end: &'static str,
        request_id: String,
        method: Method,
        uri: Uri,
        connection: &ConnectionInfo,
    ) -> Self {
        Self {
            front_end,
            request_id,
            method,
            uri,
            remote: connection.remote,
            began: Instant::now(),
            note: RequestInfo::default(),
            // The client disconnected before there was a response. nginx logs 499, too.
            status: StatusCode::from_u16(499).unwrap_or(StatusCode::BAD_REQUEST),
            bytes_out: 0,
            whole: false,
            _answering: connection.answers.begin(),
        }
    }

    pub(crate) fn request_id(&self) -> &str {
        &self.request_id
    }

    pub(crate) fn path(&self) -> &str {
        self.uri.path()
    }

    pub(crate) const fn note(&self) -> &RequestInfo {
        &self.note
    }

    pub(crate) const fn set_status(&mut self, status: StatusCode) {
        self.status = status;
    }

    /// The response as it is sent. This entry is written once the body has been sent, or the client is
    /// gone.
    pub(crate) fn into_response<B: Body>(mut self, mut response: Response<B>) -> Response<MeteredBody<B>> {
        if self.note.closes() {
            let close = HeaderValue::from_static("close");
            response.headers_mut().insert(http::header::CONNECTION, close);
        }
        self.set_status(response.status());
        response.map(|body| MeteredBody::new(body, self))
    }
}

impl Drop for AccessLogEntry {
    fn drop(&mut self) {
        let took = self.began.elapsed();
        let operation = self.note.0.operation.get().map_or("-", String::as_str);
        super::prometheus::count(self.front_end, operation, self.status.as_u16(), took);
        super::request_stats::count(super::request_stats::FinishedRequest {
            operation,
            failed: self.status.is_server_error(),
            bytes_in: self.note.0.bytes_in.load(Ordering::Relaxed),
            bytes_out: self.bytes_out,
            took,
        });
        tracing::info!(
            target: ACCESS_TARGET,
            front_end = self.front_end,
            request_id = %self.request_id,
            method = %self.method,
            path = %self.uri.path(),
            operation,
            bucket = self.note.bucket().unwrap_or("-"),
            object = self.note.key().unwrap_or("-"),
            status = self.status.as_u16(),
            bytes_in = self.note.0.bytes_in.load(Ordering::Relaxed),
            bytes_out = self.bytes_out,
            ms = took.as_micros() as f64 / 1e3,
            key = self.note.0.principal.get().map_or("-", String::as_str),
            remote = %self.remote,
            whole = self.whole,
        );
    }
}

/// Counts the bytes of a response body, and holds the log entry until it is sent.
pub(crate) struct MeteredBody<B> {
    body: B,
    log_entry: AccessLogEntry,
}

impl<B: Body> MeteredBody<B> {
    pub(crate) fn new(body: B, mut log_entry: AccessLogEntry) -> Self {
        log_entry.whole = body.is_end_stream();
        Self { body, log_entry }
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for MeteredBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let this = self.get_mut();
        let frame = std::task::ready!(Pin::new(&mut this.body).poll_frame(cx));
        match &frame {
            Some(Ok(frame)) => {
                this.log_entry.bytes_out += frame.data_ref().map_or(0, |data| data.remaining() as u64);
                this.log_entry.whole = this.body.is_end_stream();
                // gRPC reports its status after the body.
                if let Some(status) = frame.trailers_ref().and_then(status_in_trailers) {
                    this.log_entry.set_status(status);
                }
            }
            Some(Err(_)) => {}
            None => this.log_entry.whole = true,
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
