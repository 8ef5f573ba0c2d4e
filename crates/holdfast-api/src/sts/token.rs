//! The session token of a temporary key. It ends in a MAC, and the key's secret is derived from it,
//! so nothing is stored. Its bytes are specified in docs/format.md, "Session tokens".
//!
//! **Invariant**: a token contains nothing secret, because it stands in presigned URLs.

use base64_simd::URL_SAFE_NO_PAD;
use bytes::{Buf, BufMut};
use holdfast_s3::response::sts::IssuedKey;

const VERSION: u8 = 1;
/// Longer tokens are refused unread.
pub(crate) const TOKEN_CHARS_MAX: usize = 6 * 1024;
/// Begins the id of every temporary key, as with AWS.
pub(crate) const ID_PREFIX: &str = "ASIA";

/// The name of a role or provider, and the stamp under which it has let the client in.
pub(crate) type Stamped = [String; 2];

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum KeyOrigin {
    /// The ticket of an access key.
    Parent(String),
    Web {
        provider: Stamped,
        subject: String,
    },
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct SessionToken {
    pub(crate) key_id: String,
    pub(crate) until_s: u64,
    /// For people: the name of the session, or of the person in the console.
    pub(crate) name: String,
    pub(crate) origin: KeyOrigin,
    /// Empty: the key has the rights of its parent.
    pub(crate) roles: Vec<Stamped>,
    pub(crate) policy: Option<String>,
}

impl SessionToken {
    pub(crate) fn seal(&self, key: &[u8; 32]) -> IssuedKey {
        let mut bytes = self.encode();
        bytes.extend(*blake3::keyed_hash(key, &bytes).as_bytes());
        let token = URL_SAFE_NO_PAD.encode_to_string(bytes);
        IssuedKey {
            id: self.key_id.clone(),
            secret: secret_of(key, &token),
            token,
            until_s: self.until_s,
        }
    }

    /// `None` if the token is forged or damaged. It may have expired.
    pub(crate) fn open(key: &[u8; 32], token: &str) -> Option<Self> {
        if token.len() > TOKEN_CHARS_MAX {
            return None;
        }
        let bytes = URL_SAFE_NO_PAD.decode_to_vec(token).ok()?;
        let (content, code) = bytes.split_last_chunk::<32>()?;
        // Hashes compare in constant time.
        (blake3::keyed_hash(key, content) == *code).then(|| Self::decode(content))?
    }

    fn encode(&self) -> Vec<u8> {
        let origin: [&str; 3] = match &self.origin {
            KeyOrigin::Parent(subject) => ["", "", subject],
            KeyOrigin::Web { provider, subject } => [&provider[0], &provider[1], subject],
        };
        let own: [&str; 3] = [&self.key_id, &self.name, self.policy.as_deref().unwrap_or_default()];
        let mut to = vec![VERSION];
        to.put_u64(self.until_s);
        for text in own
            .into_iter()
            .chain(origin)
            .chain(self.roles.iter().flatten().map(String::as_str))
        {
            to.put_u16(text.len() as u16);
            to.put_slice(text.as_bytes());
        }
        to
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut from = bytes.strip_prefix(&[VERSION])?;
        let until_s = from.try_get_u64().ok()?;
        let mut texts = Vec::new();
        while !from.is_empty() {
            let length = usize::from(from.try_get_u16().ok()?);
            texts.push(str::from_utf8(from.split_off(..length)?).ok()?.to_owned());
        }
        let (fixed, roles) = texts.split_first_chunk::<6>()?;
        let [key_id, name, policy, provider, stamp, subject] = fixed.clone();
        Some(Self {
            key_id,
            until_s,
            name,
            origin: if provider.is_empty() {
                KeyOrigin::Parent(subject)
            } else {
                let provider = [provider, stamp];
                KeyOrigin::Web { provider, subject }
            },
            roles: roles.as_chunks::<2>().0.to_vec(),
            policy: (!policy.is_empty()).then_some(policy),
        })
    }
}

/// No MAC is a secret: the input of a MAC begins with [`VERSION`], and this one with a letter.
pub(crate) fn secret_of(key: &[u8; 32], token: &str) -> String {
    blake3::keyed_hash(key, token.as_bytes()).to_hex()[..40].to_owned()
}

#[cfg(test)]
mod tests {
    use super::{KeyOrigin, SessionToken};

    #[test]
    fn a_token_has_the_bytes_of_the_format_and_opens_only_unchanged() {
        let token = SessionToken {
            key_id: "K".into(),
            until_s: 9,
            name: "n".into(),
            origin: KeyOrigin::Web {
                provider: ["p".into(), "a".into()],
                subject: "s".into(),
            },
            roles: vec![["r".into(), "b".into()]],
            policy: None,
        };
        assert_eq!(
            token.encode(),
            b"\x01\0\0\0\0\0\0\0\x09\0\x01K\0\x01n\0\0\0\x01p\0\x01a\0\x01s\0\x01r\0\x01b"
        );
        let text = token.seal(&[1; 32]).token;
        assert_eq!(SessionToken::open(&[1; 32], &text), Some(token));
        assert_eq!(SessionToken::open(&[2; 32], &text), None);
        for at in 0..text.len() {
            let other = if text[at..].starts_with('A') { "B" } else { "A" };
            assert_eq!(
                SessionToken::open(&[1; 32], &[&text[..at], other, &text[at + 1..]].concat()),
                None
            );
            assert_eq!(SessionToken::open(&[1; 32], &text[..at]), None);
        }
    }
}
