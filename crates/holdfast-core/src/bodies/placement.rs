//! Which member holds which piece of a chunk (rules D9, E1, E2).
//!
//! A chunk has a position of its own on the ring. Without a code, the first N members of the partition's
//! preference list hold a copy each, or the first three under a raised default (rule T2). With a code, the member in
//! each of its slots holds that fragment.
//!
//! **Invariant**: no other code of a node derives the homes of a chunk from the layout. Chunks and records
//! have the same homes in a partition only because this file says so. Stand-ins are no homes:
//! `stand_ins.rs` chooses them, for chunks as for records.
//!
//! **Weak**: gateways have preference lists but no layout. They take only the position from here, and send
//! whole chunks to the first N members, which coordinate.

use crate::layout::Layout;
use crate::replica::buckets::Buckets;
use crate::replica::step::Step;
use crate::types::bucket::{BucketSettings, Copies};
use crate::types::erasure::{Code, Piece};
use crate::types::ids::{BucketId, ChunkId, NodeId, Partition, Position};
use crate::types::place::{first_u64, partition_of};
use crate::types::planted::Planted;
use crate::types::quorum::Tally;
use crate::types::storage::ChunkHeader;

/// The position of a chunk. Chunks spread over the whole ring, so one big object uses the whole
/// cluster.
#[must_use]
pub fn chunk_position(chunk: ChunkId) -> Position {
    let mut name = [0; 20];
    name[..16].copy_from_slice(&chunk.part.0.to_be_bytes());
    name[16..].copy_from_slice(&chunk.index.to_be_bytes());
    Position(first_u64(&blake3::hash(&name)))
}

/// The partition under which every member files its piece of a chunk.
#[must_use]
pub fn chunk_partition(layout: &Layout, chunk: ChunkId) -> Partition {
    partition_of(chunk_position(chunk), layout.partition_bits())
}

/// Where the chunks of one bucket in one partition belong.
#[derive(Clone, Copy)]
pub struct Placement<'a> {
    layout: &'a Layout,
    partition: Partition,
    copies: Copies,
    code: Option<Code>,
}

impl<'a> Placement<'a> {
    /// The placement of a chunk's copies in a bucket with this many of them. Whether the chunk is coded instead
    /// depends on its length: see [`Self::with_length`].
    #[must_use]
    pub fn of_chunk(layout: &'a Layout, chunk: ChunkId, copies: impl Into<Copies>) -> Self {
        Self::of_partition(layout, chunk_partition(layout, chunk), copies.into())
    }

    pub(crate) const fn of_partition(layout: &'a Layout, partition: Partition, copies: Copies) -> Self {
        Self {
            layout,
            partition,
            copies,
            code: None,
        }
    }

    /// The placement of a chunk in this node's layout. `None`: the node has not heard of the bucket yet.
    pub(crate) fn in_bucket(
        buckets: &Buckets<'a>,
        partition: Partition,
        bucket: BucketId,
        length: u32,
    ) -> Option<Self> {
        let copies = Self::of_partition(buckets.layout(), partition, buckets.known_n(bucket)?);
        Some(copies.with_length(length, buckets.config().block_bytes))
    }

    /// The placement of the chunk with this header, or `None` if this node does not know its bucket yet.
    pub(crate) fn of_header(buckets: &Buckets<'a>, header: &ChunkHeader) -> Option<Self> {
        Self::in_bucket(buckets, header.partition, header.owner.bucket, header.length)
    }

    /// The placement of a chunk of this length. A chunk with fewer than k whole blocks keeps its copies.
    #[must_use]
    pub fn with_length(self, chunk_length: u32, block_bytes: u32) -> Self {
        self.with_blocks(chunk_length / block_bytes)
    }

    pub(crate) fn with_blocks(self, blocks: u32) -> Self {
        let code = self.layout.code_of(self.partition, self.copies);
        Self {
            code: code.filter(|code| u32::from(code.k()) <= blocks),
            ..self
        }
    }

    /// The erasure code of the chunks, or `None` if their homes hold full copies.
    #[must_use]
    pub const fn code(self) -> Option<Code> {
        self.code
    }

    fn chunk_copies(self) -> Copies {
        self.layout.chunk_copies(self.copies)
    }

