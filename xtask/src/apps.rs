//! `cargo xtask apps`: real applications do small jobs with the settings of `docs/applications.md`.
//!
//! Their packages are large and `ci` needs none of them, so only this command installs them.

use crate::build::{self, CHECKED};
use crate::cluster::Cluster;
use crate::process::{self, command, option_value, option_values};
use crate::setup;
use crate::step::{Outcome, StepFailure};

const PACKAGES: &[&str] = &[
    "barman-cli-cloud",
    "docker-registry",
    "duplicity",
    "pgbackrest",
    "postgresql",
    "python3-boto3",
    "python3-venv",
    "rclone",
    "restic",
    "s3backer",
    "s3fs",
];
const NODES: u16 = 3;
const SCRIPT_S_MAX: u32 = 900;

pub fn run(arguments: &[String]) -> Outcome {
    let root = process::workspace_root();
    let missing: Vec<&str> = PACKAGES.iter().copied().filter(|name| !is_installed(name)).collect();
    setup::install_packages(&missing)?;
    let environment = process::target_dir().join("apps/venv");
    setup::python_environment(&environment, "tests/apps/requirements.txt")?;
    let binary = match option_value(arguments, "--binary") {
        Some(path) => root.join(path),
        None => build::program("holdfast", CHECKED)?,
    };
    let dir = process::target_dir().join("apps/run");
    // pgBackRest needs TLS. The script starts a gateway without TLS for the other applications.
    let cluster = Cluster::start(&binary, &dir, NODES, &["--tls".to_owned()])?;
    let work = dir.join("files");
    std::fs::create_dir_all(&work).map_err(StepFailure::because("cannot make a directory to work in"))?;
    let mut script = command("timeout");
    script
        .args(["--kill-after=60", &SCRIPT_S_MAX.to_string()])
        .arg(environment.join("bin/python"))
        .arg("-B")
        .arg(root.join("tests/apps/test_apps.py"))
        .args(option_values(arguments, "--only"))
        .envs(&cluster.environment)
        .env("HOLDFAST_BIN", &binary)
        .env("HOLDFAST_DATA", cluster.data())
        .env("HOLDFAST_TEST_DIR", &work);
    process::run(&mut script)
        .map_err(|failure| StepFailure::new(failure.to_string(), format!("data and logs: {}", dir.display())))?;
    drop(cluster);
    std::fs::remove_dir_all(&dir).map_err(StepFailure::because(format!("cannot remove {}", dir.display())))
}

fn is_installed(package: &str) -> bool {
    process::output(command("dpkg-query").args(["--show", "--showformat=${db:Status-Status}", package]))
        .is_ok_and(|status| status.trim() == "installed")
}
