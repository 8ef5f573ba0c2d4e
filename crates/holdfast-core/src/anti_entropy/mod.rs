//! Anti-entropy: finds and repairs what differs between the homes of a key (rules A1, A2, H3;
//! Dynamo §4.6, §4.7).
//!
//! [`known_damage`] lists what this disk cannot read. [`read_repair`] makes all copies of a key equal, and by a [`pull`]
//! one home fetches many records. [`hinted_handoff`] delivers what a home has missed. [`damage`] scrubs and repairs the
//! disk. [`comparisons`] find what differs between two nodes, and [`on_demand`] runs all of that for an operator.
//!
//! Only a part writes its own fields of [`AntiEntropy`], and this file passes the node's events on to the parts. One flow
//! runs against the layers: the parts ask [`RepairProgress`] what a repair on demand awaits, and report to it.

// Layer: what is known to be damaged on this disk.
pub(crate) mod known_damage;

// Layer: bringing records to a home.
pub(crate) mod pull;
pub(crate) mod read_repair;

// Layer: hints.
mod hinted_handoff;

// Layer: finding and repairing damage on this disk.
pub(crate) mod damage;

// Layer: comparisons with the other members.
pub(crate) mod comparisons;

// Layer: the repair that an operator asks for.
pub(crate) mod on_demand;

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::gc::GcStep;
use crate::layout::Layout;
use crate::replica::fingerprints::FingerprintIndex;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::replica::step::Step;
use crate::types::ids::NodeId;
use crate::types::scrub::{DiskHealth, RegisterDamage};
use crate::types::storage::Storage;
use crate::wire::operation::{Layer, Operation};
use comparisons::Comparisons;
use damage::chunk_repair::{ChunkRepairOp, ChunkRepairs};
use damage::lasting::LastingDamage;
use damage::scrub::{ScrubOp, Scrubs};
use hinted_handoff::Handoffs;
use known_damage::KnownDamage;
use known_damage::unreadable_rows::UnreadableRows;
use on_demand::progress::RepairProgress;
use read_repair::{KeyRepairs, ReadRepairOp};

pub(crate) struct AntiEntropyLayer;

impl Layer for AntiEntropyLayer {
    type Step<'a> = AntiEntropyStep<'a>;
}

/// The state of each part of anti-entropy.
#[derive(Default)]
pub(crate) struct AntiEntropy {
    /// The progress of the repair on demand, which an operator asks for.
    repair: RepairProgress,
    key_repairs: KeyRepairs,
    pulls: pull::Pulls,
    handoffs: Handoffs,
    damage: KnownDamage,
    lasting: LastingDamage,
    chunk_repairs: ChunkRepairs,
    /// The keys of the rows of uploads and parts that are being repaired.
    repairing_uploads: BTreeSet<Vec<u8>>,
    /// When the other members are asked for damaged registry rows again, in monotonic microseconds.
    pub(crate) next_registry_repair_us: Option<u64>,
    pub(crate) scrubs: Scrubs,
    pub(crate) comparisons: Comparisons,
    /// Whether the disk was full at the last check.
    was_full: bool,
}

impl AntiEntropy {
    pub(crate) fn read(storage: &dyn Storage) -> Self {
        Self {
            damage: KnownDamage::read(storage),
            ..Self::default()
        }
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
            differences: self.comparisons.differences,
            fingerprints_wrong: self.scrubs.fingerprints_wrong,
            scrub: self.scrubs.report,
            records_repaired: self.key_repairs.repaired_count(),
            chunks_repaired: self.chunk_repairs.repaired_count,
            copies_lost: self.key_repairs.copies_lost(),
            registers,
            has_unreadable_chunks: self.damage.has_unreadable_chunks(layout),
            damage: self.damage.summary(fingerprints.damaged_ranges_count()),
        }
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

    /// Begins the scrubs and repairs that are due, and adds the routine comparisons to the schedule.
    pub(crate) fn begin_due_work(&mut self) {
        ScrubOp::spawn_if_due(self);
        if self.disk().trust().is_confirmed() {
            self.disk_mut().plan_filling();
            ChunkRepairOp::retry_if_due(self);
        }
        self.look_for_siblings_if_due();
        if self.rotate_if_due() {
            self.retry_repairs();
        }
        self.judge_lasting_damage();
        self.repair_registry_if_due();
    }

    /// Brings this node and a member up to date with each other after one of them was away, and retries the work that
    /// may have waited for that member.
    pub(crate) fn catch_up_with(&mut self, node: NodeId) {
        self.anti_entropy.comparisons.member_returned(node);
        self.anti_entropy.lasting.member_returned();
        if self.disk().trust().is_confirmed() {
            self.repair_registry();
            self.retry_repairs();
            self.chunks_mut().pieces_mut().strays.wake_all();
            self.begin_handoffs(&[node]);
        }
    }

    /// Retries the repairs of chunks at once after a member has left. They may have waited for it to supply a piece, or to
    /// say that no object names the chunk, and the status counts their damage until then.
    pub(crate) fn retry_without_former_member(&mut self) {
        self.anti_entropy.chunk_repairs.forget_delays();
        if self.disk().trust().is_confirmed() {
            ChunkRepairOp::retry_damaged(self);
        }
    }

    /// Retries the repairs that were skipped or have failed. Otherwise their damage would count until the next read.
    fn retry_repairs(&mut self) {
        self.assign_unreadable_rows();
        self.repair_hints();
        ChunkRepairOp::retry_damaged(self);
        let room = self.anti_entropy.key_repairs.room();
        for place in self.anti_entropy.damage.next_keys_to_retry(room) {
            ReadRepairOp::spawn(self, &place);
        }
    }

    /// Catches up with all members when this disk has room again, because it has refused writes while it was full.
    pub(crate) fn catch_up_after_full_disk(&mut self) {
        let is_full = self.disk().is_full();
        if core::mem::replace(&mut self.anti_entropy.was_full, is_full) && !is_full {
            for member in self.layout().members() {
                if member.id != self.me() && self.is_up(member.id) {
                    self.catch_up_with(member.id);
                }
            }
        }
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
