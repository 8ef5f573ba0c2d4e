//! Answers to GetObject, HeadObject, GetObjectAttributes and GetObjectTagging.

use std::ops::Range;

use http::header::{ACCEPT_RANGES, CONTENT_LENGTH, CONTENT_RANGE, ETAG, LAST_MODIFIED};
use http::{HeaderName, HeaderValue, StatusCode};

use super::{S3Response, document, empty, quoted, set_object_checksum};
use crate::encoding::binary::base64;
use crate::encoding::{headers, time};
use crate::error::ErrorCode::{InvalidPartNumber, InvalidRange};
use crate::error::{S3Error, S3Result};
use crate::model::checksum::{Checksum, ChecksumType, TYPE_HEADER};
use crate::model::object_headers::{self, USER_METADATA_PREFIX};
use crate::model::preconditions::{PreconditionResult, Preconditions, range_applies};
use crate::model::tags::Tags;
use crate::operation::objects::{AttributesQuery, ReadOptions};

pub(super) const ACTUAL_SIZE: &str = "ActualObjectSize";

/// The metadata of an object, from which the answer to a read is built.
pub struct ObjectDescription<'a> {
    pub etag: &'a str,
    pub size: u64,
    pub modified_ms: u64,
    pub headers: &'a [(String, String)],
    /// The object's parts. Empty for an object that was put in one piece, and if the request does not ask about parts.
    pub parts: Vec<PartDescription>,
}

pub struct PartDescription {
    pub number: u16,
    pub size: u64,
    pub checksum: Option<Checksum>,
}

