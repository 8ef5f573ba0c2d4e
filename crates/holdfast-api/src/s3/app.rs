//! The S3 service. A request passes through [`super::request_filter`], `s3s` and
//! [`super::complete_response`].

use std::sync::Arc;
use std::time::Duration;

use http::header::AUTHORIZATION;
use http::request::Parts;
use http::{HeaderValue, Method, Request, Response};
use http_body::Body as _;
use hyper::body::Incoming;
use s3s::service::S3Service;
use s3s::{Body, S3Result};

use super::aws_chunked::RechunkedBody;
use super::buffer_budget::BufferBudget;
use super::coalesced_body::CoalescedBody;
use super::filename_expansion::FilenameExpansion;
use super::request_filter::RequestFilter;
use super::{S3Settings, buffer_budget, complete_response, errors, long_copy, request_filter, service, xml_document};
use crate::request_id;
use crate::s3::adapter::S3Objects;
use crate::serve::{AccessLogEntry, ApiConfig, ConnectionInfo, MeteredBody, RequestBody};
use crate::sigv4::{SigV4Header, SignedPayload};

/// The S3 service.
pub struct S3App {
    service: S3Service,
    filter: RequestFilter,
    buffer_budget: BufferBudget,
    body_idle_timeout: Duration,
    objects: Arc<S3Objects>,
    region: String,
}

impl S3App {
    /// Creates the service.
    #[must_use]
    pub fn new(config: &ApiConfig, backend: Arc<crate::operations::Backend>) -> Self {
        let objects = Arc::new(S3Objects(backend));
        let settings = S3Settings {
            region: config.region.clone(),
            base_domains: config.base_domains.clone(),
            body_idle_timeout: config.limits.body_idle_timeout,
        };
        Self {
            service: service(Arc::clone(&objects), Arc::new(settings)),
            objects,
            region: config.region.clone(),
            buffer_budget: BufferBudget::default(),
            body_idle_timeout: config.limits.body_idle_timeout,
            filter: RequestFilter {
                header_bytes_max: config.limits.header_bytes_max,
                presigned_v2: config.presigned_v2,
            },
        }
    }

    /// Handles a request.
    pub(crate) async fn handle(
        &self,
        request: Request<Incoming>,
        connection: &ConnectionInfo,
    ) -> Response<MeteredBody<Body>> {
        let method = request.method().clone();
        let log_entry = AccessLogEntry::open(
            "s3",
            request_id::next_log_id(),
            method.clone(),
            request.uri().clone(),
            connection,
        );
        let response = match self.prepare(request, connection, &log_entry).await {
            Ok(request) if request.headers().contains_key("x-amz-copy-source") => {
                let service = self.service.clone();
                let (method, path, id) = (
                    method.clone(),
                    log_entry.path().to_owned(),
                    log_entry.request_id().to_owned(),
                );
                let copy =
                    async move { complete_response::complete(call(&service, request).await, &method, &path, &id) };
                long_copy::respond(copy).await
            }
            Ok(request) => call(&self.service, request).await,
            Err(error) => complete_response::refusal(error),
        };
        let response = complete_response::complete(response, &method, log_entry.path(), log_entry.request_id());
        log_entry.into_response(response)
    }

    /// Prepares a request for `s3s`.
    async fn prepare(
        &self,
        request: Request<Incoming>,
        connection: &ConnectionInfo,
        log_entry: &AccessLogEntry,
    ) -> S3Result<Request<Body>> {
        let (mut head, body) = request.into_parts();
        head.extensions.insert(log_entry.note().clone());
        let held_back = head.version == http::Version::HTTP_11 && head.headers.contains_key(http::header::EXPECT);
        if body.is_end_stream() {
            // hyper sends `100 Continue` when a body is first read. It never reads an empty body,
            // and the aws cli then waits a second for each empty file.
            if held_back {
                connection.continue_first.ask();
            }
            request_filter::check(&mut head, self.filter)?;
            self.translate_region(&mut head).await?;
            return Ok(Request::from_parts(head, Body::empty()));
        }
        // If the request is refused below, dropping the body reads the rest of it.
        let mut body = RequestBody::new(body, log_entry.note().clone(), held_back, self.body_idle_timeout);
        request_filter::check(&mut head, self.filter)?;
        if buffer_budget::needs_permit(&head) {
            let permit = self.buffer_budget.reserve(&head, self.is_known(&head).await).await?;
            body.must_end_within(buffer_budget::RECEIVE_TIMEOUT);
            head.extensions.insert(permit);
        }
        self.translate_region(&mut head).await?;
        let body = match head.headers.get("x-amz-content-sha256").map(HeaderValue::as_bytes) {
            Some(b"STREAMING-UNSIGNED-PAYLOAD-TRAILER") => Body::http_body(RechunkedBody::new(body, false)),
            Some(kind) if kind.starts_with(b"STREAMING-") => Body::http_body(RechunkedBody::new(body, true)),
            _ if head.method == Method::POST && buffer_budget::is_form(&head) => {
                Body::http_body(FilenameExpansion::new(CoalescedBody::new(body)))
            }
            _ => Body::http_body(body),
        };
        let body = if head.method == Method::POST && xml_document::is_multi_delete(head.uri.query()) {
            xml_document::receive(&mut head, body, &self.objects, &self.region).await?
        } else {
            body
        };
        Ok(Request::from_parts(head, body))
    }
}

impl S3App {
    /// Whether an access key of this cluster signed the request's head.
    async fn is_known(&self, head: &Parts) -> bool {
        let value = head.headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        let Some(signed) = value.and_then(SigV4Header::parse) else {
            return false;
        };
        match self.objects.access_key(signed.key_id).await {
            Ok(Some(key)) => signed.verify(head, &key.secret).is_ok(),
            _ => false,
        }
    }

    /// Re-signs requests that were signed for a malformed region name.
    ///
    /// s3cmd signs for the region `US` by default, which `s3s` rejects as malformed. If the
    /// signature is valid, the request is signed again for this cluster's region. Any other request
    /// is left to `s3s`.
    async fn translate_region(&self, head: &mut Parts) -> S3Result<()> {
        let Some(value) = head.headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()) else {
            return Ok(());
        };
        // The region is the third field, since key ids contain no slashes. Checking it first makes
        // this free for most requests.
        if value.split('/').nth(2).is_none_or(is_region) {
            return Ok(());
        }
        let Some(signed) = SigV4Header::parse(value) else {
            return Ok(());
        };
        // If the lookup fails, return its error. `s3s` would answer that the request is malformed.
        let key = self.objects.access_key(signed.key_id).await;
        let Some(key) = key.map_err(|fault| errors::read_fault(&fault))? else {
            return Ok(());
        };
        // The signatures of signed chunks depend on that of the head, so it must not change.
        let Ok(SignedPayload::Unsigned | SignedPayload::Sha256(_)) = signed.verify(head, &key.secret) else {
            return Ok(());
        };
        let translated = signed.resign(head, &key.secret, &self.region);
        if let Some(value) = translated.ok().and_then(|value| HeaderValue::from_str(&value).ok()) {
            head.headers.insert(AUTHORIZATION, value);
        }
        Ok(())
    }
}

async fn call(service: &S3Service, request: Request<Body>) -> Response<Body> {
    service
        .call(request)
        .await
        .unwrap_or_else(|_| complete_response::internal())
}

/// Whether `s3s` accepts a region name.
fn is_region(name: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    !name.is_empty() && name.bytes().all(allowed)
}
