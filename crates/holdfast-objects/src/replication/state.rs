//! What is stored of a replication besides its rules and its queue: the orders in a setting, and the progress in a hidden
//! bucket, which takes frequent writes without a round. Both are JSON.

use std::sync::Arc;

use holdfast_core::types::ids::BucketId;
use holdfast_node::cluster::remotes::REPLICATION_ORDERS;
use serde::{Deserialize, Serialize};

use crate::backend::Backend;
use crate::error::BackendResult;

/// The setting outlives the rules and the bucket, until the job has deleted their queue.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ReplicationOrders {
    /// When the bucket got its present target, in Unix milliseconds.
    pub(crate) since_ms: u64,
    /// Whether the target was a Holdfast replica at the first contact. A target of the other kind gets nothing later.
    pub(crate) keeps_versions: Option<bool>,
    /// The number of the last pass that an operator has ordered.
    pub(crate) order: u64,
    /// How many versions that pass may delete at the target.
    pub(crate) prune_max: u64,
}

impl ReplicationOrders {
    pub(crate) fn parse(stored: Option<&Arc<str>>) -> Option<Self> {
        serde_json::from_str(stored?).ok()
    }

    pub(crate) fn setting_name(bucket: BucketId) -> String {
        format!("{REPLICATION_ORDERS}{bucket}")
    }

    pub(crate) async fn read(backend: &Backend, bucket: BucketId) -> BackendResult<Option<Self>> {
        let stored = backend.client.setting(&Self::setting_name(bucket)).await?;
        Ok(Self::parse(stored.as_ref()))
    }

    /// Returns the orders as they are afterwards.
    pub(crate) async fn change(
        backend: &Backend,
        bucket: BucketId,
        edit: impl Fn(Option<Self>) -> Option<Self> + Sync,
    ) -> BackendResult<Option<Self>> {
        let edited = |stored: Option<&Arc<str>>| Some(serde_json::to_string(&edit(Self::parse(stored))?).ok()?.into());
        let stored = backend
            .client
            .change_setting(&Self::setting_name(bucket), edited)
            .await?;
        Ok(Self::parse(stored.as_ref()))
    }
}
