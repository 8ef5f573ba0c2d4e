//! Decides when background work may use the disk. The time is an argument, so tests need no clock.
//!
//! Background work earns a fifth of the time that passes, as in a token bucket. It pays an estimate when an access
//! begins, and the difference to the measured cost when it ends. If no client waits by then, the access is free.
//!
//! The cost is not the duration, most of which an access may spend behind others in the kernel. It is the larger of
//! two measures. The busy time that no earlier completion has claimed is exact for one call on a disk with one arm.
//! An equal part of the time that it shared with other accesses fits a job of many calls.
//!
//! **Weak**: that overcharges a job whose calls are shorter than the others, so the share can fall to about a sixth.

use std::collections::VecDeque;
use std::time::Duration;

use holdfast_core::types::disk_class::CLIENT_WEIGHT;

/// A client counts as waiting for the disk once its access has taken this long: half a rotation at 7,200 rpm. On a
/// faster disk, background work is not throttled.
const WAITING_FROM: Duration = Duration::from_millis(4);
/// After a slow access, a client still counts as waiting for this long, because its next request needs a round trip to
/// arrive.
const ANTICIPATION: Duration = Duration::from_millis(10);
/// While no client waits, further background accesses begin until their estimated disk time adds up to this. It bounds
/// the backlog that an arriving client finds.
const BACKLOG_MAX: Duration = Duration::from_millis(25);
/// Most disk time that background work can save up, in microseconds. It limits the burst after a time without such
/// work.
const CREDIT_US_MAX: i64 = 25_000;
/// Most disk time that background work can owe, in microseconds. It limits the pause after a long job to 2.5 s, which
/// the members that wait for an answer tolerate.
const DEBT_US_MAX: i64 = 500_000;
/// The time slice after which a removal of chunks yields the disk. It also caps what one access is charged.
pub(super) const TURN_TIME_MAX: Duration = Duration::from_millis(100);
/// The smoothing factor of a background access's estimated disk time: the latest sample weighs one in this many.
const SMOOTHING: u32 = 4;

/// A kind of background work on the disk. The lanes take turns, so that one load of rows does not wait behind fifty
/// reads of a rebuild.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Lane {
    Read,
    Write,
    Load,
    Removal,
    Scrub,
}

impl Lane {
    pub(super) const COUNT: usize = 5;
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) struct AccessId(u64);

#[derive(Debug)]
struct Access {
    id: AccessId,
    /// The kind of background work to which this access belongs, or `None` for a client.
    lane: Option<Lane>,
    begun: Duration,
    /// The reading of the fair-share clock [`DiskShare::equal_part`] when this disk access began.
    equal_part: Duration,
    prepaid: Duration,
}

#[derive(Debug, Default)]
struct LaneState {
    is_waiting: bool,
    running_count: usize,
    estimate: Duration,
    /// When this kind of background work is next due for the disk, in [`DiskShare::virtual_time`].
    due: Duration,
}

#[derive(Debug, Default)]
pub(super) struct DiskShare {
    now: Duration,
    /// The running accesses to the disk, oldest first.
    running: VecDeque<Access>,
    last_id: AccessId,
    lanes: [LaneState; Lane::COUNT],
    /// The virtual clock of start-time fair queueing, which gives each busy kind of background work the same disk time.
    virtual_time: Duration,
    /// Background work's token bucket: the disk time that it has earned and not spent, in microseconds.
    balance_us: i64,
    /// The sum of the estimated disk times of all running background accesses.
    prepaid: Duration,
    /// A clock that measures each access's equal part of the disk's time. It advances by the elapsed time divided by
    /// the number of running accesses.
    equal_part: Duration,
    /// The disk's busy time that has not been charged to a completed access yet.
    unclaimed: Duration,
    anticipated_until: Duration,
    pub(super) yielded: Duration,
    pub(super) is_stopped: bool,
    /// The time that a sleeping disk may take to spin up. A disk may be asleep once it has been idle for as long.
    spin_up_time: Option<Duration>,
    last_end: Duration,
    /// When the disk must have spun up, after the last access that may have woken it.
    pub(super) awake_from: Option<Duration>,
}

impl DiskShare {
    pub(super) fn new(spin_up_time: Option<Duration>) -> Self {
        Self {
            spin_up_time,
            ..Self::default()
        }
    }

    pub(super) fn idle_since(&self) -> Option<Duration> {
        self.running.is_empty().then_some(self.last_end)
    }

