//! The list of what is linked into the program, and the licence texts that must accompany a copy of it.
//!
//! `cargo tree` resolves the features of the program alone, so crates that only tests, build scripts
//! or macros use are left out. A crate's texts are all its licence files, also those of vendored C code.
//!
//! **Weak**: a notice that stands only in the head of a source file is not found.

use crate::process::{self, cargo, command};
use crate::step::{Outcome, StepFailure};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

pub const LIST: &str = "dependencies.tsv";

/// How the names of licence files begin, in lower case.
const LICENCE_FILES: [&str; 6] = ["license", "licence", "unlicense", "copying", "copyright", "notice"];

/// What a static program takes from the system: the Debian package, its licence, and its source.
const SYSTEM_LIBRARIES: [(&str, &str, &str); 2] = [
    ("libc6", "LGPL-2.1-or-later", "https://sourceware.org/glibc/"),
    (
        "libgcc-s1",
        "GPL-3.0-or-later WITH GCC-exception-3.1",
        "https://gcc.gnu.org/",
    ),
];

const HEAD: &str = "\
Holdfast's own licence is in LICENSE. The program also contains the libraries of dependencies.tsv, which says
where the source of each is. Their licences follow; those of Rust's standard library are in rust-library.html.

A static build contains the GNU C Library. To use another version of it, build Holdfast from its source.
";

#[derive(Default)]
struct Notices {
    rows: Vec<String>,
    /// Each text once, with the files that have it: a hundred crates ship the same Apache licence.
    texts: BTreeMap<String, Vec<String>>,
    missing: Vec<String>,
}

/// Writes the list and the texts into `dir`. Returns the texts that this machine lacks.
pub fn write(dir: &Path) -> Outcome<Vec<String>> {
    let sysroot = process::output(command("rustc").args(["--print", "sysroot"]))?;
    let rust_docs = Path::new(sysroot.trim()).join("share/doc/rust");
    let mut notices = Notices::default();
    for package in linked_crates()? {
        notices.add_crate(&package, &rust_docs.join("licenses"))?;
    }
    let rustc = process::output(command("rustc").arg("--version"))?;
    let version = rustc.split(' ').nth(1).unwrap_or_default();
    let source = "https://github.com/rust-lang/rust";
    notices.add_row(["Rust's standard library", version, "MIT OR Apache-2.0", source]);
    if let Some(page) = notices.read(&rust_docs.join("COPYRIGHT-library.html")) {
        process::write_file(&dir.join("rust-library.html"), &page)?;
    }
    notices.add_system_libraries();

    let list = format!("name\tversion\tlicence\tsource\n{}\n", notices.rows.join("\n"));
    process::write_file(&dir.join(LIST), &list)?;
    process::write_file(&dir.join("third-party.txt"), &notices.page())?;
    process::write_file(&dir.join("LICENSE"), include_str!("../../LICENSE"))?;
    Ok(notices.missing)
}

/// The entries of `cargo metadata` for the crates of others that are linked into the program on this machine.
fn linked_crates() -> Outcome<Vec<Value>> {
    let tree = "tree --locked -p holdfast --edges normal,no-proc-macro --prefix none";
    let tree = process::output(cargo().args(tree.split(' ')))?;
    let linked = names_and_versions(&tree);
    let metadata = process::output(cargo().args(["metadata", "--format-version", "1", "--locked"]))?;
    let metadata: Value =
        serde_json::from_str(&metadata).map_err(StepFailure::because("cannot read what cargo metadata printed"))?;
    let is_linked = |package: &&Value| linked.contains(&(field(package, "name"), field(package, "version")));
    let packages = metadata["packages"].as_array().into_iter().flatten();
    let foreign = packages.filter(|package| !package["source"].is_null());
    Ok(foreign.filter(is_linked).cloned().collect())
}

fn names_and_versions(tree: &str) -> BTreeSet<(&str, &str)> {
    let pairs = tree.lines().filter_map(|line| {
        let mut words = line.split(' ');
        Some((words.next()?, words.next()?.strip_prefix('v')?))
    });
    pairs.collect()
}

fn field<'a>(package: &'a Value, name: &str) -> &'a str {
    package[name].as_str().unwrap_or_default()
}

