//! An example of every message about pieces of coded chunks (format level 6), and the limits of their readers.

use bytes::Bytes;
use holdfast_core::types::codec::DecodeError;
use holdfast_core::types::erasure::{
    Checksums, ChecksumsDigest, Piece, PieceBody, PieceChecksums, PieceId, PieceRange,
};
use holdfast_core::types::ids::{BucketId, Partition, RequestId, Tick};
use holdfast_core::types::storage::{ChunkHeader, PieceSlice, StoredChunk, StoredPiece};
use holdfast_core::wire::format::limit::PAYLOAD_BYTES_MAX;
use holdfast_core::wire::format::message;
use holdfast_core::wire::message::{Envelope, Message, MessageHeader, OpId, Refusal};
use holdfast_core::wire::piece_message::{HeldPieces, MakeOutcome, PieceReply, PieceRequest, WantedPiece};
use holdfast_core::wire::request::{ClientRequest, ReadChunk, Request};

use crate::samples::{self, chunk_id, object_key, settings};

const OP: OpId = OpId(0x0102);
const PARTITION: Partition = Partition(0x0304);
const DIGEST: ChecksumsDigest = ChecksumsDigest(0xd1d2_d3d4_d5d6_d7d8);
const CHUNK_LENGTH: u32 = 0x0004_0506;

/// A fragment of the code 4+2.
pub fn fragment(index: u8) -> Piece {
    Piece::from_bytes([4, 2, index]).expect("a fragment")
}

fn id(piece: Piece) -> PieceId {
    PieceId {
        partition: PARTITION,
        chunk: chunk_id(),
        piece,
    }
}

pub fn chunk_header(length: u32) -> ChunkHeader {
    ChunkHeader {
        id: chunk_id(),
        partition: PARTITION,
        owner: object_key(),
        length,
        commit_deadline_ms: 0x0708,
    }
}

pub fn checksums() -> PieceChecksums {
    PieceChecksums {
        of_chunk: Checksums([0xc1, 0xc2, 0xc3, 0xc4, 0xc5].into()),
        of_parity: vec![0xe1, 0xe2],
    }
}

fn wanted(piece: Piece, chunk_length: u32) -> WantedPiece {
    WantedPiece {
        id: id(piece),
        bucket: BucketId(0xb1),
        chunk_length,
    }
}

fn stored(pieces: &[Piece]) -> Vec<StoredPiece> {
    let stored = |&piece| StoredPiece { piece, digest: DIGEST };
    pieces.iter().map(stored).collect()
}

fn ask(ask: PieceRequest) -> Message {
    let ask = Box::new(ask);
    Message::Piece { op: OP, ask }
}

fn reply(reply: PieceReply) -> Message {
    let reply = Box::new(reply);
    Message::PieceReply { op: OP, reply }
}

fn write(chunk_length: u32) -> Message {
    let body = PieceBody {
        piece: fragment(5),
        checksums: checksums(),
        bytes: Bytes::from_static(b"parity"),
    };
    ask(PieceRequest::Write(chunk_header(chunk_length), body))
}

fn read_reply(result: Result<PieceSlice, Refusal>) -> Message {
    reply(PieceReply::Read {
        piece: fragment(4),
        from: 0x0a0b,
        length: 0x0c0d,
        result,
    })
}

fn slice(chunk_length: u32, record: Option<(ChunkHeader, PieceChecksums)>) -> Message {
    read_reply(Ok(PieceSlice {
        bytes: Bytes::from_static(b"slice"),
        chunk_length,
        digest: DIGEST,
        record,
    }))
}

fn survey_reply(result: Result<HeldPieces, Refusal>) -> Message {
    reply(PieceReply::Survey { pass: 2, result })
}

fn held(chunk_length: u32, pieces: &[Piece]) -> Message {
    let chunk = Some(StoredChunk {
        header: chunk_header(chunk_length),
        pieces: stored(pieces),
    });
    survey_reply(Ok(HeldPieces { chunk, is_busy: false }))
}

fn forwarded_read(chunk_length: u32) -> Message {
    let what = Request::ReadChunk(ReadChunk {
        settings: settings(),
        id: chunk_id(),
        from: 65_536,
        length: 22,
        chunk_length: Some(chunk_length),
    });
    Message::Forward {
        op: OP,
        granted_up_to: Tick(0),
        request: ClientRequest {
            request: RequestId(0x99),
            deadline_ms: 30_000,
            what,
        },
    }
}

