//! Tracks the homes' answers about one chunk of this disk, and decides which strays may be dropped (rules E6 to E8).

use alloc::vec::Vec;

use crate::bodies::piece_handover::Scope;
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
    /// The home has found too few pieces to make its own (rule E7).
    Short,
    /// The home has found enough pieces, but they do not fit together (rule E7).
    Unreadable,
    /// The home has its piece, but cannot confirm it because it abstains.
    Holds,
    Confirmed(ChecksumsDigest),
}

pub(super) struct Home {
    pub(super) node: NodeId,
    pub(super) piece: Piece,
    pub(super) state: HomeState,
}

impl Home {
    pub(super) const fn is_confirmed(&self) -> bool {
        matches!(self.state, HomeState::Confirmed(_))
    }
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
    /// The homes were asked to make their pieces again, after an object or upload was found to name the chunk.
    pub(super) is_rechecked: bool,
    /// The chunk's missing pieces may still exist, because some members are away.
    pub(super) is_out_of_reach: bool,
    /// The chunk may not be lost: enough of its pieces exist, but they do not fit together.
    pub(super) is_unreadable: bool,
    /// The chunk has nothing to do with erasure codes: its homes keep copies, and this disk has no fragment of it.
    pub(super) is_plain: bool,
    /// A handover offers a plain copy that this disk keeps: as its home, or because a joint layout may be cancelled.
    pub(super) is_kept: bool,
    /// This member's progress counts what the homes lack of the chunk. See [`Self::choose_counter`].
    pub(super) is_counted: bool,
    own_piece: Option<Piece>,
    has_empty_slot: bool,
    /// The number of pieces that are needed to rebuild the chunk: 1 for copies.
    k: usize,
}

impl Offer {
    /// Returns `None` if `scope` leaves the chunk out.
    pub(super) fn new(
        step: &ReplicaStep<'_>,
        placement: Placement<'_>,
        chunk: StoredChunk,
        scope: Scope,
    ) -> Option<Self> {
        let is_plain = placement.code().is_none() && chunk.pieces.iter().all(|stored| stored.piece == Piece::Copy);
        let (is_handover, is_joint) = (
            matches!(scope, Scope::Handover | Scope::Count),
            step.layout().is_joint(),
        );
        let is_asked = |node: &NodeId| match scope {
            Scope::Home(only) => *node == only,
            _ => !(is_handover && is_joint) || placement.settled_homes().contains(node),
        };
        let home = |(piece, node): (Piece, Option<NodeId>)| {
            let (node, state) = (node.filter(is_asked)?, HomeState::Unknown);
            Some(Home { node, piece, state })
        };
        // Coded chunks wait for the settled layout, because slots change only then (rule E2).
        (is_plain || !(is_handover && is_joint)).then(|| Self {
            chunk,
            homes: placement.pieces().filter_map(home).collect(),
            shortage: None,
            is_rechecked: false,
            is_out_of_reach: false,
            is_unreadable: false,
            is_plain,
            is_kept: is_plain && is_handover && (is_joint || placement.is_home(step.me())),
            is_counted: false,
            own_piece: placement.piece_of(step.me()),
            has_empty_slot: placement.pieces().any(|(_, home)| home.is_none()),
            k: placement.code().map_or(1, |code| code.k().into()),
        })
    }

    /// All holders offer a chunk, but the sum of their progress must count it once. So the first home that has
    /// confirmed its piece counts it, or else every holder. A joining member hands over nothing yet, so it counts
    /// nothing.
    pub(super) fn choose_counter(&mut self, step: &ReplicaStep<'_>) {
        let layout = step.layout();
        let hands_over = |node: NodeId| !layout.is_joint() || layout.old_members().any(|old| old == node);
        let first = (self.homes.iter()).find(|home| home.is_confirmed() && hands_over(home.node));
        self.is_counted = first.is_none_or(|home| home.node == step.me());
    }

