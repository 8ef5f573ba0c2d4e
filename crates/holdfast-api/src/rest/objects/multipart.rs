//! Multipart uploads. They are the same uploads as in S3, so a client can use both APIs for one
//! upload.
//!
//! The key ends the path, so parts are named in the query:
//!
//! - `POST /v1/buckets/{bucket}/uploads/{key}` creates an upload
//! - `PUT …?upload=ID&part=N` sends a part
//! - `GET …?upload=ID` lists the parts
//! - `POST …?upload=ID` completes the upload
//! - `DELETE …?upload=ID` aborts it

use axum::body::Body;
use axum::extract::State;
use axum::response::IntoResponse;
use holdfast_client::types::status::Success;
use holdfast_client::types::words::one_of;
use holdfast_core::types::ids::UploadId;
use holdfast_core::wire::request::{UploadPart, UploadState};
use holdfast_objects::access::{self, Caller, WantedAction};
use holdfast_objects::error::OperationError;
use holdfast_objects::operations::ObjectRef;
use holdfast_s3::limits::{PART_BYTES_MIN, PART_NUMBER_MAX};
use holdfast_s3::model::multipart::{CompletedPart, UploadName};
use holdfast_s3::model::object_headers;
use holdfast_s3::model::write_conditions::WriteConditions;
use http::header::HeaderMap;
use http::{Request, StatusCode};
use serde::{Deserialize, Serialize};
use utoipa::openapi::schema::Object;
use utoipa::{IntoParams, ToSchema};

use super::object::written;
use super::object_json::WriteAnswer;
use super::put::{ConditionHeaders, Target, incoming};
use crate::console::with_guessed_type;
use crate::http::document;
use crate::json::SortedJson;
use crate::problem::{ApiResult, Problem};
use crate::rest::problem_responses::{
    AnyConflict, BadRequest, BodyFaults, ConditionFaults, NoSuchUpload, ReadFaults, WriteFaults,
};
use crate::rest::query::Query;
use crate::rest::{App, By, RestState};
use crate::validation::object::{is_harmless, misplaced, refuse_unkept};

/// Selects an upload.
#[derive(Deserialize, Default, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct UploadQuery {
    /// Id of the upload
    #[param(
        required,
        nullable = false,
        pattern = "^[0-9a-fA-F]{32}",
        example = "00000195a3f0c1d2e4b5968700000001"
    )]
    upload: Option<String>,
}

/// Selects an upload, if there is one yet.
#[derive(Deserialize, Default, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct BeginOrCompleteQuery {
    /// Id of the upload to complete. Without it, a new upload is created
    #[param(nullable = false, pattern = "^[0-9a-fA-F]{32}")]
    upload: Option<String>,
}

/// Selects a part of an upload.
#[derive(Deserialize, Default, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct PartQuery {
    /// Id of the upload
    #[param(
        required,
        nullable = false,
        pattern = "^[0-9a-fA-F]{32}",
        example = "00000195a3f0c1d2e4b5968700000001"
    )]
    upload: Option<String>,
    /// Number of the part. Parts are joined in this order
    #[param(required, nullable = false, minimum = 1, maximum = 10000, example = 1)]
    part: Option<u16>,
}

/// Headers for sending a part. Declared here for the OpenAPI document; the handler reads them
/// itself.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
#[expect(dead_code, reason = "only declares headers; handlers read them from the request")]
pub(crate) struct PartHeaders {
    /// Verified if present. So is one `x-amz-checksum-*`, as for a write
    #[param(rename = "Content-MD5", nullable = false)]
    content_md5: Option<String>,
}

/// The parts to join. Default: all uploaded parts
#[derive(Deserialize, Default, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Chosen {
    #[serde(default)]
    parts: Vec<ChosenPart>,
}

/// A part, as in the response to its upload
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ChosenPart {
    #[schema(maximum = 65535, example = 1)]
    number: u16,
    etag: String,
}

