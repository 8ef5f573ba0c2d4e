//! Leases: how long a node or a gateway trusts its cached registry (rules B4, B7).
//!
//! One lease covers all rows, and requests renew it. A server that cannot get it, for example because
//! its copy is behind, leases each row in use by a read from a majority. A change is answered once all
//! holders have confirmed it, or else once their leases have ended. So it also holds on
//! a server that was frozen or unreachable meanwhile.
//!
//! **Weak**: where no majority answers, the cached row is used as it is. Otherwise the smaller
//! side of a partition could take no writes (promise P2).

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use holdfast_core::registry::{RegistryEntry, unwritten_entry};
use holdfast_core::types::bucket::{BucketState, KeyState};
use holdfast_core::types::ids::Tick;
use holdfast_core::wire::request::ReadFault;
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;
use tokio::time::{sleep_until, timeout, timeout_at};

use super::lookups::EntryRead;
use crate::cluster::{CachedEntry, ClusterClient, LEASE};

/// How long requests wait for the lease of the registry before they read their rows instead.
const RENEWAL_WAIT: Duration = Duration::from_millis(100);
/// Where members are far, how long an unused lease is still renewed, so that the next request need not wait for it.
const KEPT_WARM: Duration = Duration::from_secs(300);
/// The pause after a renewal has failed. It leaves time for a second attempt before the lease ends.
const RETRY_AFTER: Duration = Duration::from_millis(400);
/// The age from which a lease is renewed before it is passed on, so that its next holder can use it for a while.
const RENEWED_TO_PASS_ON: Duration = Duration::from_millis(500);
/// The age from which a lease is not passed on, because its next holder would ask again at once.
const PASSED_ON_AGE_MAX: Duration = Duration::from_millis(750);
/// How long a request waits for a majority to confirm a row. A gateway tries a second node sooner.
const CONFIRMATION_WAIT: Duration = Duration::from_secs(3);
/// How long cached rows count as unconfirmed after a majority read has failed. After a timeout, requests skip that read
/// for `CONFIRMATION_WAIT + LEASE`, and one more lease is a safety margin.
const UNCONFIRMED_FOR: Duration = CONFIRMATION_WAIT.saturating_add(LEASE).saturating_add(LEASE);
/// The number of per-row leases from which the expired ones are evicted.
const LEASES_TIDIED_FROM: usize = 10_000;

/// What leases have cost this server since it started.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaseStats {
    /// Cached rows that were read from a majority, because the lease of the registry did not cover them.
    pub row_reads: u64,
    /// Changes that all holders of a lease confirmed.
    pub changes_confirmed: u64,
    /// Changes that waited for the leases to end.
    pub changes_delayed: u64,
}

impl ClusterClient {
    /// Whether the lease of the registry covers this row. The caller must take the row from the cache
    /// afterwards: one that it took before may be older than the lease.
    pub(in crate::cluster) async fn is_leased(&self, row_key: &str) -> bool {
        let (lease, is_used) = (self.registry_lease(), &self.inner.leases.is_used);
        if !is_used.load(Ordering::Relaxed) {
            is_used.store(true, Ordering::Relaxed);
        }
        if lease != Lease::Fresh {
            self.begin_renewal();
        }
        // The wait is boxed, or else every request's future would grow by the size of a timer.
        (lease != Lease::Ended || self.await_lease().boxed().await) && self.inner.handler.is_covered(row_key)
    }

    /// A version number of the leased registry: while it stays the same, so do the results of [`Self::leased_setting`].
    /// It is `None` once the lease has ended. This call does not renew the lease, whereas every lookup of a key does.
    #[must_use]
    pub fn leased_version(&self) -> Option<u64> {
        if self.registry_lease() == Lease::Ended {
            return None;
        }
        self.inner.handler.registry_version()
    }

