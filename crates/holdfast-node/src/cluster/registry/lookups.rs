//! Reads rows of the registry from a majority when they are unknown here, or too old. Concurrent
//! requests for one row share one read.
//!
//! A request names its access key before anything is known about the client, and anybody can make
//! up ids. So unknown ids are read a few at a time, and keys that were valid before never wait for
//! them. A missing key is remembered for a moment. That can delay a new key only if an operator
//! chose its id: nobody can have asked for a random id before it was made.
//!
//! **Weak:** where no key is known yet, as in a gateway that has just started, every id is unknown.
//! A flood of made-up ids then delays some clients.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared, WeakShared};
use holdfast_core::registry::RegistryEntry;
use holdfast_core::wire::request::ReadFault;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::cluster::LEASE;

/// The most concurrent reads of uncached key ids. Real keys miss only once, so this bounds the load of invented ids.
const UNKNOWN_READ_MAX: usize = 16;
/// The most lookups of uncached ids that may be running or queued. Further ones are refused as overloaded.
const UNKNOWN_MAX: usize = 256;
/// How long the lookup of an uncached id may be queued. Reads take milliseconds, so a longer wait is hopeless.
const TURN_MAX_WAIT: Duration = Duration::from_secs(2);
/// How long a missing key is remembered after its read began. It spares the cluster a client that keeps
/// using a deleted key. It must stay below the lease, so that a bucket that was made public is found.
const MISSING_FOR: Duration = Duration::from_secs(1);
/// The most ids in the negative cache of missing keys.
const MISSING_MAX: usize = 1_024;

/// The result of reading a registry row from a majority.
pub(in crate::cluster) type EntryRead = Result<Option<RegistryEntry>, ReadFault>;

type Reading = BoxFuture<'static, EntryRead>;

/// Reads in progress, and the keys that were missing lately. Clones share it.
#[derive(Clone)]
pub(in crate::cluster) struct RowLookups(Arc<Inner>);

struct Inner {
    /// Permits for unknown ids that are being read or are queued.
    places: Semaphore,
    /// Permits for unknown ids that are being read.
    turns: Semaphore,
    state: Mutex<LookupState>,
}

#[derive(Default)]
struct LookupState {
    /// Reads in progress, which further clients join, and when each began. Once all its clients have
    /// gone, a read has ended and left its id here.
    readings: BTreeMap<String, (WeakShared<Reading>, Instant)>,
    /// The negative cache: ids without a key, each with its expiry.
    missing: BTreeMap<String, Instant>,
    /// When a row was last reported as changed. Reads that began earlier do not fill the negative cache.
    forgotten_at: Option<Instant>,
}

impl Default for RowLookups {
    fn default() -> Self {
        Self(Arc::new(Inner {
            places: Semaphore::new(UNKNOWN_MAX),
            turns: Semaphore::new(UNKNOWN_READ_MAX),
            state: Mutex::default(),
        }))
    }
}

impl RowLookups {
    /// Reads a row that was cached before. It bypasses the queue of unknown ids.
    pub(in crate::cluster) async fn known(
        &self,
        id: &str,
        read: impl Future<Output = EntryRead> + Send + 'static,
    ) -> EntryRead {
        let (reading, _) = self.join_or_start(id, read);
        reading.await
    }

    /// Refreshes a key that is still in use, in the background.
    pub(in crate::cluster) fn refresh(&self, id: &str, read: impl Future<Output = EntryRead> + Send + 'static) {
        let (reading, is_new) = self.join_or_start(id, read);
        if is_new {
            tokio::spawn(reading);
        }
    }

    /// Reads an uncached id through a bounded queue. If that is full, the answer is "overloaded", never "not found".
    pub(in crate::cluster) async fn unknown(
        &self,
        id: &str,
        read: impl Future<Output = EntryRead> + Send + 'static,
    ) -> EntryRead {
        if self.is_missing(id) {
            return Ok(None);
        }
        let (lookups, name) = (self.clone(), id.to_owned());
        let (reading, _) = self.join_or_start(id, async move {
            let read_and_note = async {
                let asked_at = Instant::now();
                let found = read.await;
                if matches!(found, Ok(None)) {
                    lookups.note_missing(name, asked_at);
                }
                found
            };
            lookups.in_turn(read_and_note).await
        });
        reading.await
    }

    /// Forgets what earlier reads say about a row that has changed. Their clients still get their results.
    pub(in crate::cluster) fn forget(&self, id: &str) {
        let mut state = self.0.state.lock();
        state.readings.remove(id);
        state.missing.remove(id);
        state.forgotten_at = Some(Instant::now());
    }

    async fn in_turn(&self, read: impl Future<Output = EntryRead>) -> EntryRead {
        let Ok(_place) = self.0.places.try_acquire() else {
            return Err(ReadFault::Overloaded);
        };
        let Ok(Ok(_turn)) = timeout(TURN_MAX_WAIT, self.0.turns.acquire()).await else {
            return Err(ReadFault::Overloaded);
        };
        read.await
    }

