//! GetObject and HeadObject.
//!
//! Headers are copied from the version to the response, and the body is streamed without a copy.
//! The first piece of a chunked body is read before the status is sent, so an unreadable object
//! gives a 503 and not a truncated 200.

use std::ops::Range;

use bytes::Bytes;
use holdfast_core::content::{BodyForm, Content};
use holdfast_core::record::Version;
use holdfast_core::request::{GetOutcome, WantedBodies};
use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use s3s::dto::{ETagCondition, GetObjectInput, GetObjectOutput, HeadObjectInput, HeadObjectOutput, StreamingBlob};
use s3s::{S3Error, S3Request, S3Response, S3Result, s3_error};

use super::{S3Handlers, errors, unsupported_headers};
use crate::checksum::is_composite;
use crate::object_headers;
use crate::preconditions::{EtagMatch, PreconditionResult, Preconditions, range_applies};
use crate::response_body::ResponseBody;
use crate::s3::adapter::{BucketRef, GetObject};

/// Number of concurrent versions, if there are several (rule Q3).
const SIBLINGS: HeaderName = HeaderName::from_static("holdfast-siblings");

/// The input that both operations share.
struct ReadRequest {
    key: String,
    conditions: Preconditions,
    range: Option<s3s::dto::Range>,
    if_range: Option<HeaderValue>,
    part_number: Option<i32>,
    with_checksums: bool,
    with_version: Option<String>,
    overrides: Vec<(HeaderName, HeaderValue)>,
}

/// The output that both operations share.
struct FoundObject {
    bucket: BucketRef,
    version: Version,
    row: Bytes,
    range: Range<u64>,
    headers: HeaderMap,
    partial: bool,
}

pub(super) async fn get_object(
    s3: &S3Handlers,
    request: S3Request<GetObjectInput>,
) -> S3Result<S3Response<GetObjectOutput>> {
    unsupported_headers::refuse(&request.headers)?;
    let input = request.input;
    let read_request = ReadRequest {
        conditions: conditions(
            input.if_match.as_ref(),
            input.if_none_match.as_ref(),
            input.if_modified_since,
            input.if_unmodified_since,
        ),
        key: input.key,
        range: input.range,
        if_range: request.headers.get(header::IF_RANGE).cloned(),
        part_number: input.part_number,
        with_checksums: input.checksum_mode.is_some_and(|mode| mode.as_str() == "ENABLED"),
        with_version: input.version_id,
        overrides: overrides([
            (header::CACHE_CONTROL, input.response_cache_control),
            (header::CONTENT_DISPOSITION, input.response_content_disposition),
            (header::CONTENT_ENCODING, input.response_content_encoding),
            (header::CONTENT_LANGUAGE, input.response_content_language),
            (header::CONTENT_TYPE, input.response_content_type),
            (header::EXPIRES, input.response_expires.map(http_date)),
        ])?,
    };
    let found = find(s3, &input.bucket, read_request, WantedBodies::Newest).await?;
    let body = s3.objects.reader(
        &found.bucket,
        found.version.content.body,
        found.row,
        found.range.clone(),
    );
    let body = ResponseBody::begin(body, found.range.end - found.range.start)
        .await
        .map_err(|fault| errors::read_fault(&fault))?;
    let mut output = GetObjectOutput {
        body: Some(StreamingBlob::new(body)),
        ..GetObjectOutput::default()
    };
    if found.partial {
        // If this field is set, `s3s` answers 206. The header itself is already in `found.headers`.
        output.content_range = Some(String::new());
    }
    Ok(S3Response::with_headers(output, found.headers))
}

pub(super) async fn head_object(
    s3: &S3Handlers,
    request: S3Request<HeadObjectInput>,
) -> S3Result<S3Response<HeadObjectOutput>> {
    unsupported_headers::refuse(&request.headers)?;
    let input = request.input;
    let read_request = ReadRequest {
        conditions: conditions(
            input.if_match.as_ref(),
            input.if_none_match.as_ref(),
            input.if_modified_since,
            input.if_unmodified_since,
        ),
        key: input.key,
        range: input.range,
        if_range: request.headers.get(header::IF_RANGE).cloned(),
        part_number: input.part_number,
        with_checksums: input.checksum_mode.is_some_and(|mode| mode.as_str() == "ENABLED"),
        with_version: input.version_id,
        overrides: overrides([
            (header::CACHE_CONTROL, input.response_cache_control),
            (header::CONTENT_DISPOSITION, input.response_content_disposition),
            (header::CONTENT_ENCODING, input.response_content_encoding),
            (header::CONTENT_LANGUAGE, input.response_content_language),
            (header::CONTENT_TYPE, input.response_content_type),
            (header::EXPIRES, input.response_expires.map(http_date)),
        ])?,
    };
    // Only the parts of a manifest are worth reading the body's row.
    let bodies = if read_request.part_number.is_some() {
        WantedBodies::Newest
    } else {
        WantedBodies::None
    };
    let found = find(s3, &input.bucket, read_request, bodies).await?;
    // `complete_response` turns a HEAD with a content range into a 206. `s3s` cannot.
    Ok(S3Response::with_headers(HeadObjectOutput::default(), found.headers))
}

