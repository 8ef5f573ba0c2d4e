//! Makes the key of a new body. Every body passes here, so a bucket's default encryption holds for all front ends, and
//! for imports.

use std::sync::Arc;

use holdfast_s3::configuration::encryption::BucketEncryption;
use holdfast_s3::model::encryption::Encryption;

use super::RecordRef;
use crate::configurations::BucketFeature;
use crate::encryption::object_key::BodyKey;
use crate::error::{BackendResult, OperationError};

impl RecordRef<'_> {
    /// The key for a new object, by the request or else by the bucket.
    pub(crate) async fn new_key(self, requested: Option<&Encryption>) -> BackendResult<Option<Arc<BodyKey>>> {
        let Self { backend, bucket, .. } = self;
        let of_bucket = backend.rules_of::<BucketEncryption>(bucket).await?;
        // A bucket's default keeps its key id as written, because programs compare the two.
        let requested = requested.map(|requested| requested.with_key_arn(&backend.region));
        let Some(encryption) = requested.as_ref().or_else(|| of_bucket.as_ref()?.by_default.as_ref()) else {
            return Ok(None);
        };
        if matches!(encryption, Encryption::CustomerKey(_))
            && of_bucket.as_ref().is_some_and(|rule| rule.blocks_customer_keys)
        {
            return Err(OperationError::Denied(
                "the bucket's encryption configuration blocks SSE-C".into(),
            ));
        }
        let key = Box::pin(BodyKey::new(&backend.keyring, encryption, &self.object_key())).await?;
        Box::pin(backend.use_feature(bucket, BucketFeature::Encryption)).await?;
        Ok(Some(Arc::new(key)))
    }
}
