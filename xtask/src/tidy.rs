//! The house rules that neither the compiler nor clippy checks.
//!
//! Each rule is a function that takes the repository's files, or the output of a cargo command, and
//! returns findings. Its tests plant a violation in a string. A finding names the file, the line
//! and the remedy.
//!
//! **Weak**: the rules read code as it is written (`source.rs`). A macro that puts names together can
//! hide a violation.

mod client_interface;
mod docs;
mod features;
mod imports;
mod judgements;
mod layers;
mod lengths;
mod licences;
mod links;
mod log_lines;
mod manifests;
mod modules;
mod names;
mod source;
mod tree;
mod type_names;
mod words;

use crate::process;
use crate::step::{Outcome, StepFailure};
use std::fmt;

pub use links::links_in;
pub use tree::{File, SourceTree, resolve};

/// One violation of a rule at one place.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    path: String,
    /// Counted from 1. 0 means the whole file.
    line: usize,
    what: String,
}

impl Finding {
    fn new(path: &str, line: usize, what: impl Into<String>) -> Self {
        Self {
            path: path.to_owned(),
            line,
            what: what.into(),
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            0 => write!(out, "{}: {}", self.path, self.what),
            line => write!(out, "{}:{line}: {}", self.path, self.what),
        }
    }
}

/// A house rule that needs nothing but the files.
type Rule = fn(&SourceTree) -> Vec<Finding>;

/// The rules that are enforced.
const FILE_RULES: &[Rule] = &[
    names::forbidden_file_names,
    names::missing_file_docs,
    imports::globs_of_own_modules,
    imports::nondeterministic_maps_in_core,
    imports::std_in_core,
    imports::commands_in_the_server,
    imports::placeholders,
    imports::unsafe_without_a_reason,
    lengths::long_files,
    lengths::long_functions,
    modules::dead_files,
    manifests::dependencies_without_a_reason,
    manifests::dependencies_outside_the_workspace_table,
    manifests::forbidden_imports_between_crates,
    docs::dead_paths,
    docs::unknown_rules,
    links::pages_without_an_index,
    links::dead_anchors,
    judgements::judgements_outside_the_checkers,
    layers::imports_against_the_layers,
    log_lines::unknown_log_lines,
    words::forbidden_words,
    type_names::duplicate_type_names,
    client_interface::broken_promises,
];

pub fn run() -> Outcome {
    let tree = SourceTree::read(&process::workspace_root())?;
    lengths::print_longest(&tree);
    let mut findings: Vec<Finding> = FILE_RULES.iter().flat_map(|rule| rule(&tree)).collect();
    findings.extend_from_slice(&tree.malformed);
    findings.extend(features::check()?);
    findings.extend(licences::check()?);
    findings.sort();
    for finding in &findings {
        println!("{finding}");
    }
    if findings.is_empty() {
        println!("tidy: {} files follow the house rules", tree.files.len());
        Ok(())
    } else {
        Err(StepFailure::new(
            format!("{} findings", findings.len()),
            "each line above says what to change; CONTRIBUTING.md explains the rules",
        ))
    }
}

/// Prints the public interface of `holdfast-client`, which a release records.
pub fn print_client_interface() -> Outcome {
    for fact in client_interface::facts(&SourceTree::read(&process::workspace_root())?) {
        println!("{fact}");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finding_is_printed_where_an_editor_can_jump_to_it() {
        assert_eq!(Finding::new("a/b.rs", 7, "wrong").to_string(), "a/b.rs:7: wrong");
        assert_eq!(Finding::new("a/b.rs", 0, "wrong").to_string(), "a/b.rs: wrong");
    }

    #[test]
    fn every_rule_is_silent_about_an_empty_tree() {
        for rule in FILE_RULES {
            assert_eq!(rule(&SourceTree::default()), []);
        }
    }
}
