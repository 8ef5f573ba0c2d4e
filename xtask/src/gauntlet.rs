//! `cargo xtask gauntlet`: all features at once on real processes, under faults and through an upgrade,
//! judged over S3 by an oracle. This module provides the two programs, and `tests/gauntlet` does the work.

use crate::build::{self, CHECKED};
use crate::process::{self, cargo, command, has_flag, option_value};
use crate::step::{Outcome, StepFailure};
use crate::{faults, setup};
use std::path::PathBuf;

/// The commit of release 0.5.0.
const LAST_RELEASE: &str = "a958bf4";
/// The commit of release 0.4.0, with which tests prove that its members are refused, and that its data open.
pub const RELEASE_0_4: &str = "4244b1a";
/// The commit of release 0.3.0, for the same tests.
pub const RELEASE_0_3: &str = "76c31b5";
/// Options that are passed on as they are.
const PASSED_ON: &[&str] = &[
    "--minutes",
    "--seed",
    "--file-system",
    "--sector-bytes",
    "--memory-mib",
    "--sites",
];
/// The same for `--recipes`.
const PASSED_TO_RECIPES: &[&str] = &["--seed", "--runs", "--nodes", "--only"];
/// The runs of the step `recipes`. Only five nodes can play the recipes for lost nodes.
const RECIPE_RUNS: &[&str] = &["--runs 5", "--nodes 5"];
/// The runs of the step `file-systems`. Each combines conditions, because a run takes minutes.
const FILE_SYSTEM_RUNS: &[&str] = &[
    "--file-system ext4 --sector-bytes 4096 --without-root",
    "--file-system xfs --sector-bytes 4096 --memory-mib 512",
    "--file-system btrfs --memory-mib 512 --without-root",
    "--file-system ramfs",
];

pub fn run(arguments: &[String]) -> Outcome {
    let plays_recipes = has_flag(arguments, "--recipes");
    let (module, passed_on) = if plays_recipes {
        ("gauntlet.recipes", PASSED_TO_RECIPES)
    } else {
        faults::require_hosts()?;
        ("gauntlet", PASSED_ON)
    };
    setup::run()?;
    let root = process::workspace_root();
    let given = |name| option_value(arguments, name).map(|path| root.join(path));
    // Neither the recipes nor the run with a witness include an upgrade.
    let old = (!plays_recipes && !has_flag(arguments, "--no-upgrade") && !has_flag(arguments, "--witness"))
        .then(|| given("--from").map_or_else(last_release, Ok))
        .transpose()?;
    let new = given("--binary").map_or_else(|| build::program("holdfast", CHECKED), Ok)?;
    let mut gauntlet = faults::python_module(module);
    gauntlet.arg("--binary").arg(new);
    if let Some(old) = old {
        gauntlet.arg("--from").arg(old);
    }
    for name in passed_on {
        if let Some(value) = option_value(arguments, name) {
            gauntlet.args([name, value]);
        }
    }
    for flag in ["--without-root", "--absent", "--witness"] {
        if has_flag(arguments, flag) {
            gauntlet.arg(flag);
        }
    }
    faults::run_script(&mut gauntlet)
}

/// A step of `soak`: short runs without the upgrade, which would prove nothing more here.
pub fn on_file_systems() -> Outcome {
    for options in FILE_SYSTEM_RUNS {
        println!("   cargo xtask gauntlet --no-upgrade --minutes 1 {options}");
        let arguments = ["--no-upgrade", "--minutes", "1"].into_iter().chain(options.split(' '));
        let outcome = run(&Vec::from_iter(arguments.map(str::to_owned)));
        faults::skip_without_hosts(&format!("the gauntlet with {options}"), outcome)?;
    }
    Ok(())
}

/// A step of `soak`: the manual's recipes, with new seeds.
pub fn recipes() -> Outcome {
    for options in RECIPE_RUNS {
        println!("   cargo xtask gauntlet --recipes {options}");
        let arguments = ["--recipes"].into_iter().chain(options.split(' '));
        run(&Vec::from_iter(arguments.map(str::to_owned)))?;
    }
    Ok(())
}

pub fn last_release() -> Outcome<PathBuf> {
    released_program(LAST_RELEASE)
}

/// Builds a release from git's history, unless an earlier run has. Only the program is kept.
pub fn released_program(commit: &str) -> Outcome<PathBuf> {
    let directory = process::target_dir().join("releases").join(commit);
    let (program, source) = (directory.join("holdfast"), directory.join("source"));
    if program.exists() {
        return Ok(program);
    }
    std::fs::create_dir_all(&source).map_err(StepFailure::because("cannot make a directory for a release"))?;
    let archive = source.join("source.tar");
    process::run(command("git").args(["archive", commit, "--output"]).arg(&archive)).map_err(|failure| {
        StepFailure::new(
            format!("a release cannot be built without its commit {commit}: {failure}"),
            "fetch the history with `git fetch --unshallow`, or name a build of that release with `--from FILE`",
        )
    })?;
    process::run(command("tar").current_dir(&source).arg("-xf").arg(&archive))?;
    let mut build = cargo();
    build.args(["build", "--locked", "--profile", CHECKED, "-p", "holdfast"]);
    process::run(build.args(["--target-dir", "target"]).current_dir(&source))?;
    std::fs::rename(source.join("target").join(CHECKED).join("holdfast"), &program)
        .and_then(|()| std::fs::remove_dir_all(&source))
        .map_err(StepFailure::because("cannot keep the program of a release"))?;
    Ok(program)
}
