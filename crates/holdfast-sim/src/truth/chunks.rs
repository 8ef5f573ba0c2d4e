//! The chunks that clients have written, and the losses that each must survive.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use holdfast_core::bodies::placement::{Placement, chunk_partition};
use holdfast_core::layout::{Layout, LayoutStamp};
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::coding::{CodingJob, CodingResult, CodingTask};
use holdfast_core::types::content::Manifest;
use holdfast_core::types::erasure::{Code, Piece, PieceBody, PieceId, Stripe};
use holdfast_core::types::ids::{BucketId, ChunkId, PartId, Partition};
use holdfast_core::wire::request::WriteChunk;

/// A piece, and the number of the machine that holds it.
pub type HeldPiece = (usize, Piece);

#[derive(Debug)]
pub struct ChunkTruth {
    pub id: ChunkId,
    pub partition: Partition,
    pub settings: BucketSettings,
    pub body: Bytes,
    pub block_bytes: u32,
    /// The oldest layout that a member had when the first write began.
    pub since: LayoutStamp,
    /// So many lost disks it must survive. `None`: it is not acknowledged.
    pub losses_owed: Option<usize>,
    /// A collector has asked for its removal. Another checker judges that.
    pub is_collected: bool,
    /// Pieces that were lost with a disk. Such a loss is within the promise, so they still count for it.
    pub lost: Vec<HeldPiece>,
    /// The parity fragment that a fault has made wrong.
    pub wrong_parity: Option<PieceBody>,
    /// A read of one of its pieces has met an I/O error.
    pub had_read_error: bool,
    stripes: BTreeMap<Code, Vec<PieceBody>>,
}

impl ChunkTruth {
    #[must_use]
    pub fn new(write: &WriteChunk, layout: &Layout, since: LayoutStamp, block_bytes: u32) -> Self {
        Self {
            id: write.id,
            partition: chunk_partition(layout, write.id),
            settings: write.settings,
            body: write.body.clone(),
            block_bytes,
            since,
            losses_owed: None,
            is_collected: false,
            lost: Vec::new(),
            wrong_parity: None,
            had_read_error: false,
            stripes: BTreeMap::new(),
        }
    }

    /// Whether the chunk must be readable.
    #[must_use]
    pub const fn is_kept(&self) -> bool {
        self.losses_owed.is_some() && !self.is_collected
    }

    #[must_use]
    pub const fn piece_id(&self, piece: Piece) -> PieceId {
        PieceId {
            partition: self.partition,
            chunk: self.id,
            piece,
        }
    }

    #[must_use]
    pub fn placement<'a>(&self, layout: &'a Layout) -> Placement<'a> {
        let copies = Placement::of_chunk(layout, self.id, self.settings.copies());
        copies.with_length(self.body.len() as u32, self.block_bytes)
    }

    /// The right fragments of a code.
    pub fn stripe(&mut self, code: Code) -> &[PieceBody] {
        let fragments = self.stripes.entry(code);
        fragments.or_insert_with(|| encode(code, self.body.clone(), self.block_bytes))
    }
}

/// All fragments of these bytes.
fn encode(code: Code, chunk: Bytes, block_bytes: u32) -> Vec<PieceBody> {
    let job = CodingJob {
        stripe: Stripe {
            code,
            chunk_length: chunk.len() as u32,
            block_bytes,
        },
        task: CodingTask::Encode {
            chunk,
            indexes: 0..code.width(),
        },
        planted: None,
    };
    match holdfast_erasure::run(&job) {
        CodingResult::Encoded(fragments) => fragments,
        other => panic!("the codec fails without a fault: {other:?}"),
    }
}

#[derive(Debug, Default)]
pub struct ChunksTruth {
    pub by_id: BTreeMap<ChunkId, ChunkTruth>,
    /// In the order of their acknowledgement.
    pub acked: Vec<ChunkId>,
    /// The parts that acknowledged writes have named.
    pub committed: BTreeSet<PartId>,
    /// The parts of which a write was in transit for longer than a collection takes.
    pub late_parts: BTreeSet<PartId>,
    /// The parts of which an old copy has brought back a piece that its disk had removed.
    pub revived_parts: BTreeSet<PartId>,
    /// The chunks that a node has begun to remove.
    pub removed: BTreeSet<ChunkId>,
    /// `(chunk, member)`: the member has begun to remove the chunk as garbage.
    pub collected_by: BTreeSet<(ChunkId, usize)>,
    /// `(chunk, member, source)`: the member had removed the chunk, and then read it from a source that had not yet.
    pub asked_again: BTreeSet<(ChunkId, usize, usize)>,
    /// `(chunk, source)`: after a read in `asked_again` from this source, the reader has stored a piece of the chunk.
    pub refetched_from: BTreeSet<(ChunkId, usize)>,
    /// The buckets of which a node has stored a fragment.
    pub coded_buckets: BTreeSet<BucketId>,
    /// `(chunk, member)`: the member could not reach the sources of its lost piece. True if the chunk was unnamed then.
    pub unreached: BTreeMap<(ChunkId, usize), bool>,
}

impl ChunksTruth {
    /// A member stores a piece of a chunk.
    pub fn note_stored(&mut self, id: ChunkId, member: usize) {
        self.unreached.remove(&(id, member));
        let asked = self.asked_again.range((id, member, 0)..=(id, member, usize::MAX));
        self.refetched_from.extend(asked.map(|(.., source)| (id, *source)));
    }

    /// Whether a member has stored this chunk again, and had fetched it between its removal and the source's (rule E6).
    /// The source must have removed the chunk since. Otherwise garbage collection has missed it, which is a violation.
    #[must_use]
    pub fn was_refetched(&self, chunk: ChunkId) -> bool {
        let mut fetches = self.refetched_from.intersection(&self.collected_by);
        fetches.any(|(id, _)| *id == chunk)
    }

    /// A write with this body was acknowledged.
    pub fn commit(&mut self, manifest: Option<&Manifest>) {
        let parts = manifest.into_iter().flat_map(|manifest| &manifest.parts);
        self.committed.extend(parts.map(|part| part.id));
    }
}

/// The bytes of a chunk or body. They follow from its name, so a checker can tell what must be
/// there.
#[must_use]
pub fn bytes_of(name: u128, index: u32, length: usize) -> Bytes {
    let mut word = (name as u64) ^ ((name >> 64) as u64) ^ u64::from(index).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let mut bytes = Vec::with_capacity(length + 8);
    while bytes.len() < length {
        word = word.wrapping_mul(0xd134_2543_de82_ef95).wrapping_add(1);
        bytes.extend_from_slice(&(word ^ (word >> 29)).to_be_bytes());
    }
    bytes.truncate(length);
    Bytes::from(bytes)
}

/// The lost disks that a chunk survives once all its homes in this layout have their pieces.
#[must_use]
pub fn losses_when_complete(chunk: &ChunkTruth, layout: &Layout) -> usize {
    match chunk.placement(layout).code() {
        Some(code) => code.m().into(),
        None => {
            layout
                .new_homes(chunk.partition, layout.chunk_copies(chunk.settings.copies()))
                .len()
                - 1
        }
    }
}
