//! Sends signed S3 requests to any of the endpoints.
//!
//! rusty-s3 signs the URL, so the body need not be hashed first. A signed header has its CRC64-NVME
//! instead. Every request may be sent again: a write keeps one invocation id for all attempts, by
//! which the cluster recognises a repeated write (rule D7). So if a node fails or answers 503, the
//! client continues with the next one.
//!
//! **Weak**: the signature does not cover the body. Over plain HTTP, an attacker in between could
//! replace the body and its checksum.

use std::borrow::Cow;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, stream};
use jiff::Timestamp;
use reqwest::{Client, Response, Url};
use rusty_s3::{Bucket, Credentials, Method, UrlStyle};

use crate::client::body_upload::{self, StallTimeouts};
use crate::client::connect_error::ConnectError;
use crate::client::connection::{S3Args, http, http_without_timeout};
use crate::client::s3_response::from_response;
use crate::failure::Failure;

/// As long as S3 lets clocks differ.
const SIGNATURE_SECONDS: u64 = 900;
/// With fewer endpoints, some are asked again.
const ATTEMPTS_MIN: usize = 3;
/// Doubled after each attempt.
const BACKOFF: Duration = Duration::from_millis(200);

/// Longer bodies are sent in pieces of this length, and their progress is watched.
const PIECE_BYTES: usize = 256 << 10;
/// A node may wait some seconds for memory, and gives up storing a body after 30 s.
const SEND_TIMEOUTS: StallTimeouts = StallTimeouts {
    sending: Duration::from_secs(30),
    storing: Duration::from_secs(45),
};

pub struct S3Client {
    http: Client,
    http_without_timeout: Client,
    endpoints: Vec<Url>,
    /// The index of the endpoint that answered last.
    current: AtomicUsize,
    region: String,
    credentials: Credentials,
    /// Headers for each request that replaces or deletes an object.
    conditions: Vec<(&'static str, String)>,
}

pub struct S3Request<'a> {
    pub method: Method,
    /// `None`: a request to the service itself.
    pub bucket: Option<&'a str>,
    pub key: Option<&'a str>,
    pub query: Vec<(&'static str, Cow<'a, str>)>,
    /// Names in lower case.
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

    /// Whether this is a put, a copy, a deletion or the completion of an upload.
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
    pub fn from_args(args: &S3Args) -> Result<Self, Failure> {
        let endpoints = args.endpoints()?;
        Ok(Self {
            http: http(&endpoints, args.ca_bundle.as_deref())?,
            http_without_timeout: http_without_timeout(&endpoints, args.ca_bundle.as_deref())?,
            credentials: args.credentials()?,
            conditions: Vec::new(),
            region: args.region.clone(),
            current: AtomicUsize::new(0),
            endpoints,
        })
    }

    pub fn with_conditions(self, conditions: Vec<(&'static str, String)>) -> Self {
        Self { conditions, ..self }
    }

    /// Sends a request until a node answers with something other than "try again".
    pub async fn send(&self, mut call: S3Request<'_>) -> Result<Response, Failure> {
        if call.writes() {
            call.headers.push(("amz-sdk-invocation-id", invocation_id()));
        }
        if call.changes_object() {
            call.headers.extend_from_slice(&self.conditions);
        }
        call.headers.sort();
        call.query.sort();
        let attempts = self.endpoints.len().max(ATTEMPTS_MIN);
        let mut backoff = BACKOFF;
        let mut may_have_happened = false;
        // A node that says why it cannot serve explains more than a node that is down.
        let mut answered = None;
        for attempt in 1.. {
            let at = self.current.load(Ordering::Relaxed) % self.endpoints.len();
            let outcome = self.send_once(&self.endpoints[at], &call).await;
            let last = attempt >= attempts;
            match outcome {
                Ok(response) if response.status().is_success() => return Ok(response),
                Ok(response) if last || !is_retryable(&response) => {
                    return Err(from_response(response, &call, may_have_happened).await);
                }
                Ok(response) => {
                    may_have_happened |= call.writes();
                    answered = Some(response);
                }
                Err(error) => {
                    may_have_happened |= call.writes() && !error.is_unsent();
                    if last {
                        return Err(match answered {
                            Some(response) => from_response(response, &call, may_have_happened).await,
                            None => error.failure(&self.endpoints, may_have_happened),
                        });
                    }
                }
            }
            self.current.store(at + 1, Ordering::Relaxed);
            // The other nodes are asked at once. Only a second round waits.
            if attempt >= self.endpoints.len() {
                tokio::time::sleep(backoff).await;
                backoff *= 2;
            }
        }
        unreachable!("the loop ends at its last attempt")
    }

    async fn send_once(&self, endpoint: &Url, call: &S3Request<'_>) -> Result<Response, ConnectError> {
        let url = self.sign(endpoint, call);
        let is_long = call.body.len() > PIECE_BYTES;
        let http = if is_long {
            &self.http_without_timeout
        } else {
            &self.http
        };
        let mut request = http.request(method(call.method), url);
        for (name, value) in &call.headers {
            request = request.header(*name, value);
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
            // Some proxies refuse a PUT without Content-Length with 411.
            request = request
                .header("content-length", call.body.len())
                .body(call.body.clone());
        }
        Ok(request.send().await?)
    }

    fn sign(&self, endpoint: &Url, call: &S3Request<'_>) -> Url {
        rusty_s3::signing::sign(
            &Timestamp::now(),
            call.method,
            self.address(endpoint, call),
            self.credentials.key(),
            self.credentials.secret(),
            self.credentials.token(),
            &self.region,
            SIGNATURE_SECONDS,
            call.query.iter().map(|(name, value)| (*name, value.as_ref())),
            call.headers.iter().map(|(name, value)| (*name, value.as_str())),
        )
    }

    fn address(&self, endpoint: &Url, call: &S3Request<'_>) -> Url {
        let Some(name) = call.bucket else {
            return endpoint.clone();
        };
        // This cannot fail: the endpoint was checked, and a path-style URL works for any name.
        let Ok(bucket) = Bucket::new(endpoint.clone(), UrlStyle::Path, name.to_owned(), self.region.clone()) else {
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

/// Cuts a body into pieces, without copying it.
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

fn is_retryable(response: &Response) -> bool {
    matches!(response.status().as_u16(), 429 | 500 | 502 | 503 | 504)
}

/// A version-4 UUID, as the SDKs send.
fn invocation_id() -> String {
    let mut bytes: [u8; 16] = holdfast_node::random::random_bytes();
    bytes[6] = bytes[6] & 0x0f | 0x40;
    bytes[8] = bytes[8] & 0x3f | 0x80;
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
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
        S3Client::from_args(&S3Args {
            secret_key_from_file: None,
            endpoint: None,
            endpoints: Some(endpoints.join(",")),
            access_key: Some("HFEXAMPLE".to_owned()),
            session_token: None,
            secret_key: Some("secret".to_owned()),
            region: "us-east-1".to_owned(),
            ca_bundle: None,
        })
        .expect("valid")
    }

    #[test]
    fn urls_carry_keys_unchanged() {
        let s3 = s3(&["http://127.0.0.1:9000"]);
        let path = |call: S3Request<'_>| s3.sign(&s3.endpoints[0], &call).path().to_owned();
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
        let url = s3.sign(&s3.endpoints[0], &call);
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
        assert_eq!(failure.exit, crate::failure::Exit::Unavailable);
        assert!(failure.what.contains("127.0.0.1:1"), "{}", failure.what);
    }
}
