//! What the front ends of a node or gateway call: objects, buckets, rights and jobs, without a server library.
//!
//! A front end authenticates its client with [`access::Authenticator`], opens the object with
//! [`access::open_object()`], and calls a method of [`operations::ObjectRef`].
#![forbid(unsafe_code)]

// Layer: names and errors.
pub mod audit_record;
pub mod dots;
pub mod error;
pub mod hidden_buckets;
pub mod request_id;
pub mod version_names;

// Layer: this server, its share for each tenant, and the requests that it makes itself.
pub mod certificate;
pub mod fairness;
pub mod http_client;
pub mod oidc;
pub mod server;

// Layer: what is stored with an object, and how its body arrives and is encrypted.
pub mod attributes;
pub mod encryption;
pub mod ingest;

// Layer: walking buckets, stored queues, and the objects whose chunks are gone.
pub mod listing;
pub mod lost_objects;
mod queues;

// Layer: the state that all requests and jobs share.
pub mod backend;

// Layer: what is stored of a bucket, a key and a remote, without regard to the client.
pub mod audit;
pub mod configurations;
pub mod records;
pub mod remotes;
mod trusted_time;

// Layer: buckets that are filled from another store.
pub mod imports;

// Layer: who sends a request, and whether it may.
pub mod access;

// Layer: creating and owning buckets, their event notifications and their quotas.
pub mod buckets;
pub mod events;
pub mod quotas;

// Layer: put, get, list, copy, delete and multipart uploads.
pub mod operations;

// Layer: the audit log, the past of versioned buckets, and versions on their way to or from a backup or a replica.
pub mod audit_log;
pub mod history;
pub mod portable;

// Layer: sending buckets to other stores.
pub mod replication;

// Layer: what operators ask for, and what nodes do unasked.
pub mod admin;
pub mod jobs;
pub mod usage_history;
