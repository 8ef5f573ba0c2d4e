//! The row store: every keyspace in one fjall database, each row with a checksum of its own.
//!
//! We use fjall's batches (atomic over all keyspaces, with one journal), snapshots and range reads.
//! We avoid what has failed for others: `clear`, which has corrupted keyspaces with key-value
//! separation; values above 32 KiB, which chunks hold; and fjall's own `persist`, which blocks
//! writers (see the module `sync`).
//!
//! If fjall's flushes or compactions are behind, writes stall: they are reported as durable later. Each
//! stall is counted and logged. Reads and gossip go on.
//!
//! **Weak**: stalls can be made rare and ended (module `flush`), but not avoided. When fjall
//! flushes a memtable, it syncs the journal under the mutex that writers need, which is one short
//! wait for each memtable.

mod cache;
mod dead_bytes;
mod flush;
mod hot;
mod idle;
mod keyspace_id;
mod keyspaces;
mod merge;
mod merge_backlog;
mod relocation;

use std::collections::{HashMap, HashSet};
use std::fs::File;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use fjall::{AbstractTree, Database, Keyspace, PersistMode, Readable, Slice};
use holdfast_core::types::storage::{ReadError, Space, Visit};
use parking_lot::{Mutex, MutexGuard};
use tracing::{error, warn};

use crate::completions::StoreFailure;
use crate::disk::Disk;
use crate::fjall_files;
use crate::journal;
use crate::loss::LossMarker;
use crate::nowait::{has_missed, is_cached_only};
use crate::open_error::OpenError;
use crate::options::Options;
use crate::row;
use crate::watchdog::{Watchdog, WatchedCall, is_disk_fault};
pub(crate) use dead_bytes::KeyspaceUsage;
use hot::HotRows;
pub(crate) use keyspace_id::KeyspaceId;
pub(crate) use merge::{FullMerge, MergeError};

/// A write that takes longer counts as stalled. Much longer than a sync, and much shorter than fjall's shortest pause.
const STALL: Duration = Duration::from_millis(50);
/// Most rows that a scan steps over instead of seeking. Opening an iterator costs as much as some dozen steps.
const STEPS_BEFORE_SEEK: usize = 8;
/// An I/O error that recurs in a keyspace after this long counts as a bad sector, which no write heals.
const TRANSIENT_FAULT_MAX: Duration = Duration::from_secs(10);
/// The most damaged bodies that are remembered by key. A further one counts like a damaged table.
const DAMAGED_BODIES_MAX: usize = 4_096;
const FAILURE_LOG_EVERY: Duration = Duration::from_secs(10);

/// A row to set, or with `None` to remove.
pub(crate) type Change = (KeyspaceId, Vec<u8>, Option<Bytes>);

/// The state of a keyspace that the journal's sync mark records.
pub(crate) struct KeyspaceState {
    /// fjall's number for the keyspace.
    pub id: u64,
    pub version: u64,
    /// The id of the active memtable, or `None` if it is empty. Its rows are in none of the keyspace's tables yet.
    pub memtable: Option<u64>,
}

/// Totals of what the store has written to the journal since it was opened.
#[derive(Clone, Copy, Default)]
pub(crate) struct Written {
    pub bytes: u64,
    /// A sequence number that lies above all batches before the last written one, and not above that one.
    pub last_seqno: Option<u64>,
}

pub(crate) struct RowStore {
    database: Database,
    keyspaces: keyspaces::Keyspaces,
    /// False while a keyspace is known to be empty. This saves each request's lookup of a hint on nodes without hints.
    may_have_rows: [AtomicBool; KeyspaceId::COUNT],
    hot: HotRows,
    memtable_bytes_max: [u64; KeyspaceId::COUNT],
    /// Whether a memtable has reached its size limit, and should be flushed.
    rotation_due: AtomicBool,
    merge_backlog: merge_backlog::MergeBacklog,
    /// The number of journal files at the last check, so that excess journals trigger a flush only when they increase.
    journals_seen: AtomicUsize,
    /// Whether the cache may hold blocks, because something was read since it was emptied.
    cached: AtomicBool,
    stalls: AtomicU64,
    /// The totals written to the journal. The lock is held while a batch is written.
    written: Mutex<Written>,
    has_peers: bool,
    has_damaged_table: AtomicBool,
    /// Without peers, the bodies that are unreadable and have not been written or removed since, and whether there is
    /// any. A salvage of old disks writes them again, which hides their damaged blocks.
    damaged_bodies: Mutex<HashSet<Vec<u8>>>,
    has_damaged_bodies: AtomicBool,
    /// When a failed read was last logged.
    failure_logged: Mutex<Option<Instant>>,
    /// The time of each keyspace's first I/O error in a read, by the keyspace's number.
    first_faults: Mutex<HashMap<u8, Instant>>,
    watchdog: Watchdog,
    /// The data directory's lock. Dropped last, because fjall deletes files as it closes, and no start may overlap
    /// that.
    directory_lock: Option<Arc<File>>,
}

