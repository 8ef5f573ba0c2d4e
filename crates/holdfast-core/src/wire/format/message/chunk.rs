//! The messages about copies of chunks and pieces of coded chunks, as bytes. Their bodies travel as the payload.

use alloc::boxed::Box;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::erasure::{Checksums, ChecksumsDigest, Piece, PieceBody, PieceChecksums, PieceId, PieceRange};
use crate::types::storage::{ChunkHeader, PieceSlice, StoredChunk, StoredPiece};
use crate::wire::format::field::{Field, in_order, write_list};
use crate::wire::format::limit::PAYLOAD_BYTES_MAX;
use crate::wire::format::message::fault::{read_refusable, write_refusable};
use crate::wire::format::message::{
    HEAD_BYTES_MIN, PIECE, PIECE_REPLY, Payload, READ_CHUNK, READ_CHUNK_REPLY, WRITE_CHUNK, WRITE_CHUNK_REPLY,
    write_reply,
};
use crate::wire::message::{Message, OpId};
use crate::wire::piece_message::{HeldPieces, MakeOutcome, PieceReply, PieceRequest, WantedPiece};

/// The tag of [`PieceRequest::Write`].
const WRITE_PIECE: u8 = 0;

/// The piece that a message asks its receiver to store, read from the head alone, before the payload has arrived.
#[must_use]
pub fn piece_to_store(head: &[u8]) -> Option<(ChunkHeader, Piece)> {
    let mut from = Decoder::over_slice(head.get(HEAD_BYTES_MIN - 1..)?);
    let tag = from.u8().ok()?;
    OpId::read(&mut from).ok()?;
    match tag {
        WRITE_CHUNK => Some((Field::read(&mut from).ok()?, Piece::Copy)),
        PIECE if from.takes(WRITE_PIECE) => Field::read(&mut from).ok(),
        _ => None,
    }
}

/// The body of a message about a chunk, if it has one.
pub(super) fn body_of(message: &Message) -> Option<&Bytes> {
    match message {
        Message::WriteChunk { body, .. } | Message::ReadChunkReply { result: Ok(body), .. } => Some(body),
        Message::Piece { ask, .. } => match &**ask {
            PieceRequest::Write(_, body) => Some(&body.bytes),
            _ => None,
        },
        Message::PieceReply { reply, .. } => match &**reply {
            PieceReply::Read { result: Ok(slice), .. } => Some(&slice.bytes),
            _ => None,
        },
        _ => None,
    }
}

pub(super) fn write_message(to: &mut Encoder, message: &Message) {
    match message {
        Message::WriteChunk {
            op,
            header,
            body,
            stands_for,
        } => {
            op.write(to);
            header.write(to);
            stands_for.write(to);
            Payload::write_length(to, body);
        }
        Message::WriteChunkReply { op, result } => write_reply(to, op, result),
        Message::ReadChunk {
            op,
            partition,
            id,
            from,
            length,
        } => {
            op.write(to);
            partition.write(to);
            id.write(to);
            to.u32(*from);
            to.u32(*length);
        }
        Message::ReadChunkReply { op, result } => {
            op.write(to);
            write_refusable(to, result, Payload::write_length);
        }
        Message::Piece { op, ask } => {
            op.write(to);
            write_request(to, ask);
        }
        Message::PieceReply { op, reply } => {
            op.write(to);
            write_piece_reply(to, reply);
        }
        _ => unreachable!("written by the caller"),
    }
}

pub(super) fn read_message(tag: u8, from: &mut Decoder<'_>, payload: &mut Payload) -> Result<Message, DecodeError> {
    let op = Field::read(from)?;
    Ok(match tag {
        WRITE_CHUNK => Message::WriteChunk {
            op,
            header: Field::read(from)?,
            stands_for: Field::read(from)?,
            body: payload.take(from)?,
        },
        WRITE_CHUNK_REPLY => Message::WriteChunkReply {
            op,
            result: Field::read(from)?,
        },
        READ_CHUNK => Message::ReadChunk {
            op,
            partition: Field::read(from)?,
            id: Field::read(from)?,
            from: from.u32()?,
            length: from.u32()?,
        },
        READ_CHUNK_REPLY => Message::ReadChunkReply {
            op,
            result: read_refusable(from, |from| payload.take(from))?,
        },
        PIECE => Message::Piece {
            op,
            ask: Box::new(read_request(from, payload)?),
        },
        PIECE_REPLY => Message::PieceReply {
            op,
            reply: Box::new(read_piece_reply(from, payload)?),
        },
        tag => return Err(DecodeError::BadTag { what: "message", tag }),
    })
}

