//! Counters and a latency histogram for the console and REST. They are cheap enough to be always
//! on.
//!
//! The histogram has four buckets per octave, so a quantile is at most a fifth too high. It is
//! never reset. To measure an interval, subtract two readings. So several readers do not disturb
//! each other.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The number of histogram buckets: four per octave, from a microsecond to over a minute.
const BUCKETS: usize = 108;

static REQUESTS: AtomicU64 = AtomicU64::new(0);
static FAILED: AtomicU64 = AtomicU64::new(0);
static BYTES_IN: AtomicU64 = AtomicU64::new(0);
static BYTES_OUT: AtomicU64 = AtomicU64::new(0);
static TOOK: [AtomicU64; BUCKETS] = [const { AtomicU64::new(0) }; BUCKETS];

/// Operations that the latency histogram omits: they last as long as somebody listens, or nobody waits for them.
const UNTIMED: [&str; 6] = ["events", "stream", "top", "overview", "console", "-"];

/// A finished request.
#[derive(Clone, Copy, Debug)]
pub struct FinishedRequest<'a> {
    pub operation: &'a str,
    pub failed: bool,
    pub bytes_in: u64,
    pub bytes_out: u64,
    pub took: Duration,
}

/// Adds a finished request to the counters and the latency histogram.
pub fn count(request: FinishedRequest<'_>) {
    BYTES_IN.fetch_add(request.bytes_in, Ordering::Relaxed);
    BYTES_OUT.fetch_add(request.bytes_out, Ordering::Relaxed);
    if UNTIMED.contains(&request.operation) {
        return;
    }
    REQUESTS.fetch_add(1, Ordering::Relaxed);
    FAILED.fetch_add(u64::from(request.failed), Ordering::Relaxed);
    let took_us = u64::try_from(request.took.as_micros()).unwrap_or(u64::MAX);
    TOOK[bucket_of(took_us)].fetch_add(1, Ordering::Relaxed);
}

/// Returns a duration's histogram bucket: its highest bit gives the octave, and the next two bits the quarter.
fn bucket_of(took_us: u64) -> usize {
    let took_us = took_us.max(4);
    let octave = took_us.ilog2();
    let quarter = (took_us >> (octave - 2)) & 3;
    ((octave as usize - 2) * 4 + quarter as usize).min(BUCKETS - 1)
}

/// Returns the exclusive upper bound of a histogram bucket.
fn bound_us(bucket: usize) -> u64 {
    let (octave, quarter) = (bucket / 4 + 2, bucket as u64 % 4);
    (4 + quarter + 1) << (octave - 2)
}

/// A reading of the request counters, or the difference of two readings.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RequestStats {
    pub requests: u64,
    pub failed: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
    took: [u64; BUCKETS],
}

/// Reads the request counters, which cover the time since the process started.
pub fn request_stats() -> RequestStats {
    RequestStats {
        requests: REQUESTS.load(Ordering::Relaxed),
        failed: FAILED.load(Ordering::Relaxed),
        bytes_in: BYTES_IN.load(Ordering::Relaxed),
        bytes_out: BYTES_OUT.load(Ordering::Relaxed),
        took: std::array::from_fn(|bucket| TOOK[bucket].load(Ordering::Relaxed)),
    }
}

impl RequestStats {
    /// Subtracts an earlier reading of the request counters.
    pub fn since(&self, earlier: &Self) -> Self {
        Self {
            requests: self.requests.saturating_sub(earlier.requests),
            failed: self.failed.saturating_sub(earlier.failed),
            bytes_in: self.bytes_in.saturating_sub(earlier.bytes_in),
            bytes_out: self.bytes_out.saturating_sub(earlier.bytes_out),
            took: std::array::from_fn(|bucket| self.took[bucket].saturating_sub(earlier.took[bucket])),
        }
    }

    /// The latency that `permille` of the requests did not exceed, in milliseconds. `None` without
    /// requests.
    pub(crate) fn quantile_ms(&self, permille: u64) -> Option<f64> {
        let all: u64 = self.took.iter().sum();
        let wanted = (all * permille).div_ceil(1_000).max(1);
        let mut so_far = 0;
        let found = self.took.iter().position(|count| {
            so_far += count;
            so_far >= wanted
        });
        found.map(|bucket| bound_us(bucket) as f64 / 1_000.0)
    }
}

#[cfg(test)]
mod tests {
    use super::{BUCKETS, RequestStats, bound_us, bucket_of};

    #[test]
    fn every_duration_is_below_the_bound_of_its_bucket_and_not_far() {
        for took_us in (4..5_000).chain([1 << 20, (1 << 20) + 1, 59_999_999]) {
            let bound = bound_us(bucket_of(took_us));
            assert!(
                took_us < bound && bound <= took_us + took_us / 4 + 1,
                "{took_us}: {bound}"
            );
        }
        assert_eq!(bucket_of(0), 0);
        assert_eq!(bucket_of(u64::MAX), BUCKETS - 1);
    }

    #[test]
    fn quantiles_are_of_the_difference() {
        let mut earlier = RequestStats {
            requests: 1,
            failed: 0,
            bytes_in: 0,
            bytes_out: 0,
            took: [0; BUCKETS],
        };
        earlier.took[bucket_of(1_000_000)] = 50;
        let mut later = earlier.clone();
        later.requests += 100;
        later.took[bucket_of(1_000)] += 98;
        later.took[bucket_of(9_000)] += 2;
        let lately = later.since(&earlier);
        assert_eq!(lately.requests, 100);
        assert_eq!(lately.quantile_ms(500), Some(1.024));
        assert_eq!(lately.quantile_ms(990), Some(10.24));
        assert_eq!(earlier.since(&earlier).quantile_ms(500), None);
    }
}
