//! Percent-encoding, and the query of a URL.

use std::borrow::Cow;

use percent_encoding::{AsciiSet, CONTROLS, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::encoding::binary::from_hex;
use crate::error::ErrorCode::InvalidURI;
use crate::error::S3Result;

/// The characters to percent-encode in a URL component: all but the unreserved characters of RFC 3986.
const COMPONENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
const PATH: &AsciiSet = &COMPONENT.remove(b'/');
const LISTED: &AsciiSet = &PATH.remove(b'*');
/// The most query parameters in a URL, far more than any operation has. It bounds the linear searches among them.
const PARAMETERS_MAX: usize = 256;

pub fn encode_component(text: &str) -> Cow<'_, str> {
    utf8_percent_encode(text, COMPONENT).into()
}

pub(crate) fn encode_path(text: &str) -> Cow<'_, str> {
    utf8_percent_encode(text, PATH).into()
}

/// Percent-encodes a key or prefix for a listing with `encoding-type=url`.
pub(crate) fn encode_listed(text: &str) -> Cow<'_, str> {
    utf8_percent_encode(text, LISTED).into()
}

/// Percent-encodes a key for a link. Browsers resolve `.` and `..` between slashes, so a key with such a segment gets
/// its slashes encoded.
pub(crate) fn encode_key(key: &str) -> Cow<'_, str> {
    if key.split('/').any(|segment| matches!(segment, "." | "..")) {
        encode_component(key)
    } else {
        encode_path(key)
    }
}

/// Percent-encodes the spaces, control characters and non-ASCII text in a URL that a person wrote. Its escapes, its
/// query and its fragment keep their meaning.
pub(crate) fn encode_location(url: &str) -> Cow<'_, str> {
    const LOCATION: &AsciiSet = &CONTROLS.add(b' ');
    utf8_percent_encode(url, LOCATION).into()
}

/// Whether two hex digits follow each `%`.
pub(crate) fn has_valid_escapes(text: &str) -> bool {
    text.split('%')
        .skip(1)
        .all(|rest| rest.get(..2).and_then(from_hex::<1>).is_some())
}

pub fn decode(text: &str) -> S3Result<Cow<'_, str>> {
    let decoded = percent_decode_str(text).decode_utf8();
    decoded.map_err(|_| InvalidURI.because("Couldn't parse the specified URI: it is not percent-encoded UTF-8."))
}

/// The decoded parameters of a URL. Signature and operation read this one list, so they cannot
/// disagree about what was asked.
#[derive(Debug, Default)]
pub struct Parameters(Vec<(String, String)>);

impl Parameters {
    /// Parses a query string as the URL Standard §5.1 does, so `+` is a space.
    pub fn parse(query: Option<&str>) -> S3Result<Self> {
        let decoded = |text: &str| {
            percent_decode_str(&text.replace('+', " "))
                .decode_utf8_lossy()
                .into_owned()
        };
        let mut pairs = Vec::new();
        for pair in query.unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
            if pairs.len() == PARAMETERS_MAX {
                return Err(InvalidURI.because(format!("A URL may have {PARAMETERS_MAX} parameters at most.")));
            }
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            pairs.push((decoded(name), decoded(value)));
        }
        Ok(Self(pairs))
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    #[must_use]
    pub fn get(&self, name: &str) -> Option<&str> {
        self.iter().find(|(known, _)| *known == name).map(|(_, value)| value)
    }

    /// The value of the parameter `name`, or an empty string if it is absent.
    pub(crate) fn text(&self, name: &str) -> String {
        self.get(name).unwrap_or_default().to_owned()
    }
}
