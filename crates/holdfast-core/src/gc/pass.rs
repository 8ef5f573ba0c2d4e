//! A pass: one walk through all notes of garbage on this node, in the order of their keys.
//!
//! The pass is cut into collections. Each takes the notes from where the one before stopped, so many
//! wait at the gate at once, and no note is in two of them. The next pass begins when all have ended.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::gc::absent::Absent;
use crate::types::garbage::GcBlocker;
use crate::types::ids::{NodeId, Partition};

/// Collections that run at once. With [`crate::config::COLLECTION_PARTS_MAX`] they keep 64 MiB at most,
/// and take 8 million parts and tombstones through each gate: over 25,000 a second.
const COLLECTIONS_MAX: usize = 512;

/// Collections that remove garbage at once. Several, because each waits for one sync after the other.
/// Few, because writes of chunks queue behind their removals.
const REMOVING_MAX: usize = 8;

/// What the collections of one pass share.
pub(super) struct CollectorPass {
    /// In monotonic microseconds.
    pub(super) began_us: u64,
    /// Where the next collection begins. `None` while one still selects its garbage, and at the end.
    pub(super) next_from: Option<Vec<u8>>,
    /// Collections that have begun and not ended.
    pub(super) collections: usize,
    /// Those of them that have left the gate.
    pub(super) removing: usize,
    /// Those of this node's partitions that had hints when the pass met its first due note, each with a holder. The
    /// pass takes only replaced bodies from them, so that it does not ask about a whole backlog that could not pass the gate anyway.
    pub(super) hinted: Option<BTreeMap<Partition, NodeId>>,
    /// The members that were down at that time. `None`: rule X1 does not apply, so all must answer.
    pub(super) absent: Option<Absent>,
    /// The bytes of garbage that this pass has skipped because of absent members or undelivered hints.
    pub(super) held_bytes: u64,
    /// The member that has last kept garbage of this pass from being collected.
    pub(super) blocked_by: Option<(NodeId, GcBlocker)>,
    /// Some garbage was left that may be collected in a moment.
    pub(super) must_retry: bool,
    /// When the gate opens for the first collection, in monotonic microseconds. It proves nothing about
    /// what later ones have selected (rule G1).
    pub(super) first_gate_us: Option<u64>,
}

impl CollectorPass {
    pub(super) const fn new(now_us: u64) -> Self {
        Self {
            began_us: now_us,
            next_from: Some(Vec::new()),
            collections: 0,
            removing: 0,
            hinted: None,
            absent: None,
            held_bytes: 0,
            blocked_by: None,
            must_retry: false,
            first_gate_us: None,
        }
    }

    pub(super) fn is_absent(&self, member: NodeId) -> bool {
        self.absent.as_ref().is_some_and(|absent| absent.contains(member))
    }

    /// The member because of which only replaced bodies of a partition can be collected, and the reason.
    pub(super) fn holder_of(&self, partition: Partition) -> Option<(NodeId, GcBlocker)> {
        let absent = self.absent.as_ref().and_then(Absent::first);
        let with_hints = || Some((*self.hinted.as_ref()?.get(&partition)?, GcBlocker::Hints));
        absent.map(|member| (member, GcBlocker::Away)).or_else(with_hints)
    }

    pub(super) const fn wants_collection(&self) -> bool {
        self.next_from.is_some() && self.collections < COLLECTIONS_MAX
    }

    pub(super) const fn has_room_to_remove(&self) -> bool {
        self.removing < REMOVING_MAX
    }

    pub(super) const fn is_running(&self) -> bool {
        self.collections > 0 || self.next_from.is_some()
    }
}

impl Default for CollectorPass {
    /// A pass that has ended.
    fn default() -> Self {
        Self {
            next_from: None,
            ..Self::new(0)
        }
    }
}
