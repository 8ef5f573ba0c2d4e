//! Stops the store when its disk hangs or keeps failing (rule K3). It runs only with
//! [`Options::operation_time_max`](crate::Options).
//!
//! Each call that may wait for the disk is registered while it runs. One thread sleeps until the oldest call
//! could be overdue, and reports the failure.
//!
//! **Invariant**: that thread never touches the disk, and takes no lock that is held during a disk operation.
//!
//! **Weak**: scans, and fjall's flushes and compactions, are not registered. If the whole disk hangs, the probe
//! notices. If only a flush hangs, the store stops once writes have waited five minutes for it (`rows/flush.rs`).
//! If only one of the store's own merges hangs, writes wait without a timeout.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};
use rustix::io::Errno;

use crate::completions::StoreFailure;

/// The number of different chunks or keyspaces whose reads must fail before the disk counts as failed. One bad sector
/// is no reason to give up a disk, however often clients read it.
const UNREADABLE_PLACES_MAX: usize = 16;
/// How long a failed read counts towards declaring the disk failed.
const UNREADABLE_COUNTS_FOR: Duration = Duration::from_secs(3600);
/// An overdue disk operation gets a grace period of the timeout divided by this number. After the process or its
/// virtual machine was paused, every running operation is overdue although the disk is healthy.
const GRACE_DIVISOR: u32 = 60;

type Reporter = Box<dyn FnOnce(StoreFailure) + Send>;

/// Tracks running disk operations to detect a hung disk. Clones share their state, and the default tracks nothing.
#[derive(Clone, Default)]
pub(crate) struct Watchdog(Option<Arc<Shared>>);

struct Shared {
    time_max: Duration,
    state: Mutex<State>,
    /// Signals that the store has failed, or that the watchdog is stopping.
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// The running disk operations, oldest first.
    running: VecDeque<RunningCall>,
    next_id: u64,
    /// For each chunk or keyspace whose read has failed: a hash that identifies it, and the time of its first failure.
    unreadable: Vec<(u64, Instant)>,
    tolerates_failed_reads: bool,
    failure: Option<StoreFailure>,
    reporter: Option<Reporter>,
    is_stopped: bool,
}

#[derive(Clone, Copy)]
struct RunningCall {
    id: u64,
    doing: &'static str,
    begun: Instant,
}

/// A guard that keeps a disk operation registered with the watchdog until it is dropped.
pub(crate) struct WatchedCall<'a>(&'a Shared, u64);

impl Drop for WatchedCall<'_> {
    fn drop(&mut self) {
        let running = &mut self.0.state.lock().running;
        if let Ok(index) = running.binary_search_by_key(&self.1, |call| call.id) {
            running.remove(index);
        }
    }
}

/// Ends the threads of the watchdog and the probe when it is dropped.
pub(crate) struct WatchdogOwner(pub(crate) Watchdog);

impl Drop for WatchdogOwner {
    fn drop(&mut self) {
        if let Some(shared) = &self.0.0 {
            let mut state = shared.state.lock();
            state.is_stopped = true;
            let reporter = state.reporter.take();
            drop(state);
            drop(reporter);
            shared.changed.notify_all();
        }
    }
}

impl std::fmt::Debug for Watchdog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Watchdog").finish_non_exhaustive()
    }
}

impl Watchdog {
    /// Starts the watchdog's thread if there is a timeout. The thread calls `report` at most once.
    pub(crate) fn start(
        time_max: Option<Duration>,
        report: impl FnOnce(StoreFailure) + Send + 'static,
    ) -> io::Result<WatchdogOwner> {
        let Some(time_max) = time_max else {
            return Ok(WatchdogOwner(Self(None)));
        };
        let shared = Arc::new(Shared {
            time_max,
            state: Mutex::default(),
            changed: Condvar::new(),
        });
        let watchdog = Self(Some(Arc::clone(&shared)));
        watchdog.report_to(report);
        let builder = thread::Builder::new().name("store-watchdog".into());
        builder.spawn(move || shared.run())?;
        Ok(WatchdogOwner(watchdog))
    }

    /// Replaces the callback to which the watchdog reports a failure.
    pub(crate) fn report_to(&self, report: impl FnOnce(StoreFailure) + Send + 'static) {
        if let Some(shared) = &self.0 {
            shared.state.lock().reporter = Some(Box::new(report));
        }
    }

    /// Makes the watchdog keep the store running even if many reads fail.
    pub(crate) fn tolerate_failed_reads(&self) {
        if let Some(shared) = &self.0 {
            shared.state.lock().tolerates_failed_reads = true;
        }
    }