    /// Each piece of a chunk with its home, or with `None` if its slot is empty. In a joint layout, copies belong on
    /// the old and the new homes, and fragments in the old slots.
    pub fn pieces(self) -> impl Iterator<Item = (Piece, Option<NodeId>)> + 'a {
        let Self { layout, partition, .. } = self;
        let copies = self
            .code
            .is_none()
            .then(|| layout.homes(partition, self.chunk_copies()));
        let fragments = self.code.into_iter().flat_map(move |code| {
            let slots = layout.slots(partition, code);
            let home = |index: u8| slots.get(usize::from(index)).copied().flatten();
            code.fragments()
                .map(move |fragment| (Piece::Fragment(fragment), home(fragment.index())))
        });
        let copies = copies.into_iter().flatten().map(|home| (Piece::Copy, Some(home)));
        copies.chain(fragments)
    }

    /// The piece of a chunk that belongs on a member. Any other piece of the chunk is a stray there.
    #[must_use]
    pub fn piece_of(self, node: NodeId) -> Option<Piece> {
        let (piece, _) = self.pieces().find(|(_, home)| *home == Some(node))?;
        Some(piece)
    }

    /// The members that should hold a piece of the chunk.
    pub fn homes(self) -> impl Iterator<Item = NodeId> + 'a {
        self.pieces().filter_map(|(_, home)| home)
    }

    /// The home that reads its copy before another member drops one, if the chunk has no code and too few homes (rule U2).
    pub(super) fn verifying_home(self) -> Option<NodeId> {
        let is_scarce = self.code.is_none() && self.layout.are_homes_scarce(self.homes().count());
        self.homes().next().filter(|_| is_scarce)
    }

    /// Whether a member should hold a piece.
    #[must_use]
    pub fn is_home(self, node: NodeId) -> bool {
        self.homes().any(|home| home == node)
    }

    /// The members that hold a copy once the layout is settled.
    pub(super) fn settled_homes(self) -> &'a [NodeId] {
        self.layout.new_homes(self.partition, self.chunk_copies())
    }

    /// Whether a comparison between two members covers the chunks with this placement (rule A1).
    pub(super) fn is_compared_between(self, nodes: [NodeId; 2]) -> bool {
        match self.code {
            Some(_) => nodes.iter().all(|node| self.is_home(*node)),
            None => self
                .layout
                .are_both_old_homes(nodes, self.partition, self.chunk_copies()),
        }
    }
}

/// The members that share a stripe of any code in use with `node` in a partition, including `node` itself.
pub(crate) fn stripe_peers(layout: &Layout, partition: Partition, node: NodeId) -> impl Iterator<Item = NodeId> + '_ {
    let stripes = layout.codes_in_use().map(move |code| layout.slots(partition, code));
    let own = stripes.filter(move |slots| slots.contains(&Some(node)));
    own.flatten().flatten().copied()
}

/// Whether the pieces of a partition may still be on their way to the homes of the present layout.
pub(crate) fn are_pieces_moving(layout: &Layout, partition: Partition) -> bool {
    layout.is_moving_chunks() || layout.is_converting_in(partition)
}

/// The members that a chunk's write may go to, and how many must sync their piece (rule Q1). With the default raised to
/// N=5 that is three of five, although only three keep a copy: three of three could need three hosts (rule T3).
pub(super) fn write_quorum(buckets: &Buckets<'_>, partition: Partition, settings: &BucketSettings) -> Tally {
    if buckets.is_planted(Planted::FallbackNeedsThreeHosts)
        && buckets.layout().follows_raised_default(settings.copies())
    {
        return buckets.layout().tally(partition, settings.n, |homes| homes);
    }
    buckets.write_tally(partition, settings)
}

/// The members to ask for a chunk, the most likely first: its homes, and then all that may have stood
/// in for one (rule Q3).
pub(super) fn sources(layout: &Layout, partition: Partition) -> impl Iterator<Item = NodeId> + '_ {
    layout.preference_list(partition)
}

/// The members that may hold a piece of any chunk: as a home, as a stand-in, or as a former home.
pub(crate) fn possible_holders(layout: &Layout) -> impl Iterator<Item = NodeId> + '_ {
    layout.members().iter().map(|member| member.id)
}
