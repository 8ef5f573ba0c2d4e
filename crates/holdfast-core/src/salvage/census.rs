//! Counts the pieces of one chunk that running members list in their indexes, for a salvage.
//!
//! One pass is enough, unlike in rule E7: if the count misses a piece, the salvage only sends that piece needlessly.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::bodies::placement::{Placement, chunk_partition};
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::content::CHUNK_BYTES;
use crate::types::erasure::Piece;
use crate::types::ids::NodeId;
use crate::types::storage::{ChunkHeader, StoredPiece};
use crate::wire::message::{Message, OpId, Refusal};
use crate::wire::piece_message::{PieceReply, PieceRequest};
use crate::wire::salvage::SalvageOutcome;

/// The placement of a chunk from an old disk, or the salvage's outcome if the chunk cannot belong to this cluster.
pub(super) fn placement_of<'a>(step: &ReplicaStep<'a>, header: &ChunkHeader) -> Result<Placement<'a>, SalvageOutcome> {
    if header.partition != chunk_partition(step.layout(), header.id) || header.length > CHUNK_BYTES {
        return Err(SalvageOutcome::Refused(Refusal::Malformed));
    }
    Placement::of_header(step.buckets(), header).ok_or(SalvageOutcome::Unneeded)
}

#[derive(Default)]
pub(super) struct Census(Vec<(NodeId, StoredPiece)>);

impl Census {
    pub(super) fn ask(step: &mut ReplicaStep<'_>, member: NodeId, op: OpId, header: &ChunkHeader) {
        let (partition, chunk, pass) = (header.partition, header.id, 1);
        step.ask_about_piece(member, op, PieceRequest::Survey { partition, chunk, pass });
    }

    /// Records the pieces that a member has reported. Returns false if the member is busy, and must be asked again.
    pub(super) fn take_reply(&mut self, from: NodeId, reply: Message) -> bool {
        let Message::PieceReply { reply, .. } = reply else {
            return false;
        };
        match *reply {
            PieceReply::Survey { result: Ok(held), .. } => {
                let pieces = held.chunk.into_iter().flat_map(|chunk| chunk.pieces);
                self.0.extend(pieces.map(|stored| (from, stored)));
                true
            }
            PieceReply::Survey { result, .. } => result != Err(Refusal::Overloaded),
            _ => false,
        }
    }

    pub(super) fn add(&mut self, holder: NodeId, stored: StoredPiece) {
        self.0.push((holder, stored));
    }

    pub(super) fn has(&self, piece: Piece) -> bool {
        self.0.iter().any(|(_, stored)| stored.piece == piece)
    }

    pub(super) fn pieces_on(&self, member: NodeId) -> impl Iterator<Item = Piece> {
        let own = self.0.iter().filter(move |(holder, _)| *holder == member);
        own.map(|(_, stored)| stored.piece)
    }

    /// Whether every piece of the chunk is on its home.
    pub(super) fn is_complete(&self, placement: Placement<'_>) -> bool {
        let is_held = |(piece, home)| (self.0.iter()).any(|(by, stored)| (stored.piece, Some(*by)) == (piece, home));
        placement.pieces().all(is_held)
    }

    /// How many of the chunk's pieces may be lost while it stays readable. `None` if it is unreadable already.
    pub(super) fn spare_count(&self) -> Option<usize> {
        let (mut copies, mut stripes) = (0, BTreeMap::<_, BTreeSet<u8>>::new());
        for (_, StoredPiece { piece, digest }) in &self.0 {
            match piece {
                Piece::Copy => copies += 1,
                // Group fragments by their checksums, because different ones are never combined (rule E4).
                Piece::Fragment(of) => _ = stripes.entry((of.code(), *digest)).or_default().insert(of.index()),
            }
        }
        let surplus = stripes
            .iter()
            .map(|((code, _), indexes)| (indexes.len() + 1).saturating_sub(code.k().into()));
        usize::checked_sub(copies + surplus.sum::<usize>(), 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::erasure::{ChecksumsDigest, Code};

    #[test]
    fn only_different_fragments_with_equal_checksums_add_up() {
        let code = Code::new(4, 2).expect("valid");
        let spare_count = |fragments: &[(u8, u64)], copies: usize| {
            let fragment =
                |(index, digest): &(u8, u64)| (Piece::Fragment(code.fragment(*index).expect("valid")), *digest);
            let pieces = fragments
                .iter()
                .map(fragment)
                .chain(alloc::vec![(Piece::Copy, 1); copies]);
            let mut census = Census::default();
            for ((piece, digest), holder) in pieces.zip(0..) {
                let digest = ChecksumsDigest(digest);
                census.add(NodeId(holder), StoredPiece { piece, digest });
            }
            census.spare_count()
        };
        assert_eq!(spare_count(&[(0, 1), (1, 1), (5, 1), (5, 1)], 0), None);
        assert_eq!(spare_count(&[(0, 1), (1, 1), (2, 1), (5, 2)], 0), None);
        assert_eq!(spare_count(&[(0, 1), (1, 1), (2, 1), (5, 1)], 0), Some(0));
        assert_eq!(spare_count(&[(0, 1)], 1), Some(0));
        assert_eq!(spare_count(&[(0, 1), (1, 1), (2, 1), (4, 1), (5, 1)], 1), Some(2));
    }
}
