//! Buckets, access keys and settings that a gateway has read, and which of them its lease covers
//! (rule B7). Their memory is bounded.
//!
//! Of an expired key only its existence is remembered. That distinguishes its owner from a client
//! with a made-up id, who has to wait.
//!
//! **Invariant**: a covered row is at least as new as in the registry whose digest the lease names.
//! Its read began after that digest arrived, or no grant has listed it as changed since.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_core::registry::{Registry, RegistryEntry};
use holdfast_core::registry_history::RegistryDigest;
use holdfast_core::types::bucket::{BucketState, KeyState};
use holdfast_core::wire::format::rows::encode_entry_with;
use parking_lot::RwLock;

use crate::cluster::{CachedEntry, LEASE};
use crate::lease_protocol::LeaseGrant;

/// A key or setting expires this long after it was last known to be current. That matters only while no
/// majority answers. A bucket expires with its lease.
const KEYS_EXPIRE_AFTER: Duration = Duration::from_secs(60);
/// The memory limit of a gateway's registry cache: enough for more than 100,000 rows without large policies.
const BYTES_MAX: usize = 128 << 20;
/// What a row takes in memory beyond its encoded bytes, roughly.
const ROW_OVERHEAD_BYTES: usize = 768;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Coverage {
    /// The row is current while the lease lasts.
    Covered,
    /// The registry's lease may have missed a change of the row, so the row needs a lease of its own.
    Uncovered,
    /// The registry row has changed since it was cached, so the cached copy must not be used.
    Outdated,
}

#[derive(Debug)]
struct KeptRow {
    entry: RegistryEntry,
    /// A time at which the entry was still current. For an outdated row, it is when the change was reported.
    as_of: Instant,
    coverage: Coverage,
    bytes: usize,
}

#[derive(Debug, Default)]
struct Kept {
    /// The cached registry rows, by row key.
    rows: HashMap<String, KeptRow>,
    bytes: usize,
    /// The buckets among the rows, except outdated ones.
    buckets: Arc<Registry>,
    /// When the gateway's lease began, and the digest of the node's registry that came with it.
    lease: Option<(Instant, RegistryDigest)>,
    /// When a row was last reported as changed. A read that began earlier may have missed that change.
    invalidated_at: Option<Instant>,
    /// A counter that rises whenever a leased row may have changed. Evictions do not count, as changes are still
    /// reported.
    version: u64,
}

/// Registry entries that this gateway has read.
#[derive(Debug, Default)]
pub(super) struct RegistryCache(RwLock<Kept>);

impl RegistryCache {
    /// The buckets that were read, and are not known to have changed since.
    pub(super) fn buckets(&self) -> Arc<Registry> {
        self.0.read().buckets.clone()
    }

    pub(super) fn lease_start(&self) -> Option<Instant> {
        self.0.read().lease.map(|(start, _)| start)
    }

    pub(super) fn digest(&self) -> Option<RegistryDigest> {
        self.0.read().lease.map(|(_, digest)| digest)
    }

    pub(super) fn version(&self) -> u64 {
        self.0.read().version
    }

    pub(super) fn is_covered(&self, row_key: &str) -> bool {
        let kept = self.0.read();
        kept.rows
            .get(row_key)
            .is_some_and(|row| row.coverage == Coverage::Covered)
    }

    /// What the cache knows of a row. A deleted key counts as unknown, and an uncached bucket as expired, since it may
    /// be new.
    pub(super) fn entry(&self, row_key: &str, now: Instant) -> CachedEntry {
        let kept = self.0.read();
        let Some(row) = kept.rows.get(row_key) else {
            return if row_key.starts_with("b/") {
                CachedEntry::Expired
            } else {
                CachedEntry::Unknown
            };
        };
        let expires_after = match &row.entry {
            RegistryEntry::Key(key) if key.state == KeyState::Deleted => return CachedEntry::Unknown,
            RegistryEntry::Bucket(bucket) if bucket.state == BucketState::Deleted => return CachedEntry::Expired,
            RegistryEntry::Bucket(_) => LEASE,
            RegistryEntry::Key(_) | RegistryEntry::Setting(_) => KEYS_EXPIRE_AFTER,
        };
        if row.coverage == Coverage::Outdated || now >= row.current_at(kept.lease) + expires_after {
            return CachedEntry::Expired;
        }
        CachedEntry::Known(row.entry.clone())
    }

