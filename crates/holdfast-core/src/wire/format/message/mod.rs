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
//! for clients; `replica`, `multipart` and `walk` for homes; `chunk` for large bodies; `announce`, `find` and
//! `gc` for the rest.

pub(crate) mod announce;
pub(crate) mod answer;
mod chunk;
pub(crate) mod fault;
pub(crate) mod find;
pub(crate) mod gc;
mod header;
pub(crate) mod multipart;
pub(crate) mod replica;
pub(crate) mod request;
pub(crate) mod upload;
pub(crate) mod walk;

use alloc::vec::Vec;
use bytes::Bytes;

use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::wire::format::field::{Field, read_added, read_all, write_added, write_list};
use crate::wire::format::limit::{PAYLOAD_BYTES_MAX, ROW_KEY_BYTES_MAX};
use crate::wire::format::message::header::{HEADER_BYTES, read_header, write_header};
use crate::wire::message::{Envelope, Message, WalkKind};
use crate::wire::request::{Answer, Request};

pub use chunk::piece_to_store;

/// The first byte of every message head. Later format levels only add tags, so it stays 1.
pub const HEAD_VERSION: u8 = 1;

/// The shortest head has only its version, the header and the tag.
pub const HEAD_BYTES_MIN: usize = 1 + HEADER_BYTES + 1;

#[must_use]
pub fn encode(envelope: &Envelope) -> (Vec<u8>, Bytes) {
    let mut head = Encoder::with_capacity(capacity_of(&envelope.message));
    head.u8(HEAD_VERSION);
    write_header(&mut head, &envelope.header);
    head.u8(tag_of(&envelope.message));
    write_message(&mut head, &envelope.message);
    (head.into_vec(), payload_of(&envelope.message))
}

pub fn decode(head: Bytes, payload: Bytes) -> Result<Envelope, DecodeError> {
    let mut reader = Decoder::over_frame(&head);
    match reader.u8()? {
        HEAD_VERSION => {}
        version => {
            return Err(DecodeError::UnknownVersion {
                what: "message",
                version,
            });
        }
    }
    let header = read_header(&mut reader)?;
    let mut payload = Payload(payload);
    let tag = reader.u8()?;
    let message = match tag {
        WRITE_CHUNK..=READ_CHUNK_REPLY | PIECE | PIECE_REPLY => chunk::read_message(tag, &mut reader, &mut payload)?,
        WRITE..=FORWARD_REPLY | ROUND..=LAYOUT_REPLY => read_object_message(tag, &mut reader, &mut payload)?,
        _ => read_range_message(tag, &mut reader)?,
    };
    reader.finish()?;
    payload.finish()?;
    Ok(Envelope { header, message })
}

const WRITE: u8 = 1;

const WRITE_REPLY: u8 = 2;

const READ: u8 = 3;

const READ_REPLY: u8 = 4;

const FORWARD: u8 = 5;

const FORWARD_REPLY: u8 = 6;

const WRITE_CHUNK: u8 = 7;

const WRITE_CHUNK_REPLY: u8 = 8;

const READ_CHUNK: u8 = 9;

const READ_CHUNK_REPLY: u8 = 10;

const LIST: u8 = 11;

const LIST_REPLY: u8 = 12;

const WRITE_MULTIPART: u8 = 13;

const WRITE_MULTIPART_REPLY: u8 = 14;

const READ_MULTIPART: u8 = 15;

const READ_MULTIPART_REPLY: u8 = 16;

const COUNT: u8 = 17;

const COUNT_REPLY: u8 = 18;

const COMPARE: u8 = 19;

const COMPARE_REPLY: u8 = 20;

const GC_REQUEST: u8 = 21;

const GC_REPLY: u8 = 22;

const GO_AHEAD_REQUEST: u8 = 23;

const GO_AHEAD_GRANT: u8 = 24;

const ANNOUNCE: u8 = 25;

const ANNOUNCED: u8 = 26;

const FIND: u8 = 27;

const FIND_REPLY: u8 = 28;
const ROUND: u8 = 29;
const ROUND_REPLY: u8 = 30;
const LAYOUT: u8 = 31;
const LAYOUT_REPLY: u8 = 32;
const LIST_CURRENT: u8 = 33;
const LIST_VERSIONS: u8 = 34;
const PIECE: u8 = 35;
const PIECE_REPLY: u8 = 36;
const LIST_SKIPPING: u8 = 37;

