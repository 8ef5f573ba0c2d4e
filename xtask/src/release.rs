//! `cargo xtask release`: the files of a release for this machine's architecture, in one directory.
//!
//! **Invariants.** The archive, the package and the images hold the same program, and its licence
//! texts. `SHA256SUMS` is written last, so a directory that has it is complete.
//!
//! **Weak**: nothing is signed, and two runs do not give the same bytes.

use crate::process::{self, command};
use crate::step::{Outcome, StepFailure};
use crate::{deb, image, notices, program, setup, system_files};
use std::path::{Path, PathBuf};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// What the archive has beside the program and the licences, for a machine without Debian's packages.
const ARCHIVE_FILES: [&str; 7] = [
    "deploy/alerts.yaml",
    "deploy/backup/holdfast-backup.env",
    "deploy/backup/holdfast-backup.service",
    "deploy/backup/holdfast-backup.timer",
    "deploy/debian/holdfast.sysusers",
    "deploy/holdfast.service",
    "deploy/holdfast.toml",
];

pub fn run(arguments: &[String]) -> Outcome {
    if process::has_flag(arguments, "--profile") {
        return Err(StepFailure::new(
            "a release takes no --profile, because its program would lack the training",
            "leave it out, or pack a build that you have with --binary FILE",
        ));
    }
    // The build takes long, so a missing tool must show before it.
    let tools = ReleaseTools::find()?;
    let binary = program::chosen(arguments)?;
    let dir = files_dir();
    assemble(&tools, &binary, &format!("holdfast:{VERSION}"), &dir)?;
    println!("\n{}", process::output(command("du").args(["-ah"]).arg(&dir))?);
    if !system_files::libraries_of(&binary).is_empty() {
        println!("   This binary is not static. Use these files for tests only.");
    }
    Ok(())
}

pub fn files_dir() -> PathBuf {
    process::target_dir().join("release-files")
}

pub struct ReleaseTools {
    helm: PathBuf,
    /// As Debian and container images name it: `amd64` or `arm64`.
    architecture: String,
}

impl ReleaseTools {
    pub fn find() -> Outcome<Self> {
        if !deb::has_tools() {
            return Err(deb::no_tools());
        }
        if !image::has_engine() {
            return Err(image::no_engine());
        }
        if !Path::new(image::PUBLIC_AUTHORITIES).exists() {
            let what = "the image needs the certificates of the public authorities";
            return Err(StepFailure::new(what, "apt-get install ca-certificates"));
        }
        system_files::require_tools()?;
        Ok(Self {
            helm: setup::helm()?,
            architecture: deb::architecture()?,
        })
    }
}

/// Fills `dir`, which is emptied first. The images stay in the engine, too, as `tag` and `tag-minio`.
pub fn assemble(tools: &ReleaseTools, binary: &Path, tag: &str, dir: &Path) -> Outcome {
    let version = process::output(command(binary).arg("--version"))?;
    if !version.split_whitespace().any(|word| word == VERSION) {
        return Err(StepFailure::new(
            format!("{} is `{}`, not {VERSION}", binary.display(), version.trim()),
            "build it from this checkout, or leave out --binary",
        ));
    }
    process::empty_dir(dir)?;
    let name = format!("holdfast-{VERSION}-linux-{}", tools.architecture);
    let file = |ending: &str| dir.join(format!("{name}{ending}"));
    let scratch = dir.join("unfinished");

    let licences = scratch.join(&name).join("licences");
    let missing = notices::write(&licences)?;
    if !missing.is_empty() {
        return Err(StepFailure::new(
            format!("licence texts are missing: {}", missing.join(", ")),
            "make the release on Debian or Ubuntu, with Rust from rustup",
        ));
    }
    copy(&licences.join(notices::LIST), &file("-dependencies.tsv"))?;
    let debug_data = scratch.join("holdfast.debug");
    deb::split_debug_data(binary, &scratch.join(&name).join("holdfast"), &debug_data)?;
    process::output(
        command("cp")
            .arg("--parents")
            .args(ARCHIVE_FILES)
            .arg(scratch.join(&name)),
    )?;
    let mut tar = command("tar");
    tar.args([
        "--sort=name",
        "--owner=root:0",
        "--group=root:0",
        "--mode=u=rwX,go=rX",
        "-czf",
    ]);
    process::run(tar.arg(file(".tar.gz")).arg("-C").arg(&scratch).arg(&name))?;

    println!("   packing the Debian packages");
    deb::assemble(binary, &scratch.join("deb"), "xz")?;
    for package in ["holdfast", "holdfast-dbgsym"].map(|package| deb::file_name(package, &tools.architecture)) {
        copy(&scratch.join("deb").join(&package), &dir.join(&package))?;
    }

    image::assemble(binary, tag)?;
    save_image(tag, &file("-image.tar"))?;
    let minio_tag = format!("{tag}-minio");
    image::assemble_for_minio(binary, &minio_tag)?;
    save_image(&minio_tag, &file("-image-minio.tar"))?;

    let mut helm = command(&tools.helm);
    process::output(helm.args(["package", "deploy/helm/holdfast", "--destination"]).arg(dir))?;
    let dashboard = dir.join(format!("holdfast-{VERSION}-grafana.json"));
    copy(Path::new("deploy/grafana/holdfast.json"), &dashboard)?;

    std::fs::remove_dir_all(&scratch).map_err(StepFailure::because(format!("cannot remove {}", scratch.display())))?;
    let sums = process::output(
        command("sh")
            .args(["-c", "chmod 644 * && sha256sum *"])
            .current_dir(dir),
    )?;
    process::write_file(&dir.join("SHA256SUMS"), &sums)
}

/// Writes `file` with the further ending `.gz`.
fn save_image(tag: &str, file: &Path) -> Outcome {
    process::run(command("docker").args(["save", tag, "--output"]).arg(file))?;
    process::run(command("gzip").arg("--no-name").arg(file))
}

fn copy(from: &Path, to: &Path) -> Outcome {
    process::output(command("cp").args([from, to])).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The chart is also installed from a clone, so `helm package --version` would not be enough.
    #[test]
    fn the_chart_has_the_version_of_the_program() {
        let chart = include_str!("../../deploy/helm/holdfast/Chart.yaml");
        let lines = format!("\nversion: {VERSION}\nappVersion: \"{VERSION}\"\n");
        assert!(chart.contains(&lines), "Chart.yaml must have{lines}");
    }

    /// `--profile` once packed an untrained program as a release, and said nothing.
    #[test]
    fn a_release_refuses_a_profile() {
        let failure = run(&["--profile", "unknown"].map(String::from)).expect_err("the option is refused");
        assert!(failure.to_string().contains("takes no --profile"), "{failure}");
    }
}
