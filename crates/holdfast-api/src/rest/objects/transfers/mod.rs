//! Direct transfers: a client exchanges parts with the nodes that store them.
//!
//! Any node tells a client where the chunks of an object are, or which nodes should receive the
//! parts of an upload ([`plan`]), with a [`grant`] for each part. The client then reads or sends
//! the part at these nodes ([`part`]). The grant is its only credential.
//!
//! A large file that enters through one node would otherwise cross the network twice. Uploads are still begun, listed
//! and completed over S3, so resuming and garbage collection need nothing new. A grant names no part id, because a
//! grant that is used twice would then write different bytes under one name.
//!
//! **Weak**: the receiver of a very large part is a home of only its first chunks.

mod grant;
pub(crate) mod part;
pub(crate) mod plan;

use holdfast_node::clock::unix_ms;
use holdfast_objects::access::tickets::GRANTS;
use holdfast_objects::access::{Authenticator, Caller, RequestSource};
use holdfast_objects::backend::Backend;
use http::StatusCode;
use http::header::AUTHORIZATION;
use http::request::Parts;

use crate::problem::{ApiResult, Problem};
use grant::GrantError;

pub(crate) use grant::Grant;

/// Prefix of the paths that accept grants. They accept no other credentials.
pub(crate) const PATH: &str = "/v1/transfers/";

/// Reads and verifies the grant in a request's `Authorization` header.
pub(crate) fn grant_of(backend: &Backend, request: &Parts) -> ApiResult<Grant> {
    let text = request.headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
    let Some(text) = text.and_then(|text| text.strip_prefix("Grant ")) else {
        return Err(Problem::new(
            StatusCode::UNAUTHORIZED,
            "unauthorized",
            "the request has no grant",
            "send `Authorization: Grant <grant>`, with a grant from GET or POST /v1/buckets/{bucket}/transfers/{key}",
        )
        .naming_route());
    };
    let node = backend.server.node().ok_or(GrantError::Forged);
    let grant = node.and_then(|node| Grant::open(node, text.trim(), unix_ms()));
    grant.map_err(|void| match void {
        GrantError::Forged => denied("the grant is not valid in this cluster"),
        GrantError::Expired => Problem::new(
            StatusCode::FORBIDDEN,
            "grant_expired",
            "the grant has expired",
            "request a new grant",
        ),
    })
}

/// The client that asked for the grant, with the rights that it has now.
pub(crate) async fn caller_of(verifier: &Authenticator, grant: &Grant, source: RequestSource) -> ApiResult<Caller> {
    verifier.redeem(&grant.principal, GRANTS, source).await?.ok_or_else(|| {
        Problem::new(
            StatusCode::FORBIDDEN,
            "denied",
            "the access key that asked for the grant was disabled or deleted, or a secret was replaced",
            "request a new grant with current credentials",
        )
    })
}

/// An error for a grant that does not match the request.
fn denied(why: &str) -> Problem {
    Problem::new(
        StatusCode::FORBIDDEN,
        "grant_refused",
        why,
        "request a grant for this operation, and send it unchanged",
    )
}
