//! The homes of a code's fragments in each partition (rule E2).
//!
//! The first k + m members of a preference list hold the slots. Their order is stored, because a fragment that
//! followed its rank would move whenever a member above it came or went.
//!
//! **Invariant**: while some partition has a code, its slots change only when a layout settles, and a member keeps
//! its slot as long as it stays among the first k + m. A slot is empty only if fewer members serve.

use alloc::vec::Vec;

use crate::layout::Layout;
use crate::layout::homes::Lists;
use crate::types::erasure::Code;
use crate::types::ids::{NodeId, Partition};

/// The home of each fragment of one code, in all partitions. `None` is an empty slot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Slots {
    pub(super) width: usize,
    /// The members in the slots, `width` entries for each partition.
    pub(super) homes: Vec<Option<NodeId>>,
}

impl Slots {
    /// The slots of a newly used code: fragment i lies on the member of rank i in the preference list.
    pub(super) fn by_rank(code: Code, lists: Lists<'_>) -> Self {
        let width = usize::from(code.width());
        let homes = alloc::vec![None; width * lists.partition_count()];
        let mut slots = Self { width, homes };
        slots.follow(lists);
        slots
    }

    /// Gives the vacated slots to the newcomers among the first k + m members of each preference list.
    pub(super) fn follow(&mut self, lists: Lists<'_>) {
        for (slots, partition) in self.homes.chunks_mut(self.width).zip((0..=u16::MAX).map(Partition)) {
            let first = Vec::from_iter(lists.slot_holders(partition, self.width));
            let newcomers: Vec<NodeId> = first
                .iter()
                .copied()
                .filter(|node| !slots.contains(&Some(*node)))
                .collect();
            let mut newcomers = newcomers.into_iter();
            for slot in slots
                .iter_mut()
                .filter(|slot| slot.is_none_or(|home| !first.contains(&home)))
            {
                *slot = newcomers.next();
            }
        }
    }

    /// The homes of a partition's fragments, by fragment number.
    #[must_use]
    pub fn of(&self, partition: Partition) -> &[Option<NodeId>] {
        let start = usize::from(partition.0) * self.width % self.homes.len();
        &self.homes[start..start + self.width]
    }

    /// The number of partitions in which a member has a slot.
    #[must_use]
    pub fn count_of(&self, node: NodeId) -> usize {
        self.homes.iter().filter(|home| **home == Some(node)).count()
    }
}

impl Layout {
    /// The homes of a code's fragments in a partition, by fragment number. A joint layout returns the old homes. The
    /// slice is empty if the code is not in use.
    #[must_use]
    pub fn slots(&self, partition: Partition, code: Code) -> &[Option<NodeId>] {
        self.stored_slots(code).map_or(&[], |slots| slots.of(partition))
    }

    fn stored_slots(&self, code: Code) -> Option<&Slots> {
        self.codes.as_ref()?.slots.get(&code)
    }

    /// A code's slots once this layout is settled. For a code that is not in use, the slots that it would begin with.
    #[must_use]
    pub fn planned_slots(&self, code: Code) -> Slots {
        let Some(mut slots) = self.stored_slots(code).cloned() else {
            return Slots::by_rank(code, self.new_lists());
        };
        slots.follow(self.new_lists());
        slots
    }

    /// How many slots of a code have no member now. The number is the same in every partition.
    #[must_use]
    pub fn empty_slots_count(&self, code: Code) -> usize {
        usize::from(code.width()) - self.old_slot_holders(Partition(0), code).len()
    }

    /// The members that hold a code's slots in a partition now, in the order of the preference list.
    pub(super) fn old_slot_holders(&self, partition: Partition, code: Code) -> Vec<NodeId> {
        self.old_lists().slot_holders(partition, code.width().into()).collect()
    }

    /// The members that hold a piece of a partition's chunks once the layout is settled: a fragment of `code`, or else
    /// one of `n` copies.
    #[must_use]
    pub fn new_piece_homes(&self, partition: Partition, code: Option<Code>, n: u8) -> Vec<NodeId> {
        match code {
            Some(code) => self.new_lists().slot_holders(partition, code.width().into()).collect(),
            None => self.new_homes(partition, self.chunk_copies(n.into())).to_vec(),
        }
    }
}