impl ObjectDescription<'_> {
    /// The status and headers of the answer to a GET or HEAD, and the byte range of the object that must follow them.
    pub fn read(&self, options: ReadOptions) -> S3Result<(S3Response, Range<u64>)> {
        let mut response = self.check(&options.preconditions)?;
        if response.status() == StatusCode::NOT_MODIFIED {
            let caching = |(name, _): &(HeaderName, _)| !name.as_str().starts_with("content-");
            response.headers_mut().extend(
                options
                    .overrides
                    .into_iter()
                    .filter(caching)
                    .collect::<http::HeaderMap>(),
            );
            return Ok((response, 0..0));
        }
        let wanted = options
            .range
            .filter(|_| range_applies(options.if_range.as_deref(), self.etag, self.modified_ms));
        let unsatisfiable = || {
            InvalidRange
                .because("The requested range is not satisfiable.")
                .with(ACTUAL_SIZE, self.size)
        };
        let (range, part) = match (wanted, options.part_number) {
            (Some(wanted), _) => (wanted.within(self.size).ok_or_else(unsatisfiable)?, None),
            (None, Some(number)) => self.part(number.into())?,
            (None, None) => (0..self.size, None),
        };
        let is_whole = range == (0..self.size);
        if !range.is_empty() && (wanted.is_some() || options.part_number.is_some()) {
            *response.status_mut() = StatusCode::PARTIAL_CONTENT;
            headers::set(
                response.headers_mut(),
                CONTENT_RANGE,
                format!("bytes {}-{}/{}", range.start, range.end - 1, self.size),
            );
        }
        let out = response.headers_mut();
        object_headers::write_response(self.headers, out);
        for (name, value) in self
            .headers
            .iter()
            .filter(|(name, value)| name.starts_with(USER_METADATA_PREFIX) && !value.is_ascii())
        {
            if let Ok(name) = HeaderName::try_from(name) {
                headers::set(out, name, encoded_words(value));
            }
        }
        out.insert(ACCEPT_RANGES, HeaderValue::from_static("bytes"));
        out.insert(CONTENT_LENGTH, (range.end - range.start).into());
        if part.is_some() {
            out.insert("x-amz-mp-parts-count", self.parts.len().into());
        }
        if options.with_checksum && is_whole {
            set_object_checksum(out, Checksum::stored(self.headers).as_ref());
        } else if let Some(checksum) = part
            .and_then(|part| part.checksum.as_ref())
            .filter(|_| options.with_checksum)
        {
            headers::set(out, checksum.algorithm.header(), &checksum.value);
            let kind = Checksum::stored(self.headers).map(|whole| ChecksumType::of(&whole.value));
            headers::set(out, TYPE_HEADER, kind.unwrap_or(ChecksumType::Composite).name());
        }
        for (name, value) in options.overrides {
            out.insert(name, value);
        }
        Ok((response, if options.with_body { range } else { 0..0 }))
    }

    /// Evaluates the preconditions of a read. Returns a 412 error, a complete 304, or a 200 that the caller must
    /// complete.
    fn check(&self, preconditions: &Preconditions) -> S3Result<S3Response> {
        let mut response = empty(StatusCode::OK);
        response.headers_mut().reserve(self.headers.len() + 8);
        match preconditions.evaluate(self.etag, self.modified_ms) {
            PreconditionResult::Proceed => {}
            PreconditionResult::Failed => return Err(S3Error::precondition_failed()),
            PreconditionResult::NotModified => {
                *response.status_mut() = StatusCode::NOT_MODIFIED;
                object_headers::write_not_modified(self.headers, response.headers_mut());
            }
        }
        headers::set(response.headers_mut(), ETAG, quoted(self.etag));
        headers::set(response.headers_mut(), LAST_MODIFIED, time::http_date(self.modified_ms));
        Ok(response)
    }

    /// The byte range of the part `number` of a read, where parts count from 1 without gaps. An object in one piece is
    /// its own first part.
    fn part(&self, number: usize) -> S3Result<(Range<u64>, Option<&PartDescription>)> {
        match self.parts.get(..number) {
            Some([before @ .., part]) => {
                let start = before.iter().map(|part| part.size).sum();
                Ok((start..start + part.size, Some(part)))
            }
            _ if number == 1 => Ok((0..self.size, None)),
            _ => Err(InvalidPartNumber
                .because("The requested partnumber is not satisfiable.")
                .with("ActualPartCount", self.parts.len().max(1))),
        }
    }

    pub fn attributes(&self, query: &AttributesQuery) -> S3Result<S3Response> {
        let checked = self.check(&query.preconditions)?;
        if checked.status() == StatusCode::NOT_MODIFIED {
            return Ok(checked);
        }
        let mut response = document("GetObjectAttributesResponse", |xml| {
            // GetObjectAttributes is the only operation that reports the ETag without quotes.
            xml.optional("ETag", query.wants("ETag").then_some(self.etag));
            if let Some(checksum) = Checksum::stored(self.headers).filter(|_| query.wants("Checksum")) {
                xml.element("Checksum", |xml| xml.object_checksum(Some(&checksum)));
            }
            if !self.parts.is_empty() {
                let rest = &self.parts[self
                    .parts
                    .partition_point(|part| u32::from(part.number) <= query.parts.after)..];
                let page = &rest[..rest.len().min(query.parts.count_max as usize)];
                xml.element("ObjectParts", |xml| {
                    xml.value("PartsCount", self.parts.len() as u64);
                    query
                        .parts
                        .write(xml, page.last().map(|part| part.number), page.len() < rest.len());
                    for part in page {
                        xml.element("Part", |xml| {
                            xml.value("PartNumber", part.number);
                            xml.value("Size", part.size);
                            xml.part_checksum(part.checksum.as_ref());
                        });
                    }
                });
            }
            if query.wants("StorageClass") {
                xml.storage_class();
            }
            if query.wants("ObjectSize") {
                xml.value("ObjectSize", self.size);
            }
        });
        headers::set(response.headers_mut(), LAST_MODIFIED, time::http_date(self.modified_ms));
        Ok(response)
    }
}

/// Encodes non-ASCII text as the encoded words of RFC 2047, because strict clients cannot read raw UTF-8 in a header.
fn encoded_words(mut text: &str) -> String {
    let mut words = Vec::new();
    while !text.is_empty() {
        // Splits after at most 45 bytes, because an encoded word may be 75 characters long, and must hold whole
        // characters.
        let (word, rest) = text.split_at(text.floor_char_boundary(45));
        words.push(format!("=?UTF-8?B?{}?=", base64(word.as_bytes())));
        text = rest;
    }
    words.join(" ")
}

impl Tags {
    /// The answer to GetObjectTagging.
    pub fn response(&self) -> S3Response {
        super::document("Tagging", |xml| self.write(xml))
    }
}
