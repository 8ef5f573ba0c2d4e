//! The client commands and the shell of the program `holdfast`, and how that program talks to people.
//!
//! This crate must not depend on the server's crates, so that both compile side by side. What both need lies in
//! `holdfast-s3` and `holdfast-remote`.
#![forbid(unsafe_code)]

// Layer: failures, threads and the terminal.
pub mod failure;
pub mod random_text;
pub mod runtime;
pub mod terminal;

// Layer: what people type, and the files that they name.
pub mod input;

// Layer: the cluster that a command talks to.
mod connection;
pub mod local_node;

// Layer: using a running cluster.
mod commands;
pub mod repl;

// Layer: the subcommands of the command line, and their dispatch.
pub mod dispatch;
