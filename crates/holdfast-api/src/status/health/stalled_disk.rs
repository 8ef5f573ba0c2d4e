//! The finding about a disk whose reads hang. Its node stays up (rule Q5), so no other finding shows it.
//!
//! **Weak**: only loads of rows are timed. A read of a chunk that hangs alone raises nothing.

use std::time::Duration;

use holdfast_objects::server::conditions::MemberConditions;

use super::{ClusterHealth, FindingKind, HealthFinding};
use crate::status::wording::{duration_text, join_names};

/// Requests avoid a stalled disk after one second. The finding waits longer, so that a burst of reads fails no
/// script.
const REPORTED_AFTER: Duration = Duration::from_secs(5);

/// Brings the condition of this member up to date, before it reports it. The condition counts milliseconds.
pub(crate) fn raise_stalled_disk(conditions: &MemberConditions, longest_load_wait: Duration) {
    let kind = FindingKind::DiskStalled.name();
    if longest_load_wait >= REPORTED_AFTER {
        conditions.raise(kind, longest_load_wait.as_millis() as u64, "");
    } else {
        conditions.clear(kind);
    }
}

impl ClusterHealth<'_> {
    pub(super) fn stalled_disks(&self) -> Option<HealthFinding> {
        let raised = self.raised(FindingKind::DiskStalled);
        let longest_ms = raised.iter().map(|(_, condition)| condition.count).max()?;
        let names: Vec<&str> = raised.iter().map(|(member, _)| member.name.as_str()).collect();
        Some(FindingKind::DiskStalled.says(format!(
            "Disk reads hang on {}: the oldest has waited for {}. Requests use the other copies, and fail if too few \
             of those answer.",
            join_names(&names),
            duration_text(longest_ms)
        )))
    }
}
