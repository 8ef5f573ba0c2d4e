//! Two runs of a seed give the same trace, down to the last byte of its readable lines. Another
//! seed gives another trace.

use std::ops::ControlFlow;

use holdfast_sim::many_seeds::run_seeds;
use holdfast_sim::run::run;
use holdfast_sim::seed::RunOptions;
use holdfast_sim::trace::TraceDetail;

fn hash(seed: u64, detail: TraceDetail) -> u64 {
    let options = RunOptions {
        detail,
        ..RunOptions::default()
    };
    run(seed, options).hash
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in [3, 11, 42] {
        assert_eq!(
            hash(seed, TraceDetail::HashLines),
            hash(seed, TraceDetail::HashLines),
            "seed {seed} differs from itself"
        );
    }
}

#[test]
fn another_seed_gives_another_trace() {
    assert_ne!(hash(1, TraceDetail::Hash), hash(2, TraceDetail::Hash));
}

/// Writing the trace must not change the run.
#[test]
fn a_seed_does_the_same_whether_it_is_traced_or_not() {
    let options = |detail| RunOptions {
        detail,
        ..RunOptions::default()
    };
    let (quiet, traced) = (
        run(5, options(TraceDetail::Hash)),
        run(5, options(TraceDetail::HashLines)),
    );
    assert_eq!((quiet.events, quiet.simulated_us), (traced.events, traced.simulated_us));
    assert_eq!(quiet.coverage, traced.coverage);
}

#[test]
fn no_seed_begins_after_a_break() {
    let report = run_seeds(7, 3, 1, RunOptions::default(), &|_| ControlFlow::Break(()));
    assert_eq!(Vec::from_iter(report.hashes.into_keys()), [7]);
}

#[test]
fn the_hash_of_many_seeds_depends_on_the_seeds_and_not_on_the_threads() {
    let on_threads = |jobs| run_seeds(0, 2, jobs, RunOptions::default(), &|_| ControlFlow::Continue(()));
    let mut report = on_threads(1);
    let hash = report.hash();
    assert_eq!(hash, on_threads(2).hash());
    report.hashes.entry(1).and_modify(|of_seed| *of_seed ^= 1);
    assert_ne!(hash, report.hash());
}
