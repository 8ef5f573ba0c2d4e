//! Sizes in bytes, as people write and read them.
//!
//! Fractions such as `1.5GB` are refused rather than rounded, because a node's capacity decides
//! which data it gets.

use std::fmt;
use std::str::FromStr;

use serde::de::{self, Deserialize, Deserializer};
use serde::{Serialize, Serializer};

/// A number of bytes, written with or without a unit: `4096`, `8MiB`, `2TB`.
///
/// `K`, `M`, `G`, `T` and `P` are decimal, as on the label of a disk. `Mi` is how Kubernetes writes `MiB`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ByteSize(pub u64);

/// A text that is not a size.
#[derive(Debug, PartialEq, Eq)]
pub enum ByteSizeError {
    Unreadable(String),
    Fraction(String),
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
    /// As text, because the integers of TOML end at 63 bits.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

impl FromStr for ByteSize {
    type Err = ByteSizeError;

    fn from_str(text: &str) -> Result<Self, ByteSizeError> {
        let text = text.trim();
        let unreadable = || ByteSizeError::Unreadable(text.to_owned());
        let digits = text.chars().take_while(char::is_ascii_digit).count();
        let (number, unit) = text.split_at(digits);
        let number: u64 = number.parse().map_err(|_| unreadable())?;
        if unit.starts_with(['.', ',']) {
            return Err(ByteSizeError::Fraction(text.to_owned()));
        }
        let factor: u64 = match unit.trim().to_ascii_lowercase().as_str() {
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
        let bytes = number.checked_mul(factor);
        bytes.map(Self).ok_or_else(|| ByteSizeError::TooLarge(text.to_owned()))
    }
}

impl fmt::Display for ByteSizeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreadable(text) => write!(f, "`{text}` is not a size: write for example 256MiB or 2TB"),
            Self::Fraction(text) => write!(
                f,
                "`{text}` is not a whole number without separators: for 1.5GiB or 1,536MiB, write 1536MiB"
            ),
            Self::TooLarge(text) => write!(f, "`{text}` is too large: it does not fit in 64 bits"),
        }
    }
}

impl std::error::Error for ByteSizeError {}

/// `1.23 GiB`: three digits and a binary unit. Exact below 1 KiB.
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
            ("256Mi", 256 << 20),
        ] {
            assert_eq!(text.parse(), Ok(ByteSize(bytes)));
        }
    }

    #[test]
    fn what_is_not_a_size_is_refused() {
        for text in ["", "TB", "1.5GB", "-1", "10 furlongs", "99999999999999P"] {
            let error = text.parse::<ByteSize>().expect_err(text);
            assert!(error.to_string().contains(text.trim()), "{error}");
        }
    }

    #[test]
    fn a_file_gets_the_messages_of_a_flag() {
        let read = |value| toml::from_str::<std::collections::BTreeMap<String, ByteSize>>(&format!("size = {value}"));
        assert_eq!(read("4096").expect("a number")["size"], ByteSize(4096));
        assert_eq!(read("'4KiB'").expect("a text")["size"], ByteSize(4096));
        for (value, says) in [
            ("1.5", "not a whole number"),
            ("-1", "not a size"),
            ("true", "not a size"),
        ] {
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
