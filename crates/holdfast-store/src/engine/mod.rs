//! The storage engine on a real disk: rows in fjall, chunks in segment files, and the threads that
//! make both durable.
//!
//! `Storage` methods run on the caller's thread. None of them waits for a sync or calls back, but reads of rows wait for the disk.
//!
//! When the last clone is dropped, the engine syncs what was written, completes and reports the
//! waiting chunk writes, and drops the waiting reads. A killed process does none of this, and still
//! loses no acknowledged write.

mod threads;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use holdfast_core::types::disk_class::DiskClass;
use holdfast_core::types::erasure::{PieceBody, PieceId, PieceRange};
use holdfast_core::types::ids::{ChunkId, Partition};
use holdfast_core::types::storage::{
    Batch, ChunkHeader, ChunkToken, IndexEntry, PieceSlice, ReadError, ScrubRequest, Space, Storage, StoredChunk,
    Visit, WriteSeq,
};
use holdfast_core::wire::load::Load;

use self::threads::Threads;
use crate::chunks::{CachedRead, ChunkAppender, ChunkReader, RemovalTarget, RemoveJob, SegmentFiles, WriteJob};
use crate::chunks::{Scrubber, list_chunks};
use crate::completions::{ChunkSlice, Completions, StoreFailure};
use crate::data_dir::StoreFormat;
use crate::disk::Disk;
use crate::disk_queue::Lane;
use crate::gauge::DiskGauge;
use crate::loaded::LoadedRows;
use crate::loss::LossMarker;
use crate::marked_journal::{MarkedJournal, sync_mark};
use crate::metadata::{Generation, place_rows};
use crate::nowait::if_cached;
use crate::old_copy::set_rows_aside;
use crate::open_error::OpenError;
use crate::opening::{
    free_space, full_device, guard_metadata, open_despite_damage, open_watched, recover_chunks, require_empty,
};
use crate::options::Options;
use crate::piece::NewBody;
use crate::read_pool::{ReadPool, unless_panicked};
use crate::rows::{KeyspaceId, RowStore};
use crate::space::{DiskBytes, FreeSpace, open_ballast};
use crate::sync::Syncer;
use crate::write_queue::QueuedChange;

/// The storage engine, which holds the durable state of a node. Clones share that state.
#[derive(Clone)]
pub struct Engine {
    // Declared first and so dropped first: the threads must end before the state that they use.
    threads: Arc<Threads>,
    shared: Arc<Shared>,
}

struct Shared {
    rows: Arc<RowStore>,
    space: Arc<FreeSpace>,
    syncer: Arc<Syncer>,
    appender: Arc<ChunkAppender>,
    reader: Arc<ChunkReader>,
    scrubber: Arc<Scrubber>,
    scrubs: ReadPool,
    disk: Disk,
    gauge: DiskGauge,
    rows_directory: PathBuf,
    completions: Arc<dyn Completions>,
    loss: Arc<LossMarker>,
    /// The generation counter that pairs the data disk with its metadata device. `None` without such a device.
    generation: Option<Arc<Generation>>,
    distrusts_page_cache: bool,
    /// The thread pool that preloads rows from the disk for the core's steps.
    loaders: ReadPool,
    loads_from_disk: AtomicU64,
    blocking_reads: AtomicU64,
}

/// The storage engine's counters, for operators.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Statistics {
    /// The number of journal syncs. `batches` divided by it shows how well commits are grouped.
    pub journal_syncs: u64,
    pub batches: u64,
    /// Writes that had to wait for flushes or compactions. Should be 0; an alarm watches it.
    pub write_stalls: u64,
    /// Loads of rows that missed the caches and went to the disk.
    pub loads_from_disk: u64,
    /// Reads of rows that waited for the disk while they held the core's lock. Should stay near 0.
    pub blocking_reads: u64,
    /// How long the oldest read of a chunk has waited for the disk.
    pub longest_chunk_wait: Duration,
    /// For how long background work has been held back, because clients waited for the disk.
    pub background_yielded: Duration,
    pub cache_used_bytes: u64,
    pub cache_size_bytes: u64,
    /// Estimated bytes that deleted rows and small bodies still occupy on the disk. The estimate lags by seconds.
    pub dead_bytes: u64,
}

