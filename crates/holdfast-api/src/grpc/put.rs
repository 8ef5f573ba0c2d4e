//! Writes one object from a stream: a header, then the bytes.
//!
//! Errors that the header alone shows are reported before the body is read. The end of the stream
//! is the end of the body, so a cancelled stream must not pass for a finished one: see
//! [`crate::http::RequestBody`].

use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use holdfast_core::types::content::INLINE_BYTES_MAX;
use holdfast_objects::access::{self, Caller, WantedAction};
use holdfast_objects::backend::Backend;
use holdfast_objects::backend::records::WriteOptions;
use holdfast_objects::error::OperationError;
use holdfast_objects::operations::ObjectRef;
use holdfast_objects::operations::ingest::IncomingBody;
use holdfast_proto::v1;
use holdfast_proto::v1::put_object_request::Part;
use holdfast_s3::model::acl::is_acl_header;
use holdfast_s3::model::checksum::Algorithm;
use holdfast_s3::model::object_headers;
use holdfast_s3::model::write_conditions::WriteConditions;
use http::StatusCode;
use http::header::{HeaderMap, HeaderName, HeaderValue};
use tonic::{Code, Status, Streaming};

use super::message_limit::MessageLimit;
use super::{DATA_BYTES_MAX, copies, messages};
use crate::http::RequestInfo;
use crate::problem::{ApiResult, Problem};
use crate::validation::object::{context_of, declared_digests, validate_key};

type Parts = Streaming<v1::PutObjectRequest>;

pub(super) async fn put(
    backend: &Backend,
    caller: &Caller,
    mut parts: Parts,
    limit: MessageLimit,
    info: &RequestInfo,
) -> ApiResult<v1::WriteOutcome> {
    let header = first(&mut parts, backend.body_idle_timeout).await?;
    info.set_target(&header.bucket, &header.key);
    validate_key(&header.key)?;
    let headers = headers(&header)?;
    // Only a large body reserves memory, which it does before its first message is read.
    let is_small = header.size.is_some_and(|size| size <= INLINE_BYTES_MAX as u64);
    let allow_next = move || if is_small { limit.renew() } else { limit.lift() };
    allow_next();
    let pieces = parts.map(data).inspect(move |_| allow_next());
    let body = IncomingBody::new(pieces, header.size, declared_digests(&headers)?);
    let mut kept = object_headers::from_request(&headers)?;
    let conditions = WriteConditions::on_etags(header.if_match.as_deref(), header.if_none_match.as_deref())?;
    let wanted = WantedAction::put_with(&header.key, &headers).with_conditions(&conditions);
    let bucket = access::open_bucket(backend, caller, &header.bucket, wanted).await?;
    let object = ObjectRef::new(backend, &bucket, &header.key).with_caller(caller);
    object.add_acl(caller, wanted, &mut kept).await?;
    // REST derives the same request id, so a retry may use either API.
    let id = header.request_id.as_deref().map(str::as_bytes);
    let options = WriteOptions {
        context: context_of(object, header.context.as_deref()).await?,
        w: copies(header.w)?,
        wait_all: header.wait_all,
        condition: object.condition(conditions),
        ..object.write_options(caller.principal(), "put", id)
    };
    let put = object.put(body, kept, options).await?;
    Ok(messages::outcome(object, &put.outcome))
}

/// Reads a put's header, which is the first message of its stream.
async fn first(parts: &mut Parts, idle_timeout: Duration) -> ApiResult<v1::PutHeader> {
    let message = tokio::time::timeout(idle_timeout, parts.message()).await;
    let message = message.map_err(|_| OperationError::Stalled)?;
    match message.map_err(|status| broken(&status))? {
        Some(v1::PutObjectRequest {
            part: Some(Part::Header(header)),
        }) => Ok(header),
        _ => Err(Problem::bad_request(
            "the first message is not a header",
            "send the header first, then the data",
        )),
    }
}

/// Returns the body bytes in a put's message after the header.
fn data(message: Result<v1::PutObjectRequest, Status>) -> ApiResult<Bytes> {
    match message.map_err(|status| broken(&status))?.part {
        Some(Part::Data(bytes)) => Ok(bytes),
        _ => Err(Problem::incomplete_body("a message after the first has no data")),
    }
}

/// The error for an upload stream that failed, or whose message could not be decoded.
fn broken(status: &Status) -> Problem {
    match status.code() {
        // `OutOfRange` is tonic's code for a message above the size limit.
        Code::OutOfRange => Problem::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            "message_too_large",
            format!(
                "a message has more than {DATA_BYTES_MAX} bytes, or more than its place allows; nothing was stored"
            ),
            "send a header of at most 64 KiB with the true size, then messages of at most 1 MiB",
        ),
        _ => Problem::incomplete_body(status.message()),
    }
}

/// Converts the put header's fields into HTTP headers. Rejects a header that objects do not store, because the client
/// would miss it later.
fn headers(header: &v1::PutHeader) -> ApiResult<HeaderMap> {
    let mut headers = HeaderMap::with_capacity(header.headers.len());
    for (name, value) in &header.headers {
        let is_digest = name == "content-md5" || Algorithm::from_header(name).is_some();
        if !is_digest && !is_acl_header(name) && !object_headers::is_stored(name) {
            return Err(Problem::bad_request(
                format!("the header `{name}` cannot be stored with an object"),
                "send lower-case names: content-type, cache-control, content-disposition, content-encoding, \
                 content-language, expires, x-amz-meta-*, content-md5, x-amz-checksum-*, x-amz-acl, x-amz-grant-*",
            ));
        }
        match (
            HeaderName::from_bytes(name.as_bytes()),
            HeaderValue::from_bytes(value.as_bytes()),
        ) {
            // `HeaderName` is in lower case, so this refuses names in upper case.
            (Ok(known), Ok(value)) if known.as_str() == name => headers.insert(known, value),
            _ => {
                return Err(Problem::bad_request(
                    format!("the header `{name}` is malformed"),
                    "send a lower-case name, and a value without control characters",
                ));
            }
        };
    }
    Ok(headers)
}
