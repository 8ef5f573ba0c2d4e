//! The writes of a copy: imported versions, their amendments and their removals. Imports, restores and replicas share
//! them. None bypasses a lock (rule M7).

use holdfast_core::evidence::Confirmed;
use holdfast_core::types::amendment::{Amender, Amendment, Change};
use holdfast_core::types::bucket::{Bucket, Versioning};
use holdfast_core::types::condition::Unmet;
use holdfast_core::types::context::Context;
use holdfast_core::types::ids::{Tick, VersionId};
use holdfast_core::types::import::{ImportState, ImportedValue, ImportedVersion};
use holdfast_core::types::lock::Lock;
use holdfast_core::types::record::Sibling;
use holdfast_core::wire::request::{GetOutcome, PutValue, StateChange, WantedBodies, WriteError, WriteFault};
use holdfast_node::clock::unix_ms;
use holdfast_s3::model::versions::VersionName;

use crate::access::audit_record::{ADDED_MARKER, AuditRecord, DESTROYED_VERSION};
use crate::attributes::Attributes;
use crate::backend::records::{RecordRef, WriteOptions, is_shown};
use crate::error::{BackendResult, OperationError};
use crate::features::audit::audit_job;
use crate::names::versions::{own_name, stored_name};

pub(crate) const fn can_lock(bucket: &Bucket) -> bool {
    matches!(bucket.settings.versioning, Versioning::Locked)
}

pub(crate) fn is_locked(error: &OperationError) -> bool {
    matches!(error, OperationError::Write(error) if error.fault == WriteFault::Unmet(Unmet::Locked))
}

/// Writes an imported version. `replaced` covers the values that clients wrote in a demoted bucket (rule M14).
pub(crate) async fn put_copy(
    target: RecordRef<'_>,
    version: VersionId,
    tick: Tick,
    date_ms: u64,
    value: ImportedValue,
    replaced: Option<Context>,
) -> BackendResult<()> {
    if matches!(value, ImportedValue::Object { .. }) {
        target.backend.require_addressable(target.bucket, target.key).await?;
    }
    if version.is_null() && target.bucket.settings.versioning == Versioning::Locked {
        Box::pin(release_null(target, &value)).await?;
    }
    let (operation, detail, headers) = match &value {
        ImportedValue::Object { headers, .. } => ("PutObject", "", &headers[..]),
        ImportedValue::Marker { headers } => ("DeleteObject", ADDED_MARKER, &headers[..]),
        ImportedValue::Deletion => ("DeleteObject", "", &[][..]),
    };
    let name = stored_name(
        version,
        headers.iter().map(|(name, value)| (name.as_str(), value.as_str())),
    );
    let imported = PutValue::Imported(Box::new(ImportedVersion {
        version,
        tick,
        date_ms,
        value,
    }));
    let options = WriteOptions {
        context: replaced,
        ..WriteOptions::default()
    };
    target.write(imported, options).await?;
    audit_copy(target, operation, detail, &name);
    Ok(())
}

/// Prepares to overwrite the null version with a copy, and fails as [`is_locked`] if it is locked. An import checks
/// that again in a Paxos round, because only during imports can a client lock it meanwhile (rule V8). An empty object
/// may replace a locked empty one, because MinIO rewrites its locked folder objects.
async fn release_null(target: RecordRef<'_>, next: &ImportedValue) -> BackendResult<()> {
    let got = target
        .at(Some(VersionId::NULL))
        .read_confirmed(WantedBodies::None)
        .await?;
    for own in got.record.siblings() {
        // A new copy with the same ETag inherits the old one's amendments (rule M2), so they must set its retention.
        let (retention, is_renewed) = match next {
            ImportedValue::Object { etag, headers, body } if *etag == own.content.etag => (
                Attributes::new(headers).get::<Lock>().retention,
                own.content.size == 0 && body.size() == 0,
            ),
            _ => (None, false),
        };
        let lock = own.content.lock();
        if lock.legal_hold == Some(true) || lock.is_active(unix_ms()) && !is_renewed {
            let (state, fault) = (StateChange::Unchanged, WriteFault::Unmet(Unmet::Locked));
            return Err(WriteError { state, fault }.into());
        }
        if lock.retention.is_some() {
            // Lets a round judge the retention's end by the homes' earliest clock, because ours may be ahead (rule V8).
            amend_copy(target, VersionId::NULL, own, Change::Retention(retention)).await?;
        }
    }
    Ok(())
}

fn audit_copy(target: RecordRef<'_>, operation: &str, detail: &str, version: &VersionName) {
    let job = match target.bucket.settings.import {
        ImportState::Restoring => "restore",
        ImportState::Replica | ImportState::Promoted => "replication",
        _ => "import",
    };
    audit_job(target.backend, Some(target.bucket), None, || AuditRecord {
        key: target.key.to_owned(),
        version: if is_shown(target.bucket, version) {
            version.to_string()
        } else {
            String::new()
        },
        detail: detail.to_owned(),
        ..AuditRecord::of_job(job, operation)
    });
}

/// Changes the tags, ACL or lock of an imported version. Returns false if the sibling is gone.
pub(crate) async fn amend_copy(
    target: RecordRef<'_>,
    version: VersionId,
    sibling: &Sibling,
    change: Change,
) -> BackendResult<bool> {
    if matches!(change, Change::Retention(_) | Change::LegalHold(_)) {
        target.keep_key(&sibling.content.headers).await?;
    }
    let amendment = Amendment {
        version,
        sibling: sibling.request,
        change,
        bypasses_governance: false,
        by: Amender::Import,
    };
    target.amend(amendment).await
}

/// Removes an imported version that the source no longer has, unless it is locked (rule J1).
pub(super) async fn drop_copy(target: RecordRef<'_>, read: &Confirmed<GetOutcome>, tick: Tick) -> BackendResult<()> {
    let version = read.record.version();
    if version.is_null() {
        return match put_copy(target, version, tick, 0, ImportedValue::Deletion, None).await {
            Err(error) if is_locked(&error) => Ok(()),
            written => written,
        };
    }
    remove_copy(target, version).await.map(drop)
}

/// Removes a version that has an id. Returns false if its lock forbids that.
pub(crate) async fn remove_copy(target: RecordRef<'_>, version: VersionId) -> BackendResult<bool> {
    let removal = PutValue::Removal {
        version,
        bypasses_governance: false,
        by_import: true,
    };
    match target.write(removal, WriteOptions::default()).await {
        Err(error) if is_locked(&error) => return Ok(false),
        written => written?,
    };
    audit_copy(target, "DeleteObject", DESTROYED_VERSION, &own_name(version));
    Ok(true)
}
