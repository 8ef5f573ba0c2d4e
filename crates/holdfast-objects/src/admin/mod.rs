//! What only an operator does: replace secrets, change access keys, import and restore buckets, and recover the objects of deleted buckets.
//! The exception is `own_keys`, by which users manage their own access keys.

pub mod backups;
pub mod imports;
pub mod keys;
pub mod orphans;
pub mod own_keys;
pub mod replicas;
pub mod secrets;
mod shared_keys;
