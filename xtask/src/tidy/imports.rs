//! What code may name: no glob import of our own modules, nothing that makes the core impure, no
//! placeholder, no `unsafe` without a safety argument.

use super::Finding;
use super::source::{OWN_ROOTS, RustCode};
use super::tree::SourceTree;

/// The core, and the crate of the values that it shares with the command line.
const CORE: [&str; 2] = ["crates/holdfast-core/src/", "crates/holdfast-types/src/"];
const PROGRAM: &str = "crates/holdfast/src/";

/// `use crate::x::*` hides where a name comes from. Test modules may `use super::*`.
pub fn globs_of_own_modules(tree: &SourceTree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (file, source) in tree.rust() {
        for path in &source.paths {
            let [first, .., last] = path.segments.as_slice() else {
                continue;
            };
            let own = OWN_ROOTS.contains(&first.as_str()) || first.starts_with("holdfast");
            let idiom_of_tests = path.segments == ["super", "*"] && source.in_test(path.line);
            if own && last == "*" && !idiom_of_tests {
                let import = path.segments.join("::");
                let what = format!("`use {import}` hides where names come from: import each by name");
                findings.push(Finding::new(&file.path, path.line, what));
            }
        }
    }
    findings
}

/// The iteration order of a hash map depends on a random seed, so a replayed simulation would
/// diverge.
pub fn nondeterministic_maps_in_core(tree: &SourceTree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (path, source) in core_files(tree) {
        for map in ["HashMap", "HashSet"] {
            let shipped = source
                .lines_with_word(map)
                .into_iter()
                .filter(|line| !source.in_test(*line));
            let what = format!("`{map}` has no fixed order, and a replay needs one: use `BTreeMap` or `BTreeSet`");
            findings.extend(shipped.map(|line| Finding::new(path, line, &what)));
        }
    }
    findings
}

/// The core is `no_std`, so that it cannot use clocks, files or threads.
pub fn std_in_core(tree: &SourceTree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (path, source) in core_files(tree) {
        for (name, line) in &source.extern_crates {
            if name == "std" && !source.in_test(*line) {
                findings.push(Finding::new(path, *line, "`extern crate std` outside `#[cfg(test)]`"));
            }
        }
        if path.ends_with("/lib.rs") && !source.is_no_std {
            findings.push(Finding::new(path, 1, "the core must be `#![no_std]`"));
        }
    }
    findings
}

/// A crate reuses the instances of generic functions of every crate that it names, and those of the commands are not
/// optimised.
pub fn commands_in_the_server(tree: &SourceTree) -> Vec<Finding> {
    let is_server = |path: &str| path.starts_with(PROGRAM) && !path.starts_with(&format!("{PROGRAM}bin/"));
    let mut findings = Vec::new();
    for (file, source) in tree.rust().filter(|(file, _)| is_server(&file.path)) {
        let what = "only the binary may use `holdfast_cli`: move what the server needs to `holdfast-terminal`";
        let uses = source.lines_with_word("holdfast_cli").into_iter();
        findings.extend(uses.map(|line| Finding::new(&file.path, line, what)));
    }
    findings
}

/// Macros that mark unfinished code.
pub fn placeholders(tree: &SourceTree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (file, source) in tree.rust() {
        for name in ["todo", "unimplemented", "dbg"] {
            let what = format!("`{name}!` marks unfinished code");
            let calls = source.lines_with_macro_call(name).into_iter();
            findings.extend(calls.map(|line| Finding::new(&file.path, line, &what)));
        }
    }
    findings
}

/// A `SAFETY:` comment above each `unsafe` says why it is sound. What an unsafe function asks of its callers stands
/// under `# Safety`, as everywhere in Rust.
pub fn unsafe_without_a_reason(tree: &SourceTree) -> Vec<Finding> {
    const COMMENT_LINES_MAX: usize = 8;
    let mut findings = Vec::new();
    for (file, source) in tree.rust() {
        for line in source.lines_with_word("unsafe") {
            let above = file.text.lines().take(line).collect::<Vec<_>>();
            let argued = above
                .iter()
                .rev()
                .take(COMMENT_LINES_MAX)
                .any(|line| line.contains("SAFETY:") || line.trim() == "/// # Safety");
            if !argued {
                findings.push(Finding::new(
                    &file.path,
                    line,
                    "`unsafe` without a `// SAFETY:` comment above it",
                ));
            }
        }
    }
    findings
}

