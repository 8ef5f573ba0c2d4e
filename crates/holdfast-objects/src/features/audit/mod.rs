//! Stores the audit log in a hidden bucket, searches it, and delivers it and the server access logs of buckets.
//!
//! [`setting`] says what is recorded, and `trail.rs` collects the facts of one request. `recording.rs` puts the records
//! into the server's buffer (`buffer.rs`), which `writer.rs` empties into batches (`batch.rs`) and into `bucket_logs.rs`.
//! [`search`] reads the batches, and skips those that `name_filter.rs` rules out. [`target`] turns the log on and off,
//! and sends a batch to its bucket or webhook. `jobs.rs` delivers the batches, and deletes those that have expired.
//!
//! No request waits for its record, because a full disk would then stop all reads. A file on each node would lack dead
//! nodes and gateways, and an index by key would cost a replicated write for each record.
//!
//! **Invariant**: no client can write to the hidden bucket, so a search shows no forged record. Writes of the log have
//! no caller, and so are not recorded themselves.

mod batch;
pub mod bucket_logs;
pub(super) mod buffer;
pub(super) mod jobs;
mod name_filter;
mod recording;
pub mod search;
pub mod setting;
pub mod target;
mod trail;
mod writer;

pub use buffer::AccessDetails;
pub(crate) use recording::{audit_job, audit_job_on_key};
pub use trail::{FinishedTrail, RequestTrail};
pub use writer::AuditWriter;

use bytes::Bytes;
use futures_util::stream;
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::import::ImportState;
use holdfast_s3::error::S3Error;
use holdfast_s3::model::digests::DeclaredDigests;

use crate::backend::Backend;
use crate::error::{BackendResult, OperationError};
use crate::features::FeatureState;
use crate::operations::ObjectRef;
use crate::operations::ingest::IncomingBody;

/// The condition raised while audit records cannot be stored, or their target fails. It counts the causes.
pub const AUDIT_FAILING: &str = "audit_failing";
/// The condition raised when records are missing in the audit log or in a bucket's access log. It counts them.
pub const AUDIT_DROPPED: &str = "audit_dropped";

/// The counter of lost audit and access log records, which an alert watches.
pub(crate) const DROPPED_METRIC: &str = "holdfast_audit_dropped_total";
/// The counter of access log lines lost through users or strangers. It has no alert, which they could trigger.
const SKIPPED_METRIC: &str = "holdfast_access_log_skipped_total";
pub(crate) const FAILURES_METRIC: &str = "holdfast_audit_failures_total";

/// Puts a log object as a client would, so that the bucket's quota, encryption, lock and events apply.
async fn put_log_object(
    backend: &Backend,
    bucket: &Bucket,
    key: &str,
    header: (&str, &str),
    body: Bytes,
) -> BackendResult<()> {
    require_writable(bucket)?;
    let (object, length) = (ObjectRef::unchecked(backend, bucket, key), body.len() as u64);
    let source = stream::iter([Ok::<_, OperationError>(body)]);
    let body = IncomingBody::new(source, Some(length), DeclaredDigests::default());
    // Derives the write's id from the key, so that a repeated delivery adds no second version.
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

/// Shows in the status why a part of the audit log fails, or that it works again. Returns whether that is a change.
pub(crate) fn set_audit_failure(backend: &Backend, part: &'static str, failure: Option<String>) -> bool {
    let mut failures = FeatureState::of(backend).audit_buffer.failures.lock();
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
