//! The tags of buckets and objects.
//!
//! Unlike in AWS, a tag may have any printable character: release 0.2.0 accepted those, and programs rely on it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use http::HeaderMap;

use crate::encoding::url::{Parameters, encode_component};
use crate::encoding::xml::{Element, XmlWriter, malformed};
use crate::encoding::{headers, xml};
use crate::error::ErrorCode::InvalidTag;
use crate::error::{S3Error, S3Result};

pub const REQUEST_HEADER: &str = "x-amz-tagging";
/// The stored header with the tags that a sibling was written with, in the form of [`REQUEST_HEADER`].
pub const STORED_HEADER: &str = "holdfast-tags";
const OF_OBJECT_MAX: usize = 10;
/// The longest key of a tag, in UTF-16 code units, which is how AWS counts.
const KEY_UNITS_MAX: usize = 128;
const VALUE_UNITS_MAX: usize = 256;

#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Tags(pub BTreeMap<String, String>);

impl Tags {
    fn checked(pairs: Vec<(String, String)>, count_max: usize) -> S3Result<Self> {
        if pairs.len() > count_max {
            return Err(InvalidTag.because(format!("There may be {count_max} tags at most.")));
        }
        let mut tags = BTreeMap::new();
        for (key, value) in pairs {
            let fits =
                |text: &str, units_max| text.encode_utf16().count() <= units_max && !text.contains(char::is_control);
            let rule = if key.is_empty() || !fits(&key, KEY_UNITS_MAX) {
                "A tag's key must have 1 to 128 characters, and no control character."
            } else if !fits(&value, VALUE_UNITS_MAX) {
                "A tag's value may have 256 characters, and no control character."
            } else if key.starts_with("aws:") {
                "A tag's key must not begin with aws:."
            } else if tags.insert(key.clone(), value).is_some() {
                "Two tags have the same key."
            } else {
                continue;
            };
            return Err(InvalidTag.because(rule).with("TagKey", format_args!("{key:.128}")));
        }
        Ok(Self(tags))
    }

    /// Removes all `Tag` elements from `parent`, and parses them.
    pub(crate) fn take(parent: &mut Element, count_max: usize) -> S3Result<Self> {
        let read = |mut tag: Element| {
            let pair = (tag.take_required("Key")?, tag.take_required("Value")?);
            tag.finish().map(|()| pair)
        };
        Self::checked(
            parent.take_all("Tag").into_iter().map(read).collect::<S3Result<_>>()?,
            count_max,
        )
    }

    pub(crate) fn of_root(mut root: Element, count_max: usize) -> S3Result<Self> {
        let tags = root.take_with("TagSet", |set| Self::take(set, count_max))?;
        root.finish()?;
        tags.ok_or_else(|| malformed("Tagging lacks TagSet"))
    }

    pub(crate) fn of_object(document: &[u8]) -> S3Result<Self> {
        Self::of_root(xml::parse(document, "Tagging")?, OF_OBJECT_MAX)
    }

    /// Validates new tags for an object.
    pub fn for_object(pairs: Vec<(String, String)>) -> S3Result<Self> {
        Self::checked(pairs, OF_OBJECT_MAX)
    }

    pub fn from_headers(sent: &HeaderMap) -> S3Result<Self> {
        let Some(text) = headers::value(sent, REQUEST_HEADER) else {
            return Ok(Self::default());
        };
        let is_valid = |pairs: &Vec<(String, String)>| {
            let mut keys = BTreeSet::new();
            pairs.iter().all(|(key, _)| keys.insert(key))
        };
        let pairs = decoded_pairs(&text).filter(is_valid).ok_or_else(|| {
            S3Error::invalid_argument(
                REQUEST_HEADER,
                &text,
                "must be KEY=VALUE&…, percent-encoded, with each key once",
            )
        })?;
        Self::checked(pairs, OF_OBJECT_MAX)
    }

    pub fn stored(text: Option<&str>) -> Self {
        Self(text.and_then(decoded_pairs).into_iter().flatten().collect())
    }

    /// Whether `text` is the stored form of a valid, non-empty set of object tags.
    #[must_use]
    pub fn is_stored_form(text: &str) -> bool {
        !text.is_empty() && decoded_pairs(text).is_some_and(|pairs| Self::checked(pairs, OF_OBJECT_MAX).is_ok())
    }

    pub(crate) fn includes(&self, wanted: &Self) -> bool {
        wanted.0.iter().all(|(key, value)| self.0.get(key) == Some(value))
    }

    pub(crate) fn write(&self, xml: &mut XmlWriter) {
        xml.element("TagSet", |xml| {
            for (key, value) in &self.0 {
                xml.element("Tag", |xml| {
                    xml.text("Key", key);
                    xml.text("Value", value);
                });
            }
        });
    }
}

/// Writes the stored form of the tags. Only ASCII characters are percent-encoded, so that the longest tags fit into the
/// headers of a sibling.
impl fmt::Display for Tags {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let encode = |text: &str| -> String {
            let characters = text.split_inclusive(|_| true);
            characters
                .map(|one| {
                    if one.is_ascii() {
                        encode_component(one)
                    } else {
                        one.into()
                    }
                })
                .collect()
        };
        let pairs: Vec<String> = self
            .0
            .iter()
            .map(|(key, value)| format!("{}={}", encode(key), encode(value)))
            .collect();
        f.write_str(&pairs.join("&"))
    }
}

fn decoded_pairs(text: &str) -> Option<Vec<(String, String)>> {
    let pairs = Parameters::parse(Some(text)).ok()?;
    Some(pairs.iter().map(|(key, value)| (key.into(), value.into())).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_character_survives_the_stored_form() {
        let tags = Tags(
            [
                ("a b+&=%41".into(), "größe\u{2028}🙂".into()),
                ("empty".into(), String::new()),
            ]
            .into(),
        );
        assert_eq!(Tags::stored(Some(&tags.to_string())), tags);
        assert_eq!(Tags::stored(Some("")), Tags::default());
    }

    #[test]
    fn a_header_may_have_any_printable_character_but_no_repeated_key() {
        use crate::error::ErrorCode::InvalidArgument;
        for (text, code) in [
            ("a=1,b=2", None),
            ("a=1&a=2", Some(InvalidArgument)),
            ("a=R%26D&b=(draft)", None),
            ("a=%00", Some(InvalidTag)),
            ("aws:a=1", Some(InvalidTag)),
            ("a=1%2B1%3D2&b+c=gr%C3%BCn&d", None),
        ] {
            let tags = Tags::from_headers(&headers::of(&[(REQUEST_HEADER, text)]));
            assert_eq!(tags.err().map(|error| error.code), code, "{text}");
        }
    }
}
