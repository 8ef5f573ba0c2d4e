//! Parses the requests about one object or one upload that have all their inputs in the URL and the headers.

use http::header::{IF_RANGE, RANGE};
use http::{HeaderMap, HeaderName, HeaderValue, Method};

use super::S3Operation;
use super::listings::PartsQuery;
use crate::encoding::name_list::lists;
use crate::encoding::{headers, url};
use crate::error::ErrorCode::InvalidRequest;
use crate::error::{S3Error, S3Result};
use crate::model::checksum::{ALGORITHM_HEADER, Algorithm, TYPE_HEADER, UploadChecksum};
use crate::model::encryption::{CUSTOMER_ALGORITHM_HEADER, Encryption, SSE_HEADER};
use crate::model::multipart::{UploadName, part_number};
use crate::model::object_headers::WEBSITE_REDIRECT;
use crate::model::preconditions::Preconditions;
use crate::model::range::ByteRange;
use crate::model::versions::VersionName;
use crate::model::write_conditions::{WriteConditions, parse_time};
use crate::model::{names, object_headers};
use crate::request::{S3Head, header_line};

/// The inputs of GetObject and HeadObject.
#[derive(Debug)]
pub struct ReadOptions {
    pub with_body: bool,
    pub preconditions: Preconditions,
    pub range: Option<ByteRange>,
    pub if_range: Option<String>,
    pub part_number: Option<u16>,
    pub with_checksum: bool,
    /// Headers that the response gets in place of the stored ones.
    pub overrides: Vec<(HeaderName, HeaderValue)>,
}

impl ReadOptions {
    /// Reads the options of a GET or HEAD that HTTP itself defines: preconditions and ranges.
    pub fn of(method: &Method, sent: &HeaderMap) -> Self {
        Self {
            with_body: method == Method::GET,
            preconditions: Preconditions::from_headers(sent),
            range: headers::value(sent, RANGE).and_then(|value| ByteRange::parse(&value)),
            if_range: headers::value(sent, IF_RANGE).map(String::from),
            part_number: None,
            with_checksum: false,
            overrides: Vec::new(),
        }
    }
}

pub(crate) fn read(request: &S3Head) -> S3Result<S3Operation> {
    let plain = ReadOptions::of(&request.head.method, &request.head.headers);
    let part_number = request.query.get("partNumber").map(part_number).transpose()?;
    if plain.range.is_some() && part_number.is_some() {
        return Err(InvalidRequest.because("Cannot specify both Range header and partNumber query parameter."));
    }
    let overrides = request.query.iter().filter_map(|(name, value)| {
        let name = name.strip_prefix("response-")?;
        (object_headers::is_stored(name) && !name.starts_with("x-amz-")).then(|| header_line(name, value))
    });
    Ok(S3Operation::ReadObject(ReadOptions {
        part_number,
        with_checksum: request
            .header("x-amz-checksum-mode")
            .is_some_and(|mode| mode.eq_ignore_ascii_case("ENABLED")),
        overrides: overrides.collect::<S3Result<_>>()?,
        ..plain
    }))
}

/// The inputs of GetObjectAttributes.
#[derive(Debug)]
pub struct AttributesQuery {
    names: String,
    pub preconditions: Preconditions,
    pub parts: PartsQuery,
}

impl AttributesQuery {
    #[must_use]
    pub fn wants(&self, attribute: &str) -> bool {
        self.names.split(',').any(|name| name.trim() == attribute)
    }
}

pub(crate) fn attributes(request: &S3Head) -> S3Result<S3Operation> {
    const KNOWN: &str = "ETag Checksum ObjectParts StorageClass ObjectSize";
    let names = request
        .header("x-amz-object-attributes")
        .unwrap_or_default()
        .into_owned();
    if !names.split(',').all(|name| lists(KNOWN, name.trim(), "")) {
        return Err(S3Error::invalid_argument(
            "x-amz-object-attributes",
            &names,
            &format!("must list some of: {KNOWN}"),
        ));
    }
    let [count, marker] = ["x-amz-max-parts", "x-amz-part-number-marker"].map(|name| request.header(name));
    Ok(S3Operation::GetObjectAttributes(AttributesQuery {
        names,
        preconditions: Preconditions::from_headers(&request.head.headers),
        parts: PartsQuery::parse(count.as_deref(), marker.as_deref())?,
    }))
}

pub(crate) fn put(request: &S3Head) -> S3Result<S3Operation> {
    let headers = &request.head.headers;
    Ok(S3Operation::PutObject(
        object_headers::from_request(headers)?,
        WriteConditions::from_headers(headers)?,
    ))
}

pub(crate) fn delete(request: &S3Head) -> S3Result<S3Operation> {
    WriteConditions::of_deletion(&request.head.headers).map(S3Operation::DeleteObject)
}

/// The source of a copy.
#[derive(Debug)]
pub struct CopyFrom {
    pub bucket: String,
    pub key: String,
    /// The version to copy, or `None` for the current version.
    pub version: Option<VersionName>,
    pub expected_owner: Option<String>,
    /// The SSE-C key of the copy's source, if it needs one.
    pub encryption: Option<Encryption>,
    /// Whether the object is copied onto itself without any requested change. Such a copy is valid only if the bucket
    /// has a default encryption.
    pub is_unchanged_target: bool,
    pub preconditions: Preconditions,
}

