//! A table of an old store, read by its blocks of rows alone. So damage to its index, filter or end loses nothing, and
//! a damaged block loses only its own rows.
//!
//! A block has a header (`LSM` 3, kind, xxh3 of the contents `u128`, stored length `u32`, length `u32`, and 32 bits of
//! the header's xxh3) and its contents. The blocks of rows come first in the file, in the order of their keys.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use lsm_tree::table::block::decoder::ParsedItem;
use lsm_tree::table::{Block, DataBlock};
use lsm_tree::{CompressionType, ValueType};
use xxhash_rust::xxh3::xxh3_128;

use super::damage::{Findings, RowLoss};
use super::recovery::{BitCorrector, gap_length, read_file, read_range};
use super::stored::{StoredRow, StoredValue};
use crate::fields::Fields;
use crate::fjall_files::section;

const BLOCK_MAGIC: [u8; 4] = *b"LSM\x03";
const KIND_ROWS: u8 = 0;
const HEADER_BYTES: usize = 33;

pub(super) struct OldTable {
    path: PathBuf,
    blocks: Vec<BlockPlace>,
    pub seqno_max: Option<u64>,
    /// Whether a block of rows is lost, or has failed a read.
    has_lost_rows: AtomicBool,
}

struct BlockPlace {
    last_key: Box<[u8]>,
    offset: u64,
    length: usize,
    /// The corrected block, if its copy in the file has a flipped bit.
    corrected: Option<Bytes>,
}

impl OldTable {
    /// Reads a whole table file, and remembers the position of each block of rows. `checksum` is that of the file, if
    /// it is known.
    pub(super) fn index(path: &Path, checksum: Option<u128>, corrector: &BitCorrector, findings: &Findings) -> Self {
        let mut table = Self {
            path: path.to_owned(),
            blocks: Vec::new(),
            seqno_max: None,
            has_lost_rows: AtomicBool::new(false),
        };
        let file = match read_file(path) {
            Ok(file) => file,
            Err(error) => {
                table.lose(format!("it cannot be read ({error})"), findings);
                return table;
            }
        };
        let rows = section(&file, "data");
        let (bytes, mut at) = (&file[..rows.as_ref().map_or(file.len(), |rows| rows.end)], 0);
        // If the table's table of contents is damaged, only reaching a block that holds no rows proves that no block of
        // rows is missing.
        let mut has_ended = rows.is_some();
        while at < bytes.len() {
            let rest = &bytes[at..];
            let header = header(rest);
            if header.is_some_and(|(kind, ..)| kind != KIND_ROWS) {
                has_ended = true;
                break;
            }
            let length = header.map_or_else(|| gap_length(rest, block_length), |(_, length, _)| length);
            let block = &rest[..length.min(rest.len())];
            if block_length(block).is_some() {
                table.add(block, at, None);
            } else if let Some(corrected) = corrector.correct(block, block_length) {
                let what = format!("a flipped bit in the block at byte {at} was corrected");
                findings.note(path, what, RowLoss::None);
                table.add(&corrected, at, Some(corrected.clone()));
            } else {
                table.lose(
                    format!("{} bytes from byte {at} on are unreadable", block.len()),
                    findings,
                );
            }
            at += length;
        }
        if !has_ended && table.is_whole() {
            table.lose(format!("it ends after {} bytes", file.len()), findings);
        }
        let is_explained = !table.is_whole() || table.blocks.iter().any(|block| block.corrected.is_some());
        if !is_explained && checksum.is_some_and(|checksum| checksum != xxh3_128(&file)) {
            if rows.is_some_and(|rows| has_sound_index(&file, rows.end)) {
                table.lose(
                    "it is a sound table, but not the one that was written".to_owned(),
                    findings,
                );
            } else {
                findings.note(path, "its index is damaged, but its rows are intact", RowLoss::None);
            }
        }
        table
    }

    pub(super) fn is_whole(&self) -> bool {
        !self.has_lost_rows.load(Ordering::Relaxed)
    }

    fn lose(&self, what: String, findings: &Findings) {
        self.has_lost_rows.store(true, Ordering::Relaxed);
        findings.note(&self.path, what, RowLoss::Rows);
    }

    fn add(&mut self, block: &[u8], offset: usize, corrected: Option<Bytes>) {
        let rows = decode(block).unwrap_or_default();
        self.seqno_max = self.seqno_max.max(rows.iter().map(|row| row.seqno).max());
        self.blocks.extend(rows.last().map(|last| BlockPlace {
            last_key: last.key.as_ref().into(),
            offset: offset as u64,
            length: block.len(),
            corrected,
        }));
    }

    /// The table's changes with a key at or after `from`, in key order. A key can have several changes.
    pub(super) fn rows<'a>(&'a self, from: Bytes, findings: &'a Findings) -> impl Iterator<Item = StoredRow> + 'a {
        let first = self.blocks.partition_point(|block| *block.last_key < *from);
        let rows = self.blocks[first..].iter().flat_map(move |block| {
            let bytes = (block.corrected.clone()).or_else(|| read_range(&self.path, block.offset, block.length));
            bytes.and_then(|bytes| decode(&bytes)).unwrap_or_else(|| {
                self.lose(
                    format!("the block at byte {} has become unreadable", block.offset),
                    findings,
                );
                Vec::new()
            })
        });
        rows.skip_while(move |row| row.key < from)
    }
}

/// Whether the table's remaining blocks, which follow the blocks of rows, are all intact.
fn has_sound_index(file: &[u8], mut at: usize) -> bool {
    while let Some(length) = block_length(&file[at..]) {
        at += length;
    }
    let unchecked = section(file, "linked_blob_files").or_else(|| section(file, "table_version"));
    let meta = section(file, "meta");
    unchecked.is_some_and(|it| it.start == at) && meta.is_some_and(|meta| block_length(&file[meta]).is_some())
}

/// The kind, the whole length and the checksum of the block that begins with these bytes, if its header is sound.
fn header(bytes: &[u8]) -> Option<(u8, usize, u128)> {
    let mut fields = Fields(bytes);
    (fields.take()? == BLOCK_MAGIC).then_some(())?;
    let ([kind], checksum, stored_bytes, _bytes) = (fields.take()?, fields.u128()?, fields.u32()?, fields.u32()?);
    let is_sound = fields.u32()? == xxh3_128(&bytes[..HEADER_BYTES - size_of::<u32>()]) as u32;
    is_sound.then_some((kind, HEADER_BYTES + stored_bytes as usize, checksum))
}

fn block_length(bytes: &[u8]) -> Option<usize> {
    let (_, length, checksum) = header(bytes)?;
    (xxh3_128(bytes.get(HEADER_BYTES..length)?) == checksum).then_some(length)
}

/// Decodes a block of rows. Returns `None` if the block is damaged.
fn decode(mut block: &[u8]) -> Option<Vec<StoredRow>> {
    header(block).filter(|(kind, ..)| *kind == KIND_ROWS)?;
    let block = DataBlock::new(Block::from_reader(&mut block, CompressionType::None).ok()?);
    let rows = block.iter().map(|item| {
        let row = item.materialize(block.as_slice());
        let value = match row.key.value_type {
            ValueType::Value => Some(StoredValue::Inline(row.value.into())),
            ValueType::Indirection => Some(StoredValue::InBlob(row.value.into())),
            ValueType::Tombstone | ValueType::WeakTombstone => None,
        };
        let (key, seqno) = (row.key.user_key.into(), row.key.seqno);
        StoredRow { key, seqno, value }
    });
    Some(rows.collect())
}
