//! What the front ends of a node or gateway call: objects, buckets, rights and jobs, without a server library.
//!
//! A front end authenticates its client with [`access::Authenticator`], opens the object with
//! [`access::open_object()`], and calls a method of [`operations::ObjectRef`].
//!
//! The path of a request imports none of the [`features`]. It meets them at the points that `backend/hooks.rs` names.
#![forbid(unsafe_code)]

// Layer: errors, names, and what is stored with an object and in the cluster's own buckets.
pub mod attributes;
pub mod error;
pub mod names;
pub mod storage;

// Layer: this server, its keys, and the state that all its requests and jobs share.
pub mod backend;
pub mod encryption;
pub mod server;

// Layer: the path of a request, and the runner of jobs.
pub mod access;
pub mod buckets;
pub mod jobs;
pub mod operations;

// Layer: one folder for each feature, and the administration that spans several.
pub mod admin;
pub mod features;
