//! Runs the simulator: `cargo xtask sim` passes its arguments on; CI runs it from a fixed start.
//!
//! The simulator's own exit code and its last line must agree that nothing was violated: a
//! simulator that ends early with a success is the failure that nobody would notice.
//!
//! `ci` runs it at the lowest priority beside tests that wait for real clocks: simulated clocks do
//! not care how long it takes.

use crate::build::{self, CHECKED};
use crate::process::{self, command};
use crate::step::{Outcome, StepFailure};
use std::process::Command;

/// Seeds in `ci`. Only of 300 or more does the simulator demand that they meet every situation, so `soak` checks that.
const SMOKE_SEEDS: u64 = 60;

pub fn run(arguments: &[String]) -> Outcome {
    let mut arguments = arguments.to_vec();
    let profile = build::take_profile(&mut arguments)?;
    process::run(simulator(&profile)?.args(arguments))
}

pub fn smoke() -> Outcome {
    seeds(SMOKE_SEEDS, 0, &[])
}

/// Runs so many seeds, which must meet every situation and every possible pair of features and faults.
pub fn soak(count: u64, from: u64) -> Outcome {
    seeds(count, from, &["--every-pair"])
}

fn seeds(count: u64, from: u64, flags: &[&str]) -> Outcome {
    let mut simulator = simulator(CHECKED)?;
    simulator
        .args(["--seeds", &count.to_string(), "--from", &from.to_string()])
        .args(flags);
    judge(
        &process::run_for_last_line(&mut process::in_spare_time(&simulator))?,
        count,
    )
}

pub fn planted() -> Outcome {
    process::run(&mut process::in_spare_time(simulator(CHECKED)?.arg("--planted")))
}

fn simulator(profile: &str) -> Outcome<Command> {
    Ok(command(build::program("holdfast-sim", profile)?))
}

/// The last line is `seeds=N simulated_hours=H times_real=X violations=V`.
pub fn judge(last_line: &str, seeds_wanted: u64) -> Outcome {
    let value = |name: &str| {
        let pair = last_line
            .split_whitespace()
            .find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
        pair.and_then(|number| number.parse::<f64>().ok())
    };
    let (Some(seeds), Some(violations)) = (value("seeds"), value("violations")) else {
        return Err(StepFailure::new(
            format!("the simulator's last line tells no result: `{last_line}`"),
            "",
        ));
    };
    if seeds < seeds_wanted as f64 {
        return Err(StepFailure::new(
            format!("the simulator ran {seeds} seeds of {seeds_wanted}"),
            "",
        ));
    }
    if violations > 0.0 {
        return Err(StepFailure::new(
            format!("the simulator found {violations} violations"),
            "replay one by the command that is printed above",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_line_decides() {
        assert!(judge("seeds=1000 simulated_hours=16.7 times_real=2000 violations=0", 1000).is_ok());
        for bad in [
            "seeds=1000 simulated_hours=16.7 times_real=2000 violations=2",
            "seeds=999 simulated_hours=16.7 times_real=2000 violations=0",
            "thread main panicked",
            "",
        ] {
            assert!(judge(bad, 1000).is_err(), "{bad}");
        }
    }
}
