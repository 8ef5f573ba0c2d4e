//! The features that a bucket has ever used. They are bits in the bucket's row, which each request has anyway, so
//! requests skip unused features at no cost.

use holdfast_core::types::bucket::Bucket;
use holdfast_s3::configuration::ConfigurationKind;
use holdfast_s3::configuration::encryption::ENCRYPTION;
use holdfast_s3::configuration::lifecycle::LIFECYCLE;
use holdfast_s3::configuration::notification::NOTIFICATION;
use holdfast_s3::configuration::quota::QUOTA;
use holdfast_s3::configuration::replication::REPLICATION;

use crate::backend::Backend;
use crate::error::BackendResult;

/// A feature's bit in a bucket's row. The numbers are part of the format. A release that knows none of them cannot read
/// such a bucket, and so neither serves encrypted bytes nor writes past a quota.
#[derive(Clone, Copy)]
pub enum BucketFeature {
    Lifecycle = 1,
    Encryption = 2,
    Quota = 4,
    Events = 8,
    /// A release up to 0.4.0 has stored changed tags in side records.
    ChangedTags = 16,
    /// The bucket has used replication. Setting this bit also fences off earlier writes, which would not be queued.
    Replication = 32,
    /// An operator has turned on unsigned writes. Unlike the other feature bits, this one can be cleared again.
    UnsignedWrites = 128,
}

impl BucketFeature {
    pub fn of(kind: &ConfigurationKind) -> Option<Self> {
        let all = [
            (LIFECYCLE, Self::Lifecycle),
            (ENCRYPTION, Self::Encryption),
            (QUOTA, Self::Quota),
            (NOTIFICATION, Self::Events),
            (REPLICATION, Self::Replication),
        ];
        all.into_iter()
            .find_map(|(its, feature)| (its.name == kind.name).then_some(feature))
    }

    pub const fn is_in(self, bucket: &Bucket) -> bool {
        bucket.access.features & self as u8 != 0
    }
}

impl Backend {
    /// Sets the feature's bit in the bucket's row. The first use waits until every server knows of it.
    pub(crate) async fn use_feature(&self, bucket: &Bucket, feature: BucketFeature) -> BackendResult<()> {
        if !feature.is_in(bucket) {
            self.client
                .change_bucket_access(bucket, |access| access.features |= feature as u8)
                .await?;
        }
        Ok(())
    }
}
