//! A REST client that signs its requests with an access key, as over S3, so that it needs no token.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use holdfast_s3::headers;
use holdfast_s3::signature::SECURITY_TOKEN;
use holdfast_s3::signature::sign::RequestSigner;
use jiff::Timestamp;
use reqwest::{Client, Method, RequestBuilder, Url};
use serde_json::Value;

use crate::client::connect_error::ConnectError;
use crate::client::connection::{Endpoints, S3Args, error_chain, http};
use crate::client::local_node::LocalNode;
use crate::client::rest::{address, failure_of, read, wrong_port};
use crate::client::s3_response::{policy_advice, wrong_clock};
use crate::failure::{Exit, Failure};

pub struct SignedRestClient {
    http: Client,
    endpoints: Endpoints,
    /// The index of the endpoint that answered last.
    current: AtomicUsize,
    key_id: String,
    secret: String,
    session_token: Option<String>,
    region: String,
}

impl SignedRestClient {
    pub fn new(s3: &S3Args, endpoints: Endpoints) -> Result<Self, Failure> {
        let credentials = s3.credentials()?;
        Ok(Self {
            http: http(&endpoints, s3.ca_bundle.as_deref())?,
            endpoints,
            current: AtomicUsize::new(0),
            key_id: credentials.key().to_owned(),
            secret: credentials.secret().to_owned(),
            session_token: credentials.token().map(str::to_owned),
            region: s3.region.clone(),
        })
    }

    /// Accepts any certificate, because those of nodes are hardly ever made out for loopback. If
    /// another program listens there, it learns no secret from a signature.
    pub fn for_local_node(local_node: &LocalNode) -> Result<Self, Failure> {
        let client = Client::builder()
            .no_proxy()
            .http1_only()
            .timeout(Duration::from_secs(10))
            .tls_certs_only([])
            .tls_danger_accept_invalid_certs(true);
        let http = client.build().map_err(|error| {
            Failure::new(
                format!("cannot set up TLS: {}", error_chain(&error)),
                "report this as a bug",
            )
        })?;
        let (key_id, secret) = local_node.root_key()?;
        Ok(Self {
            http,
            endpoints: vec![local_node.rest()?],
            current: AtomicUsize::new(0),
            key_id,
            secret,
            session_token: None,
            region: local_node.region().to_owned(),
        })
    }

    pub fn endpoints(&self) -> &Endpoints {
        &self.endpoints
    }

    /// Asks one endpoint after another until one answers. All requests here are safe to repeat.
    pub async fn send(&self, method: Method, path: &[&str], query: &[(&str, &str)]) -> Result<Value, Failure> {
        let mut last = None;
        for _ in 0..self.endpoints.len() {
            let at = self.current.load(Ordering::Relaxed) % self.endpoints.len();
            let endpoint = &self.endpoints[at];
            let request = self.signed(method.clone(), address(endpoint, path, query))?;
            match request.send().await {
                Ok(response) if response.status().is_success() => return read(response).await,
                Ok(response) if matches!(response.status().as_u16(), 429 | 500 | 502 | 503 | 504) => {
                    last = Some(failure_of(response, &path.join("/"), false).await);
                }
                Ok(response) if let Some(failure) = wrong_port(&response).or_else(|| wrong_clock(&response)) => {
                    return Err(failure);
                }
                Ok(response) => {
                    return Err(with_access_key_advice(
                        failure_of(response, &path.join("/"), false).await,
                    ));
                }
                // The answer of another node explains more, and is kept.
                Err(error) => {
                    last.get_or_insert_with(|| ConnectError::from(error).failure(&self.endpoints, false));
                }
            }
            self.current.store(at + 1, Ordering::Relaxed);
        }
        Err(last.unwrap_or_else(|| Failure::usage("no REST endpoint is set", "add --rest-endpoint URL")))
    }

    fn signed(&self, method: Method, url: Url) -> Result<RequestBuilder, Failure> {
        let not_signed =
            |why: String| Failure::usage(format!("a request cannot be signed: {why}"), "check --rest-endpoint");
        let request = http::Request::builder().method(&method).uri(url.as_str()).body(());
        let (mut head, ()) = request.map_err(|error| not_signed(error.to_string()))?.into_parts();
        if let Some(token) = &self.session_token {
            headers::set(&mut head.headers, SECURITY_TOKEN, token);
        }
        let signer = RequestSigner {
            key_id: &self.key_id,
            secret: &self.secret,
            region: &self.region,
            now_s: Timestamp::now().as_second().unsigned_abs(),
        };
        signer.sign(&mut head).map_err(|error| not_signed(error.message))?;
        Ok(self.http.request(method, url).headers(head.headers))
    }
}

/// The node refused the access key, not the administrator's token.
fn with_access_key_advice(failure: Failure) -> Failure {
    if failure.exit != Exit::Denied || policy_advice(&failure.what).is_some() {
        return failure;
    }
    let advice =
        "check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and that --rest-endpoint belongs to the same cluster";
    Failure {
        advice: advice.to_owned(),
        ..failure
    }
}
