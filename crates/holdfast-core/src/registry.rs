//! The registry of buckets, access keys and settings (rules B1, B3): rows of the system bucket,
//! which every node keeps in memory.
//!
//! `registry_change.rs` changes them.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;

pub use crate::layout::N_DEFAULT;
use crate::layout::{Layout, N_ALL, QuorumsInUse};
use crate::types::bucket::{AccessKey, Bucket, BucketSettings, BucketState, Copies, KeyState, Versioning};
use crate::types::ids::{BucketId, SYSTEM_BUCKET};
use crate::types::import::ImportState;
use crate::types::quorum::majority;
use crate::types::shared_map::SharedMap;

/// All buckets and access keys that this node knows, deleted ones included.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Registry {
    buckets: SharedMap<String, Arc<Bucket>>,
    names: SharedMap<BucketId, String>,
    /// The ids of deleted buckets, each with its name. Computing them for a lookup would cost thousands of hashes.
    past_names: SharedMap<BucketId, String>,
    /// The N of deleted buckets, by bucket name. Most names have no entry.
    past_copies: SharedMap<String, PastCopies>,
    keys: SharedMap<String, AccessKey>,
    settings: SharedMap<String, StoredSetting>,
}

/// The ids of the earlier buckets of one name whose N was not the default, each with its N, oldest first. Their orphans
/// and tombstones are still on that many homes.
pub type PastCopies = Vec<(BucketId, u8)>;

/// The longest value of a setting, chosen so that name and value together fit an inline body.
pub const SETTING_BYTES_MAX: usize = 30 * 1024;

/// The value that a deleted user, group, policy or role leaves in its setting.
pub const IDENTITY_TOMBSTONE: &str = "null";

/// A named text that only the layers above the core understand, such as the CORS rules of a bucket.
#[derive(Clone, PartialEq, Eq)]
pub struct StoredSetting {
    pub name: String,
    /// The setting's value, or `None` if it was never set or has been removed.
    pub value: Option<Arc<str>>,
}

/// Omits the setting's value, because some values are secrets.
impl core::fmt::Debug for StoredSetting {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("StoredSetting")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RegistryEntry {
    /// A bucket, stored under the row key `b/<name>`.
    Bucket(Bucket),
    /// An access key, stored under the row key `k/<id>`.
    Key(AccessKey),
    /// A setting, stored under the row key `s/<name>`.
    Setting(StoredSetting),
}

impl RegistryEntry {
    /// Whether a program needs at least format level 5 to read this registry entry.
    #[must_use]
    pub fn needs_versions_level(&self) -> bool {
        match self {
            Self::Bucket(bucket) => bucket.needs_versions_level(),
            Self::Key(key) => key.needs_versions_level(),
            Self::Setting(_) => false,
        }
    }

    #[must_use]
    pub fn row_key(&self) -> String {
        match self {
            Self::Bucket(bucket) => bucket_row_key(&bucket.name),
            Self::Key(key) => access_key_row_key(&key.id),
            Self::Setting(setting) => setting_row_key(&setting.name),
        }
    }
}

#[must_use]
pub fn bucket_row_key(name: &str) -> String {
    format!("b/{name}")
}

#[must_use]
pub fn access_key_row_key(id: &str) -> String {
    format!("k/{id}")
}

#[must_use]
pub fn setting_row_key(name: &str) -> String {
    format!("s/{name}")
}

/// The name of a setting of one bucket. A later bucket of the same name has another id, and so
/// inherits nothing.
#[must_use]
pub fn bucket_setting_name(bucket: BucketId, kind: &str) -> String {
    format!("bucket/{:016x}/{kind}", bucket.0)
}

/// The entry that a missing registry row stands for: a setting without a value, or `None` for a bucket or key.
#[must_use]
pub fn unwritten_entry(row_key: &str) -> Option<RegistryEntry> {
    let name = row_key.strip_prefix("s/")?.into();
    Some(RegistryEntry::Setting(StoredSetting { name, value: None }))
}

/// Settings of the system bucket, the same on every node (rule B3): every member is a home, and a
/// majority decides.
#[must_use]
pub const fn system_settings(members: usize) -> BucketSettings {
    // The number of members fits a `u8`, because `layout::MEMBERS_MAX` limits every layout.
    let n = members as u8;
    let majority = n / 2 + 1;
    BucketSettings {
        id: SYSTEM_BUCKET,
        version: 1,
        shards: 1,
        n,
        r: majority,
        w: majority,
        // Every member is a home, so no node could stand in.
        sloppy: false,
        // The system bucket is not marked strict, because a release without rounds must be able to read these settings.
        // Its writes have conditions instead, and its reads are strict all the same.
        strict: false,
        versioning: Versioning::Off,
        import: ImportState::Never,
    }
}

/// Limits how many deleted buckets of one name are recognised by their computed ids. The latest ones count.
const PAST_OF_NAME_MAX: u32 = 10_000;

/// Default number of index shards of a new bucket: `min(Q, 16 × ⌈members/8⌉)` (rule B1).
#[must_use]
pub fn default_shards(members: usize, partitions: usize) -> u16 {
    (16 * members.div_ceil(8)).min(partitions).min(usize::from(u16::MAX)) as u16
}

/// The id of a bucket: a hash of its name and of how often a bucket of that name was deleted. So two nodes that create
/// the same bucket at once agree, and a recreated bucket gets a new id (rule B1). Never 0.
#[must_use]
pub fn bucket_id(name: &str, deletions: u32) -> BucketId {
    let mut hasher = blake3::Hasher::new();
    hasher.update(name.as_bytes());
    hasher.update(&[0]);
    hasher.update(&deletions.to_be_bytes());
    let hash = hasher.finalize();
    let id = u64::from_be_bytes(hash.as_bytes()[..8].try_into().unwrap_or([1; 8]));
    BucketId(id.max(1))
}

/// The counts of deletions from which the ids of the deleted buckets with this bucket's name were computed.
const fn past_deletions(bucket: &Bucket) -> Range<u32> {
    bucket.deletions.saturating_sub(PAST_OF_NAME_MAX)..bucket.deletions
}

impl Registry {
    #[must_use]
    pub fn bucket(&self, name: &str) -> Option<&Arc<Bucket>> {
        self.buckets
            .get(name)
            .filter(|bucket| bucket.state != BucketState::Deleted)
    }

