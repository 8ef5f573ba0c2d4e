//! Counts the objects of a bucket, or of many.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{FutureExt, StreamExt, stream};
use holdfast_core::types::bucket::Bucket;
use holdfast_core::wire::request::ObjectCount;
use holdfast_s3::limits::PAGE_ENTRIES_MAX;

use crate::access::{self, Caller, OpenBucket, WantedAction};
use crate::backend::Backend;
use crate::error::{BackendResult, OperationError};
use crate::storage::hidden_buckets::is_hidden;

const COUNTS_AT_ONCE: usize = 8;

#[derive(Default, Debug)]
pub struct BucketCounts {
    pub counted: Vec<(String, ObjectCount)>,
    /// The number of buckets whose count failed or came too late.
    pub uncounted: usize,
}

impl BucketCounts {
    pub fn total(&self) -> ObjectCount {
        let sum = |figure: fn(&ObjectCount) -> u64| {
            let figures = self.counted.iter().map(|(_, count)| figure(count));
            figures.fold(0, u64::saturating_add)
        };
        ObjectCount {
            objects: sum(|count| count.objects),
            bytes: sum(|count| count.bytes),
        }
    }
}

/// Counts these buckets, without the hidden ones. The caller must authorize its client.
pub async fn count_buckets(backend: &Backend, buckets: &[Arc<Bucket>], timeout: Duration) -> BucketCounts {
    let of_clients = buckets.iter().filter(|bucket| !is_hidden(&bucket.name));
    let counting = Vec::from_iter(of_clients.map(|bucket| (bucket.name.clone(), bucket.settings)));
    let wanted = counting.len();
    let counts = stream::iter(counting)
        .map(|(name, settings)| async move { Some((name, backend.client.count(settings).await.ok()?)) }.boxed());
    let counts = counts.buffer_unordered(COUNTS_AT_ONCE).boxed();
    let counts: Vec<_> = counts.take_until(tokio::time::sleep(timeout)).collect().await;
    let counted: Vec<_> = counts.into_iter().flatten().collect();
    BucketCounts {
        uncounted: wanted - counted.len(),
        counted,
    }
}

/// Opens a bucket, and counts its objects and bytes. That covers all keys, so it needs the right to list all keys.
pub async fn counted_bucket(
    backend: &Backend,
    caller: &Caller,
    name: &str,
) -> BackendResult<(OpenBucket, ObjectCount)> {
    let wanted = WantedAction::list("", "", PAGE_ENTRIES_MAX.into());
    let bucket = access::open_bucket_for_operator(backend, caller, name, wanted).await?;
    if bucket.past_ms.is_some() {
        let message = "a key that sees the past cannot count objects, because only today's are counted; list them";
        return Err(OperationError::Denied(message.into()));
    }
    let count = backend.client.count(bucket.settings).await?;
    Ok((bucket, count))
}
