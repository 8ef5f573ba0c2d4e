//! What members say to each other about the pieces of coded chunks (rules E3 to E8). All of it is of format
//! level 6, and is sent only in a cluster whose layout has had a code, or to members that are known to have that level.

use alloc::vec::Vec;

use crate::types::erasure::{ChecksumsDigest, Piece, PieceBody, PieceId, PieceRange};
use crate::types::ids::{BucketId, ChunkId, Partition};
use crate::types::storage::{ChunkHeader, PieceSlice, StoredChunk, StoredPiece};
use crate::wire::message::Refusal;

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PieceRequest {
    /// Store this piece. The answer is a `WriteChunkReply`, once it is synced.
    Write(ChunkHeader, PieceBody),
    /// The only request that is served under any stamp, because a piece never changes.
    Read(PieceRange),
    /// Which pieces of this chunk do you hold? (rule E7)
    Survey {
        partition: Partition,
        chunk: ChunkId,
        /// Tells the answers to two surveys apart.
        pass: u32,
    },
    /// Which of these pieces are your own, and safe on your disk? (rule E6)
    Confirm(Vec<WantedPiece>),
    /// Make this piece unless you can confirm it (rule E5). The sender holds the other pieces that it names.
    Make(WantedPiece, Vec<StoredPiece>),
    /// Make this damaged piece again, also if it is a stray. A node sends this only to itself.
    Remake(WantedPiece),
    /// Blocks that were rebuilt from this parity did not match their checksums (rule E4). There is no reply.
    Suspect(PieceId),
    /// The sender has compared all chunks with the receiver, which has made what it lacked (rule E8). There is
    /// no reply.
    Compared,
}

/// A piece, and what its home needs in order to tell whether it is its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WantedPiece {
    pub id: PieceId,
    pub bucket: BucketId,
    pub chunk_length: u32,
}

impl WantedPiece {
    pub(crate) const fn of(header: &ChunkHeader, piece: Piece) -> Self {
        Self {
            id: header.piece_id(piece),
            bucket: header.owner.bucket,
            chunk_length: header.length,
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PieceReply {
    Read {
        piece: Piece,
        /// As in the request.
        from: u32,
        length: u32,
        /// [`Refusal::Absent`] if there is no such piece here.
        result: Result<PieceSlice, Refusal>,
    },
    Survey {
        pass: u32,
        result: Result<HeldPieces, Refusal>,
    },
    /// For each piece of the request, the digest of its checksums if it is confirmed.
    Confirmed(Vec<Option<ChecksumsDigest>>),
    Made(ChunkId, MakeOutcome),
    /// The answer to a read is still on its way (rule Z1). Members below level 8 cannot read this.
    InTransit,
}

/// A member's answer to a survey.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HeldPieces {
    pub chunk: Option<StoredChunk>,
    /// A piece of the chunk is being written or removed, so the answer proves nothing.
    pub is_busy: bool,
}

impl HeldPieces {
    /// Adds the pieces that a read-only disk has of the chunk (rule R6). Pieces with a different chunk length are
    /// skipped, because they could never be combined with the earlier ones.
    pub fn add(&mut self, other: StoredChunk) {
        let Some(held) = &mut self.chunk else {
            self.chunk = Some(other);
            return;
        };
        for stored in other.pieces {
            if held.header.length == other.header.length && !held.holds(stored.piece) {
                held.pieces.push(stored);
            }
        }
        held.pieces.sort_by_key(|stored| stored.piece);
    }
}

/// A request that the runtime answers, from this node's disk and the read-only disks of its host (rule R6).
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReadOnlyQuestion {
    Read(PieceRange),
    Survey {
        partition: Partition,
        chunk: ChunkId,
        pass: u32,
        /// The answer for this node's own disk.
        own: Result<HeldPieces, Refusal>,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MakeOutcome {
    Confirmed(ChecksumsDigest),
    /// The home holds the piece, but abstains (rules S1, S2).
    Unconfirmed,
    /// The home is still at it, and answers again when it is done.
    Pending,
    /// There is no copy, and too few fragments (rule E7).
    Short,
    /// [`Refusal::Absent`]: too few pieces can be reached. [`Refusal::Overloaded`]: ask again soon.
    Refused(Refusal),
}
