//! Context tokens (rule D8): what a client gets to see of a context. A token is authenticated and
//! bound to one bucket and key. So a client can neither forge one, nor use one to delete siblings
//! that it has never seen.
//!
//! The key of the first code derives from the secret of the founding, so tokens never expire. Once
//! that secret is replaced, the first code proves nothing. Tokens then carry a second code, whose key
//! derives from the current secret.

use holdfast_core::types::context::Context;
use holdfast_core::types::ids::BucketId;
use holdfast_core::wire::format::context::{decode_context, encode_context};

use super::ClusterClient;
use crate::encoding::{from_hex, to_hex};

/// Length of the authentication code in bytes.
const CODE_BYTES: usize = 16;
/// The longest context token that is decoded. It exceeds the token of any context that should occur.
const TOKEN_CHARS_MAX: usize = 16 * 1024;

/// The context from a client's token, and how far it can be trusted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OpenedContext {
    /// The token is authenticated by the current secret, so the cluster has made it.
    Proven(Context),
    /// The token is authenticated only by a replaced secret, whose holder could have forged it.
    Claimed(Context),
}

/// The part of a client's context that a read confirms. A smaller context replaces fewer siblings, so
/// nothing is lost.
#[must_use]
pub fn confirmed_part(claimed: &Context, read: &Context) -> Context {
    let mut confirmed = Context::new();
    for (actor, life, tick) in claimed.entries() {
        if let Some(stored) = read.tick_of(actor, life) {
            confirmed.raise(actor, life, tick.min(stored));
        }
    }
    confirmed
}

impl ClusterClient {
    pub(crate) fn set_second_context_key(&self, key: Option<[u8; 32]>) {
        *self.inner.second_context_key.write() = key;
    }

    fn second_context_key(&self) -> Option<[u8; 32]> {
        *self.inner.second_context_key.read()
    }

    /// Encodes a context as a token for one key.
    #[must_use]
    pub fn seal_context(&self, bucket: BucketId, key: &str, context: &Context) -> String {
        let context = encode_context(context);
        let code = |secret| to_hex(&code(&secret, bucket, key, &context));
        let token = to_hex(&context) + &code(self.inner.context_key);
        match self.second_context_key() {
            Some(secret) => format!("{token}-{}", code(secret)),
            None => token,
        }
    }

    /// Decodes the context in a token. `None`: the token is forged, damaged or for another key.
    #[must_use]
    pub fn open_context(&self, bucket: BucketId, key: &str, token: &str) -> Option<OpenedContext> {
        let (token, second) = match token.split_once('-') {
            Some((token, second)) => (token, Some(from_hex::<CODE_BYTES>(second)?)),
            None => (token, None),
        };
        if token.len() > TOKEN_CHARS_MAX || !token.len().is_multiple_of(2) || !token.is_ascii() {
            return None;
        }
        let pairs = (0..token.len())
            .step_by(2)
            .map(|at| u8::from_str_radix(&token[at..at + 2], 16).ok());
        let bytes = pairs.collect::<Option<Vec<u8>>>()?;
        let (context, first) = bytes.split_last_chunk::<CODE_BYTES>()?;
        // The MACs are compared as BLAKE3 hashes, whose comparison takes constant time.
        let is_code = |shown: &[u8], secret| blake3::hash(shown) == blake3::hash(&code(&secret, bucket, key, context));
        if !is_code(first, self.inner.context_key) {
            return None;
        }
        let context = decode_context(context).ok()?;
        Some(match self.second_context_key() {
            Some(secret) if !second.is_some_and(|second| is_code(&second, secret)) => OpenedContext::Claimed(context),
            _ => OpenedContext::Proven(context),
        })
    }
}

fn code(secret: &[u8; 32], bucket: BucketId, key: &str, context: &[u8]) -> [u8; CODE_BYTES] {
    let mut hasher = blake3::Hasher::new_keyed(secret);
    hasher.update(&bucket.0.to_be_bytes());
    hasher.update(&(key.len() as u64).to_be_bytes());
    hasher.update(key.as_bytes());
    hasher.update(context);
    let mut code = [0; CODE_BYTES];
    code.copy_from_slice(&hasher.finalize().as_bytes()[..CODE_BYTES]);
    code
}

#[cfg(test)]
mod tests {
    use holdfast_core::types::ids::{ActorId, Tick};

    use super::*;

    #[test]
    fn a_claim_covers_neither_future_writes_nor_unseen_ones() {
        let of = |entries: &[(u64, u64)]| {
            let mut context = Context::new();
            for (actor, tick) in entries {
                context.raise(ActorId(*actor), Tick(1), Tick(*tick));
            }
            context
        };
        let confirmed = confirmed_part(&of(&[(1, 99), (2, 3), (3, 9)]), &of(&[(1, 5), (2, 5), (4, 5)]));
        assert_eq!(confirmed, of(&[(1, 5), (2, 3)]));
    }
}
