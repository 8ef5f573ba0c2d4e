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

/// Seeds with plain clients in `ci`. The simulator demands of so many that they meet every situation.
const SMOKE_SEEDS: u64 = 500;
/// Seeds with clients that race by conditional writes in `ci`.
const SMOKE_SEEDS_OF_ROUNDS: u64 = 200;

/// Runs in which the members change take longer, so they get one seed in so many.
const MEMBERS_DIVISOR: u64 = 8;
/// The same for runs with versions.
const VERSIONS_DIVISOR: u64 = 2;
/// The same for runs with erasure coding.
const ERASURE_DIVISOR: u64 = 2;

pub fn run(arguments: &[String]) -> Outcome {
    process::run(simulator()?.args(arguments))
}

pub fn smoke() -> Outcome {
    seeds(SMOKE_SEEDS, SMOKE_SEEDS_OF_ROUNDS, 0)
}

/// Runs so many seeds, from one on: with plain clients, and with clients that race. Fewer follow
/// with versions, with codes, and in which the members change.
pub fn seeds(plain: u64, racing: u64, from: u64) -> Outcome {
    let fewer = racing / MEMBERS_DIVISOR;
    for (kind, count) in [
        ("", plain),
        ("--rounds", racing),
        ("--members", fewer),
        ("--members --rounds", fewer),
        ("--versions", racing / VERSIONS_DIVISOR),
        ("--members --versions", fewer),
        ("--erasure", racing / ERASURE_DIVISOR),
    ] {
        let mut simulator = simulator()?;
        simulator
            .args(kind.split_whitespace())
            .args(["--seeds", &count.to_string(), "--from", &from.to_string()]);
        judge(
            &process::run_for_last_line(&mut process::in_spare_time(&simulator))?,
            count,
        )?;
    }
    Ok(())
}

pub fn planted() -> Outcome {
    process::run(&mut process::in_spare_time(simulator()?.arg("--planted")))
}

fn simulator() -> Outcome<Command> {
    Ok(command(build::program("holdfast-sim", CHECKED)?))
}

/// The last line is `seeds=N simulated_hours=H times_real=X violations=V`.
fn judge(last_line: &str, seeds_wanted: u64) -> Outcome {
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
