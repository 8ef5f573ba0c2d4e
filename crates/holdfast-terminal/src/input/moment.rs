//! Reads points in time as people type them: `2 hours ago`, `yesterday 14:00`, or a [`WrittenTime`].
//!
//! A time without a zone is UTC, because listings print UTC and people copy times from them.

use std::fmt;

use holdfast_s3::encoding::time::iso_date;
use holdfast_s3::encoding::written_time::WrittenTime;
use jiff::tz::TimeZone;
use jiff::{Span, Timestamp};

use crate::input::duration;
use crate::print::short_date;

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

/// Parses the time for a view of the past. A time in whole seconds includes the versions written during that second.
pub fn past(text: &str) -> Result<Moment, String> {
    past_from(text, Timestamp::now(), WrittenTime::last_unix_ms)
}

/// Parses a past time like [`past`], but reads `10M` as ten minutes. For commands in which a wrong unit does no harm.
pub fn lenient_past(text: &str) -> Result<Moment, String> {
    past(&with_m_as_minutes(text))
}

/// Parses a time that divides the past into before and since. A whole second as listings print it, without a zone or
/// with `UTC`, means the end of that second. Any other time is exact.
pub fn boundary(text: &str) -> Result<Moment, String> {
    let (now, bare) = (Timestamp::now(), text.trim().trim_end_matches("UTC"));
    let Ok(written) = absolute(bare, now) else {
        return past_from(text, now, WrittenTime::unix_ms);
    };
    let is_as_listed = !written.has_zone && bare.matches(':').count() == 2 && !bare.contains('.');
    let start = past_from(bare, now, WrittenTime::unix_ms)?;
    Ok(Moment(start.0 + if is_as_listed { 999 } else { 0 }))
}

/// Parses a dividing time like [`boundary`], but reads `10M` as ten minutes. For commands in which a wrong unit does no
/// harm.
pub fn lenient_boundary(text: &str) -> Result<Moment, String> {
    boundary(&with_m_as_minutes(text))
}

fn with_m_as_minutes(text: &str) -> String {
    if duration::span(text).is_err() {
        text.to_ascii_lowercase()
    } else {
        text.to_owned()
    }
}

/// Parses a future time: a date, or a duration from now.
pub fn future(text: &str) -> Result<Moment, String> {
    future_from(text, Timestamp::now())
}

fn past_from(text: &str, now: Timestamp, unix_ms: fn(WrittenTime) -> u64) -> Result<Moment, String> {
    let age = match text.trim().to_ascii_lowercase().as_str() {
        "now" => "0s",
        "yesterday" => "1d",
        _ => text,
    };
    if let Some(span) = duration::span(age)? {
        let time = now.to_zoned(TimeZone::UTC).checked_sub(span.abs());
        return Moment::of(time.map_err(|_| "this time is before 1970")?.timestamp());
    }
    let written = absolute(text, now).map_err(|why| format!("{why}; {FORMS}"))?;
    let moment = Moment::of(written.time)?;
    if written.time > now {
        let now = Moment::of(now)?;
        return Err(format!(
            "{moment} is in the future: it is {now} now, and a time without a zone is UTC"
        ));
    }
    Ok(Moment(unix_ms(written)))
}

fn future_from(text: &str, now: Timestamp) -> Result<Moment, String> {
    let is_tomorrow = text.trim().eq_ignore_ascii_case("tomorrow");
    let time = match duration::span(if is_tomorrow { "1d" } else { text })? {
        Some(span) => {
            let time = now.to_zoned(TimeZone::UTC).checked_add(span);
            time.map_err(|_| "this time is too far away")?.timestamp()
        }
        None => {
            let forms = "write for example 12h, 30d, 1y, 2030-01-01 or 2030-01-01T12:00:00Z";
            absolute(text, now).map_err(|why| format!("{why}; {forms}"))?.time
        }
    };
    let moment = Moment::of(time)?;
    if time <= now {
        return Err(format!("{moment} has passed already"));
    }
    Ok(moment)
}