impl Engine {
    /// Opens the data directory, creates it if it is missing, and recovers from a crash. With
    /// [`Options::has_peers`] it also recovers from damage.
    pub fn open(directory: &Path, options: Options, completions: Arc<dyn Completions>) -> Result<Self, OpenError> {
        let opened = open_despite_damage(directory, &options, || {
            Self::assemble(directory, &options, Arc::clone(&completions))
        });
        opened.map_err(|error| error.or_disk_full(|| full_device(directory)))
    }

    fn assemble(directory: &Path, options: &Options, completions: Arc<dyn Completions>) -> Result<Self, OpenError> {
        let (disk, mut data_dir, watchdog) = open_watched(directory, options, Arc::clone(&completions))?;
        let ballast = options.ballast.then(|| open_ballast(directory, options.reserve_bytes));
        let loss = LossMarker::open(&disk, directory).map_err(|error| OpenError::from_io(directory, error))?;
        let (has_failed_before, loss) = (loss.is_set(), Arc::new(loss));
        let generation = place_rows(&disk, &mut data_dir, options, &loss)?;
        let metadata_ballast = guard_metadata(&disk, &data_dir, options)?;
        set_rows_aside(&disk, &data_dir, options, &loss)?;
        let rows = RowStore::open(&disk, &data_dir.rows(), data_dir.is_new, options, &loss)?;
        let rows = Arc::new(rows.holding(data_dir.share_lock()));
        let files = Arc::new(SegmentFiles::new(data_dir.segments(), disk.watchdog.clone()));
        if !options.has_holes {
            files.waste.do_without_holes();
        }
        if data_dir.is_new {
            require_empty(&data_dir, &rows, &files)?;
        }
        data_dir.finish(&disk)?;
        let of_rows = |error| OpenError::from_io(&data_dir.rows(), error);
        let tail = recover_chunks(&disk, &files, &rows, options, has_failed_before)?;
        // Opening the journal syncs it. Only after that sync may the offsets of dropped pieces be reused.
        let journal = MarkedJournal::open(&disk, &data_dir.rows(), &rows).map_err(of_rows)?;

        let space = free_space(&disk, &data_dir, options, Arc::clone(&rows), metadata_ballast);
        let space = Arc::new(space.with_ballast(ballast));
        let syncer = Arc::new(Syncer::new(
            options,
            data_dir.format_file(&disk),
            Arc::clone(&space),
            Arc::clone(&loss),
            Arc::clone(&completions),
        ));
        let failing = Arc::clone(&syncer);
        watchdog.0.report_to(move |failure| failing.fail_and_report(failure));
        let appender = Arc::new(ChunkAppender::new(
            options,
            Arc::clone(&files),
            Arc::clone(&rows),
            Arc::clone(&space),
            Arc::clone(&syncer),
            Arc::clone(&completions),
            disk.clone(),
        ));
        let scrubber = Arc::new(Scrubber::new(Arc::clone(&files), Arc::clone(&rows)));
        let reader = Arc::new(ChunkReader::new(
            options,
            files,
            Arc::clone(&rows),
            Arc::clone(&disk.queue),
        ));
        let shared = Arc::new(Shared {
            gauge: DiskGauge {
                rows: Arc::clone(&rows),
                space: Arc::clone(&space),
                disk: disk.clone(),
                segment_bytes: Arc::default(),
                may_sleep: options.may_sleep,
            },
            rows,
            space,
            syncer,
            appender,
            reader,
            scrubber,
            scrubs: ReadPool::new("store-scrub", options),
            disk,
            rows_directory: data_dir.rows(),
            completions,
            loss,
            generation,
            distrusts_page_cache: options.distrusts_page_cache,
            loaders: ReadPool::new("store-load", options),
            loads_from_disk: AtomicU64::new(0),
            blocking_reads: AtomicU64::new(0),
        });
        let mut threads = Threads {
            shared: Arc::clone(&shared),
            handles: Vec::new(),
            watchdog,
        };
        threads
            .start(journal, tail, options.on_idle)
            .map_err(|error| OpenError::from_io(directory, error))?;
        Ok(Self {
            threads: Arc::new(threads),
            shared,
        })
    }

    /// Reads a range of a chunk on this thread, if that needs no wait for the disk. An empty range is a hit
    /// if the page cache has the byte at which it begins.
    #[must_use]
    pub fn read_cached(&self, range: ChunkSlice) -> CachedRead {
        match self.read_piece_cached(range.into()) {
            CachedRead::Hit(slice) => CachedRead::Hit(slice.bytes),
            CachedRead::Miss => CachedRead::Miss,
            CachedRead::Unavailable => CachedRead::Unavailable,
        }
    }

