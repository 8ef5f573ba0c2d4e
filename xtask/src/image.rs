//! `cargo xtask image`: the static binary, and the container image that holds it, its licences, and the
//! certificates of the public authorities. With `--minio` it builds a second image, which also has a shell
//! and tools, and takes the place of MinIO's.

use crate::process::{self, command, has_flag, option_value};
use crate::step::{Outcome, StepFailure};
use crate::{deb, notices, program, system_files};
use std::path::{Path, PathBuf};

/// What `deploy/compose.yaml` asks for.
const TAG: &str = "holdfast:latest";
const MINIO_TAG: &str = "holdfast:minio";
/// The line of the recipe after which libraries come, if the binary wants any.
const TAKES_BINARY: &str = "COPY holdfast /holdfast\n";
/// The directory for the files that an image takes from this machine.
const SYSTEM: &str = "system";
/// Debian's copy of Mozilla's list. The machine's own bundle may also hold private authorities, which must not be shipped.
pub const PUBLIC_AUTHORITIES: &str = "/usr/share/ca-certificates/mozilla";

pub fn run(arguments: &[String]) -> Outcome {
    if !has_engine() {
        return Err(no_engine());
    }
    let is_for_minio = has_flag(arguments, "--minio");
    if is_for_minio {
        // The build takes long, so a missing tool must show before it.
        system_files::require_tools()?;
    }
    let tag = option_value(arguments, "--tag").unwrap_or(if is_for_minio { MINIO_TAG } else { TAG });
    let binary = program::chosen(arguments)?;
    if is_for_minio {
        assemble_for_minio(&binary, tag)?;
        println!("   {tag} is built; name it in the place of MinIO's image: docs/operate/from-minio.md");
    } else {
        assemble(&binary, tag)?;
        println!("   {tag} is built; run five nodes of it: docker-compose -f deploy/compose.yaml up");
    }
    Ok(())
}

/// Whether containers can be built and run here.
pub fn has_engine() -> bool {
    process::answers("docker", &["info"])
}

/// What to say where they cannot.
pub fn no_engine() -> StepFailure {
    StepFailure::new(
        "no container engine answers (`docker info`)",
        "install docker and docker-compose, and run as a user that may use them",
    )
}

/// Without these, no webhook, identity provider, remote or archive could be reached over HTTPS.
fn add_authorities(dir: &Path) -> Outcome {
    let bundle = dir.join("ca-certificates.crt");
    if !Path::new(PUBLIC_AUTHORITIES).exists() {
        println!("   {PUBLIC_AUTHORITIES} is missing, so the image trusts no authority until you mount a bundle.");
        return process::write_file(&bundle, "");
    }
    // Unlike `cat`, `awk` ends each file's last line.
    let certificates = process::output(
        command("sh")
            .args(["-c", "awk 1 *.crt"])
            .current_dir(PUBLIC_AUTHORITIES),
    )?;
    let licence = dir.join("licences/ca-certificates.txt");
    process::output(
        command("cp")
            .arg("/usr/share/doc/ca-certificates/copyright")
            .arg(licence),
    )?;
    process::write_file(&bundle, &certificates)
}

/// Builds an image of a binary.
pub fn assemble(binary: &Path, tag: &str) -> Outcome {
    let dir = build_context(binary, tag)?;
    process::empty_dir(&dir.join("data"))?;
    let recipe = process::workspace_root().join("deploy/Dockerfile");
    let recipe = std::fs::read_to_string(recipe).map_err(StepFailure::because("cannot read deploy/Dockerfile"))?;
    let recipe = if dir.join(SYSTEM).exists() {
        recipe.replace(TAKES_BINARY, &format!("{TAKES_BINARY}COPY {SYSTEM} /\n"))
    } else {
        recipe
    };
    process::write_file(&dir.join("Dockerfile"), &recipe)?;
    docker_build(&dir, tag)
}

/// Builds the image that takes the place of MinIO's.
pub fn assemble_for_minio(binary: &Path, tag: &str) -> Outcome {
    let dir = build_context(binary, tag)?;
    system_files::add_tools(&dir.join(SYSTEM), &dir.join("licences"))?;
    process::output(command("cp").args(["-R", "deploy/minio/."]).arg(&dir))?;
    // Any user may run the image, whatever the umask of this build.
    process::output(command("chmod").args(["-R", "u=rwX,go=rX"]).arg(&dir))?;
    docker_build(&dir, tag)
}

/// Fills the directory that the engine is given with what both images hold, and no more.
fn build_context(binary: &Path, tag: &str) -> Outcome<PathBuf> {
    let dir = process::target_dir().join("image");
    process::empty_dir(&dir)?;
    notices::write(&dir.join("licences"))?;
    add_authorities(&dir)?;
    let debug_data = process::target_dir()
        .join("image-debug")
        .join(tag.replace([':', '/'], "-"));
    deb::split_debug_data(binary, &dir.join("holdfast"), &debug_data.join("holdfast.debug"))?;
    // What is shipped is static. What tests and other builds have at hand is not, and would not start in an empty image.
    system_files::add_libraries(&system_files::libraries_of(binary), &dir.join(SYSTEM))?;
    Ok(dir)
}

fn docker_build(dir: &Path, tag: &str) -> Outcome {
    let build = ["build", "--quiet", "--network=none", "--tag", tag];
    process::run(command("docker").args(build).arg(dir))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_recipe_has_the_line_after_which_libraries_come() {
        assert!(include_str!("../../deploy/Dockerfile").contains(TAKES_BINARY));
    }
}
