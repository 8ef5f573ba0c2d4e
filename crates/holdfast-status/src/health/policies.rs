//! The finding about stored policies that cannot do what they say. Every member raises the same condition.

use super::{ClusterHealth, FindingKind, HealthFinding};
use crate::wording::counted;

impl ClusterHealth<'_> {
    pub(super) fn unenforced_policies(&self) -> Option<HealthFinding> {
        let (_, raised) = self.raised(FindingKind::PolicyUnenforced).pop()?;
        let policies = counted(raised.count, "stored policy has", "stored policies have");
        let text = format!("{policies} a statement that cannot be enforced: see {}.", raised.detail);
        Some(FindingKind::PolicyUnenforced.says(text))
    }
}
