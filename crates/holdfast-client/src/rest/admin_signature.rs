//! Proves that the client has the admin token by signing with it, so that the token need not be sent.
//!
//! The signature fails at a server of an earlier release, behind a proxy that changes requests, and with a wrong clock.
//! Anybody on an unencrypted network can fake these failures. So the client falls back to sending the token itself only
//! over TLS or loopback, and with a warning.

use std::net::IpAddr;

use holdfast_s3::encoding::binary::hex;
use holdfast_s3::encoding::headers;
use holdfast_s3::error::ErrorReason;
use holdfast_s3::signature::sign::RequestSigner;
use http::header::{AUTHORIZATION, HeaderMap};
use jiff::Timestamp;
use reqwest::{Request, RequestBuilder, Response, StatusCode, Url};
use sha2::{Digest, Sha256};

use crate::connection::DEFAULT_REGION;
use crate::error::{Error, ErrorKind};
use crate::rest::problem::{problem_in, wrong_port};
use crate::server_messages::reason_of;

/// The key id of a signature whose secret is the admin token `token`. It holds the token's fingerprint, by which a
/// server distinguishes a wrong token from a request that a proxy has changed.
pub fn admin_key_id(token: &str) -> String {
    let fingerprint = blake3::derive_key("holdfast admin token fingerprint v1", token.as_bytes());
    format!("admin~{}", hex(&fingerprint[..16]))
}

/// Sends a request signed with the admin token. If the server cannot verify the signature, resends it with the token
/// itself, but only over TLS or loopback. The outer error is a connection error.
pub(super) async fn send(
    request: impl Fn() -> RequestBuilder,
    token: &str,
    warn: fn(&str),
) -> reqwest::Result<Result<Response, Error>> {
    let (http, signed) = request().build_split();
    let mut signed = signed?;
    if sign(&mut signed, token).is_none() {
        return Ok(Err(Error::usage(
            "the request cannot be signed",
            "check --rest-endpoint",
        )));
    }
    let url = signed.url().clone();
    let response = http.execute(signed).await?;
    if response.status() != StatusCode::FORBIDDEN || wrong_port(&response).is_some() {
        return Ok(Ok(response));
    }
    let headers = response.headers().clone();
    let mut refusal = http::Response::new(response.bytes().await?);
    *refusal.headers_mut() = headers;
    *refusal.status_mut() = StatusCode::FORBIDDEN;
    let problem = problem_in(&serde_json::from_slice(refusal.body()).unwrap_or_default());
    let why = if problem.error == "clock_skew" {
        "its clock and this machine's differ by more than 15 minutes"
    } else if reason_of(refusal.headers(), &problem.message) == Some(ErrorReason::Unverified) {
        "it runs an earlier release, or a proxy changes requests"
    } else {
        return Ok(Ok(refusal.into()));
    };
    let what = format!(
        "{} cannot verify a signature by the admin token: {why}",
        url.authority()
    );
    if url.scheme() != "https" && !is_loopback(&url) {
        let advice = "use TLS, or add --send-admin-token, which shows the token to everybody on this network";
        return Ok(Err(Error::new(what, advice).kind(ErrorKind::Denied)));
    }
    warn(&format!("{what}. Sending the token itself."));
    request().bearer_auth(token).send().await.map(Ok)
}

fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default();
    let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host == "localhost" || ip.is_ok_and(|ip| ip.is_loopback())
}

/// Signs a request with the admin token. The signature covers the body, so nobody can change the body in transit.
fn sign(request: &mut Request, token: &str) -> Option<()> {
    let head = http::Request::builder()
        .method(request.method())
        .uri(request.url().as_str());
    let (mut head, ()) = head.body(()).ok()?.into_parts();
    head.headers = request.headers().clone();
    head.headers.remove(AUTHORIZATION);
    let body = request.body().and_then(reqwest::Body::as_bytes).unwrap_or_default();
    cover_body(&mut head.headers, body);
    let signer = RequestSigner {
        key_id: &admin_key_id(token),
        secret: token,
        region: DEFAULT_REGION,
        now_s: Timestamp::now().as_second().unsigned_abs(),
    };
    signer.sign(&mut head).ok()?;
    *request.headers_mut() = head.headers;
    Some(())
}

/// Sets `x-amz-content-sha256`, so that a request's signature covers `body`.
pub(super) fn cover_body(to: &mut HeaderMap, body: &[u8]) {
    headers::set(to, "x-amz-content-sha256", hex(&Sha256::digest(body)));
}
