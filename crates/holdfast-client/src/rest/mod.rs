//! A client for the REST API. `routes/` has its typed methods, by subject.
//!
//! A request that is safe to repeat fails over to the next endpoint if one does not answer. Other requests fail over
//! only if nothing was sent, because a repeated request could, for example, create two access keys.

mod admin_signature;
mod answer;
mod events;
mod lenient;
mod problem;
mod routes;
mod version_stream;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use holdfast_s3::encoding::headers;
use holdfast_s3::error::ErrorReason;
use holdfast_s3::model::evidence::NEEDS_PRESENT_HEADER;
use holdfast_s3::signature::SECURITY_TOKEN;
use holdfast_s3::signature::sign::RequestSigner;
use jiff::Timestamp;
use reqwest::header::HeaderMap;
use reqwest::{Body, Client, Method, RequestBuilder, Response, StatusCode, Url};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::connection::connect_error::ConnectError;
use crate::connection::{Credentials, Endpoints, error_chain, unverified_http};
use crate::error::{Error, ErrorKind};
use crate::rest::problem::{error_of, problem_in, unreadable, wrong_port};
use crate::s3::response::{is_retryable, policy_advice, wrong_clock};
use crate::server_messages::reason_of_problem;
use crate::uri::encode_path;

pub use admin_signature::admin_key_id;
pub use answer::{AnswerField, RestAnswer};
pub use events::EventReader;
pub use problem::read_problem;
pub use routes::batches::ZipDownload;
pub use routes::remotes::RemoteLookup;
pub use routes::versions::KeySelection;
pub use version_stream::VersionStream;

const JSON: &str = "application/json";

/// How a client authenticates.
pub enum Authentication {
    /// Signs requests with an access key, in the same way as S3 requests.
    AccessKey(Credentials),
    /// Signs with the admin token. If a server cannot verify that, the token itself is sent, but only
    /// over TLS or loopback.
    AdminToken(String),
    /// Always sends the admin token itself, which nodes of earlier releases require.
    BearerToken(String),
}

/// A client for the REST ports of a cluster.
pub struct RestClient {
    http: Client,
    endpoints: Vec<Url>,
    authentication: Authentication,
    /// The index of the endpoint that last answered a request with an access key.
    current: AtomicUsize,
    warn: fn(&str),
    /// Whether requests have [`NEEDS_PRESENT_HEADER`].
    needs_present: bool,
}

/// A request, before it has an endpoint and a signature.
struct Call<'a> {
    method: Method,
    /// The segments of the URL's path after `/v1`.
    path: &'a [&'a str],
    query: &'a [(&'a str, &'a str)],
    /// The content type and the bytes of the request body.
    body: Option<(&'a str, Vec<u8>)>,
    header: Option<(&'static str, &'static str)>,
    is_repeatable: bool,
}

impl<'a> Call<'a> {
    fn new(method: Method, path: &'a [&'a str]) -> Self {
        Self {
            is_repeatable: method == Method::GET,
            method,
            path,
            query: &[],
            body: None,
            header: None,
        }
    }

    fn query(self, query: &'a [(&'a str, &'a str)]) -> Self {
        Self { query, ..self }
    }

    fn body(self, content_type: &'a str, bytes: Vec<u8>) -> Self {
        Self {
            body: Some((content_type, bytes)),
            ..self
        }
    }

    /// Sets a JSON body. Its field names are sorted, as in the server's answers.
    fn json(self, body: &impl Serialize) -> Self {
        let json = serde_json::to_value(body).expect("the maps of REST types have strings as keys");
        self.body(JSON, json.to_string().into_bytes())
    }

    fn empty_json(self) -> Self {
        self.body(JSON, b"{}".to_vec())
    }

    /// Marks a request that is safe to retry although it is not a GET.
    fn repeatable(self) -> Self {
        Self {
            is_repeatable: true,
            ..self
        }
    }
}

impl RestClient {
    pub fn new(endpoints: &Endpoints, authentication: Authentication) -> Result<Self, Error> {
        Ok(Self::with_http(
            endpoints.http()?,
            endpoints.urls().to_vec(),
            authentication,
        ))
    }

    /// Creates a client without a read timeout, for requests that take as long as copying an object.
    pub fn without_timeout(endpoints: &Endpoints, authentication: Authentication) -> Result<Self, Error> {
        Ok(Self::with_http(
            endpoints.http_without_timeout()?,
            endpoints.urls().to_vec(),
            authentication,
        ))
    }

    /// Creates a client for the node on this machine, which accepts any certificate. That is safe because another
    /// program on that port would learn no secret from a signature.
    pub fn unverified(endpoint: Url, credentials: Credentials) -> Result<Self, Error> {
        let http = unverified_http(Duration::from_secs(10))?;
        Ok(Self::with_http(
            http,
            vec![endpoint],
            Authentication::AccessKey(credentials),
        ))
    }

