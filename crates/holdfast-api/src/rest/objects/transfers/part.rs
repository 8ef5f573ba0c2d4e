//! Reads or receives one part of an object, authorized by a grant.
//!
//! A node that does not store the part reads it from other nodes, so a client can ask any node. A
//! part that is sent needs a checksum, and is added to its upload before the response.

use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use holdfast_client::types::status::{ProblemJson, Success};
use holdfast_client::types::transfers::PartTaken;
use holdfast_objects::access::{self, Caller, OpenBucket, WantedAction};
use holdfast_objects::operations::ObjectRef;
use holdfast_s3::model::multipart::UploadName;
use http::header::{self, HeaderMap, HeaderValue};
use http::{Request, StatusCode};
use utoipa::IntoParams;

use super::denied;
use super::grant::{Grant, GrantedOperation};
use crate::json::{NodeNames, SortedJson};
use crate::problem::{ApiResult, Problem};
use crate::rest::objects::object::cut;
use crate::rest::objects::put::incoming;
use crate::rest::problem_responses::{
    AnyConflict, BadRequest, BodyFaults, NoSuchPart, NotGranted, ReadFaults, WriteFaults,
};
use crate::rest::{App, By, RestState};

type Granted = axum::Extension<Grant>;

/// Headers for sending a part. Declared here for the OpenAPI document; the handler reads them
/// itself.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
#[expect(dead_code, reason = "only declares headers; handlers read them from the request")]
pub(in crate::rest) struct PartHeaders {
    /// Checksum of the part. This or another `x-amz-checksum-*` is required
    #[param(rename = "x-amz-checksum-crc64nvme", nullable = false)]
    crc64nvme: Option<String>,
    /// MD5 of the part, which is verified if present
    #[param(rename = "Content-MD5", nullable = false)]
    content_md5: Option<String>,
}

async fn bucket_of(app: &RestState, caller: &Caller, grant: &Grant) -> ApiResult<OpenBucket> {
    let name = match grant.may {
        GrantedOperation::Read {
            version,
            is_named: true,
            ..
        } => {
            let name = app.backend.version_name(&grant.bucket, &grant.key, version).await?;
            Some(name.ok_or_else(|| Problem::no_such_object(&grant.key))?)
        }
        _ => None,
    };
    let (wanted, sibling) = match grant.may {
        GrantedOperation::Read { dot, .. } => (WantedAction::get(&grant.key).at(name.as_ref()), Some(dot)),
        GrantedOperation::Write { upload, .. } => (WantedAction::put_part(&grant.key, upload), None),
    };
    let opened = access::open_object(&app.backend, caller, &grant.bucket, wanted).await?;
    let bucket = opened.judge(sibling).await?;
    if bucket.settings.id != grant.bucket_id {
        return Err(Problem::no_such_bucket(&grant.bucket));
    }
    if let GrantedOperation::Write { upload, .. } = grant.may {
        let object = ObjectRef::new(&app.backend, &bucket, &grant.key);
        object.require_own_upload(caller, wanted, upload).await?;
    }
    Ok(bucket)
}

/// Read a part
///
/// Needs a grant and no other credentials. A node that does not store the part reads it from those
/// that do.
#[utoipa::path(
    get, path = "/v1/transfers/part", operation_id = "read_part", tag = "transfers", security(("grant" = [])),
    params(("Range" = Option<String>, Header, nullable = false, description = "A single range of bytes in the part. Anything else is ignored", example = "bytes=0-4194303")),
    responses(
        (status = 200, description = "The part", content(("application/octet-stream")), headers(("Content-Length" = u64))),
        (status = 206, description = "The requested range", content(("application/octet-stream")),
            headers(("Content-Range" = String), ("Content-Length" = u64))),
        (status = 416, description = "The range is outside the part", body = ProblemJson),
        BadRequest, NotGranted, NoSuchPart, ReadFaults,
    )
)]
pub(in crate::rest) async fn read(
    State(app): App,
    caller: By,
    axum::Extension(grant): Granted,
    headers: HeaderMap,
) -> ApiResult<Response> {
    let bucket = bucket_of(&app, &caller, &grant).await?;
    let GrantedOperation::Read { version, part, .. } = grant.may else {
        return Err(denied("the grant permits sending a part, not reading one"));
    };
    let mut response_headers = HeaderMap::with_capacity(4);
    let kind = HeaderValue::from_static("application/octet-stream");
    response_headers.insert(header::CONTENT_TYPE, kind);
    // A range with `If-Range` is ignored, because a part has neither an ETag nor a date that could match.
    let range = holdfast_s3::encoding::headers::value(&headers, header::RANGE)
        .filter(|_| !headers.contains_key(header::IF_RANGE));
    let (status, range) = cut(range.as_deref(), &mut response_headers, part.size)?;
    let object = ObjectRef::new(&app.backend, &bucket, &grant.key)
        .at(Some(version))
        .with_caller(&caller);
    let body = object.read_part(part, range).await?;
    Ok((status, response_headers, Body::new(body)).into_response())
}

/// Send a part
///
/// Needs a grant and no other credentials. `Content-Length` and a checksum are required, and the
/// grant limits the size. The part is added to its upload before the response, so the upload can be
/// completed over REST or S3.
#[utoipa::path(
    put, path = "/v1/transfers/part", operation_id = "write_part", tag = "transfers", security(("grant" = [])),
    params(PartHeaders),
    request_body(description = "The part", content(("*/*"))),
    responses(
        (status = 200, description = "Stored", body = PartTaken),
        (status = 411, description = "Content-Length is missing", body = ProblemJson),
        BodyFaults, NotGranted, NoSuchPart, AnyConflict, WriteFaults,
    )
)]
pub(in crate::rest) async fn write(
    State(app): App,
    caller: By,
    axum::Extension(grant): Granted,
    request: Request<Body>,
) -> ApiResult<SortedJson<PartTaken>> {
    let bucket = bucket_of(&app, &caller, &grant).await?;
    let GrantedOperation::Write {
        upload,
        number,
        receiver,
        bytes_max,
    } = grant.may
    else {
        return Err(denied("the grant permits reading a part, not sending one"));
    };
    let (head, body) = request.into_parts();
    let mut body = incoming(&head.headers, body)?;
    let length = body.length.ok_or_else(no_length)?;
    if length > bytes_max {
        return Err(denied("the part is larger than the grant permits"));
    }
    let Some(checksum) = body.declared.checksum.clone() else {
        return Err(Problem::bad_request(
            "the part has no checksum",
            "send x-amz-checksum-crc64nvme or another S3 checksum",
        ));
    };
    let me = app.backend.server.view().node;
    let is_chosen = receiver == me;
    body.prefer_local = is_chosen;
    let upload = UploadName {
        id: upload.0,
        checksum: None,
    };
    let object = ObjectRef::new(&app.backend, &bucket, &grant.key).with_caller(&caller);
    let etag = object.put_part(upload, number, body).await?.etag;
    Ok(SortedJson(PartTaken {
        status: Success::Success,
        part: number,
        bytes: length,
        etag,
        checksum,
        node: NodeNames::of(&app.backend).node(me),
        chosen: is_chosen,
    }))
}

fn no_length() -> Problem {
    Problem::new(
        StatusCode::LENGTH_REQUIRED,
        "no_length",
        "Content-Length is missing",
        "send the length of the part",
    )
}
