//! Takes the records of the audit log and of server access logs from requests and jobs (decision 50).
//!
//! [`setting`] says what is recorded, and a [`RequestTrail`] collects the facts of one request. Records then wait in
//! the server's buffer, until `audit_log` stores them.
//!
//! **Invariant**: recording never waits, and never fails a request.

pub mod setting;
mod trail;

pub use trail::{FinishedTrail, RequestTrail};

use std::sync::Arc;

use holdfast_core::registry::bucket_setting_name;
use holdfast_core::types::bucket::Bucket;
use holdfast_s3::configuration::logging::LOGGING;

use crate::audit::setting::{audit_scope, known_setting};
use crate::audit_record::AuditRecord;
use crate::backend::{AccessDetails, AuditCertainty, AuditEntry, Backend};
use setting::AuditScope;

/// The form of a bucket's id in a record.
pub(crate) fn bucket_id_text(bucket: &Bucket) -> String {
    format!("{:016x}", bucket.settings.id.0)
}

/// Records what a job has done to a key. `logged_as` is its operation in the bucket's server access log, if it
/// appears there.
pub(crate) fn audit_job(
    backend: &Backend,
    bucket: Option<&Bucket>,
    logged_as: Option<&str>,
    record: impl FnOnce() -> AuditRecord,
) {
    let scope = audit_scope(backend);
    if !scope.is_empty() {
        let details = |_: &AuditRecord| {
            logged_as.map(|operation| AccessDetails {
                operation: operation.to_owned(),
                ..AccessDetails::default()
            })
        };
        audit(backend, scope, false, bucket, record(), details);
    }
}

/// Hands a record to the writer, if the audit log or the bucket's server access log wants it.
fn audit(
    backend: &Backend,
    scope: AuditScope,
    is_read: bool,
    bucket: Option<&Bucket>,
    mut record: AuditRecord,
    details: impl FnOnce(&AuditRecord) -> Option<AccessDetails>,
) {
    let is_read = is_read && !record.is_refusal();
    let certainty = scope.certainty(is_read);
    let logged = bucket.filter(|bucket| scope.has_bucket_logs && may_have_access_log(backend, bucket));
    let access = logged.and_then(|bucket| Some(Box::new((shared_bucket(backend, bucket)?, details(&record)?))));
    if certainty == AuditCertainty::Unwanted && access.is_none() {
        return;
    }
    if let Some(bucket) = bucket {
        record.bucket.clone_from(&bucket.name);
        record.bucket_id = bucket_id_text(bucket);
    }
    backend.audit_buffer.push(AuditEntry {
        record,
        at_us: 0,
        certainty,
        is_read,
        access,
    });
}

fn may_have_access_log(backend: &Backend, bucket: &Bucket) -> bool {
    let name = bucket_setting_name(bucket.settings.id, LOGGING.name);
    known_setting(backend, &name) != Some(None)
}

fn shared_bucket(backend: &Backend, bucket: &Bucket) -> Option<Arc<Bucket>> {
    backend.client.registry().bucket_by_id(bucket.settings.id).cloned()
}
