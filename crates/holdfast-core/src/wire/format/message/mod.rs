//! Envelopes as bytes: what crosses the wire between nodes (rule L8).
//!
//! An envelope becomes a *head* and a *payload*. The payload is the one big body that a message may
//! carry, a chunk, and is never copied. The head holds the rest: the format level, the header at
//! fixed offsets, the tag of the message, and its fields. Small bodies are slices of the head, so
//! they keep all of it in memory.
//!
//! Later levels only add tags, so every message still begins with 1. New tags are not sent to a member that
//! gossip knows to be of a lower level. A message that cannot be decoded is dropped, and the sender times
//! out.
//!
//! The other files here hold the fields of messages, by subject: `request`, `upload`, `answer` and `fault`
//! for clients; `replica`, `multipart`, `walk` and `pull` for homes; `chunk` for large bodies; `announce`, `find` and
//! `gc` for the rest.

mod announce;
mod answer;
mod chunk;
mod fault;
mod find;
mod gc;
mod multipart;
mod pull;
mod replica;
mod request;
mod upload;
mod walk;

use alloc::vec::Vec;
use bytes::Bytes;

use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::erasure::Piece;
use crate::types::storage::ChunkHeader;
use crate::wire::format::encoding::{Added, Fallible, Payload, ROW_KEY};
use crate::wire::format::field::Field;
use crate::wire::format::message::answer::VersionFirst;
use crate::wire::format::message::chunk::WRITE_PIECE;
use crate::wire::format::message::find::NODES;
use crate::wire::format::message::walk::Walk;
use crate::wire::format::table::{in_order, tagged};
use crate::wire::message::{Envelope, Message, MessageHeader, OpId, WalkKind};

/// The first byte of every message head. Later format levels only add tags, so it stays 1.
pub const HEAD_VERSION: u8 = 1;

/// The shortest head has only its version, the header and the tag.
pub const HEAD_BYTES_MIN: usize = 1 + MessageHeader::BYTES_MIN + 1;

/// The tags of the messages that [`piece_to_store`] looks into.
const WRITE_CHUNK: u8 = 7;
const PIECE: u8 = 35;

in_order! {
    OpId: 0;
    MessageHeader: cluster, era, epoch, settings_version, request, content_ms, deadline_ms;
    Envelope: header, message;
}

tagged! {
    Message, "message":
    1 Write(write);
    2 WriteReply { op, result };
    3 Read { op, place, known, bodies, versions as Added, to_merge };
    4 ReadReply { op, result };
    5 Forward { op, granted_up_to, request };
    6 ForwardReply { op, answer as VersionFirst };
    WRITE_CHUNK WriteChunk { op, header, stands_for, body as Payload };
    8 WriteChunkReply { op, result };
    9 ReadChunk { op, partition, id, from, length };
    10 ReadChunkReply { op, result as Fallible(Payload) };
    37 List { op, walk as Walk::Skipping, shards } if walk.skips_runs;
    33 List { op, walk as Walk::Of(WalkKind::Current), shards } if walk.kind == WalkKind::Current;
    34 List { op, walk as Walk::Of(WalkKind::Versions), shards } if walk.kind == WalkKind::Versions;
    11 List { op, walk as Walk::Of(WalkKind::Records), shards };
    12 ListReply { op, result };
    13 WriteMultipart { op, rows, check_open };
    14 WriteMultipartReply { op, result };
    15 ReadMultipart { op, ranges, count_max };
    16 ReadMultipartReply { op, result };
    17 Count { op, bucket, partitions };
    18 CountReply { op, result };
    19 Compare { op, what, from as ROW_KEY, to as ROW_KEY, fingerprint };
    20 CompareReply { op, result };
    21 GcRequest { op, ask };
    22 GcReply { op, result };
    23 GoAheadRequest { op, forward, up_to };
    24 GoAheadGrant { op, up_to };
    25 Announce { op, said };
    26 Announced { op, known, run };
    27 Find { op, to, dead as NODES };
    28 FindReply { op, route };
    29 Round { op, ask };
    30 RoundReply { op, result };
    31 Layout { op, ask };
    32 LayoutReply { op, result };
    PIECE Piece { op, ask };
    36 PieceReply { op, reply };
    38 Pull { op, ask };
    39 PullReply { op, reply };
}

#[must_use]
pub fn encode(envelope: &Envelope) -> (Vec<u8>, Bytes) {
    let mut head = Encoder::with_capacity(capacity_of(&envelope.message));
    head.u8(HEAD_VERSION);
    envelope.write(&mut head);
    head.into_parts()
}

pub fn decode(head: Bytes, payload: Bytes) -> Result<Envelope, DecodeError> {
    let mut reader = Decoder::over_frame(&head, &payload);
    reader.version("message", HEAD_VERSION)?;
    let envelope = Envelope::read(&mut reader)?;
    reader.finish()?;
    Ok(envelope)
}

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

/// Estimates the length of the head, so that one allocation is enough for most messages.
fn capacity_of(message: &Message) -> usize {
    let inner = match message {
        Message::Write(write) => {
            let multipart: usize = write
                .multipart
                .iter()
                .map(|row| row.key.len() + row.value.len() + 16)
                .sum();
            replica::capacity_of_copy(&write.copy) + write.own_context.len() * 24 + write.place.key.len() + multipart
        }
        Message::ReadReply { result: Ok(read), .. } => replica::capacity_of_read(read),
        Message::Forward { request, .. } => request::capacity_of(request),
        Message::ForwardReply { answer, .. } => answer::capacity_of(answer),
        Message::ListReply { result: Ok(shards), .. } => walk::capacity_of(shards),
        Message::ReadMultipartReply { result: Ok(ranges), .. } => ranges
            .iter()
            .flat_map(|(rows, _)| rows)
            .map(|row| row.key.len() + row.value.len() + 16)
            .sum(),
        Message::Read { place, .. } => place.key.len(),
        _ => 64,
    };
    HEAD_BYTES_MIN + 64 + inner
}
