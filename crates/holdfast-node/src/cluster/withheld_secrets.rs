//! Access keys without their secrets, as gateways have them.
//!
//! Nodes replace each secret by its fingerprint. A gateway asks a node for the first HMAC of
//! SigV4, which is good for one day in every region. A signature that such a key cannot check is
//! checked by a node. The row of the key is leased like any other, so revocation does not depend on this.
//! A request that is encrypted with the secret is forwarded to a node as a whole.
//!
//! **Weak:** fingerprints and day keys let a thief test guesses of a secret, as any signature does.

use std::sync::{Arc, Weak};

use aws_lc_rs::hmac::{self, HMAC_SHA1_FOR_LEGACY_USE_ONLY, HMAC_SHA256};
use futures_util::future::BoxFuture;
use holdfast_core::registry::{RegistryEntry, access_key_row_key};
use holdfast_core::types::bucket::AccessKey;
use holdfast_core::types::ids::BucketId;
use holdfast_core::wire::request::ReadFault;
use holdfast_s3::signature::key::{day_key, signing_key};
use jiff::Timestamp;
use jiff::tz::Offset;

use super::ClusterClient;
use super::remotes::{ReadSignature, SourceRead};
use crate::encoding::to_hex;

/// Marks a secret's fingerprint. No secret has this prefix, as no command line or variable can hold a zero byte.
const FINGERPRINT_PREFIX: &str = "\0fingerprint:";
/// How far back nodes give out SigV4 day keys: the seven days of a presigned URL, and an hour for clock skew.
const DAY_KEY_PAST_S: u64 = (7 * 24 + 1) * 3600;
const DAY_KEY_FUTURE_S: u64 = 3600;
/// Limits a forwarded request and its answer. Each must fit into the head of a frame, with the other fields.
pub const FORWARDED_BYTES_MAX: usize = 7 << 20;

/// Whether `secret` is only the fingerprint of a secret that nodes withhold. A fingerprint must never sign or verify.
#[must_use]
pub fn is_withheld(secret: &str) -> bool {
    secret.starts_with(FINGERPRINT_PREFIX)
}

/// What a gateway has in place of this secret. A fingerprint stays as it is.
#[must_use]
pub fn secret_fingerprint(secret: &str) -> String {
    if is_withheld(secret) {
        return secret.to_owned();
    }
    let hash = blake3::derive_key("holdfast secret fingerprint", secret.as_bytes());
    [FINGERPRINT_PREFIX, &to_hex(&hash)].concat()
}

/// Whether a client has given the secret of this key. Hashes compare in constant time.
#[must_use]
pub fn is_secret_of(key: &AccessKey, given: &str) -> bool {
    let hash = |secret| blake3::hash(secret_fingerprint(secret).as_bytes());
    !is_withheld(given) && hash(given) == hash(&key.secret)
}

/// Whether nodes give out the SigV4 day key for `day`, which is written like 20260102.
pub(crate) fn is_recent_day(day: u32, now_s: u64) -> bool {
    let day_at = |unix_s: u64| {
        let time = Timestamp::from_second(unix_s.try_into().unwrap_or(i64::MAX)).unwrap_or(Timestamp::MAX);
        let date = Offset::UTC.to_datetime(time);
        (i32::from(date.year()) * 10_000 + i32::from(date.month()) * 100 + i32::from(date.day())).unsigned_abs()
    };
    (day_at(now_s.saturating_sub(DAY_KEY_PAST_S))..=day_at(now_s + DAY_KEY_FUTURE_S)).contains(&day)
}

/// What a gateway wants to know of a secret.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SecretQuestion {
    /// Asks for the SigV4 day key (the first HMAC) of this day, which is written like 20260102.
    DayKey(u32),
    /// Whether `mac` signs `text`: by SigV4 for this scope, or by SigV2 if the scope is empty.
    Verify { scope: String, text: String, mac: Vec<u8> },
    /// The signature of a read from the source of this bucket. It concerns the secret of a remote, not of a key.
    Sign(BucketId, SourceRead),
    /// A request for the node's [`ForwardedRequests`]. It may change the cluster, so it is sent only once.
    Forward(Vec<u8>),
}

