//! Tracks the homes' answers about one chunk of this disk, and decides which strays may be dropped (rules E6 to E8).

use alloc::vec::Vec;

use crate::bodies::placement::Placement;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::erasure::{ChecksumsDigest, Piece, PieceId};
use crate::types::ids::NodeId;
use crate::types::planted::Planted;
use crate::types::storage::{StoredChunk, StoredPiece};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum HomeState {
    /// The home has not answered, or cannot make its piece now.
    Unknown,
    Lacks,
    /// The home was asked to make its piece at this monotonic time, in microseconds.
    Making(u64),
    /// The home has its piece, but cannot confirm it because it abstains.
    Holds,
    Confirmed(ChecksumsDigest),
}

pub(super) struct Home {
    pub(super) node: NodeId,
    pub(super) piece: Piece,
    pub(super) state: HomeState,
}

/// Whether any object or upload still needs a chunk that has too few pieces left to be rebuilt (rule E7).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Shortage {
    /// Not all homes of the key have answered whether an object or upload refers to the chunk's part.
    Unexplained,
    Named,
    /// The chunk is left over from an upload that failed, or an object that was deleted.
    Unnamed,
}

pub(super) struct Offer {
    pub(super) chunk: StoredChunk,
    /// The chunk's homes and their answers. Empty slots are left out.
    pub(super) homes: Vec<Home>,
    pub(super) shortage: Option<Shortage>,
    /// The chunk's missing pieces may still exist, because some members are away.
    pub(super) is_out_of_reach: bool,
    /// The chunk may not be lost: some of its pieces exist, but cannot be read or do not fit together.
    pub(super) is_unreadable: bool,
    own_piece: Option<Piece>,
    has_empty_slot: bool,
    /// The number of pieces that are needed to rebuild the chunk: 1 for copies.
    k: usize,
}

impl Offer {
    pub(super) fn new(me: NodeId, placement: Placement<'_>, chunk: StoredChunk) -> Self {
        let home = |(piece, node): (Piece, Option<NodeId>)| {
            let (node, state) = (node?, HomeState::Unknown);
            Some(Home { node, piece, state })
        };
        Self {
            chunk,
            homes: placement.pieces().filter_map(home).collect(),
            shortage: None,
            is_out_of_reach: false,
            is_unreadable: false,
            own_piece: placement.piece_of(me),
            has_empty_slot: placement.pieces().any(|(_, home)| home.is_none()),
            k: placement.code().map_or(1, |code| code.k().into()),
        }
    }

    pub(super) fn home(&self, node: NodeId) -> Option<&Home> {
        self.homes.iter().find(|home| home.node == node)
    }

    pub(super) fn home_mut(&mut self, node: NodeId) -> Option<&mut Home> {
        self.homes.iter_mut().find(|home| home.node == node)
    }

    /// Whether a home is asked to make its piece. Of a short chunk it can still fetch the very piece that this disk has.
    pub(super) fn may_be_made_by(&self, home: &Home) -> bool {
        self.shortage.is_none() || self.strays().any(|stray| stray.piece == home.piece)
    }

    fn strays(&self) -> impl Iterator<Item = &StoredPiece> {
        let pieces = self.chunk.pieces.iter();
        pieces.filter(|stored| Some(stored.piece) != self.own_piece)
    }

    fn confirms(step: &ReplicaStep<'_>, home: &Home, stored: &StoredPiece) -> bool {
        let ignores_lists = step.is_planted(Planted::ListsCombined) || step.is_planted(Planted::ConfirmUnsynced);
        matches!(home.state, HomeState::Confirmed(digest) if digest == stored.digest || ignores_lists)
    }

    /// Whether a home has confirmed a piece whose checksums differ from those of a piece on this disk (rule E4).
    pub(super) fn has_conflict(&self, step: &ReplicaStep<'_>) -> bool {
        let is_confirmed = |home: &&Home| matches!(home.state, HomeState::Confirmed(_));
        let mut confirmed = self.homes.iter().filter(is_confirmed);
        confirmed.any(|home| self.chunk.pieces.iter().any(|own| !Self::confirms(step, home, own)))
    }

