//! The tick clock: a hybrid logical clock under a bound that is on disk before any tick below it is
//! used (rule D1).
//!
//! The bound makes sure that no dot is issued twice, whatever the clock does and whatever was
//! lost. New lives begin above the bound of the last run; a copy that continues its life holds all
//! earlier ticks of it. The bound is raised ahead of need, and only while ticks are issued, so an
//! idle node does not write.
//!
//! A tick is also the date of most objects. So after a restart only lives begin above the bound, which
//! lies in the future, and ticks follow the wall clock. The life alone makes a dot unique.

use crate::replica::disk::identity::write_tick_bound;
use crate::types::ids::{Life, Tick};
use crate::types::storage::{Batch, WriteSeq};

/// How far ahead of the clock the stored tick bound is set, in milliseconds. A busy node writes it once in this time.
const BOUND_AHEAD_MS: u64 = 20_000;

/// The tick bound is raised when it is less than this many milliseconds ahead, so that no write waits for it.
const BOUND_REFRESH_MS: u64 = 8_000;

/// How far the tick bound is set above ticks that are themselves ahead of the clock: one millisecond's worth of
/// counter. [`BOUND_AHEAD_MS`] above those would push a node further into the future with every restart, until its
/// peers refuse its ticks (rule S4).
const COUNTER_AHEAD: u64 = 1 << 16;

/// The tick bound is raised when it is less than this far above ticks that are ahead of the clock.
const COUNTER_REFRESH: u64 = 1 << 15;

/// A tick bound more than this many milliseconds ahead of the clock was raised while the clock was wrong (rule S4).
const BOUND_AHEAD_MAX_MS: u64 = BOUND_AHEAD_MS + 60_000;

/// Ticks further ahead of the wall clock than this are refused, in milliseconds (rule S4).
pub(crate) const TICK_AHEAD_MAX_MS: u64 = 60_000;

/// Whether the stored tick bound shows that the clock was far ahead before this start. A clock that is far behind now
/// looks the same, and is handled the same.
pub(crate) const fn was_ahead(bound: Tick, started_ms: u64) -> bool {
    bound.millis() > started_ms.saturating_add(BOUND_AHEAD_MAX_MS)
}

/// Issues the ticks and lives of one node.
#[derive(Debug)]
pub(crate) struct Clock {
    /// The tick bound that was on disk at the start. Every tick and life from before the start lies below it.
    floor: Tick,
    /// The tick bound that is synced to disk. Only ticks below it may be issued.
    durable: Tick,
    /// The tick bound that was written last, which may not be synced yet.
    written: Tick,
    /// The batch that holds the last written tick bound.
    written_in: WriteSeq,
    /// The highest life that began since this process started.
    life_max: Tick,
    /// The first tick of a new life must lie above this tick, which covers all tombstones that this node has erased.
    first_tick_max: Tick,
}

/// The next tick would exceed the tick bound that is synced. The caller must retry once a higher bound is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct BoundNotDurable;

impl Clock {
    /// Starts the clock from the stored tick bound. New lives begin above it, and ticks after the time it was written.
    pub(crate) const fn start(bound: Tick) -> Self {
        Self {
            floor: bound,
            durable: bound,
            written: bound,
            written_in: WriteSeq(0),
            life_max: bound,
            first_tick_max: Tick::from_millis(bound.millis().saturating_sub(BOUND_AHEAD_MS)),
        }
    }

    /// When this node last wrote before its start, to within seconds, in Unix milliseconds. `None` if it never did.
    pub(crate) fn last_run_ms(&self) -> Option<u64> {
        self.floor.millis().checked_sub(BOUND_AHEAD_MS)
    }

    /// A tick above `seen` and not behind the wall clock.
    pub(crate) fn tick(&self, wall_ms: u64, seen: Tick) -> Result<Tick, BoundNotDurable> {
        let tick = Tick::from_millis(wall_ms).max(seen.next());
        if tick < self.durable {
            Ok(tick)
        } else {
            Err(BoundNotDurable)
        }
    }

