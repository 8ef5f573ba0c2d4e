//! The nouns of erasure coding (rules E1 to E10): codes, pieces, the shape of a stripe, and checksums.
//!
//! One chunk is one *stripe*. Its data fragments are runs of the chunk's blocks, so a healthy read decodes
//! nothing. The arithmetic is in the crate `holdfast-erasure`, because the core never looks into a body.

use alloc::sync::Arc;
use alloc::vec::Vec;
use bytes::Bytes;
use core::ops::Range;

use crate::types::ids::{ChunkId, Partition};

pub use holdfast_types::code::{Code, Fragment};

/// The length of a chunk's blocks. Each block has a checksum, so that reading a small range is cheap (rule D9).
pub const BLOCK_BYTES: u32 = 64 << 10;

/// What a disk can hold of a chunk: a copy or a fragment. Pieces sort in the order of their encodings.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Piece {
    Copy,
    Fragment(Fragment),
}

impl Piece {
    /// Encodes the piece as k, m and the fragment's index, or as three zeros for a copy.
    #[must_use]
    pub const fn to_bytes(self) -> [u8; 3] {
        match self {
            Self::Copy => [0; 3],
            Self::Fragment(fragment) => [fragment.code().k(), fragment.code().m(), fragment.index()],
        }
    }

    /// Decodes a piece that [`Self::to_bytes`] has encoded.
    #[must_use]
    pub fn from_bytes(bytes: [u8; 3]) -> Option<Self> {
        match bytes {
            [0, 0, 0] => Some(Self::Copy),
            [k, m, index] => Code::new(k, m)?.fragment(index).map(Self::Fragment),
        }
    }

    /// The fragment's index in its stripe, or 0 for a copy.
    #[must_use]
    pub const fn index(self) -> u8 {
        self.to_bytes()[2]
    }

    #[must_use]
    pub const fn is_parity(self) -> bool {
        matches!(self, Self::Fragment(fragment) if fragment.is_parity())
    }

    /// The range of the chunk that this piece holds. A parity fragment gets the range of the first data fragment, which
    /// has the same length.
    #[must_use]
    pub fn run(self, chunk_length: u32, block_bytes: u32) -> Range<u32> {
        match self {
            Self::Copy => 0..chunk_length,
            Self::Fragment(fragment) => Stripe {
                code: fragment.code(),
                chunk_length,
                block_bytes,
            }
            .run(fragment.index()),
        }
    }

    /// The length of this piece in bytes.
    #[must_use]
    pub fn length(self, chunk_length: u32, block_bytes: u32) -> u32 {
        let run = self.run(chunk_length, block_bytes);
        run.end - run.start
    }
}

/// How one chunk is cut into fragments.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Stripe {
    pub code: Code,
    pub chunk_length: u32,
    /// The length of a checksummed block: [`BLOCK_BYTES`], except in tests.
    pub block_bytes: u32,
}

impl Stripe {
    /// The range (*run*) of the chunk that a data fragment holds. Runs consist of whole blocks and are as equal as
    /// possible, the longer ones first. A parity fragment gets the range of the first run, which has the same length.
    #[must_use]
    pub fn run(self, index: u8) -> Range<u32> {
        let (k, blocks) = (u32::from(self.code.k()), self.chunk_length.div_ceil(self.block_bytes));
        let index = if index < self.code.k() { u32::from(index) } else { 0 };
        let start = |index: u32| {
            let block = index * (blocks / k) + index.min(blocks % k);
            block.saturating_mul(self.block_bytes).min(self.chunk_length)
        };
        start(index)..start(index + 1)
    }

    /// The length of a fragment in bytes. The coding arithmetic pads shorter fragments with zeros.
    #[must_use]
    pub fn fragment_length(self, index: u8) -> u32 {
        let run = self.run(index);
        run.end - run.start
    }

    /// The data fragments that hold a range of the chunk, each with its part of that range as offsets in
    /// the fragment.
    pub fn cut(self, range: Range<u32>) -> impl Iterator<Item = (u8, Range<u32>)> {
        (0..self.code.k()).filter_map(move |index| {
            let run = self.run(index);
            let (from, to) = (range.start.max(run.start), range.end.min(run.end));
            (from < to).then(|| (index, from - run.start..to - run.start))
        })
    }
}

/// The CRC-64/NVME of each block of a chunk. Every piece carries this list unchanged (rule E4).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Checksums(pub Arc<[u64]>);

/// The digest of a chunk's list of [`Checksums`]. It is part of the disk format.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct ChecksumsDigest(pub u64);

impl ChecksumsDigest {
    /// Digests a list of checksums by mixing them in order, which is enough because they are evenly spread. Each step
    /// is a bijection, so two lists that differ in one checksum never have the same digest.
    #[must_use]
    pub fn of(checksums: impl IntoIterator<Item = u64>) -> Self {
        const ODD: u64 = 0x9e37_79b9_7f4a_7c15;
        let mix = |digest: u64, checksum: u64| (digest.rotate_left(23) ^ checksum).wrapping_mul(ODD);
        Self(checksums.into_iter().fold(ODD, mix))
    }
}

impl Checksums {
    #[must_use]
    pub fn digest(&self) -> ChecksumsDigest {
        ChecksumsDigest::of(self.0.iter().copied())
    }
}

