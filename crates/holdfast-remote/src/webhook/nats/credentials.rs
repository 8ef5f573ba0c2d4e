//! The ways to sign in to NATS. A webhook has one secret, and its form says which way is meant.
//!
//! An NKey is an Ed25519 key, written in base32 as a prefix, 32 bytes and a CRC-16 (`strkey.go` in nats-io/nkeys).
//!
//! **Invariant**: a text that contains what looks like a seed is never sent, even if the seed is damaged. A seed only
//! signs the server's nonce.

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use base64_simd::URL_SAFE_NO_PAD;
use serde_json::Value;

use super::NatsError;
use super::url::NatsUrl;

const BASE32: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
/// These bytes are `SU` in base32.
const USER_SEED_PREFIX: [u8; 2] = [0x95, 0x00];
/// This byte is `U` in base32.
const USER_PREFIX: u8 = 0xA0;
const SEED_CHARS: usize = 58;
const PUBLIC_KEY_CHARS: usize = 56;

pub(super) enum Credentials {
    None,
    Password {
        user: String,
        password: String,
    },
    Token(String),
    /// A user's NKey, and the JWT that a credentials file has beside it.
    Key {
        pair: Ed25519KeyPair,
        jwt: Option<String>,
    },
}

impl Credentials {
    pub(super) fn of(url: &NatsUrl, secret: Option<&str>) -> Result<Self, NatsError> {
        let refuse = |why| Err(NatsError::Settings(why));
        let secret = secret.map(str::trim).filter(|secret| !secret.is_empty());
        let in_url = url.user.iter().chain(&url.password).chain([&url.subject]);
        if in_url.map(String::as_str).any(may_have_seed) {
            return refuse("its URL has an NKey seed, which would be sent; give the seed as its secret instead");
        }
        if let Some(text) = secret.filter(|text| may_have_seed(text) || text.contains("---BEGIN ")) {
            if url.user.is_some() || url.password.is_some() {
                return refuse("it has an NKey, so its URL must have no user or password");
            }
            return Self::key(text);
        }
        if secret.is_some_and(|secret| secret.contains(char::is_control)) {
            return refuse("its password or token must be one line");
        }
        match (url.user.clone(), url.password.as_deref(), secret) {
            (None, None, None) => Ok(Self::None),
            (None, None, Some(token)) => Ok(Self::Token(token.to_owned())),
            (Some(user), Some(password), None) | (Some(user), None, Some(password)) => Ok(Self::Password {
                user,
                password: password.to_owned(),
            }),
            (Some(_), None, None) => refuse(
                "its URL has a user without a password; give the password as its secret, or a token without a user",
            ),
            (None, Some(_), _) => refuse("its URL has a password without a user"),
            (Some(_), Some(_), Some(_)) => refuse("it has a password in its URL and a second secret; leave one out"),
        }
    }

    /// Reads a text that contains a seed, such as a credentials file, or the output of `nk -gen user -pubout`.
    fn key(text: &str) -> Result<Self, NatsError> {
        let with_seed = section(text, "USER NKEY SEED").or_else(|| may_have_seed(text).then_some(text));
        let with_seed = with_seed.ok_or(NatsError::Settings(
            "its credentials have no USER NKEY SEED; client certificates are not supported",
        ))?;
        let user_key = |seed: &Vec<u8>| Ed25519KeyPair::from_seed_unchecked(seed.strip_prefix(&USER_SEED_PREFIX)?).ok();
        let pair = seeds_in(with_seed).iter().find_map(user_key);
        let pair = pair.ok_or(NatsError::Settings(
            "its NKey seed is damaged, or is not a user's, which begins with SU",
        ))?;
        let jwt = section(text, "NATS USER JWT").map(str::to_owned);
        Ok(Self::Key { pair, jwt })
    }

    /// Adds the fields that sign in to the options of CONNECT.
    pub(super) fn add_to(&self, options: &mut Value, nonce: Option<&str>) -> Result<(), NatsError> {
        match self {
            Self::None => {}
            Self::Password { user, password } => {
                options["user"] = user.as_str().into();
                options["pass"] = password.as_str().into();
            }
            Self::Token(token) => options["auth_token"] = token.as_str().into(),
            Self::Key { pair, jwt } => {
                let nonce = nonce.ok_or(NatsError::Settings("the server takes no NKey or credentials file"))?;
                let signature = pair.sign(nonce.as_bytes());
                options["sig"] = URL_SAFE_NO_PAD.encode_to_string(signature.as_ref()).into();
                match jwt {
                    Some(jwt) => options["jwt"] = jwt.as_str().into(),
                    None => options["nkey"] = public_key(pair).into(),
                }
            }
        }
        Ok(())
    }
}