    /// Whether requests may be using a cached row that no majority has confirmed, and that may thus be outdated.
    #[must_use]
    pub fn uses_unconfirmed_rows(&self) -> bool {
        self.inner.leases.is_unconfirmed()
    }

    fn registry_lease(&self) -> Lease {
        Lease::since(self.inner.handler.lease_start())
    }

    /// Renews the lease in the background, unless a renewal is running or has just failed.
    fn begin_renewal(&self) {
        // Requests wait two round trips longer, because a renewal may be relayed through the first member.
        let (now, round_trip) = (Instant::now(), self.inner.handler.farthest_round_trip());
        let begin = |renewal: &mut Renewal| renewal.begin(now, RENEWAL_WAIT + 2 * round_trip);
        if self.inner.leases.renewal.send_if_modified(begin) {
            let client = self.clone();
            tokio::spawn(async move {
                let outcome = if client.inner.handler.renew_lease().await {
                    Renewal::Idle
                } else {
                    Renewal::Failed { at: Instant::now() }
                };
                client.inner.leases.renewal.send_replace(outcome);
                if !round_trip.is_zero() && client.inner.leases.was_used_within(KEPT_WARM) {
                    client.renew_when_due(outcome).await;
                }
            });
        }
    }

    async fn renew_when_due(self, last: Renewal) {
        let (Renewal::Idle, Some(start)) = (last, self.inner.handler.lease_start()) else {
            return;
        };
        sleep_until((start + LEASE / 2).into()).await;
        if self.registry_lease() != Lease::Fresh {
            self.begin_renewal();
        }
    }

    async fn await_lease(&self) -> bool {
        let renewal = *self.inner.leases.renewal.borrow();
        if let Renewal::Running {
            awaited_until: Some(until),
        } = renewal
        {
            let _ = timeout_at(until.into(), self.await_renewal()).await;
        }
        self.registry_lease() != Lease::Ended
    }

    async fn await_renewal(&self) {
        let mut renewal = self.inner.leases.renewal.subscribe();
        let _ = renewal
            .wait_for(|renewal| !matches!(renewal, Renewal::Running { .. }))
            .await;
    }

    /// The start of this node's lease, for a member or gateway that asks to share its remaining time.
    pub(crate) async fn lease_to_pass_on(&self) -> Option<Instant> {
        let younger_than = |age| self.inner.handler.lease_start().filter(|start| start.elapsed() < age);
        if younger_than(RENEWED_TO_PASS_ON).is_none() {
            self.begin_renewal();
            self.await_renewal().await;
        }
        younger_than(PASSED_ON_AGE_MAX)
    }

