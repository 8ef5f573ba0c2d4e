//! Copies and fragments of chunks on disk: appended to segment files, and found through an index in the row store.
//!
//! These are the steps of a write, with what a crash leaves (docs/internals/format-store.md, "Chunks"):
//!
//! 1. The record (header, block checksums, body) is appended to the open segment. *Crash: the next
//!    start cuts off the torn tail. The chunk was never reported.*
//! 2. One fdatasync covers all records since the last one. *Crash: the record is complete. The next
//!    start finds it in the segment and adds the missing index entry. The chunk was never reported,
//!    so it may become garbage like any other (rule D10).*
//! 3. The index entries of these records go to the row store in one batch with the segment's *extent*,
//!    **not** synced. *Crash: as above.*
//! 4. The chunks are reported as written.
//! 5. A full segment gets a *seal*, a row that is written after all its entries. Recovery scans
//!    only segments without a seal. A crash leaves a prefix of the journal, so if the seal is
//!    there, the entries are there, too. Neither needs a sync of its own.
//!
//! If a process is killed between steps 1 and 2, a complete record may be in the page cache only.
//! So a start syncs the segment before it reads it, because a later write of the same chunk
//! succeeds at once.
//!
//! A new segment is created, and its directory synced, before its first record is reported.
//! The store has the format of fragments before the first one is appended (rule E10).
//! Removals have an order of their own ([`remove`]), and so has the removal of whole segments ([`compact`]).

mod admission;
mod append;
mod changes;
mod compact;
mod direct;
mod drop;
mod files;
mod group;
pub(crate) mod index;
mod open_segment;
mod order;
mod read;
mod record;
mod recover;
mod remove;
mod scrub;
mod segment_sums;
mod stock;
mod unindexed;
mod waste;
mod write;

pub use admission::RANGE_BYTES;
pub(crate) use append::ChunkAppender;
pub(crate) use drop::finish_drops;
pub(crate) use files::SegmentFiles;
pub(crate) use index::list_chunks;
pub(crate) use open_segment::Tail;
pub use read::CachedRead;
pub(crate) use read::ChunkReader;
pub use record::{body_offset, piece_body_offset};
pub(crate) use recover::recover;
pub(crate) use remove::{RemovalTarget, RemoveJob};
pub(crate) use scrub::Scrubber;
pub(crate) use stock::{Stock, meta_row};
pub(crate) use unindexed::{read_whole, records_in};
pub(crate) use write::WriteJob;

use holdfast_core::types::erasure::{BLOCK_BYTES, ChecksumsDigest, Piece, PieceId};
use holdfast_core::types::storage::ChunkHeader;

use crate::piece::piece_id;

/// Records in a segment begin at multiples of this many bytes. It is the block size of common file systems, so that a
/// removed record can become a hole.
pub(crate) const ALIGNMENT: u64 = crate::buffers::ALIGNMENT_BYTES as u64;
/// Longest chunk body that the store accepts. Real chunks have 4 MiB; the limit bounds the read that a damaged length
/// can cause.
pub(crate) const BODY_BYTES_MAX: usize = 64 << 20;
/// Longest key of the object that owns a chunk. The limit is S3's.
pub(crate) const OWNER_KEY_BYTES_MAX: usize = holdfast_core::types::ids::KEY_BYTES_MAX;

/// The number of a segment file, counted from 1 in the order of creation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct SegmentNumber(pub u32);

/// An index entry: where a piece is, and what is needed to check it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ChunkLocation {
    pub segment: SegmentNumber,
    /// Offset of the record in its segment.
    pub offset: u64,
    /// The length of the record's header, which precedes the body.
    pub header_bytes: u32,
    pub header: ChunkHeader,
    pub piece: Piece,
    /// The digest of the checksums of all blocks of the whole chunk. For a fragment, only its record has the full list.
    pub digest: ChecksumsDigest,
    /// CRC-64/NVME of each block of the body.
    pub blocks: Vec<u64>,
}

impl ChunkLocation {
    pub(crate) const fn id(&self) -> PieceId {
        piece_id(self.header.partition, self.header.id, self.piece)
    }

    /// The length of this piece in bytes. `header.length` is the length of the whole chunk.
    pub(crate) fn body_bytes(&self) -> u32 {
        self.piece.length(self.header.length, BLOCK_BYTES)
    }

    pub(crate) fn body_offset(&self) -> u64 {
        self.offset + u64::from(self.header_bytes)
    }

    pub(crate) fn body_end(&self) -> u64 {
        self.body_offset() + u64::from(self.body_bytes())
    }

    /// The offset in the segment at which the next record begins.
    pub(crate) fn end(&self) -> u64 {
        self.body_end().next_multiple_of(ALIGNMENT)
    }
}

/// The number of blocks, and so of checksums, of a piece of a chunk.
fn block_count(piece: Piece, chunk_length: u32) -> usize {
    piece.length(chunk_length, BLOCK_BYTES).div_ceil(BLOCK_BYTES) as usize
}
