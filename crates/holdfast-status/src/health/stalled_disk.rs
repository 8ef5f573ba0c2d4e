//! The finding about a disk whose operations hang. Its node stays up until the timeout (rules Q5, K3), so no other finding shows it.

use std::time::Duration;

use holdfast_objects::server::conditions::MemberConditions;

use super::{ClusterHealth, FindingKind, HealthFinding};
use crate::wording::duration_text;

/// Requests avoid a stalled disk after one second. The finding waits longer, so that a burst of reads fails no
/// script.
const REPORTED_AFTER: Duration = Duration::from_secs(5);
/// Operators' filters and queries name this target, so it does not follow the path of the module.
const LOG_TARGET: &str = "holdfast_api::status::health::stalled_disk";

/// Brings the condition of this member up to date, before it reports it. The condition counts milliseconds.
pub(crate) fn raise_stalled_disk(conditions: &MemberConditions, longest_wait: Duration) {
    let (kind, waited_ms) = (FindingKind::DiskStalled.name(), longest_wait.as_millis() as u64);
    if longest_wait < REPORTED_AFTER {
        if conditions.clear(kind) {
            tracing::info!(target: LOG_TARGET, "disk reads no longer hang");
        }
    } else if conditions.raise(kind, waited_ms, "") {
        tracing::warn!(
            target: LOG_TARGET,
            waited_ms,
            "disk reads hang, so requests depend on the other copies. Check the disk and the kernel's log"
        );
    }
}

impl ClusterHealth<'_> {
    pub(super) fn stalled_disks(&self) -> Option<HealthFinding> {
        let raised = self.raised(FindingKind::DiskStalled);
        let longest_ms = raised.iter().map(|(_, condition)| condition.count).max()?;
        // Nodes are named without their paths, so the path of a single one follows.
        let path = match raised[..] {
            [(only, _)] if !self.has_disks() => self.path(only.id).map(|path| format!(" ({path})")),
            _ => None,
        };
        Some(FindingKind::DiskStalled.says(format!(
            "Disk operations hang on {}{}: the oldest has waited for {}. Requests use the other copies, and fail if too \
             few of those answer.",
            self.places(raised.iter().map(|(member, _)| *member)),
            path.unwrap_or_default(),
            duration_text(longest_ms)
        )))
    }
}
