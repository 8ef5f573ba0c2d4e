//! Exponential backoff: when work that has failed is tried again.
//!
//! **Invariant**: every pause has an upper limit, so work resumes in bounded time however long its failures have lasted.
//!
//! **Weak**: some pauses follow other rules, and keep their own code: those of strays, handovers, surveys, hedges and
//! lost rounds. A fix here does not reach them.

use crate::types::time::Now;

/// The due time of the next attempt at some work. The pause before it doubles with each consecutive failure.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Backoff {
    first_pause_ms: u64,
    longest_pause_ms: u64,
    failures: u32,
    due_us: u64,
}

impl Backoff {
    /// The first attempt is due at once.
    #[must_use]
    pub const fn new(first_pause_ms: u64, longest_pause_ms: u64) -> Self {
        Self {
            first_pause_ms,
            longest_pause_ms,
            failures: 0,
            due_us: 0,
        }
    }

    /// Counts a failed attempt, and begins the pause before the next one.
    pub fn fail(&mut self, now: Now) {
        let pause_ms = self.first_pause_ms.saturating_mul(2_u64.saturating_pow(self.failures));
        self.due_us = now.after_ms(pause_ms.min(self.longest_pause_ms));
        self.failures = self.failures.saturating_add(1);
    }

    /// Forgets the failures, so that the next attempt is due at once.
    pub const fn reset(&mut self) {
        (self.failures, self.due_us) = (0, 0);
    }

    #[must_use]
    pub const fn failures(&self) -> u32 {
        self.failures
    }

    /// When the next attempt is due, in monotonic microseconds.
    #[must_use]
    pub const fn due_us(&self) -> u64 {
        self.due_us
    }

    #[must_use]
    pub const fn is_due(&self, now: Now) -> bool {
        self.due_us <= now.mono_us
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_limit_until_a_reset() {
        let (mut backoff, now) = (Backoff::new(2, 9), Now::default());
        assert!(backoff.is_due(now));
        for pause_ms in [2, 4, 8].into_iter().chain([9; 100]) {
            backoff.fail(now);
            assert_eq!(backoff.due_us(), now.after_ms(pause_ms));
        }
        assert!(!backoff.is_due(now) && backoff.failures() == 103);
        backoff.reset();
        assert_eq!(backoff, Backoff::new(2, 9));
    }
}
