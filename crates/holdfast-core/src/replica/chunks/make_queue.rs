//! The pieces that this node was asked to make (rule E5), and which of them may begin.
//!
//! A waiting request holds no body, so many can wait. They begin in order, and no asker starves.
//!
//! **Invariant**: a lane holds at most [`READING_MAX`] chunks and [`BEGUN_BYTES_MAX`] of new pieces (promise P8).

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;

use crate::layout::LayoutStamp;
use crate::types::erasure::PieceId;
use crate::types::ids::NodeId;
use crate::types::storage::StoredPiece;
use crate::wire::message::OpId;
use crate::wire::piece_message::WantedPiece;

/// Pieces that a lane makes at once. Those that wait for the disk share one sync.
pub(crate) const BEGUN_MAX: usize = 32;

/// Limits the memory of those pieces, and how long a client's write can wait behind them.
const BEGUN_BYTES_MAX: u64 = 32 << 20;

/// Pieces for which a lane reads at once. That keeps the sources busy, and more would only lengthen their queues.
const READING_MAX: usize = 8;

/// Requests that wait in a lane. All members of a large cluster may ask one new disk.
const WAITING_MAX: usize = 2_048;

/// Repairs have a lane of their own, so that they never wait for the throttle of a move.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MakeLane {
    Repairs,
    Moves,
}

pub(crate) struct MakeRequest {
    pub(crate) wanted: WantedPiece,
    pub(crate) piece_bytes: u64,
    /// The pieces of the chunk on this disk and on the asker's.
    pub(crate) held: Vec<(NodeId, StoredPiece)>,
    /// The layout in which the piece belongs on this disk.
    pub(crate) stamp: LayoutStamp,
    /// A damaged piece goes first, because clients may be reading it.
    pub(crate) is_urgent: bool,
}

#[derive(Default)]
struct LaneState {
    waiting: VecDeque<MakeRequest>,
    /// The length of each piece that is being made.
    begun: BTreeMap<PieceId, u64>,
    reading: BTreeSet<PieceId>,
}

#[derive(Default)]
pub(crate) struct MakeQueue {
    /// The operations of members that have asked for each waiting or begun piece.
    askers: BTreeMap<PieceId, BTreeSet<(NodeId, OpId)>>,
    lanes: [LaneState; 2],
}

impl MakeQueue {
    pub(crate) fn contains(&self, id: PieceId) -> bool {
        self.askers.contains_key(&id)
    }

    /// Adds an asker to an earlier request for the piece. Returns false if there is none.
    pub(crate) fn join(&mut self, id: PieceId, asker: (NodeId, OpId)) -> bool {
        self.askers.get_mut(&id).map(|askers| askers.insert(asker)).is_some()
    }

    pub(crate) fn has_room(&self, lane: MakeLane) -> bool {
        self.lanes[lane as usize].waiting.len() < WAITING_MAX
    }

    pub(crate) fn push(&mut self, lane: MakeLane, asker: (NodeId, OpId), request: MakeRequest) {
        self.askers.insert(request.wanted.id, BTreeSet::from([asker]));
        let waiting = &mut self.lanes[lane as usize].waiting;
        if request.is_urgent {
            waiting.push_front(request);
        } else {
            waiting.push_back(request);
        }
    }

    /// Takes the next request, if the limits allow it to begin.
    pub(crate) fn begin_next(&mut self, lane: MakeLane) -> Option<MakeRequest> {
        let lane = &mut self.lanes[lane as usize];
        let bytes = lane.waiting.front()?.piece_bytes + lane.begun.values().sum::<u64>();
        let is_full = lane.reading.len() >= READING_MAX || lane.begun.len() >= BEGUN_MAX || bytes > BEGUN_BYTES_MAX;
        if is_full && !lane.begun.is_empty() {
            return None;
        }
        let request = lane.waiting.pop_front()?;
        lane.begun.insert(request.wanted.id, request.piece_bytes);
        lane.reading.insert(request.wanted.id);
        Some(request)
    }

    pub(crate) fn end_reading(&mut self, lane: MakeLane, id: PieceId) {
        self.lanes[lane as usize].reading.remove(&id);
    }

    /// Forgets a piece that has begun, and returns its askers.
    pub(crate) fn finish(&mut self, lane: MakeLane, id: PieceId) -> BTreeSet<(NodeId, OpId)> {
        self.end_reading(lane, id);
        self.lanes[lane as usize].begun.remove(&id);
        self.askers.remove(&id).unwrap_or_default()
    }
}
