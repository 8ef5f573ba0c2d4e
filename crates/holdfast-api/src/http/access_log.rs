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
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use holdfast_core::types::ids::KEY_BYTES_MAX;
use holdfast_objects::access::RequestSource;
use holdfast_objects::access::audit_record::AuditRecord;
use holdfast_objects::backend::Backend;
use holdfast_objects::server::fairness::RequestPermit;
use holdfast_objects::server::load::{LoadMeter, MeteredRequest, RequestKind, RequestOutcome};
use holdfast_status::stats::requests::{self, FinishedRequest};
use http::{Extensions, HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Uri};
use http_body::{Body, Frame, SizeHint};

use super::ConnectionInfo;
use super::client_io::ResponseGuard;
use super::request_audit::{AuditedRequest, RequestAudit, RequestEnd};
use super::request_kind::{kind_of, outcome_of};

/// The `tracing` target of the access log's lines.
pub const ACCESS_TARGET: &str = "access";

/// Bucket names in the log are cut to this length, because a request may name a longer one than any that exists.
const BUCKET_BYTES_MAX: usize = 64;
/// A body in transfer is added to the load meter in steps of this size, so that a long transfer shows early.
const LOAD_STEP_BYTES: u64 = 1 << 20;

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
    permit: OnceLock<RequestPermit>,
    audit: OnceLock<Box<RequestAudit>>,
    /// The meter of the load, and for REST the method, which completes the name of the operation.
    meter: OnceLock<(Arc<LoadMeter>, Option<Method>)>,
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
        self.audit(|record| {
            self.bucket().unwrap_or_default().clone_into(&mut record.bucket);
            self.key().unwrap_or_default().clone_into(&mut record.key);
        });
    }

    /// Edits the request's audit record, if it has one.
    pub(crate) fn audit(&self, change: impl FnOnce(&mut AuditRecord)) {
        if let Some(audit) = self.0.audit.get() {
            audit.trail.edit(change);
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

    /// Holds the tenant's request permit until the response has been sent.
    pub(crate) fn hold(&self, permit: RequestPermit) {
        let _ = self.0.permit.set(permit);
    }

    pub(crate) fn closes(&self) -> bool {
        self.0.close.load(Ordering::Relaxed)
    }

    /// Counts received bytes of the body.
    pub(crate) fn count_in(&self, bytes: usize) {
        let before = self.0.bytes_in.fetch_add(bytes as u64, Ordering::Relaxed);
        self.count_load(whole_steps(before, bytes as u64), 0, None);
    }

    fn count_load(&self, bytes_in: u64, bytes_out: u64, end: Option<(RequestKind, RequestOutcome, Duration)>) {
        if end.is_none() && bytes_in + bytes_out == 0 {
            return;
        }
        let Some(((meter, rest_method), bucket)) = self.0.meter.get().zip(self.bucket()) else {
            return;
        };
        let operation = self.0.operation.get().map_or("-", String::as_str);
        let operation: &[&str] = match rest_method {
            Some(method) => &["REST ", method.as_str(), " ", operation],
            None => &[operation],
        };
        meter.count(&MeteredRequest {
            bucket,
            object: self.key(),
            principal: self.0.principal.get().map(String::as_str),
            operation,
            bytes_in,
            bytes_out,
            end,
        });
    }
}

/// Returns the bytes of the whole [`LOAD_STEP_BYTES`] steps that `added` bytes complete after `before`.
const fn whole_steps(before: u64, added: u64) -> u64 {
    (before % LOAD_STEP_BYTES + added) / LOAD_STEP_BYTES * LOAD_STEP_BYTES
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
            // The initial 499 is logged if the client disconnects before there is a response, as in nginx.
            status: StatusCode::from_u16(499).unwrap_or(StatusCode::BAD_REQUEST),
            bytes_out: 0,
            whole: false,
            _answering: connection.answers.begin(),
        }
    }

    /// Counts the request in this load meter, if it turns out to name a bucket.
    pub(crate) fn count_load_in(&self, meter: &Arc<LoadMeter>) {
        let rest_method = (self.front_end == "rest").then(|| self.method.clone());
        let _ = self.note.0.meter.set((Arc::clone(meter), rest_method));
    }

    /// Begins the request's audit record, if the audit log or a bucket's access log is on. Call it before any handler.
    pub(crate) fn audit_in<B>(
        &self,
        backend: &Arc<Backend>,
        (request, connection): (&Request<B>, &ConnectionInfo),
        describe: impl FnOnce() -> Option<AuditedRequest>,
    ) {
        if let Some(audit) = RequestAudit::begin(backend, request, (connection, &self.request_id), describe) {
            let _ = self.note.0.audit.set(audit);
        }
    }

    /// Adds this request's id and audit trail to a `RequestSource`, for events and the audit log.
    pub(crate) fn source(&self, source: RequestSource) -> RequestSource {
        let trail = self.note.0.audit.get().map(|audit| Arc::clone(&audit.trail) as _);
        source.with_request_id(&self.request_id).with_trail(trail)
    }

    /// Copies the version id and the error code from the response's head into the audit record.
    pub(crate) fn audit_response(&self, headers: &HeaderMap, extensions: &Extensions) {
        if let Some(audit) = self.note.0.audit.get() {
            audit.read_response(headers, extensions.get());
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

    /// Wraps the response, so that the log entry is written once the body has been sent or the client is gone.
    pub(crate) fn into_response<B: Body>(mut self, mut response: Response<B>) -> Response<MeteredBody<B>> {
        if self.note.closes() {
            let close = HeaderValue::from_static("close");
            response.headers_mut().insert(http::header::CONNECTION, close);
        }
        self.set_status(response.status());
        self.audit_response(response.headers(), response.extensions());
        response.map(|body| MeteredBody::new(body, self))
    }
}

impl Drop for AccessLogEntry {
    fn drop(&mut self) {
        let took = self.began.elapsed();
        let operation = self.note.0.operation.get().map_or("-", String::as_str);
        super::prometheus::count(self.front_end, operation, self.status.as_u16(), took);
        requests::count(FinishedRequest {
            operation,
            failed: self.status.is_server_error(),
            bytes_in: self.note.0.bytes_in.load(Ordering::Relaxed),
            bytes_out: self.bytes_out,
            took,
        });
        let kind = kind_of(
            self.front_end,
            operation,
            &self.method,
            self.uri.path(),
            self.note.key().is_some(),
        );
        self.note.count_load(
            self.note.0.bytes_in.load(Ordering::Relaxed) % LOAD_STEP_BYTES,
            self.bytes_out % LOAD_STEP_BYTES,
            Some((kind, outcome_of(self.status), took)),
        );
        if let Some(audit) = self.note.0.audit.get() {
            audit.finish(&RequestEnd {
                method: &self.method,
                uri: &self.uri,
                operation,
                status: self.status.as_u16(),
                bytes_in: self.note.0.bytes_in.load(Ordering::Relaxed),
                bytes_out: self.bytes_out,
                total_ms: took.as_millis() as u64,
            });
        }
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
                let bytes = frame.data_ref().map_or(0, |data| data.remaining() as u64);
                let steps = whole_steps(this.log_entry.bytes_out, bytes);
                this.log_entry.note.count_load(0, steps, None);
                this.log_entry.bytes_out += bytes;
                this.log_entry.whole = this.body.is_end_stream();
                // Takes the logged status from the trailers, because gRPC reports its status after the body.
                #[cfg(feature = "grpc")]
                if let Some(status) = frame.trailers_ref().and_then(super::status_in_trailers) {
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
