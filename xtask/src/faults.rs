//! `cargo xtask faults`: five real nodes on five hosts of their own (network namespaces), under
//! load, while links are cut, processes killed and paused, clocks moved, disks filled and bits
//! flipped; then everything acknowledged is looked for.
//!
//! The work is done in `tests/faults`, by Python without any package; its header comments say what
//! is promised and how it is judged. It needs Linux and root. Where hosts cannot be made, the
//! command ends with status 2. `ci` has short runs of the same program: `tests/faults/test_faults.py`.

use crate::build::{self, CHECKED};
use crate::process::{self, command, option_value};
use crate::step::{Outcome, StepFailure};
use crate::{setup, skipped};
use std::path::PathBuf;
use std::process::Command;

/// What the Python program ends with when this machine cannot have hosts.
const CANNOT_RUN: u8 = 2;
/// The scripts need no package, so the machine's own will do.
const PYTHON: &str = "python3";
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
    run_script(python().args(["run.py", "--can-it-run"]))
}

/// Sees that this machine can have hosts, tests the checkers, and returns the program to run.
fn prepare(arguments: &[String]) -> Outcome<PathBuf> {
    require_hosts()?;
    process::run(python().args(["-m", "unittest", "test_verify", "test_race_history"]))?;
    std::fs::create_dir_all(process::target_dir().join("faults"))
        .map_err(StepFailure::because("cannot make a directory to work in"))?;
    match option_value(arguments, "--binary") {
        Some(path) => Ok(process::workspace_root().join(path)),
        None => build::program("holdfast", CHECKED),
    }
}

fn python() -> Command {
    let mut python = command(PYTHON);
    python
        .arg("-B")
        .current_dir(process::workspace_root().join("tests/faults"));
    python
}

pub fn run(arguments: &[String]) -> Outcome {
    let mut faults = python();
    faults.args(["run.py", "--binary"]).arg(prepare(arguments)?);
    faults.arg("--dir").arg(process::target_dir().join("faults/run"));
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
