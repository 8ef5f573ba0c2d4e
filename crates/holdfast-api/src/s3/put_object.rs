//! PutObject and browser forms.
//!
//! The order matters: check the request, receive the body, verify it, store it, and then write the
//! version. If the client disconnects, the future is dropped before the last step, and the body
//! with it.

use holdfast_core::content::StoredBody;
use holdfast_core::ids::RequestId;
use holdfast_core::request::{PutOutcome, PutValue};
use http::{HeaderMap, HeaderName, HeaderValue};
use s3s::dto::{ETag, PutObjectInput, PutObjectOutput, StreamingBlob};
use s3s::{S3Request, S3Response, S3Result, TrailingHeaders, s3_error};

use super::checksums::{DeclaredDigests, set_checksum};
use super::list::checksum_type;
use super::{INVOCATION_ID, S3Handlers, errors, principal, request_filter, unsupported_headers, write_id};
use crate::checksum::Algorithm;
use crate::limits::BODY_BYTES_MAX;
use crate::object_headers::{self, USER_METADATA_PREFIX};
use crate::s3::adapter::{self as ingest, IngestOptions};
use crate::s3::adapter::{BodyPurpose, BucketRef, PutObject};

/// A version to write. Its body is already stored.
pub(super) struct NewObject {
    pub(super) request: RequestId,
    pub(super) etag: String,
    pub(super) headers: Vec<(String, String)>,
    pub(super) body: StoredBody,
}

/// The body of a plain object that is to be received.
pub(super) struct IncomingBody<'a> {
    pub(super) body: Option<StreamingBlob>,
    pub(super) length: Option<u64>,
    pub(super) declared: &'a DeclaredDigests,
    pub(super) trailers: Option<&'a TrailingHeaders>,
}

pub(super) async fn put_object(
    s3: &S3Handlers,
    request: S3Request<PutObjectInput>,
) -> S3Result<S3Response<PutObjectOutput>> {
    let S3Request {
        mut input,
        mut headers,
        credentials,
        trailing_headers,
        method,
        region,
        ..
    } = request;
    unsupported_headers::refuse_conditions(&headers)?;
    // A browser form has its fields in `input`. The request's headers do not describe the object.
    let length = if method == http::Method::POST {
        // Only SigV4 has a region. `s3s` also accepts forms with SigV2.
        if region.is_none() {
            return Err(request_filter::signature_v2());
        }
        unsupported_headers::refuse(&headers)?;
        let invocation = headers.remove(INVOCATION_ID);
        headers = form_headers(&input)?;
        if let Some(invocation) = invocation {
            headers.insert(INVOCATION_ID, invocation);
        }
        None
    } else {
        body_length(&headers, input.content_length)?
    };
    unsupported_headers::refuse_on_write(&headers)?;
    let declared = DeclaredDigests::from_headers(&headers)?;
    let kept = object_headers::from_request(&headers).map_err(|refusal| errors::invalid_headers(&refusal))?;
    let bucket = s3.bucket(&input.bucket).await?;
    let key = input.key;
    if key.is_empty() {
        return Err(s3_error!(InvalidArgument, "An object key must not be empty."));
    }
    let body = IncomingBody {
        body: input.body.take(),
        length,
        declared: &declared,
        trailers: trailing_headers.as_ref(),
    };
    let (mut object, checksum) = receive_body(s3, &bucket, &key, body, kept).await?;
    object.request = write_id(&headers, principal(credentials.as_ref()), "PutObject", &bucket, &key);
    let outcome = put_version(s3, &bucket, &key, object).await?;
    let mut output = PutObjectOutput {
        e_tag: Some(ETag::Strong(outcome.etag)),
        ..PutObjectOutput::default()
    };
    if let Some((algorithm, value)) = checksum {
        output.checksum_type = Some(checksum_type(&value));
        set_checksum!(output, algorithm, value);
    }
    Ok(S3Response::new(output))
}

