//! Changes the [`ClusterDefaults`].
//!
//! **Invariant**: no change hides a stored key. Dropping leading slashes is refused while a bucket that would follow
//! this default has a key that begins with one.
//!
//! **Weak**: that check lists the start of every bucket twice, so it takes longer the more buckets there are.

use std::sync::Arc;

use futures_util::future::try_join_all;
use holdfast_node::cluster::ClusterClient;
use holdfast_s3::configuration::cors::default_origins;

use crate::backend::cluster_defaults::DEFAULTS_SETTING;
use crate::backend::{Backend, ClusterDefaults};
use crate::error::BackendResult;
use crate::server::Operator;
use crate::storage::hidden_buckets::is_hidden;

/// Most buckets listed concurrently to find keys with leading slashes. Each listing asks a home of every shard.
const LISTINGS_AT_ONCE: usize = 8;

/// Gives a new cluster its defaults. A starting server calls this before it creates any bucket, and may call it at every
/// start: nothing changes once the cluster has a bucket, or has ever had defaults. So an operator's choice stays, and no
/// stored key is hidden. The origins must be valid, like those of a server's own settings.
pub async fn set_first_defaults(client: &ClusterClient, defaults: &ClusterDefaults) -> BackendResult<()> {
    let is_set = client.registry().setting(DEFAULTS_SETTING).is_some();
    let Some(value) = defaults.encode().filter(|_| !is_set) else {
        return Ok(());
    };
    if client.buckets().await?.iter().all(|bucket| is_hidden(&bucket.name)) {
        client.create_setting_once(DEFAULTS_SETTING.to_owned(), value).await?;
    }
    Ok(())
}

/// Edits the defaults, and returns them once they hold on every node and gateway. `edit` is called more than once.
pub async fn change_defaults(
    backend: &Backend,
    _: Operator,
    edit: &(dyn Fn(&mut ClusterDefaults) + Sync),
) -> BackendResult<ClusterDefaults> {
    let old = ClusterDefaults::decode(backend.client.confirmed_setting(DEFAULTS_SETTING).await?.as_ref())?;
    let mut new = old.clone();
    edit(&mut new);
    default_origins(&new.cors_origins)?;
    if old.drop_leading_slashes || !new.drop_leading_slashes {
        return store(backend, edit).await;
    }
    require_no_hidden_keys(backend).await?;
    let stored = store(backend, edit).await?;
    // Check again: clients could store keys with leading slashes during the first check, but no longer can.
    if let Err(refusal) = require_no_hidden_keys(backend).await {
        store(backend, &|defaults| defaults.clone_from(&old)).await?;
        return Err(refusal);
    }
    Ok(stored)
}

async fn store(backend: &Backend, edit: &(dyn Fn(&mut ClusterDefaults) + Sync)) -> BackendResult<ClusterDefaults> {
    let edited = |stored: Option<&Arc<str>>| match ClusterDefaults::decode(stored) {
        Ok(mut defaults) => {
            edit(&mut defaults);
            defaults.encode()
        }
        Err(_) => stored.cloned(),
    };
    ClusterDefaults::decode(backend.client.change_setting(DEFAULTS_SETTING, edited).await?.as_ref())
}

async fn require_no_hidden_keys(backend: &Backend) -> BackendResult<()> {
    let mut buckets = backend.client.buckets().await?;
    buckets.retain(|bucket| !is_hidden(&bucket.name));
    for batch in buckets.chunks(LISTINGS_AT_ONCE) {
        let mut checks = Vec::new();
        for bucket in batch {
            checks.push(backend.require_no_hidden_keys(bucket));
        }
        try_join_all(checks).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use holdfast_node::cluster::CreateBucket;

    use super::*;
    use crate::backend::BackendConfig;
    use crate::features;
    use crate::server::MemoryNode;
    use crate::storage::hidden_buckets::HiddenBucket;

    fn new_backend() -> Backend {
        features::new_backend(MemoryNode::start("key", "secret"), &BackendConfig::default())
    }

    async fn after_a_start(backend: &Backend) -> bool {
        let first = ClusterDefaults {
            drop_leading_slashes: true,
            ..ClusterDefaults::default()
        };
        set_first_defaults(&backend.client, &first).await.unwrap();
        backend.cluster_defaults().await.unwrap().drop_leading_slashes
    }

    #[tokio::test]
    async fn a_later_start_keeps_the_choice_of_an_operator() {
        let backend = new_backend();
        HiddenBucket::Usage.create(&backend.client).await.unwrap();
        assert!(after_a_start(&backend).await);
        let turn_off = |defaults: &mut ClusterDefaults| defaults.drop_leading_slashes = false;
        change_defaults(&backend, Operator::CHECKED, &turn_off).await.unwrap();
        assert!(!after_a_start(&backend).await);
    }

    #[tokio::test]
    async fn a_cluster_with_buckets_gets_no_first_defaults() {
        let backend = new_backend();
        backend
            .client
            .create_bucket("old", CreateBucket::default())
            .await
            .unwrap();
        assert!(!after_a_start(&backend).await);
    }
}
