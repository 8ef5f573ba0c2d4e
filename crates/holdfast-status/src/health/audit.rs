//! Findings about the audit log, the server access logs of buckets, and the members' own logs. Each member raises the
//! conditions of its own records, and the member that delivers the audit log raises that of the target.

use super::{ClusterHealth, FindingKind, HealthFinding};
use crate::wording::counted;

impl ClusterHealth<'_> {
    pub(super) fn audit_findings(&self) -> Vec<HealthFinding> {
        // Names only the first member's cause, because all members usually have the same.
        let cause = |kind| self.raised(kind).first().map(|(_, raised)| raised.detail.clone());
        let failing = cause(FindingKind::AuditFailing)
            .map(|cause| FindingKind::AuditFailing.says(format!("Audit records are waiting: {cause}.")));
        let dropped = self
            .total_of(FindingKind::AuditDropped)
            .zip(cause(FindingKind::AuditDropped));
        let dropped = dropped.map(|((count, _), cause)| {
            let records = counted(count, "log record was", "log records were");
            FindingKind::AuditDropped.says(format!("{records} dropped lately: {cause}."))
        });
        failing.into_iter().chain(dropped).collect()
    }

    pub(super) fn dropped_log_lines(&self) -> Option<HealthFinding> {
        let (count, _) = self.total_of(FindingKind::LogDropped)?;
        let members = self
            .raised(FindingKind::LogDropped)
            .into_iter()
            .map(|(member, _)| member);
        Some(FindingKind::LogDropped.says(format!(
            "{} dropped lately on {}, because standard error did not take the output in time.",
            counted(count, "log line was", "log lines were"),
            self.places(members)
        )))
    }
}
