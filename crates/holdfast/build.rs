//! Has the linker put the functions that serve small requests next to each other, in optimised builds for Linux.
//!
//! Scattered over the program they occupy over twice as many pages, and each page costs a TLB miss after a
//! context switch (decision 46). The order changes only the speed, so a linker that cannot read the script does without.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const SCRIPT: &str = "hot-functions.ld";

fn main() {
    println!("cargo::rerun-if-changed={SCRIPT}");
    // `mold -run` replaces the linker in this way.
    println!("cargo::rerun-if-env-changed=LD_PRELOAD");
    // Cargo remembers the path. That of a copy stays valid when the sources are moved.
    let script = PathBuf::from(variable("OUT_DIR")).join(SCRIPT);
    let is_wanted = variable("PROFILE") == "release" && variable("CARGO_CFG_TARGET_OS") == "linux";
    if is_wanted && fs::copy(SCRIPT, &script).is_ok() && linker_accepts(&script) {
        println!("cargo::rustc-link-arg-bins=-T{}", script.display());
    }
}

fn variable(name: &str) -> String {
    env::var(name).unwrap_or_default()
}

/// Links an empty program with the script, by the linker and the flags of this build.
fn linker_accepts(script: &Path) -> bool {
    let directory = PathBuf::from(variable("OUT_DIR"));
    let source = directory.join("empty.rs");
    let mut rustc = Command::new(variable("RUSTC"));
    rustc.arg(&source).arg("--out-dir").arg(&directory);
    rustc.args(["--target", &variable("TARGET")]);
    rustc.arg(format!("-Clink-arg=-T{}", script.display()));
    rustc.args(env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")));
    let flags = variable("CARGO_ENCODED_RUSTFLAGS");
    rustc.args(flags.split('\x1f').filter(|flag| !flag.is_empty()));
    fs::write(&source, "fn main() {}").is_ok() && rustc.output().is_ok_and(|linked| linked.status.success())
}
