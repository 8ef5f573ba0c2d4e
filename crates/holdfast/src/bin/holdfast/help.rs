//! Shapes the help: `holdfast --help` lists the commands by group, because clap has headings only for flags, and
//! `holdfast server --help` shows only the settings that most people need.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue};
use clap::{Arg, ArgAction, Command, CommandFactory, FromArgMatches};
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

/// The ids of the flags that `holdfast server --help` shows.
const COMMON_SETTINGS: &str =
    "config check data cluster_of join cluster_secret_file token name zone bind advertise tls_auto metadata";

/// Parses the arguments of this process, or prints the help and exits.
pub fn parse(words: Vec<OsString>) -> Cli {
    let shows_all = words.iter().any(|word| word == "--help-all");
    let mut command = with_server_help(grouped(with_common_rules(Cli::command())), shows_all);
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

/// Hides the rare settings from the help only, so that a mistyped one still gets a suggestion.
fn with_server_help(command: Command, shows_all: bool) -> Command {
    let help_all = Arg::new("help_all").long("help-all").action(ArgAction::HelpLong);
    let shorten = |arg: Arg| {
        let is_rare = !COMMON_SETTINGS.split(' ').any(|id| arg.get_id() == id);
        (arg.help_heading(None).long_help(None).hide_possible_values(true))
            .hide_short_help(is_rare)
            .hide_long_help(is_rare)
    };
    command.mut_subcommand("server", |mut server| {
        if !shows_all {
            server = (server.mut_args(shorten))
                .after_help("These are the common settings. `holdfast server --help-all` shows all of them.");
        }
        server.arg(help_all.help("Print all settings, with their details"))
    })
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
    fn the_servers_help_is_short_unless_all_is_asked_for() {
        let help = |flag: &str| {
            let command = with_server_help(Cli::command(), flag == "--help-all");
            let answer = command.try_get_matches_from(["holdfast", "server", flag]);
            answer.expect_err("no start").to_string()
        };
        let (short, all) = (help("--help"), help("--help-all"));
        assert_eq!(short.matches("[env: ").count(), 12, "{short}");
        assert!(
            short.contains("--help-all") && !short.contains("--vault-key"),
            "{short}"
        );
        assert!(all.contains("--vault-key") && help("--vault-ky").contains("--vault-key"));
    }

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
