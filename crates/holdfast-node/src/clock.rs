//! The wall clock, and the dates that clients see. A clock that is set before 1970 reads as 0.
//!
//! **Weak**: the wall clock can jump, so timeouts and leases use `Instant` instead.

use std::time::{Duration, Instant, UNIX_EPOCH};

use holdfast_core::gossip::CLOCK_OFF_MS;
use holdfast_core::types::ids::Dot;
use parking_lot::Mutex;

/// Unix time in seconds.
#[must_use]
pub fn unix_s() -> u64 {
    since_epoch().as_secs()
}

/// Unix time in milliseconds.
#[must_use]
pub fn unix_ms() -> u64 {
    since_epoch().as_millis() as u64
}

/// Unix time in microseconds.
#[must_use]
pub fn unix_us() -> u64 {
    since_epoch().as_micros() as u64
}

pub(crate) fn since_epoch() -> Duration {
    UNIX_EPOCH.elapsed().unwrap_or_default()
}

/// A date that lies further ahead than this comes from a wrong clock in the past, and not from a slow clock here. A
/// server that is further behind could accept no signed request.
const SKEW_MAX_MS: u64 = 15 * 60 * 1_000;

/// The date that clients see for something that is stored with `date_ms`. It never lies in the future (rule D1).
///
/// What a wrong clock has dated gets the latest time at which it can have been written. RFC 9110 §8.8.2.1 takes the
/// present time instead, but a program that uploads only newer files would then never replace the object.
#[must_use]
pub fn shown_date_ms(date_ms: u64) -> u64 {
    let now_ms = unix_ms();
    if date_ms > now_ms + SKEW_MAX_MS {
        steady_since_ms().min(now_ms)
    } else {
        date_ms.min(now_ms)
    }
}

/// The date of a write that has just been acknowledged. It is the present time if the write's tick lies ahead (rule D1).
#[must_use]
pub fn date_of_new_write_ms(dot: Dot) -> u64 {
    dot.tick.millis().min(unix_ms())
}

/// Since when the wall clock has not been set back, in Unix milliseconds: at the earliest since the first call. A server
/// calls this at its start, and then every few seconds, because only calls notice a change of the clock.
pub fn steady_since_ms() -> u64 {
    static STEADY: Mutex<Option<SteadyClock>> = Mutex::new(None);
    let mut steady = STEADY.lock();
    let (wall_ms, at) = (unix_ms(), Instant::now());
    let was_set_back = |last: &SteadyClock| wall_ms + CLOCK_OFF_MS < last.wall_ms + (at - last.at).as_millis() as u64;
    let since_ms = (steady.take().filter(|last| !was_set_back(last))).map_or(wall_ms, |last| last.since_ms);
    *steady = Some(SteadyClock { since_ms, wall_ms, at });
    since_ms
}

/// The last result of [`steady_since_ms`], with the readings of the wall clock and the monotonic clock at that call.
struct SteadyClock {
    since_ms: u64,
    wall_ms: u64,
    at: Instant,
}
