//! Gathers a range for a new piece, also from pieces that have rotted in different blocks (rules E5, E7).
//!
//! A read fails as a whole if one of its blocks is damaged. So a range that damage makes short is halved, and each half
//! is gathered by itself.
//!
//! **Invariant**: despite damage, a chunk counts as short only if one of its blocks cannot be gathered.

use alloc::vec::Vec;
use core::ops::Range;

use crate::bodies::gather::{Gather, GatherFault, Gathered, Outcome, Source, Wanted};
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::erasure::Piece;
use crate::types::ids::NodeId;
use crate::wire::message::OpId;
use crate::wire::operation::OperationEvent;

pub(in crate::bodies) struct GatherInParts {
    /// Gathers the whole range at first, and then one part at a time.
    present: Gather,
    sources: Vec<Source>,
    /// The piece that this node makes.
    own: Piece,
    /// The parts that follow the present one, the next one last.
    later: Vec<Range<u32>>,
    earlier: Vec<Gathered>,
}

impl GatherInParts {
    /// Prepares to gather the range of this node's piece `own`. The range must begin with a block. What this disk has of
    /// that piece is read only after the others have proved too few, and only if it is known to have rotted.
    pub(in crate::bodies) fn new(
        step: &ReplicaStep<'_>,
        op: OpId,
        wanted: Wanted,
        sources: Vec<Source>,
        own: Piece,
    ) -> Self {
        let mut present = Gather::new(step, op, wanted, sources.clone());
        present.exclude(step.me(), own);
        Self {
            present,
            sources,
            own,
            later: Vec::new(),
            earlier: Vec::new(),
        }
    }

    /// The id that the owning operation must have. Each part has a new one, so that it gets no answers to another.
    pub(in crate::bodies) const fn op(&self) -> OpId {
        self.present.op
    }

    pub(in crate::bodies) fn wake_us(&self, now_us: u64) -> u64 {
        self.present.wake_us(now_us)
    }

    pub(in crate::bodies) const fn is_worth_retrying(&self) -> bool {
        self.present.is_worth_retrying
    }

    /// Whether some member has said that it holds a piece of the chunk, even a damaged one.
    pub(in crate::bodies) fn knows_a_holder(&self) -> bool {
        self.present.has_met_damage || self.present.sources.iter().any(|source| source.digest.is_some())
    }

    /// Whether a member's piece is among the sources of this read, or was excluded from them as unusable.
    pub(in crate::bodies) fn knows(&self, node: NodeId, piece: Piece) -> bool {
        let is_it = |source: &Source| (source.node, source.piece) == (node, piece);
        self.present.sources.iter().any(is_it) || self.present.unusable.contains(&(node, piece))
    }

    /// Like [`Gather::handle`].
    pub(in crate::bodies) fn handle(&mut self, step: &mut ReplicaStep<'_>, event: OperationEvent) -> Outcome {
        match self.present.handle(step, event)? {
            Ok(part) => self.earlier.push(part),
            Err(GatherFault::Short) if self.halve(step) => {}
            Err(GatherFault::Short) if self.has_skipped_own_piece(step) => {
                self.present.is_worth_retrying = true;
                return Some(Err(GatherFault::Unreadable));
            }
            Err(fault) => return Some(Err(fault)),
        }
        let Some(range) = self.later.pop() else {
            return Some(self.join());
        };
        let wanted = Wanted {
            range,
            or_parity: None,
            ..self.present.wanted.clone()
        };
        let op = step.new_op();
        self.present = Gather::new(step, op, wanted, self.sources.clone());
        self.handle(step, OperationEvent::Start)
    }

    /// Whether this disk holds the piece that it makes, has not read it, and does not know it to be corrupt. That is so
    /// after an I/O error, and the piece may then be the one that completes the stripe.
    fn has_skipped_own_piece(&self, step: &ReplicaStep<'_>) -> bool {
        let own = (step.me(), self.own);
        self.sources.iter().any(|source| (source.node, source.piece) == own)
            && self.present.unusable.contains(&own)
            && !step.chunks().pieces().is_corrupt(self.present.piece_id(self.own))
    }

    /// Splits the present range, unless it is one block or no damaged piece could have a part of it.
    fn halve(&mut self, step: &ReplicaStep<'_>) -> bool {
        let (present, pieces, block_bytes) = (&self.present, step.chunks().pieces(), step.config().block_bytes);
        let has_rotted_here =
            |&(node, piece): &(_, Piece)| node == step.me() && pieces.is_corrupt(present.piece_id(piece));
        let Range { start, end } = present.wanted.range;
        let middle = start + (end - start).div_ceil(block_bytes) / 2 * block_bytes;
        let may_help = middle > start && (present.has_met_damage || present.unusable.iter().any(has_rotted_here));
        if may_help {
            self.later.extend([middle..end, start..middle]);
        }
        may_help
    }

    /// Joins the parts, which must come from pieces with the same checksums (rule E4).
    fn join(&mut self) -> Result<Gathered, GatherFault> {
        let mut parts = core::mem::take(&mut self.earlier);
        let mut whole = parts.pop().ok_or(GatherFault::Unreadable)?;
        let digest = |part: &Gathered| part.record.as_ref().map(|(_, checksums)| checksums.of_chunk.digest());
        if parts.iter().any(|part| digest(part) != digest(&whole)) {
            return Err(GatherFault::Unreadable);
        }
        if !parts.is_empty() {
            let slices = Vec::from_iter(parts.iter().chain([&whole]).map(|part| &part.bytes[..]));
            whole.bytes = slices.concat().into();
        }
        Ok(whole)
    }
}
