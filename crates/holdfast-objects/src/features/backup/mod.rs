//! All of a backup that is not an object: reads the registry for a backup, restores buckets and access from one, and
//! remembers the last backups.
//!
//! `definition.rs` and `access.rs` are the two documents that archives store, and `format.rs` has what they share.
//! `identities.rs` and `saved_keys.rs` are parts of the second.
//! `catalog.rs` decides for each setting whether a backup keeps it. `translation.rs` adapts policies to another cluster
//! or bucket name. docs/internals/format-backup-settings.md describes the documents. `replica_settings.rs` and
//! `replica_keys.rs` apply them to a replica.

mod access;
mod additions;
mod catalog;
mod definition;
pub mod export;
mod format;
pub mod history;
mod identities;
mod replica_keys;
pub mod replica_settings;
pub mod restore_access;
pub mod restore_bucket;
mod restore_identities;
mod saved_keys;
mod translation;

pub use definition::BucketDefinition;