fn write_request(to: &mut Encoder, ask: &PieceRequest) {
    match ask {
        PieceRequest::Write(header, body) => {
            to.u8(WRITE_PIECE);
            header.write(to);
            body.piece.write(to);
            body.checksums.write(to);
            Payload::write_length(to, &body.bytes);
        }
        PieceRequest::Read(range) => write_reply(to, &1_u8, range),
        PieceRequest::Survey { partition, chunk, pass } => {
            to.u8(2);
            partition.write(to);
            chunk.write(to);
            to.u32(*pass);
        }
        PieceRequest::Confirm(wanted) => write_reply(to, &3_u8, wanted),
        PieceRequest::Make(wanted, held) => {
            to.u8(4);
            wanted.write(to);
            held.write(to);
        }
        PieceRequest::Remake(wanted) => write_reply(to, &5_u8, wanted),
        PieceRequest::Suspect(id) => write_reply(to, &6_u8, id),
        PieceRequest::Compared => to.u8(7),
    }
}

fn read_request(from: &mut Decoder<'_>, payload: &mut Payload) -> Result<PieceRequest, DecodeError> {
    Ok(match from.u8()? {
        WRITE_PIECE => {
            let header = read_chunk_header(from)?;
            let body = PieceBody {
                piece: Field::read(from)?,
                checksums: Field::read(from)?,
                bytes: payload.take(from)?,
            };
            PieceRequest::Write(header, body)
        }
        1 => PieceRequest::Read(Field::read(from)?),
        2 => PieceRequest::Survey {
            partition: Field::read(from)?,
            chunk: Field::read(from)?,
            pass: from.u32()?,
        },
        3 => PieceRequest::Confirm(Field::read(from)?),
        4 => PieceRequest::Make(Field::read(from)?, Field::read(from)?),
        5 => PieceRequest::Remake(Field::read(from)?),
        6 => PieceRequest::Suspect(Field::read(from)?),
        7 => PieceRequest::Compared,
        tag => {
            let what = "request about a piece";
            return Err(DecodeError::BadTag { what, tag });
        }
    })
}

fn write_piece_reply(to: &mut Encoder, reply: &PieceReply) {
    match reply {
        PieceReply::Read {
            piece,
            from,
            length,
            result,
        } => {
            to.u8(0);
            piece.write(to);
            to.u32(*from);
            to.u32(*length);
            write_refusable(to, result, |to, slice| {
                to.u32(slice.chunk_length);
                slice.digest.write(to);
                slice.record.write(to);
                Payload::write_length(to, &slice.bytes);
            });
        }
        PieceReply::Survey { pass, result } => {
            to.u8(1);
            to.u32(*pass);
            result.write(to);
        }
        PieceReply::Confirmed(digests) => write_reply(to, &2_u8, digests),
        PieceReply::Made(chunk, outcome) => {
            to.u8(3);
            chunk.write(to);
            outcome.write(to);
        }
        PieceReply::InTransit => to.u8(4),
    }
}

fn read_piece_reply(from: &mut Decoder<'_>, payload: &mut Payload) -> Result<PieceReply, DecodeError> {
    Ok(match from.u8()? {
        0 => PieceReply::Read {
            piece: Field::read(from)?,
            from: from.u32()?,
            length: from.u32()?,
            result: read_refusable(from, |from| read_slice(from, payload))?,
        },
        1 => PieceReply::Survey {
            pass: from.u32()?,
            result: Field::read(from)?,
        },
        2 => PieceReply::Confirmed(Field::read(from)?),
        3 => PieceReply::Made(Field::read(from)?, Field::read(from)?),
        4 => PieceReply::InTransit,
        tag => {
            let what = "reply about a piece";
            return Err(DecodeError::BadTag { what, tag });
        }
    })
}

