//! Reads and deletes an object.
//!
//! If a bucket keeps siblings and a key has several, a read returns 300 and lists them; each can be read by
//! its dot. Any other read returns the newest sibling, with the number of siblings in a header. The causal
//! context always covers all siblings (rule D8), so a write with it resolves the conflict.

use std::ops::Range;

use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use holdfast_client::types::objects::KeyInfo;
use holdfast_client::types::status::ProblemJson;
use holdfast_core::wire::request::PutOutcome;
use holdfast_objects::access::{self, Caller, WantedAction};
use holdfast_objects::error::OperationError;
use holdfast_objects::operations::{ChosenSibling, FoundObject, ObjectRef};
use holdfast_s3::encoding::headers;
use holdfast_s3::encoding::time::http_date;
use holdfast_s3::model::checksum::Checksum;
use holdfast_s3::model::object_headers;
use holdfast_s3::model::preconditions::{PreconditionResult, Preconditions, range_applies};
use holdfast_s3::model::range::ByteRange;
use http::StatusCode;
use http::header::{self, HeaderMap, HeaderValue};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::object_json::{WriteAnswer, key_info, write_result};
use super::put::{Target, WriteQuery};
use super::version_query::{BypassQuery, VersionQuery};
use crate::json::{SortedJson, dot_text};
use crate::problem::{ApiResult, Problem};
use crate::rest::problem_responses::{AnyConflict, BadRequest, ConditionFaults, NoSuchObject, ReadFaults, WriteFaults};
use crate::rest::query::Query;
use crate::rest::{App, By, CONTEXT, DOT, SIBLINGS, VERSION_ID};
use crate::validation::object::sibling_of;

/// Query parameters of a read.
#[derive(Deserialize, Default, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct ReadOptions {
    /// Number of replicas to ask instead of the bucket's `r`
    #[param(maximum = 255)]
    pub(crate) r: Option<u8>,
    /// Return the metadata instead of the body. The value is ignored
    #[param(allow_reserved)]
    meta: Option<String>,
    /// Read the version with this dot, one of those that a 300 response lists
    #[param(pattern = "^([0-9a-f]{1,16}|round)-[0-9a-f]{1,16}-[0-9a-f]{1,16}$")]
    sibling: Option<String>,
}

/// Headers of a read. Declared here for the OpenAPI document; the handlers read them themselves.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
#[expect(dead_code, reason = "only declares headers; handlers read them from the request")]
pub(crate) struct ReadHeaders {
    /// A single range of bytes. Anything else is ignored
    #[param(rename = "Range", nullable = false, example = "bytes=0-99")]
    range: Option<String>,
    /// Return the range only if the object has this ETag or date, else all of the object
    #[param(rename = "If-Range", nullable = false)]
    if_range: Option<String>,
    /// Return the object only if its ETag is listed, else 412
    #[param(rename = "If-Match", nullable = false)]
    if_match: Option<String>,
    /// Return the object only if its ETag is not listed, else 304
    #[param(rename = "If-None-Match", nullable = false)]
    if_none_match: Option<String>,
    /// Return the object only if it changed after this date, else 304
    #[param(rename = "If-Modified-Since", nullable = false)]
    if_modified_since: Option<String>,
    /// Return the object only if it did not change after this date, else 412
    #[param(rename = "If-Unmodified-Since", nullable = false)]
    if_unmodified_since: Option<String>,
}

/// Metadata of a key with concurrent versions, and how to resolve the conflict
#[derive(Serialize, ToSchema)]
pub(crate) struct Siblings {
    #[serde(flatten)]
    known: KeyInfo,
    #[schema(example = "siblings")]
    error: &'static str,
    message: &'static str,
    what_to_do: &'static str,
}

/// Read an object
///
/// Returns the body and the stored headers. A bucket with versions names the version in
/// `Holdfast-Version-Id`. If the bucket keeps siblings and the key has several,
/// the response is 300 and lists them; read each by its dot. `?meta` returns the metadata instead.
/// A 404 also has the key's causal context in its header.
#[utoipa::path(
    get, path = "/v1/buckets/{bucket}/objects/{*key}", operation_id = "read_object", tag = "objects",
    params(Target, ReadOptions, VersionQuery, ReadHeaders),
    responses(
        (status = 200, description = "The body. With `?meta`: the same as the path `meta` (`Known`)",
            content(("*/*")),
            headers(
                ("Holdfast-Context" = String, description = "Causal context for the next write"),
                ("Holdfast-Siblings" = u32, description = "Number of concurrent versions"),
                ("Holdfast-Dot" = String, description = "Dot of the version"),
                ("ETag" = String), ("Last-Modified" = String), ("Content-Length" = u64), ("Accept-Ranges" = String),
            )),
        (status = 206, description = "The requested range", content(("*/*")),
            headers(("Content-Range" = String), ("Holdfast-Context" = String), ("Holdfast-Siblings" = u32), ("Holdfast-Dot" = String))),
        (status = 300, description = "The key has several concurrent versions, and the bucket keeps siblings", body = Siblings,
            headers(("Holdfast-Context" = String), ("Holdfast-Siblings" = u32))),
        (status = 304, description = "Not modified", headers(("ETag" = String), ("Holdfast-Context" = String))),
        (status = 412, description = "A precondition failed", body = ProblemJson),
        (status = 416, description = "The range is outside the object", body = ProblemJson),
        BadRequest, NoSuchObject, ReadFaults,
    )
)]
pub(crate) async fn read(
    app: App,
    caller: By,
    target: Target,
    options: Query<ReadOptions>,
    version: Query<VersionQuery>,
    headers: HeaderMap,
) -> ApiResult {
    look(app, caller, target, options, version, headers, true).await
}

