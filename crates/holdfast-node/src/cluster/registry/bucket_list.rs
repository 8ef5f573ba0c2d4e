//! Lists all buckets, and reads only the rows that have changed since the last time.
//!
//! Rows with policies are large. Without this cache, one user's buckets would slow down every listing.
//!
//! **Invariant**: a cached row is used only if a majority has just listed it with the same ETag, which
//! is a hash of its bytes.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use futures_util::stream::{self, StreamExt, TryStreamExt};
use holdfast_core::types::bucket::Bucket;
use holdfast_core::wire::registry_change::RegistryRow;
use holdfast_core::wire::request::ReadFault;
use parking_lot::Mutex;

use super::buckets::existing;
use crate::cluster::ClusterClient;
use crate::cluster::registry::ENTRY_READS_MAX;

/// The ETag and the bucket of each registry row, by row key. The bucket is `None` if it is deleted.
type Rows = HashMap<String, (String, Option<Arc<Bucket>>)>;

#[derive(Default)]
pub(in crate::cluster) struct ListedBuckets(Mutex<Rows>);

impl ClusterClient {
    /// All buckets by name, as a majority knows them.
    pub async fn buckets(&self) -> Result<Vec<Arc<Bucket>>, ReadFault> {
        let listed = self.list_rows("b/").await?;
        let cached: Vec<_> = {
            let rows = self.inner.listed_buckets.0.lock();
            let lookup = |(key, etag): (String, String)| match rows.get(&key) {
                Some((known, bucket)) if *known == etag => Ok(bucket.clone()),
                _ => Err(key),
            };
            listed.into_iter().map(lookup).collect()
        };
        let changed: Vec<String> = cached.iter().filter_map(|row| row.as_ref().err().cloned()).collect();
        let reads = stream::iter(changed).map(|key| self.read_listed_bucket(key));
        let read: Vec<_> = reads.buffered(ENTRY_READS_MAX).try_collect().await?;
        let mut read = read.into_iter();
        let buckets = cached
            .into_iter()
            .filter_map(|row| row.unwrap_or_else(|_| read.next().flatten()));
        Ok(buckets.collect())
    }

    async fn read_listed_bucket(&self, key: String) -> Result<Option<Arc<Bucket>>, ReadFault> {
        let asked_at = Instant::now();
        let got = self.get(RegistryRow::get(self.system().await?, key.clone())).await?;
        let bucket = existing(self.noted_row(&key, &got, asked_at)?.entry()).map(|bucket| {
            // Sharing the registry's copy keeps each policy in memory, and parsed, only once.
            let known = self.registry().bucket(&bucket.name).cloned();
            known.filter(|known| *known == bucket).unwrap_or(bucket)
        });
        let etag = got.record.visible().map(|sibling| sibling.content.etag.clone());
        let row = (etag.unwrap_or_default(), bucket.clone());
        self.inner.listed_buckets.0.lock().insert(key, row);
        Ok(bucket)
    }
}
