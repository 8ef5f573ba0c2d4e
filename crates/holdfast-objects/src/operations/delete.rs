//! Deletes objects. A deletion writes a tombstone (rule D4), or a marker in a bucket with versions, also if there is no
//! object. It then has an event, too, as with AWS. A deletion that names a version removes it for good (rule V2).

use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;
use holdfast_core::types::bucket::Bucket;
use holdfast_core::wire::request::{PutOutcome, PutValue, WantedBodies};
use holdfast_s3::configuration::notification::EventName;
use holdfast_s3::model::versions::VersionName;

use super::ObjectRef;
use crate::access::audit_record::{ADDED_MARKER, DESTROYED_VERSION, WITH_BYPASS};
use crate::access::audited::AuditedKey;
use crate::access::open_object::checked_version;
use crate::access::{Caller, OpenBucket};
use crate::backend::Backend;
use crate::backend::configurations::BucketFeature;
use crate::backend::hooks::WriteDemand;
use crate::backend::records::WriteOptions;
use crate::error::BackendResult;
use crate::names::request_id;
use crate::names::versions::own_name;

/// The result of a deletion.
#[derive(Clone, Debug)]
pub struct DeletedObject {
    pub outcome: PutOutcome,
    /// The new delete marker, or the version that was removed. `None` in a bucket that never had versioning.
    pub version: Option<VersionName>,
    pub is_marker: bool,
}

impl ObjectRef<'_> {
    pub async fn delete(self, options: WriteOptions) -> BackendResult<DeletedObject> {
        if let Some(name) = checked_version(self.bucket, self.version_name().as_ref())? {
            return Box::pin(self.remove(name, options)).await;
        }
        let event = |is_marker| if is_marker { EventName::MARK } else { EventName::DELETE };
        let has_versions = self.bucket.settings.versioning.has_versions();
        let demand = has_versions.then_some(WriteDemand::DeleteMarker);
        drop(self.before_write(Some(event(has_versions)), demand).await?);
        let outcome = self.write(PutValue::Deletion, options).await?;
        let version = self.written_name(&outcome);
        self.audit_deletion(version.as_ref(), version.as_ref().map_or("", |_| ADDED_MARKER));
        self.log_deletion();
        self.after_write(
            event(version.is_some()),
            outcome.dot.tick,
            &own_name(outcome.version),
            None,
        )
        .await?;
        Ok(DeletedObject {
            outcome,
            is_marker: version.is_some(),
            version,
        })
    }

    async fn remove(self, name: &VersionName, mut options: WriteOptions) -> BackendResult<DeletedObject> {
        let version = self.version.unwrap_or_default();
        self.before_change(EventName::DELETE).await?;
        let read = self.unjudged().read_for_client(None, WantedBodies::None).await;
        let record = self.unjudged().or_any_copy(read).await?.record;
        options.request = request_id::for_removal(options.request, version);
        let bypasses_governance = options.asks_bypass && self.may_bypass_governance(None);
        let removal = PutValue::Removal {
            version,
            bypasses_governance,
            by_import: false,
        };
        let outcome = self.write(removal, options).await?;
        let is_marker = record.shown().is_some_and(|sibling| sibling.content.is_marker());
        let what = if is_marker {
            "removed the delete marker"
        } else {
            DESTROYED_VERSION
        };
        let how = if bypasses_governance { WITH_BYPASS } else { "" };
        self.audit_deletion(Some(name), &[what, how].concat());
        self.log_deletion();
        self.after_write(EventName::DELETE, outcome.dot.tick, name, None)
            .await?;
        Ok(DeletedObject {
            outcome,
            version: Some(name.clone()),
            is_marker,
        })
    }

    /// Adds a deletion to the audit log. `version` is the one that was removed, or the new delete marker.
    fn audit_deletion(self, version: Option<&VersionName>, detail: &str) {
        if let Some(caller) = self.caller {
            AuditedKey::deletion(self.bucket, self.key, version).record_with(self.backend, caller, Ok(None), detail);
        }
    }

    /// Logs each deleted key, because the access log does not name the keys of a batch, and has no line for an expiry.
    pub(crate) fn log_deletion(self) {
        let by = match self.caller {
            None => "(cluster)",
            Some(caller) if caller.principal.is_empty() => "-",
            Some(caller) => caller.principal.as_str(),
        };
        tracing::info!(
            target: "deleted",
            bucket = self.bucket.name.as_str(),
            object = self.key,
            version = self.version_name().map(tracing::field::display),
            by,
            request_id = self.caller.and_then(|caller| caller.source.request_id()),
        );
    }
}

/// Deletes each key or removes its version, and returns the results in the same order.
pub fn delete_many(
    backend: &Backend,
    caller: &Caller,
    bucket: &OpenBucket,
    keys: Vec<(String, Option<VersionName>, WriteOptions)>,
) -> impl Future<Output = Vec<BackendResult<DeletedObject>>> {
    delete_each(backend, caller, bucket, keys)
}

pub(super) async fn delete_each(
    backend: &Backend,
    caller: &Caller,
    bucket: &Bucket,
    keys: Vec<(String, Option<VersionName>, WriteOptions)>,
) -> Vec<BackendResult<DeletedObject>> {
    // With events, charge three writes for a deletion: its event is also queued, and deleted after delivery.
    let writes = if BucketFeature::Events.is_in(bucket) { 3 } else { 1 };
    let delete = |(key, version, options): (String, Option<VersionName>, _)| async move {
        backend.fairness.costly.charge_writes(caller.tenant(), writes);
        let object = ObjectRef::unchecked(backend, bucket, &key)
            .named(version.as_ref())
            .with_caller(caller);
        let audited = AuditedKey::deletion(bucket, &key, version.as_ref());
        let deleted = object.delete(options).await;
        deleted.inspect_err(|error| audited.record(backend, caller, Err(error)))
    };
    let mut results = Vec::with_capacity(keys.len());
    let (mut keys, mut running) = (keys.into_iter(), FuturesOrdered::new());
    loop {
        // The limit is read anew for each key, because other tenants come and go during a batch.
        let concurrent_max = backend.fairness.costly.concurrent_writes_max(caller.tenant());
        let room = concurrent_max.saturating_sub(running.len());
        running.extend(keys.by_ref().take(room).map(delete));
        match running.next().await {
            Some(result) => results.push(result),
            None => return results,
        }
    }
}
