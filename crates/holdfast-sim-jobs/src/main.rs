//! Runs the real operations and jobs of `holdfast-objects` on the simulated cores of `holdfast-sim`.
//!
//! A run depends only on its workload and its seed. `docs/internals/simulator-jobs.md` says what is checked.
//!
//! Each node has its own Tokio runtime, or a detached task would outlive its node. Each seed has its own process,
//! because statics would carry state from one seed to the next.
//!
//! **Weak**: timers fire up to 100 ms late. Bodies have at most 64 KiB, because larger ones are hashed on another
//! thread.

// Layer: time, randomness and the order of events.
mod report;
mod simulation;
mod system;
mod tasks;

// Layer: simulated clusters, and the requests that clients make of them.
mod foreign_store;
mod objects;
mod site;
mod wan;

// Layer: the workloads, each with its oracle.
mod expiry;
mod hard_disk_figure;
mod import;
mod moves;
mod reads;
mod replication;

// Layer: running seeds.
mod many_seeds;
mod workloads;

use std::process::ExitCode;

use rustix::process::{Resource, Rlimit, setrlimit};
use tracing_subscriber::filter::LevelFilter;

use simulation::{Simulation, SimulationOptions};
use workloads::{FIGURES, JobWorkload, WORKLOADS};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const USAGE: &str = "usage: holdfast-sim-jobs [--workload NAME] [--plant FAULT] MODE
  --seeds N [--from S] [--fail-fast]    run N seeds of each workload, or stop at the first violation
  --seed S [--trace | --trace-cores]    replay one seed of one workload
  --planted                             check that the oracles catch every planted fault";

/// The CPU limit of one run. It ends a busy loop, in which no simulated time passes and so no timeout fires.
const RUN_CPU_S_MAX: u64 = 60;

enum Mode {
    One,
    Many(u64),
    Planted,
}

fn main() -> ExitCode {
    // Rust ignores SIGPIPE, so `--trace | head` would otherwise end in a panic.
    // SAFETY: restoring the default action installs no handler.
    unsafe { libc::signal(libc::SIGPIPE, libc::SIG_DFL) };
    match run(std::env::args().skip(1)) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            let names: Vec<&str> = WORKLOADS.iter().chain(FIGURES).map(|workload| workload.name).collect();
            eprintln!("{error}\n{USAGE}\nworkloads: {}", names.join(", "));
            ExitCode::from(2)
        }
    }
}

fn run(mut arguments: impl Iterator<Item = String>) -> Result<bool, String> {
    if !cfg!(target_os = "linux") {
        return Err("this program needs Linux, where it can override libc's clock".to_owned());
    }
    let (mut options, mut mode, mut plant) = (SimulationOptions::default(), None, None);
    let mut fails_fast = false;
    let mut workloads: Vec<&JobWorkload> = WORKLOADS.iter().collect();
    while let Some(flag) = arguments.next() {
        let mut value = || arguments.next().ok_or(format!("{flag} needs a value"));
        let number = |text: String| text.parse::<u64>().map_err(|_| format!("{flag} needs a number"));
        match flag.as_str() {
            "--seed" => (options.seed, mode) = (number(value()?)?, Some(Mode::One)),
            "--seeds" => mode = Some(Mode::Many(number(value()?)?)),
            "--from" => options.seed = number(value()?)?,
            "--fail-fast" => fails_fast = true,
            "--planted" => mode = Some(Mode::Planted),
            "--plant" => plant = Some(value()?),
            "--trace" => options.traces = true,
            "--trace-cores" => (options.traces, options.traces_cores) = (true, true),
            "--workload" => {
                let name = value()?;
                workloads = WORKLOADS
                    .iter()
                    .chain(FIGURES)
                    .filter(|workload| workload.name == name)
                    .collect();
            }
            _ => return Err(format!("unknown option {flag}")),
        }
    }
    if let Some(name) = plant {
        let mut faults = WORKLOADS.iter().chain(FIGURES).flat_map(|workload| workload.planted);
        let found = faults.find(|(fault, _)| format!("{fault:?}") == name);
        options.planted = Some(found.ok_or(format!("no workload lists the fault {name}"))?.0);
    }
    match (
        mode.ok_or("one of --seeds, --seed and --planted is required")?,
        workloads.as_slice(),
    ) {
        (_, []) => Err("unknown workload".to_owned()),
        (Mode::One, [workload]) => run_one(options, workload),
        (Mode::One, _) => Err("--seed needs --workload".to_owned()),
        (Mode::Many(count), _) => {
            let seeds = options.seed..options.seed.saturating_add(count);
            Ok(many_seeds::run_all(&workloads, seeds, options.planted, fails_fast))
        }
        (Mode::Planted, _) => Ok(many_seeds::find_planted(&workloads)),
    }
}

fn run_one(options: SimulationOptions, workload: &JobWorkload) -> ! {
    let limit = Rlimit {
        current: Some(RUN_CPU_S_MAX),
        maximum: Some(RUN_CPU_S_MAX),
    };
    // This fails only where a lower limit is set already.
    let _ = setrlimit(Resource::Cpu, limit);
    // The logger is created even without `--trace`, because creating it may consume random numbers.
    let level = if options.traces {
        LevelFilter::DEBUG
    } else {
        LevelFilter::OFF
    };
    let log = tracing_subscriber::fmt().with_max_level(level).with_ansi(false);
    log.with_timer(tracing_subscriber::fmt::time::uptime()).init();
    Simulation::run(options, workload.run)
}
