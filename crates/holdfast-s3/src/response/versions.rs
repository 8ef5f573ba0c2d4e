//! Answers about the versioning and the object lock of a bucket, and about the lock of a version.

use super::{S3Response, document};
use crate::model::lock::{DefaultLock, LockPeriod, LockRetention, hold_name};

/// The answer to GetBucketVersioning. `is_enabled` is `None` if the bucket never had versioning.
#[must_use]
pub fn versioning(is_enabled: Option<bool>) -> S3Response {
    let status = is_enabled.map(|is_enabled| if is_enabled { "Enabled" } else { "Suspended" });
    document("VersioningConfiguration", |xml| xml.optional("Status", status))
}

#[must_use]
pub fn lock_configuration(default: Option<DefaultLock>) -> S3Response {
    document("ObjectLockConfiguration", |xml| {
        xml.text("ObjectLockEnabled", "Enabled");
        let Some(DefaultLock { mode, period }) = default else {
            return;
        };
        xml.element("Rule", |xml| {
            xml.element("DefaultRetention", |xml| {
                xml.text("Mode", mode.name());
                match period {
                    LockPeriod::Days(days) => xml.value("Days", days),
                    LockPeriod::Years(years) => xml.value("Years", years),
                }
            });
        });
    })
}

#[must_use]
pub fn retention(retention: LockRetention) -> S3Response {
    document("Retention", |xml| {
        xml.text("Mode", retention.mode.name());
        xml.date("RetainUntilDate", retention.until_ms);
    })
}

#[must_use]
pub fn legal_hold(is_held: bool) -> S3Response {
    document("LegalHold", |xml| xml.text("Status", hold_name(is_held)))
}
