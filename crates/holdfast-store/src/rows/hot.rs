//! A cache of the rows that requests read most. A hit costs one hash lookup. fjall searches its memtables,
//! filters and indexes even when all are cached, which was a sixth of the CPU of a small get.
//! Absent records are cached too, because each get in a bucket with versions looks for a null version.
//!
//! **Invariant**: once a commit has returned, the cache has no older value of a row that it changed. A
//! reader leaves a placeholder before it reads from fjall, and may only fill that placeholder. A commit
//! removes it.
//!
//! **Weak**: like every cache, it hides from a scrub that a body has rotted on the disk since it was read.

use std::time::Duration;

use bytes::Bytes;
use holdfast_core::types::storage::{ReadError, Space};
use parking_lot::{RwLock, RwLockWriteGuard};
use quick_cache::Weighter;
use quick_cache::sync::{Cache, GuardResult};

use super::KeyspaceId;
use crate::nowait::has_missed;

/// The memory overhead of an entry in the row cache, in addition to its key and value.
const ENTRY_BYTES: usize = 160;
/// The size from which fjall stores a body in a blob file. Shorter bodies lie in blocks, with their keys.
const SHORT_BYTES_MAX: usize = 1 << 10;
/// The assumed size of a cached row, which sizes the cache's shards and its history of evicted keys.
const USUAL_ENTRY_BYTES: u64 = 4 << 10;

#[derive(Clone)]
struct ByBytes;

impl Weighter<Vec<u8>, Option<Bytes>> for ByBytes {
    fn weight(&self, key: &Vec<u8>, value: &Option<Bytes>) -> u64 {
        (key.len() + value.as_ref().map_or(0, Bytes::len) + ENTRY_BYTES) as u64
    }
}

pub(super) struct HotRows {
    /// The row cache. It is locked for writing only to be replaced as a whole, which also frees its index.
    cache: RwLock<Cache<Vec<u8>, Option<Bytes>, ByBytes>>,
    bytes_max: u64,
}

/// A row's key in the row cache, or `None` if its keyspace is not cached because its rows are seldom read twice.
pub(super) fn key_of(id: KeyspaceId, key: &[u8]) -> Option<Vec<u8>> {
    let is_cached = matches!(
        id,
        KeyspaceId::Space(Space::Rows | Space::Bodies | Space::Counts | Space::Versions)
    );
    is_cached.then(|| [&[id.number()], key].concat())
}

fn new_cache(bytes_max: u64) -> Cache<Vec<u8>, Option<Bytes>, ByBytes> {
    Cache::with_weighter((bytes_max / USUAL_ENTRY_BYTES) as usize, bytes_max, ByBytes)
}

/// Copies a value for the cache, so that it keeps none of fjall's blocks in memory. Long bodies lie outside blocks, and
/// need no copy.
fn own_copy(key: &[u8], value: &Bytes) -> Bytes {
    if key.first() == Some(&KeyspaceId::Space(Space::Bodies).number()) && value.len() >= SHORT_BYTES_MAX {
        return value.clone();
    }
    Bytes::copy_from_slice(value)
}

impl HotRows {
    pub(super) fn new(bytes_max: u64) -> Self {
        Self {
            cache: RwLock::new(new_cache(bytes_max)),
            bytes_max,
        }
    }

    /// Returns a row from the cache, or reads it with `read` and caches it.
    pub(super) fn get_or_read(
        &self,
        key: &[u8],
        read: impl FnOnce() -> Result<Option<Bytes>, ReadError>,
    ) -> Result<Option<Bytes>, ReadError> {
        let cache = self.cache.read();
        // Does not wait for a concurrent reader of the same row, because that reader may be blocked on the disk.
        match cache.get_value_or_guard(key, Some(Duration::ZERO)) {
            GuardResult::Value(value) => Ok(value),
            GuardResult::Timeout => read(),
            GuardResult::Guard(placeholder) => {
                let value = read()?;
                let is_record = key.first() == Some(&KeyspaceId::Space(Space::Rows).number());
                if (value.is_some() || is_record) && !has_missed() {
                    let _ = placeholder.insert(value.as_ref().map(|value| own_copy(key, value)));
                }
                Ok(value)
            }
        }
    }

    /// Updates the cache after fjall has committed a change. A cached row is replaced by a short new value, and else
    /// evicted.
    pub(super) fn changed(&self, key: Vec<u8>, value: Option<&Bytes>) {
        let cache = self.cache.read();
        if cache.remove(&key).is_some_and(|(_, old)| old.is_some())
            && let Some(value) = value.filter(|value| value.len() < SHORT_BYTES_MAX)
        {
            cache.insert(key, Some(Bytes::copy_from_slice(value)));
        }
    }

    /// Drops all cached rows. Unless a read is running, the cache's index is freed, too.
    pub(super) fn empty(&self) {
        let replace = |mut cache: RwLockWriteGuard<'_, _>| std::mem::replace(&mut *cache, new_cache(self.bytes_max));
        if self.cache.try_write().map(replace).is_none() {
            self.cache.read().clear();
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.cache.read().weight()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(value: &'static str) -> Result<Option<Bytes>, ReadError> {
        Ok(Some(Bytes::from(value)))
    }

    #[test]
    fn a_value_that_was_read_before_a_commit_is_not_cached_after_it() {
        for new in [Some(Bytes::from("new")), None] {
            let rows = HotRows::new(1 << 20);
            let read_during_commit = || {
                rows.changed(b"k".to_vec(), new.as_ref());
                found("old")
            };
            assert_eq!(rows.get_or_read(b"k", read_during_commit), found("old"));
            assert_eq!(rows.get_or_read(b"k", || Ok(new.clone())), Ok(new.clone()));
        }
    }

    #[test]
    fn an_absent_record_is_read_once_until_it_is_written() {
        let (rows, key) = (
            HotRows::new(1 << 20),
            key_of(KeyspaceId::Space(Space::Rows), b"k").unwrap(),
        );
        assert_eq!(rows.get_or_read(&key, || Ok(None)), Ok(None));
        assert_eq!(rows.get_or_read(&key, || Err(ReadError::Io)), Ok(None));
        rows.changed(key.clone(), Some(&Bytes::from("a")));
        assert_eq!(rows.get_or_read(&key, || found("a")), found("a"));
    }

    #[test]
    fn a_row_is_read_once_and_then_follows_commits_until_the_cache_is_emptied() {
        let rows = HotRows::new(1 << 20);
        assert_eq!(rows.get_or_read(b"k", || found("a")), found("a"));
        assert_eq!(rows.get_or_read(b"k", || Err(ReadError::Io)), found("a"));
        rows.changed(b"k".to_vec(), Some(&Bytes::from("b")));
        assert_eq!(rows.get_or_read(b"k", || Err(ReadError::Io)), found("b"));
        rows.empty();
        assert_eq!((rows.bytes(), rows.get_or_read(b"k", || Ok(None))), (0, Ok(None)));
    }
}
