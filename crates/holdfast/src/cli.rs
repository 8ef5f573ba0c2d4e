//! The whole command line: the server's commands, and those of `holdfast-cli` between them.
//!
//! Commands and flags keep working in later versions (`docs/reference/compatibility.md`).

use clap::{CommandFactory, Parser, Subcommand};
use clap_complete::Shell;
use holdfast_cli::dispatch::{self, ClientCommand};
use holdfast_cli::failure::Failure;
use holdfast_cli::repl::{self, ReplArgs};
use holdfast_cli::runtime::client_runtime;

use crate::config::ServerArgs;
use crate::dev::DevArgs;
use crate::gateway::GatewayArgs;
use crate::local_node::authority::{self, AuthorityArgs};
use crate::local_node::env::{self, EnvArgs};
use crate::local_node::health::{self, HealthArgs};
use crate::{dev, gateway, launcher, local_node};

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
    /// Run a node of a cluster
    ///
    /// Without flags, it runs a cluster of one node that only this machine can reach. A setting
    /// comes from its flag, else from its variable, else from the configuration file. The key in
    /// that file is the flag without dashes in front, and with _ for -.
    Server(Box<ServerArgs>),
    /// Serve one directory for `holdfast server`, which alone can start this
    #[command(hide = true)]
    Worker {
        /// The directory
        path: std::path::PathBuf,
    },
    Gateway(Box<GatewayArgs>),
    /// Start a cluster on this machine, to try Holdfast or to test with it
    ///
    /// The cluster stays in DIR. A second start with the same DIR continues it, with the same keys.
    Dev(Box<DevArgs>),
    #[command(flatten)]
    Client(Box<ClientCommand>),
    Health(HealthArgs),
    Env(EnvArgs),
    Authority(AuthorityArgs),
    Shell(Box<ReplArgs>),
    /// Print a completion script for a shell
    Completions {
        shell: Shell,
    },
}

/// Runs the command.
pub fn run(cli: Cli) -> Result<(), Failure> {
    let json = cli.json;
    match cli.command {
        CliCommand::Server(args) => launcher::run(*args, json, variable_warnings()),
        CliCommand::Worker { path } => launcher::worker::run(path),
        CliCommand::Gateway(args) => gateway::run(*args, variable_warnings()),
        CliCommand::Dev(args) => dev::run(*args, json),
        CliCommand::Client(command) => dispatch::run(*command, json, local_node::in_environment),
        CliCommand::Health(args) => client_runtime()?.block_on(health::run(args, json)),
        CliCommand::Env(args) => client_runtime()?.block_on(env::run(args, json)),
        CliCommand::Authority(args) => authority::run(args, json),
        CliCommand::Shell(args) => repl::run(*args, json, local_node::in_environment),
        CliCommand::Completions { shell } => completions(shell),
    }
}

fn variable_warnings() -> Vec<String> {
    crate::config::unknown_variables(&Cli::command())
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
    fn what_scripts_rely_on_parses() {
        for line in [
            "holdfast dev --nodes 3 --data D --port-base 9000 --env-file F --detach",
            "holdfast dev stop --data D",
            "holdfast dev start-node 1 --data D",
            "holdfast key create NAME --json",
            "holdfast cluster events --json",
            "holdfast server --found 3",
            "holdfast repair --node node-2 --detach --json",
            "holdfast shell --continue",
            "holdfast server --join 127.0.0.1:9002 --token T",
            "holdfast server --cluster-of 5 --join a:9002,b --cluster-secret-file F",
            "holdfast health --live",
            "holdfast import old --bucket photos --leave-out transitions --yes --wait",
            "holdfast import status --watch --json",
            "holdfast import finish --leave-out photos/a --allow-deletions",
            "holdfast import check old --bodies",
        ] {
            assert!(Cli::try_parse_from(line.split(' ')).is_ok(), "{line}");
        }
    }
}
