//! Backs up a cluster into an archive of sealed files that never change, and restores it from there (rules M9, M11).
//! docs/internals/format-backup.md describes the archive.
//!
//! This is a client, so that it reaches directories, and so that a broken cluster cannot erase its backups. It prints
//! nothing, and must not know the server's crates.
#![forbid(unsafe_code)]

// Layer: errors, documents and the key.
mod error;
pub mod format;
pub mod progress;
pub mod seal;

// Layer: the two ends.
pub mod nodes;
pub mod store;

// Layer: the files of an archive.
pub mod archive;
mod lock;
mod packs;

// Layer: what the commands do.
pub mod check;
pub mod create;
pub mod forget;
pub mod restore;