    /// Tries to begin a disk access for a background lane, or for a client if `lane` is `None`. On `None` the caller
    /// must retry until it succeeds.
    pub(super) fn try_begin(&mut self, now: Duration, lane: Option<Lane>) -> Option<AccessId> {
        self.advance(now);
        let (id, mut prepaid) = (AccessId(self.last_id.0 + 1), Duration::ZERO);
        if let Some(index) = lane.map(|lane| lane as usize) {
            self.lanes[index].is_waiting = true;
            if self.next_lane() != Some(index) && !self.is_stopped {
                return None;
            }
            let state = &mut self.lanes[index];
            (state.is_waiting, prepaid) = (false, state.estimate);
            self.virtual_time = self.virtual_time.max(state.due);
            state.due = self.virtual_time + prepaid.clamp(Duration::from_micros(1), TURN_TIME_MAX);
            state.running_count += 1;
            self.prepaid += prepaid;
            self.balance_us -= micros(prepaid);
        }
        if let Some((spin_up_time, idle_since)) = self.spin_up_time.zip(self.idle_since())
            && now >= idle_since + spin_up_time
        {
            self.awake_from = Some(now + spin_up_time);
        }
        self.last_id = id;
        self.running.push_back(Access {
            id,
            lane,
            begun: now,
            equal_part: self.equal_part,
            prepaid,
        });
        Some(id)
    }

    /// Ends a disk access and charges its cost, unless it has ended already.
    pub(super) fn end(&mut self, now: Duration, id: AccessId) {
        self.advance(now);
        let index = self.running.binary_search_by_key(&id, |access| access.id);
        let Some(access) = index.ok().and_then(|index| self.running.remove(index)) else {
            return;
        };
        self.last_end = now;
        let took = now.saturating_sub(access.begun);
        // Charges an access at most its own duration, so that a cached read does not pay for the access that occupies
        // the disk's arm.
        let claimed = self.unclaimed.min(took);
        self.unclaimed -= claimed;
        let Some(lane) = access.lane else {
            if took >= WAITING_FROM {
                self.anticipated_until = now + ANTICIPATION;
            }
            return;
        };
        let cost = claimed.max(self.equal_part - access.equal_part);
        let cost = cost.min(Duration::from_micros(DEBT_US_MAX.unsigned_abs()));
        let state = &mut self.lanes[lane as usize];
        state.running_count -= 1;
        state.estimate = (state.estimate * (SMOOTHING - 1) + cost) / SMOOTHING;
        self.prepaid -= access.prepaid;
        let due_us = if self.do_clients_wait() { micros(cost) } else { 0 };
        self.earn(micros(access.prepaid) - due_us);
    }

    /// When the oldest running disk access of one kind of background work began.
    pub(super) fn oldest_in(&self, lane: Lane) -> Option<Duration> {
        Some(self.running.iter().find(|access| access.lane == Some(lane))?.begun)
    }

    fn advance(&mut self, now: Duration) {
        let passed = now.saturating_sub(self.now);
        if self.balance_us < 0 && self.lanes.iter().any(|lane| lane.is_waiting) && self.do_clients_wait() {
            self.yielded += passed;
        }
        self.now = now;
        self.earn(micros(passed / (CLIENT_WEIGHT + 1)));
        match passed.checked_div(self.running.len() as u32) {
            Some(part) => (self.equal_part, self.unclaimed) = (self.equal_part + part, self.unclaimed + passed),
            None => self.unclaimed = Duration::ZERO,
        }
    }

    fn earn(&mut self, earned_us: i64) {
        self.balance_us = (self.balance_us + earned_us).clamp(-DEBT_US_MAX, CREDIT_US_MAX);
    }

    /// Whether a client waits for the disk, or has done so within this time before `now`.
    pub(super) fn have_clients_waited(&mut self, now: Duration, within: Duration) -> bool {
        self.advance(now);
        self.do_clients_wait() || !self.anticipated_until.is_zero() && now < self.anticipated_until + within
    }

    fn do_clients_wait(&self) -> bool {
        let oldest = self.running.iter().find(|access| access.lane.is_none());
        self.now < self.anticipated_until || oldest.is_some_and(|access| access.begun + WAITING_FROM <= self.now)
    }

    /// The index of the kind of background work that may use the disk now: the one that is due first among those that
    /// wait and are within their limits.
    fn next_lane(&self) -> Option<usize> {
        let do_clients_wait = self.do_clients_wait();
        let may_begin = |index: &usize| match self.lanes[*index].running_count {
            _ if do_clients_wait && self.balance_us < 0 => false,
            0 => true,
            // Allows only one background write access at a time, so that waiting writes gather and share the next sync.
            _ if *index == Lane::Write as usize => false,
            // A second concurrent access of one kind keeps the disk busy, and gets past an access that hangs.
            1 => true,
            _ => do_clients_wait || self.prepaid < BACKLOG_MAX,
        };
        let waiting = (0..Lane::COUNT).filter(|index| self.lanes[*index].is_waiting);
        waiting.filter(may_begin).min_by_key(|index| self.lanes[*index].due)
    }
}

const fn micros(time: Duration) -> i64 {
    time.as_micros() as i64
}
