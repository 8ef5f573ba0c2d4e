//! Moves the live bodies out of chosen blob files during a merge, so that fjall drops those files.
//!
//! fjall's own choice rounds down to no file in a small store, and ignores how much room the disk has. But a
//! *compaction filter* may replace a value, which then goes to a new blob file. Ours replaces a body with itself, so
//! a wrong choice can only cost time. The row keeps its sequence number, and does not pass through the journal.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use fjall::compaction::filter::{CompactionFilter, CompactionFilterResult, Context, Factory, ItemAccessor, Verdict};
use lsm_tree::{Table, ValueType};
use xxhash_rust::xxh3::xxh3_64;

thread_local! {
    /// The compaction filter for this thread's next merge. A merge creates its filter on the calling thread, so fjall's
    /// own merges never get it.
    static NEXT: RefCell<Option<Relocation>> = const { RefCell::new(None) };
}

/// The compaction filter of one merge, which moves chosen bodies into a new blob file. The default moves none.
#[derive(Clone, Default)]
pub(super) struct Relocation {
    /// The sorted hashes of the keys whose bodies must move, because a filter cannot see which file a body is in.
    key_hashes: Arc<Vec<u64>>,
    is_stopping: Arc<AtomicBool>,
}

impl Relocation {
    /// A filter that moves no bodies, but aborts its merge when the store closes. The next start removes the unfinished
    /// files.
    pub(super) fn none(is_stopping: Arc<AtomicBool>) -> Self {
        Self {
            is_stopping,
            ..Self::default()
        }
    }

    /// Makes the filter move all bodies out of the blob files `files`. Scans `tables` to find their keys.
    pub(super) fn out_of(self, files: &BTreeSet<u64>, tables: &[Table]) -> lsm_tree::Result<Self> {
        let mut key_hashes = Vec::new();
        for table in tables {
            require_running(&self.is_stopping)?;
            for row in table.scan()? {
                let row = row?;
                let is_pointer = row.key.value_type == ValueType::Indirection;
                if is_pointer && blob_file_of(&row.value).is_some_and(|id| files.contains(&id)) {
                    key_hashes.push(xxh3_64(&row.key.user_key));
                }
            }
        }
        key_hashes.sort_unstable();
        Ok(Self {
            key_hashes: Arc::new(key_hashes),
            ..self
        })
    }

    /// Runs `merge` with this filter. Returns false if lsm-tree has declined the merge, because another merge is using
    /// its tables.
    pub(super) fn apply_in(&self, merge: impl FnOnce() -> lsm_tree::Result<()>) -> lsm_tree::Result<bool> {
        NEXT.set(Some(self.clone()));
        let merged = merge();
        let has_run = NEXT.take().is_none();
        merged.map(|()| has_run)
    }
}

pub(super) fn require_running(is_stopping: &AtomicBool) -> io::Result<()> {
    if is_stopping.load(Ordering::Relaxed) {
        return Err(io::Error::other("the store is closing, which loses nothing"));
    }
    Ok(())
}

/// The id of the blob file in a value pointer. In lsm-tree 3 a pointer begins with two LEB128 numbers: the offset, and
/// that id.
fn blob_file_of(pointer: &[u8]) -> Option<u64> {
    let id = pointer.split_inclusive(|byte| byte & 0x80 == 0).nth(1)?;
    Some(id.iter().rev().fold(0, |id, byte| id << 7 | u64::from(byte & 0x7f)))
}

pub(super) struct RelocationFactory;

impl Factory for RelocationFactory {
    fn name(&self) -> &str {
        "relocation"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        Box::new(NEXT.take().unwrap_or_default())
    }
}

impl CompactionFilter for Relocation {
    fn filter_item(&mut self, row: ItemAccessor<'_>, _: &Context) -> CompactionFilterResult {
        require_running(&self.is_stopping)?;
        if self.key_hashes.is_empty() || self.key_hashes.binary_search(&xxh3_64(row.key())).is_err() {
            return Ok(Verdict::Keep);
        }
        // A damaged body stays where it is, so that reads keep reporting it until it is repaired.
        Ok(row.value().map_or(Verdict::Keep, Verdict::ReplaceValue))
    }
}
