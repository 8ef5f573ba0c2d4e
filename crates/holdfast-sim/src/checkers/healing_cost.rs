//! *A site that returns gets each missed byte about once, and uses most of its link for that* (rules A1, Z1).
//!
//! Nothing fails during a catch-up, so no retry is needed, and the bounds leave room for digests, headers and the first
//! round trips.

use crate::exemptions::Exemption;
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::traffic::catch_up::CatchUp;

/// The bytes that may cross for each 100 missed bytes, and for each missed object.
const CROSSED_PER_CENT_MAX: u64 = 130;
const CROSSED_BYTES_PER_OBJECT_MAX: u64 = 600;

/// The exemptions end here, a little beyond the worst that `--catch-up` shows, so that a regression fails.
const EXCUSED_CROSSED_PER_CENT_MAX: u64 = 3_200;
const EXCUSED_SHARE_MIN: u64 = 2;

/// Time to reconnect and to find the differences, which does not grow with the missed bytes.
const STARTING_US_MAX: u64 = 2_000_000;

/// The least share of its link that a catch-up uses, in per cent. Chunks cross a long link, which is harder to fill.
const fn share_min(catch_up: &CatchUp) -> u64 {
    if catch_up.outage.has_chunks() { 40 } else { 70 }
}

pub fn check(monitor: &mut Monitor, now_us: u64, catch_up: &CatchUp) {
    let (outage, missed_bytes) = (catch_up.outage, catch_up.missed_bytes());
    let overhead_bytes = catch_up.objects * CROSSED_BYTES_PER_OBJECT_MAX;
    let Some(took_us) = catch_up.took_us else {
        return monitor.violated(now_us, Promise::CatchUpFillsLink, catch_up.to_string());
    };

    let is_over = |per_cent: u64| catch_up.crossed_bytes > missed_bytes * per_cent / 100 + overhead_bytes;
    let found = is_over(CROSSED_PER_CENT_MAX).then(|| catch_up.to_string());
    let fault = (!outage.has_chunks()).then_some(Exemption::SmallBodiesCrossRepeatedly);
    let excuse = fault.filter(|_| !is_over(EXCUSED_CROSSED_PER_CENT_MAX));
    monitor.report_unless(now_us, Promise::MissedBytesCrossOnce, found, excuse);

    let is_below = |share: u64| {
        let bytes_per_s = outage.link().bytes_per_s * share / 100;
        took_us > STARTING_US_MAX + (missed_bytes + overhead_bytes) * 1_000_000 / bytes_per_s
    };
    let found = is_below(share_min(catch_up)).then(|| catch_up.to_string());
    let excuse = fault.filter(|_| !is_below(EXCUSED_SHARE_MIN));
    monitor.report_unless(now_us, Promise::CatchUpFillsLink, found, excuse);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trace::{Trace, TraceDetail};
    use crate::traffic::catch_up::{Outage, Sites};

    fn broken(crossed_bytes: u64, took_us: Option<u64>) -> Vec<Promise> {
        broken_in(Sites::ThreeDisksEach, 100_000, crossed_bytes, took_us)
    }

    fn broken_in(sites: Sites, object_bytes: usize, crossed_bytes: u64, took_us: Option<u64>) -> Vec<Promise> {
        let outage = Outage {
            sites,
            object_bytes,
            overwrites: false,
        };
        let catch_up = CatchUp {
            outage,
            objects: 100,
            crossed_bytes,
            took_us,
        };
        let mut monitor = Monitor::new(0, Trace::new(TraceDetail::Hash));
        check(&mut monitor, 0, &catch_up);
        monitor.violations.iter().map(|violation| violation.promise).collect()
    }

    #[test]
    fn repeated_bytes_and_an_idle_link_are_noticed() {
        assert_eq!(broken(11_000_000, Some(4_000_000)), []);
        assert_eq!(broken(20_000_000, Some(4_000_000)), [Promise::MissedBytesCrossOnce]);
        assert_eq!(broken(11_000_000, Some(8_000_000)), [Promise::CatchUpFillsLink]);
        assert_eq!(broken(0, None), [Promise::CatchUpFillsLink]);
    }

    #[test]
    fn the_known_faults_are_excused_only_up_to_their_bounds() {
        let small = |crossed_bytes, took_us| broken_in(Sites::OneDiskEach, 10_000, crossed_bytes, Some(took_us));
        assert_eq!(small(20_000_000, 20_000_000), []);
        assert_eq!(small(70_000_000, 20_000_000), [Promise::MissedBytesCrossOnce]);
        assert_eq!(small(20_000_000, 100_000_000), [Promise::CatchUpFillsLink]);
    }
}
