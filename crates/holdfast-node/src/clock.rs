//! The wall clock. A clock that is set before 1970 reads as 0.
//!
//! **Weak**: the wall clock can jump, so timeouts and leases use `Instant` instead.

use std::time::{Duration, UNIX_EPOCH};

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
