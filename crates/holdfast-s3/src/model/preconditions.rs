//! Preconditions of a read, and of the source of a copy.
//!
//! S3 follows the order of RFC 9110 §13.2.2: a condition on the ETag takes precedence over the matching
//! condition on the date. Dates have a resolution of one second.

use http::header::{AsHeaderName, HeaderMap, IF_MATCH, IF_MODIFIED_SINCE, IF_NONE_MATCH, IF_UNMODIFIED_SINCE};

use crate::encoding::headers;
use crate::encoding::time::parse_http_date;

/// The preconditions of one read. ETags are written as in a header: `*`, or a list.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Preconditions {
    pub if_match: Option<String>,
    pub if_none_match: Option<String>,
    pub if_modified_since_s: Option<u64>,
    pub if_unmodified_since_s: Option<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PreconditionResult {
    Proceed,
    /// 304: the client has the object already.
    NotModified,
    /// 412: a precondition does not hold.
    Failed,
}

impl Preconditions {
    /// The preconditions of a GET or HEAD. A date that cannot be read is ignored (§13.1.3).
    #[must_use]
    pub fn from_headers(headers: &HeaderMap) -> Self {
        Self::named(
            headers,
            [IF_MATCH, IF_NONE_MATCH, IF_MODIFIED_SINCE, IF_UNMODIFIED_SINCE],
        )
    }

    /// The preconditions on the source of a copy.
    #[must_use]
    pub fn of_copy_source(headers: &HeaderMap) -> Self {
        let names = ["match", "none-match", "modified-since", "unmodified-since"];
        Self::named(headers, names.map(|name| format!("x-amz-copy-source-if-{name}")))
    }

    fn named(headers: &HeaderMap, names: [impl AsHeaderName; 4]) -> Self {
        let values = names.map(|name| headers::value(headers, name).filter(|value| !value.is_empty()));
        let [if_match, if_none_match, modified, unmodified] = values;
        Self {
            if_match: if_match.map(String::from),
            if_none_match: if_none_match.map(String::from),
            if_modified_since_s: modified.and_then(|date| parse_http_date(&date)),
            if_unmodified_since_s: unmodified.and_then(|date| parse_http_date(&date)),
        }
    }

    /// Evaluates the preconditions for an object that exists.
    #[must_use]
    pub fn evaluate(&self, etag: &str, modified_ms: u64) -> PreconditionResult {
        let modified_s = modified_ms / 1000;
        // `If-Match` compares ETags strongly, while `If-None-Match` also accepts weak ones (RFC 9110 §8.8.3.2).
        let holds = |list: &str, takes_weak: bool| {
            let mut tags = list.split(',').map(str::trim);
            tags.any(|tag| tag == "*" || (unquoted(tag) == etag && (takes_weak || !tag.starts_with("W/"))))
        };
        match (&self.if_match, self.if_unmodified_since_s) {
            (Some(list), _) if !holds(list, false) => return PreconditionResult::Failed,
            (None, Some(since)) if modified_s > since => return PreconditionResult::Failed,
            _ => {}
        }
        match (&self.if_none_match, self.if_modified_since_s) {
            (Some(list), _) if holds(list, true) => PreconditionResult::NotModified,
            (None, Some(since)) if modified_s <= since => PreconditionResult::NotModified,
            _ => PreconditionResult::Proceed,
        }
    }
}

/// Strips an ETag of its quotes, which S3 does not require, and of the prefix `W/` of a weak ETag.
#[must_use]
pub fn unquoted(tag: &str) -> &str {
    tag.trim().trim_start_matches("W/").trim_matches('"')
}

/// Whether to honour `Range`. `If-Range` must be the object's ETag or date (§13.1.5), or else a
/// client that resumes a download would join parts of two objects.
#[must_use]
pub fn range_applies(if_range: Option<&str>, etag: &str, modified_ms: u64) -> bool {
    if_range.is_none_or(|known| known.trim_matches('"') == etag || parse_http_date(known) == Some(modified_ms / 1000))
}

#[cfg(test)]
mod tests {
    use super::PreconditionResult::{Failed, NotModified, Proceed};
    use super::*;

    #[test]
    fn an_etag_overrides_the_date_beside_it() {
        let (before, then) = ("Thu, 01 Jan 1970 00:00:09 GMT", "Thu, 01 Jan 1970 00:00:10 GMT");
        for (lines, result) in [
            (&[("if-match", "\"a\", \"e\"")][..], Proceed),
            (&[("if-match", "W/\"e\"")], Failed),
            (&[("if-none-match", "W/\"e\"")], NotModified),
            (&[("if-match", "\"f\"")], Failed),
            (&[("if-match", "e"), ("if-unmodified-since", before)], Proceed),
            (&[("if-unmodified-since", before)], Failed),
            (&[("if-unmodified-since", then)], Proceed),
            (&[("if-unmodified-since", "yesterday")], Proceed),
            (&[("if-none-match", "*")], NotModified),
            (&[("if-none-match", "a"), ("if-none-match", "e")], NotModified),
            (&[("if-none-match", "f"), ("if-modified-since", then)], Proceed),
            (&[("if-modified-since", then)], NotModified),
            (&[("if-modified-since", before)], Proceed),
        ] {
            let conditions = Preconditions::from_headers(&headers::of(lines));
            assert_eq!(conditions.evaluate("e", 10_500), result, "{lines:?}");
        }
    }
}
