//! Sends signed S3 requests to any of the endpoints.
//!
//! rusty-s3 signs the URL, so the body need not be hashed first. A signed header has its CRC64-NVME
//! instead. Every request may be sent again: a write keeps one invocation id for all attempts, by
//! which the cluster recognises a repeated write (rule D7). So if a node fails or answers 503, the
//! client continues with the next one. Requests to another store go to `remote.rs` instead.
//!
//! **Weak**: the signature does not cover the body. Over plain HTTP, an attacker in between could
//! replace the body and its checksum.

mod buckets;
mod checked_listing;
mod objects;
mod remote;
mod remote_errors;
pub(crate) mod response;
mod retention;

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, stream};
use holdfast_s3::encoding::binary::hex;
use holdfast_s3::model::evidence::{IF_SAME_TAGS_HEADER, NEEDS_PRESENT_HEADER};
use jiff::Timestamp;
use reqwest::{Client, Response, Url};
use rusty_s3::{Bucket, UrlStyle};

use crate::connection::body_upload::{self, StallTimeouts};
use crate::connection::connect_error::ConnectError;
use crate::connection::{Credentials, Endpoints};
use crate::error::{Changes, Error};
use crate::random::random_bytes;
use crate::s3::remote::NamedRemote;
use crate::s3::response::{from_response, is_retryable};
use crate::uri::HfUri;

pub use buckets::{BucketEntry, ListPage, ObjectEntry};
#[doc(hidden)]
pub use checked_listing::{CRC_ELEMENT, CheckedObject, ListingCheck};
pub use objects::ObjectHead;
pub(crate) use objects::copy_source;
pub use remote_errors::{AMBIGUOUS_KEY, RemoteSetting, WRONG_REGION};
pub use response::{S3_ENDPOINT_HEADER, is_bad_request};
pub use rusty_s3::Method;

/// How long a signature is valid. It equals the clock skew that S3 tolerates.
const SIGNATURE_SECONDS: u64 = 900;
/// The minimum number of attempts before a request fails. With fewer endpoints than this, some are tried again.
const ATTEMPTS_MIN: usize = 3;
/// The first pause between the attempts of a request. It doubles with each further attempt.
const BACKOFF: Duration = Duration::from_millis(200);

/// A request body longer than this is sent in slices of this length, so that a stall can be detected.
const PIECE_BYTES: usize = 256 << 10;
/// The stall timeouts for long request bodies. They allow for a node that waits some seconds for memory, and that gives
/// up storing a body after 30 s.
const SEND_TIMEOUTS: StallTimeouts = StallTimeouts {
    sending: Duration::from_secs(30),
    storing: Duration::from_secs(45),
};

/// The lowest speed of a conditional copy, from which its timeout is computed. Without a timeout, a frozen node could
/// block the copy forever.
const COPIED_BYTES_PER_S_MIN: u64 = 2 << 20;

/// A client for the S3 ports of a cluster. [`S3Client::send`] makes any request for which there is no dedicated method.
pub struct S3Client {
    http: Client,
    http_without_timeout: Client,
    endpoints: Vec<Url>,
    /// The index of the endpoint that answered last.
    current: Arc<AtomicUsize>,
    credentials: Credentials,
    /// Conditional headers, such as `if-match`, that are added to each request that replaces or deletes an object.
    conditions: Vec<(&'static str, String)>,
    /// Whether a request that changes an object is retried after a 503.
    retries_conditions: bool,
    /// Whether requests have [`NEEDS_PRESENT_HEADER`].
    needs_present: bool,
    /// Replaces the usual read timeout, for requests during which a node sends nothing.
    answer_timeout: Option<Duration>,
    /// The remote that receives all requests, if this client talks to another store instead of the cluster.
    remote: Option<NamedRemote>,
}

/// A request before it is signed.
pub struct S3Request<'a> {
    pub method: Method,
    /// The request's bucket, or `None` for a request to the service itself, such as listing buckets.
    pub bucket: Option<&'a str>,
    pub key: Option<&'a str>,
    pub query: Vec<(&'static str, Cow<'a, str>)>,
    /// The request's headers, with names in lower case.
    pub headers: Vec<(&'static str, String)>,
    pub body: Bytes,
}

impl<'a> S3Request<'a> {
    pub fn service(method: Method) -> Self {
        Self {
            method,
            bucket: None,
            key: None,
            query: Vec::new(),
            headers: Vec::new(),
            body: Bytes::new(),
        }
    }

