//! The writes of a copy: imported versions, their amendments and their removals. Imports, restores and replicas share
//! them. None bypasses a lock (rule M7).

use holdfast_core::types::amendment::{Amender, Amendment, Change};
use holdfast_core::types::bucket::{Bucket, Versioning};
use holdfast_core::types::condition::Unmet;
use holdfast_core::types::ids::{Tick, VersionId};
use holdfast_core::types::import::{ImportedValue, ImportedVersion};
use holdfast_core::types::record::Sibling;
use holdfast_core::wire::request::{PutValue, WriteFault};

use crate::error::{BackendResult, OperationError};
use crate::records::{RecordRef, WriteOptions};

/// A put can overwrite the null version, so that one cannot be locked (rule V8).
pub(crate) const fn can_lock(bucket: &Bucket, version: VersionId) -> bool {
    matches!(bucket.settings.versioning, Versioning::Locked) && !version.is_null()
}

pub(crate) fn is_locked(error: &OperationError) -> bool {
    matches!(error, OperationError::Write(error) if error.fault == WriteFault::Unmet(Unmet::Locked))
}

impl RecordRef<'_> {
    pub(crate) async fn put_copy(
        self,
        version: VersionId,
        tick: Tick,
        date_ms: u64,
        value: ImportedValue,
    ) -> BackendResult<()> {
        let imported = PutValue::Imported(Box::new(ImportedVersion {
            version,
            tick,
            date_ms,
            value,
        }));
        self.write(imported, WriteOptions::default()).await.map(drop)
    }

    /// Returns false if the sibling is gone.
    pub(crate) async fn amend_copy(self, version: VersionId, sibling: &Sibling, change: Change) -> BackendResult<bool> {
        if matches!(change, Change::Retention(_) | Change::LegalHold(_)) {
            self.keep_key(&sibling.content.headers).await?;
        }
        let amendment = Amendment {
            version,
            sibling: sibling.request,
            change,
            bypasses_governance: false,
            by: Amender::Import,
        };
        self.amend(amendment).await
    }

    /// Removes a version that has an id. Returns false if its lock forbids that.
    pub(crate) async fn remove_copy(self, version: VersionId) -> BackendResult<bool> {
        let removal = PutValue::Removal {
            version,
            bypasses_governance: false,
            by_import: true,
        };
        match self.write(removal, WriteOptions::default()).await {
            Err(error) if is_locked(&error) => Ok(false),
            written => written.map(|_| true),
        }
    }
}
