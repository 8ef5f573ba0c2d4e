//! Improves clap's errors about a command line. clap suggests any word with similar letters, such as `rewind` for
//! `presign`, and its usage line demands every flag that the environment has set.
//!
//! **Invariant**: a tip is written by hand, or names the same word or a slight misspelling. No tip is better than a
//! wrong one.

use std::ffi::OsString;

use clap::Command;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use holdfast_s3::admin::slips::{close_word, close_words};

/// Commands that people know from other tools, separated by commas, each with a tip on what to write instead.
#[rustfmt::skip]
const TIPS: &[(&str, &str)] = &[
    ("status, info, admin, cluster info", "`holdfast cluster status` shows the state of the cluster"),
    ("node, nodes, disk, disks", "`holdfast cluster members` lists nodes and disks; `holdfast cluster token` prints how a new one joins, and `holdfast cluster drain` takes one out"),
    ("cluster list, cluster ls, cluster nodes", "`holdfast cluster members` lists the nodes and disks"),
    ("join, cluster join", "`holdfast cluster token` prints the command with which a new node joins"),
    ("start, run, init, cluster create, cluster init", "`holdfast server` runs a node, and `holdfast dev` a cluster to try"),
    ("stop", "SIGTERM stops a node, and `holdfast dev stop` a cluster of `holdfast dev`"),
    ("update, upgrade, cluster update, cluster upgrade", "replace the program, and restart one node after the other, as docs/operate/upgrade.md describes"),
    ("version", "`holdfast --version` prints the release, and `holdfast history` the versions of an object"),
    ("versions", "`holdfast history` lists the versions of an object"),
    ("heal, scrub, fsck", "`holdfast repair` checks all data"),
    ("login, config, configure, alias", "`holdfast env` prints the endpoints and keys for a shell; `holdfast remote set` names another store"),
    ("list, tree, buckets, bucket list, bucket ls", "`holdfast ls` lists buckets and objects"),
    ("copy, get, put, upload, download, pipe", "`holdfast cp FROM TO` copies to, from and within the cluster"),
    ("move, rename", "`holdfast mv FROM TO` moves objects"),
    ("delete, remove, del", "`holdfast rm` deletes objects, and `holdfast rb` a bucket"),
    ("head", "`holdfast stat` shows an object's metadata, and `holdfast cat` its content"),
    ("mirror, rsync, diff", "`holdfast sync FROM TO` copies what differs, and with --delete removes the rest; -n only lists it"),
    ("presign", "`holdfast share` prints a link to an object"),
    ("retention, legalhold", "`holdfast lock` protects a version"),
    ("mkdir, bucket create, bucket add, bucket new, bucket make, bucket mb", "`holdfast mb hf://BUCKET` creates a bucket"),
    ("rmdir, bucket delete, bucket remove, bucket rm, bucket rb", "`holdfast rb hf://BUCKET` deletes a bucket"),
    ("ilm, lifecycle, quota, versioning, encrypt, tag, event, bucket lifecycle, bucket quota, bucket versioning, bucket lock, bucket encrypt, bucket tag, bucket expire, bucket update", "`holdfast bucket set` changes expiry, quota, versions, lock, encryption, tags and events"),
    ("anonymous, public, bucket public", "`holdfast bucket policy BUCKET --public` lets anybody read the objects"),
    ("backup restore", "`holdfast restore` restores a backup"),
    ("backup delete, backup remove, backup rm, backup prune", "`holdfast backup forget` removes old backups"),
    ("backup verify", "`holdfast backup check` reads the whole archive"),
    ("cluster repair, cluster heal", "`holdfast repair` checks all data"),
    ("cluster recover", "`holdfast recover` proposes the safest step after a loss"),
    ("key info, key show, key get", "`holdfast key rights KEY` shows what a key may do, and `holdfast key list` its state"),
    ("secret rotate", "`holdfast secret replace` replaces a secret"),
    ("replication add, replication create, replication set, replication enable, replication disable", "`holdfast bucket set BUCKET --replicate-to` begins and ends a replication"),
    ("s3", "leave out `s3`, as in `holdfast ls s3://BUCKET`"),
    ("--endpoint-url", "write the flag after the command, as in `holdfast ls --endpoint-url URL`"),
];

/// Verbs that mean the same for a named thing. A tip names the first of its group that the command has.
const SYNONYMS: [&[&str]; 3] = [
    &["create", "set", "add", "new"],
    &["delete", "remove", "rm", "del"],
    &["show", "info", "list", "get", "describe"],
];