    /// Reads a range of any piece on this thread if it is cached, like [`Self::read_cached`]. A read that wants the
    /// checksums is always a miss.
    #[must_use]
    pub fn read_piece_cached(&self, range: PieceRange) -> CachedRead<PieceSlice> {
        self.shared.reader.read_cached(range)
    }

    /// Reads a range of a chunk on the thread pool like [`Storage::read_chunk`], but passes the result to `on_read`.
    pub fn read_in_background(
        &self,
        range: ChunkSlice,
        on_read: impl FnOnce(Result<Option<Bytes>, ReadError>) + Send + 'static,
    ) {
        self.shared.reader.push(DiskClass::Client, range.into(), |result| {
            on_read(result.map(|found| found.map(|slice| slice.bytes)))
        });
    }

    /// Reads a range of a piece on the thread pool like [`Storage::read_piece`], but passes the result to `on_read`.
    pub fn read_piece_in_background(
        &self,
        range: PieceRange,
        on_read: impl FnOnce(Result<Option<Box<PieceSlice>>, ReadError>) + Send + 'static,
    ) {
        self.shared.reader.push(DiskClass::Client, range, |result| {
            on_read(result.map(|found| found.map(Box::new)))
        });
    }

    /// Loads rows on this thread, if all of them are cached. It never waits for the disk.
    #[must_use]
    pub fn load_cached(&self, load: &Load) -> Option<LoadedRows> {
        if_cached(|| self.load(load))
    }

    /// Loads the rows for a step of the core. If the load panics, no rows are loaded; the step then meets the same
    /// panic, which stops the node.
    fn load(&self, load: &Load) -> LoadedRows {
        unless_panicked(|| LoadedRows::read(self, load)).unwrap_or_default()
    }

    /// Loads rows on another thread, which then calls `on_loaded`. If too many loads wait already, it is
    /// called with an error.
    pub fn load_in_background(
        &self,
        class: DiskClass,
        load: Arc<Load>,
        on_loaded: impl FnOnce(Result<LoadedRows, ReadError>) + Send + 'static,
    ) {
        self.shared.loads_from_disk.fetch_add(1, Ordering::Relaxed);
        // Holds only weak references, so that a queued load does not keep the engine open.
        let (threads, shared) = (Arc::downgrade(&self.threads), Arc::downgrade(&self.shared));
        let queue = Arc::clone(&self.shared.disk.row_queue);
        self.shared.loaders.submit(class, move |admitted| {
            let turn = admitted.map(|()| queue.enter(class, Lane::Load));
            if let Some((threads, shared)) = threads.upgrade().zip(shared.upgrade()) {
                on_loaded(turn.map(|_turn| Self { threads, shared }.load(&load)));
            }
        });
    }

    pub(crate) fn rows(&self) -> &RowStore {
        &self.shared.rows
    }

    /// Blocks until all rows are durable. Returns false if the store has stopped instead.
    pub(crate) fn sync_and_wait(&self) -> bool {
        self.shared.syncer.sync_and_wait()
    }

    pub(crate) fn count_blocking_read(&self) {
        self.shared.blocking_reads.fetch_add(1, Ordering::Relaxed);
    }

    /// Queues a batch of row changes. Reads of the engine do not see it before [`Self::write_out`].
    pub(crate) fn enqueue(&self, changes: impl Iterator<Item = QueuedChange>) -> WriteSeq {
        self.shared.syncer.queue.push(changes)
    }

    /// The last batch that has been written to the kernel, and that reads of the engine see.
    pub(crate) fn written(&self) -> WriteSeq {
        self.shared.syncer.queue.written()
    }

    /// Writes the queued batches up to `up_to` to the kernel, so that a killed process cannot lose them. Check
    /// [`Self::has_failed`] for errors.
    pub fn write_out(&self, up_to: WriteSeq) {
        self.shared.syncer.write_out(up_to, &self.shared.rows);
    }

    /// Asks the sync thread to write and sync the queued batches up to `up_to`.
    pub fn sync_soon(&self, up_to: WriteSeq) {
        self.shared.syncer.request(up_to);
    }

    #[must_use]
    pub fn gauge(&self) -> DiskGauge {
        self.shared.gauge.clone()
    }