/// Reads a date or the name of a day, with an optional time of day.
fn absolute(text: &str, now: Timestamp) -> Result<WrittenTime, &'static str> {
    let text = text.trim();
    let (first, clock) = text.split_once(' ').unwrap_or((text, ""));
    let mut days = [("yesterday", -1), ("today", 0), ("tomorrow", 1)].into_iter();
    let dated = days
        .find(|(name, _)| name.eq_ignore_ascii_case(first))
        .map(|(_, days)| {
            let date = now
                .to_zoned(TimeZone::UTC)
                .date()
                .saturating_add(Span::new().days(days));
            format!("{date} {}", clock.trim_start_matches("at "))
        });
    let text = dated.as_deref().unwrap_or(text);
    let after_digits = text.trim_start_matches(|c: char| c.is_ascii_digit());
    WrittenTime::parse(text).ok_or(match (text.len() - after_digits.len(), after_digits.chars().next()) {
        (1.., None) => "the number has no unit",
        (1 | 2, Some(':')) => "a time of day needs a date before it",
        (1 | 2, Some('/' | '-')) => "a date begins with its year",
        (4, Some('/' | '-')) => "this date is not valid, or its zone is neither UTC nor an offset",
        _ => "this is neither a date nor a duration",
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn now() -> Timestamp {
        "2026-03-10T12:00:00Z".parse().unwrap()
    }

    #[test]
    fn only_a_second_as_listings_print_it_divides_at_its_end() {
        for (clock, meant) in [
            ("14:30:05", "14:30:05.999"),
            ("14:30:05 UTC", "14:30:05.999"),
            ("14:30:05Z", "14:30:05.000"),
            ("14:30:05+01:00", "13:30:05.000"),
            ("14:30:05.250", "14:30:05.250"),
            ("143005", "14:30:05.000"),
            ("14:30", "14:30:00.000"),
        ] {
            let read = boundary(&format!("2020-03-01 {clock}")).unwrap();
            assert_eq!(read.rfc_3339(), format!("2020-03-01T{meant}Z"), "{clock}");
        }
    }

    #[test]
    fn a_capital_m_means_minutes_where_that_does_no_harm() {
        let earliest = past("11m").unwrap().0;
        for read in [lenient_past("10M"), lenient_boundary("10M ago")] {
            assert!((earliest..past("9m").unwrap().0).contains(&read.unwrap().0));
        }
        assert!(past("10M").is_err() && boundary("10M").is_err());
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
            ("2026-03-01T14:30:05+01:00", "2026-03-01T13:30:05.999Z"),
            ("2026-03-01T14:30:05.000Z", "2026-03-01T14:30:05.000Z"),
            ("2026-03-01T14:30+01:00", "2026-03-01T13:30:00.000Z"),
            ("20260301T143005Z", "2026-03-01T14:30:05.999Z"),
            ("2026-03-01 UTC", "2026-03-01T00:00:00.000Z"),
            ("Today", "2026-03-10T00:00:00.000Z"),
            ("today at 9:30", "2026-03-10T09:30:00.000Z"),
            ("yesterday 14:00", "2026-03-09T14:00:00.000Z"),
            ("2026-03-01 9:30", "2026-03-01T09:30:00.000Z"),
            ("2026/3/1 9:30 gmt", "2026-03-01T09:30:00.000Z"),
            ("2026-03-01 14:30:00 +0100", "2026-03-01T13:30:00.999Z"),
            ("2026-03-01 14:30:00.25 -0600 CST", "2026-03-01T20:30:00.250Z"),
            ("Sun, 01 Mar 2026 14:30:05 GMT", "2026-03-01T14:30:05.999Z"),
            ("Sun, 1 Mar 2026 14:30:05 +0100", "2026-03-01T13:30:05.999Z"),
            ("Sun Mar  1 14:30:05 UTC 2026", "2026-03-01T14:30:05.999Z"),
        ] {
            assert_eq!(
                past_from(text, now(), WrittenTime::last_unix_ms).unwrap().rfc_3339(),
                meant,
                "{text}"
            );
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
            ("1969-12-31T00:00:00Z", "before 1970"),
            ("6M", "months or minutes"),
            ("20260301", "no unit"),
            ("01/02/2026", "begins with its year"),
            ("2026-03-01 14:30 CST", "its zone"),
            ("2026-03-01 2:30 PM", "not valid"),
            ("2026-03-01T14:30[Europe/Paris]", "its zone"),
            ("Sun, 01 Mar 2026 14:30:05 CET", "neither"),
            ("soon", "neither"),
            ("", "neither"),
        ] {
            let refusal = past_from(text, now(), WrittenTime::last_unix_ms).unwrap_err();
            assert!(refusal.contains(cause), "{text}: {refusal}");
        }
    }

    #[test]
    fn the_future_is_a_date_or_a_duration() {
        let read = |text| future_from(text, now()).map(Moment::rfc_3339);
        assert_eq!(read("1y").unwrap(), "2027-03-10T12:00:00.000Z");
        assert_eq!(read("2030-01-01").unwrap(), "2030-01-01T00:00:00.000Z");
        assert_eq!(read("6mo").unwrap(), "2026-09-10T12:00:00.000Z");
        assert_eq!(read("30 days").unwrap(), "2026-04-09T12:00:00.000Z");
        assert!(read("6M").unwrap_err().contains("6mo or 6m"));
        assert!(read("2 days ago").unwrap_err().contains("has passed"));
    }
}
