//! Deletes objects. A deletion writes a tombstone (rule D4), also if there is no object.

use futures_util::{StreamExt, stream};
use holdfast_core::bucket::Bucket;
use holdfast_core::request::{PutOutcome, PutValue};

use super::object_acls::ACL_FIELD;
use super::{Backend, BackendResult, ObjectRef, WriteOptions};

/// Concurrent deletions of one request: enough to share disk syncs, and few beside other requests.
const CONCURRENT_MAX: usize = 64;

impl ObjectRef<'_> {
    pub async fn delete(self, options: WriteOptions) -> BackendResult<PutOutcome> {
        let outcome = self.write(PutValue::Deletion, options).await?;
        if self.bucket.access.ownership.of_objects.is_some() {
            Box::pin(self.tidy_side_record(ACL_FIELD)).await;
        }
        Ok(outcome)
    }
}

impl Backend {
    /// Deletes each key, and returns the results in the same order.
    pub async fn delete_many(&self, bucket: &Bucket, keys: Vec<(String, WriteOptions)>) -> Vec<BackendResult<()>> {
        let delete =
            |(key, options): (String, _)| async move { self.object(bucket, &key).delete(options).await.map(drop) };
        stream::iter(keys).map(delete).buffered(CONCURRENT_MAX).collect().await
    }
}
