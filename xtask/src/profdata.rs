//! `llvm-profdata`, which merges the profiles that the processes of an instrumented program write.
//!
//! The format of those files changes with the major version of LLVM, so the tool must have that of the compiler.

use crate::process::{self, command};
use crate::step::{Outcome, StepFailure};
use crate::{setup, static_build};
use std::path::{Path, PathBuf};

const VARIABLE: &str = "LLVM_PROFDATA";

pub struct Profdata(PathBuf);

impl Profdata {
    /// Takes the tool that `LLVM_PROFDATA` names, or else that of the toolchain, the `PATH` or conda-forge.
    pub fn find() -> Outcome<Self> {
        let rustc = process::output(command("rustc").arg("-vV"))?;
        let major = llvm_major(&rustc).ok_or_else(|| StepFailure::new("`rustc -vV` names no version of LLVM", ""))?;
        // Old versions know `--version` only after a subcommand.
        let fits = |tool: &PathBuf| {
            process::output(command(tool).args(["merge", "--version"]))
                .is_ok_and(|text| llvm_major(&text) == Some(major))
        };
        if let Some(named) = std::env::var_os(VARIABLE) {
            let what = format!("{VARIABLE}={} is no llvm-profdata of LLVM {major}", named.display());
            let failure = StepFailure::new(what, "name one of that version, or unset the variable");
            return Some(named.into()).filter(fits).map(Self).ok_or(failure);
        }
        let sysroot = process::output(command("rustc").args(["--print", "sysroot"]))?;
        let of_toolchain = format!(
            "{}/lib/rustlib/{}/bin/llvm-profdata",
            sysroot.trim(),
            static_build::target()
        );
        let installed = [
            of_toolchain,
            "llvm-profdata".to_owned(),
            format!("llvm-profdata-{major}"),
        ];
        let fetched = || setup::from_conda_forge(&format!("llvm-tools={major}"), "bin/llvm-profdata").ok();
        let found = installed.map(PathBuf::from).into_iter().find(fits);
        found.or_else(|| fetched().filter(fits)).map(Self).ok_or_else(|| {
            StepFailure::new(
                format!("the shipped program needs llvm-profdata of LLVM {major}, which is the compiler's version"),
                format!("run `rustup component add llvm-tools`, or name the tool in {VARIABLE}"),
            )
        })
    }

    /// Merges all files of `dir`, and fails if one of them is incomplete.
    pub fn merge(&self, dir: &Path, profile: &Path) -> Outcome {
        process::run(
            command(&self.0)
                .args(["merge", "--failure-mode=any", "-o"])
                .args([profile, dir]),
        )
    }

    /// Also counts the functions that never ran.
    pub fn function_count(&self, profile: &Path) -> Outcome<usize> {
        let summary = process::output(command(&self.0).arg("show").arg(profile))?;
        let count = summary
            .lines()
            .find_map(|line| line.strip_prefix("Total functions: ")?.parse().ok());
        count.ok_or_else(|| StepFailure::new(format!("llvm-profdata counts no functions in: {summary}"), ""))
    }
}

fn llvm_major(text: &str) -> Option<u32> {
    let (_, version) = text.split_once("LLVM version")?;
    version.trim_start_matches([':', ' ']).split('.').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_is_read_as_the_compiler_and_the_tools_print_it() {
        let texts = [
            "release: 1.95.0\nLLVM version: 22.1.2\n",
            "LLVM (http://llvm.org/):\n  LLVM version 22.1.2-rust-1.95.0-stable\n",
            "Debian LLVM version 14.0.6\n",
            "Unknown command!\n",
        ];
        assert_eq!(texts.map(llvm_major), [Some(22), Some(22), Some(14), None]);
    }
}
