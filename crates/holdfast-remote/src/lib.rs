//! The client for other S3 stores, which imports, replication, backups, `cp` and `sync` share.
//!
//! It addresses and signs a request, classifies its failure, retries it, and resumes a body that breaks off. So each
//! habit of another store is handled in one place. `holdfast_s3::remote` parses the documents.
//!
//! **Invariant**: requests go only to the configured address or proxy. No redirect is followed.
#![forbid(unsafe_code)]

// Layer: requests and their failures.
mod failure;
mod request;
mod transport;

// Layer: when to give up, and when to retry.
mod retry;
mod timeouts;

// Layer: sending.
mod client;
mod probes;

pub use client::{RemoteClient, RemoteConnection};
pub use failure::{FailureClass, RemoteError, StoreRefusal};
pub use probes::{KeyOddities, probe_name};
pub use request::{RemoteRequest, RemoteSigner, StoreKey};
pub use retry::{RetrySchedule, backoff};
pub use transport::{BodyPieces, RemoteTransport};