    /// The bucket with this id, live or deleted. `None` if a later bucket has reused its name.
    #[must_use]
    pub fn bucket_by_id(&self, id: BucketId) -> Option<&Arc<Bucket>> {
        self.buckets.get(self.names.get(&id)?)
    }

    /// The ids of deleted buckets whose names were reused, and whose remaining rows belong to no bucket. Each id comes
    /// with the present bucket of that name, which has the same number of shards.
    #[must_use]
    pub fn past_buckets(&self) -> BTreeMap<BucketId, Arc<Bucket>> {
        let past = self.past_names.entries().filter(|(id, _)| !self.names.contains_key(id));
        past.filter_map(|(id, name)| Some((*id, self.buckets.get(name)?.clone())))
            .collect()
    }

    /// Whether the id belongs to a deleted bucket whose name was reused.
    #[must_use]
    pub fn is_past(&self, id: BucketId) -> bool {
        !self.names.contains_key(&id) && self.settings_of(id).is_some()
    }

    /// Whether the id belongs to a deleted bucket, even if its name was reused. An unknown bucket is not deleted.
    #[must_use]
    pub fn is_deleted(&self, id: BucketId) -> bool {
        match self.bucket_by_id(id) {
            Some(bucket) => bucket.state == BucketState::Deleted,
            None => self.is_past(id),
        }
    }

    /// The settings of a live or deleted bucket. If a later bucket has reused the name, only the shards and the N of
    /// the deleted one are known, and its quorums are a majority of its homes.
    #[must_use]
    pub fn settings_of(&self, id: BucketId) -> Option<BucketSettings> {
        if let Some(bucket) = self.bucket_by_id(id) {
            return Some(bucket.settings);
        }
        let present = self.buckets.get(self.past_names.get(&id)?)?;
        // The row lists only the numbers that differ from the default (rule B1).
        let mut listed = self.past_copies.get(&present.name).into_iter().flatten();
        let n = listed.find(|(past, _)| *past == id).map_or(N_DEFAULT, |(_, n)| *n);
        let quorum = majority(n.into()) as u8;
        Some(BucketSettings {
            id,
            version: 1,
            shards: present.settings.shards,
            n,
            r: quorum,
            w: quorum,
            sloppy: false,
            strict: false,
            versioning: Versioning::Off,
            import: ImportState::Never,
        })
    }

    /// The N of a live or deleted bucket, or `None` if the bucket is unknown (rule B8).
    pub(crate) fn known_n(&self, id: BucketId) -> Option<Copies> {
        let of_system = (id == SYSTEM_BUCKET).then_some(Copies::of(id, N_ALL));
        of_system.or_else(|| Some(self.settings_of(id)?.copies()))
    }

    pub(crate) fn past_copies(&self) -> impl Iterator<Item = Copies> {
        self.past_copies.values().flatten().map(|(id, n)| Copies::of(*id, *n))
    }

    pub(crate) fn set_past_copies(&mut self, name: &str, past: PastCopies) {
        if past.is_empty() {
            self.past_copies.remove(name);
        } else {
            self.past_copies.insert(name.into(), past);
        }
    }

    /// The N and W of all buckets, and of the registry itself. During a layout change, the old values count.
    #[must_use]
    pub fn quorums(&self, layout: &Layout) -> QuorumsInUse {
        self.buckets()
            .map(|bucket| layout.settled_settings(bucket.settings))
            .map(|settings| (settings.n, settings.w))
            .chain([(N_ALL, N_ALL)])
            .collect()
    }