    pub fn bucket(method: Method, bucket: &'a str) -> Self {
        Self {
            bucket: Some(bucket),
            ..Self::service(method)
        }
    }

    pub fn object(method: Method, bucket: &'a str, key: &'a str) -> Self {
        Self {
            key: Some(key),
            ..Self::bucket(method, bucket)
        }
    }

    /// A request about the version that `uri` names, or else about the current one.
    pub fn version(method: Method, uri: &'a HfUri) -> Result<Self, Error> {
        let mut call = Self::object(method, &uri.bucket, uri.object()?);
        call.query
            .extend(uri.version.as_deref().map(|id| ("versionId", id.into())));
        Ok(call)
    }

    #[must_use]
    pub fn query(mut self, name: &'static str, value: impl Into<Cow<'a, str>>) -> Self {
        self.query.push((name, value.into()));
        self
    }

    #[must_use]
    pub fn header(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }

    #[must_use]
    pub fn body(mut self, body: Bytes) -> Self {
        self.body = body;
        self
    }

    /// The request's headers together with `more`, sorted as the signature requires.
    fn sorted_headers<'h>(&'h self, more: &'h [(String, String)]) -> Vec<(&'h str, &'h str)> {
        let own = self.headers.iter().map(|(name, value)| (*name, value.as_str()));
        let more = more.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let mut headers: Vec<_> = own.chain(more).collect();
        headers.sort_unstable();
        headers
    }

    /// Whether the request is a put, a copy, a deletion or the completion of an upload.
    fn changes_object(&self) -> bool {
        let names_upload = self.query.iter().any(|(name, _)| *name == "uploadId");
        match self.method {
            Method::Put | Method::Delete => self.key.is_some() && !names_upload,
            Method::Post => names_upload,
            Method::Get | Method::Head => false,
        }
    }

    pub fn writes(&self) -> bool {
        !matches!(self.method, Method::Get | Method::Head)
    }
}

impl S3Client {
    pub fn new(endpoints: &Endpoints, credentials: Credentials) -> Result<Self, Error> {
        if endpoints.urls().is_empty() {
            return Err(Error::usage(
                "no S3 endpoint is set",
                "add --endpoint URL, or set HOLDFAST_ENDPOINT",
            ));
        }
        Ok(Self {
            http: endpoints.http()?,
            http_without_timeout: endpoints.http_without_timeout()?,
            endpoints: endpoints.urls().to_vec(),
            current: Arc::default(),
            credentials,
            conditions: Vec::new(),
            retries_conditions: true,
            needs_present: false,
            answer_timeout: None,
            remote: None,
        })
    }

    pub(crate) fn endpoint_urls(&self) -> &[Url] {
        &self.endpoints
    }

