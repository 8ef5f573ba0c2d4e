//! Checks for what `ci` needs beyond cargo, and installs what is missing: a fresh Debian machine
//! with Rust only is enough. Running it again changes nothing.
//!
//! Distribution packages come from apt (as root, or through sudo); the Python clients live in a
//! virtual environment below `target/`, at the versions that `tests/clients/requirements.txt` pins,
//! because distributions ship old ones. Without root or apt, packages stay missing, and the tests
//! that need them are skipped.

use crate::process::{self, answers, command, workspace_root};
use crate::skipped;
use crate::step::{Outcome, StepFailure};
use std::path::{Path, PathBuf};

/// A program, how to see that it works, and the Debian package that brings it.
struct Tool {
    program: &'static str,
    probe: &'static [&'static str],
    package: &'static str,
}

/// `tomllib` came with Python 3.11, which the tests need.
const PYTHON_PROBE: &[&str] = &["-c", "import venv, ensurepip, tomllib"];

const TOOLS: &[Tool] = &[
    Tool {
        program: "python3",
        probe: PYTHON_PROBE,
        package: "python3-venv",
    },
    Tool {
        program: "openssl",
        probe: &["version"],
        package: "openssl",
    },
    Tool {
        program: "curl",
        probe: &["--version"],
        package: "curl",
    },
    Tool {
        program: "rclone",
        probe: &["version"],
        package: "rclone",
    },
    Tool {
        program: "s3cmd",
        probe: &["--version"],
        package: "s3cmd",
    },
    Tool {
        program: "restic",
        probe: &["version"],
        package: "restic",
    },
    // The browser before which the console is tested.
    Tool {
        program: "chromium",
        probe: &["--version"],
        package: "chromium",
    },
    // What hosts of their own are made of, for `faults`.
    Tool {
        program: "ip",
        probe: &["-V"],
        package: "iproute2",
    },
    Tool {
        program: "nft",
        probe: &["--version"],
        package: "nftables",
    },
    Tool {
        program: "mkfs.ext4",
        probe: &["-V"],
        package: "e2fsprogs",
    },
    Tool {
        program: "faketime",
        probe: &["--version"],
        package: "faketime",
    },
];

/// What only the tests of `soak` need.
const SOAK_TOOLS: &[Tool] = &[
    Tool {
        program: "mkfs.xfs",
        probe: &["-V"],
        package: "xfsprogs",
    },
    Tool {
        program: "mkfs.btrfs",
        probe: &["-V"],
        package: "btrfs-progs",
    },
    Tool {
        program: "mkntfs",
        probe: &["-V"],
        package: "ntfs-3g",
    },
    Tool {
        program: "mount.exfat-fuse",
        probe: &["-V"],
        package: "exfat-fuse",
    },
    // These two end with an error whatever they are asked.
    Tool {
        program: "which",
        probe: &["mkfs.exfat"],
        package: "exfatprogs",
    },
    Tool {
        program: "which",
        probe: &["zfs-fuse"],
        package: "zfs-fuse",
    },
    Tool {
        program: "fusermount3",
        probe: &["-V"],
        package: "fuse3",
    },
    Tool {
        program: "nats-server",
        probe: &["--version"],
        package: "nats-server",
    },
    Tool {
        program: "jq",
        probe: &["--version"],
        package: "jq",
    },
    // Clients with habits that no SDK has.
    Tool {
        program: "samtools",
        probe: &["--version"],
        package: "samtools",
    },
    Tool {
        program: "davix-put",
        probe: &["--version"],
        package: "davix",
    },
    Tool {
        program: "perl",
        probe: &["-MNet::Amazon::S3", "-e", "1"],
        package: "libnet-amazon-s3-perl",
    },
    Tool {
        program: "dpkg-shlibdeps",
        probe: &["--version"],
        package: "dpkg-dev",
    },
    // The units run in containers that borrow this machine's programs.
    Tool {
        program: "systemd-analyze",
        probe: &["--version"],
        package: "systemd",
    },
    Tool {
        program: "ps",
        probe: &["--version"],
        package: "procps",
    },
];

