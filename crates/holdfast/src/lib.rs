//! The `holdfast` program: server, gateway, local test clusters and client in one.
//!
//! This crate connects the other crates and talks to people. It decides nothing about data, and
//! must not know records, quorums or the files of a store.
#![deny(unsafe_code)]

// Layer: failures, sizes, durations, files and the terminal.
mod allocator;
mod byte_size;
mod ca_bundle;
mod duration;
mod failure;
mod random_text;
mod runtime;
mod secret_file;
mod terminal;

// Layer: the settings of a server.
mod config;

// Layer: running a node, a local cluster or a gateway.
mod dev;
mod gateway;
mod server;

// Layer: running a node for each disk.
mod launcher;

// Layer: using a running cluster.
mod commands;
mod repl;

// Layer: the whole command line.
mod cli;
mod help;
#[cfg(test)]
mod settings_page;

use std::process::ExitCode;

fn main() -> ExitCode {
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
