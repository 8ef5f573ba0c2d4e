//! Stores the audit log in a hidden bucket, searches it, and delivers it and the server access logs of buckets
//! (decision 50).
//!
//! `writer.rs` empties the server's buffer into batches (`batch.rs`) and into `bucket_logs.rs`. [`search`] reads the
//! batches, and skips those that `name_filter.rs` rules out. [`target`] turns the log on and off, and sends a batch
//! to its bucket or webhook.
//!
//! **Invariant**: no client can write to the hidden bucket, so a search shows no forged record. Writes of the log have
//! no caller, and so are not recorded themselves.

pub(crate) mod batch;
pub mod bucket_logs;
mod name_filter;
pub mod search;
pub mod target;
mod writer;

pub use writer::AuditWriter;

use bytes::Bytes;
use futures_util::stream;
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::import::ImportState;
use holdfast_s3::error::S3Error;
use holdfast_s3::model::digests::DeclaredDigests;

use crate::backend::Backend;
use crate::error::{BackendResult, OperationError};
use crate::ingest::IncomingBody;
use crate::operations::ObjectRef;
use crate::server::conditions::AUDIT_FAILING;

/// Records that were lost. An alert watches it.
pub(crate) const DROPPED_METRIC: &str = "holdfast_audit_dropped_total";
/// Lines that access logs lack through the doing of users or strangers. No alert watches it, or they could raise one.
const SKIPPED_METRIC: &str = "holdfast_access_log_skipped_total";
pub(crate) const FAILURES_METRIC: &str = "holdfast_audit_failures_total";

/// Puts an object as a client would, so that the bucket's quota, encryption, lock and events apply.
async fn put_log_object(
    backend: &Backend,
    bucket: &Bucket,
    key: &str,
    header: (&str, &str),
    body: Bytes,
) -> BackendResult<()> {
    require_writable(bucket)?;
    let (object, length) = (ObjectRef::new(backend, bucket, key), body.len() as u64);
    let source = stream::iter([Ok::<_, OperationError>(body)]);
    let body = IncomingBody::new(source, Some(length), DeclaredDigests::default());
    // A repeated delivery is the same write, so it adds no second version.
    let options = object.write_options("", "audit", Some(key.as_bytes()));
    let headers = vec![(header.0.to_owned(), header.1.to_owned())];
    Box::pin(object.put(body, headers, options)).await.map(drop)
}

fn require_writable(bucket: &Bucket) -> BackendResult<()> {
    match bucket.settings.import {
        ImportState::Restoring => Err(OperationError::BucketRestoring(bucket.name.clone())),
        ImportState::Replica => Err(OperationError::BucketIsReplica(bucket.name.clone())),
        _ => Ok(()),
    }
}

/// The cause of a failure, as S3 clients would read it.
pub(crate) fn cause_of(error: OperationError) -> String {
    S3Error::from(error).message.trim_end_matches('.').to_owned()
}

/// Shows in the status why this part of the log fails, or that it works again. Returns whether that is a change.
pub(crate) fn set_audit_failure(backend: &Backend, part: &'static str, failure: Option<String>) -> bool {
    let mut failures = backend.audit_buffer.failures.lock();
    let is_failing = failure.is_some();
    let was_failing = match failure {
        Some(why) => failures.insert(part, why),
        None => failures.remove(part),
    };
    if failures.is_empty() {
        backend.conditions.clear(AUDIT_FAILING);
    } else {
        let causes: Vec<&str> = failures.values().map(String::as_str).collect();
        (backend.conditions).raise(AUDIT_FAILING, causes.len() as u64, causes.join("; "));
    }
    is_failing != was_failing.is_some()
}
