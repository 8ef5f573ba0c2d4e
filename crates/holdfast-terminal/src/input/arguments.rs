//! Parses the arguments that several commands share: names, paths and limits.

use std::str::FromStr;

use holdfast_client::HfUri;
use holdfast_client::uri::UriError;
use holdfast_s3::model::addresses::{bucket_in, name_in_arn, path_in};
use holdfast_s3::model::names::{check_bucket_name, check_group_name, check_policy_name, check_user_name};

use crate::input::byte_size::ByteSize;
use crate::input::flags::path_argument;

pub const OFF: &str = "off";

/// The source or target of a copy: an object's URI, a local path, or a standard stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PathOrUri {
    Uri(HfUri),
    Path(std::path::PathBuf),
    /// Standard input or output.
    Stdio,
}

impl FromStr for PathOrUri {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        if text == "-" {
            return Ok(Self::Stdio);
        }
        if path_in(text).is_some() {
            return text.parse().map(Self::Uri).map_err(|error: UriError| error.to_string());
        }
        if text.is_empty() {
            return Err(UriError::Empty.to_string());
        }
        path_argument(text).map(Self::Path)
    }
}

/// Reads an argument that is the name, the address or the ARN of a bucket.
pub fn bucket_name(text: &str) -> Result<String, &'static str> {
    let name = bucket_in(text);
    check_bucket_name(name).map_err(
        |_| "write the name of one bucket, without a folder: 3 to 63 lower-case letters, digits, dots and dashes",
    )?;
    Ok(name.to_owned())
}

/// Reads an argument that is the name or the ARN of a user.
pub fn user_name(text: &str) -> Result<String, String> {
    let name = name_in_arn("user", text).unwrap_or(text);
    check_user_name(name).map_err(|error| error.message)?;
    Ok(name.to_owned())
}

/// Reads an argument that is the name or the ARN of a group.
pub fn group_name(text: &str) -> Result<String, String> {
    let name = name_in_arn("group", text).unwrap_or(text);
    check_group_name(name).map_err(|error| error.message)?;
    Ok(name.to_owned())
}

/// Reads an argument that is the name or the ARN of a webhook. The server checks the name.
pub fn webhook_name(text: &str) -> Result<String, String> {
    Ok(text.strip_prefix("arn:aws:sqs:::").unwrap_or(text).to_owned())
}

/// Reads an argument that is the name or the ARN of a policy.
pub fn policy_name(text: &str) -> Result<String, String> {
    let name = name_in_arn("policy", text).unwrap_or(text);
    check_policy_name(name).map_err(|error| error.message)?;
    Ok(name.to_owned())
}

/// An argument that is either a value, or `off`, which is `None`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OrOff<T>(pub Option<T>);

pub fn or_off<T>(text: &str, read: impl Fn(&str) -> Result<T, String>) -> Result<OrOff<T>, String> {
    let is_off = [OFF, "none", "never", "false"]
        .iter()
        .any(|word| text.trim().eq_ignore_ascii_case(word));
    (!is_off).then(|| read(text.trim())).transpose().map(OrOff)
}

pub fn bytes(text: &str) -> Result<u64, String> {
    text.parse().map(|ByteSize(bytes)| bytes).map_err(|why| why.to_string())
}

pub fn size(text: &str) -> Result<OrOff<u64>, String> {
    or_off(text, bytes)
}

pub fn count(text: &str) -> Result<OrOff<u64>, String> {
    or_off(text, |text| {
        text.parse().map_err(|_| "write only digits, or off".to_owned())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_can_tell_paths_from_places() {
        assert_eq!(PathOrUri::from_str("-"), Ok(PathOrUri::Stdio));
        assert_eq!(
            PathOrUri::from_str("photos/kelp.jpg"),
            Ok(PathOrUri::Path("photos/kelp.jpg".into()))
        );
        assert_eq!(
            PathOrUri::from_str("s3://b/k"),
            Ok(PathOrUri::Uri(HfUri::new("b", "k")))
        );
        assert!(PathOrUri::from_str("hf:///k").is_err());
        assert!(HfUri::from_str("http://b/k").is_err());
    }

    #[test]
    fn a_quota_may_have_a_fraction() {
        assert_eq!(
            ["1.5TB", "0.25 KiB", "7"].map(|text| size(text).unwrap().0),
            [1_500_000_000_000, 256, 7].map(Some)
        );
        assert!(
            ["1.5", "1.000GB", "1,5TB", "1.2.3", "."]
                .iter()
                .all(|text| size(text).is_err())
        );
    }
}
