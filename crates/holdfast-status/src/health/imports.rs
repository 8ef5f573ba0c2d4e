//! The finding about imports that make no progress. The node that runs a bucket's import raises the condition.

use super::{ClusterHealth, FindingKind, HealthFinding};
use crate::wording::counted;

impl ClusterHealth<'_> {
    pub(super) fn stalled_imports(&self) -> Option<HealthFinding> {
        let (count, causes) = self.total_of(FindingKind::ImportStalled)?;
        let imports = counted(count, "import makes", "imports make");
        let causes = causes.trim_end_matches('.');
        Some(FindingKind::ImportStalled.says(format!("{imports} no progress{causes}.")))
    }
}
