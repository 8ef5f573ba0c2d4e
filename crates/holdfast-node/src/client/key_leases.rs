//! How long a node or a gateway believes that an access key is enabled (rule B4).
//!
//! A key that is in use is read from a majority once a second, and is believed for two. Revoking a
//! key waits that long before it answers. So the key is refused from then on also by gateways, and
//! by a node that was frozen or away during the change.
//!
//! **Weak**: where no majority answers, the key is believed as it is known. Otherwise the smaller
//! side of a partition could take no writes (promise P2).

use std::collections::HashMap;
use std::sync::{PoisonError, RwLock};
use std::time::{Duration, Instant};

/// A key is believed for this long after a majority was asked for it.
pub(super) const KEY_LEASE: Duration = Duration::from_secs(2);
/// With this many leases, those that have ended are forgotten.
const LEASES_TIDIED_FROM: usize = 10_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Lease {
    Fresh,
    /// The key may be used while it is read again.
    Ending,
    Ended,
}

/// For each key in use: when it is read again, and when its lease ends.
#[derive(Default)]
pub(super) struct KeyLeases(RwLock<HashMap<String, (Instant, Instant)>>);

impl KeyLeases {
    pub(super) fn of(&self, id: &str, now: Instant) -> Lease {
        match self.0.read().unwrap_or_else(PoisonError::into_inner).get(id) {
            Some((renewal, _)) if now < *renewal => Lease::Fresh,
            Some((_, end)) if now < *end => Lease::Ending,
            _ => Lease::Ended,
        }
    }

    /// A majority that was asked at this time has confirmed the key.
    pub(super) fn grant(&self, id: String, asked_at: Instant) {
        self.insert(id, asked_at + KEY_LEASE / 2, asked_at + KEY_LEASE);
    }

    /// Lets the lease end this long from now. The next request has the key read again.
    pub(super) fn end_in(&self, id: String, time: Duration) {
        let now = Instant::now();
        self.insert(id, now, now + time);
    }

    fn insert(&self, id: String, renewal: Instant, end: Instant) {
        let mut leases = self.0.write().unwrap_or_else(PoisonError::into_inner);
        // Only before the table grows, so that a grant costs the same with any number of keys.
        if leases.len() >= LEASES_TIDIED_FROM.max(leases.capacity()) {
            let now = Instant::now();
            leases.retain(|_, (_, end)| now < *end);
        }
        leases.insert(id, (renewal, end));
    }
}
