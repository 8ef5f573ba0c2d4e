//! The boundary of an access key that sees a bucket as it was at a past time (rule I9).
//!
//! **Invariant**: this boundary is not a policy, and no release parses it as one. A key with a boundary that cannot be
//! parsed is allowed nothing. So a release that does not know these keys refuses their requests, and the backups that
//! hold them, instead of serving the present.

use std::fmt;

use serde::Deserialize;
use serde_json::{Value, json};

use crate::encoding::json::check_names;
use crate::encoding::time::iso_date;
use crate::encoding::written_time::WrittenTime;
use crate::model::names::{check_bucket_name, check_key};

/// The only member of the boundary's JSON object.
pub const ELEMENT: &str = "SeesThePast";

/// What a key that sees the past reads: the objects of one bucket whose keys have a prefix, at one time.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PastView {
    pub bucket: String,
    pub prefix: String,
    /// The versions that are dated up to and including this Unix millisecond exist for the key.
    pub at_ms: u64,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
struct Document {
    sees_the_past: Fields,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
struct Fields {
    bucket: String,
    #[serde(default)]
    prefix: String,
    at: String,
}

impl PastView {
    /// Validates the parts of a view. A time in whole seconds includes the versions of that second.
    pub fn new(bucket: &str, prefix: &str, at: &str) -> Result<Self, String> {
        check_bucket_name(bucket).map_err(|_| format!("{bucket:.80} cannot be the name of a bucket"))?;
        if !prefix.is_empty() {
            check_key(prefix).map_err(|_| format!("no object's key can begin with {prefix:.80}"))?;
        }
        let time = WrittenTime::parse_with_zone(at);
        let time = time.ok_or_else(|| format!("{at:.80} is not a time with a zone, such as 2026-03-01T14:30:00Z"))?;
        Ok(Self {
            bucket: bucket.to_owned(),
            prefix: prefix.to_owned(),
            at_ms: time.last_unix_ms(),
        })
    }

    /// Reads a boundary that a client has written. `Ok(None)`: it has no [`ELEMENT`], and so is meant as a policy.
    pub fn requested(boundary: &str) -> Result<Option<Self>, String> {
        if !serde_json::from_str::<Value>(boundary).is_ok_and(|root| root.get(ELEMENT).is_some()) {
            return Ok(None);
        }
        check_names(boundary)?;
        Self::parse(boundary).map(Some)
    }

    /// Reads a boundary that [`Self::document`] has written. Of a policy it compares only the first bytes, because
    /// every request of a key with a boundary asks.
    pub fn stored(boundary: &str) -> Option<Self> {
        boundary.strip_prefix("{\"")?.strip_prefix(ELEMENT)?;
        Self::parse(boundary).ok()
    }

    fn parse(boundary: &str) -> Result<Self, String> {
        let document: Document = serde_json::from_str(boundary).map_err(|error| error.to_string())?;
        let Fields { bucket, prefix, at } = document.sees_the_past;
        Self::new(&bucket, &prefix, &at)
    }

    /// The boundary of a key with this view.
    pub fn document(&self) -> Value {
        let mut fields = json!({ "At": iso_date(self.at_ms), "Bucket": self.bucket });
        if !self.prefix.is_empty() {
            fields["Prefix"] = json!(self.prefix);
        }
        json!({ ELEMENT: fields })
    }
}

impl fmt::Display for PastView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let slash = if self.prefix.is_empty() { "" } else { "/" };
        let at = iso_date(self.at_ms);
        write!(f, "{}{slash}{} as it was at {at}", self.bucket, self.prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::{AccessPolicy, PolicyHolder};

    #[test]
    fn the_stored_boundary_keeps_its_form_and_is_no_policy() {
        let text = r#"{"SeesThePast":{"At":"1970-01-01T00:00:05.000Z","Bucket":"photos","Prefix":"a/"}}"#;
        let view = PastView::stored(text).unwrap();
        assert_eq!(view.at_ms, 5_000);
        assert_eq!(view.document().to_string(), text);
        assert!(AccessPolicy::stored(text, PolicyHolder::AccessKey).is_err());
    }
}
