//! The wall clock and the monotonic clock of a simulated node, as functions of true time. The wall
//! clock is off, drifts and jumps. The monotonic clock starts with the process and drifts at the
//! same rate.

use holdfast_core::types::time::Now;

use crate::truth::EPOCH_MS;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct NodeClock {
    /// Lead of the wall clock at true time 0.
    pub offset_ms: i64,
    /// Drift of both clocks, in parts per million.
    pub drift_ppm: i64,
    /// True time at which the process started.
    pub started_us: u64,
    /// True time at which the wall clock last jumped.
    pub jumped_us: Option<u64>,
}

impl NodeClock {
    fn drifted(self, span_us: u64) -> u64 {
        // 64 bits are enough for 500 years of any drift. Every event reads a clock, and wider
        // divisions are slow.
        let drift_us = span_us as i64 * self.drift_ppm / 1_000_000;
        span_us.saturating_add_signed(drift_us)
    }

    pub const fn jump(&mut self, true_us: u64, offset_ms: i64) {
        (self.jumped_us, self.offset_ms) = (Some(true_us), offset_ms);
    }

    /// What the clocks show at a true time.
    #[must_use]
    pub fn read(self, true_us: u64) -> Now {
        let run_ms = (self.drifted(true_us) / 1_000) as i64;
        Now {
            wall_ms: EPOCH_MS.saturating_add_signed(self.offset_ms + run_ms),
            mono_us: self.drifted(true_us.saturating_sub(self.started_us)),
        }
    }

    /// The first true time at which the monotonic clock shows `mono_us`.
    #[must_use]
    pub fn true_us_of(self, mono_us: u64) -> u64 {
        let rate = 1_000_000_u64.saturating_add_signed(self.drift_ppm).max(1);
        let (whole, rest) = (mono_us / rate, mono_us % rate);
        let span = whole
            .saturating_mul(1_000_000)
            .saturating_add((rest * 1_000_000).div_ceil(rate));
        let mut at = self.started_us.saturating_add(span);
        while self.read(at).mono_us < mono_us {
            at += 1;
        }
        at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timer_fires_when_its_time_is_reached_whatever_the_drift() {
        for drift_ppm in [-300, 0, 7, 500] {
            let clock = NodeClock {
                offset_ms: -40,
                drift_ppm,
                started_us: 1_234_567,
                jumped_us: None,
            };
            for mono_us in [0, 1, 999, 1_000_001, 61_000_003] {
                let at = clock.true_us_of(mono_us);
                assert!(clock.read(at).mono_us >= mono_us);
                assert!(at == clock.started_us || clock.read(at - 2).mono_us < mono_us.max(1));
            }
        }
    }
}
