//! `cargo xtask upgrade`: a cluster of release 0.5.0 or later is upgraded node by node, under load. One of an earlier
//! release is refused by the new nodes, and is upgraded stopped.

use crate::build::{self, CHECKED};
use crate::cluster::Cluster;
use crate::process::{self, command, option_value};
use crate::step::{Outcome, StepFailure};
use crate::{gauntlet, setup};

const NODES: u16 = 3;
const SCRIPT_S_MAX: u32 = 600;

pub fn run(arguments: &[String]) -> Outcome {
    let root = process::workspace_root();
    let old = option_value(arguments, "--from").map(|path| root.join(path));
    let old = old.map_or_else(gauntlet::last_release, Ok)?;
    setup::run()?;
    let new = match option_value(arguments, "--binary") {
        Some(path) => root.join(path),
        None => build::program("holdfast", CHECKED)?,
    };
    let dir = process::target_dir().join("upgrade");
    let cluster = Cluster::start(&old, &dir, NODES, &[])?;
    let mut script = command("timeout");
    script
        .args(["--kill-after=10", &SCRIPT_S_MAX.to_string()])
        .arg(setup::python())
        .arg(root.join("tests/releases/upgrade.py"))
        .arg(new)
        .envs(&cluster.environment)
        .env("HOLDFAST_BIN", &old)
        .env("HOLDFAST_DATA", cluster.data())
        .env("HOLDFAST_TEST_DIR", &dir);
    process::run(&mut script)
        .map_err(|failure| StepFailure::new(failure.to_string(), format!("data and logs: {}", dir.display())))
}
