//! Restricts access keys with a policy or a user to the routes about buckets and objects, because the
//! routes about the cluster name other teams' buckets and keys.

use axum::extract::{MatchedPath, Request};
use holdfast_objects::access::Caller;

use crate::problem::{ApiResult, Problem};

/// The routes whose handlers evaluate policies. A new route is closed to limited keys until it is listed
/// here.
const JUDGED_ROUTES: &[&str] = &[
    "/v1/audit/records",
    "/v1/buckets",
    "/v1/buckets/{bucket}",
    "/v1/buckets/{bucket}/chunks/{*key}",
    "/v1/buckets/{bucket}/configurations/{kind}",
    "/v1/buckets/{bucket}/delete",
    "/v1/buckets/{bucket}/expirations",
    "/v1/buckets/{bucket}/locate",
    "/v1/buckets/{bucket}/lock/{*key}",
    "/v1/buckets/{bucket}/meta/{*key}",
    "/v1/buckets/{bucket}/move",
    "/v1/buckets/{bucket}/objects",
    "/v1/buckets/{bucket}/objects/",
    "/v1/buckets/{bucket}/objects/{*key}",
    "/v1/buckets/{bucket}/ownership",
    "/v1/buckets/{bucket}/policy",
    "/v1/buckets/{bucket}/restore/{*key}",
    "/v1/buckets/{bucket}/rewind",
    "/v1/buckets/{bucket}/share/{*key}",
    "/v1/buckets/{bucket}/tags/{*key}",
    "/v1/buckets/{bucket}/transfers/{*key}",
    "/v1/buckets/{bucket}/undelete/{*key}",
    "/v1/buckets/{bucket}/uploads/{*key}",
    "/v1/buckets/{bucket}/versioning",
    "/v1/buckets/{bucket}/versions",
    "/v1/buckets/{bucket}/zip",
    "/v1/keys",
    "/v1/keys/{id}",
    "/v1/locate",
    "/v1/transfers/part",
    "/v1/users/{name}",
];

/// Refuses an access key with a policy or a user on routes outside [`JUDGED_ROUTES`]. It runs before every handler. A
/// route that needs no credentials has no caller.
pub(super) fn check(path: &MatchedPath, request: &Request) -> ApiResult<()> {
    let is_limited = request.extensions().get::<Caller>().is_some_and(Caller::is_limited);
    if is_limited && !JUDGED_ROUTES.contains(&path.as_str()) {
        return Err(Problem::limited_key());
    }
    Ok(())
}
