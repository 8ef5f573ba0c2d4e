//! A write buffer in front of the engine: while the core holds its lock, its writes and its reads of preloaded rows
//! touch only memory.
//!
//! A write is queued, and reaches fjall after the lock is released, together with all other queued writes
//! ([`Engine::write_out`]). A read checks the recent writes first, then the rows that were loaded for the current step,
//! and last the engine.
//!
//! **Invariant**: a read returns what it would if each write had gone straight to the engine. A load sees at least the
//! batches that the engine had when it began, and all later batches are among the recent writes. If those were evicted
//! meanwhile, the loaded rows are dropped. An I/O error during the load is returned to the step without a retry,
//! because a failing read can block for seconds.
//!
//! **Weak**: a scan of a range that has changed since its load writes the queue out, and reads the engine. Such a read
//! may wait for the disk. Its blocks are nearly always cached, because the load has just read them.
//! [`Statistics::blocking_reads`](crate::Statistics) counts those that were not. A scan that seeks past the position
//! where its load failed also reads the engine, and may meet the same bad block.

mod recent;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::BTreeMap;

use bytes::Bytes;
use holdfast_core::types::erasure::{PieceBody, PieceId, PieceRange};
use holdfast_core::types::ids::{ChunkId, Partition};
use holdfast_core::types::storage::{
    Batch, ChunkHeader, ChunkToken, IndexEntry, ReadError, ScrubRequest, Space, Storage, StoredChunk, Visit, WriteSeq,
};
use holdfast_core::wire::load::LoadToken;

use crate::engine::Engine;
use crate::loaded::LoadedRows;
use crate::nowait::{has_missed, if_cached, may_wait};
use crate::rows::KeyspaceId;
use recent::RecentWrites;

/// Most bytes of writes that stay in memory after the engine has them, because a slow load may have missed them.
const RECENT_BYTES_MAX: usize = if cfg!(test) { 256 } else { 8 << 20 };

/// The core's `Storage` on disk. Queues writes, and serves reads from recent writes and preloaded rows.
pub struct BufferedStore {
    engine: Engine,
    last_write: WriteSeq,
    recent: RecentWrites,
    /// All rows of [`Space::Meta`] as they were when the store was opened.
    meta: LoadedRows,
    /// For each running load of rows: the last batch that the engine had when the load began.
    loads: BTreeMap<LoadToken, WriteSeq>,
    /// The rows that were preloaded for the input that the core is handling.
    loaded: LoadedRows,
    /// The last batch that the rows in `loaded` are known to include.
    loaded_with: WriteSeq,
}

impl BufferedStore {
    /// Wraps an engine. Afterwards, all batches must be written through the wrapper.
    #[must_use]
    pub fn new(engine: Engine) -> Self {
        let meta = LoadedRows::read_by(&engine, |loader| {
            loader.scan(Space::Meta, &[], &[0xff], &mut |_, _| Visit::Next);
        });
        Self {
            last_write: engine.last_write(),
            engine,
            recent: RecentWrites::default(),
            meta,
            loads: BTreeMap::new(),
            loaded: LoadedRows::default(),
            loaded_with: WriteSeq(0),
        }
    }

    /// Registers a load of rows that the core has requested. The rows must be read after this call.
    pub fn begin_load(&mut self, token: LoadToken) {
        self.loads.insert(token, self.engine.written());
    }

    /// Makes the rows of a finished load available to the core's next step.
    pub fn end_load(&mut self, token: LoadToken, mut rows: LoadedRows) {
        let Some(begun_at) = self.loads.remove(&token) else {
            return;
        };
        if begun_at < self.recent.complete_after() {
            rows.keep_only_failures();
        }
        (self.loaded, self.loaded_with) = (rows, begun_at);
    }

    /// Ends the core's handling of one input. Returns the rows that were preloaded for it, so that the caller frees
    /// them outside the core's lock.
    pub fn end_step(&mut self) -> LoadedRows {
        let written = self.engine.written();
        let seen_by_all = self.loads.first_key_value().map_or(written, |(_, oldest)| *oldest);
        self.recent.forget(seen_by_all, 0);
        self.recent.forget(written, RECENT_BYTES_MAX);
        std::mem::take(&mut self.loaded)
    }

    /// Reads from the engine, and counts the read if it has to wait for the disk.
    fn read_engine<T>(&self, mut read: impl FnMut(&Engine) -> T) -> T {
        if_cached(|| read(&self.engine)).unwrap_or_else(|| {
            self.engine.count_blocking_read();
            may_wait(|| read(&self.engine))
        })
    }