/// The message tags of a listing request, in the order of [`WalkKind`].
const LIST_OF_KIND: [u8; 3] = [LIST, LIST_CURRENT, LIST_VERSIONS];

const fn tag_of(message: &Message) -> u8 {
    match message {
        Message::Write(_) => WRITE,
        Message::WriteReply { .. } => WRITE_REPLY,
        Message::Read { .. } => READ,
        Message::ReadReply { .. } => READ_REPLY,
        Message::Forward { .. } => FORWARD,
        Message::ForwardReply { .. } => FORWARD_REPLY,
        Message::WriteChunk { .. } => WRITE_CHUNK,
        Message::WriteChunkReply { .. } => WRITE_CHUNK_REPLY,
        Message::ReadChunk { .. } => READ_CHUNK,
        Message::ReadChunkReply { .. } => READ_CHUNK_REPLY,
        Message::List { walk, .. } if walk.skips_runs => LIST_SKIPPING,
        Message::List { walk, .. } => LIST_OF_KIND[walk.kind as usize],
        Message::ListReply { .. } => LIST_REPLY,
        Message::WriteMultipart { .. } => WRITE_MULTIPART,
        Message::WriteMultipartReply { .. } => WRITE_MULTIPART_REPLY,
        Message::ReadMultipart { .. } => READ_MULTIPART,
        Message::ReadMultipartReply { .. } => READ_MULTIPART_REPLY,
        Message::Count { .. } => COUNT,
        Message::CountReply { .. } => COUNT_REPLY,
        Message::Compare { .. } => COMPARE,
        Message::CompareReply { .. } => COMPARE_REPLY,
        Message::GcRequest { .. } => GC_REQUEST,
        Message::GcReply { .. } => GC_REPLY,
        Message::GoAheadRequest { .. } => GO_AHEAD_REQUEST,
        Message::GoAheadGrant { .. } => GO_AHEAD_GRANT,
        Message::Announce { .. } => ANNOUNCE,
        Message::Announced { .. } => ANNOUNCED,
        Message::Find { .. } => FIND,
        Message::FindReply { .. } => FIND_REPLY,
        Message::Round { .. } => ROUND,
        Message::RoundReply { .. } => ROUND_REPLY,
        Message::Layout { .. } => LAYOUT,
        Message::LayoutReply { .. } => LAYOUT_REPLY,
        Message::Piece { .. } => PIECE,
        Message::PieceReply { .. } => PIECE_REPLY,
    }
}

/// The one big body of a message: a chunk, a fragment or a range of one, also within a forwarded request
/// or its answer.
fn payload_of(message: &Message) -> Bytes {
    match message {
        Message::Forward { request, .. } => match &request.what {
            Request::WriteChunk(chunk) => chunk.body.clone(),
            _ => Bytes::new(),
        },
        Message::ForwardReply {
            answer: Answer::ChunkRead(body),
            ..
        } => body.clone(),
        _ => chunk::body_of(message).cloned().unwrap_or_default(),
    }
}

/// The payload of a message that is being decoded. The message's head says how long it must be.
pub(crate) struct Payload(Bytes);

impl Payload {
    /// Writes the length of a body that travels as the payload.
    fn write_length(to: &mut Encoder, body: &Bytes) {
        to.count(body.len());
    }

    /// Returns the payload as a body, after checking its length against the next number in the head.
    fn take(&mut self, from: &mut Decoder<'_>) -> Result<Bytes, DecodeError> {
        let length = from.varint()?;
        if length > PAYLOAD_BYTES_MAX as u64 {
            return Err(DecodeError::TooLong { what: "payload" });
        }
        match length.cmp(&(self.0.len() as u64)) {
            core::cmp::Ordering::Equal => Ok(core::mem::take(&mut self.0)),
            core::cmp::Ordering::Greater => Err(DecodeError::Truncated),
            core::cmp::Ordering::Less => Err(DecodeError::TrailingBytes),
        }
    }

    const fn finish(&self) -> Result<(), DecodeError> {
        if self.0.is_empty() {
            Ok(())
        } else {
            Err(DecodeError::TrailingBytes)
        }
    }
}

