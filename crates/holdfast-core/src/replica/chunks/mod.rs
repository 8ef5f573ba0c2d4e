//! Chunks on this node's disk: reads, writes and removals, and who waits for each.
//!
//! This part does what it is asked. Only `bodies` knows which chunks belong on this disk. `keys.rs` names
//! chunks in comparisons and hints, `span.rs` walks their index, `sums.rs` has their fingerprints, and
//! `pieces.rs` what is known to be wrong with them.

pub(crate) mod keys;
pub(crate) mod make_queue;
pub(crate) mod pieces;
mod shared_reads;
pub(crate) mod span;
pub(crate) mod sums;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::layout::LayoutStamp;
use crate::replica::buckets::Buckets;
use crate::replica::chunks::keys::{chunk_key, last_chunk_before};
use crate::replica::chunks::pieces::PieceWork;
use crate::replica::chunks::shared_reads::{MemberRead, SharedReads};
use crate::replica::chunks::sums::ChunkSums;
use crate::replica::step::Step;
use crate::types::disk_class::DiskClass;
use crate::types::erasure::{Piece, PieceBody, PieceId, PieceRange};
use crate::types::ids::{ChunkId, NodeId, Partition};
use crate::types::storage::{ChunkHeader, ChunkToken, ReadError, ScrubRequest, Storage, StoredChunk, WriteSeq};
use crate::wire::message::OpId;

/// The operation that waits for the disk to read, write or remove a chunk.
#[derive(Clone, Copy)]
pub(crate) enum ChunkWaiter {
    /// Another member's operation. Its reply also waits for the sync of this batch, which holds the chunk's hint.
    Member(NodeId, OpId, WriteSeq),
    Own(OpId),
}

/// A write or removal of pieces that the disk has not completed yet.
struct Change {
    /// The pieces that are written or removed. A piece of `None` means all pieces of its chunk.
    pieces: Vec<(Partition, ChunkId, Option<Piece>)>,
    /// The commit deadline of the chunk that is being written, or `None` for a removal.
    deadline_ms: Option<u64>,
    /// The layout in which the write or removal began.
    stamp: LayoutStamp,
}

impl Change {
    const fn is_write(&self) -> bool {
        self.deadline_ms.is_some()
    }
}

/// The chunk operations that the disk has not completed yet, and the fingerprints of its chunks.
#[derive(Default)]
pub(crate) struct ChunkWork {
    last_token: u64,
    waiting: BTreeMap<ChunkToken, ChunkWaiter>,
    /// Pending reads, with the start time in monotonic microseconds. Tokens increase, so the oldest is first.
    reads: BTreeMap<ChunkToken, (PieceRange, u64)>,
    shared_reads: SharedReads,
    changes: BTreeMap<ChunkToken, Change>,
    pub(crate) sums: ChunkSums,
    pieces: PieceWork,
}

impl ChunkWork {
    pub(super) fn read(storage: &dyn Storage) -> Self {
        Self {
            pieces: PieceWork::read(storage),
            ..Self::default()
        }
    }

    pub(crate) const fn pieces(&self) -> &PieceWork {
        &self.pieces
    }

    fn token(&mut self, waiter: ChunkWaiter, class: DiskClass) -> ChunkToken {
        self.last_token = class.token_after(self.last_token);
        let token = ChunkToken(self.last_token);
        self.waiting.insert(token, waiter);
        token
    }
}

/// Reads, writes and removes the chunks on this node's disk.
pub(crate) struct Chunks<'a> {
    pub(super) buckets: Buckets<'a>,
    state: &'a mut ChunkWork,
}

impl<'a> Chunks<'a> {
    pub(super) const fn new(buckets: Buckets<'a>, state: &'a mut ChunkWork) -> Self {
        Self { buckets, state }
    }
}