/// Get the headers of an object
///
/// Like reading the object, without its body.
#[utoipa::path(
    head, path = "/v1/buckets/{bucket}/objects/{*key}", operation_id = "look_at_object", tag = "objects",
    params(Target, ReadOptions, VersionQuery, ReadHeaders),
    responses(
        (status = 200, description = "The object exists"),
        (status = 206, description = "The requested range exists"),
        (status = 300, description = "The key has several concurrent versions, and the bucket keeps siblings"),
        (status = 304, description = "Not modified"),
        (status = 400, description = "The request is invalid"),
        (status = 401, description = "The request has no credentials"),
        (status = 403, description = "The token, key or signature is invalid"),
        (status = 404, description = "The object does not exist"),
        (status = 412, description = "A precondition failed"),
        (status = 416, description = "The range is outside the object"),
        (status = 431, description = "The headers are too large"),
        (status = 500, description = "All replicas that can be reached are damaged"),
        (status = 501, description = "A header asks for something that is not implemented"),
        (status = 503, description = "Too few replicas can be reached, or the node is overloaded"),
    )
)]
pub(crate) async fn head(
    app: App,
    caller: By,
    target: Target,
    options: Query<ReadOptions>,
    version: Query<VersionQuery>,
    headers: HeaderMap,
) -> ApiResult {
    look(app, caller, target, options, version, headers, false).await
}

async fn look(
    State(app): App,
    caller: By,
    Target { bucket, key }: Target,
    Query(options): Query<ReadOptions>,
    Query(version): Query<VersionQuery>,
    headers: HeaderMap,
    with_body: bool,
) -> ApiResult {
    let version = version.id()?;
    let opened = access::open_object(
        &app.backend,
        &caller,
        &bucket,
        WantedAction::get(&key).at(version.as_ref()),
    )
    .await?;
    let object = ObjectRef::of(&opened).with_caller(&caller);
    let sibling = sibling_of(options.sibling.as_deref())?;
    let with_body = with_body && options.meta.is_none();
    let (got, chosen) = object.get_sibling(sibling, options.r, with_body).await?;
    let token = object.token(got.record.context());
    let response = match chosen {
        _ if options.meta.is_some() => SortedJson(key_info(object, &got, &token)).into_response(),
        ChosenSibling::Found(found) => respond(object, &found, &headers, with_body).await?,
        ChosenSibling::Siblings => {
            let count = [(SIBLINGS, got.record.sibling_count())];
            let choices = SortedJson(choices(key_info(object, &got, &token)));
            (StatusCode::MULTIPLE_CHOICES, count, choices).into_response()
        }
        // The 404 carries the context, so that a put with it is not concurrent with the key's deletion.
        ChosenSibling::Missing => Problem::from(object.absence(&got.record)).into_response(),
    };
    Ok(with_context(response, &token))
}

async fn respond(object: ObjectRef<'_>, found: &FoundObject, request: &HeaderMap, with_body: bool) -> ApiResult {
    let content = &found.sibling.content;
    let mut response = headers_of(found);
    if let Some(version) = object.shown_name(found.version_name()) {
        response.insert(VERSION_ID, ascii(&version.to_string()));
    }
    let preconditions = found.without_wrong_date(Preconditions::from_headers(request));
    match preconditions.evaluate(&content.etag, found.modified_ms()) {
        PreconditionResult::Proceed => {}
        PreconditionResult::NotModified => return Ok((StatusCode::NOT_MODIFIED, response).into_response()),
        PreconditionResult::Failed => return Err(OperationError::PreconditionFailed.into()),
    }
    let if_range = headers::value(request, header::IF_RANGE);
    let applies = range_applies(if_range.as_deref(), &content.etag, found.modified_ms());
    let range = headers::value(request, header::RANGE).filter(|_| applies);
    let (status, range) = cut(range.as_deref(), &mut response, content.size)?;
    if !with_body {
        return Ok((status, response).into_response());
    }
    Ok((status, response, Body::new(object.read(found, range).await?)).into_response())
}