pub fn messages() -> Vec<(&'static str, Message)> {
    let (data, copy) = (wanted(fragment(1), CHUNK_LENGTH), wanted(Piece::Copy, CHUNK_LENGTH));
    let pieces = [Piece::Copy, fragment(3)];
    let range = PieceRange {
        id: id(fragment(4)),
        from: 0x0a0b,
        length: 0x0c0d,
        with_checksums: true,
    };
    let survey = PieceRequest::Survey {
        partition: PARTITION,
        chunk: chunk_id(),
        pass: 2,
    };
    let busy = HeldPieces {
        chunk: None,
        is_busy: true,
    };
    let record = Some((chunk_header(CHUNK_LENGTH), checksums()));
    let confirmed = PieceReply::Confirmed(vec![Some(DIGEST), None]);
    let made = |outcome| reply(PieceReply::Made(chunk_id(), outcome));
    vec![
        ("piece-write", write(CHUNK_LENGTH)),
        ("piece-read", ask(PieceRequest::Read(range))),
        ("piece-survey", ask(survey)),
        ("piece-confirm", ask(PieceRequest::Confirm(vec![data, copy]))),
        ("piece-make", ask(PieceRequest::Make(data, stored(&pieces)))),
        ("piece-remake", ask(PieceRequest::Remake(data))),
        ("piece-suspect", ask(PieceRequest::Suspect(id(fragment(4))))),
        ("piece-compared", ask(PieceRequest::Compared)),
        ("piece-reply-slice", slice(CHUNK_LENGTH, None)),
        ("piece-reply-checksums", slice(CHUNK_LENGTH, record)),
        ("piece-reply-absent", read_reply(Err(Refusal::Absent))),
        ("piece-reply-held", held(CHUNK_LENGTH, &pieces)),
        ("piece-reply-busy", survey_reply(Ok(busy))),
        ("piece-reply-abstains", survey_reply(Err(Refusal::Abstains))),
        ("piece-reply-confirmed", reply(confirmed)),
        ("piece-reply-made", made(MakeOutcome::Confirmed(DIGEST))),
        ("piece-reply-unconfirmed", made(MakeOutcome::Unconfirmed)),
        ("piece-reply-pending", made(MakeOutcome::Pending)),
        ("piece-reply-short", made(MakeOutcome::Short)),
        ("piece-reply-refused", made(MakeOutcome::Refused(Refusal::DiskFull))),
        ("piece-reply-in-transit", reply(PieceReply::InTransit)),
        ("forward-read-coded-chunk", forwarded_read(CHUNK_LENGTH)),
    ]
}

fn encode(message: Message) -> (Vec<u8>, Bytes) {
    let header = MessageHeader::default();
    message::encode(&Envelope { header, message })
}

fn error_of(message: Message) -> Option<DecodeError> {
    let (head, payload) = encode(message);
    message::decode(head.into(), payload).err()
}

#[test]
fn no_message_names_a_chunk_that_is_longer_than_a_payload() {
    let messages: [fn(u32) -> Message; 6] = [
        write,
        forwarded_read,
        |length| slice(length, None),
        |length| slice(1, Some((chunk_header(length), checksums()))),
        |length| held(length, &[Piece::Copy]),
        |length| ask(PieceRequest::Remake(wanted(Piece::Copy, length))),
    ];
    for with_length in messages {
        assert_eq!(error_of(with_length(PAYLOAD_BYTES_MAX as u32)), None);
        let error = error_of(with_length(PAYLOAD_BYTES_MAX as u32 + 1));
        assert_eq!(error, Some(DecodeError::TooLong { what: "chunk" }));
    }
}

#[test]
fn the_pieces_of_a_stored_chunk_ascend() {
    for pieces in [&[][..], &[fragment(1), fragment(1)], &[fragment(1), Piece::Copy]] {
        let refused = DecodeError::NotCanonical { what: "list of pieces" };
        assert_eq!(error_of(held(CHUNK_LENGTH, pieces)), Some(refused));
    }
}

#[test]
fn a_piece_outside_every_code_is_refused() {
    let (head, _) = encode(ask(PieceRequest::Suspect(id(Piece::Copy))));
    for piece in [[0, 0, 1], [1, 1, 0], [13, 1, 0], [4, 0, 0], [4, 5, 0], [4, 2, 6]] {
        let head = [&head[..head.len() - 3], &piece].concat();
        let error = message::decode(head.into(), Bytes::new()).err();
        assert_eq!(error, Some(DecodeError::Unsupported { what: "piece" }), "{piece:?}");
    }
}

#[test]
fn a_head_tells_which_piece_its_payload_is() {
    for (name, envelope) in samples::messages() {
        let (head, _) = message::encode(&envelope);
        let expected = match envelope.message {
            Message::WriteChunk { header, .. } => Some((header, Piece::Copy)),
            _ => (name == "message-piece-write").then(|| (chunk_header(CHUNK_LENGTH), fragment(5))),
        };
        assert_eq!(message::piece_to_store(&head), expected, "{name}");
    }
}
