//! Conditions are problems that a component of one member detects, and that every node's status must show.
//!
//! To add one:
//!
//! 1. Give it a [`FindingKind`], and an alert in `deploy/alerts.yaml`. `runbook_table.rs` makes its row in the runbook.
//! 2. Call `backend.conditions.raise(kind.name(), count, detail)` while it holds, and `clear(kind)` when it
//!    ends. A state that is cheap to read can be set in `WatchState::own_report` instead. For events,
//!    `count_for` raises a condition that ends by itself.
//! 3. In a new file beside this one, turn [`ClusterHealth::raised`] into a finding, and list that
//!    function in [`ClusterHealth::condition_findings`]. `events.rs` is an example.
//!
//! Conditions travel in the member's report, by the name of their kind. Every release ignores kinds that it
//! does not know.
//!
//! **Weak**: conditions live in memory. A component must raise them again after a restart, and those of a
//! member that is down do not show.

use holdfast_objects::server::MemberStatus;
use holdfast_objects::server::conditions::RaisedCondition;

use super::{ClusterHealth, FindingKind, HealthFinding};

impl ClusterHealth<'_> {
    pub(super) fn condition_findings(&self) -> Vec<HealthFinding> {
        let mut findings = Vec::new();
        findings.extend(self.loss_findings());
        findings.extend(self.stalled_disks());
        findings.extend(self.clock_jump());
        findings.extend(self.expiry_pause());
        findings.extend(self.event_findings());
        findings.extend(self.audit_findings());
        findings.extend(self.dropped_log_lines());
        findings.extend(self.master_key_findings());
        findings.extend(self.garbage_backlog());
        findings.extend(self.refused_deletions());
        findings.extend(self.outdated_import());
        findings.extend(self.stalled_imports());
        findings.extend(self.unenforced_policies());
        findings.extend(self.unenforced_session_policies());
        findings.extend(self.expiring_past_keys());
        findings.extend(self.lagging_replications());
        findings
    }

    /// Reports the pause from one member's condition, because all take it from the registry (rule U6).
    fn expiry_pause(&self) -> Option<HealthFinding> {
        let (_, pause) = *self.raised(FindingKind::ExpiryPaused).first()?;
        let buckets = match pause.detail.as_str() {
            "" => String::new(),
            names => format!(" These buckets have rules: {names}."),
        };
        Some(FindingKind::ExpiryPaused.says(format!(
            "A salvage may have brought back former lifecycle rules, so nothing expires.{buckets}"
        )))
    }

    /// The members that are up and have raised a condition of this kind, this node included.
    pub(super) fn raised(&self, kind: FindingKind) -> Vec<(&MemberStatus, &RaisedCondition)> {
        self.reporting()
            .filter_map(|(member, report)| Some((member, report.conditions.get(kind.name())?)))
            .collect()
    }

    /// Sums the members' counts for a condition, and joins their details after a colon. `None` if none has raised it.
    pub(super) fn total_of(&self, kind: FindingKind) -> Option<(u64, String)> {
        let raised = self.raised(kind);
        let count = raised.iter().map(|(_, one)| one.count).reduce(u64::saturating_add)?;
        let details = raised.iter().map(|(_, one)| one.detail.as_str());
        let details = details
            .filter(|detail| !detail.is_empty())
            .collect::<Vec<_>>()
            .join(", ");
        let colon = if details.is_empty() { "" } else { ": " };
        Some((count, format!("{colon}{details}")))
    }
}
