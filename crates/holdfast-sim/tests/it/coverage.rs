//! Every situation that a checker needs is met. Long runs check the same over all their seeds; this
//! is the quick check.

use holdfast_sim::coverage::{Coverage, Situation};
use holdfast_sim::run::{FAULTS_MIN, OPERATIONS_MIN, SIMULATED_US_MIN};

use crate::must_hold;

const SEEDS: u64 = 48;
/// Seeds that meet a rare situation: a double effect, and the limit on siblings.
const RARE: [u64; 2] = [85, 149];

#[test]
fn some_seeds_hold_and_reach_everything_that_is_common() {
    let mut coverage = Coverage::default();
    for seed in (0..SEEDS).chain(RARE) {
        let report = must_hold(seed);
        assert!(report.simulated_us >= SIMULATED_US_MIN);
        assert!(report.coverage.count(Situation::Operations) >= OPERATIONS_MIN);
        assert!(report.coverage.count(Situation::Faults) >= FAULTS_MIN);
        coverage.merge(&report.coverage);
    }
    let unreached: Vec<Situation> = Situation::ALL
        .into_iter()
        .filter(|what| coverage.count(*what) == 0)
        .collect();
    assert!(
        unreached.is_empty(),
        "never in {SEEDS} seeds and {RARE:?}: {unreached:?}"
    );
}
