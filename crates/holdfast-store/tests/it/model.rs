//! Random histories of the engine and the in-memory store, compared with a simple model.

use std::collections::BTreeMap;

use bytes::Bytes;
use holdfast_core::types::erasure::{Piece, PieceBody};
use holdfast_core::types::storage::{Batch, ChunkHeader, ChunkWriteError, Space, StoredChunk, StoredPiece, Visit};
use proptest::collection::vec;
use proptest::prelude::{Just, ProptestConfig, Strategy, any, prop_oneof, proptest};
use proptest::test_runner::TestCaseError;

use crate::subject::{InMemory, OnDisk, Subject, chunk, cut, fragment, other_parity};

#[derive(Clone, Debug)]
enum Step {
    Write(Vec<(Space, Vec<u8>, Option<Vec<u8>>)>),
    Get(Space, Vec<u8>),
    /// The bounds, and for each visit the suffix that makes the next seek target from the current
    /// key.
    Scan(Space, Vec<u8>, Vec<u8>, Vec<Option<Vec<u8>>>),
    WriteChunk(u32, usize),
    ReadChunk(u32, u32, u32),
    /// The chunk's number, its length, the piece, and whether parity has other bytes.
    WritePiece(u32, usize, Piece, bool),
    ReadPiece(u32, Piece, u32, u32),
    RemovePiece(u32, Piece),
    RemoveChunk(u32),
    ListChunks(u32, usize),
    Reopen,
}

fn space() -> impl Strategy<Value = Space> {
    prop_oneof![Just(Space::Rows), Just(Space::Bodies), Just(Space::Counts)]
}

/// Few keys, many of them prefixes of others.
fn key() -> impl Strategy<Value = Vec<u8>> {
    vec(prop_oneof![Just(0_u8), Just(1), Just(b'a'), Just(255)], 1..4)
}

fn piece() -> impl Strategy<Value = Piece> {
    prop_oneof![Just(Piece::Copy), Just(fragment(2, 1, 1)), Just(fragment(2, 1, 2))]
}

/// Three chunks, two of them in one partition, so that steps often meet the same piece.
fn number() -> impl Strategy<Value = u32> {
    prop_oneof![Just(0), Just(1), Just(5)]
}

fn piece_to_write(number: u32, length: usize, piece: Piece, is_other: bool) -> (ChunkHeader, PieceBody) {
    let (header, body) = chunk(number, length);
    let body = cut(&body, piece);
    let is_other = is_other && piece.is_parity();
    (header, if is_other { other_parity(&body) } else { body })
}

fn step() -> impl Strategy<Value = Step> {
    let value = proptest::option::weighted(0.7, vec(any::<u8>(), 0..40));
    let seek = proptest::option::of(vec(any::<u8>(), 1..3));
    prop_oneof![
        8 => vec((space(), key(), value), 0..6).prop_map(Step::Write),
        4 => (space(), key()).prop_map(|(space, key)| Step::Get(space, key)),
        4 => (space(), key(), key(), vec(seek, 0..12)).prop_map(|(space, a, b, seeks)| Step::Scan(space, a, b, seeks)),
        2 => (0_u32..6, 0_usize..200_000).prop_map(|(number, length)| Step::WriteChunk(number, length)),
        3 => (0_u32..6, 0_u32..210_000, 0_u32..210_000).prop_map(|(n, from, length)| Step::ReadChunk(n, from, length)),
        6 => (number(), prop_oneof![3 => Just(140_000), 1 => Just(70_000)], piece(), any::<bool>())
            .prop_map(|(number, length, piece, is_other)| Step::WritePiece(number, length, piece, is_other)),
        4 => (number(), piece(), 0_u32..140_000, 0_u32..140_000)
            .prop_map(|(number, piece, from, length)| Step::ReadPiece(number, piece, from, length)),
        1 => (number(), piece()).prop_map(|(number, piece)| Step::RemovePiece(number, piece)),
        1 => number().prop_map(Step::RemoveChunk),
        2 => (0_u32..6, 0_usize..4).prop_map(|(number, count)| Step::ListChunks(number, count)),
        1 => Just(Step::Reopen),
    ]
}

