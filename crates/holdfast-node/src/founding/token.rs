//! The join token, which an operator copies from the founder to the nodes that shall register (rule
//! L7).
//!
//! It names the cluster and pins its authority by the SHA-256 of the authority's certificate, so
//! the joining node trusts nobody else. It also holds a secret, which proves to the founder that
//! the operator sent the node. The token is printed as one hexadecimal word with a checksum, which
//! distinguishes a truncated token from a wrong one.

use crate::encoding::{from_hex, to_hex};
use aws_lc_rs::constant_time::verify_slices_are_equal;
use holdfast_core::types::ids::ClusterId;

const PREFIX: &str = "hf1-";
const TOKEN_BYTES: usize = 16 + 32 + 16 + 4;

/// The secret part of a token: 128 bits, which nobody can guess over the network.
#[derive(Clone, Copy)]
pub struct TokenSecret(pub [u8; 16]);

impl std::fmt::Debug for TokenSecret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TokenSecret(…)")
    }
}

impl TokenSecret {
    /// Compares two token secrets in constant time, so that the time to refuse a guess reveals nothing.
    #[must_use]
    pub fn matches(&self, other: &Self) -> bool {
        verify_slices_are_equal(&self.0, &other.0).is_ok()
    }
}

/// A join token. `Display` prints it in full, secret included.
#[derive(Clone, Copy, Debug)]
pub struct JoinToken {
    pub cluster: ClusterId,
    /// The SHA-256 of the certificate of the cluster's authority.
    pub fingerprint: [u8; 32],
    /// The secret that proves that the operator sent this node.
    pub secret: TokenSecret,
}

impl JoinToken {
    #[must_use]
    pub const fn new(cluster: ClusterId, fingerprint: [u8; 32], secret: [u8; 16]) -> Self {
        Self {
            cluster,
            fingerprint,
            secret: TokenSecret(secret),
        }
    }
}

/// Why a text is not a join token.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TokenError {
    /// The text does not begin with a token's prefix.
    #[error("this is not a join token, which begins with \"{PREFIX}\"")]
    NotAToken,
    /// A part of the token is missing or mistyped.
    #[error("the join token is incomplete or mistyped")]
    Damaged,
}

impl std::fmt::Display for JoinToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut bytes = Vec::with_capacity(TOKEN_BYTES);
        bytes.extend_from_slice(&self.cluster.0.to_be_bytes());
        bytes.extend_from_slice(&self.fingerprint);
        bytes.extend_from_slice(&self.secret.0);
        let sum = checksum(&bytes);
        bytes.extend_from_slice(&sum);
        write!(f, "{PREFIX}{}", to_hex(&bytes))
    }
}

impl std::str::FromStr for JoinToken {
    type Err = TokenError;

    fn from_str(text: &str) -> Result<Self, TokenError> {
        let digits = text.trim().strip_prefix(PREFIX).ok_or(TokenError::NotAToken)?;
        let bytes: [u8; TOKEN_BYTES] = from_hex(digits).ok_or(TokenError::Damaged)?;
        let (content, sum) = bytes.split_at(TOKEN_BYTES - 4);
        if checksum(content) != sum {
            return Err(TokenError::Damaged);
        }
        let mut fields = crate::encoding::FieldReader(content);
        let mut read = || -> Result<Self, crate::encoding::Malformed> {
            Ok(Self {
                cluster: ClusterId(u128::from_be_bytes(fields.array()?)),
                fingerprint: fields.array()?,
                secret: TokenSecret(fields.array()?),
            })
        };
        read().map_err(|_| TokenError::Damaged)
    }
}

fn checksum(bytes: &[u8]) -> [u8; 4] {
    let hash = blake3::hash(bytes);
    let [a, b, c, d, ..] = *hash.as_bytes();
    [a, b, c, d]
}

#[cfg(test)]
mod tests {
    use super::{JoinToken, TokenError, TokenSecret};
    use holdfast_core::types::ids::ClusterId;
    use proptest::prelude::{any, proptest};

    fn token() -> JoinToken {
        JoinToken {
            cluster: ClusterId(0xabc),
            fingerprint: [7; 32],
            secret: TokenSecret([9; 16]),
        }
    }

    #[test]
    fn a_printed_token_is_parsed_back() {
        let printed = token().to_string();
        let read: JoinToken = format!("  {printed}\n").parse().expect("token");
        assert_eq!((read.cluster, read.fingerprint), (token().cluster, token().fingerprint));
        assert!(read.secret.matches(&token().secret));
        assert!(!read.secret.matches(&TokenSecret([8; 16])));
    }

    #[test]
    fn a_damaged_token_is_distinguished_from_other_text() {
        let printed = token().to_string();
        assert_eq!(printed[..60].parse::<JoinToken>().err(), Some(TokenError::Damaged));
        assert_eq!(
            printed.replace("abc", "abd").parse::<JoinToken>().err(),
            Some(TokenError::Damaged)
        );
        assert_eq!("hunter2".parse::<JoinToken>().err(), Some(TokenError::NotAToken));
    }

    proptest! {
        #[test]
        fn arbitrary_strings_never_panic(text in any::<String>(), digits in "[0-9a-fé]{130,140}") {
            let _ = text.parse::<JoinToken>();
            let _ = format!("hf1-{digits}").parse::<JoinToken>();
        }
    }
}
