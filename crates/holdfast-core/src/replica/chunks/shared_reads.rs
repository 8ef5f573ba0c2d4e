//! Joins a member's read to an equal one that already waits for this disk (rule Q2), so that a repeated request
//! costs no second seek.
//!
//! **Invariant**: no read joins one that began before a write or removal of its chunk ended. It could otherwise be
//! told that a piece is absent which this node has confirmed.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::types::disk_class::DiskClass;
use crate::types::erasure::PieceRange;
use crate::types::ids::{ChunkId, NodeId};
use crate::types::storage::ChunkToken;
use crate::wire::message::OpId;

/// The most readers that share one disk read. Further ones get their own, so the disk queue's limit bounds them too.
const READERS_MAX: usize = 8;

/// The range and disk priority of a read. Only equal reads are coalesced, so no client waits for a background read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum MemberRead {
    Chunk(PieceRange, DiskClass),
    Piece(PieceRange, DiskClass),
}

impl MemberRead {
    pub(super) const fn range(self) -> PieceRange {
        let (Self::Chunk(range, _) | Self::Piece(range, _)) = self;
        range
    }
}

struct SharedRead {
    /// The read that others may join, or `None` if the chunk has changed since the read began.
    read: Option<MemberRead>,
    first: (NodeId, OpId),
    joined: Vec<(NodeId, OpId)>,
}

#[derive(Default)]
pub(super) struct SharedReads(BTreeMap<(ChunkId, ChunkToken), SharedRead>);

impl SharedReads {
    fn of_chunk(&mut self, chunk: ChunkId) -> impl Iterator<Item = &mut SharedRead> {
        let tokens = (chunk, ChunkToken(0))..=(chunk, ChunkToken(u64::MAX));
        self.0.range_mut(tokens).map(|(_, shared)| shared)
    }

    pub(super) fn begin(&mut self, token: ChunkToken, read: MemberRead, first: (NodeId, OpId)) {
        let (chunk, read, joined) = (read.range().id.chunk, Some(read), Vec::new());
        self.0.insert((chunk, token), SharedRead { read, first, joined });
    }

    /// Joins `reader` to an equal pending read, and returns whether one will answer it.
    pub(super) fn join(&mut self, read: MemberRead, reader: (NodeId, OpId)) -> bool {
        for shared in self
            .of_chunk(read.range().id.chunk)
            .filter(|shared| shared.read == Some(read))
        {
            if shared.first == reader || shared.joined.contains(&reader) {
                return true;
            }
            if shared.joined.len() + 1 < READERS_MAX {
                shared.joined.push(reader);
                return true;
            }
        }
        false
    }

    pub(super) fn note_change(&mut self, chunk: ChunkId) {
        self.of_chunk(chunk).for_each(|shared| shared.read = None);
    }

    /// Ends a shared read, and returns the readers that have joined it after the first.
    pub(super) fn end(&mut self, chunk: ChunkId, token: ChunkToken) -> Vec<(NodeId, OpId)> {
        self.0
            .remove(&(chunk, token))
            .map(|shared| shared.joined)
            .unwrap_or_default()
    }
}
