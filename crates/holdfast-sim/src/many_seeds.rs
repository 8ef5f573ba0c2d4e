//! Runs many seeds on several threads, to find violations or to see that a planted fault is
//! noticed.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use holdfast_core::types::planted::Planted;
use parking_lot::Mutex;

use crate::coverage::Coverage;
use crate::pairs::PairTable;
use crate::promise::Promise;
use crate::recorded_seeds::{forced_for, recorded_seed};
use crate::run::run;
use crate::seed::{RunOptions, SeedReport};
use crate::trace::{Trace, TraceDetail};

/// Violating seeds whose reports are kept.
const FAILURES_KEPT: usize = 20;

/// The results of many seeds.
#[derive(Debug, Default)]
pub struct SoakReport {
    pub seeds: u64,
    pub simulated_us: u64,
    pub events: u64,
    /// CPU time of all threads.
    pub busy: Duration,
    /// Seeds that broke a promise.
    pub violations: u64,
    /// The lowest violating seeds.
    pub failures: Vec<SeedReport>,
    pub coverage: Coverage,
    pub pairs: PairTable,
    /// The trace hash of each seed.
    pub hashes: BTreeMap<u64, u64>,
}

impl SoakReport {
    /// How many times faster than real time one core simulates.
    #[must_use]
    pub fn times_real(&self) -> f64 {
        self.simulated_us as f64 / self.busy.as_micros().max(1) as f64
    }

    /// One hash over the traces of all seeds, in the order of the seeds, so that the number of
    /// threads does not matter.
    #[must_use]
    pub fn hash(&self) -> u64 {
        let mut all = Trace::new(TraceDetail::Hash);
        for (seed, hash) in &self.hashes {
            all.mix([*seed, *hash, 0, 0]);
        }
        all.hash()
    }

    fn add(&mut self, report: SeedReport, busy: Duration) {
        self.hashes.insert(report.seed, report.hash);
        self.seeds += 1;
        self.simulated_us += report.simulated_us;
        self.events += report.events;
        self.busy += busy;
        report.coverage.note_pairs(&mut self.pairs);
        self.coverage.merge(&report.coverage);
        if !report.violations.is_empty() {
            self.violations += 1;
            self.failures.push(report);
            self.failures.sort_by_key(|report| report.seed);
            self.failures.truncate(FAILURES_KEPT);
        }
    }
}

/// Runs the seeds `from .. from + count`, and calls `each` with every report. Once that breaks, no further seed begins.
pub fn run_seeds(
    from: u64,
    count: u64,
    jobs: usize,
    options: RunOptions,
    each: &(dyn Fn(&SeedReport) -> ControlFlow<()> + Sync),
) -> SoakReport {
    let next = AtomicU64::new(from);
    let soak = Mutex::new(SoakReport::default());
    std::thread::scope(|scope| {
        for _ in 0..jobs.max(1) {
            spawn_worker(scope, || {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= from + count {
                        break;
                    }
                    let begun = Stopwatch::start();
                    let report = run(seed, options);
                    let busy = begun.stop();
                    if each(&report).is_break() {
                        next.fetch_max(from + count, Ordering::Relaxed);
                    }
                    soak.lock().add(report, busy);
                }
            });
        }
    });
    soak.into_inner()
}

/// Measures the CPU time of the thread if the system tells it (Linux), and the elapsed time
/// otherwise. On a busy machine, only CPU time says how fast a core simulates.
struct Stopwatch {
    on_core: Option<Duration>,
    begun: Instant,
}

impl Stopwatch {
    fn start() -> Self {
        Self {
            on_core: Self::on_core(),
            begun: Instant::now(),
        }
    }

    fn stop(&self) -> Duration {
        match (self.on_core, Self::on_core()) {
            (Some(begun), Some(ended)) => ended.saturating_sub(begun),
            _ => self.begun.elapsed(),
        }
    }

    fn on_core() -> Option<Duration> {
        let text = std::fs::read_to_string("/proc/thread-self/schedstat").ok()?;
        let nanos = text.split_whitespace().next()?.parse().ok()?;
        Some(Duration::from_nanos(nanos))
    }
}