impl RowStore {
    /// Opens the database in `directory`. A missing database is created if `is_new`, and counts as damage if not.
    pub(crate) fn open(
        disk: &Disk,
        directory: &Path,
        is_new: bool,
        options: &Options,
        loss: &LossMarker,
    ) -> Result<Self, OpenError> {
        let has_database = directory
            .join("version")
            .try_exists()
            .map_err(|error| OpenError::from_io(directory, error))?;
        if !has_database && !is_new {
            return Err(OpenError::damaged(directory, "the row store's version file is missing"));
        }
        let open = || {
            if has_database {
                fjall_files::check(disk, directory, is_new, loss)?;
            }
            keyspaces::open(directory, options).map_err(|error| OpenError::from_fjall(directory, error))
        };
        // Treats a panic as damage, because fjall asserts on parts of a table that have no checksum.
        let (database, keyspaces) = catch_unwind(AssertUnwindSafe(open))
            .unwrap_or_else(|_| Err(OpenError::damaged(directory, "the row store panicked over its files")))?;
        Ok(Self {
            database,
            // An estimate of zero proves that the keyspace is empty, because the estimate also counts removed rows.
            may_have_rows: keyspaces.each_ref().map(|keyspace| {
                keyspace
                    .get()
                    .is_some_and(|keyspace| keyspace.approximate_len() > 0)
                    .into()
            }),
            keyspaces,
            hot: HotRows::new(options.cache_bytes / 2),
            memtable_bytes_max: KeyspaceId::all_sized(options, directory),
            rotation_due: AtomicBool::new(false),
            merge_backlog: merge_backlog::MergeBacklog::default(),
            journals_seen: AtomicUsize::new(0),
            cached: AtomicBool::new(true),
            stalls: AtomicU64::new(0),
            written: Mutex::default(),
            has_peers: options.has_peers,
            has_damaged_table: AtomicBool::new(false),
            damaged_bodies: Mutex::default(),
            has_damaged_bodies: AtomicBool::new(false),
            failure_logged: Mutex::default(),
            first_faults: Mutex::default(),
            watchdog: disk.watchdog.clone(),
            directory_lock: None,
        })
    }

    /// Holds the lock of the data directory until the database is closed, by whichever thread uses it last.
    pub(crate) fn holding(mut self, directory_lock: Arc<File>) -> Self {
        self.directory_lock = Some(directory_lock);
        self
    }

