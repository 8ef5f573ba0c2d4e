//! A lock bucket *pins* the settings that its versions cannot be read without: the named encryption keys (rule V8).
//!
//! The pins lie in the extensions of the setting's own row. So a pin and a removal cannot both succeed, and a release
//! that knows no pins writes them back unchanged. docs/internals/format.md has the bytes.
//!
//! **Invariant**: a setting keeps its value for as long as a bucket that has pinned it exists.
//!
//! **Weak**: the orphans of a deleted bucket pin nothing.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_core::registry::{RegistryEntry, StoredSetting, setting_row_key};
use holdfast_core::types::bucket::{Bucket, Versioning};
use holdfast_core::types::ids::BucketId;
use holdfast_core::wire::format::rows::EntryRow;
use holdfast_core::wire::registry_change::{CHANGE_ATTEMPTS_MAX, RegistryRow};
use holdfast_core::wire::request::{ReadFault, StateChange, WriteError, WriteFault};

use super::unread;
use crate::cluster::ClusterClient;

/// The setting that holds the cluster's encryption keys.
pub const CLUSTER_KEYS: &str = "encryption/cluster-keys";

/// The name prefix of the settings that hold named encryption keys.
pub const NAMED_KEYS: &str = "encryption/key/";

/// The first byte of each pin in a row's extensions. The id of the pinning bucket follows.
const PIN_TAG: u8 = 1;

const PIN_BYTES: usize = 9;

/// The most buckets with object lock that a setting's row lists as needing it. One further entry stands for all of
/// them.
const PINS_MAX: usize = 1_000;

/// The id that stands for every bucket with object lock among those that need a setting. No real bucket has it.
const ALL_LOCK_BUCKETS: BucketId = BucketId(0);

fn pins_in(extensions: &[u8]) -> impl Iterator<Item = BucketId> {
    let pins = extensions.as_chunks::<PIN_BYTES>().0.iter();
    pins.map_while(|[tag, id @ ..]| (*tag == PIN_TAG).then(|| BucketId(u64::from_be_bytes(*id))))
}

fn is_pinned_by(extensions: &[u8], bucket: BucketId) -> bool {
    pins_in(extensions).any(|pin| pin == bucket || pin == ALL_LOCK_BUCKETS)
}

fn with_pin(extensions: &[u8], bucket: BucketId) -> Bytes {
    let is_full = pins_in(extensions).count() >= PINS_MAX;
    let pin = if is_full { ALL_LOCK_BUCKETS } else { bucket };
    [&[PIN_TAG][..], &pin.0.to_be_bytes(), extensions].concat().into()
}

fn has_value(entry: &RegistryEntry) -> bool {
    matches!(entry, RegistryEntry::Setting(setting) if setting.value.is_some())
}

impl ClusterClient {
    /// Keeps a setting from being removed while this bucket with object lock exists. Returns false if it has no value.
    pub async fn pin_setting(&self, name: &str, bucket: BucketId) -> Result<bool, WriteError> {
        let pin = |read: &mut RegistryRow| {
            let row = read.row.as_mut()?;
            (has_value(&row.entry) && !is_pinned_by(&row.extensions, bucket)).then(|| {
                row.extensions = with_pin(&row.extensions, bucket);
                row.entry.clone()
            })
        };
        let changed = self.change_row(setting_row_key(name), &pin).await?;
        Ok(changed.entry.as_ref().is_some_and(has_value))
    }

    /// Removes a setting unless it is pinned. Returns the buckets that keep it.
    pub async fn remove_unless_pinned(&self, name: &str) -> Result<Vec<Arc<Bucket>>, WriteError> {
        let row_key = setting_row_key(name);
        for _ in 0..CHANGE_ATTEMPTS_MAX {
            let Some(checked) = self.read_entry(row_key.clone()).await.map_err(unread)?.0.row else {
                return Ok(Vec::new());
            };
            let pinning = self.pinning_buckets(&checked).await.map_err(unread)?;
            if !pinning.is_empty() {
                return Ok(pinning);
            }
            let remove = |read: &mut RegistryRow| {
                // Removes the setting only if its row is unchanged since the check, because a bucket may have begun to
                // need it.
                let row = read
                    .row
                    .as_mut()
                    .filter(|row| **row == checked && has_value(&row.entry))?;
                row.extensions = Bytes::new();
                let (name, value) = (name.to_owned(), None);
                Some(RegistryEntry::Setting(StoredSetting { name, value }))
            };
            let changed = self.change_row(row_key.clone(), &remove).await?;
            if !changed.entry.as_ref().is_some_and(has_value) {
                self.await_holders(&row_key, changed.tick).await;
                return Ok(Vec::new());
            }
        }
        Err(WriteError {
            state: StateChange::Unchanged,
            fault: WriteFault::Contended,
        })
    }

    /// Whether a setting's new row may replace the stored one: if existing buckets with object lock need the setting,
    /// it must keep the value and still list them.
    pub(crate) async fn keeps_pins(&self, new: &EntryRow) -> Result<bool, ReadFault> {
        let Some(stored) = self.read_entry(new.entry.row_key()).await?.0.row else {
            return Ok(true);
        };
        let is_kept =
            |bucket: &Arc<Bucket>| new.entry == stored.entry && is_pinned_by(&new.extensions, bucket.settings.id);
        Ok(self.pinning_buckets(&stored).await?.iter().all(is_kept))
    }

    async fn pinning_buckets(&self, row: &EntryRow) -> Result<Vec<Arc<Bucket>>, ReadFault> {
        if !has_value(&row.entry) || pins_in(&row.extensions).next().is_none() {
            return Ok(Vec::new());
        }
        let mut buckets = self.buckets().await?;
        buckets.retain(|bucket| {
            bucket.settings.versioning == Versioning::Locked && is_pinned_by(&row.extensions, bucket.settings.id)
        });
        Ok(buckets)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pin_has_these_bytes_and_keeps_what_follows() {
        let extensions = with_pin(b"\x02later", BucketId(0x0102));
        assert_eq!(&extensions[..], b"\x01\0\0\0\0\0\0\x01\x02\x02later");
        assert!(is_pinned_by(&extensions, BucketId(0x0102)) && !is_pinned_by(&extensions, BucketId(3)));
    }

    #[test]
    fn the_pin_after_the_last_stands_for_all_buckets() {
        let full = (1..=PINS_MAX as u64).fold(Bytes::new(), |pins, id| with_pin(&pins, BucketId(id)));
        assert!(!is_pinned_by(&full, BucketId(u64::MAX)));
        assert!(is_pinned_by(&with_pin(&full, BucketId(5_000)), BucketId(u64::MAX)));
    }
}
