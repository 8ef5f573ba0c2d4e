//! Every situation that a checker needs is met. Long runs check the same over all their seeds; this
//! is the quick check.

use holdfast_sim::coverage::Situation;
use holdfast_sim::run::{FAULTS_MIN, OPERATIONS_MIN, SIMULATED_US_MIN, run};
use holdfast_sim::seed::RunOptions;

/// These seeds together meet every situation. If their runs change, the test goes on with other
/// seeds and takes longer.
const FIRST: [u64; 7] = [2, 3, 7, 10, 13, 35, 149];
const SEEDS_MAX: u64 = 500;

#[test]
fn some_seeds_hold_and_meet_every_situation() {
    let mut unmet = Situation::ALL.to_vec();
    for seed in FIRST.into_iter().chain(0..SEEDS_MAX) {
        let report = run(seed, RunOptions::default());
        assert_eq!(report.violations, [], "replay: cargo xtask sim --seed {seed} --trace");
        assert!(report.simulated_us >= SIMULATED_US_MIN);
        assert!(report.coverage.count(Situation::Operations) >= OPERATIONS_MIN);
        assert!(report.coverage.count(Situation::Faults) >= FAULTS_MIN);
        unmet.retain(|what| report.coverage.count(*what) == 0);
        if unmet.is_empty() {
            return;
        }
    }
    panic!("never in {SEEDS_MAX} seeds: {unmet:?}");
}

#[test]
fn some_seeds_with_versions_hold_and_replay() {
    for (seed, members) in [(0, false), (1, false), (2, true)] {
        let options = RunOptions {
            versions: true,
            members,
            ..RunOptions::default()
        };
        let report = run(seed, options);
        assert_eq!(report.violations, [], "seed {seed}");
        assert!(report.coverage.count(Situation::VersionsListed) > 0);
        assert_eq!(run(seed, options).hash, report.hash);
    }
}
