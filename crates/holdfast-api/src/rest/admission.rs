//! Authorizes a request before its handler reads a document or a form, and queues costly requests for their
//! tenant (decision 33).
//!
//! The handlers of routes that are not listed here authorize before they read the body: those for
//! operators, and those that stream an object or a part.

use axum::extract::{FromRequestParts, MatchedPath, RawPathParams, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use futures_util::FutureExt;
use holdfast_objects::access::RightsDependOn::{Body, Head};
use holdfast_objects::access::{self, Caller, WantedAction};
use holdfast_objects::backend::Backend;
use holdfast_s3::configuration::KINDS;
use holdfast_s3::configuration::lifecycle::LIFECYCLE;
use holdfast_s3::configuration::tags::BUCKET_TAGS;
use http::Method;
use http::request::Parts;
use http_body::Body as _;

use super::{App, inputs, limited_keys};
use crate::http::answer_costly;
use crate::problem::{ApiResult, Problem};

/// Runs before every handler. All checks share this one middleware, because each further layer would box
/// every request. A route that needs no credentials has no caller.
pub(super) async fn admit(State(app): App, path: MatchedPath, request: Request, next: Next) -> Response {
    if let Err(problem) = limited_keys::check(&path, &request).and_then(|()| inputs::check(&path, &request)) {
        return problem.into_response();
    }
    if let Some(caller) = request.extensions().get::<Caller>()
        && let Err(error) = caller.require_present_if_asked(request.headers())
    {
        return Problem::from(error).into_response();
    }
    let route = path.as_str().trim_end_matches('/');
    let (mut head, body) = request.into_parts();
    if !head.method.is_safe()
        && !body.is_end_stream()
        && let Err(problem) = judge_head(&app.backend, route, &mut head).await
    {
        return problem.into_response();
    }
    let is_costly = matches!(
        (head.method.as_str(), route),
        (
            "GET" | "HEAD",
            "/v1/buckets"
                | "/v1/audit/records"
                | "/v1/buckets/{bucket}/chunks/{*key}"
                | "/v1/buckets/{bucket}/objects"
                | "/v1/buckets/{bucket}/uploads/{*key}"
                | "/v1/buckets/{bucket}/versions"
                | "/v1/buckets/{bucket}/rewind"
        ) | ("GET" | "HEAD", "/v1/keys")
            | (_, "/v1/buckets/{bucket}/expirations" | "/v1/buckets/{bucket}/delete")
    );
    let tenant = head.extensions.get().filter(|_| is_costly).map(Caller::tenant);
    let is_read = head.method.is_safe();
    let answer = next.run(Request::from_parts(head, body));
    let Some(tenant) = tenant else {
        return answer.await;
    };
    let work = answer.map(Ok::<_, Problem>);
    let answered = answer_costly(&app.backend.fairness, tenant, is_read, work).await;
    answered.unwrap_or_else(IntoResponse::into_response)
}

async fn judge_head(backend: &Backend, route: &str, head: &mut Parts) -> ApiResult<()> {
    let Some(route) = route.strip_prefix("/v1/buckets/{bucket}") else {
        return Ok(());
    };
    // A path that cannot be decoded is admitted here, because the handler refuses it.
    let Ok(parameters) = RawPathParams::from_request_parts(head, &()).await else {
        return Ok(());
    };
    // Operators skip this check, because some of their changes need no permission on the bucket.
    let Some(caller) = head.extensions.get::<Caller>().filter(|caller| !caller.manages_keys()) else {
        return Ok(());
    };
    let parameter = |wanted: &str| {
        let found = parameters.iter().find(|(name, _)| *name == wanted);
        found.map_or("", |(_, value)| value)
    };
    let (bucket, key) = (parameter("bucket"), parameter("key"));
    // The required right depends on the body, which is not read yet, so any one of these rights admits the request.
    let choices = match route {
        "/versioning" => vec![
            WantedAction::on_bucket("PutBucketVersioning"),
            WantedAction::on_bucket("PutBucketObjectLockConfiguration"),
            WantedAction::on_bucket(LIFECYCLE.put_action),
        ],
        "/lock/{*key}" => vec![
            WantedAction::on_object("PutObjectRetention", key),
            WantedAction::on_object("PutObjectLegalHold", key),
        ],
        _ => Vec::new(),
    };
    let mut refusal: Option<Problem> = None;
    for wanted in choices {
        let Err(error) = access::admit(backend, caller, bucket, wanted, Body).await else {
            return Ok(());
        };
        let problem = Problem::from(error);
        match &mut refusal {
            Some(first) if first.message != problem.message => first.message.extend(["; ", &problem.message]),
            Some(_) => {}
            None => refusal = Some(problem),
        }
    }
    if let Some(problem) = refusal {
        return Err(problem);
    }
    let (wanted, depends_on) = match (&head.method, route) {
        (&Method::PUT, "") => (WantedAction::on_bucket("CreateBucket"), Head),
        (&Method::PUT, "/policy") => (WantedAction::on_bucket("PutBucketPolicy"), Head),
        (&Method::PUT, "/ownership") => (WantedAction::on_bucket("PutBucketOwnershipControls"), Head),
        (&Method::PUT, "/configurations/{kind}") => {
            let Some(kind) = KINDS.into_iter().find(|kind| kind.name == parameter("kind")) else {
                return Ok(());
            };
            let depends_on = if kind.name == BUCKET_TAGS.name { Body } else { Head };
            (WantedAction::on_bucket(kind.put_action), depends_on)
        }
        (&Method::PUT, "/tags/{*key}") => (WantedAction::on_object("PutObjectTagging", key), Body),
        (&Method::POST, "/delete" | "/move") => (WantedAction::delete(""), Body),
        (&Method::POST, "/expirations") => (WantedAction::list("", "", 1_000), Head),
        (&Method::POST, "/objects") => (WantedAction::put_with("", &head.headers), Body),
        (&Method::POST, "/uploads/{*key}") => (WantedAction::put_with(key, &head.headers), Body),
        _ => return Ok(()),
    };
    Ok(access::admit(backend, caller, bucket, wanted, depends_on).await?)
}