    /// Registers a call that may wait for the disk, until the result is dropped.
    #[must_use]
    pub(crate) fn begin(&self, doing: &'static str) -> Option<WatchedCall<'_>> {
        let shared = self.0.as_deref()?;
        let mut state = shared.state.lock();
        state.next_id += 1;
        let (id, begun) = (state.next_id, Instant::now());
        state.running.push_back(RunningCall { id, doing, begun });
        Some(WatchedCall(shared, id))
    }

    /// Runs a call that may wait for the disk, and has the watchdog time it.
    pub(crate) fn watch<T>(&self, doing: &'static str, call: impl FnOnce() -> T) -> T {
        let _call = self.begin(doing);
        call()
    }

    /// How long the oldest running disk operation has taken so far.
    pub(crate) fn longest_wait(&self) -> Duration {
        let oldest = (self.0.as_ref()).and_then(|shared| shared.state.lock().running.front().copied());
        oldest.map_or(Duration::ZERO, |call| call.begun.elapsed())
    }

    /// Counts a failed read of a chunk or a row, and stops the store if there are too many.
    pub(crate) fn count_failed_read(&self, place: impl Hash, error: &io::Error) {
        let Some(shared) = self.0.as_ref().filter(|_| is_disk_fault(error)) else {
            return;
        };
        let mut hasher = DefaultHasher::new();
        place.hash(&mut hasher);
        let count = shared.state.lock().count_unreadable(hasher.finish(), Instant::now());
        if count >= UNREADABLE_PLACES_MAX && !shared.state.lock().tolerates_failed_reads {
            let cause = format!("{count} different reads failed within an hour, the last with: {error}");
            self.fail(StoreFailure::once("reading", &cause));
        }
    }

    /// Has the watchdog's thread report a failure, so that the caller may hold the lock of the node.
    pub(crate) fn fail(&self, failure: StoreFailure) {
        if let Some(shared) = &self.0 {
            shared.state.lock().failure.get_or_insert(failure);
            shared.changed.notify_all();
        }
    }

    /// Sleeps for `duration`. Wakes at once and returns false if the store has failed or is closed.
    pub(crate) fn sleep(&self, duration: Duration) -> bool {
        (self.0.as_ref()).is_some_and(|shared| shared.sleep(&mut shared.state.lock(), duration))
    }
}

impl Shared {
    fn sleep(&self, state: &mut MutexGuard<'_, State>, duration: Duration) -> bool {
        let is_watching = |state: &mut State| !state.is_stopped && state.failure.is_none();
        self.changed.wait_while_for(state, is_watching, duration);
        is_watching(state)
    }

    fn run(&self) {
        let mut state = self.state.lock();
        // The id of the disk operation that was already overdue before the last sleep, and so has had its grace period.
        let mut overdue = None;
        loop {
            let pause = match state.running.front().copied() {
                None => self.time_max,
                Some(call) if overdue == Some(call.id) => {
                    let cause = format!("it has not answered for {} s", self.time_max.as_secs());
                    state.failure.get_or_insert(StoreFailure {
                        is_hung: true,
                        ..StoreFailure::once(call.doing, &cause)
                    });
                    break;
                }
                Some(call) => self.time_max.checked_sub(call.begun.elapsed()).unwrap_or_else(|| {
                    overdue = Some(call.id);
                    self.time_max / GRACE_DIVISOR
                }),
            };
            if !self.sleep(&mut state, pause) {
                break;
            }
        }
        let report = state.reporter.take().zip(state.failure.clone());
        drop(state);
        if let Some((reporter, failure)) = report {
            reporter(failure);
        }
    }
}

impl State {
    /// Records a chunk or keyspace that cannot be read, and returns how many different ones have failed recently.
    fn count_unreadable(&mut self, place: u64, now: Instant) -> usize {
        let places = &mut self.unreadable;
        places.retain(|(_, seen)| now.duration_since(*seen) < UNREADABLE_COUNTS_FOR);
        if places.len() < UNREADABLE_PLACES_MAX && places.iter().all(|(known, _)| *known != place) {
            places.push((place, now));
        }
        places.len()
    }
}

/// Whether an error of the operating system is the disk's fault. A lack of space, descriptors or memory is not.
pub(crate) fn is_disk_fault(error: &io::Error) -> bool {
    use Errno as E;
    let shortages = [E::NOSPC, E::DQUOT, E::MFILE, E::NFILE, E::NOMEM, E::INTR, E::AGAIN];
    Errno::from_io_error(error).is_some_and(|errno| !shortages.contains(&errno))
}

#[cfg(test)]
pub(crate) mod tests {
    use std::sync::mpsc::{self, Receiver};

    use super::*;

    pub(crate) fn watchdog(time_max: Duration) -> (WatchdogOwner, Receiver<StoreFailure>) {
        let (report, reports) = mpsc::channel();
        let owner = Watchdog::start(Some(time_max), move |failure| _ = report.send(failure));
        (owner.expect("started"), reports)
    }

    #[test]
    fn the_oldest_call_that_never_ends_is_reported_by_name() {
        let (owner, reports) = watchdog(Duration::from_millis(20));
        let _hung = owner.0.begin("syncing");
        owner.0.watch("reading", || {});
        let failure = reports.recv().expect("reported");
        assert_eq!((failure.doing, failure.is_hung), ("syncing", true));
        assert!(owner.0.longest_wait() >= Duration::from_millis(20));
    }

    #[test]
    fn one_bad_sector_and_a_lack_of_descriptors_stop_nothing_but_many_bad_reads_do() {
        let (owner, reports) = watchdog(Duration::from_secs(3600));
        for number in 0..100 {
            owner.0.count_failed_read(0, &Errno::IO.into());
            owner.0.count_failed_read(number, &Errno::MFILE.into());
        }
        assert!(owner.0.sleep(Duration::ZERO));
        (1..UNREADABLE_PLACES_MAX).for_each(|place| owner.0.count_failed_read(place, &Errno::IO.into()));
        let failure = reports.recv().expect("reported");
        assert!(!failure.is_hung && failure.cause.contains("os error 5"), "{failure}");
    }

    #[test]
    fn failed_reads_expire() {
        let (mut state, now) = (State::default(), Instant::now());
        assert_eq!([1, 2].map(|place| state.count_unreadable(place, now)), [1, 2]);
        assert_eq!(state.count_unreadable(3, now + UNREADABLE_COUNTS_FOR), 1);
    }

    #[test]
    fn a_closed_store_reports_nothing() {
        let (owner, reports) = watchdog(Duration::from_secs(3600));
        drop(owner);
        assert!(reports.recv().is_err());
    }
}
