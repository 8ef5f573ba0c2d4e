//! Names the right port to clients that mix up the two: S3 clients at the REST port, and browsers at the S3
//! port.

use std::net::SocketAddr;

use axum::body::Body;
use axum::response::{IntoResponse, Redirect, Response};
use holdfast_client::s3::S3_ENDPOINT_HEADER;
use holdfast_s3::encoding::headers;
use holdfast_s3::error::ErrorCode::InvalidRequest;
use holdfast_s3::response;
use http::header::{ACCEPT, AUTHORIZATION, HOST};
use http::uri::Authority;
use http::{HeaderMap, HeaderName, Method, Request, Uri};

use super::ApiConfig;
use super::proxy::forwarded_tls;

/// The port that a client should have used.
pub(crate) struct OtherPort {
    advertised: String,
    port: u16,
    scheme: &'static str,
    /// Whether the port listens on all interfaces, and so on 127.0.0.1.
    takes_ipv4: bool,
}

impl OtherPort {
    pub(crate) fn s3(config: &ApiConfig) -> Self {
        Self::new(config, &config.s3_advertise, &config.s3_addresses)
    }

    pub(crate) fn rest(config: &ApiConfig) -> Self {
        Self::new(config, &config.rest_advertise, &config.rest_addresses)
    }

    fn new(config: &ApiConfig, advertised: &str, bound: &[SocketAddr]) -> Self {
        Self {
            advertised: advertised.trim_end_matches('/').to_owned(),
            port: bound.first().map_or(0, SocketAddr::port),
            scheme: if config.tls.is_some() { "https" } else { "http" },
            takes_ipv4: bound.iter().any(|address| address.ip().is_unspecified()),
        }
    }

    /// Returns the URL of the port. It prefers the host that the client used, because a container
    /// advertises a name that only containers resolve. If the advertised port or scheme differs from the bound
    /// one, there is a proxy or a port mapping, and the advertised URL is kept.
    pub(crate) fn url(&self, headers: &HeaderMap, uri: &Uri) -> String {
        let Self {
            advertised,
            port,
            scheme,
            takes_ipv4,
        } = self;
        let has_tls_proxy = *scheme == "http" && advertised.starts_with("https:");
        let is_direct = advertised.is_empty() || (advertised.ends_with(&format!(":{port}")) && !has_tls_proxy);
        // Falls back to the URI's host, because HTTP/2 has no `Host` header.
        let authority = header(headers, HOST).parse::<Authority>().ok();
        match authority.as_ref().or(uri.authority()).map(Authority::host) {
            // Prefers 127.0.0.1: commands in a container connect to `[::1]`, but ports may be published only for IPv4.
            Some("[::1]") if is_direct && *takes_ipv4 => format!("{scheme}://127.0.0.1:{port}"),
            Some(host) if is_direct => format!("{scheme}://{host}:{port}"),
            _ => advertised.clone(),
        }
    }

    /// The S3 error for a signed request that the REST port has no resource for.
    pub(crate) fn refuse_s3_request<B>(&self, request: &Request<B>, request_id: &str) -> Option<Response> {
        let (path, query) = (request.uri().path(), request.uri().query().unwrap_or_default());
        // Monitors may sign their requests, too. Unlike them, a listing of a bucket named `metrics` has a query.
        let is_monitor = ["/metrics", "/health/live", "/health/ready"].contains(&path) && query.is_empty();
        if path.starts_with("/v1/") || is_monitor {
            return None;
        }
        let is_signature = |pair: &str| pair.starts_with("X-Amz-Signature=") || pair.starts_with("AWSAccessKeyId=");
        if !header(request.headers(), AUTHORIZATION).starts_with("AWS") && !query.split('&').any(is_signature) {
            return None;
        }
        let url = self.url(request.headers(), request.uri());
        let error = InvalidRequest.because(format!(
            "This is the port for REST and the console. Send S3 requests to {url}"
        ));
        let mut response = response::error(&error, path, request_id);
        headers::set(response.headers_mut(), S3_ENDPOINT_HEADER, url);
        let is_head = request.method() == Method::HEAD;
        Some(response.map(|document| if is_head { Body::empty() } else { document.into() }))
    }

    /// Redirects a browser that opens the S3 port to the console, unless it would leave TLS and sign in without it.
    pub(crate) fn redirect_browser<B>(&self, request: &Request<B>) -> Option<Response> {
        let is_browser = matches!(request.uri().path(), "/" | "/console" | "/console/")
            && request.method() == Method::GET
            && request.uri().query().is_none()
            && !request.headers().contains_key(AUTHORIZATION)
            && header(request.headers(), ACCEPT).starts_with("text/html");
        let url = is_browser.then(|| self.url(request.headers(), request.uri()))?;
        // The header needs no trusted proxy here, because a forged one only costs its sender the redirect.
        let leaves_tls = url.starts_with("http:") && forwarded_tls(request.headers()) == Some(true);
        (!leaves_tls).then(|| Redirect::temporary(&format!("{url}/console/")).into_response())
    }
}

fn header(headers: &HeaderMap, name: HeaderName) -> &str {
    let value = headers.get(name);
    value.and_then(|value| value.to_str().ok()).unwrap_or_default()
}