/// Receives, verifies and stores the body of a plain object. The caller sets the request id.
pub(super) async fn receive_body(
    s3: &S3Handlers,
    bucket: &BucketRef,
    key: &str,
    body: IncomingBody<'_>,
    mut headers: Vec<(String, String)>,
) -> S3Result<(NewObject, Option<(Algorithm, String)>)> {
    let writer = s3.objects.write_body(bucket, key, BodyPurpose::Object);
    let plan = IngestOptions {
        length: body.length,
        bytes_max: BODY_BYTES_MAX,
        checksum: body.declared.algorithm,
        idle_timeout: s3.settings.body_idle_timeout,
    };
    let source = body.body.unwrap_or_else(|| StreamingBlob::from(s3s::Body::empty()));
    let mut received = ingest::receive_body(source, writer, plan)
        .await
        .map_err(|error| errors::ingest_error(&error))?;
    body.declared.verify(&received, body.trailers)?;
    let checksum = body.declared.algorithm.zip(received.checksum.take());
    if let Some((algorithm, value)) = &checksum {
        object_headers::set(&mut headers, algorithm.header(), value.clone());
    }
    let etag = received.etag();
    let stored = received.store().await.map_err(|error| errors::write_error(&error))?;
    let object = NewObject {
        request: RequestId(0),
        etag,
        headers,
        body: stored,
    };
    Ok((object, checksum))
}

/// Writes a version. All objects are created here.
pub(super) async fn put_version(
    s3: &S3Handlers,
    bucket: &BucketRef,
    key: &str,
    object: NewObject,
) -> S3Result<PutOutcome> {
    let put = PutObject {
        request: object.request,
        context: None,
        value: PutValue::Object {
            etag: object.etag,
            headers: object.headers,
            body: object.body,
        },
        w: None,
        wait_all: false,
    };
    let outcome = s3.objects.put(bucket, key, put).await;
    outcome.map_err(|error| errors::write_error(&error))
}

/// Length of the body without aws-chunked framing.
pub(super) fn body_length(headers: &HeaderMap, content_length: Option<i64>) -> S3Result<Option<u64>> {
    if let Some(value) = headers.get("x-amz-decoded-content-length") {
        let length = value.to_str().ok().and_then(|text| text.parse::<u64>().ok());
        return match length {
            Some(length) => Ok(Some(length)),
            None => Err(s3_error!(
                InvalidArgument,
                "x-amz-decoded-content-length is not a number."
            )),
        };
    }
    match content_length.map(u64::try_from) {
        Some(Ok(length)) => Ok(Some(length)),
        Some(Err(_)) => Err(s3_error!(InvalidArgument, "Content-Length is negative.")),
        None => Err(s3_error!(
            MissingContentLength,
            "You must provide the Content-Length HTTP header."
        )),
    }
}

/// Converts the fields of a form to headers.
fn form_headers(input: &PutObjectInput) -> S3Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    let fields = [
        ("cache-control", input.cache_control.as_deref()),
        ("content-disposition", input.content_disposition.as_deref()),
        ("content-encoding", input.content_encoding.as_deref()),
        ("content-language", input.content_language.as_deref()),
        ("content-type", input.content_type.as_deref()),
        ("content-md5", input.content_md5.as_deref()),
        (
            "x-amz-website-redirect-location",
            input.website_redirect_location.as_deref(),
        ),
        ("x-amz-acl", input.acl.as_ref().map(s3s::dto::ObjectCannedACL::as_str)),
        (
            "x-amz-storage-class",
            input.storage_class.as_ref().map(s3s::dto::StorageClass::as_str),
        ),
        ("x-amz-tagging", input.tagging.as_deref()),
        (Algorithm::Crc32.header(), input.checksum_crc32.as_deref()),
        (Algorithm::Crc32c.header(), input.checksum_crc32c.as_deref()),
        (Algorithm::Crc64Nvme.header(), input.checksum_crc64nvme.as_deref()),
        (Algorithm::Sha1.header(), input.checksum_sha1.as_deref()),
        (Algorithm::Sha256.header(), input.checksum_sha256.as_deref()),
    ];
    for (name, value) in fields {
        if let Some(value) = value {
            headers.insert(HeaderName::from_static(name), field_value(name, value)?);
        }
    }
    for (name, value) in input.metadata.iter().flatten() {
        let name = format!("{USER_METADATA_PREFIX}{}", name.to_ascii_lowercase());
        let value = field_value(&name, value)?;
        let name = HeaderName::try_from(&name)
            .map_err(|_| s3_error!(InvalidArgument, "{name} is not a valid name for metadata."))?;
        headers.insert(name, value);
    }
    if input.server_side_encryption.is_some() || input.object_lock_mode.is_some() {
        return Err(errors::not_implemented("Encryption or locking of a form upload"));
    }
    Ok(headers)
}

fn field_value(name: &str, value: &str) -> S3Result<HeaderValue> {
    HeaderValue::from_bytes(value.as_bytes())
        .map_err(|_| s3_error!(InvalidArgument, "The value of form field {name} is not valid."))
}
