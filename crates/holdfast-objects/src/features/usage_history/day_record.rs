//! What one server stores of its load on one day, and the sum of such records over the last 24 hours.
//!
//! The bytes are described in docs/internals/format.md, "Usage history".

use std::collections::BTreeMap;

use holdfast_core::types::content::INLINE_BYTES_MAX;
use serde::{Deserialize, Serialize};

use crate::server::load::{LoadCounts, OTHER_BUCKETS};

/// The usage history divides a day into steps of five minutes.
pub(super) const STEPS_PER_DAY: u64 = 288;
pub(super) const STEPS_PER_HOUR: u64 = 12;
/// The most buckets in a day's record, which bounds its memory and encoding time. About as many fit into a row.
const BUCKETS_MAX: usize = 100;

#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct DayRecord {
    /// The total load of all buckets in each five-minute step of the day.
    pub(super) steps: BTreeMap<u64, LoadCounts>,
    /// The load of the busiest buckets, by the hour of the day.
    buckets: BTreeMap<String, BTreeMap<u64, LoadCounts>>,
}

impl DayRecord {
    pub(super) fn add(&mut self, step_of_day: u64, load: Vec<(String, LoadCounts)>) {
        for (bucket, counts) in load {
            self.steps.entry(step_of_day).or_default().add(counts);
            if bucket != OTHER_BUCKETS {
                let hours = self.buckets.entry(bucket).or_default();
                hours.entry(step_of_day / STEPS_PER_HOUR).or_default().add(counts);
            }
        }
        // Drop the least busy buckets until the day's usage record fits into a row. The five-minute totals always fit.
        let weight = |hours: &BTreeMap<u64, LoadCounts>| {
            hours
                .values()
                .map(|counts| counts.weight())
                .fold(0, u64::saturating_add)
        };
        while self.buckets.len() > BUCKETS_MAX || self.encoded_bytes() > INLINE_BYTES_MAX {
            let lightest = self.buckets.iter().min_by_key(|(_, hours)| weight(hours));
            let Some(name) = lightest.map(|(name, _)| name.clone()) else {
                break;
            };
            self.buckets.remove(&name);
        }
    }

    fn encoded_bytes(&self) -> usize {
        serde_json::to_vec(self).map_or(0, |json| json.len())
    }
}

/// The load of the whole cluster in the last 24 hours.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LastDay {
    /// The number of the first five-minute step, counted from 1970.
    pub first_step: u64,
    /// The load in each five-minute step, ending with the current one.
    pub steps: Vec<LoadCounts>,
    /// The load of the busiest buckets in the current hour and the 23 before it.
    pub buckets: BTreeMap<String, LoadCounts>,
}

impl LastDay {
    pub(super) fn until(current_step: u64) -> Self {
        Self {
            first_step: (current_step + 1).saturating_sub(STEPS_PER_DAY),
            steps: vec![LoadCounts::default(); STEPS_PER_DAY as usize],
            buckets: BTreeMap::new(),
        }
    }

    /// Adds one server's record of `day`, which is counted from 1970.
    pub(super) fn add(&mut self, day: u64, record: DayRecord) {
        let begin = day * STEPS_PER_DAY;
        for (step, counts) in record.steps {
            let index = begin.saturating_add(step).checked_sub(self.first_step);
            if let Some(sum) = index.and_then(|index| self.steps.get_mut(index as usize)) {
                sum.add(counts);
            }
        }
        let first_hour = self.first_step.saturating_sub(begin).div_ceil(STEPS_PER_HOUR);
        for (bucket, hours) in record.buckets {
            for (_, counts) in hours.range(first_hour..) {
                self.buckets.entry(bucket.clone()).or_default().add(*counts);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(bucket: &str, requests: u64) -> Vec<(String, LoadCounts)> {
        vec![(bucket.to_owned(), [requests, 1, 0, 20, 30].into())]
    }

    #[test]
    fn a_record_keeps_its_format() {
        let stored = r#"{"steps":{"13":[7,2,0,40,60]},"buckets":{"photos":{"1":[5,1,0,20,30]}}}"#;
        let mut record = DayRecord::default();
        record.add(13, [load("photos", 5), load(OTHER_BUCKETS, 2)].concat());
        assert_eq!(serde_json::to_string(&record).unwrap(), stored);
        assert_eq!(serde_json::from_str::<DayRecord>(stored).unwrap(), record);
    }

    #[test]
    fn a_busy_day_fits_into_a_row_and_keeps_the_busiest_bucket() {
        let mut record = DayRecord::default();
        let name = |number: u64| format!("{number:063}");
        for step in 0..STEPS_PER_DAY {
            let counts = |number: u64| [number << 20, 1 << 20, 1 << 20, 1 << 36, 1 << 36].into();
            record.add(step, (1..=16).map(|number| (name(number), counts(number))).collect());
        }
        assert!(record.encoded_bytes() <= INLINE_BYTES_MAX);
        assert!(record.buckets.len() < 16 && record.buckets[&name(16)].len() == 24);
        assert_eq!(record.steps.len() as u64, STEPS_PER_DAY);
    }

    #[test]
    fn the_last_day_sums_the_servers_and_leaves_out_what_is_older() {
        let (mut yesterday, mut today) = (DayRecord::default(), DayRecord::default());
        yesterday.add(100, load("old", 1));
        yesterday.add(287, load("photos", 2));
        today.add(100, load("photos", 4));
        let mut sum = LastDay::until(11 * STEPS_PER_DAY + 100);
        sum.add(10, yesterday);
        sum.add(11, today.clone());
        sum.add(11, today);
        let busy = sum.steps.iter().enumerate().filter(|(_, counts)| counts.requests > 0);
        assert_eq!(
            Vec::from_iter(busy.map(|(at, counts)| (at, counts.requests))),
            [(186, 2), (287, 8)]
        );
        assert_eq!(
            Vec::from_iter(sum.buckets.iter().map(|(name, counts)| (&**name, counts.requests))),
            [("photos", 10)]
        );
    }
}