    /// Returns a client on the same connections that sends `conditions`, headers such as `if-match`, with each request
    /// that replaces or deletes an object.
    #[must_use]
    pub fn with_conditions(&self, conditions: Vec<(&'static str, String)>) -> Self {
        Self {
            http: self.http.clone(),
            http_without_timeout: self.http_without_timeout.clone(),
            endpoints: self.endpoints.clone(),
            current: Arc::clone(&self.current),
            credentials: self.credentials.clone(),
            conditions,
            retries_conditions: self.retries_conditions,
            needs_present: self.needs_present,
            answer_timeout: self.answer_timeout,
            remote: self.remote.clone(),
        }
    }

    /// Returns a client that the server refuses if its key sees the past, for callers that compare before they write.
    #[doc(hidden)]
    #[must_use]
    pub fn needing_present(&self) -> Self {
        Self {
            needs_present: true,
            ..self.with_conditions(self.conditions.clone())
        }
    }

    /// Makes a conditional write fail at the first 503 instead of retrying, for callers that have a fallback.
    #[doc(hidden)]
    #[must_use]
    pub fn without_conditional_retries(self) -> Self {
        Self {
            retries_conditions: false,
            ..self
        }
    }

    /// Returns a client that copies an object onto itself only if its ETag and tags are unchanged. An `If-Match` that
    /// the caller has set is kept.
    pub(crate) fn for_copy_in_place(&self, etag: &str) -> Self {
        let mut conditions = self.conditions.clone();
        conditions.push((IF_SAME_TAGS_HEADER, "true".to_owned()));
        if conditions.iter().all(|(name, _)| *name != "if-match") {
            conditions.push(("if-match", etag.to_owned()));
        }
        self.with_conditions(conditions)
    }

    /// Returns a client for a server-side copy of `bytes`. A conditional copy gets a timeout that grows with its
    /// length, because the node sends nothing until the copy has ended.
    pub(crate) fn for_copy_of(&self, bytes: u64) -> Self {
        let timeout = SEND_TIMEOUTS.storing + Duration::from_secs(bytes / COPIED_BYTES_PER_S_MIN);
        Self {
            answer_timeout: (!self.conditions.is_empty()).then_some(timeout),
            ..self.with_conditions(self.conditions.clone())
        }
    }

    /// Sends a request. It retries on the next endpoint after a connection error or a retryable status.
    pub async fn send(&self, call: S3Request<'_>) -> Result<Response, Error> {
        self.send_with(call, &[]).await
    }

    /// Like [`Self::send`], with extra headers whose names are known only at run time, such as `x-amz-meta-*`.
    pub(crate) async fn send_with(
        &self,
        mut call: S3Request<'_>,
        more: &[(String, String)],
    ) -> Result<Response, Error> {
        if call.writes() {
            call.headers.push(("amz-sdk-invocation-id", invocation_id()));
        }
        if call.changes_object() {
            call.headers.extend_from_slice(&self.conditions);
        }
        if self.needs_present {
            call.headers.push((NEEDS_PRESENT_HEADER, "true".to_owned()));
        }
        call.query.sort();
        if let Some(remote) = &self.remote {
            return remote.send(&call, more).await;
        }
        let attempts = self.endpoints.len().max(ATTEMPTS_MIN);
        let retries_status = self.retries_conditions || !call.changes_object();
        let mut backoff = BACKOFF;
        let mut may_have_happened = false;
        // Keeps the last error response, because a node's reason for not serving explains more than a connection error
        // does.
        let mut answered: Option<Error> = None;
        for attempt in 1.. {
            let at = self.current.load(Ordering::Relaxed) % self.endpoints.len();
            let outcome = self.send_once(&self.endpoints[at], &call, more).await;
            let last = attempt >= attempts;
            match outcome {
                Ok(response) if response.status().is_success() => return Ok(response),
                Ok(response) if last || !is_retryable(&response) || (!retries_status && response.status() == 503) => {
                    return Err(from_response(response, &call, may_have_happened).await);
                }
                Ok(response) => {
                    let failure = from_response(response, &call, may_have_happened).await;
                    may_have_happened |= failure.changes == Changes::Unknown;
                    answered = Some(failure);
                }
                Err(error) => {
                    may_have_happened |= call.writes() && !error.is_unsent();
                    if last {
                        return Err(match answered {
                            Some(failure) if may_have_happened => failure.changes(Changes::Unknown),
                            Some(failure) => failure,
                            None => error.failure(&self.endpoints, may_have_happened),
                        });
                    }
                }
            }
            self.current.store(at + 1, Ordering::Relaxed);
            // The backoff begins only after every endpoint has been tried once.
            if attempt >= self.endpoints.len() {
                tokio::time::sleep(backoff).await;
                backoff *= 2;
            }
        }
        unreachable!("the loop ends at its last attempt")
    }

    async fn send_once(
        &self,
        endpoint: &Url,
        call: &S3Request<'_>,
        more: &[(String, String)],
    ) -> Result<Response, ConnectError> {
        let url = self.sign(endpoint, call, more);
        let is_long = call.body.len() > PIECE_BYTES;
        let http = if is_long || self.answer_timeout.is_some() {
            &self.http_without_timeout
        } else {
            &self.http
        };
        let mut request = http.request(method(call.method), url);
        if let Some(timeout) = self.answer_timeout {
            request = request.timeout(timeout);
        }
        for (name, value) in call.sorted_headers(more) {
            request = request.header(name, value);
        }
        if is_long {
            return body_upload::send(
                request,
                call.body.len() as u64,
                pieces(call.body.clone()),
                SEND_TIMEOUTS,
            )
            .await;
        }
        if matches!(call.method, Method::Put | Method::Post) {
            // Sets Content-Length even for an empty body, because some proxies refuse a PUT without it with 411.
            request = request
                .header("content-length", call.body.len())
                .body(call.body.clone());
        }
        Ok(request.send().await?)
    }

    fn sign(&self, endpoint: &Url, call: &S3Request<'_>, more: &[(String, String)]) -> Url {
        rusty_s3::signing::sign(
            &Timestamp::now(),
            call.method,
            self.address(endpoint, call),
            &self.credentials.key_id,
            &self.credentials.secret,
            self.credentials.session_token.as_deref(),
            &self.credentials.region,
            SIGNATURE_SECONDS,
            call.query.iter().map(|(name, value)| (*name, value.as_ref())),
            call.sorted_headers(more).into_iter(),
        )
    }

    fn address(&self, endpoint: &Url, call: &S3Request<'_>) -> Url {
        let Some(name) = call.bucket else {
            return endpoint.clone();
        };
        // `Bucket::new` cannot fail here: the endpoint was checked, and a path-style URL works for any bucket name.
        let Ok(bucket) = Bucket::new(
            endpoint.clone(),
            UrlStyle::Path,
            name.to_owned(),
            self.credentials.region.clone(),
        ) else {
            return endpoint.clone();
        };
        match call.key {
            Some(key) => bucket.object_url(key),
            None => {
                let mut url = bucket.base_url().clone();
                let path = url.path().trim_end_matches('/').to_owned();
                url.set_path(&path);
                url
            }
        }
    }
}

/// Splits a body into slices of `PIECE_BYTES`, without copying it.
fn pieces(mut body: Bytes) -> impl Stream<Item = std::io::Result<Bytes>> + Send + 'static {
    stream::iter(std::iter::from_fn(move || {
        let piece = body.split_to(body.len().min(PIECE_BYTES));
        (!piece.is_empty()).then_some(Ok(piece))
    }))
}

