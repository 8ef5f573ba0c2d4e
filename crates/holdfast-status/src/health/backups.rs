//! The findings about overdue backups and unfinished restores, and the line of status about the last backup.

use holdfast_core::types::import::ImportState;
use holdfast_objects::features::backup::history::{BackupHistory, ReportedBackup};

use super::{ClusterHealth, FindingKind, HealthFinding};
use crate::wording::{duration_text, join_names};

impl ClusterHealth<'_> {
    pub(super) fn backup_findings(&self) -> impl Iterator<Item = HealthFinding> {
        self.overdue_backup().into_iter().chain(self.unfinished_restores())
    }

    fn overdue_backup(&self) -> Option<HealthFinding> {
        if !self.backups.is_overdue(self.now_ms) {
            return None;
        }
        let age = |since_ms| duration_text(self.now_ms.saturating_sub(since_ms));
        let limit = duration_text(self.backups.age_s_max().saturating_mul(1_000));
        Some(FindingKind::BackupOld.says(match &self.backups.last_whole {
            Some(whole) => format!(
                "The last whole backup began {} ago, and the limit is {limit}.",
                age(whole.began_ms)
            ),
            None => format!("No backup has been whole for {}.", age(self.backups.first_ms?)),
        }))
    }

    fn unfinished_restores(&self) -> Option<HealthFinding> {
        let restoring = (self.buckets.iter()).filter(|(_, settings)| settings.import == ImportState::Restoring);
        let names: Vec<&str> = restoring.map(|(name, _)| *name).collect();
        let text = match names[..] {
            [] => return None,
            [one] => format!("The bucket {one} refuses clients until its restore is finished."),
            _ => format!(
                "The buckets {} refuse clients until their restores are finished.",
                join_names(&names)
            ),
        };
        Some(FindingKind::RestoreUnfinished.says(text))
    }
}

/// Says in whole sentences when the last whole backup began, and whether a later one has gaps.
pub(crate) fn backup_text(history: &BackupHistory, now_ms: u64) -> String {
    let describe = |backup: &ReportedBackup| {
        let age = duration_text(now_ms.saturating_sub(backup.began_ms));
        format!("{age} ago, to {}", backup.archive)
    };
    let partial = history.last.as_ref().filter(|last| !last.is_whole);
    let partial = partial.map(|last| format!("The last backup, {}, was not whole.", describe(last)));
    match (history.last_whole.as_ref().map(describe), partial) {
        (None, None) => "No backup is known.".to_owned(),
        (None, Some(partial)) => format!("No whole backup is known. {partial}"),
        (Some(whole), None) => format!("Last whole backup: {whole}."),
        (Some(whole), Some(partial)) => format!("Last whole backup: {whole}. {partial}"),
    }
}
