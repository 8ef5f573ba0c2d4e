//! Chunks of the in-memory store. Operations wait until the owner completes them, with or without a
//! fault.

use bytes::Bytes;
use holdfast_core::types::erasure::{Checksums, Piece, PieceBody, PieceId, PieceRange};
use holdfast_core::types::ids::{ChunkId, PartId, Partition};
use holdfast_core::types::storage::{
    ChunkHeader, ChunkToken, ChunkWriteError, IndexEntry, PieceSlice, ReadError, ScrubFindings, ScrubPosition,
    StoredChunk, StoredPiece,
};

use super::{MemoryStore, StoreEvent};
use crate::piece::{Comparison, NewBody, block_checksums, piece_id, push_piece};

/// A copy or a fragment in a [`MemoryStore`].
#[derive(Clone, Debug)]
pub struct MemoryPiece {
    pub header: ChunkHeader,
    pub body: PieceBody,
    /// Whether reads of the piece return [`ReadError::Corrupt`]. Its bytes are still those that were written.
    pub is_damaged: bool,
    /// The offset of a damaged piece's only rotten byte, so that other ranges can be read. `None`: all reads fail.
    rotten_byte: Option<u32>,
}

impl MemoryPiece {
    fn entry(&self) -> IndexEntry {
        self.header
            .entry(self.body.piece, self.body.checksums.of_chunk.digest())
    }

    #[must_use]
    pub const fn id(&self) -> PieceId {
        piece_id(self.header.partition, self.header.id, self.body.piece)
    }
}

#[derive(Clone, Debug)]
pub(super) enum Operation {
    Write(ChunkHeader, NewBody),
    ReadChunk(PieceRange),
    ReadPiece(PieceRange),
    RemoveChunks(Vec<(Partition, ChunkId)>),
    RemovePieces(Vec<PieceId>),
    /// One step of a scrub, starting at the segment with this number.
    Scrub(u32),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ChunkFault {
    #[default]
    None,
    /// The operation fails with an I/O error, and nothing is stored or read.
    Io,
}

/// What a chunk operation asks of a disk, with the number of bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ChunkAccess {
    Read(u64),
    Write(u64),
    Remove,
}

impl MemoryStore {
    /// The pending chunk operations with a token above `last`, oldest first.
    pub fn chunk_accesses_after(&self, last: ChunkToken) -> impl Iterator<Item = (ChunkToken, ChunkAccess)> {
        let later = self.operations.iter().filter(move |(token, _)| *token > last);
        later.map(|(token, operation)| (*token, self.access_of(operation)))
    }

    fn access_of(&self, operation: &Operation) -> ChunkAccess {
        match operation {
            Operation::Write(_, body) => ChunkAccess::Write(body.bytes().len() as u64),
            Operation::ReadChunk(range) | Operation::ReadPiece(range) => {
                let stored = self.piece(range.id).map_or(0, |stored| stored.body.bytes.len() as u32);
                ChunkAccess::Read(stored.saturating_sub(range.from).min(range.length).into())
            }
            Operation::RemoveChunks(_) | Operation::RemovePieces(_) => ChunkAccess::Remove,
            Operation::Scrub(segment) => ChunkAccess::Read(self.scrub(*segment, ChunkFault::None).read_bytes),
        }
    }

    /// Tokens of the waiting chunk operations, oldest first.
    pub fn chunk_ops_pending(&self) -> impl Iterator<Item = ChunkToken> {
        self.operations.iter().map(|(token, _)| *token)
    }

    /// Completes all waiting chunk operations in order, without faults.
    pub fn chunk_ops(&mut self) -> Vec<StoreEvent> {
        let operations = std::mem::take(&mut self.operations);
        operations
            .into_iter()
            .map(|(token, operation)| self.complete(token, operation))
            .collect()
    }

    /// Completes one chunk operation. A disk need not finish them in order. `None`: no waiting
    /// operation has this token.
    pub fn complete_chunk_op(&mut self, token: ChunkToken, fault: ChunkFault) -> Option<StoreEvent> {
        let place = self.chunk_ops_pending().position(|pending| pending == token)?;
        let (_, operation) = self.operations.remove(place)?;
        Some(match (fault, operation) {
            (ChunkFault::None, operation) => self.complete(token, operation),
            (ChunkFault::Io, Operation::Scrub(segment)) => {
                StoreEvent::ChunksScrubbed(token, self.scrub(segment, fault))
            }
            (ChunkFault::Io, Operation::Write(..)) => StoreEvent::ChunkWritten(token, Err(ChunkWriteError::Io)),
            (ChunkFault::Io, Operation::ReadChunk(_)) => StoreEvent::ChunkRead(token, Err(ReadError::Io)),
            (ChunkFault::Io, Operation::ReadPiece(_)) => StoreEvent::PieceRead(token, Err(ReadError::Io)),
            (ChunkFault::Io, Operation::RemoveChunks(_) | Operation::RemovePieces(_)) => {
                StoreEvent::ChunksRemoved(token, Err(ChunkWriteError::Io))
            }
        })
    }

