//! `cargo xtask bench`: measures a three-node cluster of its own, or any S3 server by `--endpoint`.
//!
//! Its own cluster makes the published table: the results go into `bench/README.md`, with the facts
//! about the machine that a reader needs to judge them. A run against another server, or a
//! `--quick` one, only prints.
//!
//! The benchmarks at scale follow, or run alone with `--scale` or `--only`. They start many clusters
//! and MinIO, so they are a Python package, `bench/scale`, which writes its own section of the page.

mod page;

use crate::build::{self, RELEASE};
use crate::cluster::Cluster;
use crate::process::{self, command, has_flag, option_value, option_values};
use crate::step::{Outcome, StepFailure};
use std::path::{Path, PathBuf};
use std::process::Command;

const NODES: u16 = 3;
/// Passed on to the load generator as they are.
const PASSED_ON: &[&str] = &[
    "--keys",
    "--seconds",
    "--large-mib-max",
    "--idle-after",
    "--step",
    "--bucket",
    "--region",
    "--pids",
];
/// Passed on to the benchmarks at scale as they are.
const PASSED_TO_SCALE: &[&str] = &[
    "--only",
    "--minio",
    "--baseline",
    "--objects",
    "--import-keys",
    "--import-mib",
    "--backup-keys",
    "--backup-mib",
];

pub fn run(arguments: &[String]) -> Outcome {
    let program = given_or_built(arguments, "--bench", "holdfast-bench")?;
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
    if endpoints.is_empty() {
        own_clusters(&program, arguments, &json)
    } else {
        let mut generator = generator(&program, arguments, &json);
        process::run(generator.args(endpoints.iter().flat_map(|url| ["--endpoint", url])))
    }
}

fn given_or_built(arguments: &[String], flag: &str, package: &str) -> Outcome<PathBuf> {
    match option_value(arguments, flag) {
        Some(path) => Ok(process::workspace_root().join(path)),
        None => build::program(package, RELEASE),
    }
}

fn own_clusters(program: &Path, arguments: &[String], json: &Path) -> Outcome {
    let mut machine = page::Machine::now();
    if has_flag(arguments, "--binary") {
        // Whatever was checked out when it was built, it is not for us to say.
        machine.commit = "unknown".to_owned();
    }
    let binary = given_or_built(arguments, "--binary", "holdfast")?;
    machine.load_before = page::load_average();
    if !has_flag(arguments, "--scale") && !has_flag(arguments, "--only") {
        three_nodes(program, &binary, arguments, json, &machine)?;
    }
    if has_flag(arguments, "--step") {
        return Ok(());
    }
    at_scale(program, &binary, arguments, &machine)
}

fn at_scale(program: &Path, binary: &Path, arguments: &[String], machine: &page::Machine) -> Outcome {
    let mut python = command("python3");
    python.env("PYTHONPATH", "bench").args(["-B", "-m", "scale"]);
    python.arg("--binary").arg(binary).arg("--bench").arg(program);
    if std::env::var_os("TMPDIR").is_none() {
        // The usual directory for temporary files may be in memory, and the nodes need a disk.
        python.env("TMPDIR", process::target_dir().join("bench"));
    }
    pass_on(&mut python, arguments, PASSED_TO_SCALE);
    if !has_flag(arguments, "--quick") {
        python.args(["--publish", &machine.hardware()]);
    }
    process::run(&mut python)
}

fn three_nodes(program: &Path, binary: &Path, arguments: &[String], json: &Path, machine: &page::Machine) -> Outcome {
    let dir = process::target_dir().join("bench/cluster");
    let cluster = Cluster::start(binary, &dir, NODES, &[])?;
    let mut generator = generator(program, arguments, json);
    for endpoint in cluster.list("HOLDFAST_S3_ENDPOINTS") {
        generator.args(["--endpoint", &endpoint]);
    }
    let pids = cluster.list("HOLDFAST_PIDS").join(",");
    generator.args(["--pids", &pids]).envs(&cluster.environment);
    let measured = process::run(&mut generator);
    drop(cluster);
    measured?;
    // Gigabytes of random bodies are of no use to anybody.
    std::fs::remove_dir_all(&dir).map_err(StepFailure::because(format!("cannot remove {}", dir.display())))?;
    let whole = !has_flag(arguments, "--quick") && option_values(arguments, "--step").is_empty();
    if whole { publish(json, machine) } else { Ok(()) }
}

fn generator(program: &Path, arguments: &[String], json: &Path) -> Command {
    let mut generator = command(program);
    generator.arg("--json").arg(json);
    pass_on(&mut generator, arguments, PASSED_ON);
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

fn publish(json: &Path, machine: &page::Machine) -> Outcome {
    let text = std::fs::read_to_string(json).map_err(StepFailure::because("the load generator left no results"))?;
    let results =
        serde_json::from_str(&text).map_err(StepFailure::because("the load generator's results cannot be read"))?;
    let path: PathBuf = process::workspace_root().join("bench/README.md");
    // What people wrote below the generated part stays.
    let existing = std::fs::read_to_string(&path).unwrap_or_default();
    process::write_file(&path, &page::render(&results, machine, &existing))?;
    println!("wrote bench/README.md");
    Ok(())
}
