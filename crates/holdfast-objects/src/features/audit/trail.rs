//! Collects the audit record of one request from the layers that each know a part of it.

use std::sync::Arc;

use holdfast_core::types::bucket::Bucket;
use holdfast_node::clock::unix_ms;
use holdfast_s3::signature::SignatureFacts;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};

use super::AccessDetails;
use super::recording::audit;
use super::setting::{AuditScope, audit_scope};
use crate::access::AuditTrail;
use crate::access::audit_record::{AuditRecord, COPY_SOURCE};
use crate::backend::Backend;

/// The audit record of a running request. A request has a trail only if something may be recorded.
#[derive(Debug)]
pub struct RequestTrail {
    scope: AuditScope,
    began_ms: u64,
    state: Mutex<TrailState>,
}

#[derive(Default, Debug)]
struct TrailState {
    record: AuditRecord,
    signature: Option<SignatureFacts>,
    /// Whether the record already describes a write to the request's own key.
    has_written: bool,
}

/// The audit record of a request that has ended.
pub struct FinishedTrail {
    pub record: AuditRecord,
    scope: AuditScope,
    began_ms: u64,
    signature: Option<SignatureFacts>,
}

impl RequestTrail {
    pub fn begin(scope: AuditScope, record: AuditRecord) -> Arc<Self> {
        Arc::new(Self {
            scope,
            began_ms: unix_ms(),
            state: Mutex::new(TrailState {
                record,
                ..TrailState::default()
            }),
        })
    }

    pub fn edit(&self, change: impl FnOnce(&mut AuditRecord)) {
        change(&mut self.state.lock().record);
    }

    pub fn finish(&self) -> FinishedTrail {
        let TrailState { record, signature, .. } = std::mem::take(&mut *self.state.lock());
        FinishedTrail {
            record,
            scope: self.scope,
            began_ms: self.began_ms,
            signature,
        }
    }
}

impl AuditTrail for RequestTrail {
    fn record(&self) -> MappedMutexGuard<'_, AuditRecord> {
        MutexGuard::map(self.state.lock(), |state| &mut state.record)
    }

    fn set_signature(&self, signature: Option<SignatureFacts>) {
        self.state.lock().signature = signature;
    }

    /// Audits an object access. The first write to the request's key completes its record; all else gets a new one.
    fn touch(&self, backend: &Backend, bucket: &Bucket, outcome: AuditRecord) {
        let mut state = self.state.lock();
        let is_read = matches!(&*outcome.operation, COPY_SOURCE | "GetObject");
        let is_own = state.record.key == outcome.key && state.record.bucket == bucket.name;
        if is_own && !is_read && !state.has_written && outcome.error.is_empty() {
            state.has_written = true;
            (state.record.version, state.record.size) = (outcome.version, outcome.size);
            state.record.detail += &outcome.detail;
            return;
        }
        let own = &state.record;
        let record = AuditRecord {
            principal: own.principal.clone(),
            user: own.user.clone(),
            roles: own.roles.clone(),
            session: own.session.clone(),
            address: own.address.clone(),
            front_end: own.front_end.clone(),
            request_id: own.request_id.clone(),
            ..outcome
        };
        let signature = state.signature;
        drop(state);
        let logged_as = match &*record.operation {
            COPY_SOURCE => "REST.COPY.OBJECT_GET",
            "GetObject" => "REST.GET.OBJECT",
            "DeleteObject" => "BATCH.DELETE.OBJECT",
            _ => "REST.PUT.OBJECT",
        };
        let details = |_: &AuditRecord| {
            Some(AccessDetails {
                operation: logged_as.to_owned(),
                signature,
                ..AccessDetails::default()
            })
        };
        let scope = self.scope.until(|| audit_scope(backend));
        audit(backend, scope, is_read, Some(bucket), record, details);
    }
}

impl FinishedTrail {
    /// Hands the record to the logs that want it. `details` is called only if its bucket has a server access log.
    pub fn submit(self, backend: &Backend, is_read: bool, details: impl FnOnce(&AuditRecord) -> AccessDetails) {
        let (scope, registry) = (self.scope.until(|| audit_scope(backend)), backend.client.registry());
        // Ignores a bucket that was created again meanwhile, whose owner must not see a request to its predecessor.
        let bucket = registry.bucket(&self.record.bucket).filter(|bucket| {
            bucket.deletions == 0 || bucket.created_ms <= self.began_ms || self.record.operation == "CreateBucket"
        });
        let signature = self.signature;
        let details = |record: &AuditRecord| {
            Some(AccessDetails {
                signature,
                ..details(record)
            })
        };
        audit(
            backend,
            scope,
            is_read,
            bucket.map(|bucket| &**bucket),
            self.record,
            details,
        );
    }
}
