//! The finding about a disk whose operations hang. Its node stays up until the timeout (rules Q5, K3), so no other finding shows it.

use std::time::Duration;

use holdfast_objects::server::conditions::MemberConditions;

use super::{ClusterHealth, FindingKind, HealthFinding};
use crate::wording::duration_text;

/// How long a disk must stall for a finding. Requests avoid it after 1 s, but a burst of reads must fail no script.
const REPORTED_AFTER: Duration = Duration::from_secs(5);
/// The log target of stalled disks. Operators' filters name it, so it does not follow the path of the module.
const LOG_TARGET: &str = "holdfast_api::status::health::stalled_disk";

/// Updates this member's `disk_stalled` condition before its report is sent. The count is the wait in milliseconds.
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
        // Adds the disk's path if a single node has stalled, because nodes are named without their paths.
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
