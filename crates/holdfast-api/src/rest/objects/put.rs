//! Puts an object from a raw body or a browser form.

use axum::body::Body;
use axum::extract::{FromRequest, FromRequestParts, Multipart, Path, State};
use bytes::Bytes;
use futures_core::Stream;
use futures_util::TryStreamExt;
use holdfast_objects::access::{self, Caller, WantedAction};
use holdfast_objects::backend::Backend;
use holdfast_objects::backend::records::WriteOptions;
use holdfast_objects::operations::ObjectRef;
use holdfast_objects::operations::ingest::IncomingBody;
use holdfast_s3::encoding::headers;
use holdfast_s3::model::object_headers;
use holdfast_s3::model::write_conditions::WriteConditions;
use http::header::{self, HeaderMap};
use http::request::Parts;
use http::{HeaderValue, Request, StatusCode};
use serde::Deserialize;
use utoipa::openapi::RefOr;
use utoipa::openapi::schema::{KnownFormat, ObjectBuilder, Schema, SchemaFormat, Type};
use utoipa::{IntoParams, PartialSchema, ToSchema};

use super::form_body::FormBody;
use super::object::written;
use super::object_json::WriteAnswer;
use crate::console::with_guessed_type;
use crate::http::RequestInfo;
use crate::problem::{ApiResult, Problem};
use crate::rest::buckets::InBucket;
use crate::rest::problem_responses::{AnyConflict, BodyFaults, ConditionFaults, WriteFaults};
use crate::rest::query::Query;
use crate::rest::{App, CONTEXT, REQUEST_ID};
use crate::validation::object::{context_of, declared_digests, refuse_unkept, validate_key};

/// Bucket and key from the path.
#[derive(IntoParams)]
#[into_params(parameter_in = Path)]
pub(crate) struct Target {
    /// Name of the bucket
    #[param(
        min_length = 3,
        max_length = 63,
        pattern = "^[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]$",
        example = "photos"
    )]
    pub(crate) bucket: String,
    /// The key: 1 to 1024 bytes of UTF-8, slashes allowed
    #[param(min_length = 1, max_length = 1024, example = "cat.jpg")]
    pub(crate) key: String,
}

impl<S: Send + Sync> FromRequestParts<S> for Target {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Problem> {
        let path = Path::<(String, String)>::from_request_parts(parts, state).await;
        let Path((bucket, key)) = path.map_err(|_| {
            Problem::bad_request(
                "the path is not UTF-8",
                "encode the key as UTF-8, then percent-encode it",
            )
        })?;
        validate_key(&key)?;
        Ok(Self { bucket, key })
    }
}

/// Query parameters of a write.
#[derive(Deserialize, Default, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct WriteQuery {
    /// Number of replicas that must sync the write, instead of the bucket's `w`
    #[param(maximum = 255)]
    pub(crate) w: Option<u8>,
    /// With `all`, the write waits for all replicas before it answers
    #[param(pattern = "^all$")]
    wait: Option<String>,
}

/// Headers of a write. Declared here for the OpenAPI document; the handlers read them themselves.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
#[expect(dead_code, reason = "only declares headers; handlers read them from the request")]
pub(crate) struct WriteHeaders {
    /// Causal context of the versions to replace. Default: all that the cluster finds
    #[param(rename = "Holdfast-Context", nullable = false)]
    context: Option<String>,
    /// Identifies the write. Send the same id when you retry
    #[param(rename = "Holdfast-Request-Id", nullable = false)]
    request_id: Option<String>,
    /// Verified if present. So is one of `x-amz-checksum-crc32`, `-crc32c`, `-crc64nvme`, `-sha1`,
    /// `-sha256`, `-sha512`, `-md5`, `-xxhash64`, `-xxhash3` and `-xxhash128`, which is also stored
    #[param(rename = "Content-MD5", nullable = false)]
    content_md5: Option<String>,
    /// Stored with the object. So are `Content-Disposition`, `Content-Encoding`,
    /// `Content-Language`, `Expires`, `x-amz-meta-*`, and an ACL in `x-amz-acl` or `x-amz-grant-*`
    #[param(rename = "Cache-Control", nullable = false)]
    cache_control: Option<String>,
}

/// Conditions of a write. Of several conditional writes that race, exactly one wins.
#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
#[expect(dead_code, reason = "only declares headers; handlers read them from the request")]
pub(crate) struct ConditionHeaders {
    /// Write only if the object has one of these ETags, or any for `*`. Else 412, or 404 without an object
    #[param(rename = "If-Match", nullable = false)]
    if_match: Option<String>,
    /// `*`: write only if there is no object. ETags: only if the object has none of them. Else 412
    #[param(rename = "If-None-Match", nullable = false)]
    if_none_match: Option<String>,
}

