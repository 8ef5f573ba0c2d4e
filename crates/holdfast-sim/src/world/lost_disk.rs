//! Lost disks, and disks restored from an old backup (rules S1, S2).
//!
//! While faults last, both happen to one machine only, as bit rot does: an acknowledged write is on W disks, so
//! nothing helps against the loss of W. A second machine loses its disk if W is 3, or once the cluster is repaired.

use holdfast_core::types::ids::{ActorId, NodeId, Tick};
use holdfast_core::types::member::facts::{NodeFacts, Trust};
use holdfast_store::MemoryStore;

use super::{Event, Process, RecordingDisk, World};
use crate::coverage::Situation;
use crate::monitor::Monitor;
use crate::truth::DurableCopies;

/// Shortest and longest age of a backup when it is restored, in microseconds.
const COPY_AGE_US: (u64, u64) = (15_000_000, 45_000_000);
/// Time until the next attempt if a backup cannot be restored yet, in microseconds.
const TRY_AGAIN_US: u64 = 3_000_000;

/// An old copy of a disk, with what a checker knows about it.
#[derive(Debug)]
pub struct DiskBackup {
    store: MemoryStore,
    copies: DurableCopies,
    actor: ActorId,
    boot: u64,
    bound: Tick,
}

impl World {
    /// The machine whose disk is affected.
    pub(super) fn victim(&self) -> usize {
        self.plan.victim()
    }

    pub(super) fn lose_disk(&mut self, monitor: &mut Monitor, victim: usize, restart_after_us: u64) {
        if !self.members[victim].may_run() {
            return;
        }
        monitor.coverage.note(Situation::DisksLost);
        self.replace_disk(monitor, victim, MemoryStore::default(), None, restart_after_us);
    }

    /// The second victim follows the first sooner than a disk can be refilled.
    pub(super) fn lose_second_disk(&mut self, monitor: &mut Monitor) {
        let Some(second) = self.plan.second_victim() else {
            return;
        };
        let first = &self.members[self.victim()];
        let are_both_lost = first.is_disk_lost && first.may_run() && self.members[second].may_run();
        monitor.coverage.add(Situation::DisksLostTogether, are_both_lost.into());
        let restart_after_us = self.fault_rng.spread(100_000, 5_000_000);
        self.lose_disk(monitor, second, restart_after_us);
    }

    /// In a repaired cluster, takes the disk of a member that still has its first one. Returns whether it did:
    /// a removal may have left too few members.
    pub fn lose_disk_in_turn(&mut self, monitor: &mut Monitor) -> bool {
        let mut others = self.present();
        others.retain(|other| !self.members[*other].is_disk_lost && self.layout.is_serving(self.ids[*other]));
        let is_due =
            self.members[self.victim()].is_disk_lost && self.layout.serving().count() > 2 && !others.is_empty();
        if is_due {
            monitor.coverage.note(Situation::DisksLostInTurn);
            let next = *self.fault_rng.pick(&others);
            self.lose_disk(monitor, next, 100_000);
        }
        is_due
    }

    pub(super) fn replace_disk(
        &mut self,
        monitor: &mut Monitor,
        member: usize,
        store: MemoryStore,
        copies: Option<&DurableCopies>,
        restart_after_us: u64,
    ) {
        self.kill(monitor, member, false, restart_after_us);
        monitor.truth.copies[member].replaced(copies);
        self.note_lost_pieces(monitor, member);
        let of = &mut self.members[member];
        of.disk = RecordingDisk::default();
        of.disk.store = store;
        of.is_disk_lost = true;
        // The runtime keeps the newest layout apart from the store, but may lose that, too.
        if let Some(newest) = of.layout.take().filter(|_| self.change_rng.per_mille(500)) {
            of.first_layout = Some(newest);
        }
        of.is_old_copy = copies.is_some();
        monitor.trace.line(self.now_us, || {
            format!("n{member} has another disk (old copy: {})", copies.is_some())
        });
    }

    /// The node found that its data are an old copy, and continues with an empty disk.
    pub(super) fn move_data_aside(&mut self, monitor: &mut Monitor, member: usize, incarnation: u32) {
        if self.members[member].incarnation == incarnation {
            monitor.coverage.note(Situation::CopiesPutAside);
            self.replace_disk(monitor, member, MemoryStore::default(), None, 100_000);
        }
    }

    /// Takes a backup, without what is not synced.
    pub(super) fn copy_disk(&mut self, monitor: &Monitor) {
        let victim = self.victim();
        let of = &self.members[victim];
        let Process::Up(node) = &of.process else { return };
        if self.old_copy.is_some() {
            return;
        }
        let Some(facts) = self.facts_at(victim, of.id) else {
            return;
        };
        let mut store = of.disk.store.clone();
        store.crash_keeping(0, 0);
        self.old_copy = Some(DiskBackup {
            store,
            copies: monitor.truth.copies[victim].clone(),
            actor: node.actor(),
            boot: node.boot(),
            bound: facts.tick_bound,
        });
        let age_us = self.fault_rng.between(COPY_AGE_US.0, COPY_AGE_US.1);
        self.queue.push(self.now_us + age_us, Event::RestoreBackup);
    }

    /// Restores the backup if every other member knows of later writes. Without that knowledge no
    /// rule can detect the old copy.
    pub(super) fn restore_backup(&mut self, monitor: &mut Monitor) {
        if self.healed {
            return;
        }
        let victim = self.victim();
        let id = self.members[victim].id;
        let Some(copy) = self.old_copy.take() else { return };
        let is_known = self
            .present()
            .into_iter()
            .filter(|other| *other != victim)
            .all(|other| {
                self.facts_at(other, id)
                    .is_some_and(|facts| facts.boot > copy.boot || facts.tick_bound > copy.bound)
            });
        let is_same = matches!(&self.members[victim].process, Process::Up(node) if node.actor() == copy.actor);
        if !is_same {
            return;
        }
        if !is_known {
            self.old_copy = Some(copy);
            self.queue.push(self.now_us + TRY_AGAIN_US, Event::RestoreBackup);
            return;
        }
        monitor.coverage.note(Situation::CopiesPutBack);
        let restart_after_us = self.fault_rng.between(1_000, 5_000_000);
        self.replace_disk(monitor, victim, copy.store, Some(&copy.copies), restart_after_us);
    }

    /// What a running member knows about another.
    fn facts_at(&self, member: usize, of: NodeId) -> Option<NodeFacts> {
        let Process::Up(node) = &self.members[member].process else {
            return None;
        };
        let now = self.members[member].clock.read(self.now_us);
        let view = node.members(now).into_iter().find(|view| view.node == of);
        view.and_then(|view| view.facts)
    }

    /// Whether every node trusts its disk, and none is about to restart.
    #[must_use]
    pub fn are_all_sound(&self) -> bool {
        self.members.iter().filter(|of| of.may_run()).all(|of| {
            let clock = of.clock.read(self.now_us);
            matches!(&of.process, Process::Up(node) if node.trust() == Trust::Sound && !node.must_restart(clock))
        })
    }
}
