//! Parses a position on the ring: 16 hexadecimal digits, as REST and gRPC print it.

use holdfast_core::types::ids::Position;

use crate::problem::{ApiResult, Problem};

/// Parses a ring position from hexadecimal digits only. Rust's parser alone would also accept a sign.
pub(crate) fn parse(digits: &str) -> ApiResult<Position> {
    let is_hex = digits.len() <= 16 && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    let number = u64::from_str_radix(digits, 16).ok().filter(|_| is_hex);
    number.map(Position).ok_or_else(|| {
        Problem::bad_request(
            "position is not a number of 16 hexadecimal digits",
            "send it as returned by a lookup or a key's location, for example 8208e2008e2ff716",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_are_hex_digits_and_nothing_else() {
        assert_eq!(parse("8208e2008e2ff716"), Ok(Position(0x8208_e200_8e2f_f716)));
        for digits in ["", "+1", "-1", "0x1", "nowhere", "8208e2008e2ff7160"] {
            assert!(parse(digits).is_err(), "{digits}");
        }
    }
}
