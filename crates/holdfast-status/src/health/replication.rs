//! The finding about buckets whose target lags, fails or refuses keys. The node that replicates a bucket raises the
//! condition.

use super::{ClusterHealth, FindingKind, HealthFinding};
use crate::wording::counted;

impl ClusterHealth<'_> {
    pub(super) fn lagging_replications(&self) -> Option<HealthFinding> {
        let (count, causes) = self.total_of(FindingKind::ReplicationBehind)?;
        let buckets = counted(count, "bucket is", "buckets are");
        Some(FindingKind::ReplicationBehind.says(format!("{buckets} not fully replicated{causes}.")))
    }
}