    /// The settings of all buckets, including the deleted ones, of which rows may be left.
    pub(crate) fn all_bucket_settings(&self) -> impl Iterator<Item = BucketSettings> {
        self.buckets.values().map(|bucket| bucket.settings)
    }

    pub fn buckets(&self) -> impl Iterator<Item = &Arc<Bucket>> {
        self.buckets
            .values()
            .filter(|bucket| bucket.state != BucketState::Deleted)
    }

    #[must_use]
    pub fn access_key(&self, id: &str) -> Option<&AccessKey> {
        self.keys.get(id).filter(|key| key.state != KeyState::Deleted)
    }

    pub fn access_keys(&self) -> impl Iterator<Item = &AccessKey> {
        self.keys.values().filter(|key| key.state != KeyState::Deleted)
    }

    #[must_use]
    pub fn setting(&self, name: &str) -> Option<&Arc<str>> {
        self.settings.get(name)?.value.as_ref()
    }

    /// All access keys, including the deleted ones.
    pub fn stored_access_keys(&self) -> impl Iterator<Item = &AccessKey> {
        self.keys.values()
    }

    /// Names and values of the settings whose names have this prefix, by name.
    pub fn settings<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a Arc<str>)> {
        (self.settings.values_from(prefix))
            .take_while(move |setting| setting.name.starts_with(prefix))
            .filter_map(|setting| Some((setting.name.as_str(), setting.value.as_ref()?)))
    }

    /// All registry entries, including the deleted ones.
    pub fn entries(&self) -> impl Iterator<Item = RegistryEntry> {
        let buckets = self
            .buckets
            .values()
            .map(|bucket| RegistryEntry::Bucket(Bucket::clone(bucket)));
        let keys = self.keys.values().cloned().map(RegistryEntry::Key);
        (buckets.chain(keys)).chain(self.settings.values().cloned().map(RegistryEntry::Setting))
    }

    /// The names of all settings, including those that were removed.
    pub fn setting_names(&self) -> impl Iterator<Item = &str> {
        self.settings.values().map(|setting| setting.name.as_str())
    }

    /// The entry of a row, unless it is a deleted bucket or key.
    #[must_use]
    pub fn entry(&self, row_key: &str) -> Option<RegistryEntry> {
        match row_key.split_once('/')? {
            ("b", name) => Some(RegistryEntry::Bucket(Bucket::clone(self.bucket(name)?))),
            ("k", id) => self.access_key(id).cloned().map(RegistryEntry::Key),
            ("s", name) => self
                .settings
                .get(name)
                .cloned()
                .map(RegistryEntry::Setting)
                .or_else(|| unwritten_entry(row_key)),
            _ => None,
        }
    }

    /// Removes an access key whose row can no longer be read: the key may have been disabled since.
    /// Returns whether it was known. Buckets stay, since their contents could not be found without
    /// them.
    pub fn forget_key(&mut self, row_key: &str) -> bool {
        row_key
            .strip_prefix("k/")
            .is_some_and(|id| self.keys.remove(id).is_some())
    }

    /// Removes a bucket from a gateway's cache.
    pub fn forget_bucket(&mut self, name: &str) {
        if let Some(bucket) = self.buckets.remove(name) {
            self.names.remove(&bucket.settings.id);
        }
    }

    /// Applies a row of the system bucket to the registry in memory.
    pub fn apply(&mut self, entry: RegistryEntry) {
        match entry {
            RegistryEntry::Bucket(bucket) => {
                let (id, name) = (bucket.settings.id, bucket.name.clone());
                let (mut old, new) = (0..0, past_deletions(&bucket));
                // Keeps only the present id of a bucket name, so nodes that missed an earlier id agree with the others.
                if let Some(past) = self.buckets.insert(name.clone(), Arc::new(bucket)) {
                    self.names.remove(&past.settings.id);
                    old = past_deletions(&past);
                }
                for deletions in old.clone().filter(|deletions| !new.contains(deletions)) {
                    self.past_names.remove(&bucket_id(&name, deletions));
                }
                for deletions in new.filter(|deletions| !old.contains(deletions)) {
                    self.past_names.insert(bucket_id(&name, deletions), name.clone());
                }
                self.names.insert(id, name);
            }
            RegistryEntry::Key(key) => {
                self.keys.insert(key.id.clone(), key);
            }
            RegistryEntry::Setting(setting) => {
                self.settings.insert(setting.name.clone(), setting);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_found_by_prefix_across_pages() {
        let mut registry = Registry::default();
        for (kind, number) in ["group", "user", "users"]
            .into_iter()
            .flat_map(|kind| (0..300).map(move |n| (kind, n)))
        {
            let (name, value) = (format!("{kind}/{number:03}"), (number != 7).then(|| "{}".into()));
            registry.apply(RegistryEntry::Setting(StoredSetting { name, value }));
        }
        let counts = ["a", "user/", "user/29", "user/299", "z"].map(|prefix| registry.settings(prefix).count());
        assert_eq!(counts, [0, 299, 10, 1, 0]);
    }
}
