//! How the program `holdfast` talks to people: what they type, what it prints, and how it fails.
//!
//! The server's commands and those of `holdfast-cli` share this crate, so that neither needs the other.
#![forbid(unsafe_code)]

// Layer: failures and threads.
pub mod failure;
pub mod random_text;
pub mod runtime;

// Layer: results, progress bars and questions.
pub mod confirm;
pub mod print;
pub mod progress;
pub mod wording;

// Layer: what people type, and the files that they name.
pub mod input;
pub mod local_node;

// Layer: the cluster that a command talks to.
pub mod connection;
