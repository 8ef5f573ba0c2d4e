//! Decides when memtables are flushed, and how long writes wait for that.
//!
//! fjall flushes and merges on one thread. If that is behind, fjall makes writers wait; if it has
//! ended, they wait for ever, because a waiting writer does not check it. So only this module rotates
//! memtables, and never as many as make fjall block anybody. The thread that syncs waits here instead,
//! where it learns if fjall's thread has ended. Writes are not answered meanwhile, and the core refuses
//! more of them when too many wait.

use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use fjall::{AbstractTree, Keyspace};
use tracing::warn;

use super::{KeyspaceId, RowStore};
use crate::completions::StoreFailure;

/// An idle node flushes its memtables only if one of them has at least this size.
const IDLE_FLUSH_BYTES_MIN: u64 = 256 << 10;
/// When an idle node flushes, it includes all memtables from this size on. Their rows are interleaved in memory with
/// those of the large memtables, so a few hundred KB would keep megabytes from being released (measured: 3 of 27 MB
/// after 1,000,000 objects).
const IDLE_FLUSH_TOO_BYTES_MIN: u64 = 4 << 10;
/// Most memtables of a keyspace that normally wait for their flush. Beyond that, the active memtable grows past its
/// size.
pub(super) const SEALED_COUNT: usize = 2;
/// The hard limit on memtables of a keyspace that wait for their flush. With one more, fjall blocks writers.
const SEALED_COUNT_MAX: usize = 3;
/// The factor by which the active memtable may exceed its size while earlier memtables wait for their flush.
const OVERSIZE_MAX: u64 = 4;
/// How often a stalled writer polls for room in the memtables or the merge backlog.
const LOOK_AGAIN: Duration = Duration::from_millis(10);
/// How long a stalled writer waits for a flush before the store fails. No merge takes this long, so fjall's thread must
/// have ended without an error.
const ROOM_WAIT_MAX: Duration = Duration::from_mins(5);
/// With more journal files than this, all keyspaces are flushed so that fjall can remove old ones. Usually there are
/// three or four of 64 MB.
const JOURNALS_MAX: usize = if cfg!(test) { 2 } else { 8 };
/// A key that no row has. Keys that begin with a partition are longer, and all other keys begin with different bytes.
pub(super) const NO_ROW: &[u8] = &[0xff; 3];

impl RowStore {
    fn with_memtable_limits(&self) -> impl Iterator<Item = (&Keyspace, u64)> {
        let all = self.keyspaces.iter().zip(self.memtable_bytes_max);
        all.filter_map(|(keyspace, bytes_max)| Some((keyspace.get()?, bytes_max)))
    }

    /// Stalls the writer until every memtable, and the backlog of a running merge, has room.
    pub(crate) fn wait_for_room(&self) -> Result<(), StoreFailure> {
        self.wait_for_merge()?;
        if !self.rotation_due.load(Ordering::Relaxed) {
            return Ok(());
        }
        let is_crowded = |(keyspace, bytes_max): (&Keyspace, u64)| {
            let tree = &keyspace.tree;
            tree.active_memtable().size() > bytes_max.saturating_mul(OVERSIZE_MAX)
                && tree.sealed_memtable_count() >= SEALED_COUNT_MAX
        };
        let begun = Instant::now();
        while self.with_memtable_limits().any(is_crowded) {
            self.check_health()?;
            if begun.elapsed() > ROOM_WAIT_MAX {
                let cause = format!("nothing was flushed for {} s", ROOM_WAIT_MAX.as_secs());
                return Err(StoreFailure::once("flushing rows", &cause));
            }
            thread::sleep(LOOK_AGAIN);
        }
        self.note_wait(begun);
        Ok(())
    }

    /// Stalls a writer while too many unmerged writes have piled up behind a running merge.
    pub(crate) fn wait_for_merge(&self) -> Result<(), StoreFailure> {
        let mut begun = None;
        while self.merge_backlog.is_full(self.database.write_buffer_size()) {
            begun.get_or_insert_with(Instant::now);
            self.check_health()?;
            thread::sleep(LOOK_AGAIN);
        }
        if let Some(begun) = begun {
            self.note_wait(begun);
        }
        Ok(())
    }

    /// Begins to flush memtables that have reached their size. The store's own threads call this after a commit.
    ///
    /// fjall would do this itself, but it queues a request with every batch until the flush begins. While its worker is
    /// busy, the queue of a thousand requests fills up. Then the worker waits for room in the queue that only it
    /// empties, and nothing is ever flushed again. So fjall's own size limit is set out of reach, and each rotation is
    /// requested once, from here.
    pub(crate) fn rotate_full(&self) {
        if !self.rotation_due.swap(false, Ordering::Relaxed) {
            return;
        }
        for (keyspace, bytes_max) in self.with_memtable_limits() {
            let bytes = keyspace.tree.active_memtable().size();
            if bytes <= bytes_max {
                continue;
            }
            // While flushes are behind, lets the memtable grow rather than block a writer, but only up to
            // `OVERSIZE_MAX` times its size.
            let is_oversize = bytes >= bytes_max.saturating_mul(OVERSIZE_MAX);
            let waiting_max = if is_oversize { SEALED_COUNT_MAX } else { SEALED_COUNT };
            if keyspace.tree.sealed_memtable_count() < waiting_max {
                rotate(keyspace);
            } else {
                self.rotation_due.store(true, Ordering::Relaxed);
            }
        }
        self.release_journals();
    }

