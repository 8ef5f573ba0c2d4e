//! `cargo xtask program`: the program that is shipped, built with profile-guided optimisation (decision 46).
//!
//! An instrumented build serves the requests of `bench/train.py`, and counts how often each branch is taken. The
//! second build is optimised by those counts. Both share their dependencies, because only our own crates go through
//! `xtask/compile-with-profile`. All other flags are equal, since a profile fits only the code that it has counted.
//!
//! **Invariant.** Each of the three stages is repeated only if its inputs have changed. So a run goes on where
//! the last one failed, and the packages, the images and the benchmarks get the same file.
//!
//! **Weak**: the counts differ from run to run, and so does the program.

use crate::build::{self, RELEASE};
use crate::process::{self, command, option_value};
use crate::profdata::Profdata;
use crate::static_build;
use crate::step::{Outcome, StepFailure};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const PROFILE: &str = "dist";
/// What the compiler reads. The program embeds some files of `deploy`.
const SOURCES: &str = "Cargo.toml Cargo.lock .cargo crates deploy/backup \
                       xtask/compile-with-profile xtask/src/static_build.rs";
const TRAINING: &str = "bench/train.py bench/training";
/// LLVM's warnings about a function that the profile lacks, and about one whose branches differ from the profile's.
const UNMATCHED: [&str; 2] = [
    "no profile data available for function",
    "function control flow change detected",
];

pub fn run(arguments: &[String]) -> Outcome {
    let generator = option_value(arguments, "--bench").map(|path| process::workspace_root().join(path));
    println!("   {} is built", shipped(generator.as_deref())?.display());
    Ok(())
}

/// The program that `--binary` names, a static build without training for `--profile`, or else the shipped one.
pub fn chosen(arguments: &[String]) -> Outcome<PathBuf> {
    if let Some(path) = option_value(arguments, "--binary") {
        return Ok(process::workspace_root().join(path));
    }
    let Some(profile) = option_value(arguments, "--profile") else {
        return shipped(None);
    };
    let (mut cargo, built) = static_build::prepare(profile)?;
    process::run(&mut cargo).map(|()| built)
}

/// Builds the shipped program, and the load generator for its training unless one is given.
pub fn shipped(generator: Option<&Path>) -> Outcome<PathBuf> {
    // The builds take long, so a missing tool must show before them.
    let profdata = Profdata::find()?;
    process::output(command("readelf").arg("--version"))?;
    process::output(training().arg("--help"))
        .map_err(|failure| StepFailure::new(failure.to_string(), "the training needs Python 3.11 or later"))?;
    let generator = generator.map_or_else(|| build::program("holdfast-bench", RELEASE), |path| Ok(path.into()))?;
    process::output(command(&generator).arg("--help"))?;

    let dir = process::target_dir().join("program");
    let [instrumented, counts, profile, program] =
        ["instrumented", "counts", "holdfast.profdata", "holdfast"].map(|name| dir.join(name));
    let sources = digest(SOURCES)?;
    // The instrumented program holds the path of its counts.
    let inputs = format!(
        "{}\n{}{sources}",
        dir.display(),
        process::output(command("rustc").arg("-vV"))?
    );
    unless_current(&instrumented, &inputs, || {
        // `%p` gives each process a directory of its own, so the training can see whether one is missing.
        let (built, _) = compile(&format!("-Cprofile-generate={}/%p", counts.display()), &sources)?;
        copy(&built, &instrumented)
    })?;
    unless_current(&profile, &(inputs.clone() + &digest(TRAINING)?), || {
        train(&instrumented, &generator, &counts)?;
        profdata.merge(&counts, &profile)?;
        process::empty_dir(&counts)
    })?;
    let profile_digest = process::output(command("sha256sum").arg(&profile))?;
    unless_current(&program, &(inputs + &profile_digest), || {
        // The compiler lists this file among the inputs of each crate, so cargo notices a new profile.
        let (built, unmatched_count) = compile(&format!("-Cprofile-use={}", profile.display()), &sources)?;
        require_match(&built, unmatched_count, profdata.function_count(&profile)?)?;
        copy(&built, &program)
    })?;
    Ok(program)
}