async fn find(s3: &S3Handlers, bucket: &str, read_request: ReadRequest, bodies: WantedBodies) -> S3Result<FoundObject> {
    if read_request
        .with_version
        .as_deref()
        .is_some_and(|version| version != "null")
    {
        return Err(s3_error!(NoSuchVersion, "The specified version does not exist."));
    }
    let bucket = s3.bucket(bucket).await?;
    let (version, row, siblings) = read(s3, &bucket, &read_request.key, bodies).await?;
    let content = &version.content;
    let modified_ms = version.dot.tick.millis();
    let mut headers = HeaderMap::with_capacity(16);
    headers.insert(header::ETAG, quoted(&content.etag));
    headers.insert(header::LAST_MODIFIED, http_date_value(modified_ms));
    match read_request.conditions.evaluate(&content.etag, modified_ms) {
        PreconditionResult::Proceed => {}
        verdict => return Err(condition_error(verdict, headers)),
    }
    let requested = read_request
        .range
        .filter(|_| range_applies(read_request.if_range.as_ref(), &headers));
    let (range, part) = range_of(s3, content, &row, requested.as_ref(), read_request.part_number)?;
    object_headers::write_response(content, &mut headers);
    headers.insert(header::ACCEPT_RANGES, HeaderValue::from_static("bytes"));
    headers.insert(header::CONTENT_LENGTH, HeaderValue::from(range.end - range.start));
    let whole = range.start == 0 && range.end == content.size;
    let partial = requested.is_some() || (part.is_some() && !whole);
    if partial {
        let content_range = format!("bytes {}-{}/{}", range.start, range.end.saturating_sub(1), content.size);
        headers.insert(header::CONTENT_RANGE, ascii(&content_range));
    }
    if let Some(parts) = part {
        headers.insert(
            HeaderName::from_static("x-amz-mp-parts-count"),
            HeaderValue::from(parts),
        );
    }
    if read_request.with_checksums && whole {
        checksum_headers(content, &mut headers);
    }
    if siblings > 1 {
        headers.insert(SIBLINGS, HeaderValue::from(siblings));
    }
    for (name, value) in read_request.overrides {
        headers.insert(name, value);
    }
    Ok(FoundObject {
        bucket,
        version,
        row,
        range,
        headers,
        partial,
    })
}

/// The version that S3 returns, its body row if requested, and the number of siblings.
pub(super) async fn read(
    s3: &S3Handlers,
    bucket: &BucketRef,
    key: &str,
    bodies: WantedBodies,
) -> S3Result<(Version, Bytes, usize)> {
    let GetOutcome { record, mut bodies, .. } = s3
        .objects
        .get(bucket, key, GetObject { r: None, bodies })
        .await
        .map_err(|fault| errors::read_fault(&fault))?;
    let siblings = record.sibling_count();
    let Some(version) = record.visible() else {
        return Err(errors::no_such_key());
    };
    let version = version.clone();
    let row = bodies
        .iter()
        .position(|(dot, _)| *dot == version.dot)
        .map(|at| bodies.swap_remove(at).1);
    Ok((version, row.unwrap_or_default(), siblings))
}

/// The bytes to return. If a part was requested, also the number of parts.
fn range_of(
    s3: &S3Handlers,
    content: &Content,
    row: &Bytes,
    range: Option<&s3s::dto::Range>,
    part_number: Option<i32>,
) -> S3Result<(Range<u64>, Option<u32>)> {
    match (range, part_number) {
        (Some(_), Some(_)) => Err(s3_error!(
            InvalidRequest,
            "Cannot specify both Range header and partNumber query parameter."
        )),
        (None, None) => Ok((0..content.size, None)),
        (Some(range), None) => match range.check(content.size) {
            Ok(range) if !range.is_empty() => Ok((range, None)),
            _ => Err(not_satisfiable(content.size)),
        },
        (None, Some(number)) => {
            let (range, parts) = part_range(s3, content, row, number)?;
            Ok((range, Some(parts)))
        }
    }
}