    /// The engine's counters since the store was opened.
    #[must_use]
    pub fn statistics(&self) -> Statistics {
        let (readers, queue) = (&self.shared.reader.pool, &self.shared.disk.queue);
        Statistics {
            journal_syncs: self.shared.syncer.sync_count(),
            batches: self.last_write().0,
            write_stalls: self.shared.rows.stall_count(),
            loads_from_disk: self.shared.loads_from_disk.load(Ordering::Relaxed),
            blocking_reads: self.shared.blocking_reads.load(Ordering::Relaxed),
            longest_chunk_wait: queue.stall_in(readers.longest_wait().max(queue.longest_background_read())),
            background_yielded: queue.yielded(),
            cache_used_bytes: self.shared.rows.cache_bytes().0,
            cache_size_bytes: self.shared.rows.cache_bytes().1,
            dead_bytes: self.shared.syncer.reclaimer.dead_bytes(),
        }
    }

    /// Whether the disk may have lost writes that the kernel had accepted in an earlier run. Then
    /// that run ended as in a power cut, even if the kernel is the same (rule D2).
    #[must_use]
    pub fn may_have_lost_writes(&self) -> bool {
        self.shared.distrusts_page_cache || self.shared.loss.is_set()
    }

    /// How long the oldest running disk operation has taken so far. Zero without [`Options::operation_time_max`].
    /// The time in which a sleeping disk may spin up does not count. It never waits for the disk.
    #[must_use]
    pub fn longest_disk_wait(&self) -> Duration {
        (self.shared.disk.queue).stall_in(self.threads.watchdog.0.longest_wait())
    }

    /// The store's on-disk format, as durably recorded in `FORMAT`.
    #[must_use]
    pub fn format(&self) -> StoreFormat {
        self.shared.syncer.format.get()
    }

    /// Raises the store's format, so that releases that do not know it refuse to start. Waits for the disk, unless the
    /// store has the format already. The store calls this itself before it writes anything that needs the format.
    pub fn raise_format(&self, format: StoreFormat) -> Result<(), StoreFailure> {
        let syncer = &self.shared.syncer;
        syncer
            .raise_format(format)
            .inspect_err(|failure| syncer.fail(failure.clone()))
    }

    /// Whether the store stopped because of a failure in this run. Nothing has been written since.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        self.shared.syncer.has_failed()
    }

    /// Clears the marker of lost writes. Call this when everything that follows from the loss is
    /// durable.
    pub fn forget_loss(&self) {
        // Keeps the loss marker if this run has failed too, because the next start must learn of that failure.
        if !self.shared.syncer.has_failed() {
            self.shared.loss.clear();
        }
    }

    /// Records a clean stop, so that the next open notices an outdated copy of the data disk or of the metadata device
    /// (rule K7), and any damage to the journal (rule R1). Call it after the last sync of a run. It waits for both
    /// devices.
    pub fn mark_end(&self) {
        // Ignores a failed sync of the journal's mark: the kernel writes it soon anyway, just as after a killed
        // process.
        let _ = sync_mark(&self.shared.disk, &self.shared.rows_directory);
        if let Some(generation) = &self.shared.generation {
            generation.raise_or_warn();
        }
    }

    /// Releases the engine's caches and buffers. Call this when the node is idle, and then have the allocator return
    /// the memory to the system. Blocks while it frees every cached block.
    pub fn enter_idle(&self) {
        self.shared.rows.empty_cache();
        self.shared.appender.enter_idle();
        self.shared.reader.pool.enter_idle();
        self.shared.loaders.enter_idle();
    }

    /// Measures the space of deleted rows now, where [`Statistics::dead_bytes`] lags. Blocks while it walks the
    /// memtables.
    #[must_use]
    pub fn measure_dead_bytes(&self) -> u64 {
        let reclaimer = &self.shared.syncer.reclaimer;
        reclaimer.measure(&self.shared.rows);
        reclaimer.dead_bytes()
    }

    /// Begins to reclaim the space of all rows that are deleted so far, however few they are, and that of dead records.
    pub fn reclaim_space(&self) {
        self.shared.syncer.reclaimer.request();
        self.shared.appender.waste().request();
    }

    /// The disk's used and total bytes, or `None` if the operating system does not report them.
    #[must_use]
    pub fn disk_bytes(&self) -> Option<DiskBytes> {
        self.shared.space.disk_bytes()
    }
}

impl fmt::Debug for Engine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Engine")
            .field("threads", &self.threads.handles.len())
            .field("statistics", &self.statistics())
            .finish_non_exhaustive()
    }
}

