//! `cargo xtask soak`: what takes long and seldom finds anything, for a night or before a release.
//!
//! It runs every test that `ci` leaves out, and repeats with more keys, seeds, cases or minutes what
//! `ci` proves with few.
//!
//! Invariant: each step builds and installs what it needs, because `.github/workflows/soak.yaml` gives
//! every step of `--list` a fresh machine. Split a step that takes an hour on two cores. Nobody reads
//! the log of a night that has passed, so a skipped test fails the run.

use crate::build::{self, RELEASE};
use crate::process::{self, cargo};
use crate::sequence::Sequence;
use crate::step::{Outcome, Step, StepFailure};
use crate::{
    apps, arm64, book, containers, explorer, faults, gauntlet, kubernetes, program, pytest, release, rust_tests, setup,
    sim, sim_jobs, skipped, system_files, upgrade,
};
use std::ffi::OsStr;
use std::time::{SystemTime, UNIX_EPOCH};

/// Building a release takes long, so the tests that need one share one step.
const WITHOUT_UPGRADES: &str = "not old_release";
/// This test needs an optimised program, so it has a step of its own.
const EIGHT_HOSTS: &str = "tests/clients/test_eight_hosts.py";
/// The matrix of damaged files takes hours, so `soak` has one step for each cluster shape in it.
const DAMAGE_MATRIX: &str = "tests/damage/test_matrix.py";