impl Chunks<'_> {
    pub(crate) const fn pieces(&self) -> &PieceWork {
        &self.state.pieces
    }

    pub(crate) const fn pieces_mut(&mut self) -> &mut PieceWork {
        &mut self.state.pieces
    }

    fn begin_change(
        &mut self,
        waiter: ChunkWaiter,
        pieces: Vec<(Partition, ChunkId, Option<Piece>)>,
        deadline_ms: Option<u64>,
    ) -> ChunkToken {
        let (token, stamp) = (self.state.token(waiter, self.buckets.io().class), self.layout().stamp());
        let change = Change {
            pieces,
            deadline_ms,
            stamp,
        };
        self.state.changes.insert(token, change);
        token
    }

    /// Writes a copy of a chunk to this disk.
    pub(crate) fn write(&mut self, waiter: ChunkWaiter, header: ChunkHeader, body: Bytes) {
        let pieces = Vec::from([(header.partition, header.id, Some(Piece::Copy))]);
        let token = self.begin_change(waiter, pieces, Some(header.commit_deadline_ms));
        self.io_mut().storage.write_chunk(token, header, body);
    }

    /// Writes a piece whose checksums are known.
    pub(crate) fn write_piece(&mut self, waiter: ChunkWaiter, header: ChunkHeader, body: PieceBody) {
        let pieces = Vec::from([(header.partition, header.id, Some(body.piece))]);
        let token = self.begin_change(waiter, pieces, Some(header.commit_deadline_ms));
        self.io_mut().storage.write_piece(token, header, body);
    }

    /// Removes all pieces of these chunks, which are garbage, from this disk.
    pub(crate) fn remove(&mut self, waiter: ChunkWaiter, chunks: Vec<(Partition, ChunkId)>) {
        for (partition, id) in &chunks {
            self.state.pieces.making.note_collected(*partition, *id);
        }
        let pieces = chunks.iter().map(|(partition, id)| (*partition, *id, None));
        let token = self.begin_change(waiter, pieces.collect(), None);
        self.io_mut().storage.remove_chunks(token, chunks);
    }

    /// Removes single pieces from this disk, and keeps any other pieces of their chunks.
    pub(crate) fn remove_pieces(&mut self, waiter: ChunkWaiter, ids: Vec<PieceId>) {
        let pieces = ids.iter().map(|id| (id.partition, id.chunk, Some(id.piece)));
        let token = self.begin_change(waiter, pieces.collect(), None);
        self.io_mut().storage.remove_pieces(token, ids);
    }

    fn begin_read(&mut self, waiter: ChunkWaiter, range: PieceRange) -> ChunkToken {
        let (token, begun_us) = (self.state.token(waiter, self.buckets.io().class), self.now().mono_us);
        self.state.reads.insert(token, (range, begun_us));
        token
    }

    /// Registers a chunk's read and returns its token, or `None` if it has joined an equal pending read.
    fn begin_or_join_read(&mut self, waiter: ChunkWaiter, read: MemberRead) -> Option<ChunkToken> {
        let ChunkWaiter::Member(node, op, _) = waiter else {
            return Some(self.begin_read(waiter, read.range()));
        };
        if self.state.shared_reads.join(read, (node, op)) {
            self.state.pieces.stats.joined_reads += 1;
            return None;
        }
        let token = self.begin_read(waiter, read.range());
        self.state.shared_reads.begin(token, read, (node, op));
        Some(token)
    }

    /// Removes and returns the members' operations that have joined a disk read of a chunk, once it is complete.
    pub(crate) fn take_joined(&mut self, chunk: ChunkId, token: ChunkToken) -> Vec<(NodeId, OpId)> {
        self.state.shared_reads.end(chunk, token)
    }

    /// Reads a range of a copy on this disk. A copy that turns out to be damaged is repaired.
    pub(crate) fn read(&mut self, waiter: ChunkWaiter, partition: Partition, id: ChunkId, from: u32, length: u32) {
        let range = PieceRange {
            id: PieceId::of_copy(partition, id),
            from,
            length,
            with_checksums: false,
        };
        let Some(token) = self.begin_or_join_read(waiter, MemberRead::Chunk(range, self.io().class)) else {
            return;
        };
        self.io_mut().storage.read_chunk(token, partition, id, from, length);
    }

    /// Reads a range of a copy or a fragment on this disk, like [`Self::read`].
    pub(crate) fn read_piece(&mut self, waiter: ChunkWaiter, range: PieceRange) {
        let Some(token) = self.begin_or_join_read(waiter, MemberRead::Piece(range, self.io().class)) else {
            return;
        };
        self.io_mut().storage.read_piece(token, range);
    }

    /// Asks the store to check the next batch of chunks for a scrub.
    pub(crate) fn scrub(&mut self, op: OpId, request: ScrubRequest) {
        let token = self.state.token(ChunkWaiter::Own(op), DiskClass::Background);
        self.io_mut().storage.scrub_chunks(token, request);
    }

    /// Whether the disk is still working on a request of this operation of a member.
    pub(crate) fn is_serving(&self, member: NodeId, op: OpId) -> bool {
        let mut waiters = self.state.waiting.values();
        waiters.any(|waiter| matches!(*waiter, ChunkWaiter::Member(by, of, _) if (by, of) == (member, op)))
    }

    pub(crate) fn is_reading(&self, id: PieceId) -> bool {
        self.state.reads.values().any(|(range, _)| range.id == id)
    }

    /// Removes and returns the waiter of a chunk operation that the disk has completed.
    pub(crate) fn take_waiter(&mut self, token: ChunkToken) -> Option<ChunkWaiter> {
        self.state.waiting.remove(&token)
    }

    /// Removes a read that the disk has completed, and returns the range that it asked for.
    pub(crate) fn take_read(&mut self, token: ChunkToken) -> Option<PieceRange> {
        self.state.reads.remove(&token).map(|(range, _)| range)
    }

    /// How long the oldest read for a client has waited for this disk, in microseconds.
    pub(crate) fn longest_read_wait_us(&self) -> u64 {
        let oldest = self
            .state
            .reads
            .iter()
            .find(|(token, _)| token.class() == DiskClass::Client);
        oldest.map_or(0, |(_, (_, begun_us))| self.now().mono_us.saturating_sub(*begun_us))
    }

    /// The chunk that the operation with this token writes, and its commit deadline.
    pub(crate) fn written_by(&self, token: ChunkToken) -> Option<(Partition, ChunkId, u64)> {
        let change = self.state.changes.get(&token)?;
        let (partition, id, _) = change.pieces.first()?;
        Some((*partition, *id, change.deadline_ms?))
    }

    /// Ends the write or removal with this token, whether it succeeded or not. Returns the partition and
    /// bucket of a chunk that was sent to this node as a home.
    pub(crate) fn finish_change(&mut self, token: ChunkToken, has_succeeded: bool) {
        let entries = self.io_mut().storage.take_changed_entries(token);
        let Some(change) = self.state.changes.remove(&token) else {
            return;
        };
        for entry in entries.iter().flatten() {
            self.update_sums(token, entry, change.is_write());
        }
        for (partition, chunk, piece) in change.pieces {
            if entries.is_none() {
                self.state.sums.forget(partition, chunk);
            }
            self.state.shared_reads.note_change(chunk);
            self.state.pieces.strays.asleep.remove(&partition);
            if has_succeeded {
                self.state.pieces.forget(chunk, piece);
                self.state.pieces.making.note_change(partition, chunk);
            }
        }
    }

    /// Whether a chunk of a partition is being written or removed.
    pub(crate) fn are_changing(&self, partition: Partition) -> bool {
        self.changing().any(|(of, _)| of == partition)
    }

    /// Whether a piece that was sent in an earlier layout is still on its way into a partition (rule E8).
    pub(crate) fn awaits_earlier_write(&self, partition: Partition) -> bool {
        let is_earlier = |change: &&Change| change.is_write() && change.stamp != self.layout().stamp();
        let mut earlier = self.state.changes.values().filter(is_earlier);
        earlier.any(|change| change.pieces.iter().any(|(of, ..)| *of == partition))
    }

    /// Whether any piece of a chunk is being written or removed.
    pub(crate) fn is_changing(&self, chunk: ChunkId) -> bool {
        self.changing().any(|(_, other)| other == chunk)
    }

    pub(crate) fn is_being_written(&self, id: PieceId) -> bool {
        self.has_change(id, true)
    }

    pub(crate) fn is_being_removed(&self, id: PieceId) -> bool {
        self.has_change(id, false)
    }

    fn has_change(&self, id: PieceId, is_write: bool) -> bool {
        let changes = self
            .state
            .changes
            .values()
            .filter(|change| change.is_write() == is_write);
        let mut pieces = changes.flat_map(|change| &change.pieces);
        pieces.any(|(_, chunk, piece)| *chunk == id.chunk && piece.is_none_or(|piece| piece == id.piece))
    }

    pub(super) fn changing(&self) -> impl Iterator<Item = (Partition, ChunkId)> + '_ {
        let pieces = self.state.changes.values().flat_map(|change| &change.pieces);
        pieces.map(|(partition, chunk, _)| (*partition, *chunk))
    }

    /// Up to `count_max` chunks of a partition with ids above `after`, in their order.
    #[track_caller]
    pub(crate) fn list(
        &self,
        partition: Partition,
        after: Option<ChunkId>,
        count_max: usize,
    ) -> Result<Vec<StoredChunk>, ReadError> {
        self.io().storage.chunks(partition, after, count_max)
    }

    /// What this disk holds of a chunk.
    #[track_caller]
    pub(crate) fn stored(&self, partition: Partition, id: ChunkId) -> Result<Option<StoredChunk>, ReadError> {
        let before = last_chunk_before(partition, &chunk_key(partition, id));
        let found = self.io().storage.chunks(partition, before, 1)?;
        Ok(found.into_iter().find(|chunk| chunk.header.id == id))
    }

    /// The header of a chunk, if this disk holds a copy of it.
    #[track_caller]
    pub(crate) fn header(&self, partition: Partition, id: ChunkId) -> Result<Option<ChunkHeader>, ReadError> {
        let copy = self.stored(partition, id)?.filter(|chunk| chunk.holds(Piece::Copy));
        Ok(copy.map(|chunk| chunk.header))
    }
}
