//! Reads points in time as people type them: `2 hours ago`, `yesterday`, `2026-03-01 14:30`, or RFC 3339.
//!
//! A time without a zone is UTC, because listings print UTC and people copy times from them.

use std::fmt;

use holdfast_s3::encoding::time::iso_date;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use jiff::{Span, Timestamp};

use crate::terminal::print::short_date;

const FORMS: &str = "write for example \"2 hours ago\", 90m, yesterday, \"2026-03-01 14:30\" (UTC) or \
                     2026-03-01T14:30:00+01:00";

/// A point in time, in Unix milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Moment(u64);

impl Moment {
    pub const fn unix_ms(self) -> u64 {
        self.0
    }

    pub fn rfc_3339(self) -> String {
        iso_date(self.0)
    }

    fn of(time: Timestamp) -> Result<Self, String> {
        let unix_ms = u64::try_from(time.as_millisecond());
        unix_ms.map(Self).map_err(|_| "this time is before 1970".to_owned())
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} UTC", short_date(&self.rfc_3339()))
    }
}

/// Reads a time that has passed.
pub fn past(text: &str) -> Result<Moment, String> {
    past_from(text, Timestamp::now())
}

/// Reads a time to come: a date, or a duration from now.
pub fn future(text: &str) -> Result<Moment, String> {
    future_from(text, Timestamp::now())
}

fn past_from(text: &str, now: Timestamp) -> Result<Moment, String> {
    let words = text.trim().to_ascii_lowercase();
    let words = match words.as_str() {
        "now" => "0s",
        "yesterday" => "1d",
        words => words,
    };
    if let Some(span) = span(words) {
        let time = now.to_zoned(TimeZone::UTC).checked_sub(span.abs());
        return Moment::of(time.map_err(|_| "this time is before 1970")?.timestamp());
    }
    let (time, has_zone) = absolute(text).map_err(|why| format!("{why}; {FORMS}"))?;
    let moment = Moment::of(time)?;
    if time > now {
        let now = Moment::of(now)?;
        return Err(format!(
            "{moment} is in the future: it is {now} now, and a time without a zone is UTC"
        ));
    }
    // Listings cut times to seconds. A time that was copied from one must include the version of that line.
    let is_whole_second = !has_zone && text.matches(':').count() == 2 && !text.contains('.');
    Ok(Moment(moment.0 + if is_whole_second { 999 } else { 0 }))
}

fn future_from(text: &str, now: Timestamp) -> Result<Moment, String> {
    let time = match span(&text.trim().to_ascii_lowercase()) {
        Some(span) => {
            let time = now.to_zoned(TimeZone::UTC).checked_add(span);
            time.map_err(|_| "this time is too far away")?.timestamp()
        }
        None => {
            let forms = "write for example 90d, 1y, 2030-01-01 or 2030-01-01T12:00:00Z";
            absolute(text).map_err(|why| format!("{why}; {forms}"))?.0
        }
    };
    let moment = Moment::of(time)?;
    if time <= now {
        return Err(format!("{moment} has passed already"));
    }
    Ok(moment)
}

fn span(words: &str) -> Option<Span> {
    // Jiff reads `14:30:00` as a duration, but people mean a time of day.
    if words.contains(':') {
        return None;
    }
    match words.strip_prefix("an ").or_else(|| words.strip_prefix("a ")) {
        Some(unit) => format!("1 {unit}").parse().ok(),
        None => words.parse().ok(),
    }
}

/// Reads a date with an optional time of day. Also returns whether it has an offset from UTC.
fn absolute(text: &str) -> Result<(Timestamp, bool), String> {
    let text = text.trim().trim_end_matches("UTC").trim_end();
    if let Ok(time) = text.parse() {
        return Ok((time, true));
    }
    let starts_with_year = text
        .split_once('-')
        .is_some_and(|(year, _)| year.len() == 4 && year.bytes().all(|byte| byte.is_ascii_digit()));
    if !starts_with_year || text.contains('[') {
        let why = match text {
            _ if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) => "the number has no unit",
            _ if !starts_with_year && text.contains(':') => "a time of day needs a date before it",
            _ => "this is neither a date nor a duration",
        };
        return Err(why.to_owned());
    }
    let civil = text.parse::<DateTime>().and_then(|civil| civil.to_zoned(TimeZone::UTC));
    let time = civil.map_err(|error| format!("this date is not valid ({error})"))?;
    Ok((time.timestamp(), false))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn now() -> Timestamp {
        "2026-03-10T12:00:00Z".parse().unwrap()
    }

    #[test]
    fn the_past_is_read_as_people_type_it() {
        for (text, meant) in [
            ("2 hours ago", "2026-03-10T10:00:00.000Z"),
            ("An hour ago", "2026-03-10T11:00:00.000Z"),
            ("1h30m", "2026-03-10T10:30:00.000Z"),
            ("1 month ago", "2026-02-10T12:00:00.000Z"),
            ("yesterday", "2026-03-09T12:00:00.000Z"),
            ("2026-03-01", "2026-03-01T00:00:00.000Z"),
            ("2026-03-01 14:30", "2026-03-01T14:30:00.000Z"),
            ("2026-03-01 14:30:05 UTC", "2026-03-01T14:30:05.999Z"),
            ("2026-03-01T14:30:05+01:00", "2026-03-01T13:30:05.000Z"),
        ] {
            assert_eq!(past_from(text, now()).unwrap().rfc_3339(), meant, "{text}");
        }
    }

    #[test]
    fn a_refusal_names_its_cause() {
        for (text, cause) in [
            ("30", "no unit"),
            ("14:30:00", "needs a date"),
            ("2026-02-30", "not valid"),
            ("2026-03-10 13:00", "in the future"),
            ("100 years ago", "before 1970"),
            ("soon", "neither"),
            ("", "neither"),
        ] {
            let refusal = past_from(text, now()).unwrap_err();
            assert!(refusal.contains(cause), "{text}: {refusal}");
        }
    }

    #[test]
    fn the_future_is_a_date_or_a_duration() {
        let read = |text| future_from(text, now()).map(Moment::rfc_3339);
        assert_eq!(read("1y").unwrap(), "2027-03-10T12:00:00.000Z");
        assert_eq!(read("2030-01-01").unwrap(), "2030-01-01T00:00:00.000Z");
        assert!(read("2 days ago").unwrap_err().contains("has passed"));
    }
}