/// Writes the fields of a message, which follow its tag.
fn write_message(to: &mut Encoder, message: &Message) {
    match message {
        Message::Write(write) => write.write(to),
        Message::WriteReply { op, result } => write_reply(to, op, result),
        Message::Read {
            op,
            place,
            known,
            bodies,
            to_merge,
            versions,
        } => {
            op.write(to);
            place.write(to);
            known.write(to);
            bodies.write(to);
            write_added(to, versions.as_ref());
            to.flag(*to_merge);
        }
        Message::ReadReply { op, result } => write_reply(to, op, result),
        Message::Forward {
            op,
            granted_up_to,
            request,
        } => {
            op.write(to);
            granted_up_to.write(to);
            request::write_client_request(to, request);
        }
        Message::ForwardReply { op, answer } => {
            op.write(to);
            answer::write_answer(to, answer);
        }
        Message::WriteChunk { .. }
        | Message::WriteChunkReply { .. }
        | Message::ReadChunk { .. }
        | Message::ReadChunkReply { .. }
        | Message::Piece { .. }
        | Message::PieceReply { .. } => chunk::write_message(to, message),
        Message::List { op, walk, shards } => {
            op.write(to);
            walk.write(to);
            shards.write(to);
        }
        Message::ListReply { op, result } => write_reply(to, op, result),
        Message::WriteMultipart { op, rows, check_open } => {
            op.write(to);
            rows.write(to);
            to.flag(*check_open);
        }
        Message::WriteMultipartReply { op, result } => write_reply(to, op, result),
        Message::ReadMultipart { op, ranges, count_max } => {
            op.write(to);
            ranges.write(to);
            to.u32(*count_max);
        }
        Message::ReadMultipartReply { op, result } => write_reply(to, op, result),
        Message::Count { op, bucket, partitions } => {
            op.write(to);
            bucket.write(to);
            write_list(to, partitions);
        }
        Message::CountReply { op, result } => write_reply(to, op, result),
        Message::Compare {
            op,
            what,
            from,
            to: end,
            fingerprint,
        } => {
            op.write(to);
            what.write(to);
            to.bytes(from);
            to.bytes(end);
            fingerprint.write(to);
        }
        Message::CompareReply { op, result } => write_reply(to, op, result),
        Message::Round { op, ask } => write_reply(to, op, ask),
        Message::RoundReply { op, result } => write_reply(to, op, result),
        Message::Layout { op, ask } => write_reply(to, op, ask),
        Message::LayoutReply { op, result } => write_reply(to, op, result),
        Message::GcRequest { .. }
        | Message::GcReply { .. }
        | Message::GoAheadRequest { .. }
        | Message::GoAheadGrant { .. }
        | Message::Announce { .. }
        | Message::Announced { .. }
        | Message::Find { .. }
        | Message::FindReply { .. } => write_message_between_members(to, message),
    }
}

/// Writes the fields of the messages that belong to no client's request.
fn write_message_between_members(to: &mut Encoder, message: &Message) {
    match message {
        Message::GcRequest { op, ask } => {
            op.write(to);
            ask.write(to);
        }
        Message::GcReply { op, result } => write_reply(to, op, result),
        Message::GoAheadRequest { op, forward, up_to } => {
            op.write(to);
            forward.write(to);
            up_to.write(to);
        }
        Message::GoAheadGrant { op, up_to } => {
            op.write(to);
            up_to.write(to);
        }
        Message::Announce { op, said } => {
            op.write(to);
            said.write(to);
        }
        Message::Find { op, to: position, dead } => {
            op.write(to);
            position.write(to);
            dead.write(to);
        }
        Message::FindReply { op, route } => {
            op.write(to);
            route.write(to);
        }
        Message::Announced { op, known, run } => {
            op.write(to);
            known.write(to);
            to.u64(*run);
        }
        _ => unreachable!("written by the caller"),
    }
}

