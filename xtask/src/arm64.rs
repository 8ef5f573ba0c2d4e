//! `cargo xtask arm64`: builds the static program for arm64, and tests what may differ between architectures.
//!
//! That is the vector code, the bytes of each format, and the calls of the C library. An arm64 machine runs the tests
//! itself, and any other runs them under qemu-user.
//!
//! **Weak**: qemu keeps the memory order and the kernel of its host, and version 7.2 lacks `preadv2`, so every read may wait.
//! The tests run an unoptimised build, so they miss bugs that appear only with compiler optimisations.

use crate::build::{self, CHECKED};
use crate::process::{self, answers, command};
use crate::rust_tests::TestProgram;
use crate::step::{Outcome, StepFailure};
use crate::{setup, skipped, static_build};
use std::path::{Path, PathBuf};
use std::process::Command;

const TARGET: &str = "aarch64-unknown-linux-gnu";
const IS_NATIVE: bool = cfg!(target_arch = "aarch64");
const C_COMPILER: &str = if IS_NATIVE { "cc" } else { "aarch64-linux-gnu-gcc" };
/// The toolchain for a machine whose own Rust lacks the arm64 target. conda-forge has that target only up to Rust 1.94,
/// so our crates must compile with 1.94.
const CONDA_RUST: &str = "rust=1.94 rust-std-aarch64-unknown-linux-gnu=1.94";

/// Test programs, each with filters for the names of its tests. The empty filter takes all.
const RUST_TESTS: &[(&str, &[&str])] = &[
    ("holdfast-digest/holdfast_digest", &[""]),
    ("holdfast-erasure/holdfast_erasure", &[""]),
    ("holdfast-erasure/it", &[""]),
    ("holdfast-s3/holdfast_s3", &["checksum", "encoding::"]),
    ("holdfast-s3/it", &["golden"]),
    ("holdfast-core/holdfast_core", &["golden"]),
    ("holdfast-core/it", &["golden"]),
    (
        "holdfast-store/holdfast_store",
        &[
            "keep_their_bytes",
            "row::",
            "buffers::",
            "direct::",
            "shared_buffers::",
            "is_in_no_cache",
        ],
    ),
    ("holdfast-node/holdfast_node", &["_format", "peer::record::"]),
    ("holdfast-objects/holdfast_objects", &["encryption::golden"]),
    ("holdfast/holdfast", &["allocator::"]),
];

const PYTHON_TESTS: &[&str] = &[
    "tests/platforms/test_three_nodes.py",
    "tests/platforms/test_static_names.py",
    "tests/platforms/test_witness_memory.py",
    "tests/backups/test_format.py::test_an_earlier_archive_is_restored",
    "tests/clients/test_releases.py::releases-short",
];

pub fn run() -> Outcome {
    setup::run()?;
    let machine = Machine::prepare()?;
    let mut everything = vec!["--bins", "--no-default-features"];
    everything.extend(["--features", "holdfast/fast-md5,holdfast/mimalloc"]);
    let packages = RUST_TESTS.iter().filter_map(|(program, _)| program.split('/').next());
    everything.extend(packages.flat_map(|package| ["-p", package]));
    machine.run_rust_tests(&machine.build(&everything)?, RUST_TESTS)?;
    // Alone, this crate has the MD5 of `./demo`.
    machine.run_rust_tests(&machine.build(&["-p", "holdfast-digest"])?, &RUST_TESTS[..1])?;

    let binary = format!("--binary={}", directory().join(TARGET).join("demo/holdfast").display());
    let mut pytest = machine.command(&setup::python());
    pytest.args(["-m", "pytest", "--verbose", &binary]).args(PYTHON_TESTS);
    pytest.arg(format!("--note-skips={}", skipped::file()?.display()));
    if !IS_NATIVE {
        let native = build::program("holdfast", CHECKED)?;
        pytest.arg(format!("--native-binary={}", native.display()));
    }
    process::run(pytest.env("CC", C_COMPILER))
}

/// Another compiler would replace what the usual one has built for the host.
fn directory() -> PathBuf {
    process::target_dir().join("arm64")
}