impl Notices {
    fn add_crate(&mut self, package: &Value, standard_texts: &Path) -> Outcome {
        let [name, version, licence] = ["name", "version", "license"].map(|name| field(package, name));
        let source = format!("https://crates.io/crates/{name}/{version}");
        self.add_row([name, version, licence, &source]);
        let root = Path::new(field(package, "manifest_path")).with_file_name("");
        let files = licence_files(&root).map_err(StepFailure::because(format!("cannot read {}", root.display())))?;
        for file in &files {
            let within = file.strip_prefix(&root).unwrap_or(file);
            self.add_text(format!("{name} {version}: {}", within.display()), file);
        }
        // Some crates only name their licence. Rust ships the standard texts, but for 0BSD, which asks for none.
        if files.is_empty() && licence != "0BSD" {
            let holder = format!("{name} {version}, by the authors of {}", field(package, "repository"));
            let first = licence.split([' ', '/']).next().unwrap_or_default();
            self.add_text(holder, &standard_texts.join(format!("{first}.txt")));
        }
        Ok(())
    }

    fn add_system_libraries(&mut self) {
        for (package, licence, source) in SYSTEM_LIBRARIES {
            let query = ["--show", "--showformat=${Version}\n", package];
            let versions = process::output(command("dpkg-query").args(query)).unwrap_or_default();
            self.add_row([package, versions.lines().next().unwrap_or("unknown"), licence, source]);
            let copyright = Path::new("/usr/share/doc").join(package).join("copyright");
            self.add_text(package.to_owned(), &copyright);
        }
        // Debian's file for the C library only refers to this one.
        self.add_text("libc6".to_owned(), Path::new("/usr/share/common-licenses/LGPL-2.1"));
    }

    fn add_row(&mut self, fields: [&str; 4]) {
        self.rows.push(fields.join("\t"));
    }

    fn add_text(&mut self, holder: String, file: &Path) {
        if let Some(text) = self.read(file) {
            self.texts.entry(text.trim().to_owned()).or_default().push(holder);
        }
    }

    fn read(&mut self, file: &Path) -> Option<String> {
        let Ok(bytes) = std::fs::read(file) else {
            self.missing.push(file.display().to_string());
            return None;
        };
        Some(String::from_utf8_lossy(&bytes).replace("\r\n", "\n"))
    }

    fn page(&self) -> String {
        let rule = "=".repeat(100);
        let sections = self.texts.iter();
        let sections = sections.map(|(text, holders)| format!("\n{rule}\n{}\n{rule}\n\n{text}\n", holders.join("\n")));
        let mut sections: Vec<String> = sections.collect();
        sections.sort();
        HEAD.to_owned() + &sections.concat()
    }
}

fn licence_files(dir: &Path) -> std::io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(licence_files(&path)?);
        } else if is_licence_file(&path) {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

fn is_licence_file(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    LICENCE_FILES.iter().any(|start| name.starts_with(start)) && !name.ends_with(".rs")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crate_counts_once_however_often_the_tree_names_it() {
        let tree = "holdfast v0.3.0 (/src/holdfast)\nbytes v1.12.0\nbytes v1.12.0 (*)\n\n";
        assert_eq!(
            Vec::from_iter(names_and_versions(tree)),
            [("bytes", "1.12.0"), ("holdfast", "0.3.0")]
        );
    }

    #[test]
    fn vendored_licences_are_found_and_a_missing_text_is_reported() {
        let root = std::env::temp_dir().join(format!("holdfast-notices-{}", std::process::id()));
        for (path, text) in [
            ("a/LICENSE-MIT", "the same text\r\n"),
            ("a/c_src/zlib/COPYING", "the same text\n"),
            ("a/src/notice.rs", "code"),
            ("b/README.md", "no licence"),
        ] {
            process::write_file(&root.join(path), text).unwrap();
        }
        let mut notices = Notices::default();
        for name in ["a", "b"] {
            let manifest = root.join(name).join("Cargo.toml");
            let package =
                serde_json::json!({"name": name, "version": "1", "license": "MIT", "manifest_path": manifest});
            notices.add_crate(&package, Path::new("no-texts")).unwrap();
        }
        std::fs::remove_dir_all(&root).unwrap();
        assert_eq!(notices.texts.len(), 1);
        assert_eq!(
            notices.texts["the same text"],
            ["a 1: LICENSE-MIT", "a 1: c_src/zlib/COPYING"]
        );
        assert_eq!(notices.missing, ["no-texts/MIT.txt"]);
    }
}
