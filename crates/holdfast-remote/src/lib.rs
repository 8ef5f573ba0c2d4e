//! The client for other S3 stores, which imports, replication, backups, `cp` and `sync` share.
//!
//! It addresses and signs a request, classifies its failure, retries it, and resumes a body that breaks off. So each
//! habit of another store is handled in one place. `holdfast_s3::remote` parses the documents.
//!
//! Commands check a remote or a webhook with the code that the nodes use, so what works for one works for the other.
//!
//! We use no S3 SDK, because a gateway has no secret, and must ask a node to sign each attempt. gzip is accepted only
//! in a second request, after an answer looks decompressed. Otherwise a proxy could compress a plain object, and we
//! would store that.
//!
//! **Invariant**: requests go only to the configured address or proxy. No redirect is followed.
//!
//! **Weak**: the habits of AWS, GCS, R2 and B2 are tested against imitations only.
#![forbid(unsafe_code)]

// Layer: whom to trust.
#[cfg(feature = "connect")]
mod certificate;
#[cfg(feature = "connect")]
pub mod http_client;
mod tls_fault;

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
#[cfg(feature = "connect")]
mod settings;
#[cfg(feature = "connect")]
mod webhook;

#[cfg(feature = "connect")]
pub use certificate::CertificateValidity;
pub use client::{RemoteClient, RemoteConnection};
pub use failure::{FailureClass, RemoteError, StoreRefusal};
pub use probes::{KeyOddities, probe_name};
pub use request::{RemoteRequest, RemoteSigner, StoreKey};
pub use retry::{RetrySchedule, backoff};
#[cfg(feature = "connect")]
pub use settings::{RemoteProblem, connect, is_remote_name, normalize_settings, open_connection};
pub use tls_fault::TlsFault;
pub use transport::{BodyPieces, RemoteTransport};
#[cfg(feature = "connect")]
pub use webhook::{WebhookError, WebhookMessage, WebhookSender};
