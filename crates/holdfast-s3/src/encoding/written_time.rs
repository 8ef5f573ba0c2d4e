//! The one parser for dates that people give to the command line, to a declared file and to REST. S3's own inputs keep
//! the strict forms of [`super::time`].
//!
//! **Invariant**: nothing is guessed. `01/02/2026` and names of zones such as `CST` have several meanings, and are refused.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;

use super::time::{parse_http_date, parse_iso_date_ms};

/// A point in time that a person has written, with how precisely it was written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WrittenTime {
    /// The parsed time. A time without a zone is read as UTC.
    pub time: Timestamp,
    /// Whether the text names UTC or an offset.
    pub has_zone: bool,
    /// Whether the text has seconds, but no fraction of a second.
    is_whole_second: bool,
}

impl WrittenTime {
    /// Reads ISO 8601, also with spaces and without leading zeros, an HTTP date, or the output of `date -u`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let text = text.trim();
        Self::iso(text)
            .or_else(|| Self::iso(&tidied(text)?))
            .or_else(|| Self::with_month_name(text))
    }

    /// Like [`Self::parse`], but requires a time zone. For files and requests, whose author's zone is unknown.
    #[must_use]
    pub fn parse_with_zone(text: &str) -> Option<Self> {
        Self::parse(text).filter(|written| written.has_zone)
    }

    /// The time in Unix milliseconds. A time before 1970 counts as 0.
    #[must_use]
    pub fn unix_ms(self) -> u64 {
        self.time.as_millisecond().max(0).unsigned_abs()
    }

    /// The time in Unix milliseconds, extended to the end of its second if it was written in whole seconds. Listings
    /// and headers cut times to seconds, and a view of the past at a time copied from there must include the version
    /// that it came from.
    #[must_use]
    pub fn last_unix_ms(self) -> u64 {
        self.unix_ms() + if self.is_whole_second { 999 } else { 0 }
    }

    fn iso(text: &str) -> Option<Self> {
        let with_offset = |text: &str| {
            text.parse()
                .ok()
                .or_else(|| parse_iso_date_ms(text).map(|_| Timestamp::MAX))
        };
        let zoned = with_offset(text);
        // Accepts a time without a zone only if it begins with `YYYY-` and has no brackets: digits alone are more
        // likely a number, and Jiff would ignore a zone in brackets.
        let is_civil = text.find('-') == Some(4) && !text.contains('[');
        let civil = || text.parse::<DateTime>().ok().filter(|_| is_civil);
        let clock = text.split_once(['T', 't', ' ']).map_or("", |(_, clock)| clock);
        let clock = clock.split(['+', '-', 'Z', 'z']).next().unwrap_or_default();
        Some(Self {
            time: zoned.or_else(|| with_offset(&format!("{}Z", civil()?)))?,
            has_zone: zoned.is_some(),
            is_whole_second: clock.replace(':', "").len() == "HHMMSS".len(),
        })
    }

    fn with_month_name(text: &str) -> Option<Self> {
        let last = text.rsplit(' ').next()?;
        // Refuses zone names other than UTC, because the parser of mail dates would read an unknown name as UTC.
        if !is_utc(last) && !last.ends_with(|c: char| c.is_ascii_digit()) {
            return None;
        }
        let time = match DateTime::strptime("%a %b %e %H:%M:%S UTC %Y", text) {
            Ok(civil) => Offset::UTC.to_timestamp(civil),
            Err(_) => Timestamp::from_second(parse_http_date(text)?.try_into().ok()?),
        };
        Some(Self {
            time: time.ok()?,
            has_zone: text.split(' ').any(is_utc) || last.starts_with(['+', '-']),
            is_whole_second: text.matches(':').count() == 2,
        })
    }
}

fn is_utc(word: &str) -> bool {
    ["UTC", "GMT", "Z"].iter().any(|name| name.eq_ignore_ascii_case(word))
}

/// Rewrites a date that begins with its year, such as `2026/3/1 9:30 +0100`, into ISO 8601.
fn tidied(text: &str) -> Option<String> {
    let (date, rest) = text.split_at(text.find(|c| !matches!(c, '0'..='9' | '-' | '/')).unwrap_or(text.len()));
    let [year, month, day] = date.split(['-', '/']).collect::<Vec<_>>()[..] else {
        return None;
    };
    let rest = rest.strip_prefix(['T', 't']).unwrap_or(rest).trim_start();
    let (clock, zone) = rest.split_at(
        rest.find(|c| !matches!(c, '0'..='9' | ':' | '.' | ','))
            .unwrap_or(rest.len()),
    );
    let zone = match zone.split_whitespace().collect::<Vec<_>>()[..] {
        [] => "",
        [name] if is_utc(name) => "Z",
        [offset] if offset.starts_with(['+', '-']) => offset,
        // Ignores a zone name after the offset, as Go prints it.
        [offset, name] if offset.starts_with(['+', '-']) && name.len() > "PM".len() => offset,
        _ => return None,
    };
    let (hour, minutes) = clock.split_at(clock.find(':').unwrap_or(clock.len()));
    Some(format!("{year}-{month:0>2}-{day:0>2}T{hour:0>2}{minutes}{zone}"))
}
