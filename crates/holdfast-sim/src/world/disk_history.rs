//! What a disk has been through: the pieces that it has stored, read and removed. `truth/row_history.rs` has its rows.
//!
//! A claim is judged when it is sent, and the disk may have changed since it was made. The history tells a claim that has
//! become outdated from one that was never true.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use holdfast_core::node::Input;
use holdfast_core::types::damage::REFILLING_KEY;
use holdfast_core::types::erasure::{Piece, PieceId, PieceRange};
use holdfast_core::types::ids::ChunkId;
use holdfast_core::types::storage::{ChunkToken, ReadError, Space, Storage, WriteSeq};
use holdfast_store::MemoryStore;

/// The key of a member's vote for the next layout in [`Space::Meta`].
pub const LAYOUT_VOTE_KEY: &[u8] = b"layout-vote";

/// A write or the removal of a row.
#[derive(Debug)]
pub struct RowWrite {
    pub seq: WriteSeq,
    pub space: Space,
    pub key: Vec<u8>,
    /// `None` if the row was missing or damaged.
    pub before: Option<Bytes>,
    pub after: Option<Bytes>,
}

#[derive(Clone, Debug)]
pub enum PieceOperation {
    Read(PieceRange),
    Write(PieceId),
    /// The removal of single pieces, which other members have confirmed.
    Drop(Vec<PieceId>),
    /// The removal of all pieces of garbage.
    Collect(Vec<ChunkId>),
}

#[derive(Debug, Default)]
pub struct DiskHistory {
    /// The votes for layouts, ends of refills and removals of compared rows in the present step.
    pub new_rows: Vec<RowWrite>,
    /// The operations on pieces that the present step has begun.
    pub new_operations: Vec<PieceOperation>,
    pending: BTreeMap<ChunkToken, PieceOperation>,
    /// The pieces that the present process has found corrupt, and has not written since.
    found_corrupt: BTreeSet<PieceId>,
    /// When each piece was last written, or read completely.
    verified_us: BTreeMap<PieceId, u64>,
    /// The batches in which the present process has removed each row of the worklist of strays.
    delistings: BTreeMap<Vec<u8>, Vec<WriteSeq>>,
}

impl DiskHistory {
    /// Notes a change of a row before the store makes it.
    pub(super) fn note_row(&mut self, store: &MemoryStore, space: Space, key: &[u8], after: Option<&Bytes>) {
        let seq = WriteSeq(store.last_write().0 + 1);
        if space == Space::Strays && after.is_none() {
            self.delistings.entry(key.to_vec()).or_default().push(seq);
        }
        let is_judged = match (space, after) {
            (Space::Meta, Some(_)) => key == LAYOUT_VOTE_KEY,
            (Space::Meta, None) => key == REFILLING_KEY,
            (Space::Rows | Space::Uploads | Space::Parts, None) => true,
            _ => false,
        };
        if !is_judged {
            return;
        }
        let before = store.get(space, key).ok().flatten();
        self.new_rows.push(RowWrite {
            seq,
            space,
            key: key.to_vec(),
            before,
            after: after.cloned(),
        });
    }

    pub(super) fn begin(&mut self, token: ChunkToken, operation: PieceOperation) {
        self.new_operations.push(operation.clone());
        self.pending.insert(token, operation);
    }

    /// Notes the end of an operation, if the node is told of one by this input.
    pub(crate) fn note_input(&mut self, now_us: u64, store: &MemoryStore, input: &Input) {
        let (token, is_done, is_corrupt) = match input {
            Input::ChunkWritten(token, result) | Input::ChunksRemoved(token, result) => (token, result.is_ok(), false),
            Input::ChunkRead(token, result) => {
                (token, matches!(result, Ok(Some(_))), *result == Err(ReadError::Corrupt))
            }
            Input::PieceRead(token, result) => {
                (token, matches!(result, Ok(Some(_))), *result == Err(ReadError::Corrupt))
            }
            _ => return,
        };
        let is_whole = |range: &PieceRange| {
            let length = store.piece(range.id).map_or(0, |stored| stored.body.bytes.len());
            range.from == 0 && range.length as usize >= length
        };
        match self.pending.remove(token) {
            Some(PieceOperation::Read(range)) if is_corrupt => _ = self.found_corrupt.insert(range.id),
            Some(PieceOperation::Read(range)) if is_done && is_whole(&range) => {
                self.verified_us.insert(range.id, now_us);
            }
            Some(PieceOperation::Write(id)) if is_done => {
                self.found_corrupt.remove(&id);
                self.verified_us.insert(id, now_us);
            }
            _ => {}
        }
    }

    /// The end of a process takes its pending operations along, and its knowledge of damage.
    pub(crate) fn note_start(&mut self) {
        self.pending.clear();
        self.found_corrupt.clear();
        self.delistings.clear();
    }

    /// Whether a batch that is later than `after` has removed this row of the worklist of strays, and is synced.
    #[must_use]
    pub fn has_delisted_durably(&self, store: &MemoryStore, key: &[u8], after: WriteSeq) -> bool {
        let mut batches = self.delistings.get(key).into_iter().flatten();
        batches.any(|seq| after < *seq && *seq <= store.last_synced())
    }

    #[must_use]
    pub fn has_found_corrupt(&self, id: PieceId) -> bool {
        self.found_corrupt.contains(&id)
    }

    /// Whether the disk has written a piece, or read all of it, at this time or later.
    #[must_use]
    pub fn has_verified_since(&self, id: PieceId, since_us: u64) -> bool {
        self.verified_us.get(&id).is_some_and(|at_us| *at_us >= since_us)
    }

    #[must_use]
    pub fn is_removing(&self, id: PieceId) -> bool {
        self.changes(id.chunk, Some(id.piece))
            .any(|change| !matches!(change, PieceOperation::Write(_)))
    }

    /// Whether any piece of a chunk is being written or removed.
    #[must_use]
    pub fn is_changing(&self, chunk: ChunkId) -> bool {
        self.changes(chunk, None).next().is_some()
    }

    fn changes(&self, chunk: ChunkId, piece: Option<Piece>) -> impl Iterator<Item = &PieceOperation> {
        let is_meant = move |id: &PieceId| id.chunk == chunk && piece.is_none_or(|piece| piece == id.piece);
        self.pending.values().filter(move |operation| match operation {
            PieceOperation::Read(_) => false,
            PieceOperation::Write(id) => is_meant(id),
            PieceOperation::Drop(ids) => ids.iter().any(is_meant),
            PieceOperation::Collect(chunks) => chunks.contains(&chunk),
        })
    }
}
