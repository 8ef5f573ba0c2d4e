//! The queue of a disk, with two classes. While clients wait for the disk, all background work together gets a
//! fifth of its time, and otherwise all of it. `share.rs` decides; this file makes threads wait (decision 74).
//!
//! **Invariants.** An access for a client never waits here, so the kernel can still sort or parallelise all of them.
//! A thread waits before it registers a call with the watchdog, so the wait never counts as a hung disk.
//!
//! **Weak**: the flushes and merges of rows bypass the queue. Every sync of the journal counts as a client's.

mod share;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_core::types::disk_class::DiskClass;
use parking_lot::{Condvar, FairMutex, Mutex};

pub(crate) use share::Lane;
use share::{AccessId, DiskShare, TURN_TIME_MAX};

/// The share grows with time and not by an event, so the first waiter of each lane polls.
const POLL_INTERVAL: Duration = Duration::from_millis(4);

#[derive(Debug)]
pub(crate) struct DiskQueue {
    opened: Instant,
    share: Mutex<DiskShare>,
    /// The first waiter of a lane holds its lock, and the others line up for it.
    lanes: [FairMutex<()>; Lane::COUNT],
    /// Signals that background work has begun or ended.
    changed: Condvar,
}

/// The use of the disk, until this is dropped.
#[derive(Debug)]
#[must_use]
pub(crate) struct DiskTurn {
    queue: Arc<DiskQueue>,
    id: AccessId,
    /// `None`: the turn is a client's.
    lane: Option<Lane>,
    begun: Duration,
}

impl DiskQueue {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            opened: Instant::now(),
            share: Mutex::default(),
            lanes: Default::default(),
            changed: Condvar::new(),
        })
    }

    /// Returns at once for a client. Background work blocks until its turn has come.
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

    /// Runs a job in one turn.
    pub(crate) fn run<T>(self: &Arc<Self>, class: DiskClass, lane: Lane, job: impl FnOnce() -> T) -> T {
        let _turn = self.enter(class, lane);
        job()
    }

    /// Lets all work pass from now on, so that the threads of a closing store can end.
    pub(crate) fn stop(&self) {
        self.share.lock().is_stopped = true;
    }

    /// For how long background work has been held back for clients, since the store was opened.
    pub(crate) fn yielded(&self) -> Duration {
        self.share.lock().yielded
    }

    /// How long the disk has been working on the oldest background read. Its time in the queue does not count.
    pub(crate) fn longest_background_read(&self) -> Duration {
        let begun = self.share.lock().oldest_in(Lane::Read);
        begun.map_or(Duration::ZERO, |begun| self.opened.elapsed().saturating_sub(begun))
    }
}

impl DiskTurn {
    /// Lets others go first if background work has had this turn for long. Call this between two accesses.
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
