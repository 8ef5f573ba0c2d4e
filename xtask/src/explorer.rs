//! `cargo xtask explore`: seeded sequences of faults on real processes, after which an operator follows the advice
//! (promise P14). This module provides the program, and `tests/explorer` does the work.

use crate::build::{self, CHECKED};
use crate::process::{self, option_value};
use crate::step::Outcome;
use crate::{faults, setup};

pub fn run(arguments: &[String]) -> Outcome {
    setup::run()?;
    let given = option_value(arguments, "--binary").map(|path| process::workspace_root().join(path));
    let binary = given.map_or_else(|| build::program("holdfast", CHECKED), Ok)?;
    let mut explorer = faults::python_module("explorer");
    // The last `--binary` counts, and the script runs in another directory than a relative path assumes.
    faults::run_script(explorer.args(arguments).arg("--binary").arg(binary))
}

/// A step of `soak`: the stories of `count` seeds, each shrunk if it fails.
pub fn soak(count: u64, first_seed: u64) -> Outcome {
    let seeds = format!("--seeds={first_seed}-{}", first_seed + count - 1);
    run(&[seeds, "--shrink".to_owned()])
}