#[derive(Clone, PartialEq, Eq)]
pub enum SecretAnswer {
    /// The signature is wrong, the day is not recent, the key no longer has this secret, or the read is refused.
    No,
    Verified,
    DayKey([u8; 32]),
    Signed(ReadSignature),
    Forwarded(Vec<u8>),
}

/// The front end that carries out the requests that gateways forward. Only it knows what their bytes mean.
pub trait ForwardedRequests: Send + Sync {
    fn answer(self: Arc<Self>, request: Vec<u8>) -> BoxFuture<'static, Vec<u8>>;
}

impl SecretQuestion {
    pub(crate) fn answer(&self, secret: &str, now_s: u64) -> SecretAnswer {
        match self {
            Self::DayKey(day) if is_recent_day(*day, now_s) => SecretAnswer::DayKey(day_key(secret, &day.to_string())),
            Self::DayKey(_) | Self::Sign(..) | Self::Forward(_) => SecretAnswer::No,
            Self::Verify { scope, text, mac } => {
                let key = match scope.as_str() {
                    "" => hmac::Key::new(HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret.as_bytes()),
                    scope => hmac::Key::new(HMAC_SHA256, &signing_key(secret, scope)),
                };
                hmac::verify(&key, text.as_bytes(), mac).map_or(SecretAnswer::No, |()| SecretAnswer::Verified)
            }
        }
    }
}

impl ClusterClient {
    /// Asks about the secret of a key that [`is_withheld`].
    pub async fn ask_about_secret(&self, key: &AccessKey, question: SecretQuestion) -> Result<SecretAnswer, ReadFault> {
        self.inner.handler.ask_about_secret(key, question).await
    }

    /// Registers the front end for forwarded requests. The reference is weak, as the front end holds this client.
    pub fn serve_forwarded(&self, front_end: Weak<dyn ForwardedRequests>) {
        *self.inner.forwarded.write() = Some(front_end);
    }

    pub(crate) async fn answer_forwarded(&self, request: Vec<u8>) -> SecretAnswer {
        let front_end = self.inner.forwarded.read().as_ref().and_then(Weak::upgrade);
        match front_end {
            Some(front_end) => SecretAnswer::Forwarded(front_end.answer(request).await),
            None => SecretAnswer::No,
        }
    }

    /// On a node: the secret of this key, if it has this fingerprint. The node's own copy comes
    /// first, because gateways must work without a majority.
    pub(crate) async fn withheld_secret(&self, id: &str, fingerprint: &str) -> Result<Option<String>, ReadFault> {
        let secret_of = |key: &AccessKey| (secret_fingerprint(&key.secret) == fingerprint).then(|| key.secret.clone());
        if let Some(secret) = self.registry().access_key(id).and_then(secret_of) {
            return Ok(Some(secret));
        }
        if let Some(key) = self.access_key(id).await? {
            return Ok(secret_of(&key));
        }
        // Deleted access keys are searched too, because a gateway may be retrying the write that deleted the key.
        Ok(match self.read_entry(access_key_row_key(id)).await?.0.entry() {
            Some(RegistryEntry::Key(key)) => secret_of(key),
            _ => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn day_keys_cover_a_week_and_no_more() {
        // 2026-01-02 at 12:00 and at 23:30.
        let (noon_s, night_s) = (1_767_355_200, 1_767_396_600);
        let is_given = |day, now_s| SecretQuestion::DayKey(day).answer("secret", now_s) != SecretAnswer::No;
        let days = [20_251_225, 20_251_226, 20_260_102, 20_260_103];
        assert_eq!(days.map(|day| is_given(day, noon_s)), [false, true, true, false]);
        assert!(is_given(20_260_103, night_s), "the clock of a client may be ahead");
    }
}
