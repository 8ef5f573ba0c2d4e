//! The Rust SDK of Holdfast. The `holdfast` command line is built on it, and the server serialises
//! the same [`types`] that it reads.
//!
//! [`Client::from_env`] finds a cluster by the variables that the command line uses, and gives:
//!
//! - an [`S3Client`](s3::S3Client) for buckets and objects,
//! - a [`TransferClient`](transfer::TransferClient) for files of any size, which it moves in
//!   parallel parts, checks, and resumes after an interruption,
//! - a [`RestClient`](rest::RestClient) for health, members, keys, and the settings of buckets.
//!
//! Each of them can also be built alone, from [`connection::Endpoints`]. They need a tokio runtime.
//! An [`Error`] says what happened, what to do, and whether anything changed.
//! `examples/tour.rs` is a whole program.
//!
//! This crate prints nothing and never ends the process. It must not know the server's crates.
#![forbid(unsafe_code)]

// Layer: errors, names and documents.
pub mod checksum;
mod error;
mod random;
mod server_messages;
pub mod shell_quote;
pub mod types;
pub mod uri;

// Layer: endpoints and keys.
pub mod connection;

// Layer: single requests.
pub mod rest;
pub mod s3;

// Layer: files, and the entry point.
mod client;
pub mod transfer;

pub use client::Client;
pub use error::{CHANGED_MEANWHILE, Changes, Error, ErrorKind};
pub use uri::HfUri;
