//! Runs the program as a user does: with mistakes, and for whole clusters.

mod cluster;
mod command_line;
mod joining;
mod scratch;
mod server;
mod shutdown;
