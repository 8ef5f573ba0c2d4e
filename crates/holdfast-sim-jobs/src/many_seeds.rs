//! Runs many seeds, each in its own process, and sums up their reports.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc;

use holdfast_core::types::planted::Planted;

use crate::report::RunReport;
use crate::site::SITE_CASES;
use crate::workloads::JobWorkload;

/// Every n-th seed runs twice, to check that runs are deterministic.
const REPLAY_EVERY: u64 = 50;
/// A run of at least this many seeds fails unless it covers every case of its workload.
const COVERING_SEEDS: u64 = 500;
/// The search for a seed that catches a planted fault gives up after this many seeds.
const SEARCHED_SEEDS: u64 = 1_000;

fn arguments(workload: &JobWorkload, seed: u64, planted: Option<Planted>) -> String {
    let plant = planted.map(|fault| format!(" --plant {fault:?}")).unwrap_or_default();
    format!("--workload {} --seed {seed}{plant}", workload.name)
}

fn run(workload: &JobWorkload, seed: u64, planted: Option<Planted>) -> RunReport {
    // This path stays valid when the compiler replaces the program.
    let output = Command::new("/proc/self/exe")
        .args(arguments(workload, seed, planted).split(' '))
        .output()
        .expect("the program can start itself");
    RunReport::parse(&String::from_utf8_lossy(&output.stdout)).unwrap_or_else(|| RunReport {
        violation: Some(format!(
            "NoPanic: {} {}",
            output.status,
            String::from_utf8_lossy(&output.stderr)
        )),
        ..RunReport::default()
    })
}

/// Runs one seed on each core at a time, and passes the reports to `each` in the order in which they finish.
/// Once `each` breaks, no further seed begins.
fn run_in_parallel(
    workload: &JobWorkload,
    seeds: &Range<u64>,
    planted: Option<Planted>,
    mut each: impl FnMut(u64, RunReport) -> ControlFlow<()>,
) {
    let next = &AtomicU64::new(seeds.start);
    let (sender, reports) = mpsc::channel();
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for sender in vec![sender; cores] {
            scope.spawn(move || {
                for seed in std::iter::repeat_with(|| next.fetch_add(1, Relaxed)).take_while(|seed| *seed < seeds.end) {
                    let mut report = run(workload, seed, planted);
                    if (seed - seeds.start).is_multiple_of(REPLAY_EVERY) && run(workload, seed, planted) != report {
                        report.violation =
                            Some("Replays: two runs of the same seed produced different traces".to_owned());
                    }
                    sender.send((seed, report)).expect("the receiver outlives the scope");
                }
            });
        }
        for (seed, report) in &reports {
            if each(seed, report).is_break() {
                next.fetch_max(seeds.end, Relaxed);
            }
        }
    });
}

/// Runs these seeds of each workload, or with `fails_fast` only until one breaks a promise. Returns whether all promises held.
pub fn run_all(workloads: &[&JobWorkload], seeds: Range<u64>, planted: Option<Planted>, fails_fast: bool) -> bool {
    let (mut count, mut violations, mut simulated_ms) = (0, 0, 0);
    for workload in workloads {
        count = 0;
        let mut cases: BTreeMap<String, u64> = workload.cases.iter().map(|case| ((*case).to_owned(), 0)).collect();
        cases.extend(SITE_CASES.map(|(_, case)| (case.to_owned(), 0)));
        run_in_parallel(workload, &seeds, planted, |seed, report| {
            if let Some(violation) = report.violation {
                violations += 1;
                println!(
                    "{violation}\n  cargo xtask sim-jobs {} --trace",
                    arguments(workload, seed, planted)
                );
            }
            count += 1;
            simulated_ms += report.simulated_ms;
            for (case, times) in report.cases {
                *cases.entry(case).or_default() += times;
            }
            if fails_fast && violations > 0 {
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        });
        if fails_fast && violations > 0 {
            break;
        }
        for (case, times) in cases {
            let is_missed = times == 0 && count >= COVERING_SEEDS;
            violations += u64::from(is_missed);
            println!(
                "{times:>9} {}: {case}{}",
                workload.name,
                if is_missed { " (NOT COVERED)" } else { "" }
            );
        }
    }
    let hours = simulated_ms as f64 / 3_600_000.0;
    println!("seeds={count} simulated_hours={hours:.1} violations={violations}");
    violations == 0
}

/// Returns whether each planted fault is caught by a seed that passes without the fault.
pub fn find_planted(workloads: &[&JobWorkload]) -> bool {
    let mut are_all_found = true;
    for workload in workloads {
        let mut is_clean = BTreeMap::new();
        for &(fault, recorded) in workload.planted {
            let others = (0..SEARCHED_SEEDS).filter(|seed| *seed != recorded);
            let found = std::iter::once(recorded).chain(others).find_map(|seed| {
                let violation = run(workload, seed, Some(fault)).violation?;
                let is_clean = is_clean
                    .entry(seed)
                    .or_insert_with(|| run(workload, seed, None).violation.is_none());
                is_clean.then_some((seed, violation))
            });
            are_all_found &= found.is_some();
            match found {
                Some((seed, violation)) if seed == recorded => println!("{fault:?}: {violation}"),
                Some((seed, violation)) => {
                    println!(
                        "{fault:?}: {violation}\n  record seed {seed} in {}::PLANTED",
                        workload.name
                    );
                }
                None => println!("{fault:?}: NOT FOUND in {SEARCHED_SEEDS} seeds of {}", workload.name),
            }
        }
    }
    are_all_found
}