/// When a planted fault was noticed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Detection {
    pub seed: u64,
    /// Seeds that were needed.
    pub after: u64,
    pub promise: Promise,
}

/// When any checker noticed a planted fault, and when one did that only sees what clients see.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Detections {
    pub by_any: Option<Detection>,
    pub by_clients: Option<Detection>,
}

fn find_fault(planted: Planted, from: u64, count: u64, both: bool) -> Detections {
    let mut caught = Detections::default();
    let options = RunOptions {
        planted: Some(planted),
        forced: forced_for(planted),
        stop_at_violation: !both,
        ..RunOptions::default()
    };
    for seed in from..from + count {
        let report = run(seed, options);
        if report.violations.is_empty() {
            continue;
        }
        // A promise that is also broken without the fault says nothing about it.
        let innocent = run(
            seed,
            RunOptions {
                planted: None,
                stop_at_violation: false,
                ..options
            },
        );
        let anyway = |promise| innocent.violations.iter().any(|violation| violation.promise == promise);
        for violation in report.violations.iter().filter(|violation| !anyway(violation.promise)) {
            let catch = Detection {
                seed,
                after: seed - from + 1,
                promise: violation.promise,
            };
            caught.by_any.get_or_insert(catch);
            if violation.promise.is_visible() {
                caught.by_clients.get_or_insert(catch);
            }
        }
        if caught.by_clients.is_some() || !both && caught.by_any.is_some() {
            break;
        }
    }
    caught
}

/// The search for a seed that catches a planted fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FaultHunt {
    pub fault: Planted,
    /// A seed that has caught the fault before. If it still does, no other seed runs.
    pub recorded: Option<u64>,
    /// The seed at which the search begins otherwise.
    pub from: u64,
}

impl FaultHunt {
    /// A hunt that tries the recorded seed, and then the seeds from 0 on.
    #[must_use]
    pub fn recorded_first(fault: Planted) -> Self {
        Self {
            fault,
            recorded: recorded_seed(fault),
            from: 0,
        }
    }

    /// A hunt that tries one seed after the other.
    #[must_use]
    pub const fn starting_at(fault: Planted, from: u64) -> Self {
        Self {
            fault,
            recorded: None,
            from,
        }
    }

    /// Runs the recorded seed and up to `count` others until a checker notices the fault. With
    /// `both`, continues until a checker notices it that only sees what clients see.
    #[must_use]
    pub fn run(self, count: u64, both: bool) -> Detections {
        self.recorded
            .map(|seed| find_fault(self.fault, seed, 1, both))
            .filter(|caught| caught.by_any.is_some())
            .unwrap_or_else(|| find_fault(self.fault, self.from, count, both))
    }
}

/// Looks for several faults on several threads. Calls `each` with the results in the given order,
/// as soon as possible.
pub fn find_faults(
    hunts: &[FaultHunt],
    count: u64,
    jobs: usize,
    both: bool,
    each: &mut dyn FnMut(FaultHunt, Detections),
) {
    let next = AtomicUsize::new(0);
    let (sender, receiver) = mpsc::channel();
    std::thread::scope(|scope| {
        for _ in 0..jobs.max(1) {
            let (next, sender) = (&next, sender.clone());
            spawn_worker(scope, move || {
                loop {
                    let at = next.fetch_add(1, Ordering::Relaxed);
                    let Some(one) = hunts.get(at) else { return };
                    let caught = one.run(count, both);
                    if sender.send((at, caught)).is_err() {
                        return;
                    }
                }
            });
        }
        drop(sender);
        let mut early = BTreeMap::new();
        let mut told = 0;
        for (at, caught) in receiver {
            early.insert(at, caught);
            while let Some(caught) = early.remove(&told) {
                each(hunts[told], caught);
                told += 1;
            }
        }
    });
}

/// The world completes cached loads by recursion, and a node that resumes after a pause may chain hundreds of them.
const STACK_BYTES: usize = 64 << 20;

fn spawn_worker<'scope>(scope: &'scope std::thread::Scope<'scope, '_>, work: impl FnOnce() + Send + 'scope) {
    let builder = std::thread::Builder::new().stack_size(STACK_BYTES);
    builder.spawn_scoped(scope, work).expect("a thread can be started");
}
