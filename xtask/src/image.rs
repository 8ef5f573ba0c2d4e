//! `cargo xtask image`: the static binary, and the container image that holds it and nothing else.
//!
//! The binary is linked against glibc statically (`+crt-static`): it runs in an empty image, and
//! still resolves the names that a container engine serves. `--target` must be named, or the flag
//! would apply to build scripts and procedural macros, too, which cannot be linked so.

use crate::process::{self, cargo, command, option_value};
use crate::step::{Outcome, StepFailure};
use crate::{build, deb};
use std::path::{Path, PathBuf};

const TARGET: &str = "x86_64-unknown-linux-gnu";
/// What is shipped.
const PROFILE: &str = "dist";
/// What `deploy/compose.yaml` asks for.
const TAG: &str = "holdfast:latest";
/// The line of the recipe after which libraries come, if the binary wants any.
const TAKES_BINARY: &str = "COPY holdfast /holdfast\n";
const LIBRARIES: &str = "libraries";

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

/// Builds the static binary.
pub fn build(profile: &str) -> Outcome<PathBuf> {
    process::run(
        cargo()
            .args([
                "build",
                "--locked",
                "-p",
                "holdfast",
                "--target",
                TARGET,
                "--profile",
                profile,
            ])
            .env("RUSTFLAGS", "-C target-feature=+crt-static"),
    )?;
    let built = process::target_dir().join(TARGET).join(build::directory(profile));
    Ok(built.join("holdfast"))
}

/// Copies what a binary is linked against, if anything, to where it will look for it. What is
/// shipped is static; what tests and other builds have at hand is not, and would not start in an
/// empty image.
fn add_libraries(binary: &Path, to: &Path) -> Outcome<bool> {
    // It fails for what is linked against nothing.
    let Ok(told) = process::output(command("ldd").arg(binary)) else {
        return Ok(false);
    };
    let libraries = libraries(&told);
    for library in &libraries {
        let copy = to.join(library.trim_start_matches('/'));
        if let Some(dir) = copy.parent() {
            std::fs::create_dir_all(dir).map_err(StepFailure::because(format!("cannot make {}", dir.display())))?;
        }
        std::fs::copy(library, &copy).map_err(StepFailure::because(format!("cannot copy {library}")))?;
    }
    Ok(!libraries.is_empty())
}

/// The files that `ldd` names.
fn libraries(told: &str) -> Vec<&str> {
    told.split_whitespace().filter(|word| word.starts_with('/')).collect()
}

/// Builds an image of a binary. The directory that the engine is given holds what goes into it and
/// no more.
pub fn assemble(binary: &Path, tag: &str) -> Outcome {
    let dir = process::target_dir().join("image");
    if dir.exists() {
        std::fs::remove_dir_all(&dir).map_err(StepFailure::because(format!("cannot empty {}", dir.display())))?;
    }
    let make = |path: &Path| {
        std::fs::create_dir_all(path).map_err(StepFailure::because(format!("cannot make {}", path.display())))
    };
    make(&dir.join("data"))?;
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
