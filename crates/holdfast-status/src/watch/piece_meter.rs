//! Turns this node's counters of coded pieces into a report of what is wrong now.
//!
//! **Weak**: the meter samples only when a report is requested. Its times count from the sample that first shows a
//! change.

use std::time::{Duration, Instant};

use holdfast_core::types::erasure::PieceStats;

use crate::health::PieceReport;

/// How long a failed check of pieces is reported. Nothing signals its end, and a lasting cause renews it.
const REPORTED_FOR: Duration = Duration::from_secs(3_600);

/// A counter's value, and since when it has had it.
#[derive(Default)]
struct Unchanged(Option<(u64, Instant)>);

impl Unchanged {
    fn age(&mut self, count: u64, now: Instant) -> Duration {
        self.0.take_if(|(known, _)| *known != count);
        now - self.0.get_or_insert((count, now)).1
    }

    fn has_risen_lately(&mut self, count: u64, now: Instant) -> bool {
        count > 0 && self.age(count, now) < REPORTED_FOR
    }
}

#[derive(Default)]
pub(super) struct PieceMeter {
    strays_dropped: Unchanged,
    mismatches: Unchanged,
    conflicts: Unchanged,
    short_chunks: Unchanged,
}

impl PieceMeter {
    /// Turns the counters into a report on this node's pieces, or `None` if nothing is wrong.
    pub(super) fn read(&mut self, stats: PieceStats, now: Instant) -> Option<PieceReport> {
        let stay_s = if stats.strays == 0 {
            self.strays_dropped = Unchanged::default();
            0
        } else {
            self.strays_dropped.age(stats.strays_dropped, now).as_secs()
        };
        let report = PieceReport {
            missing: stats.missing,
            strays: stats.strays,
            stay_s,
            mismatch: self.mismatches.has_risen_lately(stats.mismatches, now),
            conflict: self.conflicts.has_risen_lately(stats.conflicts, now),
            short: self.short_chunks.has_risen_lately(stats.short_chunks, now) && stats.still_short > 0,
        };
        (report != PieceReport::default()).then_some(report)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_check_is_reported_for_an_hour_after_the_last_one() {
        let (mut meter, start) = (PieceMeter::default(), Instant::now());
        let samples = [(0, 0), (10, 1), (3_609, 1), (3_610, 1), (4_000, 2)].map(|(at_s, mismatches)| {
            let stats = PieceStats {
                mismatches,
                coded_writes: 9,
                ..PieceStats::default()
            };
            let report = meter.read(stats, start + Duration::from_secs(at_s));
            report.map(|report| report.mismatch)
        });
        assert_eq!(samples, [None, Some(true), Some(true), None, Some(true)]);
    }

    #[test]
    fn strays_stay_only_while_none_is_dropped() {
        let (mut meter, start) = (PieceMeter::default(), Instant::now());
        let samples = [(0, 0, 0), (50, 3, 0), (80, 5, 0), (90, 5, 1), (95, 0, 1), (99, 1, 1)];
        let samples = samples.map(|(at_s, strays, strays_dropped)| {
            let stats = PieceStats {
                strays,
                strays_dropped,
                ..PieceStats::default()
            };
            let report = meter.read(stats, start + Duration::from_secs(at_s));
            report.map(|report| report.stay_s)
        });
        assert_eq!(samples, [None, Some(0), Some(30), Some(0), None, Some(0)]);
    }
}
