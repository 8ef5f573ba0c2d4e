//! Derives the signing keys of SigV4 from a secret ("Create a signed AWS API request" in the IAM user
//! guide).

use std::cell::Cell;

use hmac::Mac;
use sha2::{Digest, Sha256};

/// The number of parts in a SigV4 scope: day, region, service and `aws4_request`. It bounds the work for a scope that
/// has not been validated.
const SCOPE_PARTS: usize = 4;

/// How many signing keys each thread caches.
const CACHED_COUNT: usize = 64;

#[derive(Clone, Copy)]
struct CachedKey {
    /// The hash of the secret and scope from which the key was derived. So the cache holds no secret, and a replaced
    /// secret misses it.
    inputs: [u8; 32],
    key: [u8; 32],
}

thread_local! {
    /// Caches signing keys, because deriving one takes four HMACs, more than all other hashing for a signature. A
    /// client uses the same key for a whole day.
    static CACHE: [Cell<Option<CachedKey>>; CACHED_COUNT] = const { [const { Cell::new(None) }; CACHED_COUNT] };
}

/// Derives the SigV4 key for a `day`, which is written like 20260102. It is valid for every region and service.
#[must_use]
pub fn day_key(secret: &str, day: &str) -> [u8; 32] {
    derive(["AWS4", secret].concat().as_bytes(), day)
}

/// The key that signs within a scope, such as `20260102/us-east-1/s3/aws4_request`.
#[must_use]
pub fn signing_key(secret: &str, scope: &str) -> [u8; 32] {
    // Hashes the secret's length first, so that ("ab", "c") and ("a", "bc") get different cache keys.
    let inputs = Sha256::new_with_prefix((secret.len() as u64).to_le_bytes());
    let inputs: [u8; 32] = inputs.chain_update(secret).chain_update(scope).finalize().into();
    CACHE.with(|cache| {
        let cell = &cache[usize::from(inputs[0]) % CACHED_COUNT];
        if let Some(cached) = cell.get().filter(|cached| cached.inputs == inputs) {
            return cached.key;
        }
        let day = scope.split_once('/').map_or(scope, |(day, _)| day);
        let key = signing_key_of_day(day_key(secret, day), scope);
        cell.set(Some(CachedKey { inputs, key }));
        key
    })
}

/// Derives the signing key of a scope from the key of its day.
pub(super) fn signing_key_of_day(day_key: [u8; 32], scope: &str) -> [u8; 32] {
    let parts = scope.splitn(SCOPE_PARTS, '/').skip(1);
    parts.fold(day_key, |key, part| derive(&key, part))
}

fn derive(key: &[u8], part: &str) -> [u8; 32] {
    super::hmac::<Sha256>(key, part).finalize().into_bytes().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cached_key_is_that_of_its_own_secret_and_scope() {
        for number in (0..4 * CACHED_COUNT).flat_map(|number| [number, number, number / 2]) {
            let (secret, day) = (format!("secret{}", number % 16), format!("202601{:02}", number / 16));
            let scope = format!("{day}/us-east-1/s3/aws4_request");
            assert_eq!(
                signing_key(&secret, &scope),
                signing_key_of_day(day_key(&secret, &day), &scope)
            );
        }
        assert_ne!(
            signing_key("a1", "2/r/s3/aws4_request"),
            signing_key("a", "12/r/s3/aws4_request")
        );
    }
}
