//! The state of a node that the runtime, operators and the simulator can read between two inputs.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::Node;
use crate::chord::ChordTable;
use crate::gc::absent::can_free_without_all;
use crate::layout::Half;
use crate::node::RoundStats;
use crate::registry::Registry;
use crate::registry_history::{RegistryDigest, RegistryHistory};
use crate::replica::disk::refill::RefillStatus;
use crate::replica::hints::index::Owed;
use crate::replica::parts::{Parts, ReplicaStep};
use crate::types::comparison::{ComparisonState, WantedComparison};
use crate::types::erasure::PieceStats;
use crate::types::garbage::GarbageStats;
use crate::types::ids::{ActorId, BucketId, NodeId, Partition, SYSTEM_BUCKET};
use crate::types::member::facts::Trust;
use crate::types::planted::Planted;
use crate::types::repair::RepairReport;
use crate::types::scrub::DiskHealth;
use crate::types::storage::{Batch, ReadError, Storage, WriteSeq};
use crate::types::time::Now;
use crate::wire::effect::Effect;
use crate::wire::message::OpId;

/// A node's timers. Each method returns a time in monotonic microseconds.
impl Node {
    /// When [`super::Input::Timer`] is due next. `None`: nothing is planned.
    #[must_use]
    pub fn next_timer_us(&self) -> Option<u64> {
        let rare = [
            self.next_collection_us(),
            self.next_sweep_us(),
            self.next_scrub_us(),
            self.next_compare_us(),
            self.anti_entropy.next_registry_repair_us,
            self.replica
                .acceptor()
                .next_us()
                .and_then(|due_us| self.replica.loads().delay_due_work(due_us)),
            self.next_layout_us(),
            self.next_strays_us(),
            self.membership.half_watch.next_us(),
        ];
        let frequent = [self.next_operation_us(), self.next_gossip_us()];
        frequent.into_iter().chain(rare).flatten().min()
    }

    /// When the next garbage collection begins. A node that waits only for a collection or a sweep counts as idle.
    #[must_use]
    pub fn next_collection_us(&self) -> Option<u64> {
        self.gc.next_collection_us(self.replica.garbage())
    }

    /// When the next sweep for unreferenced chunks begins.
    #[must_use]
    pub fn next_sweep_us(&self) -> Option<u64> {
        self.gc.next_sweep_us()
    }

    /// When the next pass through the worklist of strays begins.
    #[must_use]
    pub fn next_strays_us(&self) -> Option<u64> {
        self.replica.chunks().pieces().next_pass_us()
    }

    /// When the next scrub begins.
    #[must_use]
    pub fn next_scrub_us(&self) -> Option<u64> {
        self.anti_entropy.scrubs.next_us
    }

    /// When the next comparison with a member begins.
    #[must_use]
    pub fn next_compare_us(&self) -> Option<u64> {
        let after_last_body_us = self.replica.garbage().next_comparison_us();
        let scheduled_us = self.anti_entropy.comparisons.next_us();
        scheduled_us.into_iter().chain(after_last_body_us).min()
    }

    /// When the next operation is to be woken. `None`: the node is idle, apart from gossip.
    #[must_use]
    pub fn next_operation_us(&self) -> Option<u64> {
        self.operations.next_us()
    }
}

/// Why a node shuts down.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EndCause {
    /// An operator has stopped or drained the node.
    Operator,
    /// The node stops because its disk, its clock or the program has failed.
    Failure,
}

impl Node {
    /// Marks a clean shutdown. The returned write must be synced, and no input may follow.
    ///
    /// Only a node that an operator stops says goodbye (rules F5, K2). The autopilot never replaces a
    /// member that has said goodbye.
    pub fn stop(
        &mut self,
        now: Now,
        cause: EndCause,
        storage: &mut dyn Storage,
        effects: &mut Vec<Effect>,
    ) -> WriteSeq {
        if cause == EndCause::Operator || Planted::GoodbyeAfterFailure.is(self.config.planted) {
            self.membership.gossip.say_goodbye(now, effects);
        }
        let mut batch = Batch::default();
        self.replica.disk().identity().stop(&mut batch);
        storage.write(batch)
    }

    /// Counters of this node's work on the pieces of erasure-coded chunks, and of the problems it knows with them.
    #[must_use]
    pub fn piece_stats(&self) -> PieceStats {
        PieceStats {
            hinted: self.replica.hints().chunk_count,
            ..self.replica.chunks().pieces().stats()
        }
    }

    /// The actor of this disk.
    #[must_use]
    pub fn actor(&self) -> ActorId {
        self.replica.disk().identity().actor
    }

    /// When an earlier run of the node last wrote to this disk, in Unix milliseconds. `None` on a new disk.
    #[must_use]
    pub fn last_run_ms(&self) -> Option<u64> {
        self.replica.disk().clock().last_run_ms()
    }

    /// How often a node has been started on this data directory.
    #[must_use]
    pub fn boot(&self) -> u64 {
        self.replica.disk().identity().boot
    }

    /// Buckets and access keys as this node knows them.
    #[must_use]
    pub fn registry(&self) -> Arc<Registry> {
        self.replica.buckets().registry().clone()
    }

    /// The versions of the rows in [`Self::registry`], and the registry's latest changes.
    #[must_use]
    pub const fn registry_history(&self) -> &RegistryHistory {
        self.replica.buckets().history()
    }

