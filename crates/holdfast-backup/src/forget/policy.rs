//! Chooses the backups to keep. All functions here are pure, and none reads a clock.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_s3::encoding::time::iso_date;

use crate::format::{BackupSummary, SavedBucket};

const DAY_MS: u64 = 86_400_000;

/// How many backups to keep: the last ones, and the last of each day, week and month that has one, in UTC.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct KeepPolicy {
    pub last: usize,
    pub daily: usize,
    pub weekly: usize,
    pub monthly: usize,
}

impl KeepPolicy {
    /// The ids of the backups to forget; `backups` are oldest first. A backup never displaces a backup of other
    /// buckets, and one with gaps never displaces a complete one. All backups after the last complete one stay, because
    /// each may have what the rest lack.
    pub fn surplus(self, backups: &[BackupSummary]) -> Vec<String> {
        let mut series = BTreeMap::<_, Vec<&BackupSummary>>::new();
        for backup in backups.iter().rev() {
            let chosen = backup.buckets.iter().filter(|_| backup.is_partial);
            let buckets = Vec::from_iter(chosen.map(SavedBucket::identity));
            series.entry((backup.is_partial, buckets)).or_default().push(backup);
        }
        let mut kept = BTreeSet::new();
        for mut newest_first in series.into_values() {
            kept.extend(self.kept(&newest_first));
            let with_gaps = newest_first.iter().take_while(|backup| !backup.is_whole());
            kept.extend(with_gaps.map(|backup| &backup.id));
            newest_first.retain(|backup| backup.is_whole());
            kept.extend(self.kept(&newest_first));
        }
        let ids = backups.iter().map(|backup| &backup.id);
        ids.filter(|id| !kept.contains(id)).cloned().collect()
    }

    /// The ids of the backups that the policy keeps. If their dates contradict their order, some node's clock was
    /// wrong, and we cannot tell whose. So we keep what the policy needs if the late dates are wrong, if the early ones
    /// are, and if all are right.
    fn kept<'a>(self, newest_first: &[&'a BackupSummary]) -> Vec<&'a String> {
        let mut by_date = Vec::from_iter(newest_first.iter().map(|backup| (backup.began_ms, &backup.id)));
        let (mut lowered, mut raised) = (by_date.clone(), by_date.clone());
        for index in 1..by_date.len() {
            lowered[index].0 = lowered[index].0.min(lowered[index - 1].0);
        }
        for index in (1..by_date.len()).rev() {
            raised[index - 1].0 = raised[index - 1].0.max(raised[index].0);
        }
        by_date.sort_by_key(|(ms, _)| std::cmp::Reverse(*ms));
        let mut kept = Vec::from_iter(newest_first.iter().take(self.last).map(|backup| &backup.id));
        for dated in [lowered, raised, by_date] {
            let mut keep_last_of_each = |count, period: fn(u64) -> String| {
                let periods = dated.chunk_by(|a, b| period(a.0) == period(b.0));
                kept.extend(periods.take(count).map(|backups| backups[0].1));
            };
            keep_last_of_each(self.daily, |ms| (ms / DAY_MS).to_string());
            // Shifts the day by three, because weeks begin on Monday, and 1970 began on a Thursday.
            keep_last_of_each(self.weekly, |ms| ((ms / DAY_MS + 3) / 7).to_string());
            keep_last_of_each(self.monthly, |ms| iso_date(ms)[..7].to_owned());
        }
        kept
    }
}

#[cfg(test)]
mod tests {
    use holdfast_s3::encoding::time::parse_iso_date_ms;

    use super::*;

    /// A mark after the date says that the backup has a gap (`!`), or is of one bucket (`+`).
    fn backup(id: &str) -> BackupSummary {
        let began_ms = parse_iso_date_ms(&format!("2026-{}:00:00Z", &id[..8])).unwrap();
        BackupSummary {
            id: id.into(),
            began_ms,
            ended_ms: began_ms,
            is_partial: id.ends_with('+'),
            gaps: Vec::from_iter(id.ends_with('!').then(String::new)),
            buckets: vec![SavedBucket::default()],
            ..BackupSummary::default()
        }
    }

    fn surplus([last, daily, weekly, monthly]: [usize; 4], ids: &str) -> String {
        let policy = KeepPolicy {
            last,
            daily,
            weekly,
            monthly,
        };
        policy.surplus(&Vec::from_iter(ids.split(' ').map(backup))).join(" ")
    }

    #[test]
    fn each_period_keeps_its_last_backup() {
        // 1 March 2026 was a Sunday.
        let ids = "02-27T01 02-28T01 03-01T01 03-02T01 03-02T23";
        assert_eq!(surplus([2, 0, 0, 0], ids), "02-27T01 02-28T01 03-01T01");
        assert_eq!(surplus([0, 3, 0, 0], ids), "02-27T01 03-02T01");
        assert_eq!(surplus([0, 0, 9, 0], ids), "02-27T01 02-28T01 03-02T01");
        assert_eq!(surplus([0, 0, 0, 2], ids), "02-27T01 03-01T01 03-02T01");
    }

    #[test]
    fn a_lesser_backup_displaces_no_whole_one() {
        let ids = "03-01T01! 03-02T01 03-03T01! 03-04T01+";
        assert_eq!(surplus([1, 0, 0, 0], ids), "03-01T01!");
        assert_eq!(surplus([1, 0, 0, 0], "03-01T01! 03-02T01! 03-03T01!"), "");
    }

    #[test]
    fn a_backup_of_a_namesake_displaces_none_of_the_deleted_bucket() {
        let mut backups = ["03-01T01+", "03-02T01+", "03-03T01+"].map(backup);
        backups[2].buckets[0].definition = serde_json::json!({ "created_ms": 7 });
        let policy = KeepPolicy {
            last: 1,
            ..KeepPolicy::default()
        };
        assert_eq!(policy.surplus(&backups), ["03-01T01+"]);
    }

    #[test]
    fn wrong_dates_use_up_no_periods() {
        let ahead = "03-01T01 03-02T01 12-01T01 12-02T01 03-03T01";
        assert_eq!(surplus([0, 2, 0, 0], ahead), "03-01T01");
        let behind = "03-01T01 03-02T01 03-03T01 01-01T01 01-02T01";
        assert_eq!(surplus([0, 2, 0, 0], behind), "03-01T01");
    }
}
