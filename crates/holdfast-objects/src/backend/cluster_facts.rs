//! What the status and the front ends may read of the cluster without a proof of rights, because they need it for no
//! client, or before a client is authenticated.
//!
//! **Invariant**: nothing here writes, or returns an object, a setting or the secret of an access key.

use std::sync::Arc;

use holdfast_core::layout::{Layout, QuorumsInUse};
use holdfast_core::registry::Registry;
use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::ids::BucketId;
use holdfast_core::wire::request::{ObjectCount, ReadFault};
use holdfast_node::cluster::{ClusterSize, LeaseStats, SpillStats};

use super::Backend;

/// The buckets and users in this server's copy of the registry. It hides the settings and access keys, which hold secrets.
pub struct CachedRegistry(Arc<Registry>);

impl CachedRegistry {
    pub fn buckets(&self) -> impl Iterator<Item = &Arc<Bucket>> {
        self.0.buckets()
    }

    pub fn bucket(&self, name: &str) -> Option<&Arc<Bucket>> {
        self.0.bucket(name)
    }

    pub fn bucket_by_id(&self, id: BucketId) -> Option<&Arc<Bucket>> {
        self.0.bucket_by_id(id)
    }

    pub fn quorums(&self, layout: &Layout) -> QuorumsInUse {
        self.0.quorums(layout)
    }

    /// The users that have access keys. A user appears once for each of its keys.
    pub fn users_with_keys(&self) -> impl Iterator<Item = Arc<str>> {
        self.0.access_keys().filter_map(|key| key.user.clone())
    }
}

impl Backend {
    /// This server's copy of the registry. It costs no request, but a gateway's has only the rows that it has used.
    pub fn cached_registry(&self) -> CachedRegistry {
        CachedRegistry(self.client.registry())
    }

    /// Asks the cluster for all buckets. A client may see only those that `access::visible_buckets` returns.
    pub async fn all_buckets(&self) -> Result<Vec<Arc<Bucket>>, ReadFault> {
        self.client.buckets().await
    }

    /// Whether the bucket exists. Safe before authentication, because it uses the limited lookup for anonymous clients.
    pub async fn has_bucket(&self, name: &str) -> Result<bool, ReadFault> {
        Ok(self.client.bucket_for_stranger(name).await?.is_some())
    }

    pub async fn count_objects(&self, bucket: &Bucket) -> Result<ObjectCount, ReadFault> {
        self.client.count(bucket.settings).await
    }

    pub async fn cluster_size(&self) -> Result<ClusterSize, ReadFault> {
        self.client.cluster_size().await
    }

    pub fn lease_stats(&self) -> LeaseStats {
        self.client.lease_stats()
    }

    pub fn spill_stats(&self) -> SpillStats {
        self.client.spill_stats()
    }

    pub fn upload_backoff_count(&self) -> u64 {
        self.client.upload_backoff_count()
    }

    pub fn is_short_of_body_memory(&self) -> bool {
        self.client.is_short_of_body_memory()
    }
}
