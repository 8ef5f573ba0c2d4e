//! The `holdfast` program: server, gateway, local test clusters and, from `holdfast-cli`, the client commands.
//!
//! This crate connects the other crates and talks to people. It decides nothing about data, and
//! must not know records, quorums or the files of a store.
//!
//! It is a library, because cargo starts a library while its dependencies are still being optimised, but a binary only
//! afterwards. The paths of its modules are the targets of its log lines, which operators' filters name.
#![deny(unsafe_code)]

// Layer: errors and memory.
mod advice;
mod allocator;

// Layer: the settings of a server.
mod config;

// Layer: running a node, a local cluster or a gateway.
mod dev;
mod gateway;
mod server;

// Layer: running a node for each disk.
mod launcher;

// Layer: the commands that read the settings of a node.
mod local_node;

// Layer: the whole command line.
mod cli;
mod help;
#[cfg(test)]
mod settings_page;

use std::process::ExitCode;

/// Runs the command of this process's arguments.
pub fn run() -> ExitCode {
    allocator::configure();
    let cli = help::parse();
    let json = cli.json;
    match cli::run(cli) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            failure.report(json);
            ExitCode::from(failure.exit as u8)
        }
    }
}
