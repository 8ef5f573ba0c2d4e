//! The messages about pieces of chunks, as bytes. Their bodies travel as the payload.

use alloc::vec::Vec;

use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::erasure::{Checksums, ChecksumsDigest, Piece, PieceBody, PieceChecksums, PieceId, PieceRange};
use crate::types::storage::{ChunkHeader, PieceSlice, StoredChunk, StoredPiece};
use crate::wire::format::encoding::{Checked, Encoding, Optional, Payload, Plain};
use crate::wire::format::field::{Field, write_list};
use crate::wire::format::limit::PAYLOAD_BYTES_MAX;
use crate::wire::format::table::{in_order, tagged};
use crate::wire::message::Refusal;
use crate::wire::piece_message::{HeldPieces, MakeOutcome, PieceReply, PieceRequest, WantedPiece};

/// The tag of [`PieceRequest::Write`].
pub(super) const WRITE_PIECE: u8 = 0;

/// Refuses an oversized chunk length: a node allocates that much for a rebuild, and no payload proves the length.
const fn check_length(chunk_length: u32) -> Result<(), DecodeError> {
    if chunk_length as usize > PAYLOAD_BYTES_MAX {
        return Err(DecodeError::TooLong { what: "chunk" });
    }
    Ok(())
}

pub(super) const CHUNK_LENGTH: Checked<Plain, u32> = Checked(Plain, |length| check_length(*length));

const CHUNK_HEADER: Checked<Plain, ChunkHeader> = Checked(Plain, |header| check_length(header.length));

/// A stored chunk must have at least one piece, and the pieces must ascend so that none counts twice.
const STORED_PIECES: Checked<Plain, Vec<StoredPiece>> = Checked(Plain, |pieces| {
    if pieces.is_empty() || !pieces.is_sorted_by(|left, right| left.piece < right.piece) {
        return Err(DecodeError::NotCanonical { what: "list of pieces" });
    }
    Ok(())
});

tagged! {
    PieceRequest, "request about a piece":
    WRITE_PIECE Write(header as CHUNK_HEADER, body as BytesInPayload);
    1 Read(range);
    2 Survey { partition, chunk, pass };
    3 Confirm(wanted);
    4 Make(wanted, held);
    5 Remake(wanted);
    6 Suspect(id);
    7 Compared;
}

tagged! {
    PieceReply, "reply about a piece":
    0 Read { piece, from, length, result };
    1 Survey { pass, result };
    2 Confirmed(digests);
    3 Made(chunk, outcome);
    4 InTransit;
}

in_order! {
    ChunkHeader: id, partition, owner, length, commit_deadline_ms;
    ChecksumsDigest: 0;
    PieceId: partition, chunk, piece;
    PieceChecksums: of_chunk, of_parity;
    PieceRange: id, from, length, with_checksums;
    PieceSlice: chunk_length as CHUNK_LENGTH, digest, record as Optional((CHUNK_HEADER, Plain)), bytes as Payload;
    WantedPiece: id, bucket, chunk_length as CHUNK_LENGTH;
    StoredPiece: piece, digest;
    StoredChunk: header as CHUNK_HEADER, pieces as STORED_PIECES;
    HeldPieces: chunk, is_busy;
}

/// A piece in a message. In a salvage's batch, its bytes stand in line instead.
struct BytesInPayload;

impl Encoding<PieceBody> for BytesInPayload {
    const BYTES_MIN: usize = PieceBody::BYTES_MIN;

    fn write(&self, body: &PieceBody, to: &mut Encoder) {
        body.piece.write(to);
        body.checksums.write(to);
        Payload.write(&body.bytes, to);
    }

    fn read(&self, from: &mut Decoder<'_>) -> Result<PieceBody, DecodeError> {
        Ok(PieceBody {
            piece: Field::read(from)?,
            checksums: Field::read(from)?,
            bytes: Payload.read(from)?,
        })
    }
}

impl Field for Piece {
    const BYTES_MIN: usize = 3;

    fn write(&self, to: &mut Encoder) {
        to.raw(&self.to_bytes());
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Self::from_bytes(from.array()?).ok_or(DecodeError::Unsupported { what: "piece" })
    }
}

impl Field for Checksums {
    const BYTES_MIN: usize = 1;

    fn write(&self, to: &mut Encoder) {
        write_list(to, &self.0);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Vec::<u64>::read(from).map(|list| Self(list.into()))
    }
}

impl Field for MakeOutcome {
    const BYTES_MIN: usize = 1;

    /// Encodes the outcome like a `Result<_, Refusal>` whose value is the kind of outcome.
    fn write(&self, to: &mut Encoder) {
        match *self {
            Self::Confirmed(digest) => {
                to.raw(&[0, 0]);
                digest.write(to);
            }
            Self::Unconfirmed => to.raw(&[0, 1]),
            Self::Pending => to.raw(&[0, 2]),
            Self::Short => to.raw(&[0, 3]),
            Self::Refused(refusal) => refusal.write(to),
        }
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(match <Result<u8, Refusal>>::read(from)? {
            Ok(0) => Self::Confirmed(Field::read(from)?),
            Ok(1) => Self::Unconfirmed,
            Ok(2) => Self::Pending,
            Ok(3) => Self::Short,
            Ok(tag) => return Err(DecodeError::BadTag { what: "outcome", tag }),
            Err(refusal) => Self::Refused(refusal),
        })
    }
}
