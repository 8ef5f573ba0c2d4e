//! Conditions of a put, a copy, a completion or a deletion (RFC 9110 §13.1.1, §13.1.2).
//!
//! **Invariant.** A condition that cannot be read is an error. A read may ignore one, but a write
//! that did so would overwrite what the client meant to protect.
//!
//! AWS takes one ETag in `If-Match` and only `*` in `If-None-Match`. Holdfast takes all that the
//! RFC allows, and like AWS does not demand the quotes.

use http::header::{HeaderMap, IF_MATCH, IF_NONE_MATCH};

use crate::encoding::headers;
use crate::encoding::time::{parse_http_date, parse_iso_date};
use crate::error::{S3Error, S3Result};
use crate::limits::{CONDITION_ETAG_BYTES_MAX, CONDITION_ETAGS_MAX};
use crate::model::preconditions::unquoted;

const SIZE: &str = "x-amz-if-match-size";
const MODIFIED: &str = "x-amz-if-match-last-modified-time";

/// What must be true of the object that a write replaces. The default asks for nothing.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct WriteConditions {
    pub if_match: Option<EtagList>,
    pub if_none_match: Option<EtagList>,
    pub size: Option<u64>,
    pub modified_s: Option<u64>,
}

/// The value of `If-Match` or `If-None-Match`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum EtagList {
    Any,
    /// A list of ETags without quotes. An empty list matches no object.
    OneOf(Vec<String>),
}

impl WriteConditions {
    /// The conditions in the headers of a put, a copy or a completion.
    pub fn from_headers(headers: &HeaderMap) -> S3Result<Self> {
        let [if_match, if_none_match] = [IF_MATCH, IF_NONE_MATCH].map(|name| headers::value(headers, name));
        Self::on_etags(if_match.as_deref(), if_none_match.as_deref())
    }

    /// The conditions in the headers of a deletion.
    pub fn of_deletion(headers: &HeaderMap) -> S3Result<Self> {
        Ok(Self {
            size: parse_size(SIZE, headers::value(headers, SIZE).as_deref())?,
            modified_s: parse_time(MODIFIED, headers::value(headers, MODIFIED).as_deref())?,
            ..Self::from_headers(headers)?
        })
    }

    /// Parses the write conditions from the values of `If-Match` and `If-None-Match`.
    pub fn on_etags(if_match: Option<&str>, if_none_match: Option<&str>) -> S3Result<Self> {
        // Drops weak ETags from `If-Match`, which compares strongly, so that they match nothing (RFC 9110 §8.8.3.2).
        Ok(Self {
            if_match: if_match.map(|list| parse_etags("If-Match", list, false)).transpose()?,
            if_none_match: if_none_match
                .map(|list| parse_etags("If-None-Match", list, true))
                .transpose()?,
            ..Self::default()
        })
    }

    /// Whether the conditions fail if the object does not exist.
    #[must_use]
    pub const fn need_object(&self) -> bool {
        self.if_match.is_some() || self.size.is_some() || self.modified_s.is_some()
    }

    #[must_use]
    pub const fn is_empty(&self) -> bool {
        !self.need_object() && self.if_none_match.is_none()
    }
}

fn parse_etags(name: &str, list: &str, takes_weak: bool) -> S3Result<EtagList> {
    let tags = || list.split(',').map(str::trim).filter(|tag| !tag.is_empty());
    if !(1..=CONDITION_ETAGS_MAX).contains(&tags().count()) || tags().any(|tag| tag.len() > CONDITION_ETAG_BYTES_MAX) {
        let rule =
            format!("must be *, or 1 to {CONDITION_ETAGS_MAX} ETags of at most {CONDITION_ETAG_BYTES_MAX} bytes");
        return Err(S3Error::invalid_argument(name, list, &rule));
    }
    // Treats a quoted `"*"` as the wildcard, because a client that quotes every value means that. As an ETag it would
    // exclude nothing.
    if tags().any(|tag| unquoted(tag) == "*") {
        return Ok(EtagList::Any);
    }
    let compared = tags().filter(|tag| takes_weak || !tag.starts_with("W/"));
    Ok(EtagList::OneOf(compared.map(|tag| unquoted(tag).to_owned()).collect()))
}

pub(crate) fn parse_size(name: &str, text: Option<&str>) -> S3Result<Option<u64>> {
    let invalid = |text| S3Error::invalid_argument(name, text, "must be a number of bytes");
    text.map(|text| headers::number(text.trim()).ok_or_else(|| invalid(text)))
        .transpose()
}

/// Parses the date of a condition into Unix seconds. Accepts an HTTP date, which SDKs send, and ISO 8601, which
/// listings show.
pub(crate) fn parse_time(name: &str, text: Option<&str>) -> S3Result<Option<u64>> {
    let invalid = |text| S3Error::invalid_argument(name, text, "must be a date such as Fri, 02 Jan 2026 03:04:05 GMT");
    let parse = |text| {
        parse_http_date(text)
            .or_else(|| parse_iso_date(text))
            .ok_or_else(|| invalid(text))
    };
    text.map(str::trim).map(parse).transpose()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weak_tags_count_only_in_if_none_match() {
        let list = Some("\"a\", W/\"b\",c,");
        let conditions = WriteConditions::on_etags(list, list).unwrap();
        let one_of = |tags: &[&str]| Some(EtagList::OneOf(tags.iter().map(ToString::to_string).collect()));
        assert_eq!(conditions.if_match, one_of(&["a", "c"]));
        assert_eq!(conditions.if_none_match, one_of(&["a", "b", "c"]));
    }

    #[test]
    fn a_condition_that_cannot_be_read_is_refused() {
        let (many, long) = (
            "a,".repeat(CONDITION_ETAGS_MAX + 1),
            "a".repeat(CONDITION_ETAG_BYTES_MAX + 1),
        );
        for line in [
            ("if-match", ""),
            ("if-none-match", ","),
            ("if-match", &many),
            ("if-match", &long),
            (SIZE, "-1"),
            (MODIFIED, "yesterday"),
        ] {
            assert!(WriteConditions::of_deletion(&headers::of(&[line])).is_err(), "{line:?}");
        }
    }
}
