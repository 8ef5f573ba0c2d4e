//! The static build of `holdfast` for this machine's architecture.
//!
//! The binary is linked against glibc statically (`+crt-static`): it runs in an empty image, and
//! still resolves the names that a container engine serves. `--target` must be named, or the flag
//! would apply to build scripts and procedural macros, too, which cannot be linked so.

use crate::build;
use crate::process::{self, cargo, command};
use crate::step::{Outcome, StepFailure};
use std::path::PathBuf;
use std::process::Command;

/// `resolver.rs` of the program explains the option for the linker.
const STATIC_FLAGS: &str = "-C target-feature=+crt-static -C link-arg=-Wl,--wrap=getaddrinfo";
/// The first glibc that reads `/etc/hosts` and asks DNS without loading a module.
const GLIBC_MIN: [u32; 2] = [2, 34];

/// The command that builds the program, and the file that it writes.
pub fn prepare(profile: &str) -> Outcome<(Command, PathBuf)> {
    let glibc = process::output(command("getconf").arg("GNU_LIBC_VERSION"))?;
    if !has_built_in_resolver(&glibc) {
        return Err(StepFailure::new(
            format!(
                "a static program with {} could not resolve names on other hosts",
                glibc.trim()
            ),
            "build it on Debian 12, Ubuntu 22.04 or later",
        ));
    }
    let target = target();
    let mut build = cargo();
    build.args(["build", "--locked", "-p", "holdfast"]);
    build.args(["--target", &target, "--profile", profile]);
    build.env("RUSTFLAGS", flags(&target));
    let dir = process::target_dir().join(target).join(build::directory(profile));
    Ok((build, dir.join("holdfast")))
}

pub fn target() -> String {
    format!("{}-unknown-linux-gnu", std::env::consts::ARCH)
}

/// The compiler's flags for a static program.
pub fn flags(target: &str) -> String {
    // On arm64, static glibc reaches only 4,096 entries of the global offset table, and position-independent Rust can fill
    // them. rustc makes no position-independent static program for that target anyway.
    if target.starts_with("aarch64") {
        format!("{STATIC_FLAGS} -C relocation-model=static")
    } else {
        STATIC_FLAGS.to_owned()
    }
}

fn has_built_in_resolver(glibc: &str) -> bool {
    let version = glibc.trim().trim_start_matches("glibc ").split('.');
    version.map_while(|number| number.parse::<u32>().ok()).ge(GLIBC_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_glibc_is_refused() {
        let versions = ["glibc 2.9\n", "glibc 2.33\n", "glibc 2.34\n", "glibc 2.40.9000\n"];
        assert_eq!(versions.map(has_built_in_resolver), [false, false, true, true]);
    }
}
