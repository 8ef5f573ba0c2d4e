//! The identity of a client's write, and the nonce that tells its forwardings apart (rule D7, decision 11).
//!
//! **Invariant**: ids that differ only in their nonce are equal, as case-insensitive strings are. So a retry finds its
//! sibling under any nonce. Only a context's entry for attempts is keyed by all bits.

use core::cmp::Ordering;
use core::fmt;
use core::hash::{Hash, Hasher};

/// Identity of one client write, kept in the sibling so that a retry recognises itself. The lowest 32 bits are the nonce.
#[derive(Clone, Copy, Default)]
pub struct RequestId(pub u128);

impl RequestId {
    /// The request id without its nonce. Whatever is derived from a sibling's request id must use this number.
    #[must_use]
    pub const fn identity(self) -> u128 {
        self.0 ^ mask(self.0 as u32)
    }

    /// Replaces the nonce of this request id. The result still compares equal to `self`.
    #[must_use]
    pub const fn with_nonce(self, nonce: u32) -> Self {
        Self(self.identity() ^ mask(nonce))
    }
}

/// The bits that a nonce flips: its own 32, and the 64 above. Otherwise ids from a counter would all be equal.
const fn mask(nonce: u32) -> u128 {
    let scrambled = (nonce as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (scrambled as u128) << 32 | nonce as u128
}

impl PartialEq for RequestId {
    fn eq(&self, other: &Self) -> bool {
        self.identity() == other.identity()
    }
}

impl Eq for RequestId {}

impl Ord for RequestId {
    fn cmp(&self, other: &Self) -> Ordering {
        self.identity().cmp(&other.identity())
    }
}

impl PartialOrd for RequestId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Hash for RequestId {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.identity().hash(state);
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl fmt::Debug for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RequestId({self})")
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;

    use super::*;

    /// Stored siblings depend on these bits.
    #[test]
    fn a_nonce_changes_the_bits_of_an_id_but_not_its_identity() {
        let id = RequestId(7 << 96);
        assert_eq!(id.with_nonce(1).0, 0x7_9e37_79b9_7f4a_7c15_0000_0001);
        assert_eq!(id.with_nonce(1).with_nonce(u32::MAX), id);
    }

    #[test]
    fn ids_from_counters_stay_distinct() {
        for shift in [8, 32, 64, 96] {
            let ids = (0..1 << 16).map(|count: u128| RequestId((count >> 8) << shift | count & 0xff));
            assert_eq!(BTreeSet::from_iter(ids).len(), 1 << 16);
        }
    }
}
