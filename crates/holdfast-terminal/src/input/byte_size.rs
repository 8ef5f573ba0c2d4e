//! Sizes in bytes, as people write and read them. Flags and files share this one parser, and the console's `sizes.js`
//! follows it.

use std::fmt;
use std::str::FromStr;

use serde::de::{self, Deserialize, Deserializer};
use serde::{Serialize, Serializer};

/// A number of bytes, written with or without a unit: `4096`, `8MiB`, `1.5TB`. A part of a byte is dropped.
///
/// `K`, `M`, `G`, `T` and `P` are decimal, as on the label of a disk. `Mi` is how Kubernetes writes `MiB`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ByteSize(pub u64);

/// A text that is not a size.
#[derive(Debug, PartialEq, Eq)]
pub enum ByteSizeError {
    Unreadable(String),
    Separator(String),
    FractionOfByte(String),
    TooLarge(String),
}

impl<'de> Deserialize<'de> for ByteSize {
    /// Converts any TOML value to a string first, so that files and flags share one parser and its error messages.
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = match toml::Value::deserialize(deserializer)? {
            toml::Value::String(text) => text,
            other => other.to_string(),
        };
        text.parse().map_err(de::Error::custom)
    }
}

impl Serialize for ByteSize {
    /// Serialises the size as a string, because the integers of TOML end at 63 bits.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

impl FromStr for ByteSize {
    type Err = ByteSizeError;

    fn from_str(text: &str) -> Result<Self, ByteSizeError> {
        let text = text.trim();
        let unreadable = || ByteSizeError::Unreadable(text.to_owned());
        let (whole, rest) = split_digits(text);
        let (fraction, unit) = split_digits(rest.strip_prefix('.').unwrap_or(rest));
        let scaled: u128 = [whole, fraction].concat().parse().map_err(|_| unreadable())?;
        let scale = 10_u128.checked_pow(fraction.len() as u32).ok_or_else(unreadable)?;
        let may_separate_thousands = fraction.len() == 3 && (1..=3).contains(&whole.len()) && !whole.starts_with('0');
        if may_separate_thousands || unit.starts_with(['.', ',']) {
            return Err(ByteSizeError::Separator(text.to_owned()));
        }
        let factor: u128 = match unit.trim().to_ascii_lowercase().as_str() {
            "" | "b" => 1,
            "k" | "kb" => 1_000,
            "m" | "mb" => 1_000_000,
            "g" | "gb" => 1_000_000_000,
            "t" | "tb" => 1_000_000_000_000,
            "p" | "pb" => 1_000_000_000_000_000,
            "ki" | "kib" => 1 << 10,
            "mi" | "mib" => 1 << 20,
            "gi" | "gib" => 1 << 30,
            "ti" | "tib" => 1 << 40,
            "pi" | "pib" => 1 << 50,
            _ => return Err(unreadable()),
        };
        if factor == 1 && !scaled.is_multiple_of(scale) {
            return Err(ByteSizeError::FractionOfByte(text.to_owned()));
        }
        let bytes = scaled
            .checked_mul(factor)
            .and_then(|scaled| u64::try_from(scaled / scale).ok());
        bytes.map(Self).ok_or_else(|| ByteSizeError::TooLarge(text.to_owned()))
    }
}

fn split_digits(text: &str) -> (&str, &str) {
    text.split_at(text.bytes().take_while(u8::is_ascii_digit).count())
}

impl fmt::Display for ByteSizeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreadable(text) => write!(f, "`{text}` is not a size: write for example 256MiB or 2TB"),
            Self::Separator(text) => write!(
                f,
                "`{text}` could have a fraction or a separator of thousands: write it like 1.5GB or 1500MB"
            ),
            Self::FractionOfByte(text) => write!(
                f,
                "`{text}` needs a unit above bytes: write for example 1.5GB or 1.5TiB"
            ),
            Self::TooLarge(text) => write!(f, "`{text}` is too large: it does not fit in 64 bits"),
        }
    }
}

impl std::error::Error for ByteSizeError {}

/// Formats a size like `1.23 GiB`, with three digits and a binary unit. Sizes below 1 KiB are exact.
pub fn show_bytes(bytes: u64) -> String {
    const UNITS: [&str; 6] = ["KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    if bytes < 1024 {
        return format!("{bytes} B");
    }
    let mut unit = 0;
    let mut hundredths = u128::from(bytes) * 100 / 1024;
    while hundredths >= 102_400 && unit + 1 < UNITS.len() {
        hundredths /= 1024;
        unit += 1;
    }
    let (whole, rest) = (hundredths / 100, hundredths % 100);
    match whole {
        0..10 => format!("{whole}.{rest:02} {}", UNITS[unit]),
        10..100 => format!("{whole}.{} {}", rest / 10, UNITS[unit]),
        _ => format!("{whole} {}", UNITS[unit]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read_in_both_systems() {
        for (text, bytes) in [
            ("4096", 4096),
            ("2TB", 2_000_000_000_000),
            ("512 GiB", 512 << 30),
            ("10k", 10_000),
            ("1.5TB", 1_500_000_000_000),
            (".25 KiB", 256),
            ("0.125GB", 125_000_000),
            ("1.1KiB", 1126),
            ("4096.0", 4096),
            ("256Mi", 256 << 20),
        ] {
            assert_eq!(text.parse(), Ok(ByteSize(bytes)));
        }
    }

    #[test]
    fn what_is_not_a_size_is_refused() {
        for text in [
            "",
            "TB",
            "1.5",
            "0.5B",
            "1.000GB",
            "1,5TB",
            "1.2.3",
            ".",
            "-1",
            "10 furlongs",
            "99999999999999P",
        ] {
            let error = text.parse::<ByteSize>().expect_err(text);
            assert!(error.to_string().contains(text.trim()), "{error}");
        }
    }

    #[test]
    fn a_file_gets_the_messages_of_a_flag() {
        let read = |value| toml::from_str::<std::collections::BTreeMap<String, ByteSize>>(&format!("size = {value}"));
        assert_eq!(read("4096").expect("a number")["size"], ByteSize(4096));
        assert_eq!(read("'4KiB'").expect("a text")["size"], ByteSize(4096));
        for (value, says) in [("1.5", "needs a unit"), ("-1", "not a size"), ("true", "not a size")] {
            let error = read(value).expect_err(value);
            assert!(error.message().contains(says), "{error}");
        }
    }

    #[test]
    fn sizes_are_shown_with_three_digits() {
        assert_eq!(show_bytes(0), "0 B");
        assert_eq!(show_bytes(1023), "1023 B");
        assert_eq!(show_bytes(1024), "1.00 KiB");
        assert_eq!(show_bytes(1536), "1.50 KiB");
        assert_eq!(show_bytes(12 << 20), "12.0 MiB");
        assert_eq!(show_bytes(500 << 30), "500 GiB");
        assert_eq!(show_bytes(u64::MAX), "15.9 EiB");
    }
}