    /// Begins a life above every earlier life and the stored tick bound, and issues its first tick. Only the tick rises
    /// above `seen`, or one key with ticks from the future would push all later lives there (rule S4).
    pub(crate) fn life(&mut self, wall_ms: u64, seen: Tick) -> Result<(Life, Tick), BoundNotDurable> {
        let life = Tick::from_millis(wall_ms).max(self.life_max.next()).max(self.floor);
        let first_tick = Tick::from_millis(wall_ms).max(self.first_tick_max.next());
        let tick = first_tick.max(seen.next());
        if life.max(tick) < self.durable {
            (self.life_max, self.first_tick_max) = (life, first_tick);
            Ok((life, tick))
        } else {
            Err(BoundNotDurable)
        }
    }

    /// Makes new lives and their ticks lie above `tick`, whatever the wall clock does, because this node erases a
    /// record with such ticks that other nodes may still hold.
    pub(crate) fn forgot(&mut self, tick: Tick) {
        self.life_max = self.life_max.max(tick);
        self.first_tick_max = self.first_tick_max.max(tick);
    }

    /// The bound that must be written before this node erases a tombstone with this tick, so that writes after a restart
    /// rank above the tombstone. `None`: the present bound is high enough.
    pub(crate) fn bound_to_forget(&self, wall_ms: u64, tick: Tick) -> Option<Tick> {
        let is_covered = Self::start(self.written).first_tick_max >= tick;
        (!is_covered).then(|| Tick::from_millis(wall_ms.max(tick.millis() + 1) + BOUND_AHEAD_MS))
    }

    /// Whether every new life will begin with a tick above this one, in this run and in later ones.
    pub(crate) fn stays_above(&self, tick: Tick) -> bool {
        self.first_tick_max.min(Self::start(self.written).first_tick_max) >= tick
    }

    /// Whether a life began since the start while the clock was far ahead of what it shows now. New lives lie above it,
    /// and other nodes refuse them (rule S4).
    pub(crate) const fn has_lived_ahead(&self, wall_ms: u64) -> bool {
        self.life_max.millis() > wall_ms.saturating_add(TICK_AHEAD_MAX_MS)
    }

    /// Whether lives began while the clock was far ahead, and a restart would see that in the tick bound and recover.
    pub(crate) const fn is_stuck_ahead(&self, wall_ms: u64) -> bool {
        self.has_lived_ahead(wall_ms) && was_ahead(self.durable, wall_ms)
    }

    /// Adds a higher tick bound to `batch` if ticks up to `needed` require one. Call [`Clock::bound_written`]
    /// afterwards.
    pub(crate) fn raise(&self, wall_ms: u64, needed: Tick, batch: &mut Batch) -> Option<Tick> {
        let base = needed.max(self.floor).max(self.life_max);
        let above = |clock_ms, counter| Tick::from_millis(wall_ms + clock_ms).max(Tick(base.0.saturating_add(counter)));
        if self.written > above(BOUND_REFRESH_MS, COUNTER_REFRESH) {
            return None;
        }
        let bound = above(BOUND_AHEAD_MS, COUNTER_AHEAD);
        write_tick_bound(bound, batch);
        Some(bound)
    }

    /// Adds a tick bound that is higher by one to `batch`, which distinguishes this process run from earlier ones. Call
    /// [`Clock::bound_written`] afterwards.
    pub(crate) fn raise_by_one(&self, batch: &mut Batch) -> Tick {
        let bound = self.written.next();
        write_tick_bound(bound, batch);
        bound
    }

    /// Records that the tick bound from [`Clock::raise`] was written in batch `seq`.
    pub(crate) fn bound_written(&mut self, bound: Tick, seq: WriteSeq) {
        debug_assert!(bound >= self.written, "rule D1: the tick bound on disk only rises");
        self.written = self.written.max(bound);
        self.written_in = seq;
    }

    /// The batch that holds the last written tick bound.
    pub(crate) const fn written_in(&self) -> WriteSeq {
        self.written_in
    }

    /// The tick bound that is synced to disk. No tick that this node has ever issued lies above it.
    pub(crate) const fn durable(&self) -> Tick {
        self.durable
    }