    fn with_http(http: Client, endpoints: Vec<Url>, authentication: Authentication) -> Self {
        Self {
            http,
            endpoints,
            authentication,
            current: AtomicUsize::new(0),
            warn: |_| {},
            needs_present: false,
        }
    }

    /// Calls `warn` with the reason before [`Authentication::AdminToken`] sends the token itself.
    #[must_use]
    pub fn on_warning(self, warn: fn(&str)) -> Self {
        Self { warn, ..self }
    }

    /// Makes the server refuse this client if its key sees the past, for callers that compare before they write.
    #[doc(hidden)]
    #[must_use]
    pub fn needing_present(self) -> Self {
        Self {
            needs_present: true,
            ..self
        }
    }

    async fn ask<T: DeserializeOwned>(&self, call: Call<'_>) -> Result<RestAnswer<T>, Error> {
        RestAnswer::from_json(read_json(self.send(&call).await?).await?)
    }

    /// Sends a call, and turns a response that is not a success into an error.
    async fn send(&self, call: &Call<'_>) -> Result<Response, Error> {
        let response = self.send_unchecked(call).await?;
        self.check_status(call, response).await.map_err(|(error, _)| error)
    }

    /// Sends the request with this client's credentials. An HTTP error status is returned as `Ok`.
    async fn send_unchecked(&self, call: &Call<'_>) -> Result<Response, Error> {
        match &self.authentication {
            Authentication::AccessKey(credentials) => self.send_with_key(call, credentials).await,
            Authentication::AdminToken(token) | Authentication::BearerToken(token) => {
                self.send_with_token(call, token).await
            }
        }
    }

    /// Sends a call with a streamed body, which is too long to hash first. The body can be sent only once, so the call
    /// goes to the first endpoint without failover.
    async fn send_stream(&self, call: &Call<'_>, body: Body) -> Result<Response, Error> {
        let endpoint = self.endpoints.first().ok_or_else(no_endpoint)?;
        let request = self.request(endpoint, call).body(body);
        let request = match &self.authentication {
            Authentication::AccessKey(credentials) => request.headers(signed_headers(call, endpoint, credentials)?),
            Authentication::AdminToken(token) => {
                let credentials = Credentials::new(admin_key_id(token), token);
                request.headers(signed_headers(call, endpoint, &credentials)?)
            }
            Authentication::BearerToken(token) => request.bearer_auth(token),
        };
        let sent = request.send().await.map_err(ConnectError::from);
        let response = sent.map_err(|error| error.failure(std::slice::from_ref(endpoint), true))?;
        self.check_status(call, response).await.map_err(|(error, _)| error)
    }

    /// Turns an error status into an [`Error`]. The value of `x-holdfast-reason` is returned separately, because a new
    /// field in that public struct would break programs written against earlier releases.
    async fn check_status(
        &self,
        call: &Call<'_>,
        mut response: Response,
    ) -> Result<Response, (Error, Option<ErrorReason>)> {
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let headers = std::mem::take(response.headers_mut());
        let body = response.bytes().await.unwrap_or_default();
        let problem = problem_in(&serde_json::from_slice(&body).unwrap_or_default());
        // A 404 whose body says `success` is no error: it carries the causal context of a key that nobody has written.
        if status == StatusCode::NOT_FOUND && problem.status == "success" {
            return Ok(http::Response::new(body).into());
        }
        let reason = reason_of_problem(&headers, &problem);
        let failure = error_of(
            status.as_u16(),
            &problem,
            reason,
            &call.path.join("/"),
            !call.is_repeatable,
        );
        let has_key = matches!(self.authentication, Authentication::AccessKey(_));
        // Keeps the node's advice for `denied` on a `keys` route: the access key is valid, so advice to check its
        // secret would mislead.
        if has_key && failure.has_code("denied") && call.path.first() == Some(&"keys") {
            return Err((failure.with_advice(problem.what_to_do), reason));
        }
        let is_explained = failure.has_code("locked") || policy_advice(reason).is_some();
        if has_key && failure.kind == ErrorKind::Denied && !is_explained {
            let advice = "check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and that --rest-endpoint belongs to the same cluster";
            return Err((failure.with_advice(advice), reason));
        }
        Err((failure, reason))
    }

    /// Tries the endpoints in order, and returns the first response, whatever its status.
    async fn send_with_token(&self, call: &Call<'_>, token: &str) -> Result<Response, Error> {
        let mut last = None;
        for endpoint in &self.endpoints {
            let request = || self.request(endpoint, call);
            let answered = match self.authentication {
                Authentication::BearerToken(_) => request().bearer_auth(token).send().await.map(Ok),
                _ => admin_signature::send(request, token, self.warn).await,
            };
            let error = match answered {
                Ok(answer) => return answer.and_then(|response| wrong_port(&response).map_or(Ok(response), Err)),
                Err(error) => ConnectError::from(error),
            };
            if error.is_unsent() {
                last = Some(error.failure(&self.endpoints, false));
                continue;
            }
            last = Some(error.failure(std::slice::from_ref(endpoint), !call.is_repeatable));
            if !call.is_repeatable {
                break;
            }
        }
        Err(last.unwrap_or_else(no_endpoint))
    }

