//! The findings about garbage collection that does not keep up, and about refused deletions. Each node reports its own.

use holdfast_core::types::garbage::GarbageStats;
use holdfast_core::types::invariant::RefusedDeletions;
use holdfast_objects::server::conditions::MemberConditions;

use super::{ClusterHealth, FindingKind, HealthFinding};
use crate::wording::{bytes_text, counted, join_names};

/// Fewer overdue notes are no backlog: some tombstones stay for good reasons, such as a tick in the future.
const OVERDUE_MIN: u64 = 1_000;
/// This many overdue bytes raise the finding even if they belong to only a few large objects.
const OVERDUE_BYTES_MIN: u64 = 1 << 30;

/// Updates this member's `garbage_backlog` condition before its health report is sent. The condition's count is the
/// number of overdue deletions and overwrites, and its detail is their size in bytes.
pub(crate) fn raise_garbage_backlog(conditions: &MemberConditions, garbage: GarbageStats) {
    let kind = FindingKind::GarbageBacklog.name();
    if garbage.overdue_bodies >= OVERDUE_MIN || garbage.overdue_bytes >= OVERDUE_BYTES_MIN {
        conditions.raise(kind, garbage.overdue_bodies, garbage.overdue_bytes.to_string());
    } else {
        conditions.clear(kind);
    }
}

/// The condition stays until the node restarts, because the fault behind it does. Its detail is the last rule concerned.
pub(crate) fn raise_refused_deletions(conditions: &MemberConditions, refused: RefusedDeletions) {
    if let Some(check) = refused.last {
        conditions.raise(FindingKind::DeletionRefused.name(), refused.count, check.rule());
    }
}

impl ClusterHealth<'_> {
    pub(super) fn refused_deletions(&self) -> Option<HealthFinding> {
        let (count, _) = self.total_of(FindingKind::DeletionRefused)?;
        let raised = self.raised(FindingKind::DeletionRefused);
        let names: Vec<&str> = raised.iter().map(|(member, _)| member.name.as_str()).collect();
        let rule = raised
            .iter()
            .map(|(_, condition)| &condition.detail)
            .find(|rule| !rule.is_empty());
        Some(FindingKind::DeletionRefused.says(format!(
            "{} failed a safety check on {}, so the data were kept{}.",
            counted(count, "deletion", "deletions"),
            join_names(&names),
            rule.map_or_else(String::new, |rule| format!(" ({rule})"))
        )))
    }

    /// All homes of a key note its garbage, so the members' counts are not added up.
    pub(super) fn garbage_backlog(&self) -> Option<HealthFinding> {
        let raised = self.raised(FindingKind::GarbageBacklog);
        let most = raised.iter().map(|(_, condition)| condition.count).max()?;
        let bytes = raised.iter().filter_map(|(_, condition)| condition.detail.parse().ok());
        let space = bytes.max().filter(|bytes| *bytes > 0);
        let space = space.map_or_else(String::new, |bytes| {
            format!(", and would free up to {}", bytes_text(bytes))
        });
        let names: Vec<&str> = raised.iter().map(|(member, _)| member.name.as_str()).collect();
        Some(FindingKind::GarbageBacklog.says(format!(
            "Garbage collection is behind on {}: the cleanup after up to {} is overdue{space}.",
            join_names(&names),
            counted(most, "deletion or overwrite", "deletions and overwrites")
        )))
    }
}