    /// Whether no keyspace has a row, apart from the one in `Marks`.
    pub(crate) fn is_empty(&self) -> fjall::Result<bool> {
        for id in KeyspaceId::all().filter(|id| *id != KeyspaceId::Marks && self.exists(*id)) {
            if !self.keyspace(id).is_empty()? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(crate) fn get(&self, id: KeyspaceId, key: &[u8]) -> Result<Option<Bytes>, ReadError> {
        if !self.may_have_rows[id.index()].load(Ordering::Acquire) {
            return Ok(None);
        }
        self.note_read();
        match hot::key_of(id, key) {
            Some(hot_key) => self.hot.get_or_read(&hot_key, || self.read(id, key)),
            None => self.read(id, key),
        }
    }

    fn read(&self, id: KeyspaceId, key: &[u8]) -> Result<Option<Bytes>, ReadError> {
        let stored = self.watch_read(|| self.keyspace(id).get(key));
        let stored = stored.map_err(|error| self.read_failed(id, Some(key), &error))?;
        self.forget_damaged_body(id, key);
        match stored {
            None => Ok(None),
            Some(stored) => match row::decode(id.number(), key, &Bytes::from(stored)) {
                Some(value) => Ok(Some(value)),
                None => Err(corrupt(id, key)),
            },
        }
    }

    /// Runs a read under the watchdog. Cache-only reads skip it, because they are the most frequent and never wait.
    fn watch_read<T>(&self, read: impl FnOnce() -> T) -> T {
        let _call: Option<WatchedCall<'_>> = if is_cached_only() {
            None
        } else {
            self.watchdog.begin("reading rows")
        };
        read()
    }

    /// Classifies and remembers a failed read. `key` is that of the row, or `None` for a scan.
    fn read_failed(&self, id: KeyspaceId, key: Option<&[u8]>, error: &fjall::Error) -> ReadError {
        if has_missed() {
            return ReadError::Overloaded;
        }
        self.log_failed_read(id, error);
        let sorted = read_error(error);
        if let fjall::Error::Io(error) | fjall::Error::Storage(fjall::LsmError::Io(error)) = error
            && sorted == ReadError::Io
            && is_disk_fault(error)
        {
            // Counts all failed reads of a keyspace as one, because one bad sector fails the reads of many keys.
            self.watchdog.count_failed_read(id, error);
            let first = *self.first_faults.lock().entry(id.number()).or_insert_with(Instant::now);
            (self.has_damaged_table).fetch_or(first.elapsed() >= TRANSIENT_FAULT_MAX, Ordering::Relaxed);
        }
        // With peers, a damaged body is no lasting damage: bodies are read only by key, so a repair hides the bad one.
        let is_repairable = self.has_peers && matches!(id, KeyspaceId::Space(Space::Bodies | Space::HintBodies));
        if sorted == ReadError::Corrupt && !is_repairable {
            let mut bodies = self.damaged_bodies.lock();
            match key.filter(|_| id == KeyspaceId::Space(Space::Bodies) && bodies.len() < DAMAGED_BODIES_MAX) {
                Some(key) => _ = bodies.insert(key.to_vec()),
                None => self.has_damaged_table.store(true, Ordering::Relaxed),
            }
            self.has_damaged_bodies.store(!bodies.is_empty(), Ordering::Relaxed);
        }
        sorted
    }

    fn forget_damaged_body(&self, id: KeyspaceId, key: &[u8]) {
        if self.has_damaged_bodies.load(Ordering::Relaxed) && id == KeyspaceId::Space(Space::Bodies) {
            let mut bodies = self.damaged_bodies.lock();
            bodies.remove(key);
            self.has_damaged_bodies.store(!bodies.is_empty(), Ordering::Relaxed);
        }
    }

    /// Logs a failed read at most once in `FAILURE_LOG_EVERY`, because one damaged block can fail hundreds a second.
    fn log_failed_read(&self, id: KeyspaceId, error: &fjall::Error) {
        let mut logged = self.failure_logged.lock();
        if logged.is_none_or(|at| at.elapsed() >= FAILURE_LOG_EVERY) {
            *logged = Some(Instant::now());
            error!(keyspace = id.name(), %error, "a row cannot be read");
        }
    }

    /// Whether a read has met a damaged or unreadable block, which no write has hidden.
    pub(crate) fn has_damaged_table(&self) -> bool {
        self.has_damaged_table.load(Ordering::Relaxed) || self.has_damaged_bodies.load(Ordering::Relaxed)
    }

    /// Visits the rows with `from <= key < to` in order, as they were when the scan began.
    pub(crate) fn scan(
        &self,
        id: KeyspaceId,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
    ) -> Result<(), ReadError> {
        let scanned = self.scan_snapshot(id, from, to, visit);
        if scanned == Err(ReadError::Corrupt) && self.hot.bytes() > 0 {
            // Empties the row cache, so that the repair that follows meets the damage and not a cached copy of the row.
            self.hot.empty();
        }
        scanned
    }

    fn scan_snapshot(
        &self,
        id: KeyspaceId,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
    ) -> Result<(), ReadError> {
        if from >= to || !self.exists(id) {
            return Ok(());
        }
        self.note_read();
        let keyspace = self.keyspace(id);
        let snapshot = self.database.snapshot();
        let mut rows = snapshot.range(keyspace, from..to);
        // The key to which the visitor has asked to seek, if any. Rows before it are skipped.
        let mut target: Option<Vec<u8>> = None;
        let mut steps = 0;
        // The watchdog does not time a scan's steps. One step may skip millions of deleted rows, which takes minutes on
        // a healthy but busy hard disk.
        while let Some(row) = rows.next() {
            let (key, stored) = row.into_inner().map_err(|error| self.read_failed(id, None, &error))?;
            if let Some(wanted) = &target
                && *key < **wanted
            {
                steps += 1;
                if steps > STEPS_BEFORE_SEEK {
                    rows = snapshot.range(keyspace, wanted.as_slice()..to);
                    target = None;
                }
                continue;
            }
            target = None;
            let value = row::check(id.number(), &key, &stored).ok_or_else(|| corrupt(id, &key))?;
            match visit(&key, value) {
                Visit::Next => {}
                Visit::Stop => break,
                Visit::SeekTo(wanted) => {
                    assert!(wanted.as_slice() > &*key, "a scan only moves forward");
                    if wanted.as_slice() >= to {
                        break;
                    }
                    steps = 0;
                    target = Some(wanted);
                }
            }
        }
        Ok(())
    }

    /// The keys with `from <= key < to`, also of rows whose value is damaged.
    pub(crate) fn keys(&self, id: KeyspaceId, from: &[u8], to: &[u8]) -> Result<Vec<Slice>, ReadError> {
        self.note_read();
        let rows = self.database.snapshot().range(self.keyspace(id), from..to);
        rows.map(|row| row.key().map_err(|error| self.read_failed(id, None, &error)))
            .collect()
    }

    /// The key of the first row in a range, if its value is damaged. Values may be in files of
    /// their own. A damaged block also hides its keys, so there is no answer then.
    pub(crate) fn damaged_row(&self, id: KeyspaceId, from: &[u8], to: &[u8]) -> Option<Vec<u8>> {
        if from >= to || !self.exists(id) {
            return None;
        }
        self.note_read();
        let first = self.database.snapshot().range(self.keyspace(id), from..to).next()?;
        let key = first.key().ok()?;
        (self.read(id, &key) == Err(ReadError::Corrupt)).then(|| key.to_vec())
    }

    /// Applies a batch of changes atomically and writes it to the journal, without a sync. If a key changes twice, the
    /// last change counts.
    pub(crate) fn commit<K: AsRef<[u8]> + Into<Slice>>(
        &self,
        changes: impl IntoIterator<Item = (KeyspaceId, K, Option<Bytes>)>,
    ) -> Result<(), StoreFailure> {
        let mut changes: Vec<_> = changes.into_iter().collect();
        keep_last_of_each_key(&mut changes);
        let mut batch = self.database.batch();
        let mut payload_bytes = 0;
        let mut touched = [false; KeyspaceId::COUNT];
        let mut hot_changes = Vec::with_capacity(changes.len());
        for (id, key, value) in changes {
            if !self.exists(id) {
                if value.is_none() {
                    continue;
                }
                self.create(id)?;
            }
            let keyspace = self.keyspace(id);
            touched[id.index()] = true;
            let may_have_rows = &self.may_have_rows[id.index()];
            if value.is_some() && !may_have_rows.load(Ordering::Acquire) {
                may_have_rows.store(true, Ordering::Release);
            }
            self.forget_damaged_body(id, key.as_ref());
            let hot_key = hot::key_of(id, key.as_ref());
            payload_bytes += key.as_ref().len() + value.as_ref().map_or(0, |value| row::HEADER_BYTES + value.len());
            match &value {
                Some(value) => {
                    let stored = row::encode(id.number(), key.as_ref(), value);
                    batch.insert(keyspace, key, stored);
                }
                None => batch.remove(keyspace, key),
            }
            hot_changes.extend(hot_key.map(|key| (key, value)));
        }
        let begun = Instant::now();
        let result = self.watchdog.watch("writing the journal", || {
            let mut written = self.written.lock();
            let after = Written {
                bytes: written.bytes + journal::batch::length_of(batch.len(), payload_bytes),
                last_seqno: (!batch.is_empty())
                    .then(|| self.database.seqno())
                    .or(written.last_seqno),
            };
            batch.commit().inspect(|()| *written = after)
        });
        for (key, value) in hot_changes {
            self.hot.changed(key, value.as_ref().filter(|_| result.is_ok()));
        }
        self.note_wait(begun);
        for id in KeyspaceId::all().filter(|id| touched[id.index()]) {
            if self.keyspace(id).tree.active_memtable().size() > self.memtable_bytes_max[id.index()] {
                self.rotation_due.store(true, Ordering::Relaxed);
            }
        }
        result.map_err(|error| fatal("writing the journal", &error))
    }

    /// Locks the totals of what this run has written to the journal. No batch is written while the guard lives.
    pub(crate) fn written(&self) -> MutexGuard<'_, Written> {
        self.written.lock()
    }

