//! Signs users of the console in and out. A secret is sent once and not kept.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::extract::{Extension, State};
use axum::response::{IntoResponse, Response};
use holdfast_node::clock::unix_ms;
use holdfast_objects::access::tickets::SESSIONS;
use holdfast_objects::access::{Caller, RequestSource};
use holdfast_objects::error::RequestError;
use holdfast_s3::encoding::time::iso_date;
use http::header::{CACHE_CONTROL, HeaderValue, SET_COOKIE};
use http::request::Parts;
use http::{Request, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};

use super::csrf::{HEADER, SessionCookie, check_script, is_same_origin, script_proof, session_cookie_name};
use super::session::{SESSION_MS, Session};
use super::{RestAuthenticator, sign_outs};
use crate::http::document;
use crate::problem::Problem;

/// Delays the answer to wrong credentials, which slows down guessing.
const REFUSED_AFTER: Duration = Duration::from_millis(300);
/// The response header from which the console takes the token for the URLs of previews and downloads.
const PREVIEW_TOKEN: &str = "holdfast-preview-token";

/// What a sign-in presents: an access key with its secret, or the admin token.
#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub(crate) struct Credentials {
    #[serde(default)]
    access_key_id: String,
    #[serde(default)]
    secret_access_key: String,
    #[serde(default)]
    admin_token: String,
}

/// `POST /console/session`: signs in.
pub(crate) async fn sign_in(
    State(authenticator): State<Arc<RestAuthenticator>>,
    request: Request<Body>,
) -> Result<Response, Problem> {
    let (head, body) = request.into_parts();
    check_sign_in(&authenticator, &head)?;
    let credentials: Credentials = document(body).await?;
    let Some(caller) = verified(&authenticator, &head, &credentials).await? else {
        tokio::time::sleep(REFUSED_AFTER).await;
        return Err(Problem::new(
            StatusCode::FORBIDDEN,
            "denied",
            "there is no such key with this secret, or it is disabled",
            "check both; `holdfast key create NAME` creates a new key",
        ));
    };
    begin_session(&authenticator, &head, &caller).await
}

/// Refuses a sign-in that another page has sent, or that an eavesdropper could read.
pub(super) fn check_sign_in(authenticator: &RestAuthenticator, head: &Parts) -> Result<(), Problem> {
    match head.extensions.get::<RequestSource>() {
        Some(source) if head.headers.contains_key(HEADER) && is_same_origin(head) => {
            Ok(authenticator.verifier.require_private(source)?)
        }
        _ => Err(cross_origin()),
    }
}

pub(super) async fn begin_session(
    authenticator: &RestAuthenticator,
    head: &Parts,
    caller: &Caller,
) -> Result<Response, Problem> {
    audit_client(head, caller);
    let ticket = authenticator.verifier.ticket(caller, SESSIONS).await?;
    let client = match caller.temporary() {
        Some(_) => caller.principal(),
        None => caller.subject(),
    };
    let session = authenticator
        .sessions
        .begin(client, ticket, script_proof(head), unix_ms());
    Ok(signed_in(authenticator, head, caller, &session))
}

/// `GET /console/session`: who is signed in and until when. It also renews the session.
pub(crate) async fn current_session(
    State(authenticator): State<Arc<RestAuthenticator>>,
    Extension(source): Extension<RequestSource>,
    request: Request<Body>,
) -> Result<Response, Problem> {
    let (head, _) = request.into_parts();
    // The console calls this route first, so refusing plain HTTP here warns the user before a secret is typed.
    if authenticator.verifier.secrets_without_tls == Some(false) {
        authenticator.verifier.require_private(&source)?;
    }
    let session = valid_session(&authenticator, &head)?;
    // Resolving the caller also checks that the session's access key is still enabled.
    let caller = authenticator.caller(&session, &source).await?;
    let renewed = authenticator.sessions.renew(&session, unix_ms());
    Ok(signed_in(
        &authenticator,
        &head,
        &caller,
        renewed.as_ref().unwrap_or(&session),
    ))
}

/// `POST /console/session/key`: returns the temporary key behind a sign-in at a provider, for use in programs. The key
/// has the rights and the expiry of that sign-in, so it grants nothing more.
pub(crate) async fn session_key(
    State(authenticator): State<Arc<RestAuthenticator>>,
    Extension(source): Extension<RequestSource>,
    request: Request<Body>,
) -> Result<Response, Problem> {
    let (head, _) = request.into_parts();
    let session = valid_session(&authenticator, &head)?;
    authenticator.verifier.require_private(&source)?;
    let caller = authenticator.caller(&session, &source).await?;
    source.audit_client(&caller);
    let Some(temporary) = caller.temporary() else {
        return Err(Problem::bad_request(
            "this session has no temporary key",
            "use the key with which you signed in",
        ));
    };
    let issued = authenticator.verifier.issue(temporary.token.clone()).await;
    let (key, _) = issued.map_err(RequestError::from)?;
    let body = json!({
        "status": "success",
        "access_key_id": key.id,
        "secret_access_key": key.secret,
        "session_token": key.token,
        "expires": iso_date(key.until_s * 1_000),
    });
    Ok(([(CACHE_CONTROL, "no-store")], Json(body)).into_response())
}

