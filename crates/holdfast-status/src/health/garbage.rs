//! The findings about garbage collection that waits or does not keep up, and about refused deletions. Each node reports its own.

use holdfast_core::types::garbage::{GarbageStats, GcBlocker};
use holdfast_core::types::invariant::RefusedDeletions;
use holdfast_core::types::member::state::MemberState;
use holdfast_objects::server::MemberStatus;
use holdfast_objects::server::conditions::MemberConditions;

use super::{ClusterHealth, FindingKind, HealthFinding};
use crate::wording::{bytes_text, counted, duration_text, join_names, why_name};

/// The number of overdue deletions and overwrites that makes a backlog. Fewer are normal: some tombstones stay for good
/// reasons, such as a tick in the future.
const OVERDUE_MIN: u64 = 1_000;
/// This many overdue bytes raise `garbage_backlog`, even if they belong to only a few large objects.
const OVERDUE_BYTES_MIN: u64 = 1 << 30;
/// The shortest absence of a member for which held space is forecast. Before that, the writes around its beginning
/// would look like steady growth.
const FORECAST_AFTER_MS: u64 = 86_400_000;
/// The longest forecast of when held space fills a disk. One beyond a year would only distract.
const FORECAST_MS_MAX: u64 = 365 * 86_400_000;

/// The sentence that tells a client on a full disk how much space this node is about to free, and when.
#[must_use]
pub fn space_on_its_way(garbage: GarbageStats) -> Option<String> {
    let held_bytes = garbage.held.map_or(garbage.held_bytes, |_| waiting_bytes(garbage));
    let bytes = Some(garbage.bytes.saturating_sub(held_bytes)).filter(|bytes| *bytes > 0)?;
    Some(format!(
        "About {} of deleted data will be freed, beginning in about {}.",
        bytes_text(bytes),
        counted(garbage.freed_in_ms?.div_ceil(60_000).max(1), "minute", "minutes")
    ))
}

/// Whether replaced bodies are freed although a member blocks garbage collection (rule X1).
const fn frees_the_rest(garbage: GarbageStats) -> bool {
    garbage.frees_without_all && matches!(garbage.held, Some((_, GcBlocker::Away | GcBlocker::Hints)))
}

/// The bytes that wait for the member that blocks garbage collection.
const fn waiting_bytes(garbage: GarbageStats) -> u64 {
    if frees_the_rest(garbage) {
        garbage.held_bytes
    } else {
        garbage.bytes
    }
}

/// Updates this member's `garbage_backlog` condition before its health report is sent. The condition's count is the
/// number of overdue deletions and overwrites, and its detail is their size in bytes.
pub(crate) fn raise_garbage_backlog(conditions: &MemberConditions, garbage: GarbageStats) {
    let kind = FindingKind::GarbageBacklog.name();
    // Garbage that waits for an absent member is not overdue. The finding `space_held` reports it.
    let is_away = matches!(garbage.held, Some((_, GcBlocker::Away)));
    let excused_bytes = if is_away { garbage.held_bytes } else { 0 };
    let overdue_bytes = garbage.overdue_bytes.saturating_sub(excused_bytes);
    if (garbage.overdue_bodies >= OVERDUE_MIN && !is_away) || overdue_bytes >= OVERDUE_BYTES_MIN {
        conditions.raise(kind, garbage.overdue_bodies, overdue_bytes.to_string());
    } else {
        conditions.clear(kind);
    }
}

/// Raises the condition `deletion_refused`, whose detail is the last rule concerned. It stays until the node restarts,
/// because the fault behind it does.
pub(crate) fn raise_refused_deletions(conditions: &MemberConditions, refused: RefusedDeletions) {
    if let Some(check) = refused.last {
        conditions.raise(FindingKind::DeletionRefused.name(), refused.count, check.rule());
    }
}

impl ClusterHealth<'_> {
    pub(super) fn space_held(&self) -> Option<HealthFinding> {
        let garbage = self.view.forgetting;
        let (holder, why) = garbage.held?;
        let holder = self.view.members.iter().find(|member| member.id == holder)?;
        let (bytes, cause) = (waiting_bytes(garbage), format!("{} ({})", holder.name, why_name(why)));
        let size = bytes_text(bytes);
        let text = if bytes == 0 {
            format!("The records of deleted keys wait for {cause}. They take hardly any space.")
        } else if frees_the_rest(garbage) {
            format!("About {size} of deleted and overwritten data wait for {cause}. The rest is freed as usual.")
        } else {
            format!("Up to {size} of deleted and overwritten data cannot be freed yet, because of {cause}.")
        };
        let mut finding = FindingKind::SpaceHeld.says(text + &self.held_forecast(holder, bytes).unwrap_or_default());
        if !holder.up {
            finding.advice = format!(
                "start {}, or run `holdfast recover` if it is lost. The console's Overview says how long the room lasts",
                holder.name
            ).into();
        }
        Some(finding)
    }

    /// Forecasts when held bytes fill this node's disk. The overview's forecast knows only the growth of live objects.
    fn held_forecast(&self, holder: &MemberStatus, bytes: u64) -> Option<String> {
        let away_ms = self.now_ms.saturating_sub(holder.since_ms);
        let is_dated = matches!(holder.state, MemberState::Down | MemberState::Stopped);
        // Most of the held bytes are chunks, which take no space on a witness.
        let own = (self.members_up()).find(|member| member.id == self.view.node && !self.is_the_witness(member))?;
        let left_ms = (u128::from(self.disk(own)?.free()) * u128::from(away_ms)).checked_div(bytes.into())?;
        let left_ms = u64::try_from(left_ms).ok()?;
        (is_dated && away_ms >= FORECAST_AFTER_MS && left_ms <= FORECAST_MS_MAX).then(|| {
            format!(
                " At the pace so far, the waiting data alone fill the disk of {} in about {}.",
                own.name,
                duration_text(left_ms)
            )
        })
    }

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

    /// Reports overdue garbage collection. All homes of a key track its garbage, so their counts are not added up.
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