    pub(crate) fn keyspace_states(&self) -> Vec<KeyspaceState> {
        let state = |keyspace: &Keyspace| {
            // Reads the keyspace's version before its memtable, so that the version cannot include that memtable's
            // flush.
            let version = keyspace.tree.current_version().id();
            let memtable = keyspace.tree.active_memtable();
            KeyspaceState {
                id: keyspace.id(),
                version,
                memtable: (!memtable.is_empty()).then(|| memtable.id()),
            }
        };
        self.existing().map(state).collect()
    }

    /// Counts and logs a stall, if writes have waited long since `begun`.
    fn note_wait(&self, begun: Instant) {
        let took = begun.elapsed();
        if took > STALL {
            self.stalls.fetch_add(1, Ordering::Relaxed);
            warn!(
                took_ms = took.as_millis(),
                "a write had to wait, because flushes or compactions are behind"
            );
        }
    }

    /// Fails if fjall has stopped working. fjall reports a failure of its threads only when it is called.
    pub(crate) fn check_health(&self) -> Result<(), StoreFailure> {
        let _call = self.watchdog.begin("writing the journal");
        let asked = self.database.persist(PersistMode::Buffer);
        asked.map_err(|error| fatal("writing the journal", &error))
    }

    /// Bytes that one merge may write before it frees any: see [`keyspaces::RENEWED_AT_ONCE`].
    pub(crate) fn merge_bytes_max(&self) -> u64 {
        let bodies =
            [Space::Bodies, Space::HintBodies].map(|space| self.keyspace(KeyspaceId::Space(space)).disk_space());
        (bodies.iter().sum::<u64>() as f64 * f64::from(keyspaces::RENEWED_AT_ONCE)) as u64
    }

