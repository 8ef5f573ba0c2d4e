//! Counts this node's part in the records that move, in a refill or a change of the layout.
//!
//! Records reach a home by its own copying, by comparisons and by hints. So the progress is not measured by what any of
//! these has done, but by what the homes hold. Each partition of a bucket is counted by the homes that copy it, and by
//! its first sound old home, which says how many records they must get.
//!
//! **Weak**: the meter samples only when a report is requested. The rate and the dropped records count from the first
//! sample.

use std::collections::BTreeMap;
use std::time::Instant;

use holdfast_core::layout::{Layout, LayoutStamp};
use holdfast_core::types::ids::{BucketId, NodeId, Partition};
use holdfast_core::types::member::facts::Trust;
use holdfast_objects::server::ClusterView;

use crate::health::RecordReport;
use crate::layout_change::NamedBucket;

/// Sorts the records that this node holds by what the homes of their partitions still have to do.
pub(super) fn count_moving(
    layout: &Layout,
    view: &ClusterView,
    buckets: &[NamedBucket<'_>],
    counts: &[(Partition, BucketId, u64)],
) -> RecordReport {
    let copies = BTreeMap::from_iter(buckets.iter().map(|(_, row)| (row.id, row.copies())));
    let up = view.members.iter().filter(|member| member.up);
    let is_refilling = BTreeMap::from_iter(up.map(|one| (one.id, view.trust_of(one) == Some(Trust::Filling))));
    let mut report = RecordReport::default();
    for &(partition, bucket, count) in counts {
        let Some(&copies) = copies.get(&bucket) else {
            continue;
        };
        let (homes, old_homes) = (layout.new_homes(partition, copies), || {
            layout.old_homes(partition, copies)
        });
        let is_copying = |home: &&NodeId| {
            let is_refilling = is_refilling.get(*home);
            is_refilling.is_some_and(|is_refilling| *is_refilling || old_homes().all(|old| old != **home))
        };
        if homes.iter().filter(is_copying).any(|home| *home == view.node) {
            report.copied += count;
        } else if old_homes().find(|home| is_refilling.get(home) == Some(&false)) == Some(view.node) {
            report.wanted += count * homes.iter().filter(is_copying).count() as u64;
        } else if !layout.is_joint() && !homes.contains(&view.node) {
            report.stray += count;
        }
    }
    report
}

#[derive(Default)]
pub(super) struct RecordMeter {
    stamp: Option<LayoutStamp>,
    /// The first count of copied records since this node began to copy, and its time.
    first_copied: Option<(u64, Instant)>,
    most_stray: u64,
}

impl RecordMeter {
    /// Completes a count by what only earlier ones can tell. `counted` is `None` while no records move.
    pub(super) fn read(
        &mut self,
        stamp: LayoutStamp,
        counted: Option<RecordReport>,
        now: Instant,
    ) -> Option<RecordReport> {
        if self.stamp.replace(stamp) != Some(stamp) {
            (self.first_copied, self.most_stray) = (None, 0);
        }
        // The dropped records stay in the report, or the progress would fall back when the chunks begin to move.
        let counted = counted.or_else(|| (self.most_stray > 0).then(RecordReport::default));
        let copied = counted.map_or(0, |counted| counted.copied);
        let first = self.first_copied.unwrap_or((copied, now));
        self.first_copied = (copied > 0).then_some(first);
        let counted = counted?;
        self.most_stray = self.most_stray.max(counted.stray);
        let per_s = copied.saturating_sub(first.0).checked_div((now - first.1).as_secs());
        Some(RecordReport {
            per_s: per_s.unwrap_or(0),
            dropped: self.most_stray - counted.stray,
            ..counted
        })
    }
}
