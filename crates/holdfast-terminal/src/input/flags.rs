//! The rules that hold for every flag of every command, so that no new flag can forget them.
//!
//! An empty variable counts as unset, because Compose and Kubernetes pass one for a value that is missing. Every flag
//! of the type `PathBuf` is read as a [`LocalPath`].

use std::any::TypeId;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::builder::{PathBufValueParser, TypedValueParser};
use clap::{Arg, Command};
use holdfast_text::local_path::{LocalPath, TildeError};

use crate::failure::Failure;

/// Applies the rules to a command and all its subcommands. Call this before parsing.
pub fn with_common_rules(command: Command) -> Command {
    let with_rules = |mut flag: Arg| {
        if empty_variable(&flag).is_some() {
            flag = flag.env(None);
        }
        if takes_path(&flag) {
            flag = flag.value_parser(PathBufValueParser::new().try_map(path_argument));
        }
        flag
    };
    command.mut_args(with_rules).mut_subcommands(with_common_rules)
}

pub fn takes_path(flag: &Arg) -> bool {
    flag.get_value_parser().type_id() == TypeId::of::<PathBuf>()
}

/// Reads a path that a person has written somewhere else than in a flag of the type `PathBuf`.
pub fn local_path(written: impl AsRef<Path>) -> Result<PathBuf, Failure> {
    let path = LocalPath::parse(written).map(PathBuf::from);
    path.map_err(|error| Failure::usage(error.to_string(), TildeError::ADVICE))
}

/// Like [`local_path`], for a value parser.
pub fn path_argument(written: impl AsRef<Path>) -> Result<PathBuf, String> {
    local_path(written).map_err(|failure| format!("{}; {}", failure.what, failure.advice))
}

/// Like [`path_argument`], for an argument that stays text, because it may also be empty, a name or a URL.
pub fn path_text_argument(written: &str) -> Result<String, String> {
    Ok(path_argument(written)?.to_string_lossy().into_owned())
}

/// Whether a variable is set, but to nothing.
pub fn is_empty_variable(name: &str) -> bool {
    std::env::var_os(name).is_some_and(|value| value.is_empty())
}

fn empty_variable(flag: &Arg) -> Option<&str> {
    flag.get_env()?.to_str().filter(|name| is_empty_variable(name))
}

/// Names the empty variables of the flags that an error mentions, because the person believes that those are set.
/// `command` must not have passed [`with_common_rules`].
pub fn empty_variables_note(command: &Command, error: &str) -> Option<String> {
    let words = error.split(|c: char| !c.is_ascii_alphanumeric() && c != '-');
    let mentioned: BTreeSet<&str> = words.filter_map(|word| word.strip_prefix("--")).collect();
    let (mut commands, mut names) = (vec![command], BTreeSet::new());
    while let Some(command) = commands.pop() {
        commands.extend(command.get_subcommands());
        let is_mentioned = |flag: &&Arg| flag.get_long().is_some_and(|long| mentioned.contains(long));
        names.extend(command.get_arguments().filter(is_mentioned).filter_map(empty_variable));
    }
    let names = Vec::from_iter(names).join(", ");
    (!names.is_empty()).then(|| format!("an empty variable counts as unset: {names}"))
}