    /// The size of all rows, on disk and in the memtables.
    pub(crate) fn stored_bytes(&self) -> u64 {
        let bytes = |keyspace: &Keyspace| keyspace.disk_space() + keyspace.tree.active_memtable().size();
        self.existing().map(bytes).sum()
    }

    /// Empties the caches, unless nothing was read since the last time. Emptying takes milliseconds or more, and a node
    /// becomes idle after every anti-entropy comparison, most of which read nothing.
    pub(crate) fn empty_cache(&self) {
        if !self.cached.swap(false, Ordering::Relaxed) {
            return;
        }
        self.hot.empty();
        cache::empty(self.block_cache());
    }

    /// The used bytes and the capacity of the row cache and the block cache together.
    pub(crate) fn cache_bytes(&self) -> (u64, u64) {
        let blocks = self.block_cache();
        (blocks.size() + self.hot.bytes(), 2 * blocks.capacity())
    }

    /// The block cache, which all keyspaces share.
    fn block_cache(&self) -> &lsm_tree::Cache {
        &self.keyspace(KeyspaceId::Marks).tree.tree_config().cache
    }

    /// Records that the cache may hold blocks now. Only reads fill it; flushes and compactions do not use it.
    fn note_read(&self) {
        if !self.cached.load(Ordering::Relaxed) {
            self.cached.store(true, Ordering::Relaxed);
        }
    }

    pub(crate) fn stall_count(&self) -> u64 {
        self.stalls.load(Ordering::Relaxed)
    }

    fn exists(&self, id: KeyspaceId) -> bool {
        self.keyspaces[id.index()].get().is_some()
    }

    fn create(&self, id: KeyspaceId) -> Result<(), StoreFailure> {
        let _call = self.watchdog.begin("creating a keyspace");
        let created = keyspaces::open_or_create(&self.database, id);
        let keyspace = created.map_err(|error| fatal("creating a keyspace", &error))?;
        self.keyspaces[id.index()].get_or_init(|| keyspace);
        Ok(())
    }

    fn existing(&self) -> impl Iterator<Item = &Keyspace> {
        self.keyspaces.iter().filter_map(OnceLock::get)
    }

    fn keyspace(&self, id: KeyspaceId) -> &Keyspace {
        let keyspace = self.keyspaces[id.index()].get();
        keyspace.expect("callers check a keyspace that is created with its first row")
    }
}