fn method(method: Method) -> reqwest::Method {
    match method {
        Method::Head => reqwest::Method::HEAD,
        Method::Get => reqwest::Method::GET,
        Method::Post => reqwest::Method::POST,
        Method::Put => reqwest::Method::PUT,
        Method::Delete => reqwest::Method::DELETE,
    }
}

/// Creates an invocation id: a version-4 UUID, as AWS's SDKs send.
fn invocation_id() -> String {
    let mut bytes: [u8; 16] = random_bytes();
    bytes[6] = bytes[6] & 0x0f | 0x40;
    bytes[8] = bytes[8] & 0x3f | 0x80;
    let hex = hex(&bytes);
    format!(
        "{}-{}-{}-{}-{}",
        &hex[..8],
        &hex[8..12],
        &hex[12..16],
        &hex[16..20],
        &hex[20..]
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn s3(endpoints: &[&str]) -> S3Client {
        let endpoints = Endpoints::parse(&endpoints.join(",")).expect("valid");
        S3Client::new(&endpoints, Credentials::new("HFEXAMPLE", "secret")).expect("valid")
    }

    #[test]
    fn urls_carry_keys_unchanged() {
        let s3 = s3(&["http://127.0.0.1:9000"]);
        let path = |call: S3Request<'_>| s3.sign(&s3.endpoints[0], &call, &[]).path().to_owned();
        assert_eq!(path(S3Request::service(Method::Get)), "/");
        assert_eq!(path(S3Request::bucket(Method::Put, "photos")), "/photos");
        assert_eq!(
            path(S3Request::object(Method::Get, "photos", "a b/ü%+")),
            "/photos/a%20b/%C3%BC%25%2B"
        );
        assert_eq!(path(S3Request::object(Method::Get, "photos", "//x")), "/photos///x");
    }

    #[test]
    fn headers_are_signed() {
        let s3 = s3(&["http://127.0.0.1:9000"]);
        let call = S3Request::object(Method::Put, "b", "k").header("x-amz-checksum-crc64nvme", "AAAAAAAAAAA=");
        let url = s3.sign(&s3.endpoints[0], &call, &[]);
        assert!(
            url.query()
                .expect("signed")
                .contains("X-Amz-SignedHeaders=host%3Bx-amz-checksum-crc64nvme")
        );
    }

    #[test]
    fn invocation_ids_are_uuids_and_differ() {
        let id = invocation_id();
        assert_eq!(id.len(), 36);
        assert_eq!(id.as_bytes()[14], b'4');
        assert_ne!(id, invocation_id());
    }

    #[tokio::test]
    async fn no_node_up_is_told_with_the_endpoints() {
        // Port 1 is reserved and closed on loopback.
        let failure = s3(&["http://127.0.0.1:1"])
            .send(S3Request::service(Method::Get))
            .await
            .expect_err("closed");
        assert_eq!(failure.kind, crate::error::ErrorKind::Unavailable);
        assert!(failure.message.contains("127.0.0.1:1"), "{}", failure.message);
    }
}
