//! Reads and writes the values of HTTP headers.

use std::borrow::Cow;

use http::header::{AsHeaderName, HeaderMap, HeaderValue, IntoHeaderName};

/// The value of a header. Several lines of one name are joined by commas (RFC 9110 §5.3). Bytes
/// that are not UTF-8 become U+FFFD.
pub fn value(headers: &HeaderMap, name: impl AsHeaderName) -> Option<Cow<'_, str>> {
    let lines = headers.get_all(name).into_iter();
    // Tries the strict UTF-8 check first, because it is several times faster than the lossy conversion, and nearly
    // always passes.
    let lines = lines.map(|line| {
        str::from_utf8(line.as_bytes()).map_or_else(|_| String::from_utf8_lossy(line.as_bytes()), Cow::Borrowed)
    });
    lines.reduce(|joined, line| Cow::Owned(joined.into_owned() + "," + &line))
}

/// Sets a header, unless the value has a character that no header may hold.
pub fn set(headers: &mut HeaderMap, name: impl IntoHeaderName, value: impl Into<String>) {
    if let Ok(value) = HeaderValue::try_from(value.into()) {
        headers.insert(name, value);
    }
}

/// Parses a decimal number without sign or spaces.
#[must_use]
pub fn number(text: &str) -> Option<u64> {
    text.parse().ok().filter(|_| !text.starts_with('+'))
}

/// Parses a boolean as XML Schema writes it (`true`, `1`), or as Python does (`True`).
pub(crate) fn boolean(text: &str) -> Option<bool> {
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "1" => Some(true),
        "false" | "0" => Some(false),
        _ => None,
    }
}

#[cfg(test)]
pub(crate) fn of(pairs: &[(&'static str, &str)]) -> HeaderMap {
    let lines = pairs
        .iter()
        .map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
    lines
        .collect::<Vec<(http::HeaderName, HeaderValue)>>()
        .into_iter()
        .collect()
}
