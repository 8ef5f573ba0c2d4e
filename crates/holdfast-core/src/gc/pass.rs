//! The collector's pass: one scan of all garbage notes on this node, in the order of their keys.
//!
//! The pass is cut into collections. Each continues in the notes where the previous one stopped, so many wait at the
//! gate at once, and no note is in two of them. The next pass begins when all have ended.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::gc::absent::Absent;
use crate::types::garbage::GcBlocker;
use crate::types::ids::{NodeId, Partition};

/// The most collections that run at once. With [`crate::config::COLLECTION_PARTS_MAX`] they use 64 MiB at most, and
/// take 8 million parts and tombstones through each gate: over 25,000 a second.
const COLLECTIONS_MAX: usize = 512;

/// The most collections that remove garbage at once. There are several because each waits for one sync after another,
/// and only a few because writes of chunks queue behind their removals.
const REMOVING_MAX: usize = 8;

/// The state that all collections of one pass of the garbage collector share.
pub(super) struct CollectorPass {
    /// When the collector's pass began, in monotonic microseconds.
    pub(super) began_us: u64,
    /// The garbage row at which the next collection begins. `None` while one is still selecting rows, and at the end.
    pub(super) next_from: Option<Vec<u8>>,
    /// The number of running garbage collections, each of which covers one range of this pass's garbage rows.
    pub(super) collections: usize,
    /// The number of garbage collections that have finished the gate's wait, and are deleting.
    pub(super) removing: usize,
    /// This node's partitions that had hints when the pass first found garbage to collect, each with a holder. Hints
    /// block their garbage, so the pass asks only about the overwritten bodies that rule X1 may free.
    pub(super) hinted: Option<BTreeMap<Partition, NodeId>>,
    /// The down members for which this garbage collection does not wait (rule X1). `None` if all must answer.
    pub(super) absent: Option<Absent>,
    /// The bytes of garbage that this pass has skipped because of absent members or undelivered hints.
    pub(super) held_bytes: u64,
    /// The member that has last kept garbage of this pass from being collected.
    pub(super) blocked_by: Option<(NodeId, GcBlocker)>,
    /// Whether this pass has left garbage that an early retry may collect.
    pub(super) must_retry: bool,
    /// When the gate's wait ends for the pass's first garbage collection, in monotonic microseconds. Later collections
    /// must do their own wait (rule G1).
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

    /// The absent member or hint holder that limits a partition's collection to replaced bodies, and the reason.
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
    /// A pass of the garbage collector that is not running.
    fn default() -> Self {
        Self {
            next_from: None,
            ..Self::new(0)
        }
    }
}
