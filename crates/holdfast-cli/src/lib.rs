//! The client commands and the shell of the program `holdfast`.
//!
//! This crate must not depend on the server's crates, so that both compile side by side. What both need lies in
//! `holdfast-terminal`, `holdfast-s3` and `holdfast-remote`.
#![forbid(unsafe_code)]

// Layer: using a running cluster.
mod commands;
pub mod repl;

// Layer: the subcommands of the command line, and their dispatch.
pub mod dispatch;
