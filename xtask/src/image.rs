//! `cargo xtask image`: the static binary, and the container image that holds it, its licences, and the
//! certificates of the public authorities.
//!
//! The binary is linked against glibc statically (`+crt-static`): it runs in an empty image, and
//! still resolves the names that a container engine serves. `--target` must be named, or the flag
//! would apply to build scripts and procedural macros, too, which cannot be linked so.

use crate::process::{self, cargo, command, option_value};
use crate::step::{Outcome, StepFailure};
use crate::{build, deb, notices};
use std::path::{Path, PathBuf};

/// What is shipped.
pub const PROFILE: &str = "dist";
/// What `deploy/compose.yaml` asks for.
const TAG: &str = "holdfast:latest";
/// The line of the recipe after which libraries come, if the binary wants any.
const TAKES_BINARY: &str = "COPY holdfast /holdfast\n";
const LIBRARIES: &str = "libraries";
/// Debian's copy of Mozilla's list. The machine's own bundle may also hold private authorities, which must not be shipped.
pub const PUBLIC_AUTHORITIES: &str = "/usr/share/ca-certificates/mozilla";

pub fn run(arguments: &[String]) -> Outcome {
    if !has_engine() {
        return Err(no_engine());
    }
    let tag = option_value(arguments, "--tag").unwrap_or(TAG);
    let binary = match option_value(arguments, "--binary") {
        Some(path) => process::workspace_root().join(path),
        None => build(option_value(arguments, "--profile").unwrap_or(PROFILE))?,
    };
    assemble(&binary, tag)?;
    println!("   {tag} is built; run five nodes of it: docker-compose -f deploy/compose.yaml up");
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

/// Builds the static binary for this machine's architecture.
pub fn build(profile: &str) -> Outcome<PathBuf> {
    let target = format!("{}-unknown-linux-gnu", std::env::consts::ARCH);
    process::run(
        cargo()
            .args([
                "build",
                "--locked",
                "-p",
                "holdfast",
                "--target",
                &target,
                "--profile",
                profile,
            ])
            .env("RUSTFLAGS", "-C target-feature=+crt-static"),
    )?;
    let built = process::target_dir().join(target).join(build::directory(profile));
    Ok(built.join("holdfast"))
}

/// Copies what a binary is linked against, if anything, to where it will look for it. What is
/// shipped is static; what tests and other builds have at hand is not, and would not start in an
/// empty image.
fn add_libraries(binary: &Path, to: &Path) -> Outcome<bool> {
    let libraries = libraries_of(binary);
    for library in &libraries {
        let copy = to.join(library.trim_start_matches('/'));
        if let Some(dir) = copy.parent() {
            std::fs::create_dir_all(dir).map_err(StepFailure::because(format!("cannot make {}", dir.display())))?;
        }
        std::fs::copy(library, &copy).map_err(StepFailure::because(format!("cannot copy {library}")))?;
    }
    Ok(!libraries.is_empty())
}

/// The shared libraries that a binary needs. A static one needs none.
pub fn libraries_of(binary: &Path) -> Vec<String> {
    // It fails for what is linked against nothing.
    let told = process::output(command("ldd").arg(binary)).unwrap_or_default();
    libraries(&told).into_iter().map(str::to_owned).collect()
}

/// The files that `ldd` names.
fn libraries(told: &str) -> Vec<&str> {
    told.split_whitespace().filter(|word| word.starts_with('/')).collect()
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

/// Builds an image of a binary. The directory that the engine is given holds what goes into it and
/// no more.
pub fn assemble(binary: &Path, tag: &str) -> Outcome {
    let dir = process::target_dir().join("image");
    process::empty_dir(&dir)?;
    process::empty_dir(&dir.join("data"))?;
    notices::write(&dir.join("licences"))?;
    add_authorities(&dir)?;
    let debug_data = process::target_dir()
        .join("image-debug")
        .join(tag.replace([':', '/'], "-"));
    deb::split_debug_data(binary, &dir.join("holdfast"), &debug_data.join("holdfast.debug"))?;
    let recipe = process::workspace_root().join("deploy/Dockerfile");
    let recipe = std::fs::read_to_string(recipe).map_err(StepFailure::because("cannot read deploy/Dockerfile"))?;
    let recipe = if add_libraries(binary, &dir.join(LIBRARIES))? {
        recipe.replace(TAKES_BINARY, &format!("{TAKES_BINARY}COPY {LIBRARIES} /\n"))
    } else {
        recipe
    };
    process::write_file(&dir.join("Dockerfile"), &recipe)?;
    process::run(command("docker").args(["build", "--quiet", "--tag", tag]).arg(&dir))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libraries_are_told_by_their_files() {
        let told = "\tlinux-vdso.so.1 (0x00007f83)\n\tlibm.so.6 => /lib/x86_64-linux-gnu/libm.so.6 (0x00007f83)\n\
                    \t/lib64/ld-linux-x86-64.so.2 (0x00007f83)\n";
        assert_eq!(
            libraries(told),
            ["/lib/x86_64-linux-gnu/libm.so.6", "/lib64/ld-linux-x86-64.so.2"]
        );
        assert!(libraries("\tstatically linked\n").is_empty());
    }

    #[test]
    fn the_recipe_has_the_line_after_which_libraries_come() {
        assert!(include_str!("../../deploy/Dockerfile").contains(TAKES_BINARY));
    }
}
