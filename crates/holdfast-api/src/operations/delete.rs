//! Deletes objects. A deletion writes a tombstone (rule D4), also if there is no object.

use futures_util::{StreamExt, stream};
use holdfast_core::bucket::Bucket;
use holdfast_core::request::{PutOutcome, PutValue};
use holdfast_s3::notification::EventName;

use super::{Backend, BackendResult, Caller, ObjectRef, WriteOptions};

/// Concurrent deletions of one request: enough to share disk syncs, and few beside other requests.
const CONCURRENT_MAX: usize = 64;

impl ObjectRef<'_> {
    pub async fn delete(self, options: WriteOptions) -> BackendResult<PutOutcome> {
        let outcome = self.write(PutValue::Deletion, options).await?;
        self.announce(EventName::DELETE, outcome.dot.tick, None).await?;
        self.tidy_side_records().await;
        Ok(outcome)
    }
}

impl Backend {
    /// Deletes each key, and returns the results in the same order.
    pub async fn delete_many(
        &self,
        caller: &Caller,
        bucket: &Bucket,
        keys: Vec<(String, WriteOptions)>,
    ) -> Vec<BackendResult<()>> {
        let delete = |(key, options): (String, _)| async move {
            self.object(bucket, &key).by(caller).delete(options).await.map(drop)
        };
        stream::iter(keys).map(delete).buffered(CONCURRENT_MAX).collect().await
    }
}
