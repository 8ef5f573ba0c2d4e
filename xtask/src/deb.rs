//! `cargo xtask deb`: the Debian package `holdfast`, and `holdfast-dbgsym` with its debug data.
//!
//! The program keeps the names of its functions. With the second package installed, a backtrace
//! also has files and lines.

use crate::process::{self, command};
use crate::step::{Outcome, StepFailure};
use crate::tidy::{SourceTree, links_in};
use crate::{notices, program};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Files of the repository, their places in the package, and their modes.
const FILES: [(&str, &str, &str); 11] = [
    ("deploy/debian/postinst", "DEBIAN/postinst", "755"),
    ("deploy/debian/prerm", "DEBIAN/prerm", "755"),
    ("deploy/debian/holdfast.toml", "etc/holdfast.toml", "644"),
    (
        "deploy/debian/holdfast.sysusers",
        "usr/lib/sysusers.d/holdfast.conf",
        "644",
    ),
    (
        "deploy/holdfast.toml",
        "usr/share/doc/holdfast/examples/holdfast.toml",
        "644",
    ),
    ("deploy/disks.conf", "usr/share/doc/holdfast/examples/disks.conf", "644"),
    (
        "deploy/alerts.yaml",
        "usr/share/doc/holdfast/examples/alerts.yaml",
        "644",
    ),
    (
        "deploy/backup/holdfast-backup.service",
        "usr/share/doc/holdfast/examples/holdfast-backup.service",
        "644",
    ),
    (
        "deploy/backup/holdfast-backup.timer",
        "usr/share/doc/holdfast/examples/holdfast-backup.timer",
        "644",
    ),
    (
        "deploy/backup/holdfast-backup.env",
        "usr/share/doc/holdfast/examples/holdfast-backup.env",
        "644",
    ),
    ("LICENSE", "usr/share/doc/holdfast/copyright", "644"),
];

pub fn run(arguments: &[String]) -> Outcome {
    if !has_tools() {
        return Err(no_tools());
    }
    let binary = program::chosen(arguments)?;
    let package = assemble(&binary, &process::target_dir().join("deb"), "xz")?;
    println!("   install it: sudo apt install {}", package.display());
    Ok(())
}

pub fn has_tools() -> bool {
    process::answers("dpkg-shlibdeps", &["--version"])
}

pub fn no_tools() -> StepFailure {
    StepFailure::new("`dpkg-shlibdeps` does not answer", "apt-get install dpkg-dev")
}

pub fn architecture() -> Outcome<String> {
    let line = process::output(command("dpkg").arg("--print-architecture"))?;
    Ok(line.trim().to_owned())
}

pub fn file_name(package: &str, architecture: &str) -> String {
    format!("{package}_{VERSION}_{architecture}.deb")
}

/// Builds both packages in `dir`, which is emptied first. Returns the one with the program.
pub fn assemble(binary: &Path, dir: &Path, compression: &str) -> Outcome<PathBuf> {
    process::empty_dir(dir)?;
    let root = dir.join("holdfast");
    for (from, to, mode) in FILES {
        process::output(command("install").args(["-D", "-m", mode, from]).arg(root.join(to)))?;
    }
    notices::write(&root.join("usr/share/doc/holdfast/licences"))?;
    let manual = root.join("usr/share/doc/holdfast/manual");
    process::empty_dir(&manual)?;
    let tree = SourceTree::read(&process::workspace_root())?;
    process::output(command("cp").arg("--parents").args(manual_files(&tree)).arg(&manual))?;
    let unit = include_str!("../../deploy/holdfast.service").replace("/usr/local/bin/", "/usr/bin/");
    process::write_file(&root.join("usr/lib/systemd/system/holdfast.service"), &unit)?;
    process::write_file(&root.join("DEBIAN/conffiles"), "/etc/holdfast.toml\n")?;
    let program = root.join("usr/bin/holdfast");
    split_debug_data(
        binary,
        &program,
        &dir.join("holdfast-dbgsym/usr/lib/debug/usr/bin/holdfast.debug"),
    )?;

    // dpkg-shlibdeps only runs where this file is.
    process::write_file(&dir.join("debian/control"), "")?;
    let libraries = process::output(command("dpkg-shlibdeps").current_dir(dir).arg("-O").arg(&program))?;
    // procps has the `kill` with which the unit reloads.
    let mut depends = vec!["ca-certificates", "procps", "systemd | systemd-standalone-sysusers"];
    depends.extend(libraries.trim().strip_prefix("shlibs:Depends="));
    let architecture = architecture()?;
    let pack = |name: &str, depends: &str, description: &str| {
        let root = dir.join(name);
        let control = format!(
            "Package: {name}\nVersion: {VERSION}\nArchitecture: {architecture}\nSection: net\nPriority: optional\n\
             Maintainer: Holdfast maintainers\nDepends: {depends}\nDescription: {description}\n"
        );
        process::write_file(&root.join("DEBIAN/control"), &control)?;
        // The modes must not depend on the umask of this build.
        process::output(command("chmod").args(["-R", "u=rwX,go=rX"]).arg(&root))?;
        let package = dir.join(file_name(name, &architecture));
        let flags = ["--root-owner-group", "-Z", compression, "--build"];
        process::output(command("dpkg-deb").args(flags).arg(root).arg(&package)).map(|_| package)
    };
    pack(
        "holdfast-dbgsym",
        &format!("holdfast (= {VERSION})"),
        "files and lines for backtraces of Holdfast",
    )?;
    pack("holdfast", &depends.join(", "), "leaderless S3 object store")
}

/// The pages in `docs`, and every file that a reader can reach from them. They keep the layout of the repository, so that
/// each relative link works.
fn manual_files(tree: &SourceTree) -> BTreeSet<&str> {
    let (mut files, mut targets) = (BTreeSet::new(), vec!["docs".to_owned()]);
    while let Some(target) = targets.pop() {
        let folder = format!("{target}/");
        for path in &tree.paths {
            if (*path == target || path.starts_with(&folder))
                && files.insert(path.as_str())
                && let Some(page) = tree.markdown().find(|page| page.path == *path)
            {
                let links = page.text.lines().flat_map(|line| links_in(line, page));
                targets.extend(links.map(|link| link.path));
            }
        }
    }
    files
}

/// Writes a binary as two files: the program, and the debug data that it refers to. A backtrace
/// finds them beside the program, or below `/usr/lib/debug`.
pub fn split_debug_data(binary: &Path, program: &Path, debug_data: &Path) -> Outcome {
    for dir in [program, debug_data].into_iter().filter_map(Path::parent) {
        std::fs::create_dir_all(dir).map_err(StepFailure::because(format!("cannot make {}", dir.display())))?;
    }
    process::run(command("objcopy").arg("--only-keep-debug").args([binary, debug_data]))?;
    process::run(
        command("objcopy")
            .args(["--strip-debug", "--add-gnu-debuglink"])
            .args([debug_data, binary, program]),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The package once had only `docs`, whose pages also link to files beside that folder.
    #[test]
    fn the_manual_has_every_file_that_its_links_reach() {
        let tree = SourceTree::planted(&[
            ("README.md", "[examples](deploy) [back](docs/a.md#top)"),
            ("deploy/alerts.yaml", ""),
            ("deploy.rs", ""),
            ("docs/a.md", "[home](../README.md#top)"),
        ]);
        let files = Vec::from_iter(manual_files(&tree));
        assert_eq!(files, ["README.md", "deploy/alerts.yaml", "docs/a.md"]);
    }
}
