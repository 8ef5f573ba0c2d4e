//! `cargo xtask faults`: five real nodes on five hosts of their own (network namespaces), under
//! load, while links are cut, processes killed and paused, clocks moved, disks filled and bits
//! flipped; then everything acknowledged is looked for.
//!
//! This is the gauntlet's run for availability, `tests/gauntlet/availability.py`. It needs Linux and root. Where
//! hosts cannot be made, the command ends with status 2. `ci` has a short run: `tests/faults/test_faults.py`.

use crate::build::{self, CHECKED};
use crate::process::{self, command, option_value};
use crate::step::{Outcome, StepFailure};
use crate::{setup, skipped};
use std::process::Command;

/// What the Python program ends with when this machine cannot have hosts.
const CANNOT_RUN: u8 = 2;
/// The tests that plant violations into histories, to show that the checkers see them.
const CHECKERS_TESTS: &[&str] = &[
    "tests/gauntlet/test_oracle.py",
    "tests/gauntlet/test_availability.py",
    "tests/faults/test_verify.py",
    "tests/faults/test_race_history.py",
];
/// Options that are passed on as they are.
const PASSED_ON: &[&str] = &["--minutes", "--seed", "--pace-s", "--scenario"];
const FLAGS: &[&str] = &["--smoke", "--unfenced"];

/// A step of `soak`, which goes on where hosts cannot be made.
pub fn skip_without_hosts(what: &str, outcome: Outcome) -> Outcome {
    match outcome {
        Err(failure) if failure.exit_status() == CANNOT_RUN => skipped::note(what, &failure.to_string()),
        outcome => outcome,
    }
}

/// Fails unless this machine can make network namespaces.
pub fn require_hosts() -> Outcome {
    if setup::is_root() {
        // Without root the step only says that it needs root, so it needs no packages.
        setup::packages()?;
    }
    // The probe needs no package, so it runs before the tests' Python is installed.
    let probe = process::workspace_root().join("tests/faults/hosts.py");
    run_script(command("python3").arg("-B").arg(probe))
}

/// The command that runs a module of `tests` with the tests' Python.
pub fn python_module(module: &str) -> Command {
    let root = process::workspace_root();
    let mut python = command(setup::python());
    python.current_dir(root.join("tests")).args(["-B", "-m", module]);
    // The fixtures share their cluster starter with the benchmarks.
    python.env("PYTHONPATH", root.join("bench"));
    python
}

pub fn run(arguments: &[String]) -> Outcome {
    require_hosts()?;
    setup::run()?;
    let root = process::workspace_root();
    let mut checkers = python_module("pytest");
    process::run(checkers.current_dir(&root).arg("-q").args(CHECKERS_TESTS))?;
    let given = option_value(arguments, "--binary").map(|path| root.join(path));
    let program = given.map_or_else(|| build::program("holdfast", CHECKED), Ok)?;
    let mut faults = python_module("gauntlet");
    faults.args(["--availability", "--binary"]).arg(program);
    for name in PASSED_ON {
        if let Some(value) = option_value(arguments, name) {
            faults.args([name, value]);
        }
    }
    for flag in FLAGS {
        if process::has_flag(arguments, flag) {
            faults.arg(flag);
        }
    }
    run_script(&mut faults)
}

/// Runs the program with our own output, whose last line must stay its last line, and tells its two
/// failures apart.
pub fn run_script(script: &mut Command) -> Outcome {
    let status = script
        .status()
        .map_err(StepFailure::because("python3 could not be started"))?;
    match status.code() {
        Some(0) => Ok(()),
        Some(code) if code == i32::from(CANNOT_RUN) => Err(StepFailure::new(
            "the faults cannot run on this machine",
            "provide what is named above; they need root, and a Linux that lets root make network namespaces",
        )
        .with_exit_status(CANNOT_RUN)),
        _ => Err(StepFailure::new(
            "a promise was broken under faults, or the run itself could not go on",
            "what happened, the seed and the place of the logs are above; the same seed draws the same faults",
        )),
    }
}