    /// All pieces, damaged ones too, in the order of their ids.
    pub fn pieces(&self) -> impl Iterator<Item = &MemoryPiece> {
        self.pieces.values()
    }

    #[must_use]
    pub fn piece(&self, id: PieceId) -> Option<&MemoryPiece> {
        self.pieces.get(&id)
    }

    /// Whether the store holds this piece undamaged.
    #[must_use]
    pub fn has_piece(&self, id: PieceId) -> bool {
        self.piece(id).is_some_and(|stored| !stored.is_damaged)
    }

    /// Whether the store holds an undamaged copy of a chunk.
    #[must_use]
    pub fn has_chunk(&self, partition: Partition, id: ChunkId) -> bool {
        self.has_piece(piece_id(partition, id, Piece::Copy))
    }

    /// Damages a piece: reads return [`ReadError::Corrupt`] until it is written again. Returns false if the piece does
    /// not exist.
    pub fn corrupt_piece(&mut self, id: PieceId) -> bool {
        let Some(stored) = self.pieces.get_mut(&id) else {
            return false;
        };
        (stored.is_damaged, stored.rotten_byte) = (true, None);
        true
    }

    /// Like [`Self::corrupt_piece`], but only reads of the block with this offset in the piece fail.
    pub fn corrupt_piece_at(&mut self, id: PieceId, offset: u32) -> bool {
        let Some(stored) = self.pieces.get_mut(&id) else {
            return false;
        };
        (stored.is_damaged, stored.rotten_byte) = (true, Some(offset));
        true
    }

    /// Damages the copy of a chunk, like [`Self::corrupt_piece`].
    pub fn corrupt_chunk(&mut self, partition: Partition, id: ChunkId) -> bool {
        self.corrupt_piece(piece_id(partition, id, Piece::Copy))
    }

    /// Replaces the bytes of a piece and makes its checksums match, so that reads notice nothing. A parity fragment
    /// keeps the chunk's list of checksums; any other piece gets a changed list. Returns false if there is no such
    /// piece of this length.
    pub fn forge_piece(&mut self, id: PieceId, bytes: Bytes) -> bool {
        let block_bytes = self.block_bytes();
        let stored = self.pieces.get_mut(&id);
        let Some(MemoryPiece { header, body, .. }) = stored.filter(|stored| stored.body.bytes.len() == bytes.len())
        else {
            return false;
        };
        let blocks = block_checksums(&bytes, block_bytes);
        if id.piece.is_parity() {
            body.checksums.of_parity = blocks;
        } else {
            let first = id.piece.run(header.length, block_bytes).start.div_ceil(block_bytes) as usize;
            let mut list = body.checksums.of_chunk.0.to_vec();
            list[first..first + blocks.len()].copy_from_slice(&blocks);
            body.checksums.of_chunk = Checksums(list.into());
        }
        body.bytes = bytes;
        true
    }

    pub(super) fn list_chunks(
        &self,
        partition: Partition,
        after: Option<ChunkId>,
        count_max: usize,
    ) -> Vec<StoredChunk> {
        let first = after.unwrap_or(ChunkId {
            part: PartId(0),
            index: 0,
        });
        let mut chunks: Vec<StoredChunk> = Vec::new();
        for (id, stored) in self.pieces.range(piece_id(partition, first, Piece::Copy)..) {
            let is_next_chunk = chunks.last().is_none_or(|last| last.header.id != id.chunk);
            if id.partition != partition || (is_next_chunk && chunks.len() == count_max) {
                break;
            }
            if Some(id.chunk) != after {
                let (piece, digest) = (id.piece, stored.body.checksums.of_chunk.digest());
                push_piece(&mut chunks, stored.header.clone(), StoredPiece { piece, digest });
            }
        }
        chunks
    }

    fn read(&self, range: PieceRange) -> Result<Option<PieceSlice>, ReadError> {
        let Some(stored) = self.piece(range.id) else {
            return Ok(None);
        };
        let block_bytes = self.block_bytes();
        let blocks = range.from / block_bytes..range.from.saturating_add(range.length).div_ceil(block_bytes);
        if stored.is_damaged && stored.rotten_byte.is_none_or(|at| blocks.contains(&(at / block_bytes))) {
            return Err(ReadError::Corrupt);
        }
        let PieceBody { checksums, bytes, .. } = &stored.body;
        let from = (range.from as usize).min(bytes.len());
        let to = from.saturating_add(range.length as usize).min(bytes.len());
        Ok(Some(PieceSlice {
            bytes: bytes.slice(from..to),
            chunk_length: stored.header.length,
            digest: checksums.of_chunk.digest(),
            record: range.with_checksums.then(|| (stored.header.clone(), checksums.clone())),
        }))
    }

