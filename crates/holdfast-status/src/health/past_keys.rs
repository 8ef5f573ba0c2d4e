//! The finding about keys that see the past and are about to end. Every member raises the same condition.

use super::{ClusterHealth, FindingKind, HealthFinding};
use crate::wording::counted;

impl ClusterHealth<'_> {
    pub(super) fn expiring_past_keys(&self) -> Option<HealthFinding> {
        let (_, raised) = self.raised(FindingKind::PastKeyExpiring).pop()?;
        let keys = counted(
            raised.count,
            "key that sees the past has",
            "keys that see the past have",
        );
        let text = format!("{keys} less than a day left: {}.", raised.detail);
        Some(FindingKind::PastKeyExpiring.says(text))
    }
}
