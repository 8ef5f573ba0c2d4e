//! *A site that returns gets each missed byte about once, and uses most of its link for that* (rules A1, Z1).
//!
//! Nothing fails during a catch-up, so no retry is needed, and the bounds leave room for digests, headers and the first
//! round trips.

use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::traffic::catch_up::CatchUp;

/// The bytes that may cross for each 100 missed bytes, and for each missed object.
const CROSSED_PER_CENT_MAX: u64 = 130;
const CROSSED_BYTES_PER_OBJECT_MAX: u64 = 600;

/// Time to reconnect and to find the differences, which does not grow with the missed bytes.
const STARTING_US_MAX: u64 = 2_000_000;

/// The least share of its link that a catch-up uses, in per cent. Chunks cross a long link, which is harder to fill.
const fn share_min(catch_up: &CatchUp) -> u64 {
    if catch_up.outage.has_chunks() { 40 } else { 70 }
}

/// The most bytes that may cross between sites for these missed objects.
#[must_use]
pub const fn crossed_bytes_max(objects: u64, missed_bytes: u64) -> u64 {
    missed_bytes * CROSSED_PER_CENT_MAX / 100 + objects * CROSSED_BYTES_PER_OBJECT_MAX
}

pub fn check(monitor: &mut Monitor, now_us: u64, catch_up: &CatchUp) {
    let (outage, missed_bytes) = (catch_up.outage, catch_up.missed_bytes());
    let overhead_bytes = catch_up.objects * CROSSED_BYTES_PER_OBJECT_MAX;
    let Some(took_us) = catch_up.took_us else {
        return monitor.violated(now_us, Promise::CatchUpFillsLink, catch_up.to_string());
    };

    let is_over = catch_up.crossed_bytes > crossed_bytes_max(catch_up.objects, missed_bytes);
    monitor.report(
        now_us,
        Promise::MissedBytesCrossOnce,
        is_over.then(|| catch_up.to_string()),
    );

    let bytes_per_s = outage.link().bytes_per_s * share_min(catch_up) / 100;
    let is_slow = took_us > STARTING_US_MAX + (missed_bytes + overhead_bytes) * 1_000_000 / bytes_per_s;
    monitor.report(now_us, Promise::CatchUpFillsLink, is_slow.then(|| catch_up.to_string()));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trace::{Trace, TraceDetail};
    use crate::traffic::catch_up::{Outage, Sites};

    fn broken(crossed_bytes: u64, took_us: Option<u64>) -> Vec<Promise> {
        let outage = Outage {
            sites: Sites::ThreeDisksEach,
            object_bytes: 100_000,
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
}
