//! Encodes which members are witnesses, and which are uncovered (rules W1, W3). These fields precede a layout of another
//! format, so that programs below format level 8 refuse it.

use alloc::vec::Vec;

use crate::layout::witness::witness_among;
use crate::layout::{COPIES_BESIDE_WITNESS, Layout, Member, WitnessMisfit};
use crate::types::codec::{DecodeError, Decoder, Encoder};
use crate::types::ids::NodeId;

const BAD_WITNESS: DecodeError = DecodeError::NotCanonical { what: "witness" };

/// Three lists of ascending ids, each after its length.
#[derive(Default, PartialEq, Eq)]
pub(super) struct WitnessFields {
    among_members: Vec<NodeId>,
    /// The witness among the old homes of a joint layout.
    among_old_homes: Vec<NodeId>,
    uncovered: Vec<NodeId>,
}

fn witnesses(members: &[Member]) -> Vec<NodeId> {
    Vec::from_iter(
        members
            .iter()
            .filter(|member| member.is_witness)
            .map(|member| member.id),
    )
}

fn mark(members: &mut [Member], witnesses: &[NodeId]) {
    for member in members {
        member.is_witness = witnesses.contains(&member.id);
    }
}

/// The witness of a set of serving members, which must fit them and have its rank in all their lists.
fn checked_witness(serving: &[Member], lists: &[Vec<NodeId>]) -> Result<Option<NodeId>, DecodeError> {
    let witness = witness_among(serving);
    let has_its_rank = |node| lists.iter().all(|list| list.get(COPIES_BESIDE_WITNESS) == Some(&node));
    let is_sound = WitnessMisfit::of(serving).is_none() && witness.is_none_or(has_its_rank);
    is_sound.then_some(witness).ok_or(BAD_WITNESS)
}

impl WitnessFields {
    pub(super) fn of(layout: &Layout) -> Self {
        Self {
            among_members: witnesses(&layout.members),
            among_old_homes: Vec::from_iter(layout.old.iter().flat_map(|old| old.witness)),
            uncovered: Vec::from_iter(layout.uncovered.iter().copied()),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn write(&self, to: &mut Encoder) {
        for nodes in [&self.among_members, &self.among_old_homes, &self.uncovered] {
            to.count(nodes.len());
            nodes.iter().for_each(|node| to.u64(node.0));
        }
    }

    pub(super) fn read(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let mut nodes = || -> Result<Vec<NodeId>, DecodeError> {
            (0..from.count(size_of::<u64>())?)
                .map(|_| from.u64().map(NodeId))
                .collect()
        };
        let fields = Self {
            among_members: nodes()?,
            among_old_homes: nodes()?,
            uncovered: nodes()?,
        };
        (!fields.is_empty()).then_some(fields).ok_or(BAD_WITNESS)
    }

    /// Marks the witnesses of a layout that has been decoded up to its preference lists. A founding layout has no lists
    /// yet, because they are computed from its members.
    pub(super) fn apply_to(&self, layout: &mut Layout) -> Result<(), DecodeError> {
        mark(&mut layout.members, &self.among_members);
        layout.witness = checked_witness(&Vec::from_iter(layout.serving().cloned()), &layout.lists)?;
        if let Some(old) = &mut layout.old {
            mark(&mut old.members, &self.among_old_homes);
            old.witness = checked_witness(&old.members, &old.lists)?;
        }
        if !layout.lists.is_empty() {
            let uncovered = self.uncovered.iter().filter(|node| layout.member(**node).is_some());
            layout.uncovered = uncovered.copied().collect();
        }
        // An id that is unknown, repeated or out of order would give the layout a second encoding.
        (Self::of(layout) == *self).then_some(()).ok_or(BAD_WITNESS)
    }
}

impl Layout {
    /// Whether the layout names a witness or an uncovered member, which needs format level 8.
    #[must_use]
    pub fn names_witness(&self) -> bool {
        self.has_witness() || !self.uncovered.is_empty() || self.members.iter().any(|member| member.is_witness)
    }
}
