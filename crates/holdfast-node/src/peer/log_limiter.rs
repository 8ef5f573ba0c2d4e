//! Limits log lines about connections to one every few seconds for each cause.
//!
//! Otherwise a port scanner, or a peer that is down for a day, would fill the log and hide what
//! matters. The lines that were left out are counted, and the next line tells their number.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The shortest interval between log lines of one cause: often enough to follow, and rare enough not to bury others.
const EVERY: Duration = Duration::from_secs(10);
/// The most causes that the log limiter tracks before it forgets the oldest. They are few: refusals, and peers.
const CAUSES_MAX: usize = 256;

/// When each cause was last logged, and how many lines were left out since.
#[derive(Debug, Default)]
pub struct LogLimiter {
    logged: Mutex<BTreeMap<String, (Instant, u64)>>,
}

impl LogLimiter {
    /// Whether to log this cause now. If so, returns how many lines were left out since the last
    /// one.
    pub fn allow(&self, cause: &str) -> Option<u64> {
        let now = Instant::now();
        let mut logged = self.logged.lock();
        if let Some((last, left_out)) = logged.get_mut(cause) {
            if now.duration_since(*last) < EVERY {
                *left_out += 1;
                return None;
            }
            *last = now;
            return Some(std::mem::take(left_out));
        }
        if logged.len() >= CAUSES_MAX {
            let oldest = logged
                .iter()
                .min_by_key(|(_, (last, _))| *last)
                .map(|(cause, _)| cause.clone());
            oldest.and_then(|cause| logged.remove(&cause));
        }
        logged.insert(cause.to_owned(), (now, 0));
        Some(0)
    }
}

#[cfg(test)]
mod tests {
    use super::{CAUSES_MAX, LogLimiter};

    #[test]
    fn a_cause_is_logged_once_and_causes_are_bounded() {
        let log_limiter = LogLimiter::default();
        assert_eq!(log_limiter.allow("a"), Some(0));
        assert_eq!(log_limiter.allow("a"), None);
        assert_eq!(log_limiter.allow("b"), Some(0));
        for i in 0..2 * CAUSES_MAX {
            log_limiter.allow(&i.to_string());
        }
        assert!(log_limiter.logged.lock().len() <= CAUSES_MAX);
    }
}
