//! Runs the program as a user does: with mistakes, and for whole clusters.

mod cluster;
mod command_line;
mod first_start;
mod joining;
mod process;
mod scratch;
mod server;
mod shutdown;
mod wrong_cause;
