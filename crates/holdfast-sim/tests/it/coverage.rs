//! All features work together in one seed. `cargo xtask sim` checks over all its seeds that every situation is met.

use holdfast_sim::factors::Feature::{
    DeletedBuckets, Erasure, Hosts, Locks, Members, Plain, Rounds, Uploads, Versions,
};
use holdfast_sim::factors::{Feature, Forced};
use holdfast_sim::pairs::PairTable;
use holdfast_sim::run::run;
use holdfast_sim::seed::RunOptions;

const SEEDS_MAX: u64 = 50;

#[test]
fn seeds_with_all_features_hold_replay_and_meet_every_pair_of_them() {
    let features = [
        Plain,
        Rounds,
        Versions,
        Locks,
        Uploads,
        DeletedBuckets,
        Erasure,
        Hosts,
        Members,
    ];
    let options = RunOptions {
        forced: features.into_iter().fold(Forced::default(), Forced::with),
        ..RunOptions::default()
    };
    let (names, mut pairs) = (features.map(Feature::name), PairTable::default());
    for seed in 0..SEEDS_MAX {
        let report = run(seed, options);
        assert_eq!(
            report.violations,
            [],
            "replay: cargo xtask sim --with {:?} --seed {seed} --trace",
            options.forced.on
        );
        report.coverage.note_pairs(&mut pairs);
        if pairs.missing(&names, &[]).is_empty() {
            return assert_eq!(run(seed, options).hash, report.hash);
        }
    }
    panic!("never in {SEEDS_MAX} seeds: {:?}", pairs.missing(&names, &[]));
}
