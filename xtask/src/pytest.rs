//! `cargo xtask pytest`, and `clients` and `console`, which are short for a part of it.
//!
//! This module only installs the tools and builds the program. pytest decides which tests exist,
//! starts their clusters and runs them: see `tests/README.md`.

use crate::process::{self, command, option_values};
use crate::step::{Outcome, StepFailure};
use crate::{build, setup, skipped};

/// The tests of `ci` wait for more than half of their time, so two cores serve four of them.
const CI_WORKERS: &str = "--numprocesses=4";
/// The other tests compute more.
const WORKERS: &str = "--numprocesses=3";

/// The step of `ci`. The tests that run alone mostly wait, so they come first, while the simulator can use the time.
pub fn guards() -> Outcome {
    run_with(&["-m", "alone and not soak"], &[])?;
    run_with(&["-m", "not alone and not soak", CI_WORKERS], &[])
}

/// The step that `ci --all` adds.
pub fn others() -> Outcome {
    setup::for_soak()?;
    run_with(&["-m", "soak and not heavy", WORKERS], &[])
}

/// A step of `soak`: the tests that these arguments choose, at full length.
pub fn soak(choice: &[&str]) -> Outcome {
    run_with(&[&["--long", WORKERS], choice].concat(), &[])
}

pub fn run(arguments: &[String]) -> Outcome {
    run_with(&[], arguments)
}

pub fn clients(arguments: &[String]) -> Outcome {
    let is_one = option_values(arguments, "--only").len() == 1;
    let how = if is_one { "--capture=no" } else { WORKERS };
    run_with(&["tests/clients", "tests/systems", how], arguments)
}

pub fn console(arguments: &[String]) -> Outcome {
    let own = [
        "tests/console",
        "--only=console",
        "--only=files",
        "--only=version_pages",
        "--only=imports_page",
        "--only=overview_page",
        "--only=audit_page",
        "--only=forms",
        "--only=identity_pages",
        "--only=disks_pages",
        "--only=erasure_pages",
        "--only=recovery_pages",
        "--only=replication_sheet",
        "--capture=no",
    ];
    run_with(&own, arguments)
}

/// Runs pytest with our own arguments and then the user's.
pub fn run_with(own: &[&str], arguments: &[String]) -> Outcome {
    setup::run()?;
    if !setup::has_python("all tests on real processes")? {
        return Ok(());
    }
    let mut pytest = command(setup::python());
    pytest.args(["-m", "pytest", "--verbose"]);
    // Each script is a process of its own, and would compile boto3 again where the environment turns off Python's cache.
    pytest.env_remove("PYTHONDONTWRITEBYTECODE");
    pytest.env("PYTHONPYCACHEPREFIX", process::target_dir().join("pycache"));
    pytest.arg(format!("--note-skips={}", skipped::file()?.display()));
    let mut arguments = arguments.to_vec();
    let profile = build::take_profile(&mut arguments)?;
    // pytest would take the file in `--binary FILE` for the place of the tests.
    if let Some(at) = arguments.windows(2).position(|pair| pair[0] == "--binary") {
        let file = arguments.remove(at + 1);
        arguments[at] = format!("--binary={file}");
    }
    if !arguments.iter().any(|argument| argument.starts_with("--binary=")) {
        arguments.push(format!("--binary={}", build::program("holdfast", &profile)?.display()));
    }
    process::run(pytest.args(own).args(arguments)).map_err(|failure| {
        StepFailure::new(
            failure.to_string(),
            "run one test again by the name after FAILED: cargo xtask pytest FILE::NAME",
        )
    })
}