    /// Notes that all batches up to `seq` are synced, which may make a higher tick bound usable.
    pub(crate) fn synced(&mut self, seq: WriteSeq) {
        if seq >= self.written_in {
            self.durable = self.written;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A clock that starts above a bound, and may issue ticks up to the 99th second.
    fn with_room(bound: Tick) -> Clock {
        let mut clock = Clock::start(bound);
        clock.bound_written(Tick::from_millis(99_000), WriteSeq(1));
        clock.synced(WriteSeq(1));
        clock
    }

    #[test]
    fn no_tick_is_issued_before_its_bound_is_durable() {
        let mut clock = Clock::start(Tick(0));
        assert_eq!(clock.tick(1_000, Tick(0)), Err(BoundNotDurable));
        let mut batch = Batch::default();
        let bound = clock.raise(1_000, Tick(0), &mut batch).expect("due");
        clock.bound_written(bound, WriteSeq(4));
        clock.synced(WriteSeq(3));
        assert_eq!(clock.tick(1_000, Tick(0)), Err(BoundNotDurable));
        clock.synced(WriteSeq(4));
        assert_eq!(clock.tick(1_000, Tick(0)), Ok(Tick::from_millis(1_000)));
        assert_eq!(clock.raise(1_000, Tick(0), &mut batch), None, "not due again");
    }

    #[test]
    fn ticks_exceed_what_was_seen_even_when_the_clock_is_behind() {
        let mut clock = Clock::start(Tick(0));
        clock.bound_written(Tick::from_millis(90_000), WriteSeq(1));
        clock.synced(WriteSeq(1));
        let seen = Tick::from_millis(5_000);
        assert_eq!(clock.tick(1_000, seen), Ok(seen.next()));
    }

    #[test]
    fn lives_of_a_later_run_lie_above_those_of_an_earlier_one() {
        let bound = Tick::from_millis(50_000);
        let mut clock = with_room(bound);
        let (life, tick) = clock.life(1_000, Tick(0)).expect("under the bound");
        assert!(life >= bound, "the wall clock went back, the life did not");
        assert_eq!(tick.millis(), 30_000, "the bound was written at that time");
        assert!(clock.life(1_000, Tick(0)).expect("under the bound").0 > life);
    }

    /// After a restart, all objects were dated up to 20 s ahead, and in one second. A rewind then chose wrong versions.
    #[test]
    fn ticks_follow_the_wall_clock_after_a_restart() {
        let bound = Tick::from_millis(50_000);
        let mut clock = with_room(bound);
        for wall_ms in [32_000, 35_000] {
            let (life, tick) = clock.life(wall_ms, Tick(0)).expect("under the bound");
            assert!(life > bound);
            assert_eq!(tick, Tick::from_millis(wall_ms));
        }
    }

    #[test]
    fn ticks_exceed_a_forgotten_one_although_the_clock_was_set_back() {
        let (mut clock, forgotten) = (with_room(Tick(0)), Tick::from_millis(90_000).next());
        let bound = clock.bound_to_forget(91_000, forgotten).expect("99 s is too low");
        clock.bound_written(bound, WriteSeq(2));
        clock.forgot(forgotten);
        assert_eq!(clock.bound_to_forget(92_000, forgotten), None);
        for mut clock in [clock, Clock::start(bound)] {
            clock.bound_written(Tick::from_millis(200_000), WriteSeq(3));
            clock.synced(WriteSeq(3));
            assert!(clock.life(60_000, Tick(0)).expect("under the bound").1 > forgotten);
        }
    }

    #[test]
    fn a_key_from_the_future_raises_its_own_ticks_only() {
        let mut clock = with_room(Tick(0));
        let future = Tick::from_millis(90_000);
        let (life, tick) = clock.life(1_000, future).expect("under the bound");
        assert_eq!((life, tick), (Tick::from_millis(1_000), future.next()));
        let (next, tick) = clock.life(1_000, Tick(0)).expect("under the bound");
        assert_eq!((next, tick), (life.next(), life.next()));
    }

    #[test]
    fn restarting_does_not_run_ahead_of_time() {
        let mut bound = Tick(0);
        for _ in 0..100 {
            let mut clock = Clock::start(bound);
            let raised = clock
                .raise(1_000, Tick(0), &mut Batch::default())
                .expect("due at each start");
            clock.bound_written(raised, WriteSeq(1));
            clock.synced(WriteSeq(1));
            assert!(clock.life(1_000, Tick(0)).expect("under the bound").0 >= bound);
            bound = raised;
        }
        assert!(bound.millis() < 1_000 + BOUND_AHEAD_MS + 200, "{} ms", bound.millis());
    }
}