/// All checksums that are needed to verify a piece.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PieceChecksums {
    pub of_chunk: Checksums,
    /// The checksums of a parity fragment's blocks. Empty for other pieces, whose blocks are the chunk's.
    pub of_parity: Vec<u64>,
}

impl PieceChecksums {
    /// The checksums that the blocks of a piece must have, or `None` if the lists have the wrong lengths for it.
    #[must_use]
    pub fn of_piece(&self, piece: Piece, chunk_length: u32, block_bytes: u32) -> Option<&[u64]> {
        let run = piece.run(chunk_length, block_bytes);
        let blocks = run.start.div_ceil(block_bytes) as usize..run.end.div_ceil(block_bytes) as usize;
        let parity_count = if piece.is_parity() { blocks.len() } else { 0 };
        if self.of_chunk.0.len() != chunk_length.div_ceil(block_bytes) as usize || self.of_parity.len() != parity_count
        {
            return None;
        }
        Some(if piece.is_parity() {
            &self.of_parity
        } else {
            &self.of_chunk.0[blocks]
        })
    }
}

/// A whole piece, ready to be stored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PieceBody {
    pub piece: Piece,
    pub checksums: PieceChecksums,
    pub bytes: Bytes,
}

/// Names a piece on a disk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct PieceId {
    pub partition: Partition,
    pub chunk: ChunkId,
    pub piece: Piece,
}

impl PieceId {
    #[must_use]
    pub const fn of_copy(partition: Partition, chunk: ChunkId) -> Self {
        Self {
            partition,
            chunk,
            piece: Piece::Copy,
        }
    }
}

/// A read length that covers the whole of any chunk.
pub(crate) const WHOLE_CHUNK: u32 = u32::MAX;

/// A range of bytes to read from a piece.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PieceRange {
    pub id: PieceId,
    /// The offset at which the read begins, in the piece and not in the chunk.
    pub from: u32,
    /// The number of bytes to read. The read is cut short at the end of the piece.
    pub length: u32,
    /// Whether the read also returns the chunk's header and the piece's checksums.
    pub with_checksums: bool,
}

impl PieceRange {
    /// All of a piece, with its header and its checksums.
    pub(crate) const fn whole(id: PieceId) -> Self {
        Self {
            id,
            from: 0,
            length: WHOLE_CHUNK,
            with_checksums: true,
        }
    }
}

/// A node's counters of reads, writes and repairs of pieces since its start, and of the faults that it knows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PieceStats {
    /// Chunks that this node has written as fragments.
    pub coded_writes: u64,
    /// Chunks that this node has written as copies instead of fragments, because too many homes were away (rule E3).
    pub fallback_writes: u64,
    /// Ranges that this node could read only by rebuilding blocks from other fragments.
    pub degraded_reads: u64,
    /// Ranges of pieces that this node has read from its host's read-only disks (rule R6). The runtime counts them.
    pub read_only_reads: u64,
    /// Reads of pieces that were so late that this node also asked other members (rule Q2).
    pub hedged_reads: u64,
    /// Reads by other members that this node has coalesced with an equal read in its disk's queue.
    pub joined_reads: u64,
    /// Pieces that this node has built as their home (rule E5). `bytes_made` counts their bytes.
    pub pieces_made: u64,
    pub bytes_made: u64,
    pub strays_dropped: u64,
    /// About how many chunks have a stray on this disk now.
    pub strays: u64,
    /// How many chunks on this disk have a hint now.
    pub hinted: u64,
    /// Pieces that belong on this disk now, and that this node could not build or knows to be damaged.
    pub missing: u64,
    /// Rebuilt blocks and new parity that failed their check, and were not used (rule E4).
    pub mismatches: u64,
    /// How often this node has found pieces of one chunk with different checksums (rule E4).
    pub conflicts: u64,
    /// How often this node has found an object's chunk *short*: without a copy, and with too few fragments (rule E7).
    pub short_chunks: u64,
    /// About how many of the chunks in `short_chunks` this node has not seen readable or deleted since.
    pub still_short: u64,
}

#[cfg(test)]
mod tests {
    use proptest::prelude::proptest;

    use super::*;

    proptest! {
        #[test]
        fn runs_cover_the_chunk_and_differ_by_one_block_at_most(k in 2..=12_u8, chunk_length in 0..400_u32) {
            let code = Code::new(k, 2).expect("valid");
            let stripe = Stripe { code, chunk_length, block_bytes: 8 };
            let runs: Vec<_> = (0..k).map(|index| stripe.run(index)).collect();
            assert_eq!((runs[0].start, runs[runs.len() - 1].end), (0, chunk_length));
            assert!(runs.windows(2).all(|pair| pair[0].end == pair[1].start && pair[0].len() >= pair[1].len()));
            assert!(runs[0].len().div_ceil(8) <= runs[runs.len() - 1].len().div_ceil(8) + 1);
            assert_eq!(stripe.run(k + 1), runs[0]);
        }
    }

    #[test]
    fn the_digest_is_part_of_the_format() {
        assert_eq!(
            ChecksumsDigest::of([1, 2, u64::MAX]),
            ChecksumsDigest(0x1f54_c0aa_2029_1b38)
        );
    }
}
