//! The session token of a temporary key. It ends in a MAC, and the key's secret is derived from it,
//! so nothing is stored. Its bytes are specified in docs/internals/format.md, "Session tokens".
//!
//! **Invariant**: a token contains nothing secret, because it appears in presigned URLs. The claims of a person are
//! encrypted in it.

use std::collections::BTreeMap;

use base64_simd::URL_SAFE_NO_PAD;
use bytes::{Buf, BufMut};
use holdfast_s3::response::sts::IssuedKey;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::claims::CarriedClaims;

const VERSION: u8 = 1;
/// The first byte of the hash input from which the keystream that encrypts a token's details is derived.
const KEYSTREAM: u8 = 2;
/// The first byte of a token with named policies. Older releases refuse it, and so cannot miss a `Deny` (rule I7).
const VERSION_WITH_POLICIES: u8 = 3;
/// Most bytes of a session token, without its MAC and its policy. More would not fit into the console's cookie.
const BYTES_MAX: usize = 2100;
/// The bytes that a session token's details need besides the claims: their length field and the surrounding JSON.
const DETAILS_OVERHEAD_BYTES: usize = 48;
/// Session tokens with more characters are refused without being decoded.
pub const TOKEN_CHARS_MAX: usize = 6 * 1024;

/// The name of a role or identity provider, with a random id that distinguishes it from a re-created one.
pub type Stamped = [String; 2];

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KeyOrigin {
    /// The temporary key was issued to an access key. The text is that key's revocable name (`access/tickets.rs`).
    Parent(String),
    Web {
        provider: Stamped,
        subject: String,
    },
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SessionToken {
    pub key_id: String,
    pub until_s: u64,
    /// A display name: that of the session, or of the person signed in to the console.
    pub name: String,
    pub origin: KeyOrigin,
    /// The roles that the temporary key has assumed. If empty, it has its parent's rights, or only `named_policies`.
    pub roles: Vec<Stamped>,
    /// The policies that are named like the groups of the ID token, each with its incarnation.
    pub named_policies: BTreeMap<String, u64>,
    pub policy: Option<String>,
    /// The token's encrypted part. `None` in a token of release 0.2.0, which also ignores this part when it reads.
    pub(crate) details: Option<TokenDetails>,
}

/// The encrypted part of a session token: facts about the temporary key that policies can test.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub(crate) struct TokenDetails {
    pub(crate) issued_s: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) claims: Option<CarriedClaims>,
    /// If the client asked for one role: the `Deny` policies that its ID token's groups name, with incarnations.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) denials_of: BTreeMap<String, u64>,
}

impl SessionToken {
    /// How many bytes of JSON the session token has left for claims. 0: it is too large even without claims.
    pub(crate) fn room_for_claims(&self) -> usize {
        let used = self.encode(None).len() - self.policy.as_ref().map_or(0, String::len);
        let denials = (self.details.as_ref().map(|details| &details.denials_of)).filter(|names| !names.is_empty());
        let denials_bytes = denials.map_or(0, |names| json!({ "denials_of": names }).to_string().len());
        // Only three quarters of the free space are usable, because the details are stored in base64.
        (BYTES_MAX.saturating_sub(used) / 4 * 3).saturating_sub(DETAILS_OVERHEAD_BYTES + denials_bytes)
    }

    pub fn seal(&self, key: &[u8; 32]) -> IssuedKey {
        let details = self.details.as_ref().map(|details| {
            URL_SAFE_NO_PAD.encode_to_string(self.apply_keystream(key, json!(details).to_string().into_bytes()))
        });
        let mut bytes = self.encode(details.as_deref());
        bytes.extend(*blake3::keyed_hash(key, &bytes).as_bytes());
        let token = URL_SAFE_NO_PAD.encode_to_string(bytes);
        IssuedKey {
            id: self.key_id.clone(),
            secret: secret_of(key, &token),
            token,
            until_s: self.until_s,
        }
    }

    /// Verifies and decodes a session token. `None` if it is forged or damaged. Its expiry is not checked.
    pub fn open(key: &[u8; 32], token: &str) -> Option<Self> {
        if token.len() > TOKEN_CHARS_MAX {
            return None;
        }
        let bytes = URL_SAFE_NO_PAD.decode_to_vec(token).ok()?;
        let (content, code) = bytes.split_last_chunk::<32>()?;
        // Compare the MAC as a `blake3::Hash`, whose comparison takes constant time.
        (blake3::keyed_hash(key, content) == *code).then(|| Self::decode(key, content))?
    }

    /// Encrypts or decrypts with BLAKE3's extendable output. The random key id and the expiry time are the nonce,
    /// and the token's MAC covers the ciphertext.
    fn apply_keystream(&self, key: &[u8; 32], mut bytes: Vec<u8>) -> Vec<u8> {
        let mut stream = vec![0; bytes.len()];
        blake3::Hasher::new_keyed(key)
            .update(&[KEYSTREAM])
            .update(&self.until_s.to_be_bytes())
            .update(self.key_id.as_bytes())
            .finalize_xof()
            .fill(&mut stream);
        bytes.iter_mut().zip(stream).for_each(|(byte, mask)| *byte ^= mask);
        bytes
    }

