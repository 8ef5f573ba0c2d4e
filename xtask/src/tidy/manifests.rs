//! Rules for manifests: each dependency has a reason, versions are in the root manifest only, and
//! each crate depends only on what ARCHITECTURE.md lets it know.

use super::Finding;
use super::tree::{File, SourceTree};
use toml::de::{DeTable, DeValue};

/// What one of our crates may depend on, in any of its dependency sections.
struct Crate {
    name: &'static str,
    /// Our other crates, without the prefix `holdfast-`.
    ours: &'static [&'static str],
    libraries: Libraries,
}

enum Libraries {
    /// A name also stands for the crates that extend it: `tonic` for `tonic-prost`.
    AllBut(&'static [&'static str]),
    Only(&'static [&'static str]),
}

const ANY: Libraries = Libraries::AllBut(&[]);
/// `features.rs` also looks for a runtime that the simulator or the core has through a library.
pub const RUNTIMES: &[&str] = &["tokio", "hyper", "rustls", "async-std", "smol", "mio"];
const NO_RUNTIME: Libraries = Libraries::AllBut(RUNTIMES);
const NO_HTTP: Libraries = Libraries::AllBut(&["http", "hyper", "h2", "reqwest", "axum", "tonic", "utoipa"]);
const NO_FRONT_END: Libraries = Libraries::AllBut(&["axum", "tonic", "utoipa"]);
const NO_HTTP_SERVER: Libraries = Libraries::AllBut(&["axum", "tonic", "hyper", "h2", "utoipa-axum"]);
/// Every command waits for xtask to compile, so it has only parsers, and no derive macros.
const PARSERS: Libraries = Libraries::Only(&["proc-macro2", "serde_json", "syn", "toml"]);

/// Bottom to top.
const CRATES: &[Crate] = &[
    Crate::new("holdfast-types", &[], Libraries::Only(&[])),
    Crate::new("holdfast-core", &["types"], NO_RUNTIME),
    Crate::new("holdfast-digest", &[], ANY),
    Crate::new("holdfast-text", &[], Libraries::Only(&[])),
    Crate::new("holdfast-erasure", &["core"], NO_RUNTIME),
    Crate::new("holdfast-proto", &[], ANY),
    Crate::new("holdfast-s3", &["digest"], NO_RUNTIME),
    Crate::new("holdfast-store", &["core"], ANY),
    Crate::new("holdfast-node", &["core", "erasure", "s3", "store", "text"], NO_HTTP),
    Crate::new("holdfast-remote", &["s3"], NO_FRONT_END),
    Crate::new("holdfast-minio-volume", &["digest", "s3"], NO_FRONT_END),
    Crate::new("holdfast-client", &["digest", "s3", "remote"], ANY),
    Crate::new("holdfast-backup", &["types", "s3", "client"], ANY),
    Crate::new("holdfast-terminal", &["text", "s3", "client"], NO_FRONT_END),
    Crate::new(
        "holdfast-cli",
        &[
            "types",
            "text",
            "s3",
            "remote",
            "minio-volume",
            "client",
            "backup",
            "terminal",
        ],
        NO_FRONT_END,
    ),
    Crate::new(
        "holdfast-objects",
        &["core", "digest", "text", "s3", "store", "node", "remote"],
        NO_FRONT_END,
    ),
    Crate::new(
        "holdfast-status",
        &["core", "text", "s3", "store", "node", "client", "objects"],
        NO_HTTP_SERVER,
    ),
    Crate::new(
        "holdfast-api",
        &[
            "core", "digest", "text", "proto", "s3", "node", "client", "objects", "status",
        ],
        ANY,
    ),
    Crate::new(
        "holdfast",
        &[
            "core",
            "digest",
            "text",
            "s3",
            "store",
            "node",
            "remote",
            "minio-volume",
            "client",
            "terminal",
            "cli",
            "objects",
            "status",
            "api",
        ],
        ANY,
    ),
    Crate::new("holdfast-sim", &["core", "erasure", "store"], NO_RUNTIME),
    Crate::new(
        "holdfast-sim-jobs",
        &["core", "digest", "s3", "store", "node", "remote", "objects", "sim"],
        NO_FRONT_END,
    ),
    Crate::new("holdfast-models", &[], Libraries::Only(&[])),
    Crate::new("holdfast-bench", &[], ANY),
    Crate::new("xtask", &[], PARSERS),
];

