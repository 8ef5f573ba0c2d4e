//! Queues the pieces that this node was asked to make (rule E5), and limits how many are made at once.
//!
//! A waiting request holds no body, so many can wait. They begin in order, and no requester starves.
//!
//! **Invariant**: a lane holds at most [`READING_WEIGHT_MAX`] blocks of sources and [`BEGUN_BYTES_MAX`] of new pieces
//! (promise P8).

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;

use crate::layout::LayoutStamp;
use crate::types::erasure::{ChecksumsDigest, Piece, PieceId};
use crate::types::ids::{ChunkId, NodeId, Partition};
use crate::types::storage::StoredPiece;
use crate::wire::message::OpId;
use crate::wire::piece_message::WantedPiece;

/// The most pieces that one queue fetches or rebuilds at once. Those that wait for the disk share one sync.
const BEGUN_MAX: usize = 64;

/// The most bytes of pieces that one queue fetches or rebuilds at once. Bounds memory and the delay of clients' writes.
const BEGUN_BYTES_MAX: u64 = 32 << 20;

/// The most [`weight`] whose sources one queue reads at once: eight full chunks, or 64 small copies. That keeps the
/// sources and a long link busy; more would only queue there.
const READING_WEIGHT_MAX: u32 = 512;

/// The least [`weight`] of one read from a source, which costs a request and a seek however short it is.
const READ_WEIGHT_MIN: u32 = 8;

/// The [`weight`] of a full chunk.
const WEIGHT_MAX: u32 = 64;

/// The most requests to fetch or rebuild a piece that wait in one queue. All members may ask the same new disk.
const WAITING_MAX: usize = 2_048;

/// The cost of fetching or rebuilding a piece, in blocks of its chunk.
pub(crate) fn weight(wanted: &WantedPiece, block_bytes: u32) -> u32 {
    let reads = match wanted.id.piece {
        Piece::Copy => 1,
        Piece::Fragment(fragment) => u32::from(fragment.code().k()),
    };
    let blocks = wanted.chunk_length.div_ceil(block_bytes);
    blocks.max(reads * READ_WEIGHT_MIN).min(WEIGHT_MAX)
}

/// The two queues of pieces to fetch or rebuild. Repairs have their own, so that rebalancing's throttle spares them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MakeLane {
    Repairs,
    Moves,
}

pub(crate) struct MakeRequest {
    pub(crate) wanted: WantedPiece,
    pub(crate) piece_bytes: u64,
    pub(crate) weight: u32,
    /// The pieces of the chunk that this disk holds, and those that the requesting member holds.
    pub(crate) held: Vec<(NodeId, StoredPiece)>,
    /// The layout in which the piece belongs on this disk.
    pub(crate) stamp: LayoutStamp,
    /// The request replaces a damaged piece, and jumps the queue because clients may be reading that piece.
    pub(crate) is_urgent: bool,
    /// The digest of the piece if this disk holds it already. It is then read, and only made if it proves damaged.
    pub(crate) unverified: Option<ChecksumsDigest>,
}

#[derive(Default)]
struct LaneState {
    waiting: VecDeque<MakeRequest>,
    /// The length of each piece that is being made.
    begun: BTreeMap<PieceId, u64>,
    /// The weight of each piece whose sources are being read.
    reading: BTreeMap<PieceId, u32>,
}

/// A piece that waits or has begun.
#[derive(Default)]
struct PendingPiece {
    /// The operations of members that have asked for the piece.
    askers: BTreeSet<(NodeId, OpId)>,
    /// The pieces that requesters reported when they joined this request. They may be newer than the last survey.
    named_later: BTreeSet<(NodeId, Piece)>,
    /// Its chunk has changed on this disk since the piece was asked for.
    has_changed: bool,
    /// Its chunk has been collected as garbage since the piece was asked for.
    is_collected: bool,
}

#[derive(Default)]
pub(crate) struct MakeQueue {
    pending: BTreeMap<PieceId, PendingPiece>,
    lanes: [LaneState; 2],
}