    /// Returns once no server trusts a version of this row from before the write with this tick.
    pub(in crate::cluster) async fn await_holders(&self, row_key: &str, tick: Tick) {
        let (leases, ended_at) = (&self.inner.leases, tokio::time::Instant::now() + LEASE);
        if timeout_at(ended_at, self.inner.handler.confirm_change(row_key, tick)).await == Ok(true) {
            leases.changes_confirmed.fetch_add(1, Ordering::Relaxed);
        } else {
            sleep_until(ended_at).await;
            leases.changes_delayed.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Keeps later requests from using any read of this row that began before now.
    pub(crate) fn forget_reads(&self, row_key: &str) {
        self.inner.lookups.forget(row_key);
        self.inner.anonymous_lookups.forget(row_key);
    }

    /// What leases have cost this server since it started.
    #[must_use]
    pub fn lease_stats(&self) -> LeaseStats {
        let leases = &self.inner.leases;
        LeaseStats {
            row_reads: leases.row_reads.load(Ordering::Relaxed),
            changes_confirmed: leases.changes_confirmed.load(Ordering::Relaxed),
            changes_delayed: leases.changes_delayed.load(Ordering::Relaxed),
        }
    }

    /// Returns the cached entry while its row's lease lasts, and reads the row from a majority after that.
    pub(in crate::cluster) async fn leased_row(&self, row_key: &str, known: RegistryEntry) -> EntryRead {
        let lookups = &self.inner.lookups;
        // The read is boxed, or else every request's future would grow by its size.
        let confirm = |known| self.clone().confirm(known).boxed();
        match self.inner.leases.of_row(row_key) {
            Lease::Fresh => Ok(Some(known)),
            Lease::Ending => {
                lookups.refresh(row_key, confirm(known.clone()));
                Ok(Some(known))
            }
            Lease::Ended => lookups.known(row_key, confirm(known)).await,
        }
    }

    /// Reads a row from a majority, and returns its entry unless it is deleted. It takes `self` by value, because the
    /// request that started the read may go away while others wait for it.
    pub(in crate::cluster) async fn current_entry(self, row_key: String) -> EntryRead {
        let (row, _) = self.read_entry(row_key.clone()).boxed().await?;
        Ok(match row.row.map(|row| row.entry) {
            Some(RegistryEntry::Key(key)) if key.state == KeyState::Deleted => None,
            Some(RegistryEntry::Bucket(bucket)) if bucket.state == BucketState::Deleted => None,
            entry => entry.or_else(|| unwritten_entry(&row_key)),
        })
    }

    /// Reads a known entry again, and renews the lease of its row if it has not changed.
    async fn confirm(self, known: RegistryEntry) -> EntryRead {
        let (leases, row_key, asked_at) = (&self.inner.leases, known.row_key(), Instant::now());
        leases.row_reads.fetch_add(1, Ordering::Relaxed);
        let answer = timeout(CONFIRMATION_WAIT, self.clone().current_entry(row_key.clone())).await;
        if !matches!(answer, Ok(Ok(_) | Err(ReadFault::Overloaded))) {
            leases.note_unconfirmed();
        }
        match answer {
            Ok(Ok(current)) => {
                leases.waive_until(None);
                if current.as_ref() != Some(&known) {
                    leases.end(&row_key);
                    return Ok(current);
                }
                leases.grant(row_key.clone(), asked_at);
            }
            // Overload fails the request, because a majority may be up and may have revoked the cached entry.
            Ok(Err(ReadFault::Overloaded)) => return Err(ReadFault::Overloaded),
            // Other failures use the cached entry without a lease, so the next request asks the majority again.
            Ok(Err(_)) => {}
            // The timeout came from a freeze of this process, so it does not show that other members hang.
            Err(_) if asked_at.elapsed() > CONFIRMATION_WAIT + LEASE / 4 => {}
            // After a timeout, requests stop waiting for the members that hang, also during the next attempt.
            Err(_) => leases.waive_until(Some(Instant::now() + CONFIRMATION_WAIT + LEASE)),
        }
        Ok(match self.inner.handler.cached_entry(&row_key) {
            CachedEntry::Known(entry) => Some(entry),
            CachedEntry::Expired => Some(known),
            CachedEntry::Unknown => None,
        })
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Lease {
    Fresh,
    /// The lease is in its second half: it is still valid, and is renewed in the background.
    Ending,
    Ended,
}

impl Lease {
    fn since(start: Option<Instant>) -> Self {
        match start.map(|start| start.elapsed()) {
            Some(age) if age < LEASE / 2 => Self::Fresh,
            Some(age) if age < LEASE => Self::Ending,
            _ => Self::Ended,
        }
    }
}

/// The state of the renewal of the registry's lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Renewal {
    #[default]
    Idle,
    Running {
        /// Until when requests without a lease wait for this renewal. They never wait for a retry, which may fail too.
        awaited_until: Option<Instant>,
    },
    Failed {
        at: Instant,
    },
}

impl Renewal {
    /// Marks a renewal as running, unless one is running or has just failed. Returns whether the caller must renew.
    fn begin(&mut self, now: Instant, wait: Duration) -> bool {
        let awaited_until = match *self {
            Self::Idle => Some(now + wait),
            Self::Failed { at } if now >= at + RETRY_AFTER => None,
            Self::Running { .. } | Self::Failed { .. } => return false,
        };
        *self = Self::Running { awaited_until };
        true
    }
}

#[derive(Default)]
pub(in crate::cluster) struct Leases {
    renewal: watch::Sender<Renewal>,
    /// Whether a request has relied on the registry's lease since the time in `used`. The flag saves each request a clock read.
    is_used: AtomicBool,
    used: Mutex<Option<Instant>>,
    /// For each row with a lease of its own: when the majority that confirmed it was asked.
    confirmed: RwLock<HashMap<String, Instant>>,
    /// After a timeout, no request waits for a majority before this time. One time serves all rows,
    /// or a request would wait once for its key and once more for its bucket.
    waived_until: Mutex<Option<Instant>>,
    /// When a majority read of a cached row last failed. It is cleared after [`UNCONFIRMED_FOR`].
    unconfirmed_at: Mutex<Option<Instant>>,
    /// Whether `unconfirmed_at` is set, so that gets and listings in a healthy cluster need not take its mutex.
    has_unconfirmed: AtomicBool,
    row_reads: AtomicU64,
    changes_confirmed: AtomicU64,
    changes_delayed: AtomicU64,
}

impl Leases {
    fn note_unconfirmed(&self) {
        let mut at = self.unconfirmed_at.lock();
        *at = Some(Instant::now());
        self.has_unconfirmed.store(true, Ordering::Relaxed);
    }

    fn is_unconfirmed(&self) -> bool {
        if !self.has_unconfirmed.load(Ordering::Relaxed) {
            return false;
        }
        let mut at = self.unconfirmed_at.lock();
        at.take_if(|at| at.elapsed() > UNCONFIRMED_FOR);
        self.has_unconfirmed.store(at.is_some(), Ordering::Relaxed);
        at.is_some()
    }

    fn was_used_within(&self, time: Duration) -> bool {
        let mut used = self.used.lock();
        if self.is_used.swap(false, Ordering::Relaxed) {
            *used = Some(Instant::now());
        }
        used.is_some_and(|used| used.elapsed() < time)
    }

    fn of_row(&self, row_key: &str) -> Lease {
        let asked_at = self.confirmed.read().get(row_key).copied();
        match Lease::since(asked_at) {
            Lease::Ended if *self.waived_until.lock() > Some(Instant::now()) => Lease::Ending,
            lease => lease,
        }
    }

    pub(in crate::cluster) fn grant(&self, row_key: String, asked_at: Instant) {
        let mut confirmed = self.confirmed.write();
        // Evicts expired row leases only when the table would grow, so that an insert has constant amortised cost.
        if confirmed.len() >= LEASES_TIDIED_FROM.max(confirmed.capacity()) {
            confirmed.retain(|_, asked_at| asked_at.elapsed() < LEASE);
        }
        confirmed.insert(row_key, asked_at);
    }

    fn end(&self, row_key: &str) {
        self.confirmed.write().remove(row_key);
    }

    fn waive_until(&self, time: Option<Instant>) {
        *self.waived_until.lock() = time;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_renewal_runs_at_a_time_and_no_request_waits_for_a_retry() {
        let (mut renewal, now) = (Renewal::Idle, Instant::now());
        assert!(renewal.begin(now, RENEWAL_WAIT) && !renewal.begin(now + LEASE, RENEWAL_WAIT));
        let awaited_until = Some(now + RENEWAL_WAIT);
        assert_eq!(renewal, Renewal::Running { awaited_until });
        renewal = Renewal::Failed { at: now };
        assert!(!renewal.begin(now, RENEWAL_WAIT) && renewal.begin(now + RETRY_AFTER, RENEWAL_WAIT));
        assert_eq!(renewal, Renewal::Running { awaited_until: None });
    }
}
