//! Adds to a request's audit record what only this crate knows: who the client is, and which keys it has touched.
//!
//! Each function does nothing if the request is not audited, and so has no `AuditTrail`.

use std::fmt::Debug;

use holdfast_core::types::bucket::Bucket;
use holdfast_s3::error::S3Error;
use holdfast_s3::model::versions::VersionName;
use holdfast_s3::signature::SignatureFacts;
use parking_lot::MappedMutexGuard;

use super::rights::unjudged_bucket;
use super::{Caller, RequestSource};
use crate::access::audit_record::AuditRecord;
use crate::backend::Backend;
use crate::error::OperationError;

/// Collects the audit record of one request. `features/audit` implements it, and decides which logs get the record.
pub trait AuditTrail: Debug + Send + Sync {
    /// Locks and returns the audit record of this request.
    fn record(&self) -> MappedMutexGuard<'_, AuditRecord>;

    fn set_signature(&self, signature: Option<SignatureFacts>);

    /// Records what the request did to one key. `outcome` has operation, key, version, size, detail, status and error.
    fn touch(&self, backend: &Backend, bucket: &Bucket, outcome: AuditRecord);
}

impl RequestSource {
    pub(crate) const fn is_audited(&self) -> bool {
        self.trail.is_some()
    }

    /// Edits the request's audit record.
    pub fn audit(&self, change: impl FnOnce(&mut AuditRecord)) {
        if let Some(trail) = &self.trail {
            change(&mut trail.record());
        }
    }

    /// Sets the S3 operation name in the audit record, for a route that serves several of S3's operations.
    pub fn audit_as(&self, operation: &str) {
        self.audit(|record| operation.clone_into(&mut record.operation));
    }

    /// Puts the version into the request's audit record, unless it is of another key, such as a copy's source.
    pub(crate) fn audit_version(&self, bucket: &str, key: &str, version: Option<&VersionName>) {
        let Some(version) = version else { return };
        self.audit(|record| {
            if record.version.is_empty() && record.bucket == bucket && record.key == key {
                record.version = version.to_string();
            }
        });
    }

    /// Writes the authenticated client into the request's audit record.
    pub fn audit_client(&self, caller: &Caller) {
        let Some(trail) = &self.trail else { return };
        trail.set_signature(caller.source.signature);
        self.audit(|record| {
            record.claimed_key.clear();
            record.principal.clone_from(&caller.principal);
            record.user = caller.user.as_deref().unwrap_or_default().to_owned();
            record.roles = caller.roles.iter().map(|role| role.to_string()).collect();
            record.session = (caller.temporary.as_ref()).map_or_else(String::new, |key| key.token.name.clone());
        });
    }
}

/// Audits one object key of a request whose own audit record names only the bucket, such as a zip download.
pub async fn audit_key(
    backend: &Backend,
    caller: &Caller,
    operation: &'static str,
    (bucket, key): (&str, &str),
    error: Option<&OperationError>,
) {
    if caller.source.is_audited()
        && let Ok(Some(bucket)) = unjudged_bucket(backend, caller, bucket).await
    {
        let audited = AuditedKey {
            operation,
            bucket: &bucket,
            key,
            version: None,
        };
        audited.record(backend, caller, error.map_or(Ok(None), Err));
    }
}

/// What a request has done to one object key, or tried to do, for the audit log.
#[derive(Clone, Copy)]
pub(crate) struct AuditedKey<'a> {
    pub(crate) operation: &'static str,
    pub(crate) bucket: &'a Bucket,
    pub(crate) key: &'a str,
    pub(crate) version: Option<&'a VersionName>,
}

impl<'a> AuditedKey<'a> {
    pub(crate) const fn deletion(bucket: &'a Bucket, key: &'a str, version: Option<&'a VersionName>) -> Self {
        Self {
            operation: "DeleteObject",
            bucket,
            key,
            version,
        }
    }

    /// Audits the operation on this key. A successful `outcome` holds the size of the new object, if there is one.
    pub(crate) fn record(self, backend: &Backend, caller: &Caller, outcome: Result<Option<u64>, &OperationError>) {
        self.record_with(backend, caller, outcome, "");
    }

    /// Like `record`, with a `detail` that says what was done where the operation's name leaves that open.
    pub(crate) fn record_with(
        self,
        backend: &Backend,
        caller: &Caller,
        outcome: Result<Option<u64>, &OperationError>,
        detail: &str,
    ) {
        let Some(trail) = &caller.source.trail else { return };
        let error = outcome.err().map(|error| S3Error::from(error.clone()).code);
        let record = AuditRecord {
            operation: self.operation.to_owned(),
            key: self.key.to_owned(),
            version: self.version.map(ToString::to_string).unwrap_or_default(),
            detail: detail.to_owned(),
            size: outcome.ok().flatten(),
            status: error.map_or(200, |code| code.status().as_u16()),
            error: error.map(|code| code.name().to_owned()).unwrap_or_default(),
            ..AuditRecord::default()
        };
        trail.touch(backend, self.bucket, record);
    }
}
