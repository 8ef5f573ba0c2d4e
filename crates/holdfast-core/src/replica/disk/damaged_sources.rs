//! Notices that a refill has copied all that it can from a member with damaged bodies (rules S2, T7).
//!
//! A record whose body no home has intact is missing in every comparison, so the refill cannot end. It must then count as
//! stuck, or the status would advise waiting for ever.
//!
//! **Invariant**: a comparison that meets an unreadable record makes no refill stuck. A damaged block may hide the last
//! copy of the registry, which its member would set aside once the others have given up (rule R3).

use alloc::collections::BTreeMap;

use crate::types::ids::NodeId;

/// How long the same number of rows must stay missing, in microseconds. The member retries their repair with every
/// comparison, so damage that another home can mend is gone much sooner.
const STALLED_AFTER_US: u64 = 20_000_000;

#[derive(Clone, Copy, Debug)]
struct Stall {
    missing_count: usize,
    since_us: u64,
    /// The member's acceptor states have been copied, too (rule C6).
    is_exhausted: bool,
}

/// The damaged members whose comparisons leave rows missing on a disk that is being refilled.
#[derive(Debug, Default)]
pub(super) struct DamagedSources(BTreeMap<NodeId, Stall>);

impl DamagedSources {
    /// Records that so many rows were missing in the last two comparisons with a damaged member. Returns whether that has
    /// lasted, so that only the member's acceptor states remain to be copied.
    pub(super) fn note_missing(&mut self, node: NodeId, missing_count: usize, now_us: u64) -> bool {
        let begun = Stall {
            missing_count,
            since_us: now_us,
            is_exhausted: false,
        };
        let stall = self.0.entry(node).or_insert(begun);
        if stall.missing_count != missing_count {
            *stall = begun;
        }
        !stall.is_exhausted && now_us.saturating_sub(stall.since_us) >= STALLED_AFTER_US
    }

    pub(super) fn forget(&mut self, node: NodeId) {
        self.0.remove(&node);
    }

    /// Records that a member's acceptor states are copied. Returns false if no damage of that member holds up the refill.
    pub(super) fn exhaust(&mut self, node: NodeId) -> bool {
        self.0.get_mut(&node).map(|stall| stall.is_exhausted = true).is_some()
    }

    pub(super) fn is_exhausted(&self, node: NodeId) -> bool {
        self.0.get(&node).is_some_and(|stall| stall.is_exhausted)
    }
}
