//! The whole command line: the server's commands, and those of `holdfast-cli`.
//!
//! Commands and flags keep working in later versions (`docs/reference/compatibility.md`).

use clap::{CommandFactory, Parser, Subcommand};
use clap_complete::Shell;
use holdfast::{ServerCommand, node_in_environment};
use holdfast_cli::dispatch::{self, ClientCommand};
use holdfast_cli::repl::{self, ReplArgs};
use holdfast_terminal::failure::Failure;

const EXAMPLES: &str = "\
Try it on this machine:
  holdfast dev --data ./try --env-file ./try.env --detach    start three nodes
  . ./try.env                                                let the commands below find them
  holdfast mb hf://photos
  holdfast cp -r ~/Pictures hf://photos
  holdfast ls hf://photos
  holdfast dev stop --data ./try

`holdfast help COMMAND` describes a command.";

/// Holdfast, a leaderless S3 object store
#[derive(Parser, Debug)]
#[command(
    name = "holdfast",
    version,
    max_term_width = 100,
    subcommand_required = true,
    arg_required_else_help = true,
    after_help = EXAMPLES
)]
pub struct Cli {
    /// Print one JSON value a line, instead of text
    #[arg(long, global = true)]
    pub json: bool,
    #[command(subcommand)]
    pub command: CliCommand,
}

#[derive(Subcommand, Debug)]
pub enum CliCommand {
    #[command(flatten)]
    Server(ServerCommand),
    #[command(flatten)]
    Client(Box<ClientCommand>),
    Shell(Box<ReplArgs>),
    /// Print a completion script for a shell
    Completions {
        shell: Shell,
    },
}

pub fn run(cli: Cli) -> Result<(), Failure> {
    let json = cli.json;
    match cli.command {
        CliCommand::Server(command) => command.run(json, Cli::command),
        CliCommand::Client(command) => dispatch::run(*command, json, node_in_environment),
        CliCommand::Shell(args) => repl::run(*args, json, node_in_environment),
        CliCommand::Completions { shell } => completions(shell),
    }
}

fn completions(shell: Shell) -> Result<(), Failure> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "holdfast", &mut script);
    std::io::Write::write_all(&mut std::io::stdout(), &script)
        .map_err(|error| Failure::io("the script cannot be written", &error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn json_may_stand_anywhere() {
        for line in [["holdfast", "--json", "ls"], ["holdfast", "ls", "--json"]] {
            assert!(Cli::try_parse_from(line).expect("parses").json);
        }
    }

    #[test]
    fn rights_that_could_be_misread_are_refused() {
        for line in [
            "holdfast policy set p",
            "holdfast policy set p --file p.json --bucket photos",
            "holdfast policy set p --rights read --dialect minio",
            "holdfast policy attach p",
            "holdfast policy detach p --user ada --group staff",
            "holdfast role set r --trust user:ada",
            "holdfast role set r --trust user:ada --attach p --bucket photos",
            "holdfast role set r --trust user:ada --rights read --policy p.json",
        ] {
            assert!(Cli::try_parse_from(line.split(' ')).is_err(), "{line}");
        }
    }

    #[test]
    fn what_scripts_rely_on_parses() {
        for line in [
            "holdfast dev --nodes 3 --data D --port-base 9000 --env-file F --detach",
            "holdfast dev stop --data D",
            "holdfast dev start-node 1 --data D",
            "holdfast key create NAME --json",
            "holdfast cluster events --json",
            "holdfast server --found 3",
            "holdfast server --quiet --compat /a -S c /b --console-address :9001 --anonymous --json",
            "holdfast repair --node node-2 --detach --json",
            "holdfast shell --continue",
            "holdfast server --join 127.0.0.1:9002 --token T",
            "holdfast server --cluster-of 5 --join a:9002,b --cluster-secret-file F",
            "holdfast health --live",
            "holdfast import old --bucket photos --leave-out transitions --yes --wait",
            "holdfast import status --watch --json",
            "holdfast import finish --leave-out photos/a --allow-deletions",
            "holdfast import check old --bodies",
            "holdfast user create ada --tenant --policy a --policy b --group staff",
            "holdfast group add staff ada bob --yes",
            "holdfast policy set p --file p.json --dialect minio",
            "holdfast policy set p --rights read,write --bucket photos --prefix a/",
            "holdfast policy attach p q --group staff",
            "holdfast role set r --trust user:ada --attach p",
            "holdfast role set r --trust user:ada --attach p --rights read",
            "holdfast why anonymous s3:GetObject hf://photos/a --from ::1 --tls",
        ] {
            assert!(Cli::try_parse_from(line.split(' ')).is_ok(), "{line}");
        }
    }
}
