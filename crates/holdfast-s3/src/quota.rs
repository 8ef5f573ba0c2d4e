//! The quota of a bucket. S3 has no operation for it, but it is stored like S3's configurations.

use std::sync::Arc;

use crate::configuration::{BucketConfiguration, ConfigurationKind, JsonForm};
use crate::error::ErrorCode::QuotaExceeded;
use crate::error::S3Result;

/// Only operators may change it, whatever else policies allow.
pub const QUOTA: &ConfigurationKind = &ConfigurationKind {
    name: "quota",
    get_action: "ListBucket",
    put_action: "PutBucketPolicy",
    delete_action: "PutBucketPolicy",
    title: "quota",
    missing: None,
    root: "Quota",
    json: JsonForm {
        literals: &["Bytes", "Objects"],
        objects: &["Quota"],
        ..JsonForm::PLAIN
    },
    complete: |_| {},
    parser: |mut root| {
        let quota = Quota {
            bytes: root.take_number("Bytes")?,
            objects: root.take_number("Objects")?,
        };
        root.finish_without_text()?;
        Ok(Arc::new(quota))
    },
};

pub struct Quota {
    bytes: Option<u64>,
    objects: Option<u64>,
}

impl BucketConfiguration for Quota {
    const KIND: &'static ConfigurationKind = QUOTA;
}

/// What a bucket holds, or what a write adds to it.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Usage {
    pub bytes: u64,
    pub objects: u64,
}

impl Quota {
    /// A write that adds nothing passes even if the bucket is over its quota.
    pub fn check(&self, used: Usage, added: Usage) -> S3Result<()> {
        for (unit, limit, used, added) in [
            ("bytes", self.bytes, used.bytes, added.bytes),
            ("objects", self.objects, used.objects, added.objects),
        ] {
            if let Some(limit) = limit.filter(|limit| added > 0 && used.saturating_add(added) > *limit) {
                return Err(QuotaExceeded.because(format!(
                    "The bucket's quota of {limit} {unit} has no room for {added} more. Delete objects, abort open \
                     uploads, or ask the operator for a higher quota."
                )));
            }
        }
        Ok(())
    }
}