    /// Joins the read of this id that is in progress, or else starts the given one, and returns whether
    /// it started. A read continues as long as a client waits for it.
    fn join_or_start(
        &self,
        id: &str,
        read: impl Future<Output = EntryRead> + Send + 'static,
    ) -> (Shared<Reading>, bool) {
        let mut state = self.0.state.lock();
        // Only reads younger than a lease are joined: an older one may have missed a change that was acknowledged.
        let recent = state.readings.get(id).filter(|(_, began)| began.elapsed() < LEASE);
        if let Some(reading) = recent.and_then(|(reading, _)| reading.upgrade()) {
            return (reading, false);
        }
        state.readings.retain(|_, (reading, _)| reading.upgrade().is_some());
        let reading = read.boxed().shared();
        if let Some(to_join) = reading.downgrade() {
            state.readings.insert(id.to_owned(), (to_join, Instant::now()));
        }
        (reading, true)
    }

    fn is_missing(&self, id: &str) -> bool {
        let now = Instant::now();
        self.0.state.lock().missing.get(id).is_some_and(|until| now < *until)
    }

    fn note_missing(&self, id: String, asked_at: Instant) {
        let now = Instant::now();
        let mut state = self.0.state.lock();
        if state.missing.len() >= MISSING_MAX {
            state.missing.retain(|_, until| now < *until);
        }
        // A full negative cache takes no more ids, because a client that invents so many uses none of them twice.
        if state.missing.len() < MISSING_MAX && state.forgotten_at < Some(asked_at) {
            state.missing.insert(id, asked_at + MISSING_FOR);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::sync::watch;

    use super::*;

    /// Polls lookups once, and checks that they wait.
    async fn begin(waiting: &mut [BoxFuture<'_, EntryRead>]) {
        for lookup in waiting {
            let waits = timeout(Duration::ZERO, lookup.as_mut()).await;
            assert!(waits.is_err(), "it is let in and waits");
        }
    }

    /// Many requests signed with the same unknown key cause one read, and none of them is refused.
    #[tokio::test]
    async fn an_id_is_read_once_however_many_wait_for_it() {
        let lookups = RowLookups::default();
        let (end, ended) = watch::channel(());
        let reads = Arc::new(AtomicUsize::new(0));
        let read = || {
            let (mut ended, reads) = (ended.clone(), reads.clone());
            async move {
                reads.fetch_add(1, Ordering::Relaxed);
                let _ = ended.changed().await;
                Err(ReadFault::Damaged)
            }
        };
        let mut waiting: Vec<BoxFuture<'_, EntryRead>> =
            (0..100).map(|_| lookups.unknown("one", read()).boxed()).collect();
        begin(&mut waiting).await;
        // The first client need not stay.
        drop(waiting.remove(0));
        drop(end);
        for lookup in waiting {
            assert_eq!(lookup.await, Err(ReadFault::Damaged));
        }
        assert_eq!(reads.load(Ordering::Relaxed), 1);
        // Nobody waits for it any more, so the next one reads again.
        assert_eq!(lookups.known("one", async { Ok(None) }).await, Ok(None));
    }

    /// Requests with made-up ids must not keep out clients whose keys have to be read again.
    #[tokio::test(start_paused = true)]
    async fn unknown_ids_wait_for_each_other_and_delay_no_known_key() {
        let lookups = RowLookups::default();
        let ids: Vec<String> = (0..UNKNOWN_MAX).map(|number| number.to_string()).collect();
        let mut waiting: Vec<BoxFuture<'_, EntryRead>> =
            ids.iter().map(|id| lookups.unknown(id, pending()).boxed()).collect();
        begin(&mut waiting).await;
        let damaged = || async { Err(ReadFault::Damaged) };
        assert_eq!(lookups.known("known", damaged()).await, Err(ReadFault::Damaged), "read");
        assert_eq!(lookups.unknown("more", damaged()).await, Err(ReadFault::Overloaded));
        waiting.truncate(UNKNOWN_READ_MAX);
        let mut next = [lookups.unknown("next", damaged()).boxed()];
        begin(&mut next).await;
        drop(waiting.pop());
        let [next] = next;
        assert_eq!(next.await, Err(ReadFault::Damaged), "it had its turn");
    }

    /// A change can be answered within milliseconds, while an earlier read is still in flight.
    #[tokio::test]
    async fn no_read_from_before_a_change_serves_a_later_request() {
        let lookups = RowLookups::default();
        let (end, mut ended) = watch::channel(());
        let slow_read = async move {
            let _ = ended.changed().await;
            Ok(None)
        };
        let mut earlier = [lookups.unknown("slow", slow_read).boxed()];
        begin(&mut earlier).await;
        assert_eq!(lookups.unknown("missing", async { Ok(None) }).await, Ok(None));
        let damaged = || async { Err(ReadFault::Damaged) };
        for id in ["slow", "missing"] {
            lookups.forget(id);
            assert_eq!(
                lookups.unknown(id, damaged()).now_or_never(),
                Some(Err(ReadFault::Damaged))
            );
        }
        drop(end);
        let [earlier] = earlier;
        assert_eq!(earlier.await, Ok(None));
        assert_eq!(lookups.unknown("slow", damaged()).await, Err(ReadFault::Damaged));
    }

    #[tokio::test]
    async fn a_missing_key_is_remembered_for_a_moment_and_their_number_is_bounded() {
        let lookups = RowLookups::default();
        assert_eq!(lookups.unknown("gone", async { Ok(None) }).await, Ok(None));
        assert_eq!(lookups.unknown("gone", pending()).await, Ok(None));
        for number in 0..2 * MISSING_MAX {
            assert_eq!(lookups.unknown(&number.to_string(), async { Ok(None) }).await, Ok(None));
        }
        let state = lookups.0.state.lock();
        assert!(state.missing.len() <= MISSING_MAX && state.readings.len() <= 2);
    }
}