    /// Caches a registry entry that was current at `as_of` or later.
    pub(super) fn note_entry(&self, entry: &RegistryEntry, as_of: Instant) {
        let (row_key, bytes) = (
            entry.row_key(),
            ROW_OVERHEAD_BYTES + encode_entry_with(entry, &[]).len(),
        );
        let kept = &mut *self.0.write();
        let known = kept.rows.get(&row_key);
        // An older read never replaces a newer one: it may have begun before a key was disabled, and ended after.
        if known.is_some_and(|known| known.as_of > as_of) {
            return;
        }
        let is_covered = known.is_some_and(|known| known.coverage == Coverage::Covered)
            || kept.lease.is_some() && kept.invalidated_at < Some(as_of);
        if known.is_some_and(|known| known.entry != *entry) {
            kept.version += 1;
        }
        if let RegistryEntry::Bucket(bucket) = entry
            && kept.buckets.bucket(&bucket.name).is_none_or(|known| **known != *bucket)
        {
            Arc::make_mut(&mut kept.buckets).apply(entry.clone());
        }
        let row = KeptRow {
            entry: entry.clone(),
            as_of,
            coverage: if is_covered {
                Coverage::Covered
            } else {
                Coverage::Uncovered
            },
            bytes,
        };
        kept.bytes += bytes;
        kept.bytes -= kept.rows.insert(row_key, row).map_or(0, |replaced| replaced.bytes);
        while kept.bytes > BYTES_MAX {
            kept.evict_oldest();
        }
    }

    /// Stops using a row that has changed.
    pub(super) fn invalidate(&self, row_key: &str, now: Instant) {
        self.0.write().invalidate(row_key, now);
    }

    /// Accepts a node's lease, and invalidates the cached rows that have changed since [`Self::digest`].
    pub(super) fn renew(&self, start: Instant, grant: &LeaseGrant, now: Instant) {
        let kept = &mut *self.0.write();
        if let Some(changed) = &grant.changed {
            changed.iter().for_each(|row_key| kept.invalidate(row_key, now));
        } else {
            kept.invalidated_at = Some(now);
            kept.version += 1;
            for row in kept.rows.values_mut().filter(|row| row.coverage == Coverage::Covered) {
                (row.as_of, row.coverage) = (row.current_at(kept.lease), Coverage::Uncovered);
            }
        }
        kept.lease = Some((start, grant.digest));
    }
}

impl KeptRow {
    /// The latest time at which the row is known to have been current.
    fn current_at(&self, lease: Option<(Instant, RegistryDigest)>) -> Instant {
        match lease {
            Some((start, _)) if self.coverage == Coverage::Covered => start.max(self.as_of),
            _ => self.as_of,
        }
    }
}

impl Kept {
    fn invalidate(&mut self, row_key: &str, now: Instant) {
        self.invalidated_at = self.invalidated_at.max(Some(now));
        self.version += 1;
        if let Some(row) = self.rows.get_mut(row_key) {
            (row.as_of, row.coverage) = (row.as_of.max(now), Coverage::Outdated);
            if let RegistryEntry::Bucket(bucket) = &row.entry {
                Arc::make_mut(&mut self.buckets).forget_bucket(&bucket.name);
            }
        }
    }

