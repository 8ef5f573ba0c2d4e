//! Two kinds of request ids: the one in the log and in responses, and the one that makes a retried
//! write the same write (rule D7).
//!
//! SDKs send `amz-sdk-invocation-id`, with the same value for every attempt of one call. Together
//! with the client, operation, bucket and key it identifies one write. The id is hashed, so a
//! client cannot guess or reuse another client's id. Without the header the id is random, and every
//! attempt is a write of its own.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use holdfast_core::types::ids::{BucketId, RequestId, VersionId};
use holdfast_node::random::{random_u128, unique_id};

/// A random request id, for a write whose client has sent no invocation id.
#[must_use]
pub fn random() -> RequestId {
    RequestId(unique_id())
}

/// Derives the id of a write from what the client sent. Every attempt of one call gets the same id.
#[must_use]
pub(crate) fn from_invocation(
    principal: &str,
    operation: &str,
    bucket: BucketId,
    key: &str,
    invocation: &[u8],
) -> RequestId {
    let mut hasher = blake3::Hasher::new();
    // Hash each field's length, too, so that ("ab", "c") and ("a", "bc") give different ids.
    for field in [principal.as_bytes(), operation.as_bytes(), key.as_bytes(), invocation] {
        hasher.update(&(field.len() as u64).to_le_bytes());
        hasher.update(field);
    }
    hasher.update(&bucket.0.to_le_bytes());
    of_hash(&hasher)
}

/// Derives the request id for removing one version. One call may remove several, and each is a write of its own.
pub(crate) fn for_removal(request: RequestId, version: VersionId) -> RequestId {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&request.0.to_le_bytes()).update(&version.0.to_le_bytes());
    of_hash(&hasher)
}

/// The request id of a put in a bucket with object lock. A version id covers the body only through its MD5, so a client
/// could otherwise reuse its request id with a colliding body, and overwrite a locked version (rule V1).
pub(crate) fn for_body(request: RequestId, sha256: &[u8; 32]) -> RequestId {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&request.0.to_le_bytes()).update(sha256);
    of_hash(&hasher)
}

/// The public id of a write: a hash of its request id, so that it reveals nothing that the writer has sent.
#[must_use]
pub fn public_write_id(request: RequestId) -> String {
    blake3::hash(&request.identity().to_le_bytes()).to_hex()[..32].to_owned()
}

fn of_hash(hasher: &blake3::Hasher) -> RequestId {
    let mut id = [0_u8; 16];
    id.copy_from_slice(&hasher.finalize().as_bytes()[..16]);
    RequestId(u128::from_le_bytes(id))
}

/// The next id for `x-amz-request-id` and the log: 16 hex digits in upper case, as in S3. It is
/// unique within a process, and in practice among nodes. It takes no system call, because every
/// request needs one.
#[must_use]
pub fn next_log_id() -> String {
    static BASE: OnceLock<u64> = OnceLock::new();
    static COUNT: AtomicU64 = AtomicU64::new(0);
    let base = *BASE.get_or_init(|| u64::try_from(random_u128() >> 64).unwrap_or(0));
    // Multiplying by an odd number permutes all 64-bit numbers, so the ids are distinct but do not
    // look sequential.
    let count = COUNT
        .fetch_add(1, Ordering::Relaxed)
        .wrapping_mul(0x9E37_79B9_7F4A_7C15);
    format!("{:016X}", base ^ count)
}

/// Formats an `x-amz-request-id` that was kept as a number.
pub(crate) fn log_id_text(id: u64) -> String {
    format!("{id:016X}")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use holdfast_core::types::ids::BucketId;

    use super::{from_invocation, next_log_id, random};

    #[test]
    fn each_call_has_its_own_id() {
        let id = |who, op, bucket, key, what: &str| from_invocation(who, op, BucketId(bucket), key, what.as_bytes());
        let first = id("AK", "PutObject", 1, "k", "i");
        assert_eq!(first, id("AK", "PutObject", 1, "k", "i"));
        let others = [
            id("AL", "PutObject", 1, "k", "i"),
            id("AK", "DeleteObject", 1, "k", "i"),
            id("AK", "PutObject", 2, "k", "i"),
            id("AK", "PutObject", 1, "l", "i"),
            id("AK", "PutObject", 1, "k", "j"),
            id("A", "KPutObject", 1, "k", "i"),
        ];
        assert!(others.iter().all(|other| *other != first));
    }

    #[test]
    fn ids_are_unique() {
        assert_ne!(random(), random());
        let ids: BTreeSet<String> = (0..10_000).map(|_| next_log_id()).collect();
        assert_eq!(ids.len(), 10_000);
        assert!(ids.iter().all(|id| id.len() == 16));
    }
}
