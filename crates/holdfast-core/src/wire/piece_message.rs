//! What members say to each other about the pieces of coded chunks (rules E3 to E8).

use alloc::vec::Vec;

use crate::types::erasure::{ChecksumsDigest, Piece, PieceBody, PieceId, PieceRange};
use crate::types::ids::{BucketId, ChunkId, Partition};
use crate::types::storage::{ChunkHeader, PieceSlice, StoredChunk, StoredPiece};
use crate::wire::message::Refusal;

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PieceRequest {
    /// Asks a member to store a piece. It answers with a `WriteChunkReply` once the piece is synced.
    Write(ChunkHeader, PieceBody),
    /// Asks for a range of a piece. Only this request is served under any layout version, as a piece never changes.
    Read(PieceRange),
    /// Asks which pieces of a chunk the member holds (rule E7).
    Survey {
        partition: Partition,
        chunk: ChunkId,
        /// The survey's number, which distinguishes the answers to two surveys of a chunk.
        pass: u32,
    },
    /// Asks which of the listed pieces belong on the member, and are safe on its disk (rule E6).
    Confirm(Vec<WantedPiece>),
    /// Asks a home to build its piece, unless it can confirm it (rule E5). The sender lists the pieces that it holds.
    Make(WantedPiece, Vec<StoredPiece>),
    /// Asks a node to rebuild a damaged piece, even a stray. A node sends this request only to itself.
    Remake(WantedPiece),
    /// Reports a parity fragment from which blocks were rebuilt that failed their checksums (rule E4). It has no reply.
    Suspect(PieceId),
    /// Reports that the sender has compared all chunks with the receiver, and that the receiver has built the pieces
    /// that it lacked (rule E8). There is no reply.
    Compared,
}

/// A piece's id, with the facts that a member needs to decide whether the piece belongs on it.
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
        /// The offset in the piece, repeated from the request like `length`.
        from: u32,
        length: u32,
        /// The bytes that were read, or [`Refusal::Absent`] if the member has no such piece.
        result: Result<PieceSlice, Refusal>,
    },
    Survey {
        pass: u32,
        result: Result<HeldPieces, Refusal>,
    },
    /// For each piece of the request, the digest of its checksums if the member confirms the piece.
    Confirmed(Vec<Option<ChecksumsDigest>>),
    Made(ChunkId, MakeOutcome),
    /// The answer to a read is still in transit on a slow link (rule Z1).
    InTransit,
}

/// A member's answer to a survey: the pieces of a chunk that it holds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HeldPieces {
    pub chunk: Option<StoredChunk>,
    /// Whether a piece of the chunk is being written or removed, so that the survey's answer proves nothing.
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
        /// The chunk's pieces on this node's own disk, to which those on the host's read-only disks are added.
        own: Result<HeldPieces, Refusal>,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MakeOutcome {
    Confirmed(ChecksumsDigest),
    /// The home holds the piece, but abstains (rules S1, S2).
    Unconfirmed,
    /// The home is still building the piece, and answers again when it is done.
    Pending,
    /// The piece cannot be built, because its chunk has no copy and too few fragments (rule E7).
    Short,
    /// The home has not built the piece. [`Refusal::Absent`] means that too few pieces can be reached,
    /// [`Refusal::Io`] that its disk or a source had an I/O error, [`Refusal::Damaged`] that the pieces do not fit
    /// together, and [`Refusal::Overloaded`] that the sender should retry soon.
    Refused(Refusal),
}
