//! Anti-entropy: finds and repairs what differs between the homes of a key (rules A1, A2, H3;
//! Dynamo §4.6, §4.7).
//!
//! [`hinted_handoff`] delivers what a home missed while it was away. [`compare`] finds the keys
//! that differ between two nodes, and [`read_repair`] makes all copies of a key equal. [`scrub`]
//! finds damage on this node's disk, and [`chunk_repair`] replaces damaged chunks. `unreadable_rows` notes
//! the damage that any other read meets. `known_damage` says whether this disk counts as damaged, and `lasting_damage` when its rows are set aside.

mod catch_up;
pub(crate) mod chunk_repair;
pub(crate) mod compare;
pub(crate) mod damaged_hints;
pub(crate) mod damaged_registry;
pub(crate) mod damaged_uploads;
pub(crate) mod hinted_handoff;
mod known_damage;
mod lasting_damage;
pub(crate) mod read_repair;
mod refill_deliveries;
mod refill_turns;
pub(crate) mod repair_all;
pub(crate) mod repair_progress;
pub(crate) mod schedule;
pub(crate) mod scrub;
pub(crate) mod scrub_memory;
mod seen_siblings;
pub(crate) mod unreadable_rows;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::anti_entropy::catch_up::{CatchUp, CatchUpRetries};
use crate::anti_entropy::seen_siblings::SeenSiblings;
use crate::gc::GcStep;
use crate::layout::Layout;
use crate::replica::fingerprints::FingerprintIndex;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::types::ids::NodeId;
use crate::types::place::Place;
use crate::types::repair::RepairReport;
use crate::types::scrub::{DiskHealth, RegisterDamage, ScrubReport};
use crate::types::storage::Storage;
use crate::wire::operation::{Layer, Operation};
use chunk_repair::ChunkRepairs;
use known_damage::KnownDamage;
use lasting_damage::LastingDamage;
use refill_deliveries::RefillDeliveries;
use refill_turns::RefillTurns;
use repair_progress::RepairProgress;
use schedule::ComparisonTurns;
use unreadable_rows::UnreadableRows;

pub(crate) struct AntiEntropyLayer;

impl Layer for AntiEntropyLayer {
    type Step<'a> = AntiEntropyStep<'a>;
}

/// Comparisons and repairs that are running, and what they have found since the start.
#[derive(Default)]
pub(crate) struct AntiEntropy {
    scrub: ScrubReport,
    /// When the next scrub begins, in monotonic microseconds. `None` while one is running, and
    /// before the first.
    next_scrub_us: Option<u64>,
    /// The first scrub since the node's start has begun, which reads the disk to compute the fingerprints.
    has_scrubbed: bool,
    /// The progress of the repair on demand, which an operator asks for.
    repair: RepairProgress,
    /// Members with which a comparison is running.
    comparing: BTreeSet<NodeId>,
    catch_up: CatchUp,
    catch_up_retries: CatchUpRetries,
    seen_siblings: SeenSiblings,
    /// Whether the disk was full at the last check. When it has room again, this node catches up.
    was_full: bool,
    /// For each member, the comparisons since its chunks were last compared. Absent if the member has been away since.
    compared_without_chunks: BTreeMap<NodeId, u8>,
    /// When the next comparison begins, in monotonic microseconds.
    next_compare_us: Option<u64>,
    turns: ComparisonTurns,
    /// When the other members are asked for damaged registry rows again, in monotonic microseconds.
    next_registry_repair_us: Option<u64>,
    /// The keys that are being repaired, and since when, so that a popular stale key is repaired only once.
    repairing: BTreeMap<Place, u64>,
    /// The keys of the rows of uploads and parts that are being repaired.
    repairing_uploads: BTreeSet<Vec<u8>>,
    /// Members whose last comparison was not reported to them, because of undelivered hints or strays, or an I/O error (rule E8).
    unreported: BTreeSet<NodeId>,
    /// For each member, how many comparisons have met a local I/O error since the last complete, error-free one.
    failed_comparisons: BTreeMap<NodeId, u8>,
    /// Members that may lack chunks which this disk has but cannot read, because of lasting I/O errors or a corrupt index.
    unserved: BTreeSet<NodeId>,
    deliveries: RefillDeliveries,
    refill_turns: RefillTurns,
    damage: KnownDamage,
    lasting: LastingDamage,
    chunk_repairs: ChunkRepairs,
    /// Homes to which a handoff is running.
    handing_off: BTreeMap<NodeId, hinted_handoff::Handoff>,
    /// Records being delivered to a home, so that none is sent twice at once.
    delivering: BTreeSet<(NodeId, Place)>,
    /// The number of rows and chunks that comparisons have found to differ.
    differences: u64,
    /// The number of keys whose copies were made equal, or whose damaged copy on this disk was replaced.
    records_repaired: u64,
    /// The number of damaged chunks that were repaired.
    chunks_repaired: u64,
    /// The number of keys whose damaged copy on this disk was replaced while other homes' copies were damaged, too. A
    /// write that only the damaged copies held is lost.
    copies_lost: u64,
    /// The number of fingerprints in memory that did not match the rows on disk. Each one is a bug in this program.
    fingerprints_wrong: u64,
}

