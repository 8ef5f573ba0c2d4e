//! The quota of a bucket. S3 has no operation for it, but it is stored like S3's configurations.

use std::sync::Arc;

use http::HeaderMap;

use crate::configuration::{BucketConfiguration, BucketProperty, ConfigurationKind, JsonForm};
use crate::encoding::headers;
use crate::error::ErrorCode::{InvalidArgument, QuotaExceeded};
use crate::error::S3Result;

/// The quota configuration of a bucket. Only operators may change it, whatever else policies allow.
pub const QUOTA: &ConfigurationKind = &ConfigurationKind {
    name: "quota",
    property: BucketProperty::Quota,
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

/// The header of `CreateMultipartUpload` in which a client announces the size of the object. An upload
/// that cannot fit is then refused before its first part.
pub const SIZE_HEADER: &str = "x-holdfast-size";

#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Quota {
    pub bytes: Option<u64>,
    pub objects: Option<u64>,
}

impl BucketConfiguration for Quota {
    const KIND: &'static ConfigurationKind = QUOTA;
}

/// The bytes and objects that a bucket holds, or that a write adds to it.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Usage {
    pub bytes: u64,
    pub objects: u64,
}

impl Usage {
    #[must_use]
    pub const fn plus(self, other: Self) -> Self {
        Self {
            bytes: self.bytes.saturating_add(other.bytes),
            objects: self.objects.saturating_add(other.objects),
        }
    }

    #[must_use]
    pub const fn minus(self, other: Self) -> Self {
        Self {
            bytes: self.bytes.saturating_sub(other.bytes),
            objects: self.objects.saturating_sub(other.objects),
        }
    }
}

impl Quota {
    #[must_use]
    pub const fn has_limit(&self) -> bool {
        self.bytes.is_some() || self.objects.is_some()
    }

    /// Refuses a write that would exceed the quota. A write that adds nothing passes even if the quota is exceeded.
    /// `whose` begins the error message, which does not reveal the usage: a client that may write need not have the
    /// right to list.
    pub fn check(&self, whose: &str, used: Usage, added: Usage) -> S3Result<()> {
        for (unit, limit, used, added) in [
            ("bytes", self.bytes, used.bytes, added.bytes),
            ("objects", self.objects, used.objects, added.objects),
        ] {
            if let Some(limit) = limit.filter(|limit| added > 0 && used.saturating_add(added) > *limit) {
                return Err(QuotaExceeded.because(format!(
                    "{whose} quota of {limit} {unit} has no room for {added} more. Delete objects or their old \
                     versions, abort open uploads, or ask the operator for a higher quota."
                )));
            }
        }
        Ok(())
    }
}

/// The object size that a new upload announces in [`SIZE_HEADER`], if any.
pub fn announced_size(request: &HeaderMap) -> S3Result<Option<u64>> {
    let size = headers::value(request, SIZE_HEADER).map(|text| text.parse());
    size.transpose()
        .map_err(|_| InvalidArgument.because(format!("{SIZE_HEADER} must be a number of bytes.")))
}
