//! Chooses the backups to keep, and deletes the others with every file that nothing names any more.
//!
//! **Invariant**: a file goes before those that it names, so a `forget` that is killed leaves unused files, and never a backup with holes.
//!
//! **Weak**: a pack stays as long as one of its bodies is needed.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use holdfast_client::{Changes, Error, ErrorKind};
use holdfast_s3::encoding::time::iso_date;

use crate::archive::{BackupArchive, FILES_AT_ONCE, is_own_name, receipt_file, summary_file};
use crate::check::visit_lists;
use crate::error::{failure, split_damage};
use crate::format::{BACKUPS, BackupSummary, LISTS, NOTES, PACKS, RECEIPTS, VersionList};
use crate::lock::ArchiveLock;
use crate::packs::pack_file;
use crate::store::{PARTIAL_SUFFIX, StoredFile};

const DAY_MS: u64 = 86_400_000;
const DELETION_ORDER: [&str; 5] = [RECEIPTS, BACKUPS, NOTES, LISTS, PACKS];

/// How many backups to keep: the last ones, and the last of each day, week and month that has one, in UTC.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct KeepPolicy {
    pub last: usize,
    pub daily: usize,
    pub weekly: usize,
    pub monthly: usize,
}

impl KeepPolicy {
    /// The ids of the backups to forget. `backups` are oldest first. No backup displaces one of other buckets, and one
    /// with gaps displaces no whole one. Of those after the last whole one, the largest stays, too.
    pub fn surplus(self, backups: &[BackupSummary]) -> Vec<String> {
        let mut series = BTreeMap::<_, Vec<&BackupSummary>>::new();
        for backup in backups.iter().rev() {
            let chosen = backup.buckets.iter().filter(|_| backup.is_partial);
            let names = Vec::from_iter(chosen.map(|bucket| &bucket.name));
            series.entry((backup.is_partial, names)).or_default().push(backup);
        }
        let mut kept = BTreeSet::new();
        for mut newest_first in series.into_values() {
            kept.extend(self.kept(&newest_first));
            let with_gaps = newest_first.iter().take_while(|backup| !backup.is_whole());
            kept.extend(
                with_gaps
                    .min_by_key(|backup| Reverse(backup.versions()))
                    .map(|backup| &backup.id),
            );
            newest_first.retain(|backup| backup.is_whole());
            kept.extend(self.kept(&newest_first));
        }
        let ids = backups.iter().map(|backup| &backup.id);
        ids.filter(|id| !kept.contains(id)).cloned().collect()
    }

    fn kept<'a>(self, newest_first: &[&'a BackupSummary]) -> Vec<&'a String> {
        let last_of_each = |count, period: fn(u64) -> String| {
            let periods = newest_first.chunk_by(move |a, b| period(a.began_ms) == period(b.began_ms));
            periods.take(count).map(|backups| &backups[0].id)
        };
        (newest_first.iter().take(self.last).map(|backup| &backup.id))
            .chain(last_of_each(self.daily, |ms| (ms / DAY_MS).to_string()))
            // Weeks begin on Monday, and 1970 began on a Thursday.
            .chain(last_of_each(self.weekly, |ms| ((ms / DAY_MS + 3) / 7).to_string()))
            .chain(last_of_each(self.monthly, |ms| iso_date(ms)[..7].to_owned()))
            .collect()
    }
}

/// How many bytes forgetting these backups would free.
pub async fn preview(archive: &BackupArchive, ids: &[String]) -> Result<u64, Error> {
    Ok(unused_files(archive, ids).await?.iter().map(|(_, length)| length).sum())
}

/// Returns how many bytes it has freed.
pub async fn forget(archive: &BackupArchive, ids: &[String]) -> Result<u64, Error> {
    ArchiveLock::hold(archive, async |lock| {
        let unused = unused_files(archive, ids).await?;
        let delete = async |(file, _): &StoredFile| {
            lock.confirm()?;
            archive.store.delete(file).await
        };
        for folder in DELETION_ORDER {
            let files = unused.iter().filter(|(file, _)| file.starts_with(folder));
            let deletions = stream::iter(files).map(&delete).buffer_unordered(FILES_AT_ONCE);
            deletions.try_collect::<()>().await.map_err(|error| Error {
                changes: Changes::Partial("some files may be deleted; the kept backups are unharmed".into()),
                ..error
            })?;
        }
        Ok(unused.iter().map(|(_, length)| length).sum())
    })
    .await
}

async fn unused_files(archive: &BackupArchive, forgotten: &[String]) -> Result<Vec<StoredFile>, Error> {
    let catalog = archive.catalog().await?;
    let kept = || catalog.backups.iter().filter(|backup| !forgotten.contains(&backup.id));
    let mut unreadable = catalog.unreadable.iter().find(|id| !forgotten.contains(id)).cloned();
    let (mut used, mut packs) = (HashSet::new(), HashSet::new());
    used.extend(kept().flat_map(|backup| [summary_file(&backup.id), receipt_file(&backup.id)]));
    visit_lists(archive, kept(), |backup, address, list| match list {
        Ok(list) => {
            used.insert(address.file.clone());
            packs.extend(list.extents().map(|extent| extent.pack.clone()));
        }
        Err(_) => unreadable = Some(backup.id.clone()),
    })
    .await?;
    if let Some(id) = unreadable {
        return Err(failure(
            ErrorKind::Failed,
            format!("the backup {id} is damaged, so it is unknown which files it needs"),
            "run `holdfast backup check`, and forget each damaged backup by its id",
        ));
    }
    // A backup that was killed continues with the packs that its notes name.
    for file in archive.files(NOTES).await? {
        if let Ok(note) = split_damage(archive.read::<VersionList>(&file).await)? {
            packs.extend(note.extents().map(|extent| extent.pack.clone()));
            used.insert(file);
        }
    }
    used.extend(packs.iter().map(|id| pack_file(id)));
    let mut unused = Vec::new();
    for folder in DELETION_ORDER {
        let is_unused = |file: &String| is_own_name(file.trim_end_matches(PARTIAL_SUFFIX)) && !used.contains(file);
        let files = archive.store.list(folder).await?;
        unused.extend(files.into_iter().filter(|(file, _)| is_unused(file)));
    }
    Ok(unused)
}

#[cfg(test)]
mod tests {
    use holdfast_s3::encoding::time::parse_iso_date_ms;

    use super::*;
    use crate::format::SavedBucket;

    /// A mark after the date says that the backup has a gap (`!`), or is of one bucket (`+`).
    fn backup(id: &str) -> BackupSummary {
        let began_ms = parse_iso_date_ms(&format!("2026-{}:00:00Z", &id[..8])).unwrap();
        BackupSummary {
            id: id.into(),
            cluster_id: String::new(),
            began_ms,
            ended_ms: began_ms,
            is_partial: id.ends_with('+'),
            gaps: Vec::from_iter(id.ends_with('!').then(String::new)),
            access: serde_json::Value::Null,
            buckets: vec![SavedBucket::default()],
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
        let mut backups = ["03-01T01!", "03-02T01!", "03-03T01!"].map(backup);
        backups[0].buckets[0].versions = 1;
        let policy = KeepPolicy {
            last: 1,
            ..KeepPolicy::default()
        };
        assert_eq!(policy.surplus(&backups), ["03-02T01!"]);
    }
}