/// Whether a text contains an intact seed of any kind.
pub(in crate::webhook) fn has_seed(text: &str) -> bool {
    !seeds_in(text).is_empty()
}

/// Whether a text contains a seed, or a word that resembles one. The word may be joined to a public key, because a
/// form's field removes line breaks.
fn may_have_seed(text: &str) -> bool {
    let resembles = |word: &str| {
        let before_key = word.get(..word.len().saturating_sub(PUBLIC_KEY_CHARS));
        let after_key = word.get(PUBLIC_KEY_CHARS..).filter(|_| word.starts_with('U'));
        let before_key = before_key.filter(|start| word[start.len()..].starts_with('U'));
        [Some(word), before_key, after_key]
            .into_iter()
            .flatten()
            .any(is_like_seed)
    };
    has_seed(text) || (text.split(|character: char| !character.is_ascii_alphanumeric())).any(resembles)
}

/// Whether a text resembles the 58 characters of the seed of a user, an account or an operator.
fn is_like_seed(text: &str) -> bool {
    ["SU", "SA", "SO"].iter().any(|start| text.starts_with(start))
        && (50..=66).contains(&text.len())
        && (text.bytes()).all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit())
}

/// The text between the lines `BEGIN title` and `END title`. It needs no line breaks, which a form's field removes.
fn section<'a>(text: &'a str, title: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(format!("BEGIN {title}").as_str())?;
    let (inner, _) = rest.split_once(format!("END {title}").as_str())?;
    Some(inner.trim_matches(|character: char| character == '-' || character.is_whitespace()))
}

/// The prefix and the 32 bytes of each intact seed in a text. Checksums find them, whatever surrounds or wraps them.
fn seeds_in(text: &str) -> Vec<Vec<u8>> {
    let visible = text.bytes().filter(u8::is_ascii_graphic);
    let characters = Vec::from_iter(visible.map(|character| character.to_ascii_uppercase()));
    let candidates = characters
        .windows(SEED_CHARS)
        .filter(|window| matches!(window, [b'S', b'U' | b'A' | b'O' | b'N' | b'C' | b'X', b'A', ..]));
    candidates.filter_map(decoded).collect()
}

/// Decodes an NKey, and checks and removes its checksum.
fn decoded(key: &[u8]) -> Option<Vec<u8>> {
    let digit = |character: &u8| BASE32.iter().position(|known| known == character).map(|at| at as u8);
    let bytes = regrouped(&key.iter().map(digit).collect::<Option<Vec<u8>>>()?, 5, 8);
    let (content, checksum) = bytes.split_last_chunk::<2>()?;
    (crc16(content).to_le_bytes() == *checksum).then(|| content.to_vec())
}

fn public_key(pair: &Ed25519KeyPair) -> String {
    let mut bytes = vec![USER_PREFIX];
    bytes.extend_from_slice(pair.public_key().as_ref());
    bytes.extend(crc16(&bytes).to_le_bytes());
    // The 35 bytes are exactly 56 digits.
    let digits = regrouped(&bytes, 8, 5).into_iter();
    digits.map(|digit| char::from(BASE32[usize::from(digit)])).collect()
}

/// Cuts groups of `from_bits` into groups of `to_bits`, and drops the bits that are left over.
fn regrouped(groups: &[u8], from_bits: u32, to_bits: u32) -> Vec<u8> {
    let (mut held, mut held_bits, mut result) = (0_u32, 0, Vec::new());
    for group in groups {
        held = (held << from_bits) | u32::from(*group);
        held_bits += from_bits;
        while held_bits >= to_bits {
            held_bits -= to_bits;
            result.push((held >> held_bits) as u8);
            held &= (1 << held_bits) - 1;
        }
    }
    result
}

/// CRC-16/XMODEM.
fn crc16(bytes: &[u8]) -> u16 {
    let shift = |crc: u16, _| (crc << 1) ^ if crc & 0x8000 == 0 { 0 } else { 0x1021 };
    (bytes.iter()).fold(0, |crc, byte| (0..8).fold(crc ^ (u16::from(*byte) << 8), shift))
}