#[derive(Default)]
struct Model {
    rows: BTreeMap<(Space, Vec<u8>), Vec<u8>>,
    pieces: BTreeMap<(u32, Piece), (ChunkHeader, PieceBody)>,
}

/// Runs a step, and returns what was observed as text, so that stores and model can be compared.
fn run(subject: &mut dyn Subject, step: &Step) -> String {
    match step {
        Step::Write(changes) => {
            let changes = changes
                .iter()
                .map(|(space, key, value)| (*space, key.clone(), value.clone().map(Bytes::from)))
                .collect();
            subject.storage().write(Batch { changes });
            String::new()
        }
        Step::Get(space, key) => format!(
            "{:?}",
            subject.storage().get(*space, key).map(|row| row.map(|v| v.to_vec()))
        ),
        Step::Scan(space, from, to, seeks) => {
            let mut seen = Vec::new();
            let result = subject.storage().scan(*space, from, to, &mut |key, value| {
                let next = seeks.get(seen.len());
                seen.push((key.to_vec(), value.to_vec()));
                match next {
                    None => Visit::Stop,
                    Some(None) => Visit::Next,
                    Some(Some(more)) => Visit::SeekTo([key, more].concat()),
                }
            });
            format!("{result:?} {seen:?}")
        }
        Step::WriteChunk(number, length) => {
            let (header, body) = chunk(*number, *length);
            format!("{:?}", subject.write_chunk(&header, &body))
        }
        Step::ReadChunk(number, from, length) => {
            let (header, _) = chunk(*number, 0);
            format!(
                "{:?}",
                subject
                    .read_chunk(&header, *from, *length)
                    .map(|b| b.map(|b| digest(&b)))
            )
        }
        Step::WritePiece(number, length, piece, is_other) => {
            let (header, body) = piece_to_write(*number, *length, *piece, *is_other);
            format!("{:?}", subject.write_piece(&header, &body))
        }
        Step::ReadPiece(number, piece, from, length) => {
            let read = subject.read_piece(&chunk(*number, 0).0, *piece, *from, *length, true);
            format!(
                "{:?}",
                read.map(|found| found.map(|slice| (digest(&slice.bytes), slice.record)))
            )
        }
        Step::RemovePiece(number, piece) => format!("{:?}", subject.remove_pieces(&chunk(*number, 0).0, &[*piece])),
        Step::RemoveChunk(number) => format!("{:?}", subject.remove_chunks(&[chunk(*number, 0).0])),
        Step::ListChunks(number, count) => {
            let (header, _) = chunk(*number, 0);
            format!("{:?}", subject.storage().chunks(header.partition, None, *count))
        }
        Step::Reopen => {
            subject.reopen();
            String::new()
        }
    }
}

/// What the trait promises, computed with a map.
fn expect(model: &mut Model, step: &Step) -> String {
    match step {
        Step::Write(changes) => {
            for (space, key, value) in changes {
                match value {
                    Some(value) => model.rows.insert((*space, key.clone()), value.clone()),
                    None => model.rows.remove(&(*space, key.clone())),
                };
            }
            String::new()
        }
        Step::Get(space, key) => {
            let row = model.rows.get(&(*space, key.clone())).cloned();
            format!("{:?}", Ok::<_, ()>(row))
        }
        Step::Scan(space, from, to, seeks) => {
            let mut seen = Vec::new();
            let mut at_least = from.clone();
            for ((of, key), value) in &model.rows {
                if of != space || *key < at_least || key >= to {
                    continue;
                }
                let next = seeks.get(seen.len());
                seen.push((key.clone(), value.clone()));
                match next {
                    None => break,
                    Some(None) => {}
                    Some(Some(more)) => at_least = [key.as_slice(), more].concat(),
                }
            }
            format!("{:?} {seen:?}", Ok::<_, ()>(()))
        }
        Step::Reopen => String::new(),
        _ => expect_of_pieces(model, step),
    }
}