    /// This disk's strays of the chunk that may be dropped, because all homes have confirmed their pieces (rule E6).
    pub(super) fn droppable(&self, step: &ReplicaStep<'_>) -> Vec<PieceId> {
        let may_drop = |stray: &&StoredPiece| {
            let confirming = || self.homes.iter().filter(|home| Self::confirms(step, home, stray));
            let is_whole = !self.has_empty_slot || step.is_planted(Planted::EmptySlotConfirms);
            is_whole && confirming().count() == self.homes.len()
                || step.is_planted(Planted::DropAtWriteQuorum) && confirming().count() > self.k
                || step.is_planted(Planted::DropWhenOwnPieceMoved) && confirming().any(|home| home.piece == stray.piece)
        };
        let strays = self.strays().filter(may_drop);
        strays.map(|stray| self.chunk.header.piece_id(stray.piece)).collect()
    }

    /// Whether all homes of the current placement have confirmed their pieces, without counting this disk's `stray`.
    pub(super) fn is_complete_without(&self, step: &ReplicaStep<'_>, stray: Piece) -> bool {
        let confirmed = self.chunk.digest_of(stray).map(HomeState::Confirmed);
        let is_held = |(piece, node): (Piece, Option<NodeId>)| {
            let home = node.and_then(|node| self.home(node));
            home.is_some_and(|home| {
                home.piece == piece && Some(home.state) == confirmed && (home.node, piece) != (step.me(), stray)
            })
        };
        Placement::of_header(step.buckets(), &self.chunk.header)
            .is_some_and(|placement| placement.pieces().all(is_held))
    }

    /// The first home that lacks its piece or, with `needs_confirmation`, has not confirmed it.
    pub(super) fn awaited_home(&self, needs_confirmation: bool) -> Option<NodeId> {
        let is_awaited = |home: &&Home| match home.state {
            HomeState::Confirmed(_) => false,
            HomeState::Holds => needs_confirmation,
            _ => true,
        };
        self.homes.iter().find(is_awaited).map(|home| home.node)
    }

    /// Whether the homes have all that is intact of a short chunk on this disk (rule U2). A damaged piece cannot move. It
    /// is left behind only if a home has a piece or knows of damage, so that the cluster still reports the loss. This
    /// node's own repair must have failed, too, because a home of release 0.5.0 does not join the blocks of damaged pieces.
    fn do_remains_stay(&self, step: &ReplicaStep<'_>) -> bool {
        let knows_of_loss = |home: &Home| {
            let facts = step.membership().gossip.facts_of(home.node);
            matches!(home.state, HomeState::Confirmed(_)) || facts.is_some_and(|facts| facts.pieces.is_damaged)
        };
        self.strays().all(|stray| {
            let (id, pieces) = (self.chunk.header.piece_id(stray.piece), step.chunks().pieces());
            (self.homes.iter()).any(|home| home.piece == stray.piece && Self::confirms(step, home, stray))
                || pieces.is_beyond_repair(id) && self.homes.iter().any(knows_of_loss)
        })
    }

    /// Whether this chunk keeps this member from reporting its handover as done (rule E8).
    ///
    /// Waiting cannot mend missing pieces, conflicting checksums or an empty slot. A serving member keeps its pieces,
    /// so those problems hold up only a leaving member, whose pieces would be lost.
    pub(super) fn holds_up_handover(&self, step: &ReplicaStep<'_>) -> bool {
        let is_leaving = !step.layout().is_serving(step.me());
        match self.shortage {
            Some(Shortage::Unnamed) => false,
            Some(Shortage::Named) => is_leaving && !self.do_remains_stay(step),
            Some(Shortage::Unexplained) => is_leaving,
            None => {
                self.awaited_home(true).is_some()
                    || is_leaving && (self.has_conflict(step) || self.homes.len() < self.k)
            }
        }
    }
}