fn core_files(tree: &SourceTree) -> impl Iterator<Item = (&str, &RustCode)> {
    tree.rust()
        .filter(|(file, _)| CORE.iter().any(|sources| file.path.starts_with(sources)))
        .map(|(file, source)| (file.path.as_str(), source))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(findings: Vec<Finding>) -> Vec<usize> {
        findings.into_iter().map(|finding| finding.line).collect()
    }

    #[test]
    fn only_the_binary_uses_the_commands() {
        let text = "//! x\nuse holdfast_cli::dispatch;\n";
        let (server, binary) = ("crates/holdfast/src/lib.rs", "crates/holdfast/src/bin/holdfast/main.rs");
        let findings = commands_in_the_server(&SourceTree::planted(&[(server, text), (binary, text)]));
        assert_eq!(
            Vec::from_iter(findings.iter().map(|finding| finding.path.as_str())),
            [server]
        );
    }

    #[test]
    fn globs_of_own_modules_are_found_and_the_idiom_of_tests_is_not() {
        let text = "//! x\nuse crate::clock::*;\nuse crate::{ids::*, time::Tick};\nuse proptest::prelude::*;\nuse super::*;\n\
                    #[cfg(test)]\nmod tests {\n    use super::*;\n    use crate::ids::*;\n}\nuse holdfast_core::*;\n";
        let tree = SourceTree::planted(&[("crates/a/src/lib.rs", text)]);
        assert_eq!(lines(globs_of_own_modules(&tree)), [2, 3, 5, 9, 11]);
    }

    #[test]
    fn hash_maps_are_found_in_the_core_only_and_not_in_its_tests() {
        let text = "//! Not a HashMap.\nuse std::collections::HashMap;\n#[cfg(test)]\nmod tests { use std::collections::HashSet; }\n";
        let tree = SourceTree::planted(&[
            ("crates/holdfast-core/src/x.rs", text),
            ("crates/holdfast-node/src/x.rs", text),
            ("crates/holdfast-types/src/x.rs", text),
        ]);
        assert_eq!(lines(nondeterministic_maps_in_core(&tree)), [2, 2]);
    }

    #[test]
    fn std_in_the_core_is_found() {
        let text = "//! x\n#![no_std]\nextern crate alloc;\n#[cfg(test)]\nextern crate std;\n";
        assert_eq!(
            std_in_core(&SourceTree::planted(&[("crates/holdfast-core/src/lib.rs", text)])),
            []
        );
        let planted = "//! x\nextern crate std;\n";
        assert_eq!(
            lines(std_in_core(&SourceTree::planted(&[(
                "crates/holdfast-core/src/lib.rs",
                planted
            )]))),
            [2, 1]
        );
    }

    #[test]
    fn placeholders_are_found_and_words_in_prose_are_not() {
        let text = "//! todo!\nfn a() {\n    todo!()\n}\nfn todo() { dbg!(1); \"unimplemented!\" }\n";
        assert_eq!(lines(placeholders(&SourceTree::planted(&[("a.rs", text)]))), [3, 5]);
    }

    #[test]
    fn unsafe_needs_its_argument() {
        let text = "//! x\n#![forbid(unsafe_code)]\nfn a() {\n    // SAFETY: the index was checked above.\n    unsafe { b() }\n}\n";
        assert_eq!(unsafe_without_a_reason(&SourceTree::planted(&[("a.rs", text)])), []);
        assert_eq!(
            lines(unsafe_without_a_reason(&SourceTree::planted(&[(
                "a.rs",
                "//! x\nfn a() { unsafe { b() } }\n"
            )]))),
            [2]
        );
    }
}
