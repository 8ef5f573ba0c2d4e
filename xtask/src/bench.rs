//! `cargo xtask bench`: builds the server and the load generator, and runs the benchmarks.
//!
//! The benchmarks start many clusters and other stores, so they are a Python package, `bench/scale`,
//! which also writes their figures into `bench/README.md`. With `--endpoint` or another option of
//! the load generator, only the generator runs, and the page stays as it is.

use crate::build::{self, RELEASE};
use crate::cluster::Cluster;
use crate::process::{self, command, has_flag, option_value, option_values};
use crate::program;
use crate::step::{Outcome, StepFailure};
use std::path::{Path, PathBuf};
use std::process::Command;

const NODES: u16 = 3;
/// Passed on to the load generator as they are.
const PASSED_TO_GENERATOR: &[&str] = &[
    "--keys",
    "--seconds",
    "--large-mib-max",
    "--idle-after",
    "--step",
    "--bucket",
    "--region",
    "--pids",
];
/// Passed on to the benchmarks as they are.
const PASSED_TO_SCALE: &[&str] = &[
    "--only",
    "--minio",
    "--garage",
    "--seaweedfs",
    "--objects",
    "--import-keys",
    "--import-mib",
    "--backup-keys",
    "--backup-mib",
    "--crowd-uploads",
    "--crowd-downloads",
    "--crowd-memory-mib",
    "--crowd-disks",
    "--crowd-requests-max",
    "--sites-row",
    "--sites-mbit",
    "--sites-round-trip-ms",
    "--sites-logs",
    "--sites-baseline",
    "--sites-refill-keys",
];

pub fn run(arguments: &[String]) -> Outcome {
    let load_generator = given_or_built(arguments, "--bench", || build::program("holdfast-bench", RELEASE))?;
    let endpoints = option_values(arguments, "--endpoint");
    let json = match option_value(arguments, "--json") {
        Some(path) => std::env::current_dir()
            .map_err(StepFailure::because("where are we"))?
            .join(path),
        None => process::target_dir().join("bench/result.json"),
    };
    if let Some(dir) = json.parent() {
        std::fs::create_dir_all(dir).map_err(StepFailure::because(format!("cannot make {}", dir.display())))?;
    }
    let mut generator = generator(&load_generator, arguments, &json);
    if !endpoints.is_empty() {
        return process::run(generator.args(endpoints.iter().flat_map(|url| ["--endpoint", url])));
    }
    // The figures are those of the program that is shipped.
    let binary = given_or_built(arguments, "--binary", || program::shipped(Some(&load_generator)))?;
    let is_given = |name: &&str| has_flag(arguments, name);
    if PASSED_TO_GENERATOR.iter().chain(&["--json"]).any(is_given) {
        on_three_nodes(generator, &binary)
    } else {
        benchmarks(&load_generator, &binary, arguments)
    }
}

fn given_or_built(arguments: &[String], flag: &str, build: impl FnOnce() -> Outcome<PathBuf>) -> Outcome<PathBuf> {
    match option_value(arguments, flag) {
        Some(path) => Ok(process::workspace_root().join(path)),
        None => build(),
    }
}

fn benchmarks(program: &Path, binary: &Path, arguments: &[String]) -> Outcome {
    let mut python = command("python3");
    python.env("PYTHONPATH", "bench").args(["-B", "-m", "scale"]);
    python.arg("--binary").arg(binary).arg("--bench").arg(program);
    if std::env::var_os("TMPDIR").is_none() {
        // The usual directory for temporary files may be in memory, and the nodes need a disk.
        python.env("TMPDIR", process::target_dir().join("bench"));
    }
    if let Some(installed) = installed_build(arguments)? {
        python.arg("--installed").arg(installed);
    }
    pass_on(&mut python, arguments, PASSED_TO_SCALE);
    if has_flag(arguments, "--scale") {
        python.arg("--scale");
    }
    if !has_flag(arguments, "--quick") {
        python.arg("--publish");
    }
    process::run(&mut python)
}

/// What `cargo install` builds, which only `like-for-like` measures. A run with `--binary` does not wait for that build.
fn installed_build(arguments: &[String]) -> Outcome<Option<PathBuf>> {
    let only = option_values(arguments, "--only");
    let is_measured = only.is_empty() || only.contains(&"like-for-like");
    if has_flag(arguments, "--installed") || (is_measured && !has_flag(arguments, "--binary")) {
        return given_or_built(arguments, "--installed", || build::program("holdfast", RELEASE)).map(Some);
    }
    Ok(None)
}

fn on_three_nodes(mut generator: Command, binary: &Path) -> Outcome {
    let dir = process::target_dir().join("bench/cluster");
    let cluster = Cluster::start(binary, &dir, NODES, &[])?;
    for endpoint in cluster.list("HOLDFAST_S3_ENDPOINTS") {
        generator.args(["--endpoint", &endpoint]);
    }
    let pids = cluster.list("HOLDFAST_PIDS").join(",");
    generator.args(["--pids", &pids]).envs(&cluster.environment);
    let measured = process::run(&mut generator);
    drop(cluster);
    measured?;
    // Gigabytes of random bodies are of no use to anybody.
    std::fs::remove_dir_all(&dir).map_err(StepFailure::because(format!("cannot remove {}", dir.display())))
}

fn generator(program: &Path, arguments: &[String], json: &Path) -> Command {
    let mut generator = command(program);
    generator.arg("--json").arg(json);
    pass_on(&mut generator, arguments, PASSED_TO_GENERATOR);
    generator
}

/// Adds `--quick` and the options of these names, where the user has given them.
fn pass_on(command: &mut Command, arguments: &[String], names: &[&str]) {
    if has_flag(arguments, "--quick") {
        command.arg("--quick");
    }
    for name in names {
        for value in option_values(arguments, name) {
            command.args([name, value]);
        }
    }
}