    /// Simulates one step of a scrub. Each partition stands for a segment, and the step reads the next one that has
    /// pieces.
    fn scrub(&self, from_segment: u32, fault: ChunkFault) -> Box<ScrubFindings> {
        let mut found = Box::<ScrubFindings>::default();
        let Ok(from) = u16::try_from(from_segment) else {
            return found;
        };
        let first = ChunkId {
            part: PartId(0),
            index: 0,
        };
        for (id, stored) in self.pieces.range(PieceId::of_copy(Partition(from), first)..) {
            let next = ScrubPosition {
                segment: u32::from(id.partition.0) + 1,
                doubtful: Vec::new(),
            };
            if *found.next.get_or_insert_with(|| next.clone()) != next {
                break;
            }
            found.pieces += 1;
            found.piece_bytes += stored.body.bytes.len() as u64;
            if stored.is_damaged || fault == ChunkFault::Io {
                found.suspects.push((stored.header.clone(), id.piece));
            }
        }
        found.read_bytes = found.piece_bytes;
        found
    }

    /// Verifies and stores a piece. Returns the added index entries, or `None` if the piece has replaced another.
    pub(super) fn store(
        &mut self,
        header: ChunkHeader,
        body: NewBody,
    ) -> Result<Option<Vec<IndexEntry>>, ChunkWriteError> {
        let block_bytes = self.block_bytes();
        let new = body.verify(header, block_bytes)?;
        if self.full {
            return Err(ChunkWriteError::DiskFull);
        }
        let id = new.id();
        if let Some(MemoryPiece { header, body, .. }) = self.piece(id).filter(|stored| !stored.is_damaged) {
            let blocks = body.checksums.of_piece(id.piece, header.length, block_bytes);
            match new.compare(body.checksums.of_chunk.digest(), blocks.unwrap_or_default()) {
                Comparison::Same => return Ok(Some(Vec::new())),
                Comparison::OtherList => return Err(ChunkWriteError::Mismatch),
                Comparison::OtherParity => {}
            }
        }
        let stored = MemoryPiece {
            header: new.header,
            body: new.body,
            is_damaged: false,
            rotten_byte: None,
        };
        let added = vec![stored.entry()];
        Ok(self.pieces.insert(id, stored).is_none().then_some(added))
    }

    fn remove_chunk(&mut self, partition: Partition, chunk: ChunkId) -> Vec<MemoryPiece> {
        let mut removed = Vec::new();
        while let Some((&id, _)) = self.pieces.range(piece_id(partition, chunk, Piece::Copy)..).next()
            && (id.partition, id.chunk) == (partition, chunk)
        {
            removed.extend(self.pieces.remove(&id));
        }
        removed
    }

    fn report_removed(&mut self, token: ChunkToken, removed: &[MemoryPiece]) -> StoreEvent {
        self.changed_entries
            .insert(token, removed.iter().map(MemoryPiece::entry).collect());
        StoreEvent::ChunksRemoved(token, Ok(()))
    }

    fn complete(&mut self, token: ChunkToken, operation: Operation) -> StoreEvent {
        match operation {
            Operation::Write(header, body) => {
                let stored = self.store(header, body);
                let result = stored.map(|added| self.changed_entries.extend(added.map(|added| (token, added))));
                StoreEvent::ChunkWritten(token, result)
            }
            Operation::ReadChunk(range) => {
                StoreEvent::ChunkRead(token, self.read(range).map(|found| found.map(|slice| slice.bytes)))
            }
            Operation::ReadPiece(range) => {
                StoreEvent::PieceRead(token, self.read(range).map(|found| found.map(Box::new)))
            }
            Operation::Scrub(segment) => StoreEvent::ChunksScrubbed(token, self.scrub(segment, ChunkFault::None)),
            Operation::RemoveChunks(chunks) => {
                let removed = Vec::from_iter(chunks.into_iter().flat_map(|(of, chunk)| self.remove_chunk(of, chunk)));
                self.report_removed(token, &removed)
            }
            Operation::RemovePieces(pieces) => {
                let removed = Vec::from_iter(pieces.iter().filter_map(|id| self.pieces.remove(id)));
                self.report_removed(token, &removed)
            }
        }
    }
}
