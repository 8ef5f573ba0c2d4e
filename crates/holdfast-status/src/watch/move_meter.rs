//! Measures how fast this node does its part of a change of the layout.
//!
//! **Weak**: the meter samples only when a report is requested. Percent and idle time count from the first
//! sample.

use std::time::Instant;

use holdfast_core::layout::Layout;
use holdfast_core::node::{HandoverStage, MoveStats};

use crate::health::MoveReport;

#[derive(Default)]
pub(super) struct MoveMeter {
    stamp: (u32, u64),
    /// The largest remaining work of the move that was sampled in this layout, and when.
    most_left: Option<(u64, Instant)>,
    /// The latest counts of the move's progress, and since when they have been the same.
    unchanged: Option<([u64; 3], Instant)>,
    stalled_since: Option<Instant>,
}

impl MoveMeter {
    pub(super) fn read(
        &mut self,
        layout: &Layout,
        (stage, stats): (HandoverStage, MoveStats),
        now: Instant,
    ) -> MoveReport {
        let (stamp, is_done) = ((layout.era(), layout.epoch()), stage == HandoverStage::Done);
        if self.stamp != stamp {
            *self = Self {
                stamp,
                ..Self::default()
            };
        }
        let left = if layout.is_joint() && stats.bytes_left == 0 {
            let reached = stats.filling_from.map_or(0, |(_, partition)| usize::from(partition));
            (stats.sources_left * layout.partition_count()).saturating_sub(reached) as u64
        } else {
            stats.bytes_left
        };
        let counts = [left, stats.rows_moved, stats.bytes_moved];
        self.most_left.take_if(|(most, _)| *most < left);
        // Reset the idle timer when the handover ends, because a restarted one may report the same progress counters.
        self.unchanged.take_if(|(known, _)| is_done || *known != counts);
        let (total, began) = *self.most_left.get_or_insert((left, now));
        let idle_s = if is_done {
            0
        } else {
            (now - self.unchanged.get_or_insert((counts, now)).1).as_secs()
        };
        let is_stalled = !is_done && stats.stalled_in == Some(layout.stamp());
        self.stalled_since = is_stalled.then(|| self.stalled_since.unwrap_or(now));
        let left_ms = ((now - began).as_millis() * u128::from(left)).checked_div(u128::from(total - left));
        MoveReport {
            stamp,
            is_done,
            left,
            left_bytes: stats.bytes_left,
            total,
            left_s: left_ms.filter(|_| left > 0).map(|ms| ms.div_ceil(1_000) as u64),
            idle_s,
            stalled_s: self.stalled_since.map(|since| (now - since).as_secs()),
            waits_for: stats.waits_for.map(|node| node.0),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use holdfast_core::layout::Member;
    use holdfast_core::types::ids::NodeId;

    use super::*;

    #[test]
    fn a_restarted_handover_is_idle_only_since_its_restart() {
        let member = Member {
            id: NodeId(1),
            name: "n1".to_owned(),
            zone: String::new(),
            host: "a".to_owned(),
            capacity_bytes: 1,
            is_witness: false,
        };
        let (layout, began) = (Layout::new(vec![member], 0), Instant::now());
        let mut meter = MoveMeter::default();
        let mut idle_s = |stage, at_s| {
            let now = began + Duration::from_secs(at_s);
            meter.read(&layout, (stage, MoveStats::default()), now).idle_s
        };
        assert_eq!(idle_s(HandoverStage::Chunks, 0), 0);
        assert_eq!(idle_s(HandoverStage::Done, 10), 0);
        assert_eq!(idle_s(HandoverStage::Chunks, 3_600), 0);
        assert_eq!(idle_s(HandoverStage::Chunks, 3_660), 60);
    }
}