/// A new upload
#[derive(Serialize, ToSchema)]
pub(crate) struct UploadBegun {
    status: Success,
    #[schema(example = "photos")]
    bucket: String,
    #[schema(example = "cat.jpg")]
    key: String,
    /// Id of the upload
    upload: String,
    /// Minimum size of each part except the last
    part_bytes_min: u64,
    /// Highest part number
    parts_max: u16,
}

/// An uploaded part
#[derive(Serialize, ToSchema)]
pub(crate) struct PartSent {
    status: Success,
    number: u16,
    etag: String,
    /// Size of the part
    size: u64,
}

/// An uploaded part
#[derive(Serialize, ToSchema)]
struct PartHeld {
    number: u16,
    etag: String,
    /// Size of the part
    size: u64,
}

/// An upload and its parts
#[derive(Serialize, ToSchema)]
#[schema(as = Upload)]
pub(crate) struct UploadStatus {
    status: Success,
    #[schema(example = "photos")]
    bucket: String,
    #[schema(example = "cat.jpg")]
    key: String,
    /// Id of the upload
    upload: String,
    #[schema(schema_with = states)]
    state: &'static str,
    parts: Vec<PartHeld>,
}

/// An aborted upload
#[derive(Serialize, ToSchema)]
pub(crate) struct UploadGivenUp {
    status: Success,
    /// Id of the upload
    upload: String,
    #[schema(schema_with = aborted)]
    state: &'static str,
}

/// The new upload, or the write that completed one
#[derive(Serialize, ToSchema)]
#[serde(untagged)]
#[expect(
    dead_code,
    reason = "only its schema is used; responses are built from the two types"
)]
pub(crate) enum BegunOrWritten {
    BeginOrCompleteQuery(UploadBegun),
    Written(Box<WriteAnswer>),
}

const fn state_name(state: UploadState) -> &'static str {
    match state {
        UploadState::Open => "open",
        UploadState::Completed => "completed",
        UploadState::Aborted => "aborted",
    }
}

fn states() -> Object {
    use UploadState::{Aborted, Completed, Open};
    one_of([Open, Completed, Aborted].map(state_name))
}

fn aborted() -> Object {
    one_of([state_name(UploadState::Aborted)])
}

/// Parses an upload id. S3 ids have the checksum algorithm appended.
pub(crate) fn upload_id(text: &str) -> Option<UploadId> {
    let hex = text
        .get(..32)
        .filter(|hex| hex.bytes().all(|byte| byte.is_ascii_hexdigit()))?;
    let rest = &text[32..];
    let id = u128::from_str_radix(hex, 16).ok()?;
    (rest.is_empty() || rest.starts_with('-')).then_some(UploadId(id))
}

fn wanted(upload: Option<&str>) -> ApiResult<UploadId> {
    Ok(upload.and_then(upload_id).ok_or(OperationError::NoSuchUpload)?)
}

