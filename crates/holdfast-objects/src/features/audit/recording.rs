//! Accepts records for the audit log and for server access logs from requests and jobs.
//!
//! **Invariant**: recording never waits, and never fails a request.

use std::sync::Arc;

use holdfast_core::registry::bucket_setting_name;
use holdfast_core::types::bucket::Bucket;
use holdfast_s3::configuration::logging::LOGGING;

use super::AccessDetails;
use super::buffer::{AuditCertainty, AuditEntry};
use super::setting::{AuditScope, audit_scope, known_setting};
use crate::access::audit_record::{ADDED_MARKER, AuditRecord, DESTROYED_VERSION};
use crate::access::audited::AuditedKey;
use crate::backend::Backend;
use crate::features::FeatureState;

/// Formats a bucket's id as audit records store it.
pub(crate) fn bucket_id_text(bucket: &Bucket) -> String {
    format!("{:016x}", bucket.settings.id.0)
}

/// Audits an action of a job. `logged_as` is its operation in the bucket's server access log, if it appears there.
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

/// Records what the job of this name has done to a key.
/// `logged_as` is the operation in the bucket's server access log, if the job appears there.
pub(crate) fn audit_job_on_key(backend: &Backend, audited: AuditedKey<'_>, job: &str, logged_as: Option<&str>) {
    let detail = match (logged_as, audited.version) {
        (Some("S3.CREATE.DELETEMARKER"), _) => ADDED_MARKER,
        (_, Some(_)) if audited.operation == "DeleteObject" => DESTROYED_VERSION,
        _ => "",
    };
    audit_job(backend, Some(audited.bucket), logged_as, || AuditRecord {
        key: audited.key.to_owned(),
        version: audited.version.map(ToString::to_string).unwrap_or_default(),
        detail: detail.to_owned(),
        ..AuditRecord::of_job(job, audited.operation)
    });
}

/// Hands a record to the writer, if the audit log or the bucket's server access log wants it.
pub(super) fn audit(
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
    FeatureState::of(backend).audit_buffer.push(AuditEntry {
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
