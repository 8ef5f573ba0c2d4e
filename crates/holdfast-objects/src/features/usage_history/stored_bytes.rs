//! The size of all objects over the last weeks, and how fast it grows.

use serde::{Deserialize, Serialize};

const KEPT_DAYS: u64 = 42;
/// Samples of the stored bytes that are older than two days are thinned out to this many a day.
const OLD_SAMPLES_PER_DAY: u64 = 4;
/// The growth of the stored bytes is measured over a week, so that the weekday does not matter.
const GROWTH_OVER_DAYS: u64 = 7;

/// Pairs of a time in Unix milliseconds and the bytes stored then, the oldest first. An idle cluster adds none.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct StoredBytes {
    pub samples: Vec<(u64, u64)>,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub struct StoredGrowth {
    /// The growth in bytes per day, which is negative if the stored bytes have shrunk.
    pub bytes_per_day: f64,
    pub over_days: f64,
}

impl StoredBytes {
    pub(super) fn add(&mut self, now_ms: u64, bytes: u64, day_ms: u64) {
        let mut last_period = None;
        self.samples.retain(|(at_ms, _)| {
            // Drops a sample from the future, which a wrong clock has dated, and which would stay the newest one.
            let Some(age_ms) = now_ms.checked_sub(*at_ms) else {
                return false;
            };
            let period = Some(at_ms / (day_ms / OLD_SAMPLES_PER_DAY));
            let is_first_of_period = std::mem::replace(&mut last_period, period) != period;
            age_ms < 2 * day_ms || is_first_of_period && age_ms < KEPT_DAYS * day_ms
        });
        self.samples.push((now_ms, bytes));
    }

    /// The growth up to `bytes` at `now_ms`. `None` with less than a day of history, because a first upload says
    /// little about the days to come.
    pub fn growth(&self, now_ms: u64, bytes: u64, day_ms: u64) -> Option<StoredGrowth> {
        let is_old = |(at_ms, _): &&(u64, u64)| now_ms.saturating_sub(*at_ms) >= GROWTH_OVER_DAYS * day_ms;
        let (then_ms, then_bytes) = self.samples.iter().rfind(is_old).or(self.samples.first())?;
        // Caps the span at a week: no later sample is that old, so the size was still the same a week ago.
        let over_ms = now_ms.saturating_sub(*then_ms).min(GROWTH_OVER_DAYS * day_ms);
        let over_days = over_ms as f64 / day_ms as f64;
        (over_days >= 1.0).then(|| StoredGrowth {
            bytes_per_day: (bytes as f64 - *then_bytes as f64) / over_days,
            over_days,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;
    const DAY: u64 = 24 * HOUR;

    fn per_day(samples: &[(u64, u64)], now_ms: u64, bytes: u64) -> Option<f64> {
        let stored = StoredBytes {
            samples: samples.to_vec(),
        };
        Some(stored.growth(now_ms, bytes, DAY)?.bytes_per_day)
    }

    #[test]
    fn growth_needs_a_day_and_is_that_of_the_last_week() {
        assert_eq!(per_day(&[], DAY, 500), None);
        assert_eq!(per_day(&[(0, 0)], 23 * HOUR, 500), None);
        assert_eq!(per_day(&[(0, 100)], 2 * DAY, 500), Some(200.0));
        assert_eq!(per_day(&[(0, 500)], 2 * DAY, 100), Some(-200.0));
        assert_eq!(
            per_day(&[(0, 0), (DAY, 9_000), (20 * DAY, 9_300)], 21 * DAY, 9_700),
            Some(100.0)
        );
    }

    #[test]
    fn samples_are_bounded_and_cover_six_weeks() {
        let mut stored = StoredBytes {
            samples: vec![(u64::MAX, 0)],
        };
        (0..100 * 24).for_each(|hour| stored.add(hour * HOUR, hour, DAY));
        assert!((200..220).contains(&stored.samples.len()) && stored.samples.is_sorted());
        assert_eq!(stored.samples[0].0 / DAY, 100 - KEPT_DAYS);
    }
}
