//! Signs users of the console in at an OpenID Connect provider, by an authorization code with PKCE
//! (OpenID Connect Core §3.1, RFC 7636).
//!
//! The browser gets a random cookie. State, nonce and code verifier are MACs of it and of the console's
//! origin secret ([`super::csrf`]). So any server can finish what another has begun, and no other
//! browser can, even if a page plants the cookie there. Each provider has a redirect URI of its own, so
//! none gets the code of another.

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::IntoResponse;
use base64_simd::URL_SAFE_NO_PAD;
use holdfast_node::clock::unix_ms;
use holdfast_node::random::random_u128;
use holdfast_objects::access::RequestSource;
use holdfast_objects::access::sts::id_token::{WebIdentity, unreachable};
use holdfast_objects::access::sts::issue::WantedKey;
use holdfast_objects::backend::oidc::discovery::ProviderMetadata;
use holdfast_objects::backend::oidc::providers::StoredProvider;
use holdfast_s3::error::S3Error;
use http::StatusCode;
use http::header::{ORIGIN, SET_COOKIE};
use http::request::Parts;
use serde::Deserialize;
use serde_json::json;
use sha2::{Digest, Sha256};

use super::RestAuthenticator;
use super::csrf::{cookies, origin_secret};
use super::sign_in::{begin_session, check_sign_in};
use crate::http::document;
use crate::problem::{ApiResult, Problem};

const COOKIE_NAME: &str = "holdfast_sign_in";
/// How long a person may take to sign in at the provider.
const ATTEMPT_S: u64 = 10 * 60;
const SESSION_S: u64 = 12 * 3600;
const NAME_BYTES_MAX: usize = 64;

type App = State<Arc<RestAuthenticator>>;

/// The code and state that the OpenID provider has put into its redirect.
#[derive(Deserialize, Default)]
struct AuthorizationResponse {
    code: String,
    state: String,
}

struct SignInAttempt {
    provider: StoredProvider,
    metadata: Arc<ProviderMetadata>,
    redirect_uri: String,
    key: [u8; 32],
    /// The console's origin secret, or empty if the client is a program.
    origin_secret: Vec<u8>,
}

impl SignInAttempt {
    async fn of(app: &RestAuthenticator, name: &str, head: &Parts) -> ApiResult<Self> {
        check_sign_in(app, head)?;
        let backend = app.backend();
        let provider = app
            .verifier
            .providers()
            .await?
            .remove(name)
            .filter(|provider| provider.config.console);
        let provider = provider.ok_or_else(|| failed("the console has no such provider"))?;
        let metadata = backend.providers.get(name, &provider.config, false).await;
        // The redirect URI uses `Origin`: behind a load balancer, only the browser knows the console's address.
        let origin = head.headers.get(ORIGIN).and_then(|origin| origin.to_str().ok());
        let origin = origin.ok_or_else(|| failed("the request has no header Origin"))?;
        let redirect_uri = format!("{origin}/console/sign-in/{name}");
        Ok(Self {
            key: app.verifier.sign_in_attempt_key().await?,
            origin_secret: origin_secret(head).unwrap_or_default().to_vec(),
            metadata: metadata.ok_or_else(|| refused(unreachable()))?,
            provider,
            redirect_uri,
        })
    }

    fn mac(&self, purpose: &str, cookie: &str) -> blake3::Hash {
        let mut mac = blake3::Hasher::new_keyed(&self.key);
        mac.update(
            [purpose, &self.provider.stamp, &self.redirect_uri, cookie]
                .join("\n")
                .as_bytes(),
        );
        if !self.origin_secret.is_empty() {
            mac.update(b"\n").update(&self.origin_secret);
        }
        mac.finalize()
    }
}

/// `GET /console/providers`: lists the OpenID providers for the buttons of the sign-in page.
pub(crate) async fn list(State(app): App) -> ApiResult<Json<Vec<String>>> {
    let mut all = app.verifier.providers().await?;
    all.retain(|_, provider| provider.config.console);
    Ok(Json(all.into_keys().collect()))
}