impl MakeQueue {
    pub(crate) fn contains(&self, id: PieceId) -> bool {
        self.pending.contains_key(&id)
    }

    /// Adds a requester, which has the pieces `held`, to a pending request for the same piece. Returns false if there
    /// is none.
    pub(crate) fn join(&mut self, id: PieceId, asker: (NodeId, OpId), held: &[StoredPiece]) -> bool {
        let Some(pending) = self.pending.get_mut(&id) else {
            return false;
        };
        pending.askers.insert(asker);
        (pending.named_later).extend(held.iter().map(|stored| (asker.0, stored.piece)));
        true
    }

    pub(crate) fn named_later(&self, id: PieceId) -> impl Iterator<Item = (NodeId, Piece)> {
        (self.pending.get(&id).into_iter()).flat_map(|piece| piece.named_later.iter().copied())
    }

    fn pieces_of(&mut self, partition: Partition, chunk: ChunkId) -> impl Iterator<Item = &mut PendingPiece> {
        let later = self.pending.range_mut(PieceId::of_copy(partition, chunk)..);
        later.map_while(move |(id, piece)| (id.chunk == chunk).then_some(piece))
    }

    /// Notes that a piece of a chunk has been written to this disk or removed from it.
    pub(super) fn note_change(&mut self, partition: Partition, chunk: ChunkId) {
        (self.pieces_of(partition, chunk)).for_each(|piece| piece.has_changed = true);
    }

    /// Notes that this disk begins to remove a chunk as garbage.
    pub(super) fn note_collected(&mut self, partition: Partition, chunk: ChunkId) {
        (self.pieces_of(partition, chunk)).for_each(|piece| piece.is_collected = true);
    }

    pub(crate) fn is_collected(&self, id: PieceId) -> bool {
        self.pending.get(&id).is_some_and(|piece| piece.is_collected)
    }

    pub(crate) fn has_changed(&self, id: PieceId) -> bool {
        self.pending.get(&id).is_some_and(|piece| piece.has_changed)
    }

    pub(crate) fn has_room(&self, lane: MakeLane) -> bool {
        self.lanes[lane as usize].waiting.len() < WAITING_MAX
    }

    pub(crate) fn push(&mut self, lane: MakeLane, asker: (NodeId, OpId), request: MakeRequest) {
        self.pending.entry(request.wanted.id).or_default().askers.insert(asker);
        let waiting = &mut self.lanes[lane as usize].waiting;
        if request.is_urgent {
            waiting.push_front(request);
        } else {
            waiting.push_back(request);
        }
    }

    /// Dequeues the next request to fetch or rebuild a piece, if the queue's concurrency limits allow it.
    pub(crate) fn begin_next(&mut self, lane: MakeLane) -> Option<MakeRequest> {
        let lane = &mut self.lanes[lane as usize];
        let next = lane.waiting.front()?;
        let is_full = next.weight + lane.reading.values().sum::<u32>() > READING_WEIGHT_MAX
            || next.piece_bytes + lane.begun.values().sum::<u64>() > BEGUN_BYTES_MAX
            || lane.begun.len() >= BEGUN_MAX;
        if is_full && !lane.begun.is_empty() {
            return None;
        }
        let request = lane.waiting.pop_front()?;
        lane.begun.insert(request.wanted.id, request.piece_bytes);
        lane.reading.insert(request.wanted.id, request.weight);
        Some(request)
    }

    pub(crate) fn end_reading(&mut self, lane: MakeLane, id: PieceId) {
        self.lanes[lane as usize].reading.remove(&id);
    }

    /// Removes a finished or failed piece from the queue, and returns the operations that wait for the answer.
    pub(crate) fn finish(&mut self, lane: MakeLane, id: PieceId) -> BTreeSet<(NodeId, OpId)> {
        self.end_reading(lane, id);
        self.lanes[lane as usize].begun.remove(&id);
        self.pending.remove(&id).unwrap_or_default().askers
    }
}
