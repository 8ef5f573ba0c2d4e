//! The server side of the `holdfast` program: nodes, gateways and local test clusters.
//!
//! This crate connects the other crates and talks to people. It decides nothing about data, and
//! must not know records, quorums or the files of a store.
//!
//! It is a library, because cargo starts a library while its dependencies are still being optimised, but a binary only
//! afterwards. The paths of its modules are the targets of its log lines, which operators' filters name.
//!
//! **Invariant**: only the binary uses `holdfast-cli`. That crate is not optimised, and this one would reuse its slow
//! instances of generic functions in the path of a request.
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

// Layer: MinIO's command line and variables, translated into the settings.
mod minio;

// Layer: the commands that read the settings or the files of a node.
mod local_node;
mod salvage;

// Layer: the server's part of the command line.
mod commands;
#[cfg(test)]
mod settings_page;

pub use allocator::configure as configure_allocator;
pub use commands::ServerCommand;
pub use local_node::in_environment as node_in_environment;
pub use minio::rewrite_arguments as rewrite_minio_arguments;
pub use server::provisioning::import::end_with_parent;