fn read_slice(from: &mut Decoder<'_>, payload: &mut Payload) -> Result<PieceSlice, DecodeError> {
    Ok(PieceSlice {
        chunk_length: read_chunk_length(from)?,
        digest: Field::read(from)?,
        record: if from.flag("option")? {
            Some((read_chunk_header(from)?, Field::read(from)?))
        } else {
            None
        },
        bytes: payload.take(from)?,
    })
}

/// Refuses an oversized chunk length: a node allocates that much for a rebuild, and no payload proves the length.
const fn bounded(chunk_length: u32) -> Result<u32, DecodeError> {
    if chunk_length as usize > PAYLOAD_BYTES_MAX {
        return Err(DecodeError::TooLong { what: "chunk" });
    }
    Ok(chunk_length)
}

pub(super) fn read_chunk_length(from: &mut Decoder<'_>) -> Result<u32, DecodeError> {
    bounded(from.u32()?)
}

fn read_chunk_header(from: &mut Decoder<'_>) -> Result<ChunkHeader, DecodeError> {
    let header = ChunkHeader::read(from)?;
    bounded(header.length).map(|_| header)
}

in_order! {
    PieceId, 25: partition, chunk, piece;
    PieceChecksums, 2: of_chunk, of_parity;
    StoredPiece, 11: piece, digest;
    HeldPieces, 2: chunk, is_busy;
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

impl Field for ChecksumsDigest {
    const BYTES_MIN: usize = 8;

    fn write(&self, to: &mut Encoder) {
        to.u64(self.0);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        from.u64().map(Self)
    }
}

impl Field for PieceRange {
    const BYTES_MIN: usize = PieceId::BYTES_MIN + 4 + 4 + 1;

    fn write(&self, to: &mut Encoder) {
        self.id.write(to);
        to.u32(self.from);
        to.u32(self.length);
        to.flag(self.with_checksums);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            id: Field::read(from)?,
            from: from.u32()?,
            length: from.u32()?,
            with_checksums: from.flag("wish for checksums")?,
        })
    }
}

impl Field for WantedPiece {
    const BYTES_MIN: usize = PieceId::BYTES_MIN + 8 + 4;

    fn write(&self, to: &mut Encoder) {
        self.id.write(to);
        self.bucket.write(to);
        to.u32(self.chunk_length);
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            id: Field::read(from)?,
            bucket: Field::read(from)?,
            chunk_length: read_chunk_length(from)?,
        })
    }
}

impl Field for StoredChunk {
    const BYTES_MIN: usize = ChunkHeader::BYTES_MIN + 1 + StoredPiece::BYTES_MIN;

    fn write(&self, to: &mut Encoder) {
        self.header.write(to);
        self.pieces.write(to);
    }

    /// Decodes a stored chunk. It must have at least one piece, and the pieces must ascend so that none counts twice.
    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let header = read_chunk_header(from)?;
        let pieces = Vec::<StoredPiece>::read(from)?;
        if pieces.is_empty() || !pieces.is_sorted_by(|left, right| left.piece < right.piece) {
            return Err(DecodeError::NotCanonical { what: "list of pieces" });
        }
        Ok(Self { header, pieces })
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
            Self::Refused(refusal) => Err::<(), _>(refusal).write(to),
        }
    }

    fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let outcome = read_refusable(from, |from| match from.u8()? {
            0 => Field::read(from).map(Self::Confirmed),
            1 => Ok(Self::Unconfirmed),
            2 => Ok(Self::Pending),
            3 => Ok(Self::Short),
            tag => {
                let what = "outcome of making a piece";
                Err(DecodeError::BadTag { what, tag })
            }
        })?;
        Ok(outcome.unwrap_or_else(Self::Refused))
    }
}
