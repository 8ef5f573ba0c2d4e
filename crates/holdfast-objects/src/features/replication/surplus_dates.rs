//! The dates at which a new version could rank below one that only the replica still has (rule M12).
//!
//! A replica ranks versions by their dates, and the date of a removed version may be ahead of the clocks. The job compares
//! the key of each new version in such a period with the replica. All other writes need no request for that.

use serde::{Deserialize, Serialize};

/// The most periods that the stored progress holds. Above this limit the two closest ones are merged, which only causes
/// more comparisons with the replica.
const PERIODS_MAX: usize = 8;
/// A date from a wrong clock can be years ahead, and the writes of all those years must not be compared. Later writes of
/// that key take the same date (rule V3), so the end of the period still covers them.
const PERIOD_MS_MAX: u64 = 240_000;

/// The first and last Unix millisecond of each period, in order and without overlaps.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct SurplusDates(Vec<(u64, u64)>);

impl SurplusDates {
    /// Adds the period in which a removed version dated `date_ms` can outrank a new write. `earliest_ms` is the lowest
    /// date that a future write can get, given the clock skew.
    pub(super) fn insert(&mut self, date_ms: u64, earliest_ms: u64) {
        if date_ms >= earliest_ms {
            let from_ms = earliest_ms.max(date_ms.saturating_sub(PERIOD_MS_MAX));
            self.merge(&Self(vec![(from_ms, date_ms)]));
        }
    }

    pub(super) fn merge(&mut self, other: &Self) {
        let periods = &mut self.0;
        periods.extend(&other.0);
        periods.sort_unstable();
        loop {
            let gaps = (1..periods.len()).map(|at| (periods[at].0.saturating_sub(periods[at - 1].1), at));
            let Some((_, at)) = gaps.min().filter(|(gap, _)| *gap == 0 || periods.len() > PERIODS_MAX) else {
                return;
            };
            let (_, until_ms) = periods.remove(at);
            periods[at - 1].1 = periods[at - 1].1.max(until_ms);
        }
    }

    pub(super) fn contains(&self, date_ms: u64) -> bool {
        self.0
            .iter()
            .any(|(from_ms, until_ms)| (*from_ms..=*until_ms).contains(&date_ms))
    }

    /// Drops the periods that end before `date_ms`. All writes up to that date must have been replicated.
    pub(super) fn forget_before(&mut self, date_ms: u64) {
        self.0.retain(|(_, until_ms)| *until_ms >= date_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_dates_between_the_clock_and_a_removed_version_are_compared() {
        let (mut dates, next_year_ms) = (SurplusDates::default(), 1 << 35);
        dates.insert(50, 51);
        dates.insert(120, 100);
        dates.insert(130, 110);
        dates.insert(next_year_ms, 200);
        assert_eq!(dates.0, [(100, 130), (next_year_ms - PERIOD_MS_MAX, next_year_ms)]);
        assert_eq!(
            [99, 100, 130, 131].map(|ms| dates.contains(ms)),
            [false, true, true, false]
        );
        dates.forget_before(131);
        assert!(!dates.contains(130) && dates.contains(next_year_ms));
    }

    #[test]
    fn too_many_periods_are_joined_without_losing_a_date() {
        let mut dates = SurplusDates::default();
        let all_ms = Vec::from_iter((1..30_u64).map(|number| number * number));
        all_ms.iter().for_each(|ms| dates.insert(*ms, *ms));
        assert_eq!(dates.0.len(), PERIODS_MAX);
        assert!(all_ms.iter().all(|ms| dates.contains(*ms)) && !dates.contains(29 * 29 - 1));
    }
}
