//! The retry policy for other stores: exponential backoff with jitter, for about a minute.

use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use tokio::time::Instant;

/// The exponential backoff between retries. Jitter lengthens each pause by up to its own length.
const BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(100))
    .with_max_delay(Duration::from_secs(5))
    .with_jitter()
    .without_max_times();
/// How long a request is retried, so that a store may restart or throttle without failing a command. It also caps
/// `Retry-After`.
pub(crate) const OUTAGE_MAX: Duration = Duration::from_secs(60);
/// How long a request is retried at a store that has never answered, which more likely has a wrong address than an
/// outage.
const FIRST_CONTACT_MAX: Duration = Duration::from_secs(3);
/// The retries that every request gets, because one timeout can outlast [`OUTAGE_MAX`]. They then wait longer for the
/// answer.
const RETRIES_MIN: u32 = 2;

/// The delay before the next attempt of a background job, which retries without a limit.
#[must_use]
pub fn backoff(retries: u32) -> Duration {
    // Caps the count of retries, because the pauses stop growing long before the sixteenth.
    BACKOFF.build().nth(retries.min(16) as usize).unwrap_or(OUTAGE_MAX)
}

/// The backoff state of one request to another store.
pub struct RetrySchedule {
    pauses: ExponentialBackoff,
    begun: Instant,
    retries: u32,
}

impl RetrySchedule {
    #[must_use]
    pub fn begin() -> Self {
        Self {
            pauses: BACKOFF.build(),
            begun: Instant::now(),
            retries: 0,
        }
    }

    /// The pause before the next attempt, or `None` to give up. Without `is_patient` the schedule gives up within
    /// seconds.
    pub fn next_pause(&mut self, is_patient: bool) -> Option<Duration> {
        let limit = if is_patient { OUTAGE_MAX } else { FIRST_CONTACT_MAX };
        self.retries += 1;
        self.pauses
            .next()
            .filter(|_| self.retries <= RETRIES_MIN || self.begun.elapsed() < limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_outage_gets_a_minute_and_a_wrong_address_seconds() {
        for (is_patient, expected_s) in [(true, 60..=70), (false, 3..=9)] {
            let mut schedule = RetrySchedule::begin();
            while let Some(pause) = schedule.next_pause(is_patient) {
                tokio::time::sleep(pause).await;
            }
            assert!(expected_s.contains(&schedule.begun.elapsed().as_secs()));
        }
    }
}
