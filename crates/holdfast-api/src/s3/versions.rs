//! The handlers of a bucket's versioning and object lock, and of a version's retention and legal hold.

use holdfast_core::types::bucket::{Bucket, Versioning};
use holdfast_core::types::lock::{DefaultRetention, RetentionMode, RetentionPeriod};
use holdfast_node::clock::unix_ms;
use holdfast_objects::access::WantedAction;
use holdfast_objects::attributes::{lock_of, retention_of, s3_lock};
use holdfast_objects::buckets::versioning::{VersioningChange, change_versioning};
use holdfast_s3::error::{ErrorCode, S3Error, S3Result};
use holdfast_s3::model::lock::{DefaultLock, LockMode, LockPeriod, asks_for_bypass};
use holdfast_s3::operation::versions::{LockOperation, VersioningOperation};
use holdfast_s3::response::{S3Response, empty, versions};
use http::StatusCode;

use super::dispatch::Call;

impl Call {
    pub(super) async fn versioning(&self, operation: VersioningOperation) -> S3Result<S3Response> {
        let bucket = self.open_bucket(self.wanted()).await?;
        let state = bucket.settings.versioning;
        let change = match operation {
            VersioningOperation::GetVersioning => {
                return Ok(versions::versioning(state.has_versions().then_some(state.is_enabled())));
            }
            VersioningOperation::GetLockConfiguration if state == Versioning::Locked => {
                return Ok(versions::lock_configuration(
                    bucket.versions.default_retention.map(s3_default),
                ));
            }
            VersioningOperation::GetLockConfiguration => {
                let message = "Object Lock configuration does not exist for this bucket";
                let error = ErrorCode::ObjectLockConfigurationNotFoundError.because(message);
                return Err(error.with("BucketName", &bucket.name));
            }
            VersioningOperation::SetVersioning(is_enabled) => VersioningChange {
                enabled: Some(is_enabled),
                ..VersioningChange::default()
            },
            VersioningOperation::SetLockConfiguration(default) => VersioningChange {
                enabled: None,
                locks: true,
                default_retention: Some(default.map(core_default)),
            },
        };
        self.caller
            .source
            .audit(|record| record.detail = change.in_words().join(", "));
        change_versioning(&self.app.backend, &bucket, change).await?;
        Ok(empty(StatusCode::OK))
    }

    pub(super) async fn lock(&self, operation: LockOperation) -> S3Result<S3Response> {
        let requested = lock_of(operation.requested());
        let wanted = WantedAction {
            lock: Some(&requested),
            ..self.wanted()
        };
        let opened = self.open(wanted).await?;
        let object = self.object(&opened);
        match operation {
            LockOperation::GetRetention => {
                let retention = s3_lock(object.lock().await?.1).retention;
                return retention.map(versions::retention).ok_or_else(S3Error::no_lock);
            }
            LockOperation::GetLegalHold => {
                let hold = object.lock().await?.1.legal_hold;
                return hold.map(versions::legal_hold).ok_or_else(S3Error::no_lock);
            }
            LockOperation::SetRetention(retention) => {
                if let Some(retention) = retention {
                    retention.require_future("RetainUntilDate", unix_ms())?;
                }
                let asks_bypass = asks_for_bypass(&self.request.head.headers)?.unwrap_or(false);
                object.set_retention(retention.map(retention_of), asks_bypass).await?
            }
            LockOperation::SetLegalHold(is_held) => object.set_legal_hold(is_held).await?,
        };
        Ok(empty(StatusCode::OK))
    }

    /// Whether a deletion asks to bypass governance retention. Without object lock AWS refuses the header, but we
    /// ignore it, because programs that empty buckets send it to all of them.
    pub(super) fn deletion_asks_bypass(&self, bucket: &Bucket) -> S3Result<bool> {
        let asked = asks_for_bypass(&self.request.head.headers)?;
        Ok(asked == Some(true) && bucket.settings.versioning == Versioning::Locked)
    }
}

const fn core_default(default: DefaultLock) -> DefaultRetention {
    DefaultRetention {
        mode: match default.mode {
            LockMode::Governance => RetentionMode::Governance,
            LockMode::Compliance => RetentionMode::Compliance,
        },
        period: match default.period {
            LockPeriod::Days(days) => RetentionPeriod::Days(days),
            LockPeriod::Years(years) => RetentionPeriod::Years(years),
        },
    }
}

const fn s3_default(default: DefaultRetention) -> DefaultLock {
    DefaultLock {
        mode: match default.mode {
            RetentionMode::Governance => LockMode::Governance,
            RetentionMode::Compliance => LockMode::Compliance,
        },
        period: match default.period {
            RetentionPeriod::Days(days) => LockPeriod::Days(days),
            RetentionPeriod::Years(years) => LockPeriod::Years(years),
        },
    }
}
