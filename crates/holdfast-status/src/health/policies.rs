//! The findings about policies that cannot do what they say. Every member raises the same condition for the stored
//! ones, and its own for the session policies of the temporary keys that it has issued.

use super::{ClusterHealth, FindingKind, HealthFinding};
use crate::wording::counted;

impl ClusterHealth<'_> {
    pub(super) fn unenforced_policies(&self) -> Option<HealthFinding> {
        let (_, raised) = self.raised(FindingKind::PolicyUnenforced).pop()?;
        let policies = counted(raised.count, "stored policy has", "stored policies have");
        let text = format!("{policies} a statement that cannot be enforced: see {}.", raised.detail);
        Some(FindingKind::PolicyUnenforced.says(text))
    }

    pub(super) fn unenforced_session_policies(&self) -> Option<HealthFinding> {
        let kind = FindingKind::SessionPolicyUnenforced;
        let ((count, _), (_, example)) = self.total_of(kind).zip(self.raised(kind).pop())?;
        Some(kind.says(format!(
            "{} issued with a session policy that cannot be fully enforced, such as that of {}.",
            counted(count, "temporary key was", "temporary keys were"),
            example.detail
        )))
    }
}
