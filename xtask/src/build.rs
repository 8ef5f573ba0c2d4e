//! What is built, and how. All that `ci` and `soak` test comes from one build, because compiling is most of their time.
//! The commands that a developer runs after each edit build incrementally instead.

use crate::process::{self, cargo};
use crate::step::{Outcome, StepFailure};
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

/// Optimised, with every assertion in place: what tests run.
pub const CHECKED: &str = "checked";
/// Has the same assertions, and is incremental: an edit recompiles only what it has changed.
const DEV: &str = "dev";
/// What `cargo install` builds.
pub const RELEASE: &str = "release";

/// With `--examples`, dependencies get the features that tests want, so `--tests` compiles none of them again.
const PROGRAMS: &[&str] = &["--workspace", "--lib", "--bins", "--examples"];

/// `fast-md5` takes longer to compile than any other dependency, and [`programs_alone`] tests it.
const FEATURES: &[&str] = &["--no-default-features", "--features", "holdfast/grpc,holdfast/mimalloc"];

/// Cargo gives a package that is built alone only the features that it wants, and compiles anew
/// what it shares with others.
static IS_ONE_BUILD: AtomicBool = AtomicBool::new(false);
static IS_BUILT: AtomicBool = AtomicBool::new(false);

/// From now on programs come from the one build that the tests share. `ci` wants this.
/// A developer who works on one program waits less if it is built alone.
pub fn everything_at_once() {
    IS_ONE_BUILD.store(true, Ordering::Relaxed);
}

/// Builds all programs. Later steps then run no cargo for them, which would wait for the lock of [`tests`].
pub fn programs() -> Outcome {
    process::run(&mut of_programs())?;
    IS_BUILT.store(true, Ordering::Relaxed);
    Ok(())
}

/// Builds the Rust tests, in the processor time that other steps leave.
pub fn tests() -> Outcome {
    process::run(&mut process::in_spare_time(&of_tests()))
}

/// There are no tests in documentation.
pub fn of_tests() -> Command {
    let mut build = of_programs();
    build.arg("--tests");
    build
}

/// Our programs and tests are compiled by clippy's driver with
/// warnings denied, as `cargo clippy` sets it up. A separate `cargo clippy` would check every crate and every
/// dependency a second time, which takes a quarter of the budget.
fn of_programs() -> Command {
    let mut build = cargo();
    build.args(["build", "--locked", "--profile", CHECKED]).args(PROGRAMS);
    build.args(FEATURES);
    build
        .env(
            "RUSTC_WORKSPACE_WRAPPER",
            process::workspace_root().join("xtask/compile"),
        )
        .env("CLIPPY_ARGS", "-Dwarnings");
    build
}

/// In one build with the tests a program gets every feature that a test wants of a dependency.
/// Alone it must compile, too, and pass `cargo clippy` as people run it. The MD5
/// that it ships with must agree with the one that the tests had.
pub fn programs_alone() -> Outcome {
    let programs = ["-p", "holdfast", "-p", "holdfast-bench"];
    let mut clippy = cargo();
    clippy.args(["clippy", "--locked", "--profile", CHECKED]).args(programs);
    process::run(clippy.args(["--", "-D", "warnings"]))?;
    let fast_md5 = ["-p", "holdfast-digest", "--features", "fast-md5"];
    process::run(
        cargo()
            .args(["test", "--locked", "--quiet", "--profile", CHECKED])
            .args(fast_md5),
    )
}

/// Takes `--profile NAME` out of the arguments of a command that a developer runs after each edit. Without that option
/// the profile is incremental, except within `ci` and `soak`.
pub fn take_profile(arguments: &mut Vec<String>) -> Outcome<String> {
    let Some(at) = arguments.iter().position(|argument| argument == "--profile") else {
        return Ok(if IS_ONE_BUILD.load(Ordering::Relaxed) {
            CHECKED
        } else {
            DEV
        }
        .to_owned());
    };
    arguments.remove(at);
    if at == arguments.len() {
        return Err(StepFailure::new("--profile needs a name", "write `--profile checked`"));
    }
    Ok(arguments.remove(at))
}

/// Builds a package's program, and says where it is.
pub fn program(package: &str, profile: &str) -> Outcome<PathBuf> {
    if !IS_ONE_BUILD.load(Ordering::Relaxed) || profile != CHECKED {
        process::run(cargo().args(["build", "--locked", "--profile", profile, "-p", package]))?;
    } else if !IS_BUILT.load(Ordering::Relaxed) {
        programs()?;
    }
    Ok(process::target_dir().join(directory(profile)).join(package))
}

/// The profile for development has a directory of another name.
pub fn directory(profile: &str) -> &str {
    if profile == DEV { "debug" } else { profile }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_profile_is_incremental_unless_another_is_named() {
        let take = |line: &str| {
            let mut arguments = line.split(' ').map(str::to_owned).collect();
            let profile = take_profile(&mut arguments).ok()?;
            Some(format!("{profile}: {}", arguments.join(" ")))
        };
        assert_eq!(take("--seeds 9").unwrap(), "dev: --seeds 9");
        assert_eq!(take("--profile checked --seeds 9").unwrap(), "checked: --seeds 9");
        assert_eq!(take("--seeds 9 --profile"), None);
    }
}