/// Replaces the tips of an error, and its usage line. `root` is the command that has parsed `words`.
pub fn improve(mut error: clap::Error, root: &mut Command, words: &[OsString]) -> clap::Error {
    let kind = error.kind();
    if !matches!(
        kind,
        ErrorKind::InvalidSubcommand
            | ErrorKind::UnknownArgument
            | ErrorKind::MissingRequiredArgument
            | ErrorKind::ArgumentConflict
    ) {
        return error;
    }
    root.build();
    let (path, command) = named_command(root, words);
    let mut tips = Vec::new();
    if let Some(ContextValue::StyledStrs(of_clap)) = error.remove(ContextKind::Suggested) {
        // Drops the tip to write `--` first: after it, an unknown flag such as --dry-run would be the name of a file.
        tips.extend((of_clap.iter().map(ToString::to_string)).filter(|tip| !tip.contains("as a value")));
    }
    let similar = [ContextKind::SuggestedSubcommand, ContextKind::SuggestedArg].map(|kind| error.remove(kind));
    match (
        kind,
        error
            .get(ContextKind::InvalidSubcommand)
            .or(error.get(ContextKind::InvalidArg)),
    ) {
        (ErrorKind::MissingRequiredArgument, Some(ContextValue::Strings(missing))) => {
            tips.extend(meanings(command, missing));
        }
        (ErrorKind::InvalidSubcommand, Some(ContextValue::String(word))) => {
            tips.extend(for_command(&path, command, word));
        }
        (ErrorKind::UnknownArgument, Some(ContextValue::String(flag))) => {
            if let Some(tip) = by_hand(&path, flag) {
                tips = vec![tip];
            } else if let [_, Some(ContextValue::String(other))] = similar
                && close_word(flag.trim_start_matches('-'), [other.trim_start_matches('-')]).is_some()
            {
                tips.push(format!("did you mean {other}?"));
            }
        }
        _ => {}
    }
    if !tips.is_empty() {
        let tips = tips.into_iter().map(Into::into).collect();
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips));
    }
    error.insert(
        ContextKind::Usage,
        ContextValue::StyledStr(command.clone().render_usage()),
    );
    error
}

/// The innermost command that the words name, and the names that lead to it, each followed by a space.
fn named_command<'a>(root: &'a Command, words: &[OsString]) -> (String, &'a Command) {
    let (mut path, mut command) = (String::new(), root);
    for word in words.iter().skip(1).filter(|word| *word != "--json" && *word != "help") {
        let Some(inner) = command.find_subcommand(word) else {
            break;
        };
        path = format!("{path}{} ", inner.get_name());
        command = inner;
    }
    (path, command)
}

/// The help of each missing flag and argument, which says how to get its value.
fn meanings(command: &Command, missing: &[String]) -> Vec<String> {
    // clap writes a choice as `<--a <A>|--b <B>>`, and a missing argument as `<NAME>` even if it is optional elsewhere.
    let names = missing.iter().flat_map(|text| text.split('|'));
    let names = names.filter_map(|text| text.trim_matches(['<', '>', '.']).split(' ').next());
    let meaning = |name: &str| {
        let argument = command.get_arguments().find(|argument| match argument.get_long() {
            Some(long) => name.strip_prefix("--") == Some(long),
            None => argument.get_value_names().is_some_and(|names| names[0] == name),
        })?;
        let variable = (argument.get_env()).map(|variable| format!(". Or set {}", variable.display()));
        Some(format!(
            "{name}: {}{}",
            argument.get_help()?,
            variable.unwrap_or_default()
        ))
    };
    names.filter_map(meaning).collect()
}

fn by_hand(path: &str, word: &str) -> Option<String> {
    let typed = format!("{path}{word}");
    let (_, tip) = TIPS.iter().find(|(all, _)| all.split(", ").any(|one| one == typed))?;
    Some((*tip).to_owned())
}

/// The tip for a `word` that is no subcommand of `command`.
fn for_command(path: &str, command: &Command, word: &str) -> Option<String> {
    by_hand(path, word).or_else(|| {
        let names = || visible_subcommands(command).map(Command::get_name);
        let synonyms = SYNONYMS
            .iter()
            .filter(|verbs| verbs.contains(&word))
            .flat_map(|verbs| verbs.iter());
        // `cluster set` is not what `cluster new` means, and whoever types `key set` wants no new key.
        let has_synonyms = path != "cluster " && word != "set";
        let synonym = (synonyms.copied()).find(|verb| has_synonyms && names().any(|name| name == *verb));
        let mut meant = Vec::from_iter(synonym.map(str::to_owned));
        if meant.is_empty() {
            let outer = visible_subcommands(command).filter(|outer| outer.find_subcommand(word).is_some());
            meant.extend(outer.map(|outer| format!("{} {word}", outer.get_name())));
        }
        if meant.is_empty() {
            meant.extend(close_words(word, names()).into_iter().map(str::to_owned));
        }
        let meant = Vec::from_iter(meant.iter().map(|name| format!("`holdfast {path}{name}`")));
        (!meant.is_empty()).then(|| format!("did you mean {}?", meant.join(" or ")))
    })
}

fn visible_subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    (command.get_subcommands()).filter(|inner| !inner.is_hide_set() && inner.get_name() != "help")
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;
    use crate::cli::Cli;

    #[test]
    fn each_tip_is_for_an_unknown_command_and_names_known_ones() {
        let mut root = Cli::command();
        root.build();
        let words = |line: &str| Vec::from_iter(line.split(' ').map(OsString::from));
        for (typed, tip) in TIPS {
            for line in typed.split(", ") {
                let (path, _) = named_command(&root, &words(&format!("holdfast {line}")));
                assert_eq!(path.matches(' ').count(), line.matches(' ').count(), "{line}");
            }
            for line in tip.split('`').filter(|quoted| quoted.starts_with("holdfast ")) {
                let (path, command) = named_command(&root, &words(line));
                for word in line.split(' ').skip(1 + path.matches(' ').count()) {
                    let is_flag = |long| {
                        command.get_arguments().any(|flag| {
                            flag.get_long() == Some(long)
                                || flag.get_all_aliases().is_some_and(|all| all.contains(&long))
                        })
                    };
                    let is_value = word.contains(|letter: char| letter.is_ascii_uppercase());
                    assert!(word.strip_prefix("--").map_or(is_value, is_flag), "{word} in {line}");
                }
            }
        }
    }
}