/// Makes `file`, unless it was made of the same inputs before.
fn unless_current(file: &Path, inputs: &str, make: impl FnOnce() -> Outcome) -> Outcome {
    let stamp = file.with_added_extension("inputs");
    if file.exists() && std::fs::read_to_string(&stamp).is_ok_and(|stamped| stamped == inputs) {
        println!("   {} is up to date", file.display());
        return Ok(());
    }
    process::write_file(&stamp, "")?;
    make()?;
    process::write_file(&stamp, inputs)
}

/// A hash of the names and contents of all files at these paths, which are separated by spaces.
fn digest(paths: &str) -> Outcome<String> {
    let script = "find \"$@\" -type f ! -name '*.pyc' ! -path 'crates/*/tests/*' -exec sha256sum {} + \
                  | LC_ALL=C sort | sha256sum";
    process::output(command("sh").args(["-c", script, "sh"]).args(paths.split(' ')))
}

/// Builds with one more flag for our crates. Returns the program, and the number of functions that the profile did not fit.
fn compile(flag: &str, sources: &str) -> Outcome<(PathBuf, usize)> {
    let (mut cargo, built) = static_build::prepare(PROFILE)?;
    let wrapper = process::workspace_root().join("xtask/compile-with-profile");
    cargo.env("RUSTC_WORKSPACE_WRAPPER", wrapper).env("PGO_FLAG", flag);
    // A cache such as sccache would not see the wrapper's flag, and could return the other build.
    cargo.env("RUSTC_WRAPPER", "");
    require_unchanged(sources)?;
    println!("   building with {flag}");
    let failure = || StepFailure::because("cannot run cargo");
    let mut child = cargo
        .arg("--message-format=short")
        .stderr(Stdio::piped())
        .spawn()
        .map_err(failure())?;
    let mut unmatched_count = 0;
    for line in child
        .stderr
        .take()
        .into_iter()
        .flat_map(|stderr| BufReader::new(stderr).lines())
    {
        let line = line.map_err(failure())?;
        if UNMATCHED.iter().any(|warning| line.contains(warning)) {
            unmatched_count += 1;
        } else {
            eprintln!("{line}");
        }
    }
    if !child.wait().map_err(failure())?.success() {
        return Err(StepFailure::new(
            format!("the build with {flag} has failed"),
            "read cargo's errors above",
        ));
    }
    require_unchanged(sources)?;
    Ok((built, unmatched_count))
}

fn require_unchanged(sources: &str) -> Outcome {
    if digest(SOURCES)? == sources {
        return Ok(());
    }
    Err(StepFailure::new(
        "the sources have changed during the build, so the profile would not fit them",
        "run this command again, in a clone that nobody edits meanwhile",
    ))
}

fn training() -> Command {
    let mut python = command("python3");
    // This variable would send the counts elsewhere.
    python.args(["-B", "bench/train.py"]).env_remove("LLVM_PROFILE_FILE");
    python
}

fn train(instrumented: &Path, generator: &Path, counts: &Path) -> Outcome {
    // The usual directory for temporary files may be in memory, and the nodes need a disk.
    let data = counts.with_file_name("data");
    process::empty_dir(&data)?;
    process::empty_dir(counts)?;
    process::run(
        training()
            .args([instrumented, generator])
            .arg("--counts")
            .arg(counts)
            .env("TMPDIR", data),
    )
}

/// Fails unless the build has used the profile. Some unmatched functions are normal, because the linker has dropped
/// unused ones from the instrumented program. With a profile of other code, nearly all functions are unmatched.
fn require_match(built: &Path, unmatched_count: usize, function_count: usize) -> Outcome {
    let figures =
        format!("the profile has {function_count} functions, and the compiler missed {unmatched_count} in it");
    println!("   {figures}");
    let is_instrumented = process::output(command("readelf").arg("-SW").arg(built))?.contains("__llvm_prf_cnts");
    let what = if is_instrumented {
        "it still has counters"
    } else if 2 * unmatched_count >= function_count {
        &figures
    } else {
        return Ok(());
    };
    Err(StepFailure::new(
        format!("the profile was not applied to {}: {what}", built.display()),
        "check that both builds get the same compiler and flags, remove target/program, and run this command again",
    ))
}

fn copy(from: &Path, to: &Path) -> Outcome {
    // The earlier file may be running.
    process::output(command("cp").arg("--remove-destination").args([from, to])).map(drop)
}