const SOAK: Sequence = Sequence {
    command: "soak",
    steps: &[
        Step {
            name: "book",
            proves: "the manual builds as a site, in which every link works",
            is_beside: false,
            run: book::run,
        },
        Step {
            name: "features",
            proves: "the programs compile without what tests want of their dependencies",
            is_beside: false,
            run: build::programs_alone,
        },
        Step {
            name: "test",
            proves: "unit, property and integration tests, with the long repeats and all cases",
            is_beside: false,
            run: rust_tests::soak,
        },
        Step {
            name: "kills",
            proves: "a store that is killed 200 times loses nothing that it has acknowledged",
            is_beside: false,
            run: kills,
        },
        Step {
            name: "models",
            proves: "single rules of the protocol hold in every state of a small scope",
            is_beside: false,
            run: models,
        },
        Step {
            name: "tests/clients",
            proves: "real clients can use every feature",
            is_beside: false,
            run: || clients("not script or alone"),
        },
        Step {
            name: "scripts",
            proves: "the same, by those scripts of tests/clients that can share the machine",
            is_beside: false,
            run: || clients("script and not alone"),
        },
        Step {
            name: "heavy",
            proves: "the longest tests of tests/clients, such as lost disks in every shape of cluster",
            is_beside: false,
            run: || {
                pytest::soak(&[
                    "tests/clients",
                    "-m",
                    "heavy and not old_release",
                    "--ignore",
                    EIGHT_HOSTS,
                ])
            },
        },
        Step {
            name: "eight-hosts",
            proves: "eight hosts of twelve disks are founded, serve, lose a host and heal",
            is_beside: false,
            run: eight_hosts,
        },
        Step {
            name: "tests/backups",
            proves: "backups restore everything, and replicas miss no write",
            is_beside: false,
            run: || pytest::soak(&["tests/backups", "-m", WITHOUT_UPGRADES]),
        },
        Step {
            name: "tests/console",
            proves: "every page works in a real browser",
            is_beside: false,
            run: || pytest::soak(&["tests/console", "-m", WITHOUT_UPGRADES]),
        },
        Step {
            name: "tests/damage",
            proves: "the advice and the salvage save what is intact",
            is_beside: false,
            run: || pytest::soak(&["tests/damage", "-m", WITHOUT_UPGRADES, "--ignore", DAMAGE_MATRIX]),
        },
        Step {
            name: "matrix-one",
            proves: "no damaged file makes a single node lie",
            is_beside: false,
            run: || damage_matrix("one-node"),
        },
        Step {
            name: "matrix-three",
            proves: "the same for three nodes, of which one is down",
            is_beside: false,
            run: || damage_matrix("three-nodes"),
        },
        Step {
            name: "matrix-six",
            proves: "the same for six disks with 4+2, which also heal",
            is_beside: false,
            run: || damage_matrix("six-disks"),
        },
        Step {
            name: "explorer",
            proves: "after 300 new sequences of faults, an operator who follows the advice loses nothing unawares",
            is_beside: false,
            run: || explorer::soak(300, unused_seed()),
        },
        Step {
            name: "tests/faults",
            proves: "real processes survive failing disks and each story of faults",
            is_beside: false,
            run: || pytest::soak(&["tests/faults", "-m", WITHOUT_UPGRADES]),
        },
        Step {
            name: "tests/identity",
            proves: "only an operator widens rights, also in races and crashes",
            is_beside: false,
            run: || pytest::soak(&["tests/identity", "-m", WITHOUT_UPGRADES]),
        },
        Step {
            name: "tests/imports",
            proves: "imports from real stores lose nothing",
            is_beside: false,
            run: || pytest::soak(&["tests/imports", "-m", WITHOUT_UPGRADES]),
        },
        Step {
            name: "pytest",
            proves: "the tests on real processes in all other directories",
            is_beside: false,
            run: other_directories,
        },
        Step {
            name: "upgrades",
            proves: "the tests of all directories that need the program of an earlier release",
            is_beside: false,
            run: upgrades,
        },
        Step {
            name: "rolling",
            proves: "nodes and gateways of the last release are upgraded one after the other, under load",
            is_beside: false,
            run: || upgrade::run(&[]),
        },
        Step {
            name: "containers",
            proves: "the Debian package and MinIO's set-ups work, and five containers of one image are a cluster",
            is_beside: false,
            run: containers::run_all,
        },
        Step {
            name: "install",
            proves: "the program that `cargo install --git` builds from the last commit stores and returns an object",
            is_beside: false,
            run: install,
        },
        Step {
            name: "release",
            proves: "the static program of a release resolves names, and each file that holds it stores an object",
            is_beside: false,
            run: release_files,
        },
        Step {
            name: "arm64",
            proves: "the static program for arm64 computes the same bytes, opens what releases stored, and resolves names",
            is_beside: false,
            run: arm64::run,
        },
        Step {
            name: "kubernetes",
            proves: "on real kubelets, the chart is upgraded, repaired and resized under load, and the CronJob backs up",
            is_beside: false,
            run: kubernetes::run,
        },
        Step {
            name: "apps",
            proves: "real applications do their jobs with the settings of docs/use/applications.md",
            is_beside: false,
            run: || apps::run(&[]),
        },
        Step {
            name: "faults",
            proves: "five real nodes keep every promise under ten minutes of faults that nobody has drawn yet",
            is_beside: false,
            run: || faults::skip_without_hosts("ten minutes of faults", faults::run(&[])),
        },
        Step {
            name: "gauntlet",
            proves: "with all features, faults and an upgrade at once, cluster, replica and backup lose nothing",
            is_beside: false,
            run: || faults::skip_without_hosts("the gauntlet", gauntlet::run(&[])),
        },
        Step {
            name: "absent",
            proves: "the gauntlet holds while garbage is collected without a dead disk, and after its return",
            is_beside: false,
            run: || faults::skip_without_hosts("the gauntlet with --absent", gauntlet::run(&["--absent".to_owned()])),
        },
        Step {
            name: "witness",
            proves: "the gauntlet holds on two servers and a witness, which lose each link and each machine",
            is_beside: false,
            run: || faults::skip_without_hosts("the gauntlet with --witness", gauntlet::run(&["--witness".to_owned()])),
        },
        Step {
            name: "recipes",
            proves: "the manual's recipes for disasters, rewinds and syncs destroy only what they may, in any order",
            is_beside: false,
            run: gauntlet::recipes,
        },
        Step {
            name: "file-systems",
            proves: "the gauntlet holds on ext4, XFS, btrfs, sectors of 4 KiB, without O_DIRECT or root, and in 512 MiB",
            is_beside: false,
            run: gauntlet::on_file_systems,
        },
        Step {
            name: "races",
            proves: "200 races of 50 writers have one winner each, and a counter loses none of 10,000 increments",
            is_beside: false,
            run: || {
                faults::skip_without_hosts(
                    "races under faults",
                    faults::run(&["--scenario".into(), "races".into()]),
                )
            },
        },
        Step {
            name: "property",
            proves: "the laws of the core hold for a hundred times as many cases, all new",
            is_beside: false,
            run: property,
        },
        Step {
            name: "expiry",
            proves: "expiry deletes nothing that it should keep, in ten times as many simulated clusters",
            is_beside: false,
            run: expiry,
        },
        Step {
            name: "fuzz",
            proves: "each parser of S3 stands ten minutes of changed requests",
            is_beside: false,
            run: fuzz,
        },
        Step {
            name: "sim-jobs",
            proves: "the real jobs keep their promises in 500 new seeds of each workload",
            is_beside: false,
            // With fewer seeds, the simulator no longer demands that they cover every case.
            run: || sim_jobs::soak(500, unused_seed()),
        },
        Step {
            name: "sim",
            proves: "5,000 new seeded clusters keep every promise, and meet every pair of features and faults",
            is_beside: false,
            run: || sim::soak(5_000, unused_seed()),
        },
    ],
};