    /// Drops the eighth of the rows that was read longest ago, so that evictions are rare.
    fn evict_oldest(&mut self) {
        let mut times: Vec<Instant> = self.rows.values().map(|row| row.as_of).collect();
        let (_, &mut newest_evicted, _) = times.select_nth_unstable(self.rows.len() / 8);
        for (_, row) in self.rows.extract_if(|_, row| row.as_of <= newest_evicted) {
            self.bytes -= row.bytes;
            if let RegistryEntry::Bucket(bucket) = &row.entry {
                Arc::make_mut(&mut self.buckets).forget_bucket(&bucket.name);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_core::registry::system_settings;
    use holdfast_core::types::bucket::{AccessKey, Bucket, BucketAccess, Conflict};

    use super::*;

    fn key(id: &str, state: KeyState) -> AccessKey {
        AccessKey {
            id: id.to_owned(),
            secret: "secret".to_owned(),
            name: "name".to_owned(),
            created_ms: 1,
            state,
            policy: None,
            user: None,
            boundary: None,
            expires_s: None,
            identity: None,
        }
    }

    /// Each key expires by itself, and its owner is never taken for a client with a made-up id.
    #[test]
    fn each_key_expires_by_itself_and_stays_known() {
        let (cache, began) = (RegistryCache::default(), Instant::now());
        let (a, b) = (key("A", KeyState::Enabled), key("B", KeyState::Enabled));
        cache.note_entry(&RegistryEntry::Key(a.clone()), began);
        cache.note_entry(&RegistryEntry::Key(b.clone()), began + KEYS_EXPIRE_AFTER / 2);
        let at = |id: &str, age: Duration| cache.entry(&format!("k/{id}"), began + age);
        assert_eq!(
            at("A", Duration::ZERO),
            CachedEntry::Known(RegistryEntry::Key(a.clone()))
        );
        assert_eq!(
            at("A", KEYS_EXPIRE_AFTER / 2),
            CachedEntry::Known(RegistryEntry::Key(a))
        );
        assert_eq!(at("A", KEYS_EXPIRE_AFTER), CachedEntry::Expired);
        assert_eq!(at("B", KEYS_EXPIRE_AFTER), CachedEntry::Known(RegistryEntry::Key(b)));
        assert_eq!(at("C", Duration::ZERO), CachedEntry::Unknown);
    }

    /// Otherwise a key that was disabled here would keep working for another minute.
    #[test]
    fn a_read_that_began_before_a_write_does_not_undo_it() {
        let (cache, began) = (RegistryCache::default(), Instant::now());
        let written_at = began + Duration::from_secs(1);
        let disabled = key("A", KeyState::Disabled);
        cache.note_entry(&RegistryEntry::Key(disabled.clone()), written_at);
        cache.note_entry(&RegistryEntry::Key(key("A", KeyState::Enabled)), began);
        assert_eq!(
            cache.entry("k/A", written_at),
            CachedEntry::Known(RegistryEntry::Key(disabled))
        );
        cache.note_entry(&RegistryEntry::Key(key("A", KeyState::Deleted)), written_at);
        assert_eq!(cache.entry("k/A", written_at), CachedEntry::Unknown);
    }

    #[test]
    fn a_full_cache_drops_the_oldest_rows() {
        let (cache, began) = (RegistryCache::default(), Instant::now());
        cache.note_entry(&bucket(), began);
        let policy: Option<Arc<str>> = Some("x".repeat(BYTES_MAX / 100).into());
        for number in 1..=100 {
            let mut key = key(&number.to_string(), KeyState::Enabled);
            key.policy.clone_from(&policy);
            cache.note_entry(&RegistryEntry::Key(key), began + Duration::from_millis(number));
        }
        assert!(cache.0.read().bytes <= BYTES_MAX && cache.buckets().bucket("photos").is_none());
        assert_eq!(cache.entry("k/1", began), CachedEntry::Unknown);
        assert!(matches!(cache.entry("k/20", began), CachedEntry::Known(_)));
    }

    fn bucket() -> RegistryEntry {
        RegistryEntry::Bucket(Bucket {
            name: "photos".to_owned(),
            settings: system_settings(3),
            owner: "A".to_owned(),
            created_ms: 1,
            conflict: Conflict::Newest,
            state: BucketState::Live,
            deletions: 0,
            access: BucketAccess::default(),
            versions: Default::default(),
        })
    }

    fn renew(cache: &RegistryCache, now: Instant, changed: Option<&[&str]>) {
        let grant = LeaseGrant {
            age: Duration::ZERO,
            digest: RegistryDigest(1),
            changed: changed.map(|changed| changed.iter().map(ToString::to_string).collect()),
        };
        cache.renew(now, &grant, now);
    }

    #[test]
    fn a_bucket_lasts_while_grants_do_not_list_it() {
        let (cache, began) = (RegistryCache::default(), Instant::now());
        let at = |seconds| began + Duration::from_secs(seconds);
        renew(&cache, at(0), None);
        cache.note_entry(&bucket(), at(1));
        assert_eq!(cache.entry("b/photos", at(3)), CachedEntry::Expired);
        renew(&cache, at(100), Some(&["b/other"]));
        assert!(cache.is_covered("b/photos"));
        assert_eq!(cache.entry("b/photos", at(101)), CachedEntry::Known(bucket()));
        renew(&cache, at(101), Some(&["b/photos"]));
        assert_eq!(cache.entry("b/photos", at(101)), CachedEntry::Expired);
        assert!(!cache.is_covered("b/photos") && cache.buckets().bucket("photos").is_none());
    }

    #[test]
    fn a_grant_without_a_list_of_changes_covers_no_earlier_read() {
        let (cache, began) = (RegistryCache::default(), Instant::now());
        let at = |seconds| began + Duration::from_secs(seconds);
        cache.note_entry(&bucket(), at(0));
        assert!(!cache.is_covered("b/photos"));
        renew(&cache, at(1), None);
        cache.note_entry(&bucket(), at(2));
        assert!(cache.is_covered("b/photos"));
        renew(&cache, at(4), None);
        cache.note_entry(&bucket(), at(3));
        assert!(!cache.is_covered("b/photos"));
    }

    /// The lease would otherwise keep the old row alive for ever.
    #[test]
    fn a_read_that_an_invalidation_overtakes_is_not_covered() {
        let (cache, began) = (RegistryCache::default(), Instant::now());
        let at = |seconds| began + Duration::from_secs(seconds);
        let enabled = |id| RegistryEntry::Key(key(id, KeyState::Enabled));
        renew(&cache, at(0), None);
        cache.note_entry(&enabled("cached"), at(1));
        for id in ["cached", "new"] {
            let row_key = format!("k/{id}");
            cache.invalidate(&row_key, at(3));
            cache.note_entry(&enabled(id), at(2));
            assert!(!cache.is_covered(&row_key));
        }
        assert_eq!(cache.entry("k/cached", at(3)), CachedEntry::Expired);
    }
}