/// A form with one file. The name of its field is ignored. If the path has no key, the file name is
/// the key
pub(crate) struct Form;

impl PartialSchema for Form {
    fn schema() -> RefOr<Schema> {
        let file = ObjectBuilder::new()
            .schema_type(Type::String)
            .format(Some(SchemaFormat::KnownFormat(KnownFormat::Binary)));
        let form = ObjectBuilder::new()
            .description(Some(
                "A form with one file. If the path has no key, the file name is the key",
            ))
            .additional_properties(Some(Schema::from(file)))
            .min_properties(Some(1))
            .max_properties(Some(1));
        RefOr::T(form.into())
    }
}

impl ToSchema for Form {}

impl WriteQuery {
    /// The options of a write, from this query and the request's headers.
    pub(crate) async fn of(
        &self,
        object: ObjectRef<'_>,
        caller: &Caller,
        operation: &str,
        request: &HeaderMap,
    ) -> ApiResult<WriteOptions> {
        if self.wait.as_ref().is_some_and(|wait| wait != "all") {
            return Err(Problem::bad_request("wait must be `all`", "omit it or use wait=all"));
        }
        let lines: Vec<_> = request.get_all(REQUEST_ID).iter().map(HeaderValue::as_bytes).collect();
        let id = (!lines.is_empty()).then(|| lines.join(&b','));
        Ok(WriteOptions {
            context: context_of(object, headers::value(request, CONTEXT).as_deref()).await?,
            w: self.w,
            wait_all: self.wait.is_some(),
            // Parses every kind of condition, because `inputs.rs` has refused those that the route does not support.
            condition: object.condition(WriteConditions::of_deletion(request)?),
            ..object.write_options(caller.principal(), operation, id.as_deref())
        })
    }
}

/// Write an object
///
/// Creates or replaces it. The body is the object, or a form with one file. With a causal context,
/// only the versions that it covers are replaced. Others remain as siblings.
#[utoipa::path(
    put, path = "/v1/buckets/{bucket}/objects/{*key}", operation_id = "put_object", tag = "objects",
    params(Target, WriteQuery, WriteHeaders, ConditionHeaders),
    request_body(description = "The object, at most 5 GiB", content(("*/*"), (Form = "multipart/form-data"))),
    responses(
        (status = 201, description = "Written, and synced by as many replicas as the bucket or `w` requires", body = WriteAnswer,
            headers(("Holdfast-Context" = String, description = "Causal context for the next write"))),
        BodyFaults, ConditionFaults, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn put(
    State(app): App,
    axum::Extension(caller): axum::Extension<Caller>,
    Target { bucket, key }: Target,
    Query(options): Query<WriteQuery>,
    request: Request<Body>,
) -> ApiResult {
    let (head, body) = request.into_parts();
    let wanted = WantedAction::put_with(&key, &head.headers);
    let bucket = access::open_bucket(&app.backend, &caller, &bucket, wanted).await?;
    if is_form(&head.headers) {
        let request = Request::from_parts(head, body);
        return put_form(&app.backend, &bucket.name, Some(key), &caller, &options, request).await;
    }
    let object = ObjectRef::new(&app.backend, &bucket, &key).with_caller(&caller);
    let options = options.of(object, &caller, "put", &head.headers).await?;
    let mut kept = object_headers::from_request(&with_guessed_type(&head.headers, &key))?;
    object.add_acl(&caller, wanted, &mut kept).await?;
    let put = object.put(incoming(&head.headers, body)?, kept, options).await?;
    Ok(written(StatusCode::CREATED, object, &put.outcome))
}

/// Write an object
///
/// Creates or replaces it. The body is the object, or a form with one file. With a causal context,
/// only the versions that it covers are replaced. Others remain as siblings.
#[utoipa::path(
    post, path = "/v1/buckets/{bucket}/objects/{*key}", operation_id = "post_object", tag = "objects",
    params(Target, WriteQuery, WriteHeaders, ConditionHeaders),
    request_body(description = "The object, at most 5 GiB", content(("*/*"), (Form = "multipart/form-data"))),
    responses(
        (status = 201, description = "Written, and synced by as many replicas as the bucket or `w` requires", body = WriteAnswer,
            headers(("Holdfast-Context" = String, description = "Causal context for the next write"))),
        BodyFaults, ConditionFaults, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn post(
    app: App,
    caller: axum::Extension<Caller>,
    target: Target,
    options: Query<WriteQuery>,
    request: Request<Body>,
) -> ApiResult {
    put(app, caller, target, options, request).await
}

/// Write an object from a form
///
/// The form contains one file. Its file name is the key.
#[utoipa::path(
    post, path = "/v1/buckets/{bucket}/objects", operation_id = "post_form", tag = "objects",
    params(InBucket, WriteQuery, WriteHeaders, ConditionHeaders),
    request_body(content = Form, content_type = "multipart/form-data"),
    responses(
        (status = 201, description = "Written, and synced by as many replicas as the bucket or `w` requires", body = WriteAnswer,
            headers(("Holdfast-Context" = String, description = "Causal context for the next write"))),
        BodyFaults, ConditionFaults, AnyConflict, WriteFaults,
    )
)]
pub(crate) async fn post_form(
    State(app): App,
    axum::Extension(caller): axum::Extension<Caller>,
    Path(InBucket { bucket }): Path<InBucket>,
    Query(options): Query<WriteQuery>,
    request: Request<Body>,
) -> ApiResult {
    if !is_form(request.headers()) {
        return Err(Problem::bad_request(
            "a POST to a bucket must be multipart/form-data with a file",
            "send raw bodies with PUT /v1/buckets/{bucket}/objects/{key}",
        )
        .naming_route());
    }
    put_form(&app.backend, &bucket, None, &caller, &options, request).await
}