struct Machine {
    /// Another compiler than the usual one.
    rustc: Option<PathBuf>,
    qemu: Option<PathBuf>,
}

impl Machine {
    fn prepare() -> Outcome<Self> {
        if IS_NATIVE {
            return Ok(Self {
                rustc: None,
                qemu: None,
            });
        }
        if !answers(C_COMPILER, &["--version"]) {
            setup::install_packages(&["gcc-aarch64-linux-gnu", "libc6-dev-arm64-cross"])?;
        }
        let library = process::output(command("rustc").args(["--print", "target-libdir", "--target", TARGET]))?;
        let rustc = (!Path::new(library.trim()).exists()).then(|| setup::from_conda_forge(CONDA_RUST, "bin/rustc"));
        let machine = Self {
            rustc: rustc.transpose()?,
            qemu: Some(qemu()?),
        };
        // The build takes long, so a kernel that refuses must show before it.
        process::output(&mut machine.command(Path::new("true"))).map_err(|_| {
            StepFailure::new(
                "a user namespace cannot mount a binfmt_misc of its own",
                "use Linux 6.7 or later, with iproute2, and be root if user namespaces are restricted",
            )
        })?;
        Ok(machine)
    }

    /// Builds packages with their tests, linked as a release is.
    fn build(&self, choice: &[&str]) -> Outcome<Vec<TestProgram>> {
        let mut build = process::cargo();
        build.args(["build", "--locked", "--tests", "--target", TARGET, "--target-dir"]);
        build.arg(directory()).args(choice);
        // Tests always unwind, so a program that aborts would compile every crate a second time.
        build.args(["--profile", "demo", "--config", "profile.demo.panic='unwind'"]);
        build.env("RUSTFLAGS", static_build::flags(TARGET));
        build.env("CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER", C_COMPILER);
        build.env("RUSTC_WRAPPER", process::workspace_root().join("xtask/compile-arm64"));
        if let Some(rustc) = &self.rustc {
            build.arg("--ignore-rust-version").env("RUSTC", rustc);
        }
        process::run(&mut build)?;
        let messages = process::output(build.arg("--message-format=json"))?;
        Ok(messages.lines().filter_map(TestProgram::announced_by).collect())
    }

    fn run_rust_tests(&self, programs: &[TestProgram], tests: &[(&str, &[&str])]) -> Outcome {
        for (name, filters) in tests {
            for filter in *filters {
                let mut has_tests = false;
                // The library and the binary of `holdfast` have the same name.
                for program in programs.iter().filter(|program| program.name == *name) {
                    let mut tests = self.command(&program.file);
                    let result = process::run_for_last_line(tests.arg(filter).env("PROPTEST_RNG_SEED", "1"))?;
                    has_tests |= !result.contains(" 0 passed");
                }
                if !has_tests {
                    let what = format!("no test of {name} matches `{filter}`");
                    return Err(StepFailure::new(what, format!("correct RUST_TESTS in {}", file!())));
                }
            }
        }
        Ok(())
    }

    /// A command that can start arm64 programs. Under qemu it has a network of its own, and leaves no process behind.
    fn command(&self, program: &Path) -> Command {
        let Some(qemu) = &self.qemu else {
            return command(program);
        };
        let mut emulated = command("unshare");
        emulated.args(["--map-root-user", "--net", "--pid", "--kill-child", "--mount-proc"]);
        emulated.arg("xtask/with-qemu").args([qemu, program]);
        // This is the processor of Graviton 2 and Ampere Altra.
        emulated.env("QEMU_CPU", "neoverse-n1");
        emulated
    }
}

/// Unpacks Debian's qemu. Installing it would register it for the whole machine.
fn qemu() -> Outcome<PathBuf> {
    let directory = directory().join("qemu");
    let program = directory.join("usr/bin/qemu-aarch64-static");
    if !program.exists() {
        process::empty_dir(&directory)?;
        let script = "apt-get download -qq qemu-user-static && dpkg -x ./*.deb . && rm ./*.deb";
        process::run(command("sh").args(["-c", script]).current_dir(directory))
            .map_err(|failure| StepFailure::new(failure.to_string(), "run as root: apt-get update"))?;
    }
    Ok(program)
}
