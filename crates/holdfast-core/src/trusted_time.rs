//! The trusted time, which the registry stores every hour so that a wrong clock can be detected (rule J2).
//!
//! **Weak**: a long shutdown looks like a clock jump, and a jump of less than three days looks like a shutdown.

use alloc::sync::Arc;
use core::fmt;

const HOUR_MS: u64 = 3_600_000;
/// How far a clock may be ahead of the stored time. Long enough that a weekend's shutdown needs no operator.
const AHEAD_MS_MAX: u64 = 72 * HOUR_MS;
/// How far a clock may be behind the stored time. This only allows for the correction of a clock that has drifted.
const BEHIND_MS_MAX: u64 = HOUR_MS / 4;

/// How long after a clock jump every upload and body from before the jump has passed its commit deadline (rule D10).
const JUMP_SETTLES_MS: u64 = 8 * 24 * HOUR_MS;

/// How a clock compares with the trusted time in the registry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TimeVerdict {
    /// No trusted time is stored, or this node has not received it yet.
    Unknown,
    Behind,
    Fresh,
    /// The clock is plausible, and the stored time is due to be renewed.
    Stale,
    Ahead,
}

impl TimeVerdict {
    #[must_use]
    pub const fn of(stored_ms: Option<u64>, now_ms: u64) -> Self {
        match stored_ms {
            None => Self::Unknown,
            Some(stored_ms) if stored_ms.saturating_sub(now_ms) > BEHIND_MS_MAX => Self::Behind,
            Some(stored_ms) if now_ms.saturating_sub(stored_ms) > AHEAD_MS_MAX => Self::Ahead,
            Some(stored_ms) if now_ms.saturating_sub(stored_ms) > HOUR_MS => Self::Stale,
            Some(_) => Self::Fresh,
        }
    }

    #[must_use]
    pub const fn is_trusted(self) -> bool {
        matches!(self, Self::Fresh | Self::Stale)
    }
}

/// The value of [`TIME_SETTING`]. All times are in Unix milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TrustedTime {
    pub stored_ms: u64,
    /// The times before and after a recent clock jump that no operator has accepted.
    jump_ms: Option<(u64, u64)>,
}

impl TrustedTime {
    #[must_use]
    pub const fn at(stored_ms: u64) -> Self {
        Self {
            stored_ms,
            jump_ms: None,
        }
    }

    #[must_use]
    pub fn parse(setting: Option<&Arc<str>>) -> Option<Self> {
        let mut numbers = setting?.split(' ').map_while(|number| number.parse().ok());
        Some(Self {
            stored_ms: numbers.next()?,
            jump_ms: numbers.next().zip(numbers.next()),
        })
    }

    /// The value to store when the cluster advances the trusted time to `now_ms` without an operator.
    #[must_use]
    pub fn advanced_to(self, now_ms: u64) -> Self {
        let jump_ms = match TimeVerdict::of(Some(self.stored_ms), now_ms) {
            TimeVerdict::Ahead => Some((self.stored_ms, now_ms)),
            _ => self
                .jump_ms
                .filter(|(_, after_ms)| now_ms.saturating_sub(*after_ms) < JUMP_SETTLES_MS),
        };
        Self {
            stored_ms: now_ms,
            jump_ms,
        }
    }

    /// The time that has surely been reached. A clock jump counts only once all that was open before it has expired.
    #[must_use]
    pub fn reached_ms(self) -> u64 {
        self.jump_ms.map_or(self.stored_ms, |(before_ms, _)| before_ms)
    }

    /// Whether the trusted time, which may be an hour old, confirms that an upload's commit deadline has passed.
    pub(crate) fn allows_expiry(self, deadline_ms: u64) -> bool {
        deadline_ms < self.reached_ms().saturating_add(HOUR_MS)
    }
}

impl fmt::Display for TrustedTime {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.jump_ms {
            Some((before_ms, after_ms)) => write!(to, "{} {before_ms} {after_ms}", self.stored_ms),
            None => write!(to, "{}", self.stored_ms),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::TimeVerdict::{Ahead, Behind, Fresh, Stale};
    use super::*;

    #[test]
    fn a_clock_is_trusted_only_near_the_stored_time() {
        const STORED_MS: u64 = 1_800_000_000_000;
        for (hours, expected) in [
            (-720, Behind),
            (-1, Behind),
            (0, Fresh),
            (2, Stale),
            (72, Stale),
            (73, Ahead),
            (43_800, Ahead),
        ] {
            let verdict = TimeVerdict::of(Some(STORED_MS), STORED_MS.saturating_add_signed(hours * 3_600_000));
            assert_eq!((verdict, verdict.is_trusted()), (expected, (0..=72).contains(&hours)));
        }
        assert!(!TimeVerdict::of(None, STORED_MS).is_trusted());
    }

    #[test]
    fn a_jump_that_nobody_has_accepted_counts_after_eight_days() {
        const DAY_MS: u64 = 24 * HOUR_MS;
        let mut time = TrustedTime::at(DAY_MS);
        for day in 100..110 {
            let text = alloc::format!("{}", time.advanced_to(day * DAY_MS));
            time = TrustedTime::parse(Some(&text.into())).expect("written here");
            assert_eq!(time.stored_ms, day * DAY_MS);
            assert_eq!(time.allows_expiry(2 * DAY_MS), day >= 108, "day {day}");
        }
    }
}