    fn scan_engine(
        &self,
        space: Space,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
    ) -> Result<(), ReadError> {
        let failure = self.loaded.first_failure(space, from, to);
        let (end, to) = (to, failure.unwrap_or(to));
        if from == to {
            return Err(ReadError::Io);
        }
        if self.recent.has_changed(space, from, to, self.engine.written()) {
            self.engine.write_out(self.last_write);
        }
        // After a cache miss the scan runs again, and resumes after the last row that it visited.
        let (mut resume, mut has_stopped) = (from.to_vec(), false);
        self.read_engine(|engine| {
            engine.scan(space, &resume.clone(), to, &mut |key, value| {
                if has_missed() || has_stopped {
                    return Visit::Stop;
                }
                let next = visit(key, value);
                resume.clear();
                match &next {
                    Visit::Next => resume.extend(key.iter().chain(&[0])),
                    Visit::SeekTo(target) => resume.extend(target),
                    Visit::Stop => has_stopped = true,
                }
                next
            })
        })?;
        match failure.filter(|_| !has_stopped) {
            None => Ok(()),
            Some(at) if resume.as_slice() <= at => Err(ReadError::Io),
            // The visitor has skipped past the key at which preloading failed, so the scan continues from the key that
            // the visitor seeks.
            Some(_) => self.scan(space, &resume, end, visit),
        }
    }
}

impl Storage for BufferedStore {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, ReadError> {
        let loaded = if space == Space::Meta { &self.meta } else { &self.loaded };
        let known = self.recent.get(space, key).map(Ok).or_else(|| loaded.get(space, key));
        known.unwrap_or_else(|| self.read_engine(|engine| engine.get(space, key)))
    }

    fn scan(
        &self,
        space: Space,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
    ) -> Result<(), ReadError> {
        let mut from = Cow::Borrowed(from);
        'ranges: while *from < *to {
            let range = self.loaded.range_at(space, &from);
            let Some(range) = range.filter(|range| {
                !self
                    .recent
                    .has_changed(space, &from, to.min(&range.to), self.loaded_with)
            }) else {
                return self.scan_engine(space, &from, to, visit);
            };
            let first = std::mem::replace(&mut from, Cow::Borrowed(&range.to));
            for (key, value) in range.rows_from(&first).take_while(|(key, _)| *key < to) {
                match visit(key, value) {
                    Visit::Next => {}
                    Visit::Stop => return Ok(()),
                    Visit::SeekTo(target) => {
                        assert!(target.as_slice() > key, "a scan only moves forward");
                        from = Cow::Owned(target);
                        continue 'ranges;
                    }
                }
            }
        }
        Ok(())
    }

    fn damaged_row(&self, space: Space, from: &[u8], to: &[u8]) -> Option<Vec<u8>> {
        self.engine.write_out(self.last_write);
        self.read_engine(|engine| engine.damaged_row(space, from, to))
    }

    fn write(&mut self, batch: Batch) -> WriteSeq {
        let seq = WriteSeq(self.last_write.0 + 1);
        self.last_write = self
            .engine
            .enqueue(batch.changes.into_iter().map(|(space, key, value)| {
                let key = Bytes::from(key);
                self.recent.insert(seq, space, key.clone(), value.clone());
                (KeyspaceId::Space(space), key, value)
            }));
        assert_eq!(seq, self.last_write, "nobody else writes batches");
        seq
    }

    fn last_write(&self) -> WriteSeq {
        self.last_write
    }

    fn is_full(&self) -> bool {
        self.engine.is_full()
    }

    fn is_nearly_full(&self) -> bool {
        self.engine.is_nearly_full()
    }

    fn is_exhausted(&self) -> bool {
        self.engine.is_exhausted()
    }

    fn refuses_deletions(&self) -> bool {
        self.engine.refuses_deletions()
    }

    fn has_lasting_damage(&self) -> bool {
        self.engine.has_lasting_damage()
    }

    fn write_chunk(&mut self, token: ChunkToken, header: ChunkHeader, body: Bytes) {
        self.engine.write_chunk(token, header, body);
    }

    fn write_piece(&mut self, token: ChunkToken, header: ChunkHeader, body: PieceBody) {
        self.engine.write_piece(token, header, body);
    }

    fn read_chunk(&mut self, token: ChunkToken, partition: Partition, id: ChunkId, from: u32, length: u32) {
        self.engine.read_chunk(token, partition, id, from, length);
    }

    fn read_piece(&mut self, token: ChunkToken, range: PieceRange) {
        self.engine.read_piece(token, range);
    }

    fn remove_chunks(&mut self, token: ChunkToken, chunks: Vec<(Partition, ChunkId)>) {
        self.engine.remove_chunks(token, chunks);
    }

    fn scrub_chunks(&mut self, token: ChunkToken, request: ScrubRequest) {
        self.engine.scrub_chunks(token, request);
    }

    fn remove_pieces(&mut self, token: ChunkToken, pieces: Vec<PieceId>) {
        self.engine.remove_pieces(token, pieces);
    }

    fn take_changed_entries(&mut self, token: ChunkToken) -> Option<Vec<IndexEntry>> {
        self.engine.take_changed_entries(token)
    }

    fn chunks(
        &self,
        partition: Partition,
        after: Option<ChunkId>,
        count_max: usize,
    ) -> Result<Vec<StoredChunk>, ReadError> {
        if self.loaded.have_chunks_failed(partition, after) {
            return Err(ReadError::Io);
        }
        self.read_engine(|engine| engine.chunks(partition, after, count_max))
    }
}