/// Create or complete an upload
///
/// Without `upload`, creates a multipart upload. The headers of this request are stored with the
/// object. With `upload`, joins the named parts, or all parts, to the object. S3 sees the same
/// uploads. Conditions belong to the completion. If they fail, the upload stays open.
#[utoipa::path(
    post, path = "/v1/buckets/{bucket}/uploads/{*key}", operation_id = "begin_or_complete_upload", tag = "objects",
    params(
        Target, BeginOrCompleteQuery, ConditionHeaders,
        ("Cache-Control" = Option<String>, Header, nullable = false, description = "For a new upload: stored with the object, like all headers that a write stores"),
    ),
    request_body(content = Option<Chosen>, description = "To complete an upload: the parts to join. To create one: nothing"),
    responses(
        (status = 201, description = "The upload was created or completed", body = BegunOrWritten,
            headers(("Holdfast-Context" = String, description = "If completed: causal context for the next write"))),
        BodyFaults, ConditionFaults, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn begin_or_complete(
    State(app): App,
    axum::Extension(caller): By,
    target: Target,
    Query(begun): Query<BeginOrCompleteQuery>,
    request: Request<Body>,
) -> ApiResult {
    let (head, body) = request.into_parts();
    let chosen: Chosen = document(body).await?;
    let conditions = WriteConditions::from_headers(&head.headers)?;
    if let Some(upload) = begun.upload.as_deref() {
        caller.source.audit_as("CompleteMultipartUpload");
        refuse_unkept(&head.headers, |name| {
            matches!(name, "if-match" | "if-none-match" | "content-md5") || is_harmless(&head.method, name)
        })?;
        return complete(&app, &caller, target, wanted(Some(upload))?, chosen, conditions).await;
    }
    if !conditions.is_empty() {
        return Err(misplaced("a condition before the completion"));
    }
    if !chosen.parts.is_empty() {
        return Err(Problem::bad_request(
            "a new upload has no parts",
            "name the upload to complete with ?upload=, or send no body",
        ));
    }
    let mut headers = object_headers::from_request(&with_guessed_type(&head.headers, &target.key))?;
    let wanted = WantedAction::begin_upload(&target.key, &head.headers);
    let bucket = access::open_bucket(&app.backend, &caller, &target.bucket, wanted).await?;
    let object = ObjectRef::new(&app.backend, &bucket, &target.key);
    object.add_acl(&caller, wanted, &mut headers).await?;
    let id = object
        .create_upload(caller.initiator().to_owned(), headers, None)
        .await?;
    let response = SortedJson(UploadBegun {
        status: Success::Success,
        bucket: bucket.name.clone(),
        key: target.key,
        upload: id.to_string(),
        part_bytes_min: PART_BYTES_MIN,
        parts_max: PART_NUMBER_MAX,
    });
    Ok((StatusCode::CREATED, response).into_response())
}

/// Send a part
///
/// Parts can be sent in any order. Sending a number again replaces the part.
#[utoipa::path(
    put, path = "/v1/buckets/{bucket}/uploads/{*key}", operation_id = "put_part", tag = "objects",
    params(Target, PartQuery, PartHeaders),
    request_body(description = "The part: at most 5 GiB, and at least 5 MiB except for the last", content(("*/*"))),
    responses(
        (status = 200, description = "Stored", body = PartSent),
        BodyFaults, NoSuchUpload, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn put_part(
    State(app): App,
    caller: By,
    Target { bucket, key }: Target,
    Query(which): Query<PartQuery>,
    headers: HeaderMap,
    body: Body,
) -> ApiResult<SortedJson<PartSent>> {
    let upload = wanted(which.upload.as_deref())?;
    let number = which.part.filter(|number| (1..=PART_NUMBER_MAX).contains(number));
    let number = number
        .ok_or_else(|| Problem::bad_request("part must be a number from 1 to 10000", "use for example &part=1"))?;
    let bucket = access::open_bucket(&app.backend, &caller, &bucket, WantedAction::put_part(&key, upload)).await?;
    let object = ObjectRef::new(&app.backend, &bucket, &key).with_caller(&caller);
    object
        .require_own_upload(&caller, WantedAction::put_part(&key, upload), upload)
        .await?;
    let named = which.upload.and_then(|text| UploadName::parse(&text).ok());
    let upload = UploadName {
        id: upload.0,
        checksum: named.and_then(|named| named.checksum),
    };
    let put = async { object.put_part(upload, number, incoming(&headers, body)?).await };
    let UploadPart { etag, size, .. } = put.await.map_err(|mut problem| {
        // Clients of this route expect `bad_request`, not `bad_digest`, for a wrong Content-MD5.
        if problem.error == "bad_digest" && headers.contains_key("content-md5") {
            problem.error = "bad_request";
        }
        problem
    })?;
    Ok(SortedJson(PartSent {
        status: Success::Success,
        number,
        etag,
        size,
    }))
}

/// Get an upload
///
/// Returns whether it is open, and its parts.
#[utoipa::path(
    get, path = "/v1/buckets/{bucket}/uploads/{*key}", operation_id = "upload_info", tag = "objects",
    params(Target, UploadQuery),
    responses((status = 200, description = "The upload and its parts", body = UploadStatus), BadRequest, NoSuchUpload, ReadFaults)
)]
pub(crate) async fn read(
    State(app): App,
    caller: By,
    target: Target,
    Query(which): Query<UploadQuery>,
) -> ApiResult<SortedJson<UploadStatus>> {
    let action = WantedAction::on_object("ListMultipartUploadParts", &target.key);
    let bucket = access::open_bucket(&app.backend, &caller, &target.bucket, action).await?;
    let (object, id) = (
        ObjectRef::new(&app.backend, &bucket, &target.key),
        wanted(which.upload.as_deref())?,
    );
    object.require_own_upload(&caller, action, id).await?;
    let (info, parts) = object.read_upload(id).await?;
    let parts = parts.into_iter().map(|part| PartHeld {
        number: part.number,
        etag: part.etag,
        size: part.size,
    });
    Ok(SortedJson(UploadStatus {
        status: Success::Success,
        bucket: bucket.name.clone(),
        key: target.key,
        upload: id.to_string(),
        state: state_name(info.state),
        parts: parts.collect(),
    }))
}

