//! Answers `GetObject`, `HeadObject` and `GetObjectTagging`.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_s3::encoding::headers::{set, value};
use holdfast_s3::encoding::time::http_date;
use holdfast_s3::encoding::url::Parameters;
use holdfast_s3::error::ErrorCode::{InvalidPartNumber, InvalidRange, MethodNotAllowed, NoSuchKey, NoSuchVersion};
use holdfast_s3::error::{S3Error, S3Result};
use holdfast_s3::model::multipart::part_number;
use holdfast_s3::model::object_headers::is_stored;
use holdfast_s3::model::range::ByteRange;
use holdfast_s3::model::tags::{self, Tags};
use holdfast_s3::response::S3Response;
use http::header::{CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, ETAG, IF_MATCH, LAST_MODIFIED, RANGE};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use quick_xml::escape::escape;

use super::contents::{StoreContents, UNREADABLE_PREFIX};
use crate::body::BodyReader;
use crate::flaw::FlawKind;
use crate::version::StoredVersion;

/// The part of a `GetObject` response's body that has not been sent yet.
pub(super) struct Download {
    contents: Arc<StoreContents>,
    bucket: String,
    key: String,
    version_id: String,
    reader: BodyReader,
}

impl Download {
    pub(super) fn is_done(&self) -> bool {
        self.reader.is_done()
    }

    /// Reads the next block of the download. A failure is recorded, so the store refuses the version from then on, and
    /// the cluster learns the reason when it resumes the body.
    pub(super) fn read(&mut self) -> S3Result<Bytes> {
        let read = self.reader.read(&self.contents.volume.files);
        read.map_err(|flaw| self.contents.record(&self.bucket, &self.key, &self.version_id, flaw))
    }
}

/// Answers a request for an object. The response has the first bytes of the body, and the returned download has the
/// rest.
pub(super) fn answer(
    contents: &Arc<StoreContents>,
    head: &Parts,
    (bucket, key): (&str, &str),
    query: &Parameters,
) -> S3Result<(S3Response, Option<Download>)> {
    let versions = match contents.volume.versions(bucket, key) {
        Err(flaw) if flaw.kind != FlawKind::Foreign => return Err(contents.record(bucket, key, "", flaw)),
        versions => versions.unwrap_or_default(),
    };
    let replaced_id = query.get("versionId").and_then(|id| id.strip_prefix(UNREADABLE_PREFIX));
    let replaced = (versions.first()).filter(|current| replaced_id == Some(current.id.as_str()));
    if replaced.is_some_and(|current| contents.check(bucket, key, current).is_err()) {
        return Err(MethodNotAllowed.because("The specified version is a delete marker."));
    }
    let version = match query.get("versionId") {
        None => (versions.first().filter(|current| !current.is_marker))
            .ok_or_else(|| NoSuchKey.because("The specified key does not exist."))?,
        Some(id) => (versions.iter().find(|version| version.id == id))
            .ok_or_else(|| NoSuchVersion.because("The specified version does not exist."))?,
    };
    if version.is_marker {
        return Err(MethodNotAllowed.because("The specified version is a delete marker."));
    }
    contents.check(bucket, key, version)?;
    let tags = Tags::stored(version.text(tags::REQUEST_HEADER));
    if query.get("tagging").is_some() {
        let tag = |(key, value)| format!("<Tag><Key>{}</Key><Value>{}</Value></Tag>", escape(key), escape(value));
        let tags = String::from_iter(tags.0.into_iter().map(tag));
        return Ok((
            S3Response::new(format!("<Tagging><TagSet>{tags}</TagSet></Tagging>").into()),
            None,
        ));
    }
    if value(&head.headers, IF_MATCH).is_some_and(|etag| etag.trim_matches('"') != version.etag()) {
        return Err(S3Error::precondition_failed());
    }
    let mut response = S3Response::default();
    let headers = response.headers_mut();
    set(headers, CONTENT_TYPE, (contents.content_type)(key));
    describe(version, headers).map_err(|name| {
        let flaw = FlawKind::UnknownFormat.at(&format!("{bucket}/{key}"), format!("has the invalid header {name}"));
        contents.record(bucket, key, &version.id, flaw)
    })?;
    set(headers, "x-amz-tagging-count", tags.0.len().to_string());
    let asked = asked_range(version, head, query)?;
    let range = asked.clone().unwrap_or(0..version.size);
    set(headers, CONTENT_LENGTH, (range.end - range.start).to_string());
    if asked.is_some() {
        set(
            headers,
            CONTENT_RANGE,
            format!("bytes {}-{}/{}", range.start, range.end - 1, version.size),
        );
        *response.status_mut() = StatusCode::PARTIAL_CONTENT;
    } else if let Some(checksum) = &version.checksum {
        set(headers, checksum.algorithm.header(), &checksum.value);
    }
    if head.method == Method::HEAD {
        return Ok((response, None));
    }
    let mut download = Download {
        contents: Arc::clone(contents),
        bucket: bucket.to_owned(),
        key: key.to_owned(),
        version_id: version.id.clone(),
        reader: BodyReader::new(version, range),
    };
    *response.body_mut() = download.read()?;
    Ok((response, Some(download)))
}

/// Sets the response headers from a version's metadata. Fails with the name of a header that HTTP cannot carry.
fn describe<'a>(version: &'a StoredVersion, headers: &mut HeaderMap) -> Result<(), &'a str> {
    for (name, value) in &version.metadata {
        let value = match name.starts_with("x-amz-object-lock-") {
            true => value.to_ascii_uppercase(),
            false if is_stored(name) => value.clone(),
            false => continue,
        };
        let line = HeaderName::try_from(name).ok().zip(HeaderValue::try_from(value).ok());
        let (name, value) = line.ok_or(name.as_str())?;
        headers.try_insert(name, value).map_err(|_| "x-amz-meta-*")?;
    }
    set(headers, ETAG, format!("\"{}\"", version.etag()));
    set(headers, LAST_MODIFIED, http_date(version.modified_ms));
    set(headers, "x-amz-version-id", &version.id);
    Ok(())
}

/// The byte range that a request asks for by `partNumber` or `Range`, or `None` for the whole body. Parts count from 1
/// without gaps, whatever numbers the upload gave them.
fn asked_range(version: &StoredVersion, head: &Parts, query: &Parameters) -> S3Result<Option<Range<u64>>> {
    if let Some(number) = query.get("partNumber") {
        let index = usize::from(part_number(number)? - 1);
        let part = version.parts.get(index).filter(|part| part.size > 0);
        let size = part
            .ok_or_else(|| InvalidPartNumber.because("The object has no such part."))?
            .size;
        let start: u64 = version.parts[..index].iter().map(|part| part.size).sum();
        return Ok(Some(start..start + size));
    }
    let Some(range) = value(&head.headers, RANGE).and_then(|range| ByteRange::parse(&range)) else {
        return Ok(None);
    };
    let range = range.within(version.size).filter(|range| !range.is_empty());
    range
        .map(Some)
        .ok_or_else(|| InvalidRange.because("The requested range is not satisfiable."))
}