/// Decodes the fields of a message about one key, or about the layout.
fn read_object_message(tag: u8, from: &mut Decoder<'_>, payload: &mut Payload) -> Result<Message, DecodeError> {
    if tag == WRITE {
        return Field::read(from).map(Message::Write);
    }
    let op = Field::read(from)?;
    Ok(match tag {
        WRITE_REPLY => Message::WriteReply {
            op,
            result: Field::read(from)?,
        },
        READ => Message::Read {
            op,
            place: Field::read(from)?,
            known: Field::read(from)?,
            bodies: Field::read(from)?,
            versions: read_added(from)?,
            to_merge: from.flag("reading to merge")?,
        },
        READ_REPLY => Message::ReadReply {
            op,
            result: Field::read(from)?,
        },
        FORWARD => Message::Forward {
            op,
            granted_up_to: Field::read(from)?,
            request: request::read_client_request(from, payload)?,
        },
        FORWARD_REPLY => Message::ForwardReply {
            op,
            answer: answer::read_answer(from, payload)?,
        },
        LAYOUT => Message::Layout {
            op,
            ask: Field::read(from)?,
        },
        LAYOUT_REPLY => Message::LayoutReply {
            op,
            result: Field::read(from)?,
        },
        ROUND => Message::Round {
            op,
            ask: Field::read(from)?,
        },
        ROUND_REPLY => Message::RoundReply {
            op,
            result: Field::read(from)?,
        },
        tag => return Err(DecodeError::BadTag { what: "message", tag }),
    })
}

/// Decodes the fields of a message about ranges of rows, garbage, a go-ahead, an announcement or a lookup.
fn read_range_message(tag: u8, from: &mut Decoder<'_>) -> Result<Message, DecodeError> {
    let op = Field::read(from)?;
    Ok(match tag {
        LIST | LIST_SKIPPING => walk::read_list(op, WalkKind::Records, tag == LIST_SKIPPING, from)?,
        LIST_CURRENT => walk::read_list(op, WalkKind::Current, false, from)?,
        LIST_VERSIONS => walk::read_list(op, WalkKind::Versions, false, from)?,
        LIST_REPLY => Message::ListReply {
            op,
            result: Field::read(from)?,
        },
        WRITE_MULTIPART => Message::WriteMultipart {
            op,
            rows: Field::read(from)?,
            check_open: from.flag("check of open uploads")?,
        },
        WRITE_MULTIPART_REPLY => Message::WriteMultipartReply {
            op,
            result: Field::read(from)?,
        },
        READ_MULTIPART => Message::ReadMultipart {
            op,
            ranges: Field::read(from)?,
            count_max: from.u32()?,
        },
        READ_MULTIPART_REPLY => Message::ReadMultipartReply {
            op,
            result: Field::read(from)?,
        },
        COUNT => Message::Count {
            op,
            bucket: Field::read(from)?,
            partitions: read_all(from, 2, Field::read)?,
        },
        COUNT_REPLY => Message::CountReply {
            op,
            result: Field::read(from)?,
        },
        COMPARE => Message::Compare {
            op,
            what: Field::read(from)?,
            from: from.slice("key of a row", ROW_KEY_BYTES_MAX)?.to_vec(),
            to: from.slice("key of a row", ROW_KEY_BYTES_MAX)?.to_vec(),
            fingerprint: Field::read(from)?,
        },
        COMPARE_REPLY => Message::CompareReply {
            op,
            result: Field::read(from)?,
        },
        GO_AHEAD_REQUEST => Message::GoAheadRequest {
            op,
            forward: Field::read(from)?,
            up_to: Field::read(from)?,
        },
        GO_AHEAD_GRANT => Message::GoAheadGrant {
            op,
            up_to: Field::read(from)?,
        },
        ANNOUNCE => Message::Announce {
            op,
            said: Field::read(from)?,
        },
        ANNOUNCED => Message::Announced {
            op,
            known: Field::read(from)?,
            run: from.u64()?,
        },
        FIND => Message::Find {
            op,
            to: Field::read(from)?,
            dead: find::read_nodes(from)?,
        },
        FIND_REPLY => Message::FindReply {
            op,
            route: Field::read(from)?,
        },
        GC_REQUEST => Message::GcRequest {
            op,
            ask: Field::read(from)?,
        },
        GC_REPLY => Message::GcReply {
            op,
            result: Field::read(from)?,
        },
        tag => return Err(DecodeError::BadTag { what: "message", tag }),
    })
}

fn write_reply(to: &mut Encoder, op: &impl Field, result: &impl Field) {
    op.write(to);
    result.write(to);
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
