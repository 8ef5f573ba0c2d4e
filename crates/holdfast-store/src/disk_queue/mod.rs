//! The I/O scheduler of a disk, with two classes: clients and background work. While clients wait for the disk, all
//! background work together gets a fifth of the disk's time; when none wait, it gets all. `share.rs` decides; this file
//! makes threads wait.
//!
//! **Invariants.** An access for a client never waits here, so the kernel can still sort or parallelise all of them. A
//! thread waits before it registers a call with the watchdog, so the wait never counts as a hung disk.
//!
//! **Weak**: the flushes and merges of rows bypass the queue. Every sync of the journal counts as a client's.
//! Two members on one device each take a fifth. On a disk that clients saturate, a rebuild takes five times as long.

mod share;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_core::types::disk_class::DiskClass;
use parking_lot::{Condvar, FairMutex, Mutex};

pub(crate) use share::Lane;
use share::{AccessId, DiskShare, TURN_TIME_MAX};

/// How often the first waiter of each kind of background work asks again for the disk. It must poll, because background
/// work earns disk time as time passes, without any event.
const POLL_INTERVAL: Duration = Duration::from_millis(4);

#[derive(Debug)]
pub(crate) struct DiskQueue {
    opened: Instant,
    share: Mutex<DiskShare>,
    /// One fair lock for each kind of background work. The first waiter holds it, and later waiters queue for it.
    lanes: [FairMutex<()>; Lane::COUNT],
    /// Signals that a background access to the disk has begun or ended.
    changed: Condvar,
}

/// A turn at the disk: a guard that counts as one running access until it is dropped.
#[derive(Debug)]
#[must_use]
pub(crate) struct DiskTurn {
    queue: Arc<DiskQueue>,
    id: AccessId,
    /// The kind of background work that makes this disk access, or `None` for a client.
    lane: Option<Lane>,
    begun: Duration,
}

impl DiskQueue {
    /// Only a disk that may sleep has a `spin_up_time`.
    pub(crate) fn new(spin_up_time: Option<Duration>) -> Arc<Self> {
        Arc::new(Self {
            opened: Instant::now(),
            share: Mutex::new(DiskShare::new(spin_up_time)),
            lanes: Default::default(),
            changed: Condvar::new(),
        })
    }

    /// Begins a turn at the disk. Returns at once for a client, and blocks background work until the scheduler admits
    /// it.
    pub(crate) fn enter(self: &Arc<Self>, class: DiskClass, lane: Lane) -> DiskTurn {
        let lane = (class == DiskClass::Background).then_some(lane);
        let _first = lane.map(|lane| self.lanes[lane as usize].lock());
        let mut share = self.share.lock();
        let (id, begun) = loop {
            let now = self.opened.elapsed();
            match share.try_begin(now, lane) {
                Some(id) => break (id, now),
                None => _ = self.changed.wait_for(&mut share, POLL_INTERVAL),
            }
        };
        drop(share);
        if lane.is_some() {
            self.changed.notify_all();
        }
        let queue = Arc::clone(self);
        DiskTurn { queue, id, lane, begun }
    }

    /// Waits for a turn at the disk, and runs `job` during it.
    pub(crate) fn run<T>(self: &Arc<Self>, class: DiskClass, lane: Lane, job: impl FnOnce() -> T) -> T {
        let _turn = self.enter(class, lane);
        job()
    }

    /// Stops throttling background work, so that the threads of a closing store can end.
    pub(crate) fn stop(&self) {
        self.share.lock().is_stopped = true;
    }

    /// For how long background work has been held back for clients, since the store was opened.
    pub(crate) fn yielded(&self) -> Duration {
        self.share.lock().yielded
    }

    /// Whether a client has had to wait for the disk within this time.
    pub(crate) fn have_clients_waited(&self, within: Duration) -> bool {
        self.share.lock().have_clients_waited(self.opened.elapsed(), within)
    }

    /// When the last access has ended, on the queue's own clock. `None` while one runs.
    pub(crate) fn idle_since(&self) -> Option<Duration> {
        self.share.lock().idle_since()
    }

    /// The part of a running wait that counts as a stall. The time in which the disk may spin up does not (rule K8).
    pub(crate) fn stall_in(&self, wait: Duration) -> Duration {
        let awake_from = self.share.lock().awake_from;
        awake_from.map_or(wait, |from| wait.min(self.opened.elapsed().saturating_sub(from)))
    }

    /// How long the disk has been working on the oldest background read. Its time in the queue does not count.
    pub(crate) fn longest_background_read(&self) -> Duration {
        let begun = self.share.lock().oldest_in(Lane::Read);
        begun.map_or(Duration::ZERO, |begun| self.opened.elapsed().saturating_sub(begun))
    }
}

impl DiskTurn {
    /// Gives up the disk and queues again, if background work has held this turn for `TURN_TIME_MAX`. Call it between
    /// two accesses.
    pub(crate) fn yield_if_long(&mut self) {
        if let Some(lane) = self.lane
            && self.queue.opened.elapsed() >= self.begun + TURN_TIME_MAX
        {
            self.end();
            *self = self.queue.enter(DiskClass::Background, lane);
        }
    }

    fn end(&self) {
        self.queue.share.lock().end(self.queue.opened.elapsed(), self.id);
        if self.lane.is_some() {
            self.queue.changed.notify_all();
        }
    }
}

impl Drop for DiskTurn {
    fn drop(&mut self) {
        self.end();
    }
}
