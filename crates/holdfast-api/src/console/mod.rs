//! The server side of the web console.
//!
//! [`assets`] serves its files, [`sign_in`] and [`session`] handle signing in and out, [`provider_sign_in`]
//! signs in through OpenID Connect, [`sign_outs`] stores sign-outs, [`authentication`] identifies the
//! caller of any REST request, [`csrf`] checks requests that carry a session, [`preview`] serves
//! objects that pages embed, and [`upload_type`] completes the headers of uploads.
//! For everything else the pages use REST under `/v1`, like any client. Their
//! sources are in `console/` beside this crate's `src/`. docs/use/console.md explains them.

mod assets;
mod authentication;
mod csrf;
mod preview;
pub(crate) mod provider_sign_in;
mod session;
pub(crate) mod sign_in;
mod sign_outs;
mod upload_type;

use std::sync::Arc;

use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse, Redirect, Response};
use http::StatusCode;

pub(crate) use authentication::RestAuthenticator;
pub(crate) use csrf::{SessionCookie, check_element, check_script};
pub(crate) use preview::{make_harmless, read as previewed};
pub(crate) use session::{Session, Sessions};
pub(crate) use sign_outs::is_signed_out;
pub(crate) use upload_type::with_guessed_type;

pub(crate) async fn page(State(authenticator): State<Arc<RestAuthenticator>>, request: Request) -> Response {
    assets::page(request.headers(), authenticator.has_minio_root)
}

pub(crate) async fn file(Path((version, name)): Path<(String, String)>) -> Response {
    assets::file(&version, &name).unwrap_or_else(|| StatusCode::NOT_FOUND.into_response())
}

/// Redirects a browser that opens the REST port to the console.
pub(crate) async fn redirect_to_console() -> Redirect {
    Redirect::temporary("/console/")
}
