//! Goes through many rows of the registry: in memory on a member under its lease (rule B7), and otherwise by reads from
//! a majority.
//!
//! **Weak**: memory has every change that has waited for the holders of leases (rule B4). It may still lack a key that
//! `create_access_key_once` has just made on another member.

use std::sync::Arc;

use holdfast_core::registry::Registry;
use holdfast_core::types::bucket::AccessKey;
use holdfast_core::wire::request::ReadFault;

use crate::cluster::ClusterClient;

/// A key that no registry row has, to test for a lease of the whole registry. A gateway's covers only rows it has read.
const ANY_ROW: &str = "";

impl ClusterClient {
    /// The whole registry from memory, or `None` on a gateway and on a member without a lease.
    async fn leased_registry(&self) -> Option<Arc<Registry>> {
        self.is_leased(ANY_ROW).await.then(|| self.registry())
    }

    /// The settings with a prefix, as from [`Self::settings`], but from memory where a lease allows it.
    pub async fn leased_settings(&self, prefix: &str) -> Result<Vec<(String, Arc<str>)>, ReadFault> {
        let Some(registry) = self.leased_registry().await else {
            return self.settings(prefix).await;
        };
        let settings = registry.settings(prefix);
        Ok(settings.map(|(name, value)| (name.to_owned(), value.clone())).collect())
    }

    /// The number of settings with this prefix whose value passes a test.
    pub async fn count_settings(
        &self,
        prefix: &str,
        counts: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<usize, ReadFault> {
        let Some(registry) = self.leased_registry().await else {
            let settings = self.settings(prefix).await?;
            return Ok(settings.iter().filter(|(_, value)| counts(value)).count());
        };
        Ok(registry.settings(prefix).filter(|(_, value)| counts(value)).count())
    }

    /// Whether a stored access key passes a test. Deleted keys are tested, too, but the root key is not.
    pub async fn any_access_key(&self, passes: &(dyn Fn(&AccessKey) -> bool + Sync)) -> Result<bool, ReadFault> {
        let Some(registry) = self.leased_registry().await else {
            return Ok(self.stored_access_keys().await?.iter().any(passes));
        };
        Ok(registry.stored_access_keys().any(passes))
    }
}
