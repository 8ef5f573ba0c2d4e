//! The names and rules of Holdfast's own administration that servers and commands must agree on. They are no part of
//! S3, but both sides depend on this crate.

pub mod audit;
pub mod chosen_keys;
pub mod replication_status;
pub mod secret_names;
pub mod slips;
