//! An in-memory store for the simulator. It passes the same tests as the engine, and has no thread,
//! clock or randomness.
//!
//! Nothing happens by itself. Writes are visible at once, and become durable when the owner calls
//! [`MemoryStore::sync`] or [`MemoryStore::sync_up_to`]. Chunk operations wait until the owner
//! completes them. [`MemoryStore::crash`] loses everything that was not synced.
//!
//! **Invariants**
//!
//! - A crash leaves a *prefix* of the batches, because the engine writes and recovers its journal
//!   in order. All synced batches survive; the caller chooses how many others.
//! - A batch survives completely or not at all.
//! - A write costs a map insert and an undo entry, a sync drops undo entries, and a crash applies
//!   them backwards. Nothing is copied as a whole, so thousands of crashes per second are
//!   affordable.
//!
//! **Weak**: there are no failed syncs. The engine stops its node after one, and the simulator
//! crashes the node instead.

mod chunks;
mod crash;
mod rows;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use holdfast_core::node::rows_after_rollback;
use holdfast_core::types::erasure::{BLOCK_BYTES, PieceBody, PieceId, PieceRange};
use holdfast_core::types::ids::{ChunkId, Partition};
use holdfast_core::types::old_copy::KeptData;
use holdfast_core::types::storage::{
    Batch, ChunkHeader, ChunkToken, ChunkWriteError, IndexEntry, PieceSlice, ReadError, ScrubFindings, ScrubRequest,
    Space, Storage, StoredChunk, Visit, WriteSeq,
};

use crate::completions::ChunkSlice;
use crate::piece::NewBody;
use chunks::Operation;
pub use chunks::{ChunkAccess, ChunkFault, MemoryPiece};

/// A completion of the in-memory store, as the real engine would report it from one of its threads.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StoreEvent {
    /// Every batch up to this sequence number is durable.
    Synced(WriteSeq),
    /// A chunk write has ended. With `Ok`, the chunk is durable.
    ChunkWritten(ChunkToken, Result<(), ChunkWriteError>),
    /// A removal has ended. With `Ok`, none of its chunks is left.
    ChunksRemoved(ChunkToken, Result<(), ChunkWriteError>),
    ChunksScrubbed(ChunkToken, Box<ScrubFindings>),
    /// A chunk read has ended. `None` means that there is no such chunk, and empty bytes that the range is beyond its
    /// end.
    ChunkRead(ChunkToken, Result<Option<Bytes>, ReadError>),
    /// The read of a piece has ended. `None` means that there is no such piece.
    PieceRead(ChunkToken, Result<Option<Box<PieceSlice>>, ReadError>),
}

#[derive(Clone, Debug)]
struct Row {
    value: Bytes,
    corrupt: bool,
}

/// What a batch replaced, in the order of its changes, so that a crash can restore it.
#[derive(Clone, Debug)]
struct Undo {
    replaced: Vec<(Space, Vec<u8>, Option<Row>)>,
}

#[derive(Debug, Default)]
struct ReadCounts {
    scans: AtomicU64,
    rows: AtomicU64,
    chunks: AtomicU64,
}

/// The simulator's in-memory `Storage`. Its owner decides when writes become durable, and when chunk operations
/// complete.
#[derive(Clone, Debug, Default)]
pub struct MemoryStore {
    spaces: [BTreeMap<Vec<u8>, Row>; Space::ALL.len()],
    /// The key range of a simulated damaged block. Scans over it fail, however often its rows are written again.
    damaged_block: Option<(Space, Range<Vec<u8>>)>,
    /// The undo log, with an entry for each unsynced batch. The first entry belongs to batch `synced + 1`.
    undo: VecDeque<Undo>,
    /// The sequence number of the last batch written since the last crash.
    written: u64,
    /// The last durable batch of this run. `written - synced` equals `undo.len()`.
    synced: u64,
    pieces: BTreeMap<PieceId, MemoryPiece>,
    operations: VecDeque<(ChunkToken, Operation)>,
    changed_entries: BTreeMap<ChunkToken, Vec<IndexEntry>>,
    /// An injected fault: a chunk whose index entry cannot be read, and the error of each listing that includes it.
    pub unreadable_entry: Option<(ChunkId, ReadError)>,
    /// Whether the store reports a damaged table through [`Storage::has_lasting_damage`].
    pub has_damaged_table: bool,
    /// Counts the rows and chunk entries that were read. Clones of the store share the counts.
    reads: Arc<ReadCounts>,
    /// The length of a checksummed block, or `None` for the default [`BLOCK_BYTES`].
    block_bytes: Option<u32>,
    nearly_full: bool,
    full: bool,
    exhausted: bool,
}

impl MemoryStore {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the length of the blocks that have a checksum each, so that tests can cut short chunks into
    /// fragments. It must be the node's `block_bytes`, and must not change once the store holds a piece.
    pub const fn set_block_bytes(&mut self, block_bytes: u32) {
        self.block_bytes = Some(block_bytes);
    }

    #[must_use]
    pub fn block_bytes(&self) -> u32 {
        self.block_bytes.unwrap_or(BLOCK_BYTES)
    }

