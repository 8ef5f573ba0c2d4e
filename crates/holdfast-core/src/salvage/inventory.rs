//! Says which objects a node will serve from the rows of a store that no node is using, and which it cannot (rule U6).
//!
//! An object needs its record, its body row, its bucket and its encryption key. The last two are rows of the registry, so
//! one lost row can cost many objects whose own rows are intact.
//!
//! **Weak**: no chunk is read. Eight bytes for each body row stay in memory.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::registry::{Registry, RegistryEntry, bucket_id};
use crate::replica::old_records::OldRows;
use crate::types::bucket::{Bucket, Versioning};
use crate::types::ids::{BucketId, ObjectKey, SYSTEM_BUCKET};
use crate::types::place::{Place, after_key, first_u64};
use crate::types::record::Record;
use crate::types::storage::{ReadError, Space};
use crate::wire::format::record::decode_row;
use crate::wire::format::rows::decode_entry_row;

/// The most rows that are read at once. A body row has up to 32 KiB.
const PAGE_ROWS: usize = 1024;
/// How many keys of a lost bucket are kept, by which an operator can recognise it.
const SAMPLE_KEYS_MAX: usize = 10;
/// How many earlier buckets of one name are tried in search of the name that belongs to an id.
const DELETIONS_TRIED: u32 = 100;

/// A function that names the encryption key that a sibling with these headers needs, if that key is lost.
pub type KeyJudge<'a> = dyn Fn(&[(String, String)]) -> Option<String> + 'a;

#[derive(Default)]
pub struct Inventory {
    /// The number of clients' objects and versions that a node will serve.
    pub saved: u64,
    /// Keys whose record names a body row that is gone.
    pub without_body: BTreeSet<ObjectKey>,
    /// The objects under each lost encryption key.
    pub undecryptable: BTreeMap<String, BTreeSet<ObjectKey>>,
    pub lost_buckets: BTreeMap<BucketId, LostBucket>,
}

/// A bucket whose entry in the registry is missing, or lacks the versioning or the lock that its objects show.
#[derive(Default)]
pub struct LostBucket {
    pub name: Option<String>,
    pub has_entry: bool,
    /// The number of objects and versions that the loss hides or leaves without their lock.
    pub objects: u64,
    pub sample_keys: BTreeSet<String>,
    pub has_versions: bool,
    pub has_locks: bool,
}

/// Whether a bucket holds the cluster's own data.
#[must_use]
pub fn is_hidden_bucket(name: &str) -> bool {
    name.starts_with('_')
}

/// Reads the registry from the intact rows of a store.
pub fn registry_of(rows: &dyn OldRows) -> Result<Registry, ReadError> {
    let mut registry = Registry::default();
    visit(rows, Space::Rows, &mut |key, row| {
        if let Some((place, _)) = Place::parse(key).filter(|(place, _)| place.bucket == SYSTEM_BUCKET)
            && let Ok((_, record)) = decode_row(row)
            && let Some(newest) = record.visible()
            && let Some(body) = rows.row(Space::Bodies, &place.body_key(newest.dot))?
            && let Ok(entry) = decode_entry_row(body)
        {
            entry.apply_to(&mut registry);
        }
        Ok(())
    })?;
    Ok(registry)
}

/// Whether `later` knows any bucket of `earlier`, or `None` if that has none. The row of a bucket is never erased, so a
/// registry that knows none was begun anew, and did not come from a refill (rule U4).
#[must_use]
pub fn shares_bucket(later: &Registry, earlier: &Registry) -> Option<bool> {
    let buckets = |registry: &Registry| {
        BTreeMap::from_iter(registry.entries().filter_map(|entry| match entry {
            RegistryEntry::Bucket(bucket) => Some((bucket.name, (bucket.deletions, bucket.created_ms))),
            _ => None,
        }))
    };
    let (later, earlier) = (buckets(later), buckets(earlier));
    let is_known = |(name, (deletions, created_ms)): (&String, &(u32, u64))| {
        (later.get(name)).is_some_and(|known| known.0 > *deletions || known.1 == *created_ms)
    };
    (!earlier.is_empty()).then(|| earlier.iter().any(is_known))
}

