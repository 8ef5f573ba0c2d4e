//! Access keys as front ends need them (rules B3, B4).
//!
//! A request names an access key before anything is known about the client, so an unknown id must be
//! cheap. Ids that no key can have are refused without a read. So are ids of a form that only operators
//! choose, while a member's registry is under its lease. Reads of other unknown ids are queued ([`super::lookups`]).

use holdfast_core::registry::{RegistryEntry, access_key_row_key};
use holdfast_core::types::bucket::{AccessKey, KeyState, is_valid_key_id};
use holdfast_core::wire::request::{ReadFault, WriteError};

use crate::clock::unix_ms;
use crate::cluster::secrets::ROOT_KEY_SETTING;
use crate::cluster::{CachedEntry, ClusterClient};

impl ClusterClient {
    /// The access key with this id, even if it is disabled.
    pub async fn access_key(&self, id: &str) -> Result<Option<AccessKey>, ReadFault> {
        if id == self.inner.root.id {
            return Ok(Some(self.root_key().await?));
        }
        let (lookups, row_key) = (&self.inner.lookups, access_key_row_key(id));
        let read = || self.clone().current_entry(row_key.clone());
        let is_leased = self.is_leased(&row_key).await;
        let entry = match self.inner.handler.cached_entry(&row_key) {
            CachedEntry::Known(known) if is_leased => Some(known),
            CachedEntry::Known(known) => self.leased_row(&row_key, known).await?,
            CachedEntry::Expired => lookups.known(&row_key, read()).await?,
            // Under a lease, an uncached key id of a form that only operators choose needs no read: `change_access_key`
            // has given such a key to every server with a lease.
            CachedEntry::Unknown if self.inner.handler.is_worth_reading(id) || (!is_leased && is_valid_key_id(id)) => {
                lookups.unknown(&row_key, read()).await?
            }
            CachedEntry::Unknown => None,
        };
        Ok(key_in(entry.as_ref()))
    }

    /// All access keys that are not deleted, the root key first.
    pub async fn access_keys(&self) -> Result<Vec<AccessKey>, ReadFault> {
        let mut keys = self.stored_access_keys().await?;
        keys.retain(|key| key.state != KeyState::Deleted);
        Ok(std::iter::once(self.root_key().await?).chain(keys).collect())
    }

    /// All access keys in the registry, including deleted ones. The root key is not among them.
    pub async fn stored_access_keys(&self) -> Result<Vec<AccessKey>, ReadFault> {
        let entries = self.read_entries("k/").await?;
        Ok(entries.iter().filter_map(|entry| key_in(Some(entry))).collect())
    }

    /// The root key. It cannot be disabled. Its id and its first secret are in the cluster file.
    pub async fn root_key(&self) -> Result<AccessKey, ReadFault> {
        let replaced = self.setting(ROOT_KEY_SETTING).await?;
        let root = &self.inner.root;
        Ok(AccessKey {
            id: root.id.clone(),
            secret: replaced.as_deref().unwrap_or(&root.secret).to_owned(),
            name: "root".into(),
            created_ms: 0,
            state: KeyState::Enabled,
            policy: None,
            user: None,
            boundary: None,
            expires_s: None,
            identity: None,
        })
    }

    /// Changes an access key. `change` gets the key as it is stored, deleted or not, and returns
    /// `None` to leave it; it is called again if another change comes first. Returns the key as the
    /// cluster has it afterwards. The change holds everywhere by then.
    pub async fn change_access_key(
        &self,
        id: &str,
        change: impl Fn(Option<AccessKey>) -> Option<AccessKey> + Sync,
    ) -> Result<Option<AccessKey>, WriteError> {
        let changed = self
            .change_entry(access_key_row_key(id), &|entry| {
                change(key_in(entry)).map(RegistryEntry::Key)
            })
            .await?;
        let key = key_in(changed.entry.as_ref());
        // We wait for the lease holders even if another request made the change, as older leases may still run.
        if key.is_some() {
            self.await_holders(&access_key_row_key(id), changed.tick).await;
        }
        Ok(key)
    }

    /// Writes an access key unless the cluster has ever had its id, so that a disabled or deleted key
    /// stays so. Returns the key as the cluster has it.
    pub async fn create_access_key_once(&self, key: AccessKey) -> Result<AccessKey, WriteError> {
        let key = AccessKey {
            created_ms: unix_ms(),
            ..key
        };
        let change = |stored: Option<&RegistryEntry>| stored.is_none().then(|| RegistryEntry::Key(key.clone()));
        let stored = self.change_entry(access_key_row_key(&key.id), &change).await?;
        Ok(key_in(stored.entry.as_ref()).unwrap_or(key))
    }
}

fn key_in(entry: Option<&RegistryEntry>) -> Option<AccessKey> {
    match entry {
        Some(RegistryEntry::Key(key)) => Some(key.clone()),
        _ => None,
    }
}

/// The root access key, which is made when the cluster is founded.
#[derive(Clone, PartialEq, Eq)]
pub struct RootKey {
    pub id: String,
    pub secret: String,
}

impl std::fmt::Debug for RootKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RootKey").field("id", &self.id).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Instant;

    use async_trait::async_trait;
    use holdfast_core::registry::Registry;
    use holdfast_core::types::bucket::key_id;
    use holdfast_core::types::ids::RequestId;
    use holdfast_core::wire::request::{Answer, Request};

    use super::*;
    use crate::cluster::RootKey;
    use crate::cluster::{ClusterClientConfig, ClusterSize, LEASE, RequestHandler};

    /// A gateway that learnt a key a second ago, before a cluster that does not answer.
    struct Gateway {
        key: AccessKey,
        asked: AtomicUsize,
    }

    #[async_trait]
    impl RequestHandler for Gateway {
        async fn handle(&self, _: RequestId, _: u32, _: Request) -> Option<Answer> {
            self.asked.fetch_add(1, Ordering::Relaxed);
            std::future::pending().await
        }

        fn registry(&self) -> Arc<Registry> {
            Arc::default()
        }

        fn cached_entry(&self, _: &str) -> CachedEntry {
            CachedEntry::Known(RegistryEntry::Key(self.key.clone()))
        }

        async fn cluster_size(&self) -> Result<ClusterSize, ReadFault> {
            Ok(ClusterSize {
                members: 1,
                partitions: 1,
            })
        }
    }

    /// A key that is in use is read again without a client having to wait.
    #[tokio::test]
    async fn a_stale_key_is_used_while_it_is_read_again() {
        let key = AccessKey {
            id: key_id(1),
            secret: "secret".into(),
            name: "in use".into(),
            created_ms: 1,
            state: KeyState::Enabled,
            policy: None,
            user: None,
            boundary: None,
            expires_s: None,
            identity: None,
        };
        let gateway = Arc::new(Gateway {
            key: key.clone(),
            asked: AtomicUsize::new(0),
        });
        let root = RootKey {
            id: "ROOT".into(),
            secret: "secret".into(),
        };
        let config = ClusterClientConfig {
            root,
            context_key: [0; 32],
            body_bytes_max: 0,
            commit_within_ms: 0,
        };
        let client = ClusterClient::new(gateway.clone(), config);
        for _ in 0..100 {
            client
                .inner
                .leases
                .grant(access_key_row_key(&key.id), Instant::now() - LEASE / 2);
            assert_eq!(client.access_key(&key.id).await, Ok(Some(key.clone())));
            tokio::task::yield_now().await;
        }
        assert_eq!(gateway.asked.load(Ordering::Relaxed), 1, "it is read, and once");
    }
}
