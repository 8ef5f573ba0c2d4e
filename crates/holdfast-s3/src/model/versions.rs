//! The id of an object's version as requests and answers spell it, and the errors about versions.

use std::fmt;

use http::HeaderMap;

use crate::encoding::{headers, time};
use crate::error::ErrorCode::{InvalidArgument, MethodNotAllowed, NoSuchKey, NoSuchVersion};
use crate::error::{ErrorReason, S3Error, S3Result};

pub const VERSION_HEADER: &str = "x-amz-version-id";
pub const DELETE_MARKER_HEADER: &str = "x-amz-delete-marker";
pub const SOURCE_VERSION_HEADER: &str = "x-amz-copy-source-version-id";

/// The longest version id, which is AWS's limit.
const ID_BYTES_MAX: usize = 1_024;

/// A version id as clients spell it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum VersionName {
    /// A version id of Holdfast's own: `null`, or 32 hex digits.
    Own(u128),
    /// Another store's id, which only an imported version has.
    Foreign(Box<str>),
}

impl VersionName {
    /// The version that a bucket writes while its versioning is off or suspended.
    pub const NULL: Self = Self::Own(0);

    /// Parses a version id. Each id has only one accepted spelling, so that no other spelling evades a policy's
    /// condition on `s3:VersionId`.
    pub fn parse(text: &str) -> S3Result<Self> {
        if text == "null" {
            return Ok(Self::NULL);
        }
        let is_hex = text.len() == 32 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        if let Some(id) = u128::from_str_radix(text, 16).ok().filter(|id| is_hex && *id != 0) {
            return Ok(Self::Own(id));
        }
        let is_blank = |character: char| character.is_control() || character.is_whitespace();
        if text.is_empty() || text.len() > ID_BYTES_MAX || text.contains(is_blank) {
            return Err(S3Error::invalid_version(text));
        }
        Ok(Self::Foreign(text.into()))
    }

    pub const fn is_null(&self) -> bool {
        matches!(self, Self::Own(0))
    }

    /// Sets `x-amz-version-id` in a response to this version id.
    pub fn write_response(&self, response: &mut HeaderMap) {
        headers::set(response, VERSION_HEADER, self.to_string());
    }
}

impl fmt::Display for VersionName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Own(0) => out.write_str("null"),
            Self::Own(id) => write!(out, "{id:032x}"),
            Self::Foreign(text) => out.write_str(text),
        }
    }
}

impl S3Error {
    /// The error for a version id that no version of the bucket can have.
    #[must_use]
    pub fn invalid_version(version: impl fmt::Display) -> Self {
        let error = InvalidArgument
            .because("Invalid version id specified")
            .with_reason(ErrorReason::InvalidVersion);
        error.with("ArgumentName", "versionId").with("ArgumentValue", version)
    }

    #[must_use]
    pub fn no_such_version(key: &str, version: impl fmt::Display) -> Self {
        let error = NoSuchVersion.because("The specified version does not exist.");
        error.with("Key", key).with("VersionId", version)
    }

    /// The `NoSuchKey` error for a key whose current version is a delete marker.
    #[must_use]
    pub fn hidden_by_marker(key: &str, marker: impl fmt::Display) -> Self {
        let error = NoSuchKey.because("The specified key does not exist.").with("Key", key);
        error.with(DELETE_MARKER_HEADER, true).with(VERSION_HEADER, marker)
    }

    /// The error for a request that names a delete marker by its id, although a marker can only be deleted.
    #[must_use]
    pub fn is_marker(marker: impl fmt::Display, modified_ms: u64) -> Self {
        Self::not_on_marker(marker).with("last-modified", time::http_date(modified_ms))
    }

    /// The answer to a request that would read or change an attribute of a delete marker.
    #[must_use]
    pub fn not_on_marker(marker: impl fmt::Display) -> Self {
        let error = MethodNotAllowed.because("The specified method is not allowed against this resource.");
        let error = error.with("ResourceType", "DeleteMarker").with("allow", "DELETE");
        error.with(DELETE_MARKER_HEADER, true).with(VERSION_HEADER, marker)
    }

    /// The id of the delete marker that has caused this error.
    #[must_use]
    pub fn marker(&self) -> Option<&str> {
        let found = self.details.iter().find(|(name, _)| *name == VERSION_HEADER);
        found.map(|(_, id)| id.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_has_one_spelling() {
        for name in [VersionName::NULL, VersionName::Own(0xab), VersionName::Own(u128::MAX)] {
            assert_eq!(VersionName::parse(&name.to_string()), Ok(name));
        }
        let signed = format!("+{}", "1".repeat(31));
        for text in ["NULL", "ab", &"0".repeat(32), &"A".repeat(32), &signed] {
            assert_eq!(VersionName::parse(text), Ok(VersionName::Foreign(text.into())));
        }
        for text in ["", "a b", "a\u{1b}", &"a".repeat(ID_BYTES_MAX + 1)] {
            assert!(VersionName::parse(text).is_err(), "{text}");
        }
    }
}