/// Keeps only the last change of each key in a batch. fjall gives all changes of a batch one sequence number, so two
/// changes of one key would have no defined order.
fn keep_last_of_each_key<K: AsRef<[u8]>>(changes: &mut Vec<(KeyspaceId, K, Option<Bytes>)>) {
    if changes.len() < 2 {
        return;
    }
    let mut seen = HashSet::with_capacity(changes.len());
    let mut keep: Vec<bool> = changes
        .iter()
        .rev()
        .map(|(id, key, _)| seen.insert((*id, key.as_ref())))
        .collect();
    if keep.iter().all(|keep| *keep) {
        return;
    }
    // `keep` was collected in reverse, so popping it yields each change's flag in the order of `changes`.
    changes.retain(|_| keep.pop().unwrap_or(true));
}

/// Converts an error of fjall into a failure of the store. fjall is *poisoned* once its thread for flushes and merges
/// has failed. The cause is a full disk, or damage that each merge of that table meets again.
fn fatal(doing: &'static str, error: &fjall::Error) -> StoreFailure {
    match error {
        fjall::Error::Poisoned => StoreFailure {
            doing: "merging tables of rows",
            cause: "the log has the reason of `lsm_tree` or `fjall`".to_owned(),
            comes_again: true,
            is_disk_full: false,
            found_no_room: false,
            is_hung: false,
        },
        // Unwraps I/O errors, because fjall would display them as a debug dump.
        fjall::Error::Io(error) | fjall::Error::Storage(fjall::LsmError::Io(error)) => {
            StoreFailure::of_io(doing, error)
        }
        error => StoreFailure::once(doing, error),
    }
}

fn corrupt(id: KeyspaceId, key: &[u8]) -> ReadError {
    error!(keyspace = id.name(), key = %key.escape_ascii(), "a row's checksum does not match");
    ReadError::Corrupt
}

fn read_error(error: &fjall::Error) -> ReadError {
    match error {
        // Counts a missing or short table file as corruption, because it once held the row.
        fjall::Error::Io(error) | fjall::Error::Storage(fjall::LsmError::Io(error)) => match error.kind() {
            std::io::ErrorKind::UnexpectedEof | std::io::ErrorKind::NotFound => ReadError::Corrupt,
            _ => ReadError::Io,
        },
        fjall::Error::Poisoned => ReadError::Io,
        _ => ReadError::Corrupt,
    }
}

/// Proves that a key or value becomes fjall's type without a copy.
const _: fn(Bytes) -> Slice = Slice::from;

#[cfg(test)]
mod tests {
    use super::*;

    /// A merge that found no room during recovery was reported as an I/O error, and three of those retired the disk.
    #[test]
    fn a_failed_merge_while_the_store_opens_is_explained_by_a_full_device() {
        let open_error = |error: &fjall::Error, full_device: Option<&str>| {
            let error = OpenError::from_io(Path::new("segments"), fatal("writing rows", error).into_io());
            error.or_disk_full(|| full_device.map(Into::into))
        };
        let (poisoned, dead) = (fjall::Error::Poisoned, fjall::Error::Io(rustix::io::Errno::IO.into()));
        let full = open_error(&poisoned, Some("flash"));
        assert_eq!(full.to_string(), "the disk of flash is full");
        assert!(matches!(open_error(&poisoned, None), OpenError::Io { .. }));
        assert!(matches!(open_error(&dead, Some("flash")), OpenError::Io { .. }));
    }

    #[test]
    fn the_last_change_of_a_key_wins_and_order_stays() {
        let change = |key: &str, value: u8| {
            (
                KeyspaceId::Space(Space::Rows),
                key.as_bytes().to_vec(),
                Some(Bytes::copy_from_slice(&[value])),
            )
        };
        let mut changes = vec![
            change("a", 1),
            change("b", 2),
            change("a", 3),
            change("c", 4),
            change("b", 5),
        ];
        keep_last_of_each_key(&mut changes);
        assert_eq!(changes, vec![change("a", 3), change("c", 4), change("b", 5)]);
        keep_last_of_each_key(&mut changes);
        assert_eq!(changes.len(), 3);
        let mut other = change("a", 6);
        other.0 = KeyspaceId::Space(Space::Bodies);
        changes.push(other);
        keep_last_of_each_key(&mut changes);
        assert_eq!(changes.len(), 4);
    }
}
