//! Every state of small models: the rules keep their promises, and each planted fault breaks one.

mod absence;
mod damage;
mod gc_barrier;
mod joint;
mod leases;
mod lives;
mod locks;
mod rounds;
mod search;
mod witness;

use holdfast_models::search::{Model, search as check};

/// More than any scope of these tests has.
const STATES_MAX: usize = 2_000_000;

/// Every state was visited, no promise is broken, and only the situations in `unmet` were not met.
#[track_caller]
fn assert_kept<M: Model>(model: &M, unmet: &[&str]) {
    let result = check(model, STATES_MAX);
    assert!(result.counter_example.is_none(), "{:#?}", result.counter_example);
    assert!(result.complete, "more than {STATES_MAX} states");
    assert_eq!(result.unmet, unmet);
    println!("{} states, {} steps deep", result.states, result.depth);
}

/// The shortest way to break this promise has so many steps.
#[track_caller]
fn assert_broken<M: Model>(model: &M, promise: &str, steps: usize) {
    let result = check(model, STATES_MAX);
    let counter_example = result.counter_example.expect("a counter-example");
    let (_, trace) = counter_example.trace.split_last().expect("a state at the end");
    println!("{trace:#?}");
    assert_eq!((counter_example.promise, trace.len()), (promise, steps));
}
