//! The retry policy for other stores: exponential backoff with jitter, for about a minute.

use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use tokio::time::Instant;

/// Jitter lengthens each pause by up to its own length.
const BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(100))
    .with_max_delay(Duration::from_secs(5))
    .with_jitter()
    .without_max_times();
/// A store may restart or throttle for this long without failing a command. It also limits `Retry-After`.
pub(crate) const OUTAGE_MAX: Duration = Duration::from_secs(60);
/// A store that has never answered more likely has a wrong address than an outage.
const FIRST_CONTACT_MAX: Duration = Duration::from_secs(3);
/// One timeout can outlast [`OUTAGE_MAX`]. These retries then wait longer for the answer.
const RETRIES_MIN: u32 = 2;

/// The delay before the next attempt of a background job, which retries without a limit.
#[must_use]
pub fn backoff(retries: u32) -> Duration {
    // The pauses stop growing long before the sixteenth.
    BACKOFF.build().nth(retries.min(16) as usize).unwrap_or(OUTAGE_MAX)
}

/// The retries of one request.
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

    /// The pause before the next attempt, or `None` to give up. Without `is_patient` that happens within seconds.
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