pub fn for_soak() -> Outcome {
    packages_of(SOAK_TOOLS)?;
    run()
}

pub fn run() -> Outcome {
    components()?;
    packages()?;
    promtool()?;
    minio();
    if !answers("python3", PYTHON_PROBE) {
        return Ok(());
    }
    python_environment(&environment_dir(), "tests/clients/requirements.txt")
}

/// Whether the Python environment exists. If it does not, notes that `what` is skipped.
pub fn has_python(what: &str) -> Outcome<bool> {
    if !python().exists() {
        run()?;
    }
    let exists = python().exists();
    if !exists {
        skipped::note(
            what,
            "Python 3.11 or later with venv is missing: apt-get install python3-venv",
        )?;
    }
    Ok(exists)
}

/// The Python interpreter that has boto3 and the aws command line.
pub fn python() -> PathBuf {
    environment_dir().join("bin/python")
}

fn environment_dir() -> PathBuf {
    process::target_dir().join("clients/venv")
}

/// The parts of the toolchain that check the code.
pub fn components() -> Outcome {
    for (component, subcommand) in [("rustfmt", "fmt"), ("clippy", "clippy")] {
        if process::output(process::cargo().args([subcommand, "--version"])).is_ok() {
            continue;
        }
        process::run(command("rustup").args(["component", "add", component])).map_err(|failure| {
            StepFailure::new(
                failure.to_string(),
                format!("install {component} for this toolchain, as your Rust was installed"),
            )
        })?;
    }
    Ok(())
}

/// Installs what comes from the distribution, where that is possible.
pub fn packages() -> Outcome {
    packages_of(TOOLS)
}

fn packages_of(tools: &[Tool]) -> Outcome {
    let missing: Vec<&str> = tools
        .iter()
        .filter(|tool| !answers(tool.program, tool.probe))
        .map(|tool| tool.package)
        .collect();
    if !missing.is_empty() && !can_install() {
        println!(
            "   Without root and apt, these packages stay missing: {}",
            missing.join(" ")
        );
        return Ok(());
    }
    install_packages(&missing)
}

fn can_install() -> bool {
    answers("apt-get", &["--version"]) && privileged().is_some()
}

pub fn install_packages(missing: &[&str]) -> Outcome {
    if missing.is_empty() {
        return Ok(());
    }
    install(missing)
}

/// Unpacks Debian's `prometheus` and `promtool` below `target/`, because installing them would start a server.
/// Debian 12 has both in one package. Where `promtool` is a package of its own, that is unpacked, too.
fn promtool() -> Outcome {
    let directory = process::target_dir().join("clients/promtool");
    let is_there =
        |name: &str| answers(name, &["--version"]) || answers(directory.join("usr/bin").join(name), &["--version"]);
    if is_there("promtool") && is_there("prometheus") {
        return Ok(());
    }
    let script = "mkdir -p \"$0\" && cd \"$0\" && apt-get download -qq prometheus && \
                  { apt-get download -qq promtool 2>/dev/null || true; } && \
                  for deb in ./*.deb; do dpkg -x \"$deb\" . && rm \"$deb\" || exit; done";
    let unpack = || process::run(command("sh").args(["-c", script]).arg(&directory));
    if !can_install() {
        // The download needs no root, but it needs lists of packages, which only root can update.
        if unpack().is_err() {
            println!("   Without root and apt, promtool stays missing.");
        }
        return Ok(());
    }
    // Installing nothing updates the lists of packages.
    unpack()
        .or_else(|_| install(&[]).and_then(|()| unpack()))
        .map_err(|failure| StepFailure::new(failure.to_string(), "install by hand: promtool, a part of Prometheus"))
}

/// Installs the store that imports are tested against. Without it, pytest lists those tests as skipped.
fn minio() {
    let packages = include_str!("../../tests/fixtures/minio-packages.txt").trim();
    if !answers("micromamba", &["--version"]) || from_conda_forge(packages, "bin/minio").is_err() {
        println!("   Without micromamba and conda-forge, MinIO stays missing.");
    }
}

