//! The report of a repair that an operator asked for (docs/internals/protocol/repair.md, "Repair on demand").
//!
//! Figures only rise while it runs, so a percentage never goes back. The total is counted once, at
//! the beginning: it leaves out what clients write later, and what they delete counts as checked in
//! the end.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::types::ids::{NodeId, ObjectKey};

/// Keys that are named when they could not be repaired. More are only counted.
pub const NAMED_MAX: usize = 100;

/// A record with a small body weighs as much as this many bytes of chunks in the progress.
const RECORD_BYTES: u64 = 4_096;

/// The share of reading this node's own disk in the whole progress, in thousandths. The rest are
/// the comparisons.
const READING_PERMILLE: u64 = 900;

/// The repair that is running, or the last one.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct RepairReport {
    /// Counted from the start of the process. 0: no repair was asked for.
    pub number: u64,
    pub is_running: bool,
    pub begun_ms: u64,
    pub ended_ms: u64,
    pub stage: RepairStage,
    /// Records that were read with their small bodies, uploads and their parts included.
    pub records: Portion,
    /// Chunks of large bodies that were read.
    pub chunks: Portion,
    pub bytes: Portion,
    /// The comparisons with the other members.
    pub members: Vec<RepairOfMember>,
    /// Records, ranges of records and chunks that were damaged on this node's disk.
    pub damaged: u64,
    /// Rows and chunks that differed between this node and others.
    pub differences: u64,
    pub healed: Healed,
    /// What could not be repaired: no other home that answered has it, or a home did not take it.
    pub unhealed: u64,
    /// How many of those are intact records that a full disk could not store.
    pub without_room: u64,
    /// The keys of the first [`NAMED_MAX`]. Not all that is damaged still says which key it was.
    pub unhealed_keys: Vec<ObjectKey>,
    /// The first [`NAMED_MAX`] keys whose copy or fragment a home lacks and could not store, as on a full disk.
    pub degraded_keys: BTreeSet<ObjectKey>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub enum RepairStage {
    /// The disk is read through after a start. It cannot be compared before.
    #[default]
    Starting,
    Counting,
    Records,
    Chunks,
    Members,
    /// Waits for repairs under way, and reads damaged places again.
    Healing,
    Over,
}

/// Progress of one kind.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Portion {
    pub done: u64,
    /// The total, as counted at the beginning.
    pub all: u64,
}

/// What was repaired while the repair ran, whatever found it.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Healed {
    /// Keys whose copies were made equal, or written again on this node.
    pub records: u64,
    /// Damaged chunks that were written again on this disk.
    pub chunks: u64,
    /// Chunks and rows of uploads that another member lacked, and was sent.
    pub sent: u64,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RepairOfMember {
    pub node: NodeId,
    pub state: RepairOfMemberState,
    /// Parts of the key space that were compared.
    pub parts: Portion,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RepairOfMemberState {
    /// The comparison with this member has not begun.
    Waiting,
    /// The member cannot be reached. It is left out after a few seconds.
    Down,
    Comparing,
    Compared,
    /// The member could not answer for every range, or timed out.
    Incomplete,
}

impl Portion {
    pub(crate) const fn of(all: u64) -> Self {
        Self { done: 0, all }
    }

    /// Counts on, up to the total.
    pub(crate) fn advance(&mut self, count: u64) {
        self.reach(self.done.saturating_add(count));
    }

    /// Raises the count to `done`.
    pub(crate) fn reach(&mut self, done: u64) {
        self.done = self.done.max(done.min(self.all));
    }

    pub(crate) const fn finish(&mut self) {
        self.done = self.all;
    }
}

impl RepairReport {
    /// What could not be repaired for another reason than a full disk, and so may be lost.
    #[must_use]
    pub const fn possibly_lost(&self) -> u64 {
        self.unhealed.saturating_sub(self.without_room)
    }

    /// The whole progress in thousandths. 1,000 only when the repair is over.
    #[must_use]
    pub fn permille(&self) -> u16 {
        if self.stage == RepairStage::Over {
            return 1_000;
        }
        let weight = |records: u64, bytes: u64| records.saturating_mul(RECORD_BYTES).saturating_add(bytes);
        let read = weight(self.records.done, self.bytes.done);
        let reading = match self.stage {
            RepairStage::Starting | RepairStage::Counting => 0,
            RepairStage::Records | RepairStage::Chunks => {
                share(READING_PERMILLE, read, weight(self.records.all, self.bytes.all))
            }
            RepairStage::Members | RepairStage::Healing | RepairStage::Over => READING_PERMILLE,
        };
        let parts = |pick: fn(&Portion) -> u64| self.members.iter().map(|member| pick(&member.parts)).sum::<u64>();
        let compared = share(
            999 - READING_PERMILLE,
            parts(|parts| parts.done),
            parts(|parts| parts.all),
        );
        (reading + compared) as u16
    }

    /// Members that were not compared with completely.
    pub fn left_out(&self) -> impl Iterator<Item = NodeId> + '_ {
        let is_left_out = |member: &&RepairOfMember| {
            matches!(
                member.state,
                RepairOfMemberState::Down | RepairOfMemberState::Incomplete
            )
        };
        self.members.iter().filter(is_left_out).map(|member| member.node)
    }
}

/// A part of `of`, as large as `done` is of `all`.
const fn share(of: u64, done: u64, all: u64) -> u64 {
    match (of as u128 * done as u128).checked_div(all as u128) {
        Some(share) => share as u64,
        None => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_never_goes_back_and_is_whole_only_at_the_end() {
        let mut report = RepairReport {
            records: Portion::of(10),
            bytes: Portion::of(40_960),
            ..RepairReport::default()
        };
        report.members = alloc::vec![RepairOfMember {
            node: NodeId(2),
            state: RepairOfMemberState::Waiting,
            parts: Portion::of(4),
        }];
        let mut shares = alloc::vec![report.permille()];
        report.stage = RepairStage::Records;
        for _ in 0..12 {
            report.records.advance(1);
            shares.push(report.permille());
        }
        report.stage = RepairStage::Chunks;
        report.bytes.advance(10_000);
        shares.push(report.permille());
        report.bytes.finish();
        shares.push(report.permille());
        report.stage = RepairStage::Members;
        for done in [1, 3, 2, 9] {
            report.members[0].parts.reach(done);
            shares.push(report.permille());
        }
        assert!(shares.is_sorted(), "{shares:?}");
        assert!(shares.iter().all(|share| *share < 1_000), "{shares:?}");
        assert!(shares.contains(&450) && shares.contains(&900), "{shares:?}");
        report.stage = RepairStage::Over;
        assert_eq!(report.permille(), 1_000);
    }

    #[test]
    fn an_empty_disk_has_no_share_to_divide() {
        let report = RepairReport {
            stage: RepairStage::Records,
            ..RepairReport::default()
        };
        assert_eq!(report.permille(), 0);
    }
}
