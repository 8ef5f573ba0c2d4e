//! Checks a piece that is to be written, and compares it with the stored one. The engine and the in-memory store share
//! this module, so that they decide alike (rule E4).

use bytes::Bytes;
use holdfast_core::types::erasure::{Checksums, ChecksumsDigest, Piece, PieceBody, PieceChecksums, PieceId};
use holdfast_core::types::ids::{ChunkId, Partition};
use holdfast_core::types::storage::{ChunkHeader, ChunkWriteError, StoredChunk, StoredPiece};

/// The unverified body of a copy or fragment that a writer has handed to the store.
#[derive(Clone, Debug)]
pub(crate) enum NewBody {
    /// A full copy of a chunk, whose checksums the store computes.
    Copy(Bytes),
    Piece(PieceBody),
}

impl NewBody {
    pub(crate) const fn bytes(&self) -> &Bytes {
        match self {
            Self::Copy(bytes) | Self::Piece(PieceBody { bytes, .. }) => bytes,
        }
    }

    /// Computes the piece's block checksums in one pass, and compares them with those that the writer has supplied, if
    /// any.
    pub(crate) fn verify(self, header: ChunkHeader, block_bytes: u32) -> Result<VerifiedPiece, ChunkWriteError> {
        let blocks = block_checksums(self.bytes(), block_bytes);
        let came_with_checksums = matches!(self, Self::Piece(_));
        let body = match self {
            Self::Copy(bytes) if bytes.len() != header.length as usize => return Err(ChunkWriteError::Io),
            Self::Copy(bytes) => PieceBody {
                piece: Piece::Copy,
                checksums: checksums_of_copy(&blocks),
                bytes,
            },
            Self::Piece(body) => {
                let expected = body.checksums.of_piece(body.piece, header.length, block_bytes);
                let length = body.piece.length(header.length, block_bytes);
                if expected != Some(blocks.as_slice()) || body.bytes.len() != length as usize {
                    return Err(ChunkWriteError::Mismatch);
                }
                body
            }
        };
        Ok(VerifiedPiece {
            header,
            body,
            blocks,
            came_with_checksums,
        })
    }
}

/// A piece whose bytes match its header and its checksums.
#[derive(Debug)]
pub(crate) struct VerifiedPiece {
    pub header: ChunkHeader,
    pub body: PieceBody,
    /// The checksums of this piece's own blocks.
    pub blocks: Vec<u64>,
    came_with_checksums: bool,
}

/// How a new piece compares with an undamaged stored piece that has the same id.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Comparison {
    /// The new piece counts as equal to the stored one, so the write succeeds and changes nothing.
    Same,
    /// The two pieces have different lists of the chunk's checksums. The write is refused, because the store cannot
    /// tell which list is right.
    OtherList,
    /// The two parity fragments differ. The new one replaces the old, because its writer has tested it against the
    /// chunk's checksums.
    OtherParity,
}

impl VerifiedPiece {
    pub(crate) const fn id(&self) -> PieceId {
        piece_id(self.header.partition, self.header.id, self.body.piece)
    }

    /// Compares this new piece with a stored one, given the stored digest of the chunk's checksums and the stored
    /// piece's own block checksums.
    pub(crate) fn compare(&self, digest: ChecksumsDigest, blocks: &[u64]) -> Comparison {
        if !self.came_with_checksums {
            Comparison::Same
        } else if digest != self.body.checksums.of_chunk.digest() {
            Comparison::OtherList
        } else if blocks == self.blocks {
            Comparison::Same
        } else {
            Comparison::OtherParity
        }
    }
}

pub(crate) const fn piece_id(partition: Partition, chunk: ChunkId, piece: Piece) -> PieceId {
    PieceId {
        partition,
        chunk,
        piece,
    }
}

/// Adds a piece to a list of chunks. Pieces must come in the order of their ids.
pub(crate) fn push_piece(chunks: &mut Vec<StoredChunk>, header: ChunkHeader, piece: StoredPiece) {
    match chunks.last_mut() {
        Some(last) if last.header.id == header.id => last.pieces.push(piece),
        _ => chunks.push(StoredChunk {
            header,
            pieces: vec![piece],
        }),
    }
}

pub(crate) fn checksums_of_copy(blocks: &[u64]) -> PieceChecksums {
    PieceChecksums {
        of_chunk: Checksums(blocks.into()),
        of_parity: Vec::new(),
    }
}

pub(crate) fn block_checksums(bytes: &[u8], block_bytes: u32) -> Vec<u64> {
    bytes.chunks(block_bytes as usize).map(block_checksum).collect()
}

pub(crate) fn block_checksum(block: &[u8]) -> u64 {
    crc_fast::checksum(crc_fast::CrcAlgorithm::Crc64Nvme, block)
}