/// `DELETE /console/session`: signs out.
pub(crate) async fn sign_out(
    State(authenticator): State<Arc<RestAuthenticator>>,
    request: Request<Body>,
) -> Result<Response, Problem> {
    let (head, _) = request.into_parts();
    let session = valid_session(&authenticator, &head)?;
    if let Ok(caller) = authenticator.caller(&session, &RequestSource::default()).await {
        audit_client(&head, &caller);
    }
    authenticator.sessions.sign_out(&session, unix_ms());
    // The browser must lose its cookie even if no majority can store the sign-out.
    let everywhere = !authenticator.shares_sessions()
        || sign_outs::store(&authenticator.verifier, &session, unix_ms())
            .await
            .unwrap_or(false);
    let mut response = Json(json!({ "status": "success", "everywhere": everywhere })).into_response();
    set_cookie(&head, &mut response, "", 0);
    Ok(response)
}

fn audit_client(head: &Parts, caller: &Caller) {
    if let Some(source) = head.extensions.get::<RequestSource>() {
        source.audit_client(caller);
    }
}

fn valid_session(authenticator: &RestAuthenticator, head: &Parts) -> Result<Session, Problem> {
    match check_script(&authenticator.sessions, head, unix_ms()) {
        SessionCookie::Valid(session) => Ok(session),
        SessionCookie::Missing | SessionCookie::Expired => Err(session_expired()),
        SessionCookie::CrossOrigin => Err(cross_origin()),
    }
}

/// Returns the caller that these credentials identify, or `None` if they are wrong.
async fn verified(
    authenticator: &RestAuthenticator,
    head: &Parts,
    given: &Credentials,
) -> Result<Option<Caller>, Problem> {
    let verifier = &authenticator.verifier;
    if !given.admin_token.is_empty() {
        // No policy applies to signing in, so the source of the request does not matter.
        return Ok(verifier
            .admin_token_holder(given.admin_token.trim(), RequestSource::default())
            .await?);
    }
    let (key_id, request) = (given.access_key_id.trim(), head.extensions.get::<RequestSource>());
    Ok(verifier
        .secret_holder(key_id, &given.secret_access_key, request)
        .await?)
}

fn signed_in(authenticator: &RestAuthenticator, head: &Parts, caller: &Caller, session: &Session) -> Response {
    let body: Value = json!({
        "status": "success",
        "principal": caller.temporary().map_or(caller.principal(), |key| key.token.name.as_str()),
        "manages_keys": caller.manages_keys(),
        "manages_own_keys": caller.manages_own_keys(),
        "user": caller.user(),
        "temporary": caller.temporary().is_some(),
        "limited": caller.is_limited(),
        "until": iso_date(session.until_ms),
        "region": authenticator.region,
    });
    let mut response = Json(body).into_response();
    let headers = response.headers_mut();
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    if let Some(token) = session.preview_token {
        holdfast_s3::encoding::headers::set(headers, PREVIEW_TOKEN, token.to_hex().as_str());
    }
    set_cookie(
        head,
        &mut response,
        &authenticator.sessions.seal(session),
        SESSION_MS / 1_000,
    );
    response
}

fn set_cookie(head: &Parts, response: &mut Response, value: &str, lasts_s: u64) {
    let source = head.extensions.get::<RequestSource>();
    let secure = if source.is_some_and(|source| source.is_tls) {
        "; Secure"
    } else {
        ""
    };
    let name = session_cookie_name(head);
    let cookie = format!("{name}={value}; Path=/; HttpOnly; SameSite=Strict; Max-Age={lasts_s}{secure}");
    if let Ok(cookie) = HeaderValue::from_str(&cookie) {
        response.headers_mut().insert(SET_COOKIE, cookie);
    }
}

/// The answer to a request without a valid session.
pub(crate) fn session_expired() -> Problem {
    Problem::new(
        StatusCode::UNAUTHORIZED,
        "signed_out",
        "you are not signed in, or your session has expired",
        "sign in again",
    )
}

/// The answer to a request with a session that the console did not send.
pub(crate) fn cross_origin() -> Problem {
    Problem::new(
        StatusCode::FORBIDDEN,
        "foreign",
        "the request has a console session, but the console did not send it",
        "send the header Holdfast-Console from the console's own origin, or use the admin token or a signature",
    )
}
