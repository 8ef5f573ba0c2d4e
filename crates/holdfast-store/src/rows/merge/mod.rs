//! Returns the space of deleted rows: merges all levels of a keyspace, and rewrites the blob files with dead bodies.
//!
//! fjall's `major_compact` takes a lock for which its only worker would wait, and all flushes with it. So we merge one
//! level into the next, concurrently with that worker.
//!
//! **Invariants**: a merge joins only adjacent levels, because one that skipped a level could put a tombstone below
//! the row that it hides. No flush or merge begins unless its output fits on the disk, except for that of
//! [`repair_overlaps`]. No merge begins from an empty level other than level 0: fjall skips empty levels, so it could
//! be writing into a gap between the tables that we replace, and its output would overlap ours.
//!
//! **Weak**: the last merge rewrites all live keys and all bodies below 1 KiB at once, and needs room for them. The
//! journal that is being written, up to 64 MB and a memtable, cannot be removed. Writers that outrun a long merge
//! wait for its end (module `merge_backlog`).

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use fjall::{AbstractTree, Keyspace};
use lsm_tree::Table;
use lsm_tree::compaction::PullDown;

use super::dead_bytes::{BlobFileUsage, KeyspaceUsage, choose_files, flushed_bytes, live_table_bytes, renewed_bytes};
use super::flush::{NO_ROW, SEALED_COUNT};
use super::relocation::{Relocation, require_running};
use super::{KeyspaceId, RowStore};
use crate::completions::StoreFailure;

/// The last of the seven levels of fjall's trees, and the only one in which tombstones are dropped.
const LAST_LEVEL: u8 = 6;
/// The number of runs in level 0 at which we merge it ourselves during a long merge. fjall slows writers down from 20
/// runs on, and cannot merge them into a level that we are merging.
const LEVEL_0_RUNS_MAX: usize = 8;
/// How often a merge polls for the end of a flush, because fjall does not notify us.
const FLUSH_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The sleep before we check again whether a merge or a scan has ended.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// Disk space that a merge leaves free for the journal and for the manifests.
const MARGIN_BYTES: u64 = 512 << 10;

