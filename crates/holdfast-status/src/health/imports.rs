//! The findings about imports that make no progress, or that their source has overtaken. The node that runs an import
//! raises the conditions.

use super::{ClusterHealth, FindingKind, HealthFinding};
use crate::wording::counted;

impl ClusterHealth<'_> {
    pub(super) fn stalled_imports(&self) -> Option<HealthFinding> {
        let (count, causes) = self.total_of(FindingKind::ImportStalled)?;
        let imports = counted(count, "import makes", "imports make");
        let causes = causes.trim_end_matches('.');
        Some(FindingKind::ImportStalled.says(format!("{imports} no progress{causes}.")))
    }

    pub(super) fn outdated_import(&self) -> Option<HealthFinding> {
        let (_, volumes) = self.total_of(FindingKind::ImportOutdated)?;
        let text =
            format!("MinIO has used its volume after the import, and what it wrote since is not served{volumes}.");
        Some(FindingKind::ImportOutdated.says(text))
    }
}