fn part_range(s3: &S3Handlers, content: &Content, row: &Bytes, number: i32) -> S3Result<(Range<u64>, u32)> {
    let index = usize::try_from(number).ok().and_then(|number| number.checked_sub(1));
    let Some(index) = index.filter(|index| *index < usize::from(crate::limits::PART_NUMBER_MAX)) else {
        return Err(s3_error!(
            InvalidArgument,
            "Part number must be an integer between 1 and 10000, inclusive."
        ));
    };
    let multipart = content.etag.contains('-');
    let manifest = match content.body {
        BodyForm::Manifest { .. } if multipart => s3.objects.manifest(content.body, row),
        _ => None,
    };
    let Some(manifest) = manifest else {
        // An object that was not uploaded in parts has one part.
        return if index == 0 {
            Ok((0..content.size, 1))
        } else {
            Err(no_such_part())
        };
    };
    let before: u64 = manifest.parts.iter().take(index).map(|part| part.size).sum();
    let Some(part) = manifest.parts.get(index) else {
        return Err(no_such_part());
    };
    let parts = u32::try_from(manifest.parts.len()).unwrap_or(u32::MAX);
    Ok((before..before + part.size, parts))
}

fn no_such_part() -> S3Error {
    errors::custom(
        "InvalidPartNumber",
        http::StatusCode::RANGE_NOT_SATISFIABLE,
        "The requested partnumber is not satisfiable.",
    )
}

fn not_satisfiable(size: u64) -> S3Error {
    let mut error = s3_error!(InvalidRange, "The requested range is not satisfiable.");
    let mut headers = HeaderMap::new();
    headers.insert(header::CONTENT_RANGE, ascii(&format!("bytes */{size}")));
    error.set_headers(headers);
    error
}

fn condition_error(verdict: PreconditionResult, headers: HeaderMap) -> S3Error {
    match verdict {
        PreconditionResult::Failed => s3_error!(
            PreconditionFailed,
            "At least one of the pre-conditions you specified did not hold."
        ),
        PreconditionResult::NotModified | PreconditionResult::Proceed => {
            let mut error = s3_error!(NotModified, "Not Modified");
            error.set_headers(headers);
            error
        }
    }
}

fn checksum_headers(content: &Content, headers: &mut HeaderMap) {
    for (algorithm, value) in object_headers::checksums(content) {
        let kind = if is_composite(value) {
            "COMPOSITE"
        } else {
            "FULL_OBJECT"
        };
        headers.insert(HeaderName::from_static(algorithm.header()), ascii(value));
        headers.insert(
            HeaderName::from_static("x-amz-checksum-type"),
            HeaderValue::from_static(kind),
        );
    }
}

/// The preconditions of a read or of the source of a copy, as parsed by `s3s`.
pub(super) fn conditions(
    if_match: Option<&ETagCondition>,
    if_none_match: Option<&ETagCondition>,
    if_modified_since: Option<s3s::dto::Timestamp>,
    if_unmodified_since: Option<s3s::dto::Timestamp>,
) -> Preconditions {
    let tag = |condition: &ETagCondition| match condition {
        ETagCondition::Any => EtagMatch::Any,
        ETagCondition::ETag(tag) => EtagMatch::OneOf(vec![tag.value().to_owned()]),
    };
    Preconditions {
        if_match: if_match.map(tag),
        if_none_match: if_none_match.map(tag),
        if_modified_since_s: if_modified_since.map(unix_s),
        if_unmodified_since_s: if_unmodified_since.map(unix_s),
    }
}

fn unix_s(time: s3s::dto::Timestamp) -> i64 {
    let mut text = Vec::with_capacity(20);
    let formatted = time.format(s3s::dto::TimestampFormat::EpochSeconds, &mut text);
    let whole = text.split(|byte| *byte == b'.').next().unwrap_or_default();
    match formatted {
        Ok(()) => std::str::from_utf8(whole)
            .ok()
            .and_then(|text| text.parse().ok())
            .unwrap_or(0),
        Err(_) => 0,
    }
}

fn http_date(time: s3s::dto::Timestamp) -> String {
    let mut text = Vec::with_capacity(32);
    match time.format(s3s::dto::TimestampFormat::HttpDate, &mut text) {
        Ok(()) => String::from_utf8(text).unwrap_or_default(),
        Err(_) => String::new(),
    }
}

fn overrides(requested: [(HeaderName, Option<String>); 6]) -> S3Result<Vec<(HeaderName, HeaderValue)>> {
    let mut overrides = Vec::new();
    for (name, value) in requested {
        if let Some(value) = value {
            let value = HeaderValue::from_bytes(value.as_bytes())
                .map_err(|_| s3_error!(InvalidArgument, "The override of {name} is not a valid header value."))?;
            overrides.push((name, value));
        }
    }
    Ok(overrides)
}

/// An ETag in quotes.
pub(super) fn quoted(etag: &str) -> HeaderValue {
    ascii(&format!("\"{etag}\""))
}

pub(super) fn http_date_value(unix_ms: u64) -> HeaderValue {
    ascii(&super::http_date(unix_ms))
}

/// A header value from text that this crate produced. Empty if the text cannot be a header value.
fn ascii(text: &str) -> HeaderValue {
    HeaderValue::from_str(text).unwrap_or_else(|_| HeaderValue::from_static(""))
}