async fn put_form(
    backend: &Backend,
    bucket: &str,
    key: Option<String>,
    caller: &Caller,
    query: &WriteQuery,
    request: Request<Body>,
) -> ApiResult {
    let mut headers = request.headers().clone();
    let (head, body) = request.into_parts();
    let info = head.extensions.get::<RequestInfo>().cloned().unwrap_or_default();
    let body = FormBody::new(body);
    let request = Request::from_parts(head, Body::from_stream(body.clone()));
    let form = Multipart::from_request(request, &()).await;
    let mut form = form.map_err(|error| Problem::bad_request(error.to_string(), "send multipart/form-data"))?;
    let field = body.outside_file(form.next_field()).await?;
    let Some(field) = field else {
        return Err(Problem::bad_request("the form is empty", "send one file"));
    };
    let key = match key.or_else(|| field.file_name().map(str::to_owned)) {
        Some(key) => key,
        None => {
            return Err(Problem::bad_request(
                format!("the field {} is not a file", field.name().unwrap_or_default()),
                "send one file with a name and no other fields",
            ));
        }
    };
    info.set_target(bucket, &key);
    validate_key(&key)?;
    // A form is authorized only now, because its key may be the name of its file.
    let bucket = access::open_bucket(backend, caller, bucket, WantedAction::put_with(&key, &headers)).await?;
    refuse_unkept(field.headers(), |_| false)?;
    // Stores the file's content type, not that of the form.
    headers.remove(header::CONTENT_TYPE);
    if let Some(kind) = field.content_type().and_then(|kind| HeaderValue::from_str(kind).ok()) {
        headers.insert(header::CONTENT_TYPE, kind);
    }
    let object = ObjectRef::new(backend, &bucket, &key).with_caller(caller);
    let options = query.of(object, caller, "put", &headers).await?;
    let mut kept = object_headers::from_request(&headers)?;
    object
        .add_acl(caller, WantedAction::put_with(&key, &headers), &mut kept)
        .await?;
    let file = field.map_err(Problem::incomplete_body);
    let file = IncomingBody::new(file, None, declared_digests(&headers)?);
    let received = object.receive(file).await?;
    if let Some(extra) = body.outside_file(form.next_field()).await? {
        return Err(Problem::bad_request(
            format!("the form has an unexpected field, {}", extra.name().unwrap_or_default()),
            "send one file and no other fields; nothing was stored",
        ));
    }
    // Reads past the last boundary, where the parser stops, because a signed hash is checked at the body's end.
    body.read_to_end().await?;
    let put = object.commit(received, kept, options).await?;
    Ok(written(StatusCode::CREATED, object, &put.outcome))
}

/// A request's body, with the length and the digests that its headers declare.
pub(crate) fn incoming(
    headers: &HeaderMap,
    body: Body,
) -> ApiResult<IncomingBody<impl Stream<Item = ApiResult<Bytes>> + use<>>> {
    // Errors in `Content-Length` need no handling, because hyper has refused a length that is no number.
    let length = headers
        .get(header::CONTENT_LENGTH)
        .and_then(|value| value.to_str().ok()?.parse().ok());
    let bytes = body.into_data_stream().map_err(Problem::incomplete_body);
    Ok(IncomingBody {
        may_spill: true,
        ..IncomingBody::new(bytes, length, declared_digests(headers)?)
    })
}

fn is_form(headers: &HeaderMap) -> bool {
    let kind = headers.get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
    kind.is_some_and(|kind| {
        kind.trim_start()
            .to_ascii_lowercase()
            .starts_with("multipart/form-data")
    })
}
