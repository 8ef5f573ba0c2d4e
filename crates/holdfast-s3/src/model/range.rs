//! The `Range` header (RFC 9110 §14).

use std::ops::Range;

/// One range of bytes, as a client asks for it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ByteRange {
    /// The bytes from `first` to `last`, both included. Without `last`, the range runs to the end of the object.
    From { first: u64, last: Option<u64> },
    /// The given number of bytes at the end of the object.
    Suffix(u64),
}

impl ByteRange {
    /// Parses a `Range` header. Returns `None` for anything but a single range of bytes, and the server then ignores
    /// the header.
    #[must_use]
    pub fn parse(value: &str) -> Option<Self> {
        let (unit, range) = value.split_once('=')?;
        // Clamps a number that is too large for 64 bits, since it is beyond the end of every object anyway.
        let number = |text: &str| {
            let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
            is_number.then(|| text.parse().unwrap_or(u64::MAX))
        };
        match range
            .trim()
            .split_once('-')
            .filter(|_| unit.eq_ignore_ascii_case("bytes"))?
        {
            ("", length) => Some(Self::Suffix(number(length)?)),
            (first, "") => Some(Self::From {
                first: number(first)?,
                last: None,
            }),
            (first, last) => {
                let (first, last) = (number(first)?, number(last)?);
                (first <= last).then_some(Self::From {
                    first,
                    last: Some(last),
                })
            }
        }
    }

    /// The offsets that the range selects in an object of `size` bytes, or `None` if it is not satisfiable (416). A
    /// suffix of an empty object is an empty range. `Content-Range` cannot express that, so it is answered with 200.
    #[must_use]
    pub fn within(self, size: u64) -> Option<Range<u64>> {
        match self {
            Self::Suffix(length) => (length > 0).then(|| size.saturating_sub(length)..size),
            Self::From { first, last } => (first < size).then(|| first..last.unwrap_or(u64::MAX).min(size - 1) + 1),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ByteRange;

    #[test]
    fn ranges_are_cut_to_the_object() {
        for (value, size, bytes) in [
            ("bytes=2-4", 10, Some(2..5)),
            ("BYTES=2-99999999999999999999999", 10, Some(2..10)),
            ("bytes=-3", 10, Some(7..10)),
            ("bytes=-8", 0, Some(0..0)),
            ("bytes=-0", 10, None),
            ("bytes=10-", 10, None),
            ("bytes=0-", 0, None),
        ] {
            assert_eq!(ByteRange::parse(value).unwrap().within(size), bytes, "{value}");
        }
        for ignored in ["bytes=4-2", "bytes=0-1,3-4", "lines=1-2", "bytes=-", "bytes=+1-2"] {
            assert_eq!(ByteRange::parse(ignored), None, "{ignored}");
        }
    }
}