    fn encode(&self, details: Option<&str>) -> Vec<u8> {
        let origin: [&str; 3] = match &self.origin {
            KeyOrigin::Parent(subject) => ["", "", subject],
            KeyOrigin::Web { provider, subject } => [&provider[0], &provider[1], subject],
        };
        let own: [&str; 3] = [&self.key_id, &self.name, self.policy.as_deref().unwrap_or_default()];
        let mut to = vec![VERSION];
        if !self.named_policies.is_empty() {
            to = vec![VERSION_WITH_POLICIES, self.named_policies.len() as u8];
            for (name, stamp) in &self.named_policies {
                put_text(&mut to, name);
                to.put_u64(*stamp);
            }
        }
        to.put_u64(self.until_s);
        for text in own
            .into_iter()
            .chain(origin)
            .chain(self.roles.iter().flatten().map(String::as_str))
            .chain(details)
        {
            put_text(&mut to, text);
        }
        to
    }

    fn decode(key: &[u8; 32], mut from: &[u8]) -> Option<Self> {
        let policy_count = match from.try_get_u8().ok()? {
            VERSION => 0,
            VERSION_WITH_POLICIES => from.try_get_u8().ok()?,
            _ => return None,
        };
        let mut named_policies = BTreeMap::new();
        for _ in 0..policy_count {
            named_policies.insert(take_text(&mut from)?, from.try_get_u64().ok()?);
        }
        let until_s = from.try_get_u64().ok()?;
        let mut texts = Vec::new();
        while !from.is_empty() {
            texts.push(take_text(&mut from)?);
        }
        let (fixed, rest) = texts.split_first_chunk::<6>()?;
        let (roles, details) = rest.as_chunks::<2>();
        let [key_id, name, policy, provider, stamp, subject] = fixed.clone();
        let mut token = Self {
            key_id,
            until_s,
            name,
            origin: if provider.is_empty() {
                KeyOrigin::Parent(subject)
            } else {
                let provider = [provider, stamp];
                KeyOrigin::Web { provider, subject }
            },
            roles: roles.to_vec(),
            named_policies,
            policy: (!policy.is_empty()).then_some(policy),
            details: None,
        };
        if let [details] = details {
            let plain = token.apply_keystream(key, URL_SAFE_NO_PAD.decode_to_vec(details).ok()?);
            token.details = Some(serde_json::from_slice(&plain).ok()?);
        }
        Some(token)
    }
}

fn put_text(to: &mut Vec<u8>, text: &str) {
    to.put_u16(text.len() as u16);
    to.put_slice(text.as_bytes());
}

fn take_text(from: &mut &[u8]) -> Option<String> {
    let length = usize::from(from.try_get_u16().ok()?);
    Some(str::from_utf8(from.split_off(..length)?).ok()?.to_owned())
}

/// Derives a temporary key's secret from its session token. The secret can equal neither a MAC nor a keystream: their
/// inputs begin with a version and [`KEYSTREAM`], and the secret's input begins with a letter.
pub(crate) fn secret_of(key: &[u8; 32], token: &str) -> String {
    blake3::keyed_hash(key, token.as_bytes()).to_hex()[..40].to_owned()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde_json::json;

    use super::{BYTES_MAX, CarriedClaims, KeyOrigin, SessionToken, TokenDetails, URL_SAFE_NO_PAD};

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
            named_policies: [].into(),
            policy: None,
            details: None,
        };
        assert_eq!(
            token.encode(None),
            b"\x01\0\0\0\0\0\0\0\x09\0\x01K\0\x01n\0\0\0\x01p\0\x01a\0\x01s\0\x01r\0\x01b"
        );
        let text = token.seal(&[1; 32]).token;
        assert_eq!(SessionToken::open(&[1; 32], &text), Some(token.clone()));
        assert_eq!(SessionToken::open(&[2; 32], &text), None);
        for at in 0..text.len() {
            let other = if text[at..].starts_with('A') { "B" } else { "A" };
            assert_eq!(
                SessionToken::open(&[1; 32], &[&text[..at], other, &text[at + 1..]].concat()),
                None
            );
            assert_eq!(SessionToken::open(&[1; 32], &text[..at]), None);
        }

        let with_policies = SessionToken {
            named_policies: [("q".into(), 7)].into(),
            ..token.clone()
        };
        let head: &[u8] = b"\x03\x01\0\x01q\0\0\0\0\0\0\0\x07";
        assert_eq!(with_policies.encode(None), [head, &token.encode(None)[1..]].concat());
        let text = with_policies.seal(&[1; 32]).token;
        assert_eq!(SessionToken::open(&[1; 32], &text), Some(with_policies));

        let claims: serde_json::Map<_, _> = (0..200).map(|at| (format!("c{at}"), json!("private"))).collect();
        let details = Some(TokenDetails {
            issued_s: 1_767_323_045,
            claims: CarriedClaims::select(&claims.into(), &[], token.room_for_claims()).ok(),
            denials_of: BTreeMap::new(),
        });
        let full = SessionToken {
            details,
            ..token.clone()
        };
        let text = full.seal(&[1; 32]).token;
        assert_eq!(SessionToken::open(&[1; 32], &text), Some(full));
        let bytes = URL_SAFE_NO_PAD.decode_to_vec(text).unwrap();
        // Release 0.2.0 reads the same texts, and skips the last one, which does not belong to a role's pair.
        let details = &bytes.strip_prefix(&token.encode(None)[..]).unwrap()[2..];
        let details = URL_SAFE_NO_PAD.decode_to_vec(&details[..details.len() - 32]).unwrap();
        assert!(!String::from_utf8_lossy(&details).contains("private"));
        assert!((BYTES_MAX / 2..=BYTES_MAX + 32).contains(&bytes.len()));
    }
}
