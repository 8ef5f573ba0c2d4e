//! Passes the linker script `hot-functions.ld` to Linux release builds. It makes the hot code of small requests contiguous.
//!
//! That code then spans less than half as many pages, which should mean fewer TLB misses (decision 46). The script
//! affects only speed, so it is omitted if the linker rejects it.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const SCRIPT: &str = "hot-functions.ld";

fn main() {
    println!("cargo::rerun-if-changed={SCRIPT}");
    // `mold -run` swaps the linker through `LD_PRELOAD`, which invalidates the probe's result.
    println!("cargo::rerun-if-env-changed=LD_PRELOAD");
    // Cargo caches the link argument. A copy in `OUT_DIR` keeps its path valid if the checkout is moved.
    let script = PathBuf::from(variable("OUT_DIR")).join(SCRIPT);
    let is_wanted = variable("PROFILE") == "release" && variable("CARGO_CFG_TARGET_OS") == "linux";
    if is_wanted && fs::copy(SCRIPT, &script).is_ok() && linker_accepts(&script) {
        println!("cargo::rustc-link-arg-bins=-T{}", script.display());
    }
}

fn variable(name: &str) -> String {
    env::var(name).unwrap_or_default()
}

/// Probes whether this build's linker supports the script, by linking an empty program with the same target and flags.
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
