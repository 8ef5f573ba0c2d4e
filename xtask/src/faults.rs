//! `cargo xtask faults`: five real nodes on five hosts of their own (network namespaces), under
//! load, while links are cut, processes killed and paused, clocks moved, disks filled and bits
//! flipped; then everything acknowledged is looked for.
//!
//! The work is done in `tests/faults`, by Python without any package; its header comments say what
//! is promised and how it is judged. It needs Linux and root. Where hosts cannot be made, the
//! command ends with status 2, and `ci` goes on, loudly: a laptop without root must still be able
//! to run the rest.

use crate::build::{self, CHECKED};
use crate::process::{self, command, option_value};
use crate::setup;
use crate::step::{Outcome, StepFailure};
use std::path::{Path, PathBuf};
use std::process::Command;

/// What the Python program ends with when this machine cannot have hosts.
const CANNOT_RUN: u8 = 2;
/// The scripts need no package, so the machine's own will do.
const PYTHON: &str = "python3";
/// Of the smoke run, so that a failure in `ci` is there again when the command is.
const SMOKE_SEED: &str = "1";
/// Options that are passed on as they are.
const PASSED_ON: &[&str] = &["--minutes", "--seed", "--pace-s", "--scenario"];
const FLAGS: &[&str] = &["--smoke", "--unfenced"];

/// Stories of `tests/faults/scenarios.py`: each once lost a write or refused one.
const STORIES: &[&str] = &["late", "full", "behind"];

/// The step of `ci`.
pub fn smoke() -> Outcome {
    as_in_ci(&[])
}

fn as_in_ci(arguments: &[String]) -> Outcome {
    let binary = match prepare(arguments) {
        Err(failure) if failure.exit_status() == CANNOT_RUN => {
            println!("\n   !!!!  SKIPPED: {failure}");
            println!("   !!!!  NOTHING was proved about real partitions, full disks and flipped bits.\n");
            return Ok(());
        }
        prepared => prepared?,
    };
    let short = ["--smoke", "--seed", SMOKE_SEED];
    // The stories mostly wait, so they run beside the drawn faults, on hosts of their own.
    let log = process::target_dir().join("faults/stories.log");
    let (drawn, stories) = std::thread::scope(|scope| {
        let stories = scope.spawn(|| play_stories(&binary, &log));
        (run_script(script(&binary, "run").args(short)), stories.join())
    });
    print!("{}", std::fs::read_to_string(&log).unwrap_or_default());
    drawn.and(stories.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))?;
    run_script(script(&binary, "run").args(short).args(["--scenario", "races"]))
}

fn play_stories(binary: &Path, log: &Path) -> Outcome {
    let file = std::fs::File::create(log).map_err(StepFailure::because("cannot make a log"))?;
    STORIES.iter().try_for_each(|story| {
        let output = file.try_clone().map_err(StepFailure::because("cannot make a log"))?;
        run_script(script(binary, "story").args(["--scenario", story]).stdout(output))
    })
}

/// Sees that this machine can have hosts, tests the checkers, and returns the program to run.
fn prepare(arguments: &[String]) -> Outcome<PathBuf> {
    if setup::is_root() {
        // Without root the step only says that it needs root, so it needs no packages.
        setup::packages()?;
    }
    run_script(python().args(["run.py", "--can-it-run"]))?;
    process::run(python().args(["-m", "unittest"]))?;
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

/// One run, with its data in `dir` below `target/faults`.
fn script(binary: &Path, dir: &str) -> Command {
    let mut script = python();
    script.args(["run.py", "--binary"]).arg(binary);
    script.arg("--dir").arg(process::target_dir().join("faults").join(dir));
    script
}

pub fn run(arguments: &[String]) -> Outcome {
    if process::has_flag(arguments, "--ci") {
        return as_in_ci(arguments);
    }
    let mut faults = script(&prepare(arguments)?, "run");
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
fn run_script(script: &mut Command) -> Outcome {
    let status = script
        .status()
        .map_err(StepFailure::because("python3 could not be started"))?;
    match status.code() {
        Some(0) => Ok(()),
        Some(code) if code == i32::from(CANNOT_RUN) => Err(StepFailure::new(
            "the faults cannot run on this machine; the line above says why",
            "run it as root on a Linux that lets root make network namespaces",
        )
        .with_exit_status(CANNOT_RUN)),
        _ => Err(StepFailure::new(
            "a promise was broken under faults, or the run itself could not go on",
            "what happened, the seed and the place of the logs are above; the same seed draws the same faults",
        )),
    }
}