impl Storage for Engine {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, ReadError> {
        self.shared.rows.get(KeyspaceId::Space(space), key)
    }

    fn scan(
        &self,
        space: Space,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
    ) -> Result<(), ReadError> {
        self.shared.rows.scan(KeyspaceId::Space(space), from, to, visit)
    }

    fn damaged_row(&self, space: Space, from: &[u8], to: &[u8]) -> Option<Vec<u8>> {
        self.shared.rows.damaged_row(KeyspaceId::Space(space), from, to)
    }

    fn write(&mut self, batch: Batch) -> WriteSeq {
        let changes = batch
            .changes
            .into_iter()
            .map(|(space, key, value)| (KeyspaceId::Space(space), key.into(), value));
        let seq = self.enqueue(changes);
        self.write_out(seq);
        self.sync_soon(seq);
        seq
    }

    fn last_write(&self) -> WriteSeq {
        self.shared.syncer.queue.last()
    }

    fn is_full(&self) -> bool {
        let is_full = self.shared.space.is_full();
        if is_full {
            self.shared.syncer.reclaimer.wake();
            self.shared.appender.waste().note_full_disk();
        }
        is_full
    }

    fn is_nearly_full(&self) -> bool {
        self.is_full() || self.shared.space.is_nearly_full()
    }

    fn is_exhausted(&self) -> bool {
        self.shared.space.is_exhausted()
    }

    fn refuses_deletions(&self) -> bool {
        self.shared.space.refuses_deletions()
    }

    fn has_lasting_damage(&self) -> bool {
        self.shared.rows.has_damaged_table()
    }

    fn write_chunk(&mut self, token: ChunkToken, header: ChunkHeader, body: Bytes) {
        let body = NewBody::Copy(body);
        self.shared.appender.push(WriteJob { token, header, body });
    }

    fn write_piece(&mut self, token: ChunkToken, header: ChunkHeader, body: PieceBody) {
        let body = NewBody::Piece(body);
        self.shared.appender.push(WriteJob { token, header, body });
    }

    fn read_chunk(&mut self, token: ChunkToken, partition: Partition, id: ChunkId, from: u32, length: u32) {
        let completions = Arc::clone(&self.shared.completions);
        let range = ChunkSlice {
            partition,
            id,
            from,
            length,
        };
        if token.class() == DiskClass::Background || !completions.take_chunk_read(token, range) {
            self.shared.reader.push(token.class(), range.into(), move |result| {
                completions.chunk_read(token, result.map(|found| found.map(|slice| slice.bytes)));
            });
        }
    }

    fn read_piece(&mut self, token: ChunkToken, range: PieceRange) {
        let completions = Arc::clone(&self.shared.completions);
        if token.class() == DiskClass::Background || !completions.take_piece_read(token, range) {
            self.shared.reader.push(token.class(), range, move |result| {
                completions.piece_read(token, result.map(|found| found.map(Box::new)));
            });
        }
    }

    fn remove_chunks(&mut self, token: ChunkToken, chunks: Vec<(Partition, ChunkId)>) {
        let targets = chunks.into_iter().map(RemovalTarget::Chunk).collect();
        self.shared.appender.push_removal(RemoveJob { token, targets });
    }

    fn scrub_chunks(&mut self, token: ChunkToken, request: ScrubRequest) {
        let (scrubber, queue) = (Arc::clone(&self.shared.scrubber), Arc::clone(&self.shared.disk.queue));
        let completions = Arc::clone(&self.shared.completions);
        // Ignores the pool's admission result: the core requests one scrub step at a time, so the pool refuses none.
        self.shared.scrubs.submit(DiskClass::Background, move |_| {
            let found = queue.run(DiskClass::Background, Lane::Scrub, || scrubber.step(request));
            completions.chunks_scrubbed(token, found);
        });
    }

    fn remove_pieces(&mut self, token: ChunkToken, pieces: Vec<PieceId>) {
        let targets = pieces.into_iter().map(RemovalTarget::Piece).collect();
        self.shared.appender.push_removal(RemoveJob { token, targets });
    }

    fn take_changed_entries(&mut self, token: ChunkToken) -> Option<Vec<IndexEntry>> {
        self.shared.appender.changes.take(token)
    }

    fn chunks(
        &self,
        partition: Partition,
        after: Option<ChunkId>,
        count_max: usize,
    ) -> Result<Vec<StoredChunk>, ReadError> {
        list_chunks(&self.shared.rows, self.format(), partition, after, count_max)
    }
}