impl AntiEntropy {
    pub(crate) fn read(storage: &dyn Storage) -> Self {
        Self {
            damage: KnownDamage::read(storage),
            ..Self::default()
        }
    }

    pub(crate) fn has_caught_up_with(&self, member: NodeId) -> bool {
        self.catch_up.is_done(member)
    }

    pub(crate) const fn refill_blocker(&self) -> Option<NodeId> {
        self.deliveries.last_blocker
    }

    pub(crate) const fn next_scrub_us(&self) -> Option<u64> {
        self.next_scrub_us
    }

    pub(crate) const fn next_compare_us(&self) -> Option<u64> {
        self.next_compare_us
    }

    /// When the other members are asked for damaged registry rows again, in monotonic microseconds.
    pub(crate) const fn next_registry_repair_us(&self) -> Option<u64> {
        self.next_registry_repair_us
    }

    /// Progress of the repair that an operator asked for, or the result of the last one.
    pub(crate) const fn repair_report(&self) -> &RepairReport {
        &self.repair.report
    }

    /// Reports the damage and the differences that were found on this node's disk, and how much was repaired.
    pub(crate) fn disk_health(
        &self,
        layout: &Layout,
        fingerprints: &FingerprintIndex,
        registers: Option<RegisterDamage>,
    ) -> DiskHealth {
        DiskHealth {
            is_read: fingerprints.are_known(),
            differences: self.differences,
            fingerprints_wrong: self.fingerprints_wrong,
            scrub: self.scrub,
            records_repaired: self.records_repaired,
            chunks_repaired: self.chunks_repaired,
            copies_lost: self.copies_lost,
            registers,
            has_unreadable_chunks: self.has_unreadable_chunks(layout),
            damage: self.damage.summary(fingerprints.damaged_ranges_count()),
        }
    }

    /// Whether a scrub begins now, because it is due or an operator wants one. The first input
    /// after a start begins the first one.
    fn begin_scrub(&mut self, now_us: u64, is_wanted: bool) -> bool {
        let is_wanted = is_wanted || self.damage.is_scrub_due();
        let is_due = !self.has_scrubbed || self.next_scrub_us.is_some_and(|at_us| is_wanted || at_us <= now_us);
        if is_due {
            self.has_scrubbed = true;
            self.next_scrub_us = None;
        }
        is_due
    }
}

/// What comparisons and repairs may read and change while they handle one event.
pub(crate) struct AntiEntropyStep<'a> {
    below: GcStep<'a>,
    anti_entropy: &'a mut AntiEntropy,
    unreadable: &'a UnreadableRows,
    /// The anti-entropy operations that were spawned during this input, and begin at its end.
    pub(crate) spawned: Vec<Box<dyn Operation<AntiEntropyLayer>>>,
}

impl<'a> AntiEntropyStep<'a> {
    pub(crate) const fn new(
        below: GcStep<'a>,
        anti_entropy: &'a mut AntiEntropy,
        unreadable: &'a UnreadableRows,
    ) -> Self {
        Self {
            below,
            anti_entropy,
            unreadable,
            spawned: Vec::new(),
        }
    }

    pub(crate) const fn gc_mut(&mut self) -> &mut GcStep<'a> {
        &mut self.below
    }
}

impl<'a> Parts<'a> for AntiEntropyStep<'a> {
    fn replica(&self) -> &ReplicaStep<'a> {
        self.below.replica()
    }

    fn replica_mut(&mut self) -> &mut ReplicaStep<'a> {
        self.below.replica_mut()
    }
}