/// `POST /console/providers/NAME`: returns the provider's URL to which the browser must go.
pub(crate) async fn begin(State(app): App, Path(name): Path<String>, head: Parts) -> ApiResult {
    let cookie = format!("{}.{:x}", unix_ms() / 1000 + ATTEMPT_S, random_u128());
    let attempt = SignInAttempt::of(&app, &name, &head).await?;
    let config = &attempt.provider.config;
    let scopes = if config.scopes.is_empty() {
        "profile email".to_owned()
    } else {
        config.scopes.join(" ")
    };
    let mut url = attempt.metadata.authorization_endpoint().map_err(failed)?;
    url.query_pairs_mut()
        .append_pair("response_type", "code")
        .append_pair("client_id", &config.client_id)
        .append_pair("redirect_uri", &attempt.redirect_uri)
        .append_pair("scope", &format!("openid {scopes}"))
        .append_pair("state", &attempt.mac("state", &cookie).to_hex())
        .append_pair("nonce", &attempt.mac("nonce", &cookie).to_hex())
        .append_pair(
            "code_challenge",
            &URL_SAFE_NO_PAD.encode_to_string(Sha256::digest(attempt.mac("verifier", &cookie).to_string())),
        )
        .append_pair("code_challenge_method", "S256");
    let secure = if attempt.redirect_uri.starts_with("https:") {
        "; Secure"
    } else {
        ""
    };
    let cookie =
        format!("{COOKIE_NAME}={cookie}; Path=/console; HttpOnly; SameSite=Strict; Max-Age={ATTEMPT_S}{secure}");
    Ok(([(SET_COOKIE, cookie)], Json(json!({ "url": url.as_str() }))).into_response())
}

/// `PUT /console/providers/NAME`: redeems the code, and begins a session.
pub(crate) async fn finish(State(app): App, Path(name): Path<String>, head: Parts, body: Body) -> ApiResult {
    let given: AuthorizationResponse = document(body).await?;
    let attempt = SignInAttempt::of(&app, &name, &head).await?;
    let state = blake3::Hash::from_hex(&given.state).ok();
    let cookie = cookies(&head, COOKIE_NAME).find(|cookie| {
        let until_s = cookie.split_once('.').and_then(|(until_s, _)| until_s.parse().ok());
        // `blake3::Hash` compares in constant time, so the state cannot be guessed by timing.
        until_s >= Some(unix_ms() / 1000) && state == Some(attempt.mac("state", cookie))
    });
    let cookie = cookie.ok_or_else(|| failed("this sign-in took too long, or was begun in another window"))?;
    let [nonce, verifier] = ["nonce", "verifier"].map(|purpose| attempt.mac(purpose, cookie).to_string());
    let grant = [
        ("grant_type", "authorization_code"),
        ("code", given.code.as_str()),
        ("redirect_uri", attempt.redirect_uri.as_str()),
        ("code_verifier", verifier.as_str()),
    ];
    let id_token = attempt
        .metadata
        .redeem(&attempt.provider.config, &grant)
        .await
        .map_err(failed)?;
    let who = WebIdentity::verify(app.backend(), [(name, attempt.provider)], &id_token)
        .await
        .map_err(refused)?;
    if who.claims["nonce"] != nonce || !who.is_id_token_of_this_client() {
        return Err(failed("the provider's token belongs to another sign-in"));
    }
    let name = ["preferred_username", "email"]
        .into_iter()
        .find_map(|claim| who.claims[claim].as_str());
    let name = name.unwrap_or(&who.subject);
    let wanted = WantedKey {
        is_assume_role: false,
        role: None,
        name: &name[..name.floor_char_boundary(NAME_BYTES_MAX)],
        duration_s: SESSION_S,
        policy: None,
    };
    let source = head.extensions.get::<RequestSource>().cloned().unwrap_or_default();
    let token = wanted.for_web(&app.verifier, &who, &source).await.map_err(refused)?;
    let (_, caller) = app.verifier.issue(token).await?;
    begin_session(&app, &head, &caller).await
}

fn refused(error: S3Error) -> Problem {
    failed(error.message.trim_end_matches('.'))
}

fn failed(why: impl std::fmt::Display) -> Problem {
    Problem::new(
        StatusCode::FORBIDDEN,
        "denied",
        why.to_string(),
        "sign in again, or show this to an operator",
    )
}