/// The bytes to return, and the response's status and headers. Anything but a single range of bytes
/// is ignored, as RFC 9110 allows.
pub(crate) fn cut(
    range: Option<&str>,
    response_headers: &mut HeaderMap,
    size: u64,
) -> ApiResult<(StatusCode, Range<u64>)> {
    let within = |range: ByteRange| range.within(size).ok_or_else(|| Problem::range_not_satisfiable(size));
    let requested = range.and_then(ByteRange::parse).map(within).transpose()?;
    let (status, range) = match requested.filter(|range| !range.is_empty()) {
        None => (StatusCode::OK, 0..size),
        Some(range) => {
            let content_range = format!("bytes {}-{}/{size}", range.start, range.end - 1);
            response_headers.insert(header::CONTENT_RANGE, ascii(&content_range));
            (StatusCode::PARTIAL_CONTENT, range)
        }
    };
    response_headers.insert(header::CONTENT_LENGTH, HeaderValue::from(range.end - range.start));
    Ok((status, range))
}

fn headers_of(found: &FoundObject) -> HeaderMap {
    let chosen = &found.sibling;
    let mut headers = HeaderMap::with_capacity(16);
    object_headers::write_response(&chosen.content.headers, &mut headers);
    headers.insert(header::ETAG, ascii(&format!("\"{}\"", chosen.content.etag)));
    headers.insert(header::LAST_MODIFIED, ascii(&http_date(found.modified_ms())));
    headers.insert(header::ACCEPT_RANGES, HeaderValue::from_static("bytes"));
    headers.insert(SIBLINGS, HeaderValue::from(found.sibling_count));
    headers.insert(DOT, ascii(&dot_text(chosen.dot)));
    if let Some(Checksum { algorithm, value }) = Checksum::stored(&chosen.content.headers) {
        headers.insert(algorithm.header(), ascii(&value));
    }
    headers
}

fn choices(known: KeyInfo) -> Siblings {
    Siblings {
        known,
        error: "siblings",
        message: "the key has concurrent versions; read each with ?sibling=<dot>",
        what_to_do: "then write the resolved value with the header Holdfast-Context",
    }
}

/// Adds the causal context to a response.
pub(crate) fn with_context(response: impl IntoResponse, token: &str) -> Response {
    let mut response = response.into_response();
    response.headers_mut().insert(CONTEXT, ascii(token));
    response
}

/// Delete an object
///
/// With a causal context it deletes exactly the concurrent versions that the context covers. A bucket
/// with versioning keeps the object behind a delete marker. With `version_id`, that version or marker
/// is removed for good; this is 403 `locked` if a lock protects it.
#[utoipa::path(
    delete, path = "/v1/buckets/{bucket}/objects/{*key}", operation_id = "delete_object", tag = "objects",
    params(
        Target, WriteQuery, VersionQuery, BypassQuery,
        ("Holdfast-Context" = Option<String>, Header, nullable = false, description = "Causal context of the versions to delete. Default: all that the cluster finds"),
        ("Holdfast-Request-Id" = Option<String>, Header, nullable = false, description = "Identifies the deletion. Send the same id when you retry"),
        ("If-Match" = Option<String>, Header, nullable = false, description = "Delete only if the object has one of these ETags, or any for `*`"),
        ("x-amz-if-match-size" = Option<String>, Header, nullable = false, description = "Delete only if the object has this many bytes"),
        ("x-amz-if-match-last-modified-time" = Option<String>, Header, nullable = false, description = "Delete only if this date is the object's `Last-Modified`"),
    ),
    responses(
        (status = 200, description = "Deleted. Without a condition, also returned if the object did not exist", body = WriteAnswer,
            headers(("Holdfast-Context" = String, description = "Causal context for the next write"))),
        BadRequest, ConditionFaults, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn delete(
    State(app): App,
    axum::Extension(caller): axum::Extension<Caller>,
    Target { bucket, key }: Target,
    Query(options): Query<WriteQuery>,
    Query(version): Query<VersionQuery>,
    Query(bypass): Query<BypassQuery>,
    headers: HeaderMap,
) -> ApiResult {
    let version = version.id()?;
    let wanted = WantedAction {
        headers: Some(&headers),
        ..WantedAction::delete(&key).at(version.as_ref())
    };
    let bucket = access::open_bucket(&app.backend, &caller, &bucket, wanted).await?;
    let object = ObjectRef::new(&app.backend, &bucket, &key)
        .named(wanted.version)
        .with_caller(&caller);
    let mut options = options.of(object, &caller, "delete", &headers).await?;
    options.asks_bypass = bypass.bypass_governance;
    Ok(written(StatusCode::OK, object, &object.delete(options).await?.outcome))
}

/// Builds the REST response to a write, with the causal context in a header.
pub(crate) fn written(status: StatusCode, object: ObjectRef<'_>, outcome: &PutOutcome) -> Response {
    let token = object.token(&outcome.context);
    with_context((status, SortedJson(write_result(object, outcome, &token))), &token)
}

/// A header value from text that this crate produced.
pub(crate) fn ascii(text: &str) -> HeaderValue {
    HeaderValue::from_str(text).unwrap_or_else(|_| HeaderValue::from_static(""))
}
