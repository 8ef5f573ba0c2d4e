//! The client commands: what people and scripts do with a running cluster.
//!
//! They are built on `holdfast-client`: commands for objects use S3, the others REST. They print
//! results to standard output, as text or with `--json` as one JSON value a line. Where that value is
//! a server's answer, it is printed as the server sent it. Progress and failures go to standard error.

pub mod access;
pub mod apply;
pub mod audit;
pub mod backup;
pub mod buckets;
pub mod cluster;
pub mod import;
pub mod objects;
pub mod remotes;
pub mod replication;
pub mod secrets;
pub mod setup;
pub mod versions;