    /// Simulates how the engine sets the rows of an outdated disk aside between two runs (rule T7). Returns the data
    /// that was set aside.
    pub fn set_rows_aside(&mut self, kept: KeptData) -> Self {
        self.crash_keeping(usize::MAX, 0);
        let mut aside = std::mem::take(self);
        self.block_bytes = aside.block_bytes;
        if kept.has_pieces {
            self.pieces = std::mem::take(&mut aside.pieces);
        }
        let mut batch = Batch::default();
        for space in kept.spaces {
            for (key, row) in aside.spaces[*space as usize].iter().take_while(|(_, row)| !row.corrupt) {
                batch.put(*space, key.clone(), row.value.clone());
            }
        }
        for (key, row) in rows_after_rollback(&|key| aside.get_row(Space::Meta, key).ok()?) {
            batch.put(Space::Meta, key.to_vec(), row);
        }
        self.apply(batch);
        self.crash_keeping(usize::MAX, 0);
        aside
    }

    /// How many rows have been read so far, and how many chunks of the index. A node has [`Space::Meta`] in memory, so
    /// lookups there do not count.
    #[must_use]
    pub fn reads(&self) -> [u64; 2] {
        [&self.reads.rows, &self.reads.chunks].map(|count| count.load(Ordering::Relaxed))
    }

    /// How many scans of rows have begun so far, including those that found nothing.
    #[must_use]
    pub fn scan_count(&self) -> u64 {
        self.reads.scans.load(Ordering::Relaxed)
    }

    /// Simulates a disk that has used up half of its reserve, so that only deletions find room.
    pub const fn exhaust(&mut self) {
        (self.full, self.exhausted) = (true, true);
    }

    /// Sets whether the disk has only its reserve left. Chunk writes that are completed meanwhile
    /// fail with [`ChunkWriteError::DiskFull`].
    pub fn set_full(&mut self, full: bool) {
        self.full = full;
    }

    /// Sets whether the disk has only the space left that a witness keeps for records.
    pub const fn set_nearly_full(&mut self, nearly_full: bool) {
        self.nearly_full = nearly_full;
    }

    /// Syncs all batches and completes all chunk operations without faults, as a disk without load
    /// does.
    pub fn take_events(&mut self) -> Vec<StoreEvent> {
        let mut events: Vec<StoreEvent> = self.sync().map(StoreEvent::Synced).into_iter().collect();
        events.extend(self.chunk_ops());
        events
    }
}

impl Storage for MemoryStore {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, ReadError> {
        self.reads
            .rows
            .fetch_add((space != Space::Meta).into(), Ordering::Relaxed);
        self.get_row(space, key)
    }

    fn scan(
        &self,
        space: Space,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
    ) -> Result<(), ReadError> {
        self.reads.scans.fetch_add(1, Ordering::Relaxed);
        self.scan_rows(space, from, to, &mut |key, value| {
            self.reads.rows.fetch_add(1, Ordering::Relaxed);
            visit(key, value)
        })
    }

    fn damaged_row(&self, space: Space, from: &[u8], to: &[u8]) -> Option<Vec<u8>> {
        self.damaged_row_in(space, from, to)
    }

    fn write(&mut self, batch: Batch) -> WriteSeq {
        self.apply(batch)
    }

    fn last_write(&self) -> WriteSeq {
        WriteSeq(self.written)
    }

    fn has_lasting_damage(&self) -> bool {
        self.has_damaged_table
    }

    fn is_full(&self) -> bool {
        self.full
    }

    fn is_nearly_full(&self) -> bool {
        self.full || self.nearly_full
    }

    fn is_exhausted(&self) -> bool {
        self.full && self.exhausted
    }

    fn write_chunk(&mut self, token: ChunkToken, header: ChunkHeader, body: Bytes) {
        self.operations
            .push_back((token, Operation::Write(header, NewBody::Copy(body))));
    }

    fn write_piece(&mut self, token: ChunkToken, header: ChunkHeader, body: PieceBody) {
        self.operations
            .push_back((token, Operation::Write(header, NewBody::Piece(body))));
    }

    fn read_chunk(&mut self, token: ChunkToken, partition: Partition, id: ChunkId, from: u32, length: u32) {
        let range = ChunkSlice {
            partition,
            id,
            from,
            length,
        };
        self.operations.push_back((token, Operation::ReadChunk(range.into())));
    }

    fn read_piece(&mut self, token: ChunkToken, range: PieceRange) {
        self.operations.push_back((token, Operation::ReadPiece(range)));
    }

    fn remove_chunks(&mut self, token: ChunkToken, chunks: Vec<(Partition, ChunkId)>) {
        self.operations.push_back((token, Operation::RemoveChunks(chunks)));
    }

    fn scrub_chunks(&mut self, token: ChunkToken, request: ScrubRequest) {
        self.operations
            .push_back((token, Operation::Scrub(request.from.segment)));
    }

    fn remove_pieces(&mut self, token: ChunkToken, pieces: Vec<PieceId>) {
        self.operations.push_back((token, Operation::RemovePieces(pieces)));
    }

    fn take_changed_entries(&mut self, token: ChunkToken) -> Option<Vec<IndexEntry>> {
        self.changed_entries.remove(&token)
    }

    fn chunks(
        &self,
        partition: Partition,
        after: Option<ChunkId>,
        count_max: usize,
    ) -> Result<Vec<StoredChunk>, ReadError> {
        let chunks = self.list_chunks(partition, after, count_max);
        self.reads.chunks.fetch_add(chunks.len() as u64, Ordering::Relaxed);
        let failure = self
            .unreadable_entry
            .filter(|(id, _)| chunks.iter().any(|chunk| chunk.header.id == *id));
        failure.map_or(Ok(chunks), |(_, error)| Err(error))
    }
}