impl Crate {
    const fn new(name: &'static str, ours: &'static [&'static str], libraries: Libraries) -> Self {
        Self { name, ours, libraries }
    }

    fn may_import(&self, name: &str) -> bool {
        if name.starts_with("holdfast") {
            return self.ours.contains(&name.trim_start_matches("holdfast-"));
        }
        match self.libraries {
            Libraries::AllBut(families) => !families
                .iter()
                .any(|family| name == *family || name.starts_with(&format!("{family}-"))),
            Libraries::Only(names) => names.contains(&name),
        }
    }
}

struct Dependency {
    name: String,
    line: usize,
    /// Whether it says `workspace = true`.
    inherits: bool,
    path: Option<String>,
}

impl Dependency {
    /// A crate may depend on itself to enable a feature for its own integration tests.
    fn is_itself(&self) -> bool {
        self.path.as_deref() == Some(".")
    }
}

pub fn dependencies_without_a_reason(tree: &SourceTree) -> Vec<Finding> {
    let Some(manifest) = tree.get("Cargo.toml") else {
        return Vec::new();
    };
    let lines: Vec<&str> = manifest.text.lines().collect();
    let is_comment = |line: usize| {
        line >= 1
            && lines
                .get(line - 1)
                .is_some_and(|line| line.trim_start().starts_with('#'))
    };
    let mut findings = Vec::new();
    for dependency in dependencies(manifest) {
        if dependency.path.is_none() && !is_comment(dependency.line - 1) {
            let what = format!(
                "`{}` needs a comment in the line above that says what we use it for",
                dependency.name
            );
            findings.push(Finding::new("Cargo.toml", dependency.line, what));
        }
    }
    findings
}

pub fn dependencies_outside_the_workspace_table(tree: &SourceTree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for manifest in member_manifests(tree) {
        for dependency in dependencies(manifest) {
            if !dependency.inherits && !dependency.is_itself() {
                let what = format!(
                    "`{}` must say `workspace = true`: versions and reasons are in the root manifest",
                    dependency.name
                );
                findings.push(Finding::new(&manifest.path, dependency.line, what));
            }
        }
    }
    findings
}

pub fn forbidden_imports_between_crates(tree: &SourceTree) -> Vec<Finding> {
    const TABLE: &str = "the table `CRATES` in xtask/src/tidy/manifests.rs";
    let mut findings = Vec::new();
    for manifest in member_manifests(tree) {
        let name = manifest.dir().trim_start_matches("crates/");
        let Some(known) = CRATES.iter().find(|known| known.name == name) else {
            findings.push(Finding::new(&manifest.path, 0, format!("add this crate to {TABLE}")));
            continue;
        };
        for dependency in dependencies(manifest) {
            if !known.may_import(&dependency.name) && !dependency.is_itself() {
                let what = format!(
                    "`{name}` may not import `{}`: move the code that needs it to a crate that may, by {TABLE}",
                    dependency.name
                );
                findings.push(Finding::new(&manifest.path, dependency.line, what));
            }
        }
    }
    findings
}

fn member_manifests(tree: &SourceTree) -> impl Iterator<Item = &File> {
    tree.files.iter().filter(|file| {
        let parts: Vec<&str> = file.path.split('/').collect();
        matches!(parts[..], ["xtask", "Cargo.toml"] | ["crates", _, "Cargo.toml"])
    })
}

/// The dependencies of all sections, in the order of their lines.
fn dependencies(manifest: &File) -> Vec<Dependency> {
    // Cargo has refused a malformed manifest before it ran xtask.
    let (root, _errors) = DeTable::parse_recoverable(&manifest.text);
    let mut found = Vec::new();
    let mut tables = vec![root.get_ref()];
    while let Some(table) = tables.pop() {
        for (key, value) in table {
            let Some(section) = value.get_ref().as_table() else {
                continue;
            };
            if !matches!(
                key.get_ref().as_ref(),
                "dependencies" | "dev-dependencies" | "build-dependencies"
            ) {
                // `[workspace]` and `[target.…]` have such sections, too.
                tables.push(section);
                continue;
            }
            for (name, value) in section {
                let field = |field: &str| value.get_ref().get(field).map(toml::Spanned::get_ref);
                found.push(Dependency {
                    name: name.get_ref().to_string(),
                    line: manifest.text[..name.span().start].matches('\n').count() + 1,
                    inherits: field("workspace").and_then(DeValue::as_bool) == Some(true),
                    path: field("path").and_then(DeValue::as_str).map(str::to_owned),
                });
            }
        }
    }
    found.sort_by_key(|dependency| dependency.line);
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn whats(findings: Vec<Finding>) -> Vec<(usize, String)> {
        findings
            .into_iter()
            .map(|finding| (finding.line, finding.what))
            .collect()
    }

    #[test]
    fn a_dependency_without_a_reason_is_found() {
        let manifest = "[workspace]\nmembers = [\"a\"]\n\n[workspace.dependencies]\nours = { path = \"crates/ours\" }\n\
                        # Because.\ngood = \"1\"\nbad = \"1\"\n# For tables,\n# and for trees.\nlong = { version = \"1\", features = [\n  \"x\",\n] }\n\
                        [profile.dev]\ndebug = 1\n";
        let found = whats(dependencies_without_a_reason(&SourceTree::planted(&[(
            "Cargo.toml",
            manifest,
        )])));
        assert_eq!(found.len(), 1, "{found:?}");
        assert_eq!(found[0].0, 8);
    }

    #[test]
    fn a_version_in_a_member_is_found() {
        let manifest = "[package]\nname = \"holdfast-node\"\n[dependencies]\nbytes.workspace = true\n\
                        core = { workspace = true, features = [\"planted\"] }\nserde = \"1\"\n[dependencies.toml]\nversion = \"1\"\n\
                        [dev-dependencies.clap]\nworkspace = true\n[target.'cfg(unix)'.dependencies]\nrustix = { version = \"1\" }\n\
                        [dev-dependencies]\nholdfast-node = { path = \".\", features = [\"x\"] }\n";
        let tree = SourceTree::planted(&[("crates/holdfast-node/Cargo.toml", manifest)]);
        let found: Vec<_> = whats(dependencies_outside_the_workspace_table(&tree));
        let lines: Vec<usize> = found.iter().map(|(line, _)| *line).collect();
        assert_eq!(lines, [6, 7, 12], "{found:?}");
    }

    #[test]
    fn arrows_that_point_the_wrong_way_are_found() {
        let core = "[dependencies]\nbytes.workspace = true\n[dev-dependencies]\nholdfast-store.workspace = true\n";
        let node = "[dependencies]\nholdfast-core.workspace = true\nholdfast-api = { workspace = true }\n\
                    [dev-dependencies]\nholdfast-node = { path = \".\" }\n";
        let tree = SourceTree::planted(&[
            ("crates/holdfast-core/Cargo.toml", core),
            ("crates/holdfast-node/Cargo.toml", node),
            ("crates/holdfast-new/Cargo.toml", ""),
            (
                "xtask/Cargo.toml",
                "[dependencies]\nserde.workspace = true\nsyn.workspace = true\n",
            ),
        ]);
        let found = whats(forbidden_imports_between_crates(&tree));
        assert_eq!(found.len(), 4, "{found:?}");
        assert!(found[0].1.contains("may not import `holdfast-store`"));
        assert!(found[1].1.contains("may not import `holdfast-api`"));
        assert!(found[2].1.contains("add this crate to the table `CRATES`"));
        assert!(found[3].1.contains("`xtask` may not import `serde`"));
    }

    #[test]
    fn what_a_crate_must_never_know_is_found() {
        for (name, forbidden) in [
            ("objects", "axum tonic tonic-prost utoipa holdfast-proto holdfast-api"),
            (
                "client",
                "holdfast-core holdfast-node holdfast-store holdfast-objects holdfast-api holdfast",
            ),
            (
                "cli",
                "holdfast-core holdfast-node holdfast-store holdfast-objects holdfast-status holdfast-api axum",
            ),
            ("status", "axum tonic hyper utoipa-axum holdfast-api holdfast-cli"),
            ("text", "bytes holdfast-core"),
            ("types", "bytes holdfast-core"),
            ("core", "tokio"),
            ("sim", "tokio"),
            ("s3", "tokio"),
            ("node", "hyper http-body"),
            ("models", "bytes"),
        ] {
            for library in forbidden.split(' ') {
                let path = format!("crates/holdfast-{name}/Cargo.toml");
                let manifest = format!("[dependencies]\n{library}.workspace = true\n");
                let found = forbidden_imports_between_crates(&SourceTree::planted(&[(&path, &manifest)]));
                assert_eq!(found.len(), 1, "{name} imports {library}");
            }
        }
    }

    #[test]
    fn each_crate_of_the_table_may_import_only_crates_before_it() {
        for (at, one) in CRATES.iter().enumerate() {
            for other in &CRATES[at..] {
                assert!(
                    other.name == "xtask" || !one.may_import(other.name),
                    "{} imports {}",
                    one.name,
                    other.name
                );
            }
        }
    }
}