#[derive(Debug, thiserror::Error)]
pub(crate) enum MergeError {
    #[error("it needs {needed_bytes} free bytes")]
    NoRoom { needed_bytes: u64 },
    #[error("{0}")]
    Store(StoreFailure),
    #[error(transparent)]
    Database(#[from] fjall::Error),
    #[error(transparent)]
    Tree(#[from] lsm_tree::Error),
    #[error(transparent)]
    Stopped(#[from] std::io::Error),
}

pub(crate) struct FullMerge<'a> {
    pub(crate) rows: &'a RowStore,
    pub(crate) free_bytes: &'a dyn Fn() -> u64,
    /// Most bytes of bodies that one merge moves, unless a single blob file has more.
    pub(crate) batch_bytes: u64,
    /// The share of dead bytes from which a blob file is rewritten.
    pub(crate) dead_share_min: f32,
    pub(crate) is_stopping: Arc<AtomicBool>,
}

impl RowStore {
    /// The existing keyspaces in which rows get deleted, so that merging them can reclaim space.
    pub(crate) fn merged_keyspaces(&self) -> impl Iterator<Item = KeyspaceId> {
        KeyspaceId::all().filter(|id| *id != KeyspaceId::Marks && self.exists(*id))
    }

    pub(crate) fn usage(&self, id: KeyspaceId) -> KeyspaceUsage {
        KeyspaceUsage::of(self.keyspace(id))
    }

    /// The size of all memtables.
    pub(crate) fn unflushed_bytes(&self) -> u64 {
        self.database.write_buffer_size()
    }

    pub(crate) fn has_old_journals(&self) -> bool {
        self.database.journal_count() > 1
    }

    /// A lower bound on the sequence number at which any running scan reads.
    fn oldest_snapshot(&self) -> u64 {
        self.database.supervisor.snapshot_tracker.get_seqno_safe_to_gc()
    }
}

impl FullMerge<'_> {
    pub(crate) fn merge_keyspace(&self, id: KeyspaceId) -> Result<(), MergeError> {
        self.flush(&[id])?;
        self.release_files()?;
        let keyspace = self.rows.keyspace(id);
        let merged = (self.merge_levels(keyspace, 0..LAST_LEVEL)).and_then(|()| self.rewrite_blob_files(keyspace));
        // Flushes again after the merge: without a table as new as the dropped tombstones, a start would replay the
        // deleted rows from the journal.
        merged.and(self.flush(&[id]))
    }

    /// Flushes all memtables, after which fjall removes the journals before the current one.
    pub(crate) fn flush_all(&self) -> Result<(), MergeError> {
        let all = Vec::from_iter(self.rows.merged_keyspaces());
        self.flush(&all)?;
        // Flushes again if old journals remain: the first flush may have begun a new journal, or a merge may have
        // dropped one of its tables too early.
        if self.rows.has_old_journals() {
            self.flush(&all)?;
        }
        self.release_files()
    }

    fn rewrite_blob_files(&self, keyspace: &Keyspace) -> Result<(), MergeError> {
        // Tries each blob file only once, because a file with a damaged body survives its rewrite, and would be chosen
        // for ever.
        let mut tried = BTreeSet::new();
        loop {
            // Merges the upper levels in each iteration, because lsm-tree drops an empty blob file only in the next
            // merge. This also carries down the tables that `merge_beside_flushes` has left in level 1.
            self.merge_levels(keyspace, 0..LAST_LEVEL - 1)?;
            let tables = tables_of(keyspace, LAST_LEVEL - 1..LAST_LEVEL + 1);
            let mut files = BlobFileUsage::list(keyspace, &tables)?;
            let merge_bytes = table_bytes(&tables) + renewed_bytes(keyspace, &files);
            files.retain(|file| !tried.contains(&file.id));
            let room_bytes = self.room_bytes().saturating_sub(merge_bytes);
            let chosen = choose_files(files, self.dead_share_min, self.batch_bytes, room_bytes);
            if chosen.is_empty() {
                return Ok(());
            }
            self.merge_level(
                keyspace,
                LAST_LEVEL - 1,
                &self.no_relocation().out_of(&chosen, &tables)?,
            )?;
            // Drops our handles to the merged tables, because their files stay on the disk while a handle exists.
            drop(tables);
            self.rows.note_read();
            self.release_files()?;
            tried.extend(chosen);
        }
    }

    /// Merges each level into the next. Empty ones are skipped, except for level 0 and the merge that drops tombstones.
    fn merge_levels(&self, keyspace: &Keyspace, levels: Range<u8>) -> Result<(), MergeError> {
        for level in levels {
            if level == 0 || level + 1 == LAST_LEVEL || !tables_of(keyspace, level..level + 1).is_empty() {
                self.merge_level(keyspace, level, &self.no_relocation())?;
                self.release_files()?;
            }
        }
        Ok(())
    }

    fn merge_level(&self, keyspace: &Keyspace, level: u8, relocation: &Relocation) -> Result<(), MergeError> {
        loop {
            self.require_room(self.merged_bytes(keyspace, level)?)?;
            let has_tables = || level == 0 || !tables_of(keyspace, level..level + 1).is_empty();
            let Some(limit) = self.rows.merge_backlog.limit(keyspace, level).filter(|_| has_tables()) else {
                self.fill_level(keyspace, level)?;
                continue;
            };
            let has_run = self.merge_beside_flushes(keyspace, level, relocation);
            drop(limit);
            repair_overlaps(keyspace)?;
            if has_run? {
                return Ok(());
            }
            self.sleep(RETRY_INTERVAL)?;
        }
    }

    /// Fills `level` by flushing a new table, and merging all higher levels down into it. fjall may move them further,
    /// so the caller checks again.
    fn fill_level(&self, keyspace: &Keyspace, level: u8) -> Result<(), MergeError> {
        let id = (self.rows.merged_keyspaces()).find(|id| self.rows.keyspace(*id).path() == keyspace.path());
        self.flush(id.as_slice())?;
        self.merge_levels(keyspace, 0..level)
    }

    /// The room that a merge of this level into the next needs.
    fn merged_bytes(&self, keyspace: &Keyspace, level: u8) -> Result<u64, MergeError> {
        let tables = tables_of(keyspace, level..level + 2);
        let blob_bytes = renewed_bytes(keyspace, &BlobFileUsage::list(keyspace, &tables)?);
        let (mut bytes, room_bytes) = (table_bytes(&tables), self.room_bytes());
        if bytes + blob_bytes > room_bytes {
            // Estimates more exactly if the tables' full size does not fit: a merge writes only live rows and, above
            // the last level, tombstones.
            self.rows.note_read();
            let of_tombstones =
                |table: &Table| table.metadata.file_size * table.tombstone_count() / table.metadata.item_count.max(1);
            let kept = tables.iter().filter(|_| level + 1 < LAST_LEVEL);
            bytes = bytes.min(live_table_bytes(keyspace, room_bytes)? + kept.map(of_tombstones).sum::<u64>());
        }
        Ok(bytes + blob_bytes)
    }

    /// Merges a level into the next, while a second thread moves newly flushed tables into level 1. Returns false if
    /// lsm-tree has declined the merge.
    fn merge_beside_flushes(&self, keyspace: &Keyspace, level: u8, relocation: &Relocation) -> lsm_tree::Result<bool> {
        let rows = self.rows;
        let merge = |level| {
            keyspace
                .tree
                .compact(Arc::new(PullDown(level, level + 1)), rows.oldest_snapshot())
        };
        let (running, ended) = mpsc::channel::<()>();
        let drain_level_0 = move || {
            while ended.recv_timeout(RETRY_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                if keyspace.tree.l0_run_count() >= LEVEL_0_RUNS_MAX {
                    merge(0)?;
                }
            }
            lsm_tree::Result::Ok(())
        };
        thread::scope(|scope| {
            let drainer = thread::Builder::new().name("store-drain".into());
            let drainer = drainer.spawn_scoped(scope, drain_level_0)?;
            let has_run = relocation.apply_in(|| merge(level));
            drop(running);
            drainer.join().unwrap_or(Err(lsm_tree::Error::Unrecoverable))?;
            has_run
        })
    }

    /// Flushes these keyspaces, so that each has a table that is newer than all its rows in the journals.
    fn flush(&self, ids: &[KeyspaceId]) -> Result<(), MergeError> {
        // First waits for older scans to end, because a flush leaves out deleted rows only if fjall knows that no scan
        // needs them.
        self.release_files()?;
        let needed_bytes = ids.iter().map(|id| flushed_bytes(self.rows.keyspace(*id))).sum();
        self.require_room(needed_bytes)?;
        let sequence = self.rows.database.seqno();
        let marks = ids.iter().map(|id| (*id, NO_ROW, None));
        self.rows.commit(marks).map_err(MergeError::Store)?;
        for keyspace in ids.iter().map(|id| self.rows.keyspace(*id)) {
            while keyspace.tree.sealed_memtable_count() >= SEALED_COUNT {
                self.sleep(FLUSH_POLL_INTERVAL)?;
            }
            keyspace.rotate_memtable()?;
        }
        ids.iter().try_for_each(|id| self.await_flush(*id, sequence))
    }

    fn await_flush(&self, id: KeyspaceId, sequence: u64) -> Result<(), MergeError> {
        let tree = &self.rows.keyspace(id).tree;
        while tree.sealed_memtable_count() > 0 && tree.get_highest_persisted_seqno() < Some(sequence) {
            self.sleep(FLUSH_POLL_INTERVAL)?;
        }
        Ok(())
    }

    /// Has fjall delete the files that merges have replaced. It does so when a memtable is rotated after all older
    /// scans have ended.
    fn release_files(&self) -> Result<(), MergeError> {
        let sequence = self.rows.database.seqno();
        loop {
            self.require_room(1)?;
            self.rows.release_idle().map_err(MergeError::Store)?;
            self.await_flush(KeyspaceId::Marks, u64::MAX)?;
            if self.rows.oldest_snapshot() >= sequence {
                return Ok(());
            }
            self.sleep(RETRY_INTERVAL)?;
        }
    }

    /// The free bytes that a merge may use. An eighth of the free space is left for what other threads write meanwhile.
    fn room_bytes(&self) -> u64 {
        ((self.free_bytes)() / 8 * 7).saturating_sub(MARGIN_BYTES)
    }

    fn require_room(&self, needed_bytes: u64) -> Result<(), MergeError> {
        require_running(&self.is_stopping)?;
        if needed_bytes > self.room_bytes() {
            let needed_bytes = (needed_bytes + MARGIN_BYTES).div_ceil(7) * 8;
            return Err(MergeError::NoRoom { needed_bytes });
        }
        Ok(())
    }

    fn no_relocation(&self) -> Relocation {
        Relocation::none(Arc::clone(&self.is_stopping))
    }

    /// Sleeps between two polls. Fails if the store closes or fjall's worker has failed, so that no wait lasts for
    /// ever.
    fn sleep(&self, time: Duration) -> Result<(), MergeError> {
        require_running(&self.is_stopping)?;
        self.rows.check_health().map_err(MergeError::Store)?;
        thread::sleep(time);
        Ok(())
    }
}

/// Merges the whole keyspace if tables overlap within a level from 1 on. fjall's merges see only the first run of such
/// a level, and would drop a tombstone whose row is in the second. fjall's merges and flushes wait meanwhile. This is a
/// safety net, since the module's invariants depend on how fjall chooses its merges.
pub(super) fn repair_overlaps(keyspace: &Keyspace) -> fjall::Result<()> {
    if !has_overlaps(keyspace) {
        return Ok(());
    }
    keyspace.major_compact()
}

fn has_overlaps(keyspace: &Keyspace) -> bool {
    let version = keyspace.tree.current_version();
    version.iter_levels().skip(1).any(|level| level.run_count() > 1)
}

fn tables_of(keyspace: &Keyspace, levels: Range<u8>) -> Vec<Table> {
    let version = keyspace.tree.current_version();
    let levels = levels.filter_map(|level| version.level(level.into()));
    let runs = levels.flat_map(|level| level.iter());
    runs.flat_map(|run| run.iter().cloned()).collect()
}

fn table_bytes(tables: &[Table]) -> u64 {
    tables.iter().map(|table| table.metadata.file_size).sum()
}
