//! What only an operator does: replace secrets, change access keys, import and restore buckets, and recover the objects of deleted buckets.

pub mod backups;
pub mod imports;
pub mod keys;
pub mod orphans;
pub mod replicas;
pub mod secrets;
mod shared_keys;
