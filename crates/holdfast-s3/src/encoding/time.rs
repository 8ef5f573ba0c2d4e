//! The formats in which S3 writes a point in time. No function here reads the clock.

use std::time::{Duration, UNIX_EPOCH};

use jiff::Timestamp;
use jiff::fmt::temporal::DateTimePrinter;

fn timestamp(unix_ms: u64) -> Timestamp {
    Timestamp::from_millisecond(unix_ms.try_into().unwrap_or(i64::MAX)).unwrap_or(Timestamp::MAX)
}

/// Formats a time for S3's XML, as in `2026-01-02T03:04:05.678Z`.
#[must_use]
pub fn iso_date(unix_ms: u64) -> String {
    let mut text = String::new();
    push_iso_date(unix_ms, &mut text);
    text
}

pub(crate) fn push_iso_date(unix_ms: u64, out: &mut String) {
    const PRINTER: DateTimePrinter = DateTimePrinter::new().precision(Some(3));
    PRINTER
        .print_timestamp(&timestamp(unix_ms), out)
        .expect("a string takes any text");
}

/// Formats a time for the audit log, as in `2026-01-02T03:04:05.678901Z`.
#[must_use]
pub fn iso_date_us(unix_us: u64) -> String {
    const PRINTER: DateTimePrinter = DateTimePrinter::new().precision(Some(6));
    let time = Timestamp::from_microsecond(unix_us.try_into().unwrap_or(i64::MAX));
    PRINTER.timestamp_to_string(&time.unwrap_or(Timestamp::MAX))
}

/// Formats a time for server access logs, as in `02/Jan/2026:03:04:05 +0000`.
pub(crate) fn log_date(unix_ms: u64) -> String {
    timestamp(unix_ms).strftime("%d/%b/%Y:%H:%M:%S +0000").to_string()
}

/// Formats a time for signatures, as in `20260102T030405Z`.
#[must_use]
pub fn amz_date(unix_s: u64) -> String {
    timestamp(unix_s.saturating_mul(1000))
        .strftime("%Y%m%dT%H%M%SZ")
        .to_string()
}

/// Formats a time for HTTP headers, as in `Fri, 02 Jan 2026 03:04:05 GMT`.
#[must_use]
pub fn http_date(unix_ms: u64) -> String {
    httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_secs(timestamp(unix_ms).as_second().unsigned_abs()))
}

/// Parses a time in ISO 8601, with or without separators, into Unix seconds.
#[must_use]
pub fn parse_iso_date(text: &str) -> Option<u64> {
    parse_iso_date_ms(text).map(|unix_ms| unix_ms / 1000)
}

/// Parses a time in ISO 8601, with or without separators, into Unix milliseconds.
#[must_use]
pub fn parse_iso_date_ms(text: &str) -> Option<u64> {
    // Clamps a late date in 9999 to `Timestamp::MAX`: people write 9999-12-31 for "never", but a `Timestamp` ends 26
    // hours before the end of that year.
    let last = || {
        format!("9998{}", text.strip_prefix("9999")?)
            .parse()
            .ok()
            .map(|_: Timestamp| Timestamp::MAX)
    };
    Some(text.parse().ok().or_else(last)?.as_millisecond().max(0).unsigned_abs())
}

/// Unix seconds of a time in any of the three forms of RFC 9110 §5.6.7, or in that of mail
/// (`+0000`, a day of one digit), which the RFC encourages recipients to read.
#[must_use]
pub fn parse_http_date(text: &str) -> Option<u64> {
    use jiff::fmt::rfc2822::DateTimeParser;
    if let Ok(time) = httpdate::parse_http_date(text) {
        return Some(time.duration_since(UNIX_EPOCH).ok()?.as_secs());
    }
    let time = DateTimeParser::new().relaxed_weekday(true).parse_timestamp(text).ok()?;
    Some(time.as_second().max(0).unsigned_abs())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_moment_in_all_forms() {
        let unix_s = 784_111_777;
        assert_eq!(iso_date(unix_s * 1000 + 50), "1994-11-06T08:49:37.050Z");
        assert_eq!(amz_date(unix_s), "19941106T084937Z");
        assert_eq!(http_date(unix_s * 1000), "Sun, 06 Nov 1994 08:49:37 GMT");
        assert_eq!(parse_iso_date("19941106T084937Z"), Some(unix_s));
        assert_eq!(parse_iso_date("19941306T084937Z"), None);
        for text in [
            "Sunday, 06-Nov-94 08:49:37 GMT",
            "Sun Nov  6 08:49:37 1994",
            "Mon, 6 Nov 1994 09:49:37 +0100",
        ] {
            assert_eq!(parse_http_date(text), Some(unix_s), "{text}");
        }
        assert!(http_date(u64::MAX).contains("9999"));
    }
}
