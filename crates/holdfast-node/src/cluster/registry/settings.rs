//! Settings of buckets and of the cluster (rules B3, B4). Each is a row of its own, so changes of
//! different settings do not disturb each other.

use std::sync::Arc;
use std::time::Duration;

use holdfast_core::registry::{RegistryEntry, StoredSetting, bucket_setting_name, setting_row_key};
use holdfast_core::types::ids::BucketId;
use holdfast_core::wire::request::{ReadFault, WriteError};

use crate::cluster::{CachedEntry, ClusterClient, LEASE};

/// Delays the answer to a secret's change while servers rewrite their secret files, which a script may read at once.
const SECRET_FILES_WAIT: Duration = Duration::from_millis(500);

impl ClusterClient {
    /// The value of a setting. A name can cost a read from a majority, and memory in a gateway, so
    /// unauthenticated clients must not choose it.
    pub async fn setting(&self, name: &str) -> Result<Option<Arc<str>>, ReadFault> {
        let row_key = setting_row_key(name);
        let is_leased = self.is_leased(&row_key).await;
        let entry = match self.inner.handler.cached_entry(&row_key) {
            CachedEntry::Known(known) if is_leased => Some(known),
            CachedEntry::Known(known) => self.leased_row(&row_key, known).await?,
            CachedEntry::Expired | CachedEntry::Unknown => {
                let read = self.clone().current_entry(row_key.clone());
                self.inner.lookups.known(&row_key, read).await?
            }
        };
        Ok(value_in(entry.as_ref()).cloned())
    }

    /// A setting's value from the leased cache, for a caller that cannot wait, or `None` if it would need a request.
    #[must_use]
    pub fn leased_setting(&self, name: &str) -> Option<Option<Arc<str>>> {
        let (row_key, handler) = (setting_row_key(name), &self.inner.handler);
        let is_leased = handler.lease_start()?.elapsed() < LEASE && handler.is_covered(&row_key);
        match handler.cached_entry(&row_key) {
            CachedEntry::Known(RegistryEntry::Setting(setting)) if is_leased => Some(setting.value),
            _ => None,
        }
    }

    /// A setting's value as a majority has it now. Fails without a majority, whereas [`Self::setting`] uses the cache.
    pub async fn confirmed_setting(&self, name: &str) -> Result<Option<Arc<str>>, ReadFault> {
        Ok(value_in(self.clone().current_entry(setting_row_key(name)).await?.as_ref()).cloned())
    }

    /// Names and values of the settings whose names have this prefix, as a majority knows them.
    pub async fn settings(&self, prefix: &str) -> Result<Vec<(String, Arc<str>)>, ReadFault> {
        let entries = self.read_entries(&setting_row_key(prefix)).await?;
        let settings = entries.into_iter().filter_map(|entry| match entry {
            RegistryEntry::Setting(setting) => Some((setting.name, setting.value?)),
            _ => None,
        });
        Ok(settings.collect())
    }

    /// Frees the settings of a deleted bucket. A setting that a failure leaves behind only wastes
    /// space, because no bucket gets this id again.
    pub(in crate::cluster) async fn clear_settings(self, bucket: BucketId) {
        for (name, _) in self
            .settings(&bucket_setting_name(bucket, ""))
            .await
            .unwrap_or_default()
        {
            let cleared = RegistryEntry::Setting(StoredSetting { name, value: None });
            let _ = self.change_entry(cleared.row_key(), &|_| Some(cleared.clone())).await;
        }
    }

    /// Writes a setting unless the cluster has ever had it, so that a removed one stays removed. Returns once the
    /// setting holds everywhere.
    pub async fn create_setting_once(&self, name: String, value: Arc<str>) -> Result<(), WriteError> {
        let (row_key, value) = (setting_row_key(&name), Some(value));
        let new = RegistryEntry::Setting(StoredSetting { name, value });
        let create = |stored: Option<&RegistryEntry>| stored.is_none().then(|| new.clone());
        let changed = self.change_entry(row_key.clone(), &create).await?;
        self.await_holders(&row_key, changed.tick).await;
        Ok(())
    }

    /// Replaces the value of a setting by what `change` makes of it, which is at most
    /// `SETTING_BYTES_MAX` long. `change` is called again if another change comes first. Returns the
    /// new value once it holds everywhere.
    pub async fn change_setting(
        &self,
        name: &str,
        change: impl Fn(Option<&Arc<str>>) -> Option<Arc<str>> + Sync,
    ) -> Result<Option<Arc<str>>, WriteError> {
        let replace = |entry: Option<&RegistryEntry>| {
            let (name, value) = (name.to_owned(), change(value_in(entry)));
            (value.as_ref() != value_in(entry)).then_some(RegistryEntry::Setting(StoredSetting { name, value }))
        };
        let changed = self.change_entry(setting_row_key(name), &replace).await?;
        // We wait for the lease holders even if another request made the change, as older leases may still run.
        if changed.entry.is_some() {
            self.await_holders(&setting_row_key(name), changed.tick).await;
            if name.starts_with("secret/") {
                tokio::time::sleep(SECRET_FILES_WAIT).await;
            }
        }
        Ok(value_in(changed.entry.as_ref()).cloned())
    }
}

const fn value_in(entry: Option<&RegistryEntry>) -> Option<&Arc<str>> {
    match entry {
        Some(RegistryEntry::Setting(setting)) => setting.value.as_ref(),
        _ => None,
    }
}