/// Abort an upload
///
/// Deletes its parts.
#[utoipa::path(
    delete, path = "/v1/buckets/{bucket}/uploads/{*key}", operation_id = "give_up_upload", tag = "objects",
    params(Target, UploadQuery),
    responses((status = 200, description = "Aborted", body = UploadGivenUp), BadRequest, NoSuchUpload, AnyConflict, WriteFaults)
)]
pub(crate) async fn give_up(
    State(app): App,
    caller: By,
    target: Target,
    Query(which): Query<UploadQuery>,
) -> ApiResult<SortedJson<UploadGivenUp>> {
    let action = WantedAction::on_object("AbortMultipartUpload", &target.key);
    let bucket = access::open_bucket(&app.backend, &caller, &target.bucket, action).await?;
    let (object, id) = (
        ObjectRef::new(&app.backend, &bucket, &target.key),
        wanted(which.upload.as_deref())?,
    );
    object.require_own_upload(&caller, action, id).await?;
    object.abort_upload(id).await?;
    Ok(SortedJson(UploadGivenUp {
        status: Success::Success,
        upload: id.to_string(),
        state: state_name(UploadState::Aborted),
    }))
}

async fn complete(
    app: &RestState,
    caller: &Caller,
    target: Target,
    id: UploadId,
    mut chosen: Chosen,
    conditions: WriteConditions,
) -> ApiResult {
    let action = WantedAction::complete_upload(&target.key, id).with_conditions(&conditions);
    let bucket = access::open_bucket(&app.backend, caller, &target.bucket, action).await?;
    let object = ObjectRef::new(&app.backend, &bucket, &target.key).with_caller(caller);
    object.require_own_upload(caller, action, id).await?;
    chosen.parts.sort_by_key(|part| part.number);
    let part = |ChosenPart { number, etag }| CompletedPart {
        number,
        etag,
        checksums: Vec::new(),
    };
    let parts: Vec<_> = chosen.parts.into_iter().map(part).collect();
    let outcome = object.join_parts(id, &parts, object.condition(conditions)).await?;
    Ok(written(StatusCode::CREATED, object, &outcome))
}

#[cfg(test)]
mod tests {
    use holdfast_core::types::ids::UploadId;

    use super::upload_id;

    #[test]
    fn ids_of_uploads_are_read_alone_and_with_a_checksum_behind_them() {
        let hex = "0000000000000000000000000000002a";
        for text in [hex.to_owned(), format!("{hex}-CRC32"), hex.to_uppercase()] {
            assert_eq!(upload_id(&text), Some(UploadId(42)), "{text}");
        }
        for text in [
            "",
            "2a",
            &hex[1..],
            &format!("{hex}0"),
            &hex.replacen('0', "+", 1),
            &hex.replacen("00", "é", 1),
        ] {
            assert_eq!(upload_id(text), None, "{text}");
        }
    }
}
