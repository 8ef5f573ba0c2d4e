//! The lock of a version as an attribute, and as S3 names it. `holdfast-s3` knows no types of the core, so the two are
//! converted here.

use holdfast_core::types::lock::{LOCK_HEADER, Lock, Retention, RetentionMode};
use holdfast_s3::model::lock::{LockMode, LockRetention, ObjectLock};

use super::Attribute;

impl Attribute for Lock {
    const HEADER: &'static str = LOCK_HEADER;

    fn decode(text: Option<&str>) -> Self {
        Self::decode(text)
    }

    fn encode(&self) -> String {
        Self::encode(self)
    }
}

pub fn s3_lock(lock: Lock) -> ObjectLock {
    let retention = lock.retention.map(|Retention { mode, until_ms }| LockRetention {
        mode: match mode {
            RetentionMode::Governance => LockMode::Governance,
            RetentionMode::Compliance => LockMode::Compliance,
        },
        until_ms,
    });
    ObjectLock {
        retention,
        legal_hold: lock.legal_hold,
    }
}

pub fn lock_of(requested: ObjectLock) -> Lock {
    Lock {
        retention: requested.retention.map(retention_of),
        legal_hold: requested.legal_hold,
        by_default: None,
    }
}

pub const fn retention_of(requested: LockRetention) -> Retention {
    Retention {
        mode: match requested.mode {
            LockMode::Governance => RetentionMode::Governance,
            LockMode::Compliance => RetentionMode::Compliance,
        },
        until_ms: requested.until_ms,
    }
}
