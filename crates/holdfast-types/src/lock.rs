//! Object lock: what protects a version against removal, and how that may change (rule V8).
//!
//! The lock is one of a version's stored headers, so it travels with the put and needs no round.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

pub const LOCK_HEADER: &str = "holdfast-lock";

const DAY_MS: u64 = 24 * 3_600_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RetentionMode {
    /// Only clients with the right to bypass governance may remove the version or shorten the retention.
    Governance,
    /// Nobody may remove the version or shorten the retention.
    Compliance,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Retention {
    pub mode: RetentionMode,
    /// When the retention ends, in Unix milliseconds.
    pub until_ms: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RetentionPeriod {
    Days(u32),
    Years(u32),
}

impl RetentionPeriod {
    /// The retention period in days. A year includes its share of leap days, rounded up, so a period is never shorter
    /// than that many calendar years.
    #[must_use]
    pub fn days(self) -> u64 {
        match self {
            Self::Days(days) => days.into(),
            Self::Years(years) => (u64::from(years) * 1_461).div_ceil(4),
        }
    }
}

/// The retention for new versions whose request sets none.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DefaultRetention {
    pub mode: RetentionMode,
    pub period: RetentionPeriod,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Lock {
    pub retention: Option<Retention>,
    /// Whether the legal hold is on, or `None` if it was never set.
    pub legal_hold: Option<bool>,
    /// The period of the bucket's default retention, if the version's retention came from that default.
    pub by_default: Option<RetentionPeriod>,
}

impl Lock {
    /// Reads the value of [`LOCK_HEADER`]: words such as `compliance=1790000000000 hold=on days=30`.
    #[must_use]
    pub fn decode(text: Option<&str>) -> Self {
        let mut lock = Self::default();
        let words = text.unwrap_or_default().split(' ');
        for (name, value) in words.filter_map(|word| word.split_once('=')) {
            // Treats an unreadable date as for ever, so that it cannot unlock the version.
            let until_ms = value.parse().unwrap_or(u64::MAX);
            let retention = |mode| Some(Retention { mode, until_ms });
            match name {
                "governance" => lock.retention = retention(RetentionMode::Governance),
                "compliance" => lock.retention = retention(RetentionMode::Compliance),
                "hold" => lock.legal_hold = Some(value != "off"),
                "days" => lock.by_default = value.parse().ok().map(RetentionPeriod::Days),
                "years" => lock.by_default = value.parse().ok().map(RetentionPeriod::Years),
                _ => {}
            }
        }
        lock
    }

    #[must_use]
    pub fn encode(&self) -> String {
        let retention = self.retention.map(|Retention { mode, until_ms }| match mode {
            RetentionMode::Governance => format!("governance={until_ms}"),
            RetentionMode::Compliance => format!("compliance={until_ms}"),
        });
        let hold = self
            .legal_hold
            .map(|is_on| String::from(if is_on { "hold=on" } else { "hold=off" }));
        let period = self.by_default.map(|period| match period {
            RetentionPeriod::Days(days) => format!("days={days}"),
            RetentionPeriod::Years(years) => format!("years={years}"),
        });
        [retention, hold, period]
            .into_iter()
            .flatten()
            .collect::<Vec<_>>()
            .join(" ")
    }

    /// Applies the bucket's default retention, counted from `now_ms`, if this lock has no retention of its own.
    #[must_use]
    pub fn or_default(self, default: Option<DefaultRetention>, now_ms: u64) -> Self {
        let (None, Some(DefaultRetention { mode, period })) = (self.retention, default) else {
            return self;
        };
        let until_ms = now_ms.saturating_add(period.days().saturating_mul(DAY_MS));
        Self {
            retention: Some(Retention { mode, until_ms }),
            by_default: Some(period),
            ..self
        }
    }

    /// Drops the end date of a default retention, because each attempt at a put computes a different one.
    #[must_use]
    pub fn without_computed_date(mut self) -> Self {
        if let (Some(retention), Some(_)) = (&mut self.retention, self.by_default) {
            retention.until_ms = 0;
        }
        self
    }

    #[must_use]
    pub fn is_active(&self, now_ms: u64) -> bool {
        !self.allows_removal(now_ms, false)
    }

    #[must_use]
    pub fn allows_removal(&self, now_ms: u64, bypasses_governance: bool) -> bool {
        self.legal_hold != Some(true) && self.allows_retention(None, now_ms, bypasses_governance)
    }

    /// Whether this lock forbids, from now on, every removal that `other` forbids.
    #[must_use]
    pub fn is_as_strong_as(&self, other: &Self, now_ms: u64) -> bool {
        let covers = |theirs: Retention| {
            self.retention.is_some_and(|own| {
                own.until_ms >= theirs.until_ms && (own.mode == theirs.mode || own.mode == RetentionMode::Compliance)
            })
        };
        (self.legal_hold == Some(true) || other.legal_hold != Some(true))
            && other
                .retention
                .filter(|theirs| theirs.until_ms > now_ms)
                .is_none_or(covers)
    }

    /// Whether the retention may be replaced. Without a governance bypass, an active one can only be extended, and must
    /// keep its mode.
    #[must_use]
    pub fn allows_retention(&self, new: Option<Retention>, now_ms: u64, bypasses_governance: bool) -> bool {
        self.retention.is_none_or(|old| {
            old.until_ms <= now_ms
                || old.mode == RetentionMode::Governance && bypasses_governance
                || new.is_some_and(|new| new.mode == old.mode && new.until_ms >= old.until_ms)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::RetentionMode::{Compliance, Governance};
    use super::*;

    fn retained(mode: RetentionMode, until_ms: u64) -> Lock {
        Lock {
            retention: Some(Retention { mode, until_ms }),
            ..Lock::default()
        }
    }

    #[test]
    fn a_lock_is_read_as_it_was_written() {
        let default = DefaultRetention {
            mode: Compliance,
            period: RetentionPeriod::Years(1),
        };
        let held = Lock {
            legal_hold: Some(true),
            ..Lock::default()
        };
        let lock = held.or_default(Some(default), 5);
        assert_eq!(lock.encode(), "compliance=31622400005 hold=on years=1");
        for lock in [lock, held, retained(Governance, 7), Lock::default()] {
            assert_eq!(Lock::decode(Some(&lock.encode())), lock);
        }
    }

    #[test]
    fn only_governance_can_be_bypassed_and_a_hold_outlasts_the_retention() {
        assert!(!retained(Compliance, 10).allows_removal(9, true));
        assert!(retained(Compliance, 10).allows_removal(10, false));
        assert!(!retained(Governance, 10).allows_removal(9, false));
        assert!(retained(Governance, 10).allows_removal(9, true));
        let held = Lock {
            legal_hold: Some(true),
            ..retained(Governance, 10)
        };
        assert!(!held.allows_removal(11, true));
    }

    #[test]
    fn a_retention_only_grows() {
        let lock = retained(Compliance, 10);
        assert!(lock.allows_retention(retained(Compliance, 11).retention, 0, false));
        assert!(!lock.allows_retention(retained(Compliance, 9).retention, 0, true));
        assert!(!lock.allows_retention(retained(Governance, 11).retention, 0, true));
    }
}