pub fn run(arguments: &[String]) -> Outcome {
    if !process::has_flag(arguments, "--list") {
        setup::for_soak()?;
    }
    build::everything_at_once();
    let skipped_count = skipped::summarised(|| SOAK.run(arguments))?;
    if skipped_count == 0 || process::has_flag(arguments, "--allow-skips") {
        return Ok(());
    }
    Err(StepFailure::new(
        "soak has not passed, because it had to skip what is listed above",
        "provide what is missing, or add --allow-skips",
    ))
}

/// Leaves out the directories after which a step is named, so that a new directory needs no entry here.
fn other_directories() -> Outcome {
    let own_steps = SOAK.steps.iter().filter(|step| step.name.starts_with("tests/"));
    let mut choice = vec!["-m", WITHOUT_UPGRADES, "--ignore", "tests/containers"];
    choice.extend(own_steps.flat_map(|step| ["--ignore", step.name]));
    pytest::soak(&choice)
}

fn clients(markers: &str) -> Outcome {
    let markers = format!("({markers}) and not heavy and {WITHOUT_UPGRADES}");
    pytest::soak(&["tests/clients", "-m", &markers])
}

fn damage_matrix(cluster: &str) -> Outcome {
    // These tests mostly wait for nodes to start and heal, so six workers share two cores.
    pytest::soak(&[DAMAGE_MATRIX, "-k", cluster, "--numprocesses=6", "--dist=loadgroup"])
}

fn eight_hosts() -> Outcome {
    let binary = format!("--binary={}", build::program("holdfast", RELEASE)?.display());
    pytest::run_with(&[EIGHT_HOSTS, "--capture=no"], &[binary])
}

fn upgrades() -> Outcome {
    let old_binary = format!("--old-binary={}", gauntlet::last_release()?.display());
    let binary_0_4 = gauntlet::released_program(gauntlet::RELEASE_0_4)?;
    let binary_0_4 = format!("--binary-0-4={}", binary_0_4.display());
    let binary_0_3 = gauntlet::released_program(gauntlet::RELEASE_0_3)?;
    let binary_0_3 = format!("--binary-0-3={}", binary_0_3.display());
    pytest::soak(&["-m", "old_release", &old_binary, &binary_0_4, &binary_0_3])
}

fn install() -> Outcome {
    store_first_object(
        "FROM_REPOSITORY",
        format!("file://{}", process::workspace_root().display()),
    )
}

fn release_files() -> Outcome {
    setup::install_packages(&system_files::missing_packages())?;
    release::run(&[])?;
    store_first_object("FROM_RELEASE", release::files_dir())?;
    let binary = format!("--binary={}", program::shipped(None)?.display());
    pytest::run_with(&["tests/platforms"], &[binary])
}

/// Installs Holdfast from `source` and stores an object. The environment variable selects the installation method.
fn store_first_object(variable: &str, source: impl AsRef<OsStr>) -> Outcome {
    let mut script = process::command(setup::python());
    // `.cargo/config.toml` sets this for us, but `cargo install --git` does not read that file.
    script.env_remove("AWS_LC_SYS_NO_JITTER_ENTROPY");
    process::run(
        script
            .arg("tests/containers/test_first_object.py")
            .env(variable, source),
    )
}

fn kills() -> Outcome {
    rust_tests::run_chosen("holdfast-store/it", &["--ignored", "kill_9_200_times"], &[])
}

fn models() -> Outcome {
    process::run(cargo().args(["test", "--locked", "--quiet", "-p", rust_tests::MODELS]))
}

fn property() -> Outcome {
    let cases = [("PROPTEST_CASES", "25600")];
    rust_tests::run_chosen("holdfast-core/holdfast_core", &["--quiet", "types::record"], &cases)?;
    rust_tests::run_chosen("holdfast-core/it", &["--quiet"], &cases)
}

fn expiry() -> Outcome {
    rust_tests::run_chosen("holdfast-sim/it", &["expiry"], &[("HOLDFAST_SEEDS", "500")])
}

fn fuzz() -> Outcome {
    let seed = unused_seed().to_string();
    let environment = [("FUZZ_SECONDS", "600"), ("FUZZ_SEED", &seed)];
    rust_tests::run_chosen("holdfast-s3/it", &["fuzz", "--nocapture"], &environment)
}

/// A seed from which on nobody is likely to have looked.
fn unused_seed() -> u64 {
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    since_1970.as_secs() * 10_000
}
