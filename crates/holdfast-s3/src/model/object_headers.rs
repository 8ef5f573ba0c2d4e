//! The headers that are stored with an object. S3, REST and gRPC share them.
//!
//! **Invariant.** Stored headers have lower-case names and are sorted by name.

use http::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};

use crate::encoding::headers;
use crate::error::ErrorCode::{InvalidArgument, MetadataTooLarge};
use crate::error::S3Result;
use crate::limits::{OBJECT_HEADERS_BYTES_MAX, USER_METADATA_BYTES_MAX};
use crate::model::checksum::{self, ALGORITHM_HEADER, Algorithm, Checksum, TYPE_HEADER, UploadChecksum};
use crate::model::encryption;

/// Content type of an object that was written without one.
pub const CONTENT_TYPE_DEFAULT: &str = "binary/octet-stream";
pub const USER_METADATA_PREFIX: &str = "x-amz-meta-";
/// The prefix of the stored headers that hold an ACL, tags or a key. No client can send them.
pub const OWN_PREFIX: &str = "holdfast-";
pub const WEBSITE_REDIRECT: &str = "x-amz-website-redirect-location";

/// Whether this header is stored with an object. `name` must be in lower case.
#[must_use]
pub fn is_stored(name: &str) -> bool {
    let describes_content = |rest| matches!(rest, "disposition" | "encoding" | "language" | "type");
    name.starts_with(USER_METADATA_PREFIX)
        || name.strip_prefix("content-").is_some_and(describes_content)
        || matches!(name, "cache-control" | "expires" | WEBSITE_REDIRECT)
}

/// Whether a response contains this stored header only on request, or never.
#[must_use]
pub fn is_internal(name: &str) -> bool {
    name.starts_with(checksum::HEADER_PREFIX) || name.starts_with(OWN_PREFIX)
}

/// MinIO's spelling of a stored header, such as `X-Amz-Meta-City` and `content-type`. Its clients compare exactly.
#[must_use]
pub fn minio_spelling(name: &str) -> String {
    let mut spelled = name.to_owned();
    if name.starts_with("x-amz-") {
        let word_starts = name.match_indices('-').map(|(at, _)| at + 1);
        for at in word_starts.chain([0]) {
            if let Some(letter) = spelled.get_mut(at..=at) {
                letter.make_ascii_uppercase();
            }
        }
    }
    spelled
}

/// The stored headers that every reader of the object may see, even a reader without its encryption key.
pub fn shown<T: FromIterator<(String, String)>>(stored: &[(String, String)]) -> T {
    let is_encrypted = stored.iter().any(|(name, _)| name.starts_with(encryption::SSE_HEADER));
    stored
        .iter()
        .filter(|(name, _)| !(name.starts_with(OWN_PREFIX) || is_encrypted && is_internal(name)))
        .cloned()
        .collect()
}

/// Collects the headers of a write request that are stored with the object. Refuses them if they are too large or not
/// UTF-8.
pub fn from_request(request: &HeaderMap) -> S3Result<Vec<(String, String)>> {
    let mut kept = Vec::new();
    for name in request.keys().filter(|name| is_stored(name.as_str())) {
        if request
            .get_all(name)
            .iter()
            .any(|line| str::from_utf8(line.as_bytes()).is_err())
        {
            return Err(InvalidArgument.because(format!("The value of header {name} is not valid UTF-8.")));
        }
        let mut value = headers::value(request, name).unwrap_or_default().into_owned();
        if name == "content-encoding" {
            // Removes `aws-chunked` from `Content-Encoding`, because it describes the framing of the request, not the
            // object.
            let codings = value
                .split(',')
                .filter(|coding| !coding.trim().eq_ignore_ascii_case("aws-chunked"));
            value = codings
                .collect::<Vec<_>>()
                .join(",")
                .trim_matches([' ', ','])
                .to_owned();
        }
        if !value.is_empty() || name.as_str().starts_with(USER_METADATA_PREFIX) {
            kept.push((name.as_str().to_owned(), value));
        }
    }
    sort_and_check(kept)
}

