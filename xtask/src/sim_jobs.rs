//! Runs the real jobs on simulated clusters. `cargo xtask sim-jobs` passes its arguments on.

use crate::build::{self, CHECKED};
use crate::process::{self, command};
use crate::step::Outcome;
use crate::{sim, skipped};
use std::process::Command;

/// Seeds of each workload in `ci`. The seeds of the planted faults also run without them.
const SMOKE_SEEDS: u64 = 1;

pub fn run(arguments: &[String]) -> Outcome {
    let mut arguments = arguments.to_vec();
    let profile = build::take_profile(&mut arguments)?;
    process::run(simulator(&profile)?.args(arguments))
}

pub fn smoke() -> Outcome {
    soak(SMOKE_SEEDS, 0)
}

/// Runs so many seeds of each workload, and then every planted fault. A long run also checks the figures.
pub fn soak(count: u64, from: u64) -> Outcome {
    if !cfg!(target_os = "linux") {
        return skipped::note("the jobs in simulation", "they need Linux");
    }
    let mut seeds = simulator(CHECKED)?;
    seeds.args(["--seeds", &count.to_string(), "--from", &from.to_string()]);
    sim::judge(&process::run_for_last_line(&mut process::in_spare_time(&seeds))?, count)?;
    if count > SMOKE_SEEDS {
        process::run(simulator(CHECKED)?.args(["--workload", "hard_disk_figure", "--seed", "0"]))?;
    }
    process::run(&mut process::in_spare_time(simulator(CHECKED)?.arg("--planted")))
}

fn simulator(profile: &str) -> Outcome<Command> {
    Ok(command(build::program("holdfast-sim-jobs", profile)?))
}