    /// The bytes of the pieces that the homes may lack, if this member counts them.
    pub(super) fn lacking_bytes(&self, block_bytes: u32) -> u64 {
        let lacks = |home: &&Home| self.is_counted && !home.is_confirmed() && home.state != HomeState::Holds;
        let lengths =
            (self.homes.iter().filter(lacks)).map(|home| home.piece.length(self.chunk.header.length, block_bytes));
        lengths.map(u64::from).sum()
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

    /// Whether some homes lack their pieces, and each of them has found that the others do not fit together.
    pub(super) fn is_found_unreadable(&self) -> bool {
        let mut unconfirmed = self.homes.iter().filter(|home| !home.is_confirmed()).peekable();
        unconfirmed.peek().is_some() && unconfirmed.all(|home| home.state == HomeState::Unreadable)
    }

    /// Has the homes try once more if a short chunk is named, and returns whether it is. The write that an object names
    /// may have ended after their surveys, so only a later survey shows a loss (rule E7).
    pub(super) fn recheck_if_named(&mut self) -> bool {
        let is_due = self.shortage == Some(Shortage::Named)
            && !self.is_out_of_reach
            && !self.is_unreadable
            && !self.is_rechecked;
        if is_due {
            (self.shortage, self.is_rechecked) = (None, true);
            // The answers of the homes that were still making their pieces have been dropped meanwhile.
            let is_open = |home: &&mut Home| matches!(home.state, HomeState::Short | HomeState::Making(_));
            let short = self.homes.iter_mut().filter(is_open);
            short.for_each(|home| home.state = HomeState::Lacks);
        }
        is_due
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
        let mut confirmed = self.homes.iter().filter(|home| home.is_confirmed());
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
        let strays = self.strays().filter(|_| !self.is_kept).filter(may_drop);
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

    /// Whether this disk has no stray of the chunk, and all homes have confirmed their pieces.
    pub(super) fn is_at_rest(&self) -> bool {
        self.strays().next().is_none() && self.homes.iter().all(Home::is_confirmed)
    }

    /// Whether nothing can be done for the chunk until a home returns.
    pub(super) fn awaits_only_down_homes(&self, step: &ReplicaStep<'_>) -> bool {
        let mut unconfirmed = self.homes.iter().filter(|home| !home.is_confirmed()).peekable();
        unconfirmed.peek().is_some() && unconfirmed.all(|home| !step.is_up(home.node))
    }

    /// Whether this disk's only piece of the chunk is a copy that has failed its checksum.
    pub(super) fn is_corrupt_copy(&self, step: &ReplicaStep<'_>) -> bool {
        self.is_plain
            && step
                .chunks()
                .pieces()
                .is_corrupt(self.chunk.header.piece_id(Piece::Copy))
    }

    /// Whether this disk's only piece of the chunk is a copy whose last read had an I/O error.
    pub(super) fn is_doubted_copy(&self, step: &ReplicaStep<'_>) -> bool {
        self.is_plain
            && step
                .chunks()
                .pieces()
                .is_doubted(self.chunk.header.piece_id(Piece::Copy))
    }

    /// Whether the homes have all that is intact of a short chunk on this disk (rule U2). A damaged piece cannot move. It
    /// is left behind only if a home has a piece or knows of damage, so that the cluster still reports the loss. This
    /// node's own repair must have failed, too, because a home of release 0.5.0 does not join the blocks of damaged pieces.
    fn do_remains_stay(&self, step: &ReplicaStep<'_>) -> bool {
        let knows_of_loss = |home: &Home| {
            let facts = step.membership().gossip.facts_of(home.node);
            home.is_confirmed() || facts.is_some_and(|facts| facts.pieces.is_damaged)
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
        if self.is_kept {
            return self.holds_up_as_kept_copy(step);
        }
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

    /// A corrupt copy holds up nothing, because no intact one may be left, and its member counts as a loss (rule R5). A
    /// home that is down gets the chunk by a comparison. But the end of the handover restores the budget, so enough
    /// homes must have confirmed it (rule T1).
    fn holds_up_as_kept_copy(&self, step: &ReplicaStep<'_>) -> bool {
        let (layout, copies) = (
            step.layout(),
            self.homes.iter().filter(|home| home.is_confirmed()).count(),
        );
        let needs_all =
            layout.is_joint() || layout.is_moving_chunks() && copies < layout.copies_for_budget(self.homes.len());
        let is_awaited = |home: &Home| !home.is_confirmed() && (needs_all || step.is_up(home.node));
        self.homes.iter().any(is_awaited) && !self.is_corrupt_copy(step)
    }
}