/// Sorts headers by name, and refuses them if they are too large.
pub fn sort_and_check(mut headers: Vec<(String, String)>) -> S3Result<Vec<(String, String)>> {
    for (prefix, bytes_max) in [
        (USER_METADATA_PREFIX, USER_METADATA_BYTES_MAX),
        ("", OBJECT_HEADERS_BYTES_MAX),
    ] {
        let sizes = headers
            .iter()
            .filter_map(|(name, value)| Some(name.strip_prefix(prefix)?.len() + value.len()));
        let size: usize = sizes.sum();
        if size > bytes_max {
            let error =
                MetadataTooLarge.because(format!("Your metadata headers exceed the limit of {bytes_max} bytes."));
            return Err(error.with("Size", size).with("MaxSizeAllowed", bytes_max));
        }
    }
    headers.sort_unstable();
    Ok(headers)
}

#[must_use]
pub fn get<'a>(headers: &'a [(String, String)], name: &str) -> Option<&'a str> {
    headers
        .iter()
        .find(|(known, _)| known == name)
        .map(|(_, value)| value.as_str())
}

/// Sets a header in a sorted list.
pub fn set(headers: &mut Vec<(String, String)>, name: &str, value: String) {
    match headers.binary_search_by(|(known, _)| known.as_str().cmp(name)) {
        Ok(at) => headers[at].1 = value,
        Err(at) => headers.insert(at, (name.to_owned(), value)),
    }
}

/// Adds an object's stored headers to a response, except its checksum. There is always a content
/// type.
pub fn write_response(stored: &[(String, String)], response: &mut HeaderMap) {
    response.insert(CONTENT_TYPE, HeaderValue::from_static(CONTENT_TYPE_DEFAULT));
    for (name, value) in stored.iter().filter(|(name, _)| !is_internal(name)) {
        if let Ok(name) = HeaderName::try_from(name) {
            headers::set(response, name, value);
        }
    }
}

/// Adds the stored headers that a 304 must repeat (RFC 9110 §15.4.5).
pub fn write_not_modified(stored: &[(String, String)], response: &mut HeaderMap) {
    for name in ["cache-control", "expires"] {
        if let Some(value) = get(stored, name) {
            headers::set(response, name, value);
        }
    }
}

impl Checksum {
    /// The checksum among the stored headers of an object or a part.
    #[must_use]
    pub fn stored(headers: &[(String, String)]) -> Option<Self> {
        headers.iter().find_map(|(name, value)| {
            Some(Self {
                algorithm: Algorithm::from_header(name)?,
                value: value.clone(),
            })
        })
    }

    /// Adds the checksum to headers that will be stored.
    pub fn store(&self, headers: &mut Vec<(String, String)>) {
        set(headers, self.algorithm.header(), self.value.clone());
    }
}

impl UploadChecksum {
    /// Reads the chosen checksum from the stored headers of an upload.
    #[must_use]
    pub fn stored(headers: &[(String, String)]) -> Option<Self> {
        let find = |name| get(headers, name);
        Self::from_names(find(ALGORITHM_HEADER), find(TYPE_HEADER)).ok()?
    }

    /// Adds the chosen checksum algorithm and type to the headers that are stored with an upload.
    pub fn store(self, headers: &mut Vec<(String, String)>) {
        set(headers, ALGORITHM_HEADER, self.algorithm.name().to_owned());
        set(headers, TYPE_HEADER, self.kind.name().to_owned());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stores_headers_that_describe_the_object() {
        let request = headers::of(&[
            ("x-amz-meta-b", "grün"),
            ("x-amz-meta-a", "1"),
            ("x-amz-meta-a", "1b"),
            ("content-encoding", "AWS-CHUNKED, gzip"),
            ("authorization", "secret"),
            ("content-length", "5"),
        ]);
        let mut stored = from_request(&request).unwrap();
        set(&mut stored, "expires", "0".to_owned());
        let lines: Vec<String> = stored.iter().map(|(name, value)| format!("{name}={value}")).collect();
        assert_eq!(
            lines.join(" "),
            "content-encoding=gzip expires=0 x-amz-meta-a=1,1b x-amz-meta-b=grün"
        );
    }

    #[test]
    fn metadata_is_bounded_and_must_be_text() {
        for (name, value, code) in [
            ("x-amz-meta-a", vec![b'x'; 2048], MetadataTooLarge),
            ("cache-control", vec![b'x'; 17_000], MetadataTooLarge),
            ("x-amz-meta-a", vec![0xff], InvalidArgument),
        ] {
            let request = HeaderMap::from_iter([(HeaderName::from_static(name), value.try_into().unwrap())]);
            assert_eq!(from_request(&request).unwrap_err().code, code);
        }
    }
}