fn expect_of_pieces(model: &mut Model, step: &Step) -> String {
    let range = |body: &PieceBody, from: u32, length: u32| {
        let begin = (from as usize).min(body.bytes.len());
        digest(&body.bytes[begin..(begin + length as usize).min(body.bytes.len())])
    };
    match *step {
        Step::WriteChunk(number, length) => {
            let stored = model.pieces.entry((number, Piece::Copy));
            stored.or_insert_with(|| piece_to_write(number, length, Piece::Copy, false));
        }
        Step::WritePiece(number, length, piece, is_other) => {
            let new = piece_to_write(number, length, piece, is_other);
            let stored = model.pieces.get(&(number, piece));
            if stored.is_some_and(|(_, stored)| stored.checksums.of_chunk != new.1.checksums.of_chunk) {
                return format!("{:?}", Err::<(), _>(ChunkWriteError::Mismatch));
            }
            model.pieces.insert((number, piece), new);
        }
        Step::RemovePiece(number, piece) => model.pieces.retain(|name, _| *name != (number, piece)),
        Step::RemoveChunk(number) => model.pieces.retain(|name, _| name.0 != number),
        Step::ReadChunk(number, from, length) => {
            let stored = model.pieces.get(&(number, Piece::Copy));
            return format!("{:?}", Ok::<_, ()>(stored.map(|(_, body)| range(body, from, length))));
        }
        Step::ReadPiece(number, piece, from, length) => {
            let stored = model.pieces.get(&(number, piece));
            let read = stored.map(|(header, body)| (range(body, from, length), Some((header, &body.checksums))));
            return format!("{:?}", Ok::<_, ()>(read));
        }
        Step::ListChunks(number, count) => {
            let partition = chunk(number, 0).0.partition;
            let mut chunks = BTreeMap::new();
            for (header, body) in model
                .pieces
                .values()
                .filter(|(header, _)| header.partition == partition)
            {
                let (header, pieces) = (header.clone(), Vec::new());
                let (piece, digest) = (body.piece, body.checksums.of_chunk.digest());
                let chunk = chunks.entry(header.id).or_insert(StoredChunk { header, pieces });
                chunk.pieces.push(StoredPiece { piece, digest });
            }
            let page: Vec<_> = chunks.into_values().take(count).collect();
            return format!("{:?}", Ok::<_, ()>(page));
        }
        _ => unreachable!("a step of rows"),
    }
    format!("{:?}", Ok::<_, ()>(()))
}

fn digest(bytes: &[u8]) -> (usize, u64) {
    (
        bytes.len(),
        crc_fast::checksum(crc_fast::CrcAlgorithm::Crc64Nvme, bytes),
    )
}

fn check(subject: &mut dyn Subject, steps: &[Step]) -> Result<(), TestCaseError> {
    let mut model = Model::default();
    for (place, step) in steps.iter().enumerate() {
        let (got, expected) = (run(subject, step), expect(&mut model, step));
        if got != expected {
            return Err(TestCaseError::fail(format!(
                "step {place} {step:?}: got {got}, expected {expected}"
            )));
        }
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 256, failure_persistence: None, ..ProptestConfig::default() })]
    #[test]
    fn the_twin_does_what_the_model_does(steps in vec(step(), 0..60)) {
        check(&mut InMemory::default(), &steps)?;
    }
}

proptest! {
    // Each case opens a database several times, which takes syncs.
    #![proptest_config(ProptestConfig { cases: 16, failure_persistence: None, ..ProptestConfig::default() })]
    #[test]
    fn the_engine_does_what_the_model_does(steps in vec(step(), 0..60)) {
        check(&mut OnDisk::new("model"), &steps)?;
    }
}
