//! The one parser for durations: `90m`, `1h30m`, `30 days`, `a week`, `6mo`, `1y`, or ISO 8601's `P30D`.
//!
//! A duration that is counted from now follows the calendar. One that is stored has no start, so its month has 30 days,
//! and its year 365. Twelve months are a year, or a lock of `84mo` would end five weeks before one of `7y`.

use jiff::{Span, SpanRelativeTo};
use serde::de::{self, Deserialize, Deserializer};

pub const DAY_S: u64 = 24 * 3600;
const MONTH_DAYS: i64 = 30;
const YEAR_DAYS: i64 = 365;

/// Parses a duration, which is negative with `ago` or a minus. Returns `None` if the text is no duration.
pub fn span(text: &str) -> Result<Option<Span>, String> {
    let read = |text: &str| {
        let words = text.trim().to_ascii_lowercase();
        match words.strip_prefix("an ").or_else(|| words.strip_prefix("a ")) {
            // Rejects a text with a colon: Jiff reads `14:30:00` as a duration, but people mean a time of day.
            _ if words.contains(':') => None,
            Some(unit) => format!("1 {unit}").parse::<Span>().ok(),
            None => words.parse().ok(),
        }
    };
    // Rejects a capital `M` that could mean months or minutes, because a wrong guess would lock data for months or
    // leave it unprotected. `1H30M` and `5M30S` leave no doubt.
    let has_capital_m = text.split(|c: char| !c.is_alphabetic()).any(|unit| unit == "M");
    let as_months = text.replace('M', "mo");
    if has_capital_m && read(&as_months).is_some_and(|span| span.get_seconds() == 0) {
        let as_minutes = text.replace('M', "m");
        return Err(format!(
            "M could mean months or minutes: write {as_months} or {as_minutes}"
        ));
    }
    Ok(read(text))
}

/// Parses a duration that must be a positive number of whole seconds.
pub fn seconds(text: &str) -> Result<u64, String> {
    length_s(text)?
        .filter(|seconds| *seconds > 0)
        .ok_or_else(|| "write a duration such as 30m, 12h, \"30 days\" or 1y".to_owned())
}

/// Parses a duration that must be a positive number of whole days.
pub fn days(text: &str) -> Result<u64, String> {
    let seconds = length_s(text)?.filter(|seconds| *seconds > 0 && seconds.is_multiple_of(DAY_S));
    Ok(seconds.ok_or("write whole days, such as 30d, 2w, 6mo or 1y")? / DAY_S)
}

/// The number of years in a duration that is written in years only.
pub fn years(text: &str) -> Option<u32> {
    let span = span(text).ok()??;
    u32::try_from(span.get_years())
        .ok()
        .filter(|years| *years > 0 && span.years(0).is_zero())
}

/// Parses a duration in seconds, for a setting whose name says that a bare number means seconds.
pub fn setting_s(text: &str) -> Result<u64, String> {
    let seconds = text.parse().ok().or(length_s(text)?);
    seconds.ok_or_else(|| "write a number of seconds, or a duration such as 30m or 7d".to_owned())
}

/// Deserialises a duration in seconds from a configuration file, where a bare number means seconds.
pub fn deserialize_setting_s<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    let read = |value| match value {
        serde_json::Value::String(text) => setting_s(&text),
        other => setting_s(&other.to_string()),
    };
    Option::deserialize(deserializer)?
        .map(read)
        .transpose()
        .map_err(de::Error::custom)
}

fn length_s(text: &str) -> Result<Option<u64>, String> {
    // Parses plain days without Jiff, because an exported lifecycle rule may have more days than a `Span` holds.
    if let Some(Ok(days)) = text.strip_suffix('d').map(str::parse::<u64>) {
        return Ok(days.checked_mul(DAY_S));
    }
    Ok(span(text)?.and_then(|span| {
        let months = i64::from(span.get_years()) * 12 + i64::from(span.get_months());
        let days = months / 12 * YEAR_DAYS + months % 12 * MONTH_DAYS;
        let rest = span
            .years(0)
            .months(0)
            .to_duration(SpanRelativeTo::days_are_24_hours())
            .ok()?;
        u64::try_from(days * DAY_S as i64 + rest.as_secs())
            .ok()
            .filter(|_| rest.subsec_nanos() == 0)
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_has_its_length() {
        for (spellings, meant_s) in [
            (
                &[
                    "90m",
                    "1h30m",
                    "1H30M",
                    "1.5h",
                    "90 Minutes",
                    "PT90M",
                    "89M60S",
                    "+5400s",
                ][..],
                5_400,
            ),
            (&["7d", "7D", " 7 days ", "a week", "168h"], 7 * DAY_S),
            (&["6mo", "6 Months", "P6M"], 180 * DAY_S),
            (&["1y", "1Y", "1 year", "12 months"], 365 * DAY_S),
            (&["18mo", "1y6mo"], 545 * DAY_S),
            (&["2147483647d"], 2_147_483_647 * DAY_S),
        ] {
            for text in spellings {
                assert_eq!(seconds(text), Ok(meant_s), "{text}");
            }
        }
        assert_eq!(
            ["2 years", "1y1d", "365d", "-1y"].map(years),
            [Some(2), None, None, None]
        );
        assert_eq!(["0", "0s", "90", "2m"].map(setting_s), [0, 0, 90, 120].map(Ok));
    }

    #[test]
    fn what_has_no_clear_length_is_refused() {
        for text in [
            "",
            "30",
            "0d",
            "-1h",
            "-1y",
            "1 day ago",
            "1500ms",
            "14:30:00",
            "999999999999999d",
        ] {
            assert!(seconds(text).is_err(), "{text}");
        }
        assert!(days("36h").is_err());
    }

    /// `compliance:6M` once locked a version for six minutes.
    #[test]
    fn a_capital_m_is_neither_months_nor_minutes() {
        for text in ["6M", "6 M", "1Y6M", "6M ago", "1440M"] {
            assert!(span(text).unwrap_err().contains("months or minutes"), "{text}");
        }
    }
}