    /// Starts at the endpoint that answered last, and fails over to the next, as S3 requests do.
    async fn send_with_key(&self, call: &Call<'_>, credentials: &Credentials) -> Result<Response, Error> {
        let mut last = None;
        for _ in 0..self.endpoints.len() {
            let at = self.current.load(Ordering::Relaxed) % self.endpoints.len();
            let endpoint = &self.endpoints[at];
            let signature = signed_headers(call, endpoint, credentials)?;
            match self
                .request(endpoint, call)
                .headers(signature)
                .send()
                .await
                .map_err(ConnectError::from)
            {
                Ok(response) if response.status().is_success() => return Ok(response),
                Ok(response) if call.is_repeatable && is_retryable(&response) => last = Some(Ok(response)),
                Ok(response) => {
                    return wrong_port(&response)
                        .or_else(|| wrong_clock(&response))
                        .map_or(Ok(response), Err);
                }
                Err(error) if !call.is_repeatable && !error.is_unsent() => {
                    return Err(error.failure(std::slice::from_ref(endpoint), true));
                }
                // An earlier error response explains more than a connection error, so it is kept.
                Err(error) => last = last.or_else(|| Some(Err(error.failure(&self.endpoints, false)))),
            }
            self.current.store(at + 1, Ordering::Relaxed);
        }
        last.unwrap_or_else(|| Err(no_endpoint()))
    }

    fn request(&self, endpoint: &Url, call: &Call<'_>) -> RequestBuilder {
        let mut request = self
            .http
            .request(call.method.clone(), address(endpoint, call.path, call.query));
        if let Some((name, value)) = call.header {
            request = request.header(name, value);
        }
        if self.needs_present {
            request = request.header(NEEDS_PRESENT_HEADER, "true");
        }
        if let Some((content_type, bytes)) = &call.body {
            request = request.header("content-type", *content_type).body(bytes.clone());
        }
        request
    }
}

/// The headers that sign a request with an access key. They cover its body, too.
fn signed_headers(call: &Call<'_>, endpoint: &Url, credentials: &Credentials) -> Result<HeaderMap, Error> {
    let not_signed = |why: String| Error::usage(format!("a request cannot be signed: {why}"), "check --rest-endpoint");
    let url = address(endpoint, call.path, call.query);
    let request = http::Request::builder().method(&call.method).uri(url.as_str()).body(());
    let (mut head, ()) = request.map_err(|error| not_signed(error.to_string()))?.into_parts();
    if let Some(token) = &credentials.session_token {
        headers::set(&mut head.headers, SECURITY_TOKEN, token);
    }
    if let Some((_, body)) = &call.body {
        admin_signature::cover_body(&mut head.headers, body);
    }
    let signer = RequestSigner {
        key_id: &credentials.key_id,
        secret: &credentials.secret,
        region: &credentials.region,
        now_s: Timestamp::now().as_second().unsigned_abs(),
    };
    signer.sign(&mut head).map_err(|error| not_signed(error.message))?;
    Ok(head.headers)
}

fn no_endpoint() -> Error {
    Error::usage("no REST endpoint is set", "add --rest-endpoint URL")
}

/// Reads a response's body as JSON. An empty body reads as null.
pub(crate) async fn read_json(response: Response) -> Result<Value, Error> {
    let bytes = response
        .bytes()
        .await
        .map_err(|error| unreadable(&error_chain(&error)))?;
    if bytes.is_empty() {
        return Ok(Value::Null);
    }
    serde_json::from_slice(&bytes).map_err(|error| unreadable(&error.to_string()))
}

fn address(endpoint: &Url, path: &[&str], query: &[(&str, &str)]) -> Url {
    let mut url = endpoint.clone();
    let mut text = format!("{}/v1", endpoint.path().trim_end_matches('/'));
    // A URL would resolve `..`, and `Url` drops tabs and line breaks that are not encoded yet. Either way the request
    // would reach something else.
    for segment in path.iter().filter(|segment| !matches!(**segment, "." | "..")) {
        text.push('/');
        text.push_str(&encode_path(segment).replace('/', "%2F"));
    }
    url.set_path(&text);
    if !query.is_empty() {
        url.query_pairs_mut().extend_pairs(query);
    }
    url
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_escape_names() {
        let endpoint = Url::parse("http://127.0.0.1:9001").expect("a URL");
        assert_eq!(
            address(&endpoint, &["buckets", "a/b"], &[]).as_str(),
            "http://127.0.0.1:9001/v1/buckets/a%2Fb"
        );
        assert_eq!(
            address(&endpoint, &["a\t\r\nb", ".\t."], &[]).path(),
            "/v1/a%09%0D%0Ab/.%09."
        );
        let url = address(&endpoint, &["locate"], &[("key", "a b&c")]);
        assert_eq!(url.query(), Some("key=a+b%26c"));
    }
}
