//! The stored announcements by which two nodes that replicate the same bucket learn of each other (rule M12).

use std::collections::BTreeMap;

use holdfast_core::types::ids::NodeId;
use serde::{Deserialize, Serialize};

/// How long a job's announcement counts as recent. An older one permits no request, even with rule S4's clock skew.
const RECENT_MS: u64 = 60_000;

/// For each node, the Unix millisecond at which its replication job last announced that it is sending.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Announcements(BTreeMap<u64, u64>);

pub(super) const fn is_recent(announced_ms: u64, now_ms: u64) -> bool {
    announced_ms.abs_diff(now_ms) < RECENT_MS
}

impl Announcements {
    /// Renews a node's announcement. Its time rises even if the clock has stepped back, so that other jobs notice it.
    pub(super) fn renew(&mut self, node: NodeId, now_ms: u64) {
        self.0.retain(|_, announced_ms| is_recent(*announced_ms, now_ms));
        let announced_ms = self.0.entry(node.0).or_default();
        *announced_ms = now_ms.max(*announced_ms + 1);
    }

    pub(super) fn latest_ms(&self) -> Option<u64> {
        self.0.values().max().copied()
    }

    /// The announcements that `known` lacks, each with its time.
    pub(super) fn newer_than<'a>(&'a self, known: &'a Self) -> impl Iterator<Item = (NodeId, u64)> + 'a {
        let newer = self.0.iter().filter(|(node, ms)| known.0.get(node) < Some(ms));
        newer.map(|(node, ms)| (NodeId(*node), *ms))
    }

    /// Merges the announcements of `other`, and returns the time of the latest one that was new.
    pub(super) fn merge(&mut self, other: &Self) -> Option<u64> {
        let newer = Vec::from_iter(other.newer_than(self));
        self.0.extend(newer.iter().map(|(node, ms)| (node.0, *ms)));
        newer.into_iter().map(|(_, ms)| ms).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_renewal_is_new_to_another_job_once() {
        let (mut own, mut other) = (Announcements::default(), Announcements::default());
        for (now_ms, expected_ms) in [(5_000, 5_000), (4_000, 5_001), (8_000, 8_000)] {
            other.renew(NodeId(2), now_ms);
            assert_eq!([own.merge(&other), own.merge(&other)], [Some(expected_ms), None]);
        }
        own.renew(NodeId(1), 8_000 + RECENT_MS);
        assert_eq!(serde_json::to_string(&own).unwrap(), r#"{"1":68000}"#);
    }
}