/// The machine's Helm, or else conda-forge's. `ci` needs none, so [`run`] does not install it.
pub fn helm() -> Outcome<PathBuf> {
    if answers("helm", &["version"]) {
        return Ok("helm".into());
    }
    let package = include_str!("../../tests/fixtures/helm-package.txt").trim();
    from_conda_forge(package, "bin/helm")
        .map_err(|_| StepFailure::new("Helm is missing", "install helm, or micromamba, which then fetches it"))
}

/// Installs packages, separated by spaces, below `target/`, and returns a path within them.
pub fn from_conda_forge(packages: &str, path: &str) -> Outcome<PathBuf> {
    let prefix = process::target_dir()
        .join("conda")
        .join(packages.replace(['=', ' '], "-"));
    let program = prefix.join(path);
    if !program.exists() {
        let mut create = command("micromamba");
        create.args(["create", "-qy", "--override-channels", "-c", "conda-forge", "-p"]);
        process::run(create.arg(&prefix).args(packages.split(' ')))
            .map_err(|failure| StepFailure::new(failure.to_string(), "install micromamba"))?;
    }
    Ok(program)
}

fn install(missing: &[&str]) -> Outcome {
    let by_hand = format!("install by hand: {}", missing.join(" "));
    if !answers("apt-get", &["--version"]) {
        return Err(StepFailure::new(
            "this is not a Debian, and some clients are missing",
            by_hand,
        ));
    }
    let apt_get = privileged().ok_or_else(|| {
        StepFailure::new(
            "some clients are missing, and neither root nor sudo without a password is at hand",
            format!(
                "run as root: apt-get update && apt-get install -y {}",
                missing.join(" ")
            ),
        )
    })?;
    let apt = |arguments: &[&str]| {
        // In a session of its own, so that Ctrl-C leaves no package half installed.
        let mut apt = command("setsid");
        process::run(
            apt.arg("--wait")
                .args(apt_get)
                .args(["-o", "DPkg::Lock::Timeout=300"])
                .args(arguments)
                .env("DEBIAN_FRONTEND", "noninteractive"),
        )
        .map_err(|failure| StepFailure::new(failure.to_string(), by_hand.clone()))
    };
    apt(&["update", "-qq"])?;
    let mut install = vec!["install", "-y", "-qq", "--no-install-recommends"];
    install.extend(missing);
    apt(&install)
}

/// How apt-get is called with the rights it needs, if at all.
fn privileged() -> Option<&'static [&'static str]> {
    if is_root() {
        return Some(&["apt-get"]);
    }
    answers("sudo", &["-n", "true"]).then_some(&["sudo", "-n", "DEBIAN_FRONTEND=noninteractive", "apt-get"])
}

pub fn is_root() -> bool {
    process::output(command("id").arg("-u")).is_ok_and(|uid| uid.trim() == "0")
}

/// Makes a virtual environment with the packages of a requirements file, which must name boto3.
pub fn python_environment(environment: &Path, requirements_file: &str) -> Outcome {
    let requirements_path = workspace_root().join(requirements_file);
    let requirements = std::fs::read_to_string(&requirements_path).map_err(StepFailure::because(format!(
        "cannot read {}",
        requirements_path.display()
    )))?;
    let python = environment.join("bin/python");
    // What was installed last time: a changed pin must be noticed, an unchanged one costs nothing.
    let stamp = environment.join("holdfast-requirements.txt");
    let installed = std::fs::read_to_string(&stamp).is_ok_and(|stamped| stamped == requirements);
    if installed && answers(&python, &["-c", "import boto3"]) {
        return Ok(());
    }
    process::run(command("python3").args(["-m", "venv", "--clear"]).arg(environment))?;
    process::run(
        command(python)
            .args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check"])
            // Python compiles what a test imports, which is a small part of these packages.
            .args(["--no-compile", "-r"])
            .arg(&requirements_path),
    )
    .map_err(|failure| {
        StepFailure::new(
            failure.to_string(),
            "the Python clients come from pypi.org: is it reachable?",
        )
    })?;
    process::write_file(&stamp, &requirements)
}
