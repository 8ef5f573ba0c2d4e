//! The report of a repair that an operator asked for (docs/internals/protocol/repair.md, "Repair on demand").
//!
//! Figures only rise while it runs, so a percentage never goes back. The total is counted once, at
//! the beginning: it leaves out what clients write later, and what they delete counts as checked in
//! the end.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::types::ids::{NodeId, ObjectKey};

/// The most unrepairable keys that a repair's report lists by name. Further keys are only counted.
pub const NAMED_MAX: usize = 100;

/// The weight of a record with its small body in a repair's progress, in bytes of chunks.
const RECORD_BYTES: u64 = 4_096;

/// The share of a repair's progress that reading this node's disk makes up, in thousandths. The comparisons make up the
/// rest.
const READING_PERMILLE: u64 = 900;

/// The report of the running repair, or of the last one.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct RepairReport {
    /// The repair's number, counted since the process started, or 0 if no repair was asked for.
    pub number: u64,
    pub is_running: bool,
    pub begun_ms: u64,
    pub ended_ms: u64,
    pub stage: RepairStage,
    /// A repair's progress in reading records with their small bodies, including uploads and their parts.
    pub records: Portion,
    /// A repair's progress in reading the chunks of large bodies.
    pub chunks: Portion,
    pub bytes: Portion,
    /// A repair's progress in comparing with each other member.
    pub members: Vec<RepairOfMember>,
    /// Records, ranges of records and chunks that were damaged on this node's disk.
    pub damaged: u64,
    /// Rows and chunks that the repair found to differ between this node and others.
    pub differences: u64,
    pub healed: Healed,
    /// How many items could not be repaired, because no answering home has them or a home did not accept them.
    pub unhealed: u64,
    /// How many of the `unhealed` items are intact records that a full disk could not store.
    pub without_room: u64,
    /// Whether all damage that this disk knew of has gone since the repair ended, as by a salvage or a deletion.
    pub is_damage_gone: bool,
    /// The first [`NAMED_MAX`] keys that could not be repaired. Some damaged items no longer reveal their key.
    pub unhealed_keys: Vec<ObjectKey>,
    /// The first [`NAMED_MAX`] keys whose copy or fragment a home lacks and could not store, as on a full disk.
    pub degraded_keys: BTreeSet<ObjectKey>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub enum RepairStage {
    /// The repair waits for the scan of the disk that follows a start, because comparisons need its fingerprints.
    #[default]
    Starting,
    Counting,
    Records,
    Chunks,
    Members,
    /// The repair waits for the rewrites that are under way, and rereads the damaged places.
    Healing,
    Over,
}

/// A repair's progress through one kind of item, such as records or chunks.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Portion {
    pub done: u64,
    /// The total number of items, as counted when the repair began.
    pub all: u64,
}

/// The records and chunks that were healed during a repair, whether or not the repair itself found them.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Healed {
    /// Keys whose copies were made equal, or written again on this node.
    pub records: u64,
    /// Damaged chunks that were written again on this disk.
    pub chunks: u64,
    /// Chunks and rows of uploads that were sent to another member, which lacked them.
    pub sent: u64,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RepairOfMember {
    pub node: NodeId,
    pub state: RepairOfMemberState,
    /// How many parts of the key space have been compared with this member.
    pub parts: Portion,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RepairOfMemberState {
    /// The repair's comparison with this member has not begun.
    Waiting,
    /// The member cannot be reached. The repair skips it after a few seconds.
    Down,
    Comparing,
    Compared,
    /// The member timed out, or could not answer the repair's comparison for every range.
    Incomplete,
}

impl Portion {
    pub(crate) const fn of(all: u64) -> Self {
        Self { done: 0, all }
    }

    /// Adds `count` to the progress, up to the total.
    pub(crate) fn advance(&mut self, count: u64) {
        self.reach(self.done.saturating_add(count));
    }

    /// Raises the progress to `done`, up to the total.
    pub(crate) fn reach(&mut self, done: u64) {
        self.done = self.done.max(done.min(self.all));
    }

    pub(crate) const fn finish(&mut self) {
        self.done = self.all;
    }
}

impl RepairReport {
    /// How many items could not be repaired for another reason than a full disk, and so may be lost.
    #[must_use]
    pub const fn possibly_lost(&self) -> u64 {
        if self.is_damage_gone {
            return 0;
        }
        self.unhealed.saturating_sub(self.without_room)
    }

    /// The repair's overall progress in thousandths. It reaches 1,000 only when the repair is over.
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

    /// The members with which the repair could not complete its comparison.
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

/// Computes `of * done / all` without overflow, or 0 if `all` is 0.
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
