//! Names buckets and objects: `hf://bucket/key`, or `s3://bucket/key` as for aws.
//!
//! Keys are taken exactly as written. Only keys that a URL cannot carry are refused, because the
//! request would reach another object, or the bucket.

use std::fmt;
use std::str::FromStr;

use holdfast_s3::limits::KEY_BYTES_MAX;
use holdfast_s3::model::addresses::path_in;

use crate::error::Error;
use crate::shell_quote::quote;

/// A bucket, and perhaps a key or prefix in it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HfUri {
    pub bucket: String,
    /// The object key or prefix: everything after the bucket's slash. Empty if the URI names the bucket itself.
    pub key: String,
    /// The id of the version to read or to remove, or `None` for the current version. It is not part of the URI's text
    /// form.
    pub version: Option<String>,
}

/// Why a text cannot be parsed as the URI of a bucket or object.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum UriError {
    #[error("write a path or hf://BUCKET/KEY")]
    Empty,
    #[error("`{0}` does not begin with hf://: write hf://BUCKET/KEY")]
    OtherScheme(String),
    #[error("`{0}` does not name a bucket: write hf://BUCKET/KEY")]
    NoBucket(String),
}

/// Why an object key cannot be used in a URL.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    #[error("the key is empty")]
    Empty,
    #[error("a key has at most {KEY_BYTES_MAX} bytes")]
    TooLong,
    /// The key has a segment `.` or `..`, which URL normalisation would remove.
    #[error("a URL cannot have `.` or `..` between slashes")]
    DotSegment,
}

/// Encodes a key for the path of a URL.
pub(crate) fn encode_path(key: &str) -> String {
    let mut text = String::with_capacity(key.len());
    for byte in key.bytes() {
        match byte {
            b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' | b'/' => text.push(char::from(byte)),
            byte => text.push_str(&format!("%{byte:02X}")),
        }
    }
    text
}

/// The ways in which a URI may begin.
pub const SCHEMES: [&str; 2] = ["hf://", "s3://"];

impl HfUri {
    pub fn new(bucket: impl Into<String>, key: impl Into<String>) -> Self {
        Self {
            bucket: bucket.into(),
            key: key.into(),
            version: None,
        }
    }

    #[must_use]
    pub fn with_version(self, version: Option<String>) -> Self {
        Self { version, ..self }
    }

    /// Quotes the URI for a command that the user may paste into a shell. The key is untrusted, because any writer may
    /// have chosen it.
    pub fn quoted(&self) -> String {
        quote(&self.to_string())
    }

    /// The object key. Fails if the URI does not name an object.
    pub fn object(&self) -> Result<&str, Error> {
        check_key(&self.key).map_err(|why| {
            Error::usage(
                format!("{self} does not name an object: {why}"),
                "write hf://BUCKET/KEY with a whole key",
            )
        })?;
        Ok(&self.key)
    }

    /// The bucket's name. Fails if the URI also has a key.
    pub fn whole_bucket(&self) -> Result<&str, Error> {
        if self.key.is_empty() {
            return Ok(&self.bucket);
        }
        Err(Error::usage(
            format!("{self} names an object, not a bucket"),
            format!("write hf://{}", self.bucket),
        ))
    }

    pub fn with_key(&self, key: impl Into<String>) -> Self {
        Self::new(self.bucket.clone(), key)
    }
}

/// Checks that a URL can carry `key` and still reach that object.
pub fn check_key(key: &str) -> Result<(), KeyError> {
    if key.is_empty() {
        return Err(KeyError::Empty);
    }
    if key.len() > KEY_BYTES_MAX {
        return Err(KeyError::TooLong);
    }
    if key.split('/').any(|segment| segment == "." || segment == "..") {
        return Err(KeyError::DotSegment);
    }
    Ok(())
}

impl fmt::Display for HfUri {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "hf://{}", self.bucket)?;
        if !self.key.is_empty() {
            write!(f, "/{}", self.key)?;
        }
        Ok(())
    }
}

impl FromStr for HfUri {
    type Err = UriError;

    /// Parses `hf://bucket/key`, `s3://bucket/key`, `arn:aws:s3:::bucket/key` or `bucket/key`.
    fn from_str(text: &str) -> Result<Self, UriError> {
        let rest = match path_in(text) {
            Some(rest) => rest,
            None if text.contains("://") => return Err(UriError::OtherScheme(text.to_owned())),
            None => text,
        };
        let (bucket, key) = rest.split_once('/').unwrap_or((rest, ""));
        if bucket.is_empty() {
            return Err(UriError::NoBucket(text.to_owned()));
        }
        Ok(Self::new(bucket, key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn remote(bucket: &str, key: &str) -> HfUri {
        HfUri::new(bucket, key)
    }

    #[test]
    fn both_schemes_and_none_name_the_same_place() {
        for text in [
            "hf://photos/2026/kelp.jpg",
            "s3://photos/2026/kelp.jpg",
            "photos/2026/kelp.jpg",
        ] {
            assert_eq!(HfUri::from_str(text), Ok(remote("photos", "2026/kelp.jpg")));
        }
        assert_eq!(HfUri::from_str("hf://photos"), Ok(remote("photos", "")));
        assert_eq!(HfUri::from_str("hf://photos/"), Ok(remote("photos", "")));
    }

    #[test]
    fn keys_are_taken_as_written() {
        for key in ["/leading", "a//b", "a b%20+c?d#e", "trailing/", "ключ/鍵", "hf://x"] {
            assert_eq!(HfUri::from_str(&format!("hf://b/{key}")), Ok(remote("b", key)));
        }
        assert_eq!(HfUri::from_str("hf://b//x"), Ok(remote("b", "/x")));
    }

    #[test]
    fn keys_that_urls_would_change_are_refused() {
        for key in ["", "..", "a/../b", "./a", "a/."] {
            assert!(check_key(key).is_err(), "{key}");
            assert!(remote("b", key).object().is_err(), "{key}");
        }
        for key in ["a", ".hidden", "a/..b", "a..b/c."] {
            assert!(check_key(key).is_ok(), "{key}");
        }
        assert!(check_key(&"k".repeat(1025)).is_err());
    }

    #[test]
    fn a_bucket_is_not_a_key() {
        assert_eq!(remote("b", "").whole_bucket(), Ok("b"));
        assert!(remote("b", "k").whole_bucket().is_err());
        assert_eq!(remote("b", "k").to_string(), "hf://b/k");
    }
}