impl CopyFrom {
    /// Sets `is_unchanged_target`. A caller that rewrites the source's or the target's key must call this again.
    pub fn compare_with_target(&mut self, request: &S3Head, replaces_headers: bool) {
        let changes = [
            WEBSITE_REDIRECT,
            "x-amz-storage-class",
            ALGORITHM_HEADER,
            SSE_HEADER,
            CUSTOMER_ALGORITHM_HEADER,
        ];
        let is_changed =
            replaces_headers || self.encryption.is_some() || changes.iter().any(|name| request.header(*name).is_some());
        // A copy that names a version does not count as a copy onto itself, because it restores that version.
        let is_target = self.bucket == request.bucket && self.key == request.key && self.version.is_none();
        self.is_unchanged_target = is_target && !is_changed;
    }
}

/// The ways in which a copy shall differ from its source.
#[derive(Debug)]
pub struct CopyChanges {
    /// The headers of the copy request that can be stored with an object.
    pub headers: Vec<(String, String)>,
    /// Whether the request's headers replace those of the source.
    pub replaces_headers: bool,
    pub replaces_tags: bool,
    pub algorithm: Option<Algorithm>,
}

fn copy_source(request: &S3Head) -> S3Result<CopyFrom> {
    let value = request.header("x-amz-copy-source").unwrap_or_default();
    let invalid = || S3Error::invalid_argument("x-amz-copy-source", &value, "must be BUCKET/KEY, percent-encoded");
    let (path, version) = value
        .split_once("?versionId=")
        .map_or((&*value, None), |(path, id)| (path, Some(id)));
    // Decodes `+` in `x-amz-copy-source` as a space, unlike in a URL's path.
    let path = path.replace('+', " ");
    let path = url::decode(&path).map_err(|_| invalid())?;
    let (bucket, key) = path
        .strip_prefix('/')
        .unwrap_or(&path)
        .split_once('/')
        .ok_or_else(invalid)?;
    if bucket.starts_with("arn:") {
        return Err(S3Error::not_implemented("Copying from an access point"));
    }
    names::check_bucket_name(bucket)
        .and(names::check_key(key))
        .map_err(|_| invalid())?;
    // Keeps a `+` in the version id, because some SDKs percent-encode the id and others do not.
    let version = version.map(|id| VersionName::parse(&url::decode(id).map_err(|_| S3Error::invalid_version(id))?));
    Ok(CopyFrom {
        bucket: bucket.to_owned(),
        key: key.to_owned(),
        version: version.transpose()?,
        encryption: Encryption::of_customer(&request.head.headers, "x-amz-copy-source-server-side-encryption")?,
        is_unchanged_target: false,
        expected_owner: request.header("x-amz-source-expected-bucket-owner").map(String::from),
        preconditions: Preconditions::of_copy_source(&request.head.headers),
    })
}

fn is_replaced(request: &S3Head, directive: &str) -> S3Result<bool> {
    match request.header(directive).as_deref() {
        None | Some("" | "COPY") => Ok(false),
        Some("REPLACE") => Ok(true),
        Some(other) => Err(S3Error::invalid_argument(directive, other, "must be COPY or REPLACE")),
    }
}

pub(crate) fn copy(request: &S3Head) -> S3Result<S3Operation> {
    let mut source = copy_source(request)?;
    let replaces_headers = is_replaced(request, "x-amz-metadata-directive")?;
    source.compare_with_target(request, replaces_headers);
    let options = CopyChanges {
        headers: object_headers::from_request(&request.head.headers)?,
        replaces_headers,
        replaces_tags: is_replaced(request, "x-amz-tagging-directive")?,
        algorithm: request
            .header(ALGORITHM_HEADER)
            .as_deref()
            .map(Algorithm::from_name)
            .transpose()?,
    };
    let conditions = WriteConditions::from_headers(&request.head.headers)?;
    Ok(S3Operation::CopyObject(source, options, conditions))
}

pub(crate) fn create_upload(request: &S3Head) -> S3Result<S3Operation> {
    let [algorithm, kind] =
        [ALGORITHM_HEADER, TYPE_HEADER].map(|name| request.header(name).filter(|value| !value.is_empty()));
    let checksum = UploadChecksum::from_names(algorithm.as_deref(), kind.as_deref())?;
    Ok(S3Operation::CreateMultipartUpload(
        object_headers::from_request(&request.head.headers)?,
        checksum,
    ))
}

pub(super) fn upload(request: &S3Head) -> S3Result<UploadName> {
    UploadName::parse(&request.query.text("uploadId"))
}

pub(crate) fn upload_part(request: &S3Head) -> S3Result<S3Operation> {
    let number = part_number(&request.query.text("partNumber"))?;
    Ok(S3Operation::UploadPart(upload(request)?, number))
}

pub(crate) fn copy_part(request: &S3Head) -> S3Result<S3Operation> {
    let number = part_number(&request.query.text("partNumber"))?;
    let range = request
        .header("x-amz-copy-source-range")
        .map(|value| match ByteRange::parse(&value) {
            Some(ByteRange::From {
                first,
                last: Some(last),
            }) => Ok(first..last.saturating_add(1)),
            _ => Err(S3Error::invalid_argument(
                "x-amz-copy-source-range",
                &value,
                "must be bytes=FIRST-LAST",
            )),
        });
    Ok(S3Operation::UploadPartCopy(
        upload(request)?,
        number,
        copy_source(request)?,
        range.transpose()?,
    ))
}

pub(crate) fn abort_upload(request: &S3Head) -> S3Result<S3Operation> {
    const INITIATED: &str = "x-amz-if-match-initiated-time";
    let initiated_s = parse_time(INITIATED, request.header(INITIATED).as_deref())?;
    Ok(S3Operation::AbortMultipartUpload(upload(request)?, initiated_s))
}
