//! Reads the arguments that several commands take: names, paths, durations and limits.

use std::str::FromStr;

use holdfast_client::HfUri;
use holdfast_client::uri::{SCHEMES, UriError};
use holdfast_s3::model::names::{check_bucket_name, check_user_name};

use crate::byte_size::ByteSize;

pub const DAY_S: u64 = 24 * 3600;
const UNITS: [(char, u64); 5] = [('s', 1), ('m', 60), ('h', 3600), ('d', DAY_S), ('w', 7 * DAY_S)];
pub const OFF: &str = "off";

/// One end of a copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PathOrUri {
    Uri(HfUri),
    Path(std::path::PathBuf),
    /// Standard input or output.
    Stdio,
}

impl FromStr for PathOrUri {
    type Err = UriError;
    fn from_str(text: &str) -> Result<Self, UriError> {
        if text == "-" {
            return Ok(Self::Stdio);
        }
        if SCHEMES.iter().any(|scheme| text.starts_with(scheme)) {
            return text.parse().map(Self::Uri);
        }
        if text.is_empty() {
            return Err(UriError::Empty);
        }
        Ok(Self::Path(text.into()))
    }
}

/// Reads an argument that is BUCKET or hf://BUCKET.
pub fn bucket_name(text: &str) -> Result<String, &'static str> {
    let name = text
        .strip_prefix("hf://")
        .or_else(|| text.strip_prefix("s3://"))
        .unwrap_or(text)
        .trim_end_matches('/');
    check_bucket_name(name).map_err(
        |_| "write the name of one bucket, without a folder: 3 to 63 lower-case letters, digits, dots and dashes",
    )?;
    Ok(name.to_owned())
}

/// Reads an argument that is the name of a user.
pub fn user_name(text: &str) -> Result<String, String> {
    check_user_name(text).map_err(|error| error.message)?;
    Ok(text.to_owned())
}

/// Reads a time such as `30d`.
pub fn duration_s(text: &str) -> Option<u64> {
    let (count, unit_s) = UNITS
        .iter()
        .find_map(|(unit, unit_s)| Some((text.strip_suffix(*unit)?, *unit_s)))?;
    count
        .parse::<u64>()
        .ok()?
        .checked_mul(unit_s)
        .filter(|seconds| *seconds > 0)
}

/// A value, or `off`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OrOff<T>(pub Option<T>);

pub fn or_off<T>(text: &str, read: impl Fn(&str) -> Result<T, String>) -> Result<OrOff<T>, String> {
    let is_off = [OFF, "none", "never", "false"]
        .iter()
        .any(|word| text.trim().eq_ignore_ascii_case(word));
    (!is_off).then(|| read(text.trim())).transpose().map(OrOff)
}

/// Unlike a capacity, a quota may have a fraction.
pub fn size(text: &str) -> Result<OrOff<u64>, String> {
    or_off(text, |text| {
        let fraction = text.split_once('.').map_or("", |(_, rest)| rest);
        let places = fraction.bytes().take_while(u8::is_ascii_digit).count();
        match text.replacen('.', "", 1).parse::<ByteSize>() {
            // Three places could be a separator of thousands.
            Ok(ByteSize(scaled)) if places <= 2 => Ok(scaled / 10_u64.pow(places as u32)),
            _ => Err("write a size such as 2TB, 1.5TiB or 500GB, or off".to_owned()),
        }
    })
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
            ["1.000GB", "1,5TB", "1.2.3", "."]
                .iter()
                .all(|text| size(text).is_err())
        );
    }
}
