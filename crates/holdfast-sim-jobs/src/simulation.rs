//! One run: its seed, its trace, and the discrete-event scheduler that interleaves the workload and all sites.
//!
//! **Invariant**: a process has one run, on one thread. Statics of the product and its libraries would otherwise carry
//! state from one seed to the next.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use holdfast_core::types::planted::Planted;
use holdfast_sim::rng::{Rng, Stream};
use holdfast_sim::trace::{Trace, TraceDetail};
use holdfast_sim::truth::EPOCH_MS;
use parking_lot::Mutex;

use crate::report::RunReport;
use crate::system;
use crate::tasks::Tasks;

/// A workload that exceeds this simulated time is reported as hanging.
const RUN_US_MAX: u64 = 3_600_000_000;

#[derive(Clone, Copy, Default, Debug)]
pub struct SimulationOptions {
    pub seed: u64,
    pub planted: Option<Planted>,
    /// Whether to print what clients do, and what the product logs.
    pub traces: bool,
    /// Whether to print every fault and message within the sites, too.
    pub traces_cores: bool,
}

/// A producer of timed events, such as a site, which the scheduler interleaves with the workload.
pub trait EventSource: Send {
    /// When the next step is due. It may be in the past.
    fn due_us(&self) -> u64;
    fn step(&mut self);
}

/// A shared handle to the run.
#[derive(Clone)]
pub struct Simulation {
    pub options: SimulationOptions,
    state: Arc<Mutex<RunState>>,
}

struct RunState {
    trace: Trace,
    cases: BTreeMap<String, u64>,
    streams: u64,
    /// The deadlines of pending `sleep_ms` calls, so that the scheduler can wake the workload on time.
    wakes_us: BTreeSet<u64>,
    new_sources: Vec<Box<dyn EventSource>>,
}

impl Simulation {
    /// Runs a workload to its end or to the first violation, prints the report, and ends the process.
    pub fn run(options: SimulationOptions, workload: fn(Self) -> BoxFuture<'static, ()>) -> ! {
        system::seed_randomness(options.seed);
        let detail = if options.traces {
            TraceDetail::Print
        } else {
            TraceDetail::HashLines
        };
        let state = Arc::new(Mutex::new(RunState {
            trace: Trace::new(detail),
            cases: BTreeMap::new(),
            streams: 0,
            wakes_us: BTreeSet::new(),
            new_sources: Vec::new(),
        }));
        let sim = Self { options, state };
        sim.report_panics();
        let (mut clients, mut sources) = (Tasks::new(), Vec::<Box<dyn EventSource>>::new());
        let work = clients.handle().spawn(workload(sim.clone()));
        let mut wake_us = u64::MAX;
        while !work.is_finished() {
            let (mut due_us, mut next) = (clients.due_us().min(wake_us), None);
            for source in &mut sources {
                let source_due_us = source.due_us();
                if source_due_us < due_us {
                    (due_us, next) = (source_due_us, Some(source));
                }
            }
            system::advance_to(due_us);
            if let Some(source) = next {
                source.step();
                continue;
            }
            let now_us = sim.now_us();
            if now_us > RUN_US_MAX {
                sim.violation("Responsive", "the workload did not finish within a simulated hour");
            }
            clients.run(EPOCH_MS + now_us / 1_000);
            let mut state = sim.state.lock();
            sources.append(&mut state.new_sources);
            while state.wakes_us.first().is_some_and(|at_us| *at_us <= now_us) {
                state.wakes_us.pop_first();
            }
            wake_us = state.wakes_us.first().copied().unwrap_or(u64::MAX);
        }
        sim.end(None)
    }

    /// Turns any panic into a violation. Otherwise Tokio would catch it, and the job runner would silently retry.
    fn report_panics(&self) {
        let (sim, print) = (self.clone(), std::panic::take_hook());
        std::panic::set_hook(Box::new(move |panic| {
            print(panic);
            // Printing holds the lock, so reporting a panic of the output itself would deadlock.
            if sim.state.is_locked() {
                std::process::exit(1);
            }
            sim.violation("NoPanic", panic);
        }));
    }

    fn end(&self, violation: Option<String>) -> ! {
        let state = self.state.lock();
        let report = RunReport {
            violation,
            simulated_ms: self.now_us() / 1_000,
            // Including a random number detects a replay in which the product consumed randomness differently.
            hash: state.trace.hash() ^ holdfast_node::random::random_u64(),
            cases: state.cases.clone(),
        };
        println!("{report}");
        std::process::exit(report.violation.is_some().into())
    }

    pub fn add_source(&self, source: impl EventSource + 'static) {
        self.state.lock().new_sources.push(Box::new(source));
    }

    /// A new random stream, which is independent of all others.
    pub fn rng(&self) -> Rng {
        let mut state = self.state.lock();
        state.streams += 1;
        Rng::numbered(self.options.seed, Stream::Workload, state.streams)
    }

    /// The simulated time since the start of the run, unaffected by any node's clock skew.
    pub fn now_us(&self) -> u64 {
        system::now_us()
    }

    pub async fn sleep_ms(&self, ms: u64) {
        // Tokio rounds a deadline up to a whole millisecond.
        let ends_us = (self.now_us() + ms * 1_000).next_multiple_of(1_000);
        self.state.lock().wakes_us.insert(ends_us);
        tokio::time::sleep(Duration::from_millis(ms)).await;
    }

    /// Polls the condition twice a second. Returns whether it became true before the timeout.
    pub async fn wait_until<F: Future<Output = bool>>(&self, within_ms: u64, mut holds: impl FnMut() -> F) -> bool {
        let deadline_us = self.now_us() + within_ms * 1_000;
        while !holds().await {
            if self.now_us() >= deadline_us {
                return false;
            }
            self.sleep_ms(500).await;
        }
        true
    }

    pub fn trace(&self, line: impl Display) {
        let line = line.to_string();
        self.state.lock().trace.line(self.now_us(), || line);
    }

    /// Adds the hash of a site's own trace to that of the run.
    pub fn mix(&self, hash: u64) {
        self.state.lock().trace.mix([self.now_us(), hash, 0, 0]);
    }

    /// Reports a broken promise, and ends the run.
    pub fn violation(&self, promise: &str, what: impl Display) {
        self.end(Some(format!("{promise} at {} ms: {what}", self.now_us() / 1_000)));
    }

    /// Increments the coverage counter of a case, or of an exemption that an oracle has used.
    pub fn cover(&self, case: &'static str) {
        *self.state.lock().cases.entry(case.to_owned()).or_default() += 1;
    }
}