impl Inventory {
    /// Judges every record. `cut_off` has the objects with pieces in a missing segment.
    pub fn take(
        rows: &dyn OldRows,
        registry: &Registry,
        cut_off: &BTreeSet<ObjectKey>,
        lost_key: &KeyJudge<'_>,
    ) -> Result<Self, ReadError> {
        // Keeps hashes of the body rows' keys, because one lookup in an old store reads a block of every table.
        let hash = |key: &[u8]| first_u64(&blake3::hash(key));
        let (mut found, mut bodies, past) = (Self::default(), Vec::new(), registry.past_buckets());
        visit(rows, Space::Bodies, &mut |key, _| {
            bodies.push(hash(key));
            Ok(())
        })?;
        bodies.sort_unstable();
        visit(rows, Space::Rows, &mut |key, row| {
            let (Some((place, _)), Ok((_, record))) = (Place::parse(key), decode_row(row)) else {
                return Ok(());
            };
            let bucket = registry.bucket_by_id(place.bucket).map(AsRef::as_ref);
            let is_hidden = bucket.is_some_and(|bucket: &Bucket| is_hidden_bucket(&bucket.name));
            if is_hidden || place.bucket == SYSTEM_BUCKET || past.contains_key(&place.bucket) {
                return Ok(());
            }
            let mut with_body = (record.siblings().iter()).filter(|sibling| sibling.content.body_length().is_some());
            let lacks_body =
                with_body.any(|sibling| bodies.binary_search(&hash(&place.body_key(sibling.dot))).is_err());
            found.without_body.extend(lacks_body.then(|| place.object_key()));
            let Some(visible) = record.visible() else { return Ok(()) };
            let is_listed = found.check_bucket(bucket, &place, &record);
            if let Some(name) = lost_key(&visible.content.headers) {
                found.undecryptable.entry(name).or_default().insert(place.object_key());
            } else if is_listed && !lacks_body && !cut_off.contains(&place.object_key()) {
                found.saved += 1;
            }
            Ok(())
        })?;
        found.name_lost_buckets(rows)?;
        Ok(found)
    }

    /// Notes what the entry of an object's bucket lacks, and returns whether the bucket shows the object all the same.
    fn check_bucket(&mut self, bucket: Option<&Bucket>, place: &Place, record: &Record) -> bool {
        let is_version = !place.version.is_null();
        let has_lock = record.siblings().iter().any(|sibling| sibling.content.has_had_lock());
        let versioning = bucket.map(|bucket| bucket.settings.versioning);
        let is_listed = versioning.is_some_and(|versioning| versioning.has_versions() || !is_version);
        if !is_listed || has_lock && versioning != Some(Versioning::Locked) {
            let lost = self.lost_buckets.entry(place.bucket).or_insert_with(|| LostBucket {
                name: bucket.map(|bucket| bucket.name.clone()),
                has_entry: bucket.is_some(),
                ..LostBucket::default()
            });
            lost.objects += 1;
            lost.has_versions |= is_version;
            lost.has_locks |= has_lock;
            if lost.sample_keys.len() < SAMPLE_KEYS_MAX {
                lost.sample_keys.insert(place.key.clone());
            }
        }
        is_listed
    }

    /// Finds the names of lost buckets in the keys of the other rows that their rounds have written. A bucket's id is a
    /// hash of its name, so a match proves the name. The cluster creates its own buckets again, so those are dropped.
    fn name_lost_buckets(&mut self, rows: &dyn OldRows) -> Result<(), ReadError> {
        if self.lost_buckets.values().all(|lost| lost.has_entry) {
            return Ok(());
        }
        for space in [Space::Registers, Space::Proposals, Space::Receipts] {
            visit(rows, space, &mut |key, _| {
                if let Some((place, _)) = Place::parse(key).filter(|(place, _)| place.bucket == SYSTEM_BUCKET)
                    && let Some(name) = place.key.strip_prefix("b/")
                {
                    for id in (0..DELETIONS_TRIED).map(|deletions| bucket_id(name, deletions)) {
                        self.lost_buckets
                            .entry(id)
                            .and_modify(|lost| lost.name = Some(name.into()));
                    }
                }
                Ok(())
            })?;
        }
        (self.lost_buckets).retain(|_, lost| !lost.name.as_deref().is_some_and(is_hidden_bucket));
        Ok(())
    }
}

/// A function that takes the key and the value of a row.
type RowVisitor<'a> = dyn FnMut(&[u8], &Bytes) -> Result<(), ReadError> + 'a;

fn visit(rows: &dyn OldRows, space: Space, visitor: &mut RowVisitor<'_>) -> Result<(), ReadError> {
    let mut from = Vec::new();
    loop {
        let page = rows.page(space, &from, PAGE_ROWS)?;
        page.iter().try_for_each(|(key, row)| visitor(key, row))?;
        let Some((last, _)) = page.get(PAGE_ROWS - 1) else {
            return Ok(());
        };
        from = after_key(last);
    }
}
