//! Findings about events that webhooks have not confirmed. The node that delivers a webhook's events
//! raises their conditions.

use super::{ClusterHealth, FindingKind, HealthFinding};
use crate::wording::counted;

impl ClusterHealth<'_> {
    pub(super) fn event_findings(&self) -> Vec<HealthFinding> {
        let full = self.total_of(FindingKind::EventQueueFull).map(|(count, names)| {
            let buckets = counted(count, "bucket refuses", "buckets refuse");
            FindingKind::EventQueueFull.says(format!("{buckets} writes, because too many events wait{names}."))
        });
        let waiting = self.total_of(FindingKind::EventsWaiting).map(|(count, names)| {
            let events = counted(count, "event waits", "events wait");
            FindingKind::EventsWaiting.says(format!("{events} for a webhook{names}."))
        });
        full.into_iter().chain(waiting).collect()
    }
}