    /// The digest of this node's registry, if that registry has every change that this node has voted for (rule B7).
    /// `None` while a round is unfinished here, a row is damaged, or the disk may have lost writes.
    #[must_use]
    pub fn vouched_digest(&self) -> Option<RegistryDigest> {
        let trust = self.replica.disk().trust();
        let may_lack = !trust.is_confirmed()
            || trust.is_filling()
            || self.replica.buckets().is_damaged()
            || self.replica.acceptor().has_unfinished_in(SYSTEM_BUCKET);
        (!may_lack).then(|| self.registry_history().digest())
    }

    /// How many buckets and access keys on this disk could not be read since the start. They are damaged or were
    /// written by a newer program, so an operator should check them. The registry works without them.
    #[must_use]
    pub fn entries_unreadable(&self) -> u64 {
        self.replica.buckets().entries_unreadable()
    }

    /// Whether this node will soon restart by itself, because it began lives while its clock was far
    /// ahead (rule S4). It waits until other members confirm that its clock is right.
    #[must_use]
    pub fn must_restart(&self, clock: Now) -> bool {
        self.config.layout.members().len() > 1 && self.replica.disk().clock().is_stuck_ahead(clock.wall_ms)
    }

    /// How many operations are running. Metrics report the number, and the simulator waits until it is zero.
    #[must_use]
    pub fn operations(&self) -> usize {
        self.operations.count()
    }

    /// For the simulator: whether this go-ahead begins a write, rather than extending one that began earlier.
    #[must_use]
    pub fn begins_when_granted(&self, go_ahead: OpId) -> bool {
        self.operations.begins_when_granted(go_ahead)
    }

    /// Statistics of the garbage that this node has recorded, and of any member that blocks its collection.
    #[must_use]
    pub fn garbage(&self) -> GarbageStats {
        GarbageStats {
            refused: self.replica.checks.refused,
            frees_without_all: can_free_without_all(&self.config.layout, &self.membership),
            ..self.gc.stats(&self.config, self.replica.garbage())
        }
    }

    /// Keeps assertions and the checks of deletions on although a fault is planted, for tests of those checks.
    pub const fn check_despite_planted_fault(&mut self) {
        self.replica.checks.despite_planted_fault = true;
    }

    /// Whether this node's disk is trusted to hold all writes that the node has acknowledged (rules S1, S2).
    #[must_use]
    pub const fn trust(&self) -> Trust {
        self.replica.disk().trust().trust()
    }

    #[must_use]
    pub const fn refill_status(&self) -> RefillStatus {
        self.replica.disk().refill_status()
    }

    /// How many records this disk holds, in runs of one partition and bucket. `None` until it has been read through.
    #[must_use]
    pub fn record_counts(&self) -> Option<Vec<(Partition, BucketId, u64)>> {
        self.replica.fingerprints().record_counts()
    }

    /// A member whose comparison this node's refill of pieces still needs, preferably one that is down (rule E8).
    #[must_use]
    pub const fn refill_awaits(&self) -> Option<NodeId> {
        self.replica.chunks().pieces().refill_awaits
    }

    /// The comparisons that this node wants with the members that are up (rule A1).
    #[must_use]
    pub fn comparisons(&self, now: Now) -> Vec<(WantedComparison, ComparisonState)> {
        self.anti_entropy.comparisons.wanted(now)
    }

    /// The half of a single machine that serves reads, if the other half is down (rule T5).
    #[must_use]
    pub fn half(&self) -> Option<Half> {
        self.membership.half(&self.config.layout).cloned()
    }

    /// What scrubs, comparisons and repairs have found on this node's disk.
    #[must_use]
    pub fn disk_health(&self) -> DiskHealth {
        let registers = self.replica.acceptor().worst_damage(self.config.layout.stamp());
        let mut health = self
            .anti_entropy
            .disk_health(&self.config.layout, self.replica.fingerprints(), registers);
        health.fingerprints_wrong += self.replica.chunks().sums.wrong;
        health
    }

    /// Progress of the repair that an operator asked for, or the result of the last one.
    #[must_use]
    pub const fn repair(&self) -> &RepairReport {
        self.anti_entropy.repair_report()
    }

    /// Reads the whole disk and counts fingerprints in memory that do not match its rows. For
    /// tests.
    ///
    /// # Errors
    /// When part of the disk cannot be read.
    pub fn count_wrong_fingerprints(&mut self, clock: Now, storage: &mut dyn Storage) -> Result<u64, ReadError> {
        let (membership, replica) = (&mut self.membership, &mut self.replica);
        let mut effects = Vec::new();
        let replica = ReplicaStep::new(clock, &self.config, membership, replica, storage, &mut effects);
        Ok(replica.fingerprints().count_wrong()? + replica.chunks().count_wrong()?)
    }

    /// Like [`Self::count_wrong_fingerprints`], for chunks only.
    ///
    /// # Errors
    /// When the chunk index cannot be read.
    pub fn count_wrong_chunk_sums(&mut self, clock: Now, storage: &mut dyn Storage) -> Result<u64, ReadError> {
        let (membership, replica) = (&mut self.membership, &mut self.replica);
        ReplicaStep::new(clock, &self.config, membership, replica, storage, &mut Vec::new())
            .chunks()
            .count_wrong()
    }

    /// Counters of the rounds that this node has taken part in since its start.
    #[must_use]
    pub fn rounds(&self) -> RoundStats {
        RoundStats {
            unfinished: self.replica.acceptor().unfinished_count(),
            ..self.coordinators.rounds.stats()
        }
    }

    /// What this node knows of the Chord ring.
    #[must_use]
    pub const fn chord(&self) -> &ChordTable {
        self.membership.chord.table()
    }

    /// The homes for which this node holds hints, each with the number of hints.
    #[must_use]
    pub fn hints(&self) -> Vec<Owed> {
        self.replica.hints().all().collect()
    }
}
