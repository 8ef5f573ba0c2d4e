//! `holdfast shell`: an interactive shell for the cluster, which also runs scripts.
//!
//! Its commands are those of a Chord key-value store (`connect`, `get_info`, `save`, `find`,
//! `remove`, `path`), and others for buckets and files, which work like the client commands of the
//! same name. The shell adds a connected node and a current bucket.

mod buckets;
mod chord;
mod cluster;
mod command;
mod command_line;
mod key_value;
#[cfg(test)]
mod mock_node;
mod objects;
mod prompt;
mod script;
mod session;

use std::io::IsTerminal;

use clap::Args;
use holdfast_terminal::connection::{RestArgs, RestEndpointArgs, S3Args};
use holdfast_terminal::failure::Failure;
use holdfast_terminal::local_node::{FindLocalNode, LocalNode};
use holdfast_terminal::runtime::client_runtime;
use session::Session;

/// Work with the cluster at a prompt, or run a script from standard input
///
/// `help` lists the commands. A script ends at the first command that fails, with its exit code.
#[derive(Args, Debug)]
pub struct ReplArgs {
    /// Go on with a script after a command that failed. The exit code is still that of the first
    /// failure
    #[arg(long = "continue")]
    pub go_on: bool,
    #[command(flatten)]
    pub rest: RestEndpointArgs,
    #[command(flatten)]
    pub s3: S3Args,
}

/// Runs the shell to its end.
pub fn run(shell: ReplArgs, json: bool, find_local_node: FindLocalNode) -> Result<(), Failure> {
    LocalNode::find_with(find_local_node);
    let runtime = client_runtime()?;
    let rest = RestArgs {
        to: shell.rest,
        ca_bundle: shell.s3.ca_bundle.clone(),
    };
    let session = Session::new(shell.s3, rest, json);
    if std::io::stdin().is_terminal() {
        prompt::run(session, &runtime)
    } else {
        script::run(session, &runtime, shell.go_on)
    }
}