    /// Begins to flush memtables, so that an idle node can release their memory. Returns true if
    /// there was enough to flush; then [`Self::release_idle`] releases it.
    pub(crate) fn flush_idle(&self) -> Result<bool, StoreFailure> {
        let mut flushing = false;
        let is_worth_it = |keyspace: &Keyspace| keyspace.tree.active_memtable().size() >= IDLE_FLUSH_BYTES_MIN;
        if !self.existing().any(is_worth_it) {
            return Ok(false);
        }
        for keyspace in self.existing() {
            let is_small = keyspace.tree.active_memtable().size() < IDLE_FLUSH_TOO_BYTES_MIN;
            if !is_small && keyspace.tree.sealed_memtable_count() < SEALED_COUNT_MAX {
                flushing |= rotate(keyspace);
            }
        }
        if flushing && self.keyspace(KeyspaceId::Marks).tree.table_count() == 0 {
            // The first time, creates an extra table in the keyspace `Marks`. A single table would be moved, not
            // compacted, so the idle callback would not run (module `idle`).
            self.release_idle()?;
        }
        Ok(flushing)
    }

    /// Releases flushed memtables. fjall keeps each one until a later one is rotated in *any*
    /// keyspace, so this rotates one with a single row.
    pub(crate) fn release_idle(&self) -> Result<(), StoreFailure> {
        self.commit([(KeyspaceId::Marks, b"idle".to_vec(), Some(Bytes::new()))])?;
        rotate(self.keyspace(KeyspaceId::Marks));
        Ok(())
    }

    /// Lets fjall remove old journals.
    ///
    /// fjall keeps a journal until every keyspace in it has a younger table. A keyspace whose rows
    /// were all deleted and merged away has no table, and keeps that journal and all later ones
    /// until somebody writes to it (fjall-rs/fjall#288). So each such keyspace gets the deletion of
    /// a row that never existed.
    fn release_journals(&self) {
        let count = self.database.journal_count();
        let seen = self.journals_seen.swap(count, Ordering::Relaxed);
        if count <= JOURNALS_MAX || count <= seen {
            return;
        }
        if self
            .commit(KeyspaceId::all().map(|table| (table, NO_ROW.to_vec(), None)))
            .is_err()
        {
            // Ignores the failed commit, because the next write reports the same failure.
            return;
        }
        for keyspace in self.existing() {
            if keyspace.tree.sealed_memtable_count() < SEALED_COUNT_MAX {
                rotate(keyspace);
            }
        }
    }
}

/// Begins to flush a memtable. Returns false if it is empty or fjall failed. Nothing is lost then:
/// the rows are in the journal and in memory, and the next write reports the failure.
fn rotate(keyspace: &Keyspace) -> bool {
    keyspace
        .rotate_memtable()
        .inspect_err(|error| warn!(%error, "a memtable could not be flushed"))
        .unwrap_or(false)
}

#[cfg(test)]
mod tests {
    use holdfast_core::types::storage::Space;

    use super::*;
    use crate::loss::LossMarker;
    use crate::options::Options;

    fn until(what: &str, is_so: impl Fn() -> bool) {
        let begun = Instant::now();
        while !is_so() {
            assert!(begun.elapsed() < Duration::from_secs(60), "{what}");
            thread::sleep(LOOK_AGAIN);
        }
    }

    /// After an outage, all hints were delivered and no node failed again. Their keyspace had no
    /// table any more, and all journals from then on stayed until the disk was full.
    #[test]
    fn journals_go_although_a_keyspace_has_fallen_quiet() {
        let directory = std::env::temp_dir().join(format!("holdfast-journals-{}", std::process::id()));
        let _ = std::fs::remove_dir_all(&directory);
        std::fs::create_dir_all(&directory).expect("a directory");
        let options = Options {
            unsafe_no_sync: true,
            ..Options::default()
        };
        let disk = options.disk();
        let loss = LossMarker::open(&disk, &directory).expect("readable");
        let rows = RowStore::open(&disk, &directory, true, &options, &loss).expect("opens");
        let write = |space, key: String, value: Option<Bytes>| {
            let change = (KeyspaceId::Space(space), key.into_bytes(), value);
            rows.commit([change]).expect("written");
            rows.rotate_full();
        };
        let body = Bytes::from(vec![7; 30 << 10]);
        let fill = |pass: u32| {
            for number in 0..2_500 {
                write(Space::Rows, format!("{pass}/{number}"), Some(body.clone()));
            }
        };
        write(Space::Hints, "a".to_owned(), Some(Bytes::new()));
        write(Space::Uploads, "a".to_owned(), Some(Bytes::new()));
        fill(0);
        until("a journal is sealed", || rows.database.journal_count() > 1);
        let hints = rows.keyspace(KeyspaceId::Space(Space::Hints));
        // They are merged away once there are several tables.
        until("nothing is left of hints", || {
            write(Space::Hints, "a".to_owned(), None);
            rotate(hints);
            until("hints are written out", || hints.tree.sealed_memtable_count() == 0);
            thread::sleep(LOOK_AGAIN);
            hints.tree.table_count() == 0
        });
        rotate(rows.keyspace(KeyspaceId::Space(Space::Uploads)));
        (1..4).for_each(fill);
        until("journals go", || {
            rows.rotate_full();
            rows.database.journal_count() <= JOURNALS_MAX
        });
        drop(rows);
        std::fs::remove_dir_all(&directory).expect("removed");
    }
}
