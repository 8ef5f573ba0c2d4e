//! Turns a request into a record of the audit log and of its bucket's server access log.
//!
//! While neither is in use, a request costs one lookup of a setting.

use std::sync::Arc;

use holdfast_objects::access::audit_record::AuditRecord;
use holdfast_objects::backend::Backend;
use holdfast_objects::features::audit::setting::audit_scope;
use holdfast_objects::features::audit::{AccessDetails, RequestTrail};
use holdfast_s3::server_access_log::{logged_operation, without_credentials};
use http::header::{HOST, REFERER, USER_AGENT};
use http::{HeaderMap, HeaderValue, Method, Uri, Version};

use super::ConnectionInfo;
use crate::problem::ProblemCode;

/// Headers and request targets are cut to these lengths in the audit log, because clients choose them.
const HEADER_BYTES_MAX: usize = 256;
const TARGET_BYTES_MAX: usize = 4_096;

/// What kind of request it is, which decides whether it is recorded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum AuditedAs {
    /// A read, which is audited only if it names a bucket or is refused. Other reads poll the cluster's state.
    Read,
    /// A read that is audited like a write, because it reveals secrets or the audit log itself.
    SensitiveRead,
    Write,
}

/// What a front end knows of a request when it arrives.
pub(crate) struct AuditedRequest {
    pub(crate) front_end: &'static str,
    pub(crate) kind: AuditedAs,
    /// The operation's name in the audit log. If it is empty, the name from the access log is used.
    pub(crate) operation: String,
    pub(crate) subject: String,
}

impl AuditedRequest {
    pub(crate) fn new(front_end: &'static str, writes: bool, operation: &str) -> Self {
        Self {
            front_end,
            kind: if writes { AuditedAs::Write } else { AuditedAs::Read },
            operation: operation.to_owned(),
            subject: String::new(),
        }
    }
}

pub(super) struct RequestAudit {
    backend: Arc<Backend>,
    pub(super) trail: Arc<RequestTrail>,
    kind: AuditedAs,
    /// The request's headers `Referer`, `User-Agent` and `Host`.
    headers: [Option<HeaderValue>; 3],
    http_version: Version,
    tls_version: Option<&'static str>,
}

/// How a request has ended.
pub(super) struct RequestEnd<'a> {
    pub(super) method: &'a Method,
    pub(super) uri: &'a Uri,
    pub(super) operation: &'a str,
    pub(super) status: u16,
    pub(super) bytes_in: u64,
    pub(super) bytes_out: u64,
    pub(super) total_ms: u64,
}

impl RequestAudit {
    /// Begins a request's audit record, or returns `None` if it gets none. `describe` is not called while logs are off.
    pub(super) fn begin<B>(
        backend: &Arc<Backend>,
        request: &http::Request<B>,
        (connection, request_id): (&ConnectionInfo, &str),
        describe: impl FnOnce() -> Option<AuditedRequest>,
    ) -> Option<Box<Self>> {
        let scope = audit_scope(backend);
        // `/v1/audit` is exempt, because the request that turns the log on begins while it is off.
        if scope.is_empty() && request.uri().path() != "/v1/audit" {
            return None;
        }
        let described = describe()?;
        let record = AuditRecord {
            operation: described.operation,
            subject: cut(&described.subject, HEADER_BYTES_MAX),
            front_end: described.front_end.to_owned(),
            address: connection.remote.ip().to_canonical().to_string(),
            request_id: request_id.to_owned(),
            ..AuditRecord::default()
        };
        Some(Box::new(Self {
            backend: Arc::clone(backend),
            trail: RequestTrail::begin(scope, record),
            kind: described.kind,
            headers: [REFERER, USER_AGENT, HOST].map(|name| request.headers().get(name).cloned()),
            http_version: request.version(),
            tls_version: connection.tls_version,
        }))
    }

    /// Copies the version id and the error code from a response's head into the audit record.
    pub(super) fn read_response(&self, headers: &HeaderMap, code: Option<&ProblemCode>) {
        let text = |name: &str| headers.get(name)?.to_str().ok();
        let version = text("x-amz-version-id").or_else(|| text("holdfast-version-id"));
        let error = code.map(|code| code.0).or_else(|| text("holdfast-error"));
        if version.or(error).is_some() {
            self.trail.edit(|record| {
                for (field, text) in [(&mut record.version, version), (&mut record.error, error)] {
                    if field.is_empty() {
                        text.unwrap_or_default().clone_into(field);
                    }
                }
            });
        }
    }

    pub(super) fn finish(&self, end: &RequestEnd<'_>) {
        let mut finished = self.trail.finish();
        let record = &mut finished.record;
        // A status that is already set stays: a long copy answers 200 at once, and records its failure itself.
        if record.status == 0 {
            record.status = end.status;
        }
        if self.kind == AuditedAs::Read && record.bucket.is_empty() && !record.is_refusal() {
            return;
        }
        if record.operation.is_empty() {
            let name = if end.operation == "-" { "Unknown" } else { end.operation };
            name.clone_into(&mut record.operation);
        }
        (record.bytes_in, record.bytes_out) = (end.bytes_in, end.bytes_out);
        finished.submit(&self.backend, self.kind == AuditedAs::Read, |record| {
            self.details(end, record)
        });
    }

    fn details(&self, end: &RequestEnd<'_>, record: &AuditRecord) -> AccessDetails {
        let text = |value: &Option<HeaderValue>| {
            let bytes = value.as_ref().map_or(&[][..], HeaderValue::as_bytes);
            cut(&String::from_utf8_lossy(bytes), HEADER_BYTES_MAX)
        };
        let [mut referer, user_agent, host] = self.headers.each_ref().map(text);
        // Drops the referer's query, because the referring page may itself be a presigned URL.
        referer.truncate(referer.find('?').unwrap_or(referer.len()));
        // Only S3's queries are logged, because only for S3 do we know which parameters are secret.
        let query = end.uri.query().filter(|_| record.front_end == "s3");
        let query = query.map(without_credentials).unwrap_or_default();
        let mark = if query.is_empty() { "" } else { "?" };
        let target = cut(&[end.uri.path(), mark, &query].concat(), TARGET_BYTES_MAX);
        // All gRPC calls are POSTs, so the logged HTTP method is derived from the operation.
        let method = match (&*record.front_end, &*record.operation) {
            ("grpc", operation) if operation.starts_with("Put") => "PUT",
            ("grpc", "DeleteObject") => "DELETE",
            ("grpc", _) if self.kind == AuditedAs::Read => "GET",
            _ => end.method.as_str(),
        };
        AccessDetails {
            operation: logged_operation(method, &record.operation),
            request: format!("{} {target} {:?}", end.method, self.http_version),
            referer,
            user_agent,
            host,
            total_ms: Some(end.total_ms),
            signature: None,
            tls_version: self.tls_version,
        }
    }
}

fn cut(text: &str, bytes_max: usize) -> String {
    text[..text.floor_char_boundary(bytes_max)].to_owned()
}
