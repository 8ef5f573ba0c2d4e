//! The findings about overdue backups and unfinished restores, and the line of status about the last backup.

use holdfast_core::types::import::ImportState;
use holdfast_node::clock::unix_ms;
use holdfast_objects::backend::Backend;
use holdfast_objects::features::backup::history::{BackupHistory, ReportedBackup};
use holdfast_objects::server::conditions::{MemberConditions, RaisedCondition};

use super::{ClusterHealth, FindingKind, HealthFinding};
use crate::wording::{duration_text, join_names};

/// The entries of a member's health report that carry a backup's result which the cluster could not store. They cause
/// no finding. `count` is the backup's start in Unix milliseconds, and `detail` is its archive.
const UNRECORDED_WHOLE: &str = "backup_whole";
const UNRECORDED_WITH_GAPS: &str = "backup_with_gaps";

impl ClusterHealth<'_> {
    pub(super) fn has_recent_backup(&self) -> bool {
        self.backups.has_recent(self.now_ms)
    }

    /// Says in whole sentences when the last whole backup began, and whether a later one has gaps.
    pub(super) fn backup_text(&self) -> String {
        let latest = |recorded: Option<&ReportedBackup>, kind: &str| {
            let unrecorded = self.reporting().filter_map(|(_, report)| report.conditions.get(kind));
            let unrecorded = unrecorded.map(|one| (one.count, one.detail.clone()));
            unrecorded
                .chain(recorded.map(|one| (one.began_ms, one.archive.clone())))
                .max()
        };
        let describe = |(began_ms, archive): (u64, String)| {
            format!(
                "{} ago, to {archive}",
                duration_text(self.now_ms.saturating_sub(began_ms))
            )
        };
        let whole = latest(self.backups.last_whole.as_ref(), UNRECORDED_WHOLE);
        let partial = latest(
            self.backups.last.as_ref().filter(|last| !last.is_whole),
            UNRECORDED_WITH_GAPS,
        )
        .filter(|(began_ms, _)| whole.as_ref().is_none_or(|(whole_ms, _)| whole_ms <= began_ms))
        .map(|last| format!("The last backup, {}, was not whole.", describe(last)));
        match (whole.map(describe), partial) {
            (None, None) if self.has_majority() => "No backup is known.".to_owned(),
            (None, None) => "No backup was recorded before the failure.".to_owned(),
            (None, Some(partial)) => format!("No whole backup is known. {partial}"),
            (Some(whole), None) => format!("Last whole backup: {whole}."),
            (Some(whole), Some(partial)) => format!("Last whole backup: {whole}. {partial}"),
        }
    }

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

/// Keeps the report of a backup in this member's memory, because the cluster has too few members up to store it.
pub fn raise_unrecorded_backup(conditions: &MemberConditions, backup: &ReportedBackup) {
    let kind = if backup.is_whole {
        UNRECORDED_WHOLE
    } else {
        UNRECORDED_WITH_GAPS
    };
    conditions.raise(kind, backup.began_ms.min(unix_ms()), &backup.archive);
}

/// Drops the backup reports that this member keeps in memory, once the cluster has stored a later one.
pub(crate) fn clear_recorded_backups(backend: &Backend) {
    let raised = backend.conditions.all();
    for kind in [UNRECORDED_WHOLE, UNRECORDED_WITH_GAPS] {
        let is_superseded = |unrecorded: &RaisedCondition| {
            (BackupHistory::cached(backend).last).is_some_and(|last| last.began_ms >= unrecorded.count)
        };
        if raised.get(kind).is_some_and(is_superseded) {
            backend.conditions.clear(kind);
        }
    }
}
