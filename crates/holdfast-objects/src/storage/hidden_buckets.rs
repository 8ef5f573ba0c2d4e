//! The cluster's own buckets. No client can name them, because bucket names cannot begin with `_`.
//!
//! Each is created on first use, so a cluster has only those of the features that it has used.

use std::sync::Arc;

use holdfast_core::types::bucket::Bucket;
use holdfast_core::types::ids::ObjectKey;
use holdfast_core::wire::request::{Put, PutValue, ReadFault, WriteError};
use holdfast_node::cluster::{ClusterClient, CreateBucket};

use crate::error::{BackendResult, OperationError};
use crate::names::request_id;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HiddenBucket {
    /// Holds the side records of objects, and the marks of lost objects.
    Side,
    /// The hidden bucket for the events that wait for their webhooks.
    Events,
    /// The hidden bucket for the progress of imports.
    Imports,
    /// Holds the keys that wait to be replicated, and the progress of each replication.
    Replication,
    /// Holds the history of the load and of the stored bytes, and the checkpoints of expiry.
    Usage,
    /// Holds the audit log, and the queue of its batches that wait for their target.
    Audit,
}

impl HiddenBucket {
    const ALL: [Self; 6] = [
        Self::Side,
        Self::Events,
        Self::Imports,
        Self::Replication,
        Self::Usage,
        Self::Audit,
    ];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Side => "_beside",
            Self::Events => "_events",
            Self::Imports => "_imports",
            Self::Replication => "_replication",
            Self::Usage => "_usage",
            Self::Audit => "_audit",
        }
    }

    /// Creates this hidden bucket, or returns the existing one.
    pub async fn create(self, client: &ClusterClient) -> Result<Arc<Bucket>, WriteError> {
        let mut new = CreateBucket::default();
        match self {
            // Strict, because side records and marks of lost objects need conditional writes and no stale reads.
            Self::Side => new.strict = true,
            // Use no stand-ins for usage data, or the status would report their hints as writes that wait for a node.
            Self::Usage => new.sloppy = Some(false),
            Self::Events | Self::Imports | Self::Replication | Self::Audit => {}
        }
        Ok(client.create_bucket(self.name(), new).await?.bucket)
    }

    /// Looks up this hidden bucket. `None` if it has not been created.
    pub(crate) async fn find(self, client: &ClusterClient) -> Result<Option<Arc<Bucket>>, ReadFault> {
        client.bucket(self.name()).await
    }

    /// Like [`Self::find`], but only in this server's copy of the registry, so it costs no request.
    pub(crate) fn cached(self, client: &ClusterClient) -> Option<Arc<Bucket>> {
        client.registry().bucket(self.name()).cloned()
    }

    /// Like [`Self::find`], for a bucket that must exist.
    pub(crate) async fn open(self, client: &ClusterClient) -> BackendResult<Arc<Bucket>> {
        self.find(client)
            .await?
            .ok_or(OperationError::NoHiddenBucket(self.name()))
    }

    /// Writes a key of this hidden bucket, and replaces whatever the key holds.
    pub(crate) async fn write(self, client: &ClusterClient, key: &str, value: PutValue) -> BackendResult<()> {
        let settings = self.open(client).await?.settings;
        let put = Put {
            settings,
            key: ObjectKey {
                bucket: settings.id,
                key: key.to_owned(),
            },
            context: None,
            value,
            w: None,
            wait_all: false,
            condition: None,
        };
        client.put(request_id::random(), put).await?;
        Ok(())
    }

    pub(crate) fn delete(self, client: &ClusterClient, key: &str) -> impl Future<Output = BackendResult<()>> {
        self.write(client, key, PutValue::Deletion)
    }
}

pub fn is_hidden(bucket: &str) -> bool {
    bucket.starts_with('_') && HiddenBucket::ALL.iter().any(|hidden| hidden.name() == bucket)
}
