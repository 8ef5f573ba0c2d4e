//! Random messages about pieces of coded chunks.

use holdfast_core::types::erasure::{
    Checksums, ChecksumsDigest, Piece, PieceBody, PieceChecksums, PieceId, PieceRange,
};
use holdfast_core::types::ids::BucketId;
use holdfast_core::types::storage::{ChunkHeader, PieceSlice, StoredChunk, StoredPiece};
use holdfast_core::wire::format::limit::PAYLOAD_BYTES_MAX;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::piece_message::{HeldPieces, MakeOutcome, PieceReply, PieceRequest, WantedPiece};
use proptest::collection::{btree_map, vec};
use proptest::option;
use proptest::prelude::{BoxedStrategy, Just, Strategy, any, prop_oneof};
use proptest::sample::select;

use crate::arbitrary::{bytes, chunk_id, number, object_key, op, partition};
use crate::arbitrary_messages::{or_refusal, refusal};

pub fn piece_message() -> BoxedStrategy<Message> {
    prop_oneof![
        (op(), request().prop_map(Box::new)).prop_map(|(op, ask)| Message::Piece { op, ask }),
        (op(), reply().prop_map(Box::new)).prop_map(|(op, reply)| Message::PieceReply { op, reply }),
    ]
    .boxed()
}

pub fn chunk_length() -> impl Strategy<Value = u32> {
    0..=PAYLOAD_BYTES_MAX as u32
}

fn piece() -> impl Strategy<Value = Piece> {
    let fragment = (2..=12_u8, 1..=4_u8, any::<u8>()).prop_map(|(k, m, index)| [k, m, index % (k + m)]);
    prop_oneof![1 => Just([0; 3]), 4 => fragment].prop_map(|bytes| Piece::from_bytes(bytes).expect("a piece"))
}

fn id() -> impl Strategy<Value = PieceId> {
    (partition(), chunk_id(), piece()).prop_map(|(partition, chunk, piece)| PieceId {
        partition,
        chunk,
        piece,
    })
}

fn digest() -> impl Strategy<Value = ChecksumsDigest> {
    any::<u64>().prop_map(ChecksumsDigest)
}

fn header() -> impl Strategy<Value = ChunkHeader> {
    (id(), object_key(), chunk_length(), number()).prop_map(|(id, owner, length, commit_deadline_ms)| ChunkHeader {
        id: id.chunk,
        partition: id.partition,
        owner,
        length,
        commit_deadline_ms,
    })
}

fn checksums() -> impl Strategy<Value = PieceChecksums> {
    (vec(any::<u64>(), 0..200), vec(any::<u64>(), 0..4)).prop_map(|(of_chunk, of_parity)| PieceChecksums {
        of_chunk: Checksums(of_chunk.into()),
        of_parity,
    })
}

fn wanted() -> impl Strategy<Value = WantedPiece> {
    (id(), any::<u64>(), chunk_length()).prop_map(|(id, bucket, chunk_length)| WantedPiece {
        id,
        bucket: BucketId(bucket),
        chunk_length,
    })
}

fn stored(count_min: usize) -> impl Strategy<Value = Vec<StoredPiece>> {
    let stored = |(piece, digest)| StoredPiece { piece, digest };
    btree_map(piece(), digest(), count_min..4).prop_map(move |pieces| pieces.into_iter().map(stored).collect())
}

fn request() -> BoxedStrategy<PieceRequest> {
    let body = (piece(), checksums(), bytes()).prop_map(|(piece, checksums, bytes)| PieceBody {
        piece,
        checksums,
        bytes,
    });
    let range = (id(), any::<(u32, u32, bool)>()).prop_map(|(id, (from, length, with_checksums))| PieceRange {
        id,
        from,
        length,
        with_checksums,
    });
    let survey = |(partition, chunk, pass)| PieceRequest::Survey { partition, chunk, pass };
    prop_oneof![
        (header(), body).prop_map(|(header, body)| PieceRequest::Write(header, body)),
        range.prop_map(PieceRequest::Read),
        (partition(), chunk_id(), any::<u32>()).prop_map(survey),
        vec(wanted(), 0..4).prop_map(PieceRequest::Confirm),
        (wanted(), stored(0)).prop_map(|(wanted, held)| PieceRequest::Make(wanted, held)),
        wanted().prop_map(PieceRequest::Remake),
        id().prop_map(PieceRequest::Suspect),
        Just(PieceRequest::Compared),
    ]
    .boxed()
}

fn reply() -> BoxedStrategy<PieceReply> {
    let record = option::of((header(), checksums()));
    let slice =
        (bytes(), chunk_length(), digest(), record).prop_map(|(bytes, chunk_length, digest, record)| PieceSlice {
            bytes,
            chunk_length,
            digest,
            record,
        });
    let read = |(piece, (from, length), result)| PieceReply::Read {
        piece,
        from,
        length,
        result,
    };
    let chunk = (header(), stored(1)).prop_map(|(header, pieces)| StoredChunk { header, pieces });
    let held = (option::of(chunk), any::<bool>()).prop_map(|(chunk, is_busy)| HeldPieces { chunk, is_busy });
    let outcome = prop_oneof![
        digest().prop_map(MakeOutcome::Confirmed),
        select(&[MakeOutcome::Unconfirmed, MakeOutcome::Pending, MakeOutcome::Short]),
        refusal().prop_map(MakeOutcome::Refused),
    ];
    prop_oneof![
        (piece(), any::<(u32, u32)>(), or_refusal(slice.boxed())).prop_map(read),
        (any::<u32>(), or_refusal(held.boxed())).prop_map(|(pass, result)| PieceReply::Survey { pass, result }),
        vec(option::of(digest()), 0..4).prop_map(PieceReply::Confirmed),
        (chunk_id(), outcome).prop_map(|(chunk, outcome)| PieceReply::Made(chunk, outcome)),
        Just(PieceReply::InTransit),
    ]
    .boxed()
}
