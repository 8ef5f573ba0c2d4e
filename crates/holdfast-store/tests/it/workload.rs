//! Writes whose survival can be verified: rows with a counter, each with a body, and copies and
//! fragments of chunks that follow from their number.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use holdfast_core::types::erasure::Piece;
use holdfast_core::types::storage::{Batch, ChunkToken, Space, Storage};
use holdfast_store::{Engine, Options, StoreFormat};

use crate::subject::{OnDisk, Subject, chunk, cut, fragment, open_engine};

/// Few keys, so that most writes replace one.
const KEYS: u64 = 50;

/// What the store has acknowledged.
#[derive(Clone, Debug, Default)]
pub struct Acknowledged {
    /// The highest acknowledged counter of each key.
    pub rows: BTreeMap<u64, u64>,
    pub chunks: BTreeSet<u32>,
    /// Chunks whose removal is durable.
    pub removed: BTreeSet<u32>,
}

impl Acknowledged {
    /// Every counter from `first` to `last` was acknowledged.
    pub fn rows(&mut self, first: u64, last: u64) {
        for counter in first..=last {
            let highest = self.rows.entry(counter % KEYS).or_default();
            *highest = counter.max(*highest);
        }
    }
}

fn key(number: u64) -> Vec<u8> {
    format!("key/{number:03}").into_bytes()
}

fn body(counter: u64) -> Vec<u8> {
    let (_, body) = chunk((counter % 1000) as u32, (counter * 37 % 9000) as usize);
    [&counter.to_le_bytes()[..], &body].concat()
}

/// The batch with this counter: a row and its body, which must always be seen together.
pub fn batch(counter: u64) -> Batch {
    let mut batch = Batch::default();
    batch.put(Space::Rows, key(counter % KEYS), counter.to_le_bytes().to_vec());
    batch.put(Space::Bodies, key(counter % KEYS), body(counter));
    batch
}

pub fn chunk_bytes(number: u32) -> usize {
    33_000 + (number as usize * 7919) % 200_000
}

/// Half of all chunks are copies, and the others data or parity fragments.
fn piece_of(number: u32) -> Piece {
    [Piece::Copy, fragment(2, 1, 0), Piece::Copy, fragment(2, 1, 2)][(number + number / 1000) as usize % 4]
}

/// Begins to write a piece of a chunk. The chunk's number is the token.
pub fn send_chunk(engine: &mut Engine, number: u32) {
    let (token, (header, body)) = (ChunkToken(number.into()), chunk(number, chunk_bytes(number)));
    match piece_of(number) {
        Piece::Copy => engine.write_chunk(token, header, body),
        piece => engine.write_piece(token, header, cut(&body, piece)),
    }
}

/// Opens the directory and checks that it has everything acknowledged.
pub fn verify(
    directory: &Path,
    options: &Options,
    acknowledged: &Acknowledged,
) -> Result<(), Box<dyn std::error::Error>> {
    let recorder = std::sync::Arc::default();
    let engine = open_engine(directory, options.clone(), std::sync::Arc::clone(&recorder) as _);
    let engine = engine.map_err(|error| format!("does not open: {error}"))?;
    let mut subject = OnDisk::around(engine, recorder, directory);
    for (number, counter) in &acknowledged.rows {
        let row = subject.engine().get(Space::Rows, &key(*number));
        let found = match row {
            Ok(Some(row)) => u64::from_le_bytes(row[..].try_into().map_err(|_| "a row of the wrong length")?),
            other => return Err(format!("row {number}: {counter} was acknowledged, found {other:?}").into()),
        };
        if found < *counter {
            return Err(format!("row {number}: {counter} was acknowledged, found {found}").into());
        }
        let beside = subject.engine().get(Space::Bodies, &key(*number));
        if beside.as_ref().map(|body| body.as_deref()) != Ok(Some(&body(found)[..])) {
            return Err(format!("row {number}: counter {found} without its body").into());
        }
    }
    for number in &acknowledged.chunks {
        let (header, body) = chunk(*number, chunk_bytes(*number));
        let piece = piece_of(*number);
        if piece != Piece::Copy && subject.engine().format() != StoreFormat::Fragments {
            return Err(format!("fragment {number} was acknowledged in a store of an earlier format").into());
        }
        match subject.whole_piece(&header, piece) {
            Ok(Some(found)) if found == cut(&body, piece) => {}
            other => {
                let other = other.map(|found| found.map(|found| found.bytes.len()));
                return Err(format!("chunk {number} was acknowledged, found {other:?}").into());
            }
        }
        let listed = subject.engine().chunks(header.partition, None, usize::MAX);
        if !listed.is_ok_and(|chunks| chunks.iter().any(|chunk| chunk.header == header && chunk.holds(piece))) {
            return Err(format!("chunk {number} is not listed").into());
        }
    }
    for number in &acknowledged.removed {
        let (header, _) = chunk(*number, chunk_bytes(*number));
        let found = subject.read_piece(&header, piece_of(*number), 0, 1, false);
        if found != Ok(None) {
            return Err(format!("chunk {number} was removed, found {found:?}").into());
        }
    }
    Ok(())
}

/// Pseudo-random numbers from a seed.
pub struct Dice(u64);

impl Dice {
    pub fn new(seed: u64) -> Self {
        Self(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    pub fn below(&mut self, bound: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 16) % bound
    }
}
