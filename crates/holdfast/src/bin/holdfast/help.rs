//! Lists the commands in `holdfast --help` by group. clap has headings only for flags.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue};
use clap::{Command, CommandFactory, FromArgMatches};
use holdfast_terminal::input::flags::{empty_variables_note, with_common_rules};

use crate::cli::Cli;
use crate::tips;

const GROUPS: [(&str, &str); 8] = [
    ("Run a server", "server dev gateway"),
    ("Objects", "ls cp mv rm cat stat sync find du share"),
    ("Versions and locks", "history undelete rewind lock"),
    ("Buckets", "mb rb bucket webhook apply export"),
    ("Watch and repair", "cluster recover repair salvage top locate health"),
    ("Backups and other stores", "backup restore replication import remote"),
    (
        "Access and secrets",
        "key user group policy why role oidc audit secret encryption-key authority identity",
    ),
    ("Your shell", "setup env shell completions"),
];

/// Parses the arguments of this process, or prints the help and exits.
pub fn parse(words: Vec<OsString>) -> Cli {
    let mut command = grouped(with_common_rules(Cli::command()));
    let mut matches = command
        .try_get_matches_from_mut(&words)
        .unwrap_or_else(|error| with_empty_variables(tips::improve(error, &mut command, &words)).exit());
    Cli::from_arg_matches_mut(&mut matches).unwrap_or_else(|error| error.format(&mut command).exit())
}

/// Says that a missing flag's variable is empty.
fn with_empty_variables(mut error: clap::Error) -> clap::Error {
    if error.kind() == clap::error::ErrorKind::MissingRequiredArgument
        && let Some(missing) = error.get(ContextKind::InvalidArg)
        && let Some(note) = empty_variables_note(&Cli::command(), &missing.to_string())
    {
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![note.into()]));
    }
    error
}

fn grouped(command: Command) -> Command {
    let (heading, literal) = (command.get_styles().get_header(), command.get_styles().get_literal());
    let width = command
        .get_subcommands()
        .map(|one| one.get_name().len())
        .max()
        .unwrap_or(0);
    let mut template = String::from("{about-with-newline}\n{usage-heading} {usage}\n");
    for (title, names) in GROUPS {
        template += &format!("\n{heading}{title}:{heading:#}\n");
        for one in names.split(' ').filter_map(|name| command.find_subcommand(name)) {
            let (name, about) = (one.get_name(), one.get_about().cloned().unwrap_or_default());
            template += &format!("  {literal}{name:width$}{literal:#}  {about}\n");
        }
    }
    template += &format!("\n{heading}Options:{heading:#}\n{{options}}{{after-help}}");
    command.help_template(template)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_stands_in_one_group() {
        let help = grouped(Cli::command()).render_help().to_string();
        for command in Cli::command().get_subcommands() {
            let (name, expected) = (command.get_name(), usize::from(!command.is_hide_set()));
            assert_eq!(
                help.matches(&format!("\n  {name} ")).count(),
                expected,
                "{name} in {help}"
            );
        }
    }
}
