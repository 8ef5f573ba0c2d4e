//! Lost disks, and disks restored from an old backup (rules S1, S2).
//!
//! While faults last, both happen to one machine only: an acknowledged write is on W disks, so
//! nothing helps against the loss of W. A second machine loses its disk if W is 3, or once the cluster is repaired.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::types::ids::{ActorId, NodeId, Tick};
use holdfast_core::types::member::facts::{NodeFacts, Trust};
use holdfast_core::types::old_copy::KeptData;
use holdfast_store::MemoryStore;
use holdfast_store::memory::MemoryPiece;

use super::{Event, Process, World};
use crate::coverage::Situation;
use crate::monitor::Monitor;
use crate::plan::FaultKind;
use crate::truth::DurableCopies;

/// Shortest and longest age of a backup when it is restored, in microseconds.
const COPY_AGE_US: (u64, u64) = (10_000_000, 25_000_000);
/// Time until the next attempt if a backup cannot be taken or restored yet, in microseconds.
const TRY_AGAIN_US: u64 = 1_000_000;

/// An old copy of a disk, with what a checker knows about it.
#[derive(Debug)]
pub struct DiskBackup {
    store: MemoryStore,
    copies: DurableCopies,
    actor: ActorId,
    boot: u64,
    bound: Tick,
    /// The earliest time at which it is restored.
    due_us: u64,
}

impl World {
    /// The machine whose disk is affected.
    pub(crate) fn victim(&self) -> usize {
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

    /// In a repaired cluster, takes the disks of one or two members that still have their first ones. Returns whether
    /// it did: a removal may have left too few members.
    pub fn lose_disk_in_turn(&mut self, monitor: &mut Monitor) -> bool {
        let mut others = self.present();
        others.retain(|other| !self.members[*other].is_disk_lost && self.layout.is_serving(self.ids[*other]));
        let is_due =
            self.members[self.victim()].is_disk_lost && self.layout.serving().count() > 2 && !others.is_empty();
        if is_due {
            monitor.coverage.note(Situation::DisksLostInTurn);
            let next = others.swap_remove(self.fault_rng.below(others.len() as u64) as usize);
            if self.plan.has_two_dead_disks && !others.is_empty() && self.must_survive_two_disks(monitor) {
                let second = *self.fault_rng.pick(&others);
                self.kill_two_disks(monitor, [next, second]);
            } else {
                self.lose_disk(monitor, next, 100_000);
            }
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
        // Drop the unsynced Paxos votes first. `kill` would count them as durable, although their disk is replaced.
        self.members[member].disk.unsynced_votes.clear();
        self.kill(monitor, member, false, restart_after_us);
        monitor.truth.copies[member].replaced(copies);
        self.note_lost_pieces(monitor, member);
        // The other homes may have dropped their notes of these parts, because this one still named them (rule D10).
        let named = self.members[member].disk.named_parts();
        // An owed removal lies on the collector's disk alone, so only the sweep finds its chunks now (rules D10, X1).
        let owed = self.members[member].disk.owed_parts();
        for other in &mut self.members {
            other
                .disk
                .replaced_parts
                .retain(|part| !named.contains(part) && !owed.contains(part));
        }
        let of = &mut self.members[member];
        let pieces = store.pieces().map(|piece| piece.id());
        let revived = pieces.filter(|id| of.disk.stored((id.partition, id.chunk)).is_none());
        monitor.chunks.revived_parts.extend(revived.map(|id| id.chunk.part));
        of.disk.replace_store(store);
        of.is_disk_lost = true;
        of.disk.compared_since_loss = copies.is_none().then(BTreeSet::new);
        // The runtime keeps the newest layout apart from the store, but may lose that, too.
        if let Some(newest) = of.layout.take().filter(|_| self.change_rng.per_mille(500)) {
            of.first_layout = Some(newest);
        }
        of.is_old_copy = copies.is_some();
        of.known_only_by_boot.clear();
        monitor.trace.line(self.now_us, || {
            format!("n{member} has another disk (old copy: {})", copies.is_some())
        });
    }

    /// The node found that its data are an old copy or have a damaged table, and continues with its pieces alone (rule T7).
    pub(super) fn move_data_aside(&mut self, monitor: &mut Monitor, member: usize, incarnation: u32) {
        if self.members[member].incarnation == incarnation {
            let mut store = self.members[member].disk.store.clone();
            monitor.coverage.note(if store.has_damaged_table {
                Situation::DamagedTablesPutAside
            } else {
                Situation::CopiesPutAside
            });
            let aside = store.set_rows_aside(KeptData::of_old_copy(self.planted));
            self.members[member].rows_aside.push(aside);
            self.replace_disk(monitor, member, store, None, 100_000);
        }
    }

    /// Takes a backup of the victim's disk and restores it later. Retries until that is done or the faults end.
    pub(super) fn advance_backup(&mut self, monitor: &mut Monitor) {
        if self.healed {
            return;
        }
        let victim = self.victim();
        if let Process::Up(node) = &self.members[victim].process {
            let old_copy = self.old_copy.take();
            self.old_copy = match old_copy.filter(|copy| copy.actor == node.actor() && !self.revives_rot(copy)) {
                Some(copy) if copy.due_us <= self.now_us && self.is_known_as_old(&copy) => {
                    monitor.coverage.note_fault(FaultKind::OldCopy);
                    monitor.coverage.note(Situation::CopiesPutBack);
                    let restart_after_us = self.fault_rng.between(1_000, 5_000_000);
                    let known_only_by_boot = self.known_only_by_boot(&copy);
                    self.replace_disk(monitor, victim, copy.store, Some(&copy.copies), restart_after_us);
                    self.members[victim].known_only_by_boot = known_only_by_boot;
                    return;
                }
                Some(copy) => Some(copy),
                None => self.copy_disk(monitor),
            };
        }
        self.queue.push(self.now_us + TRY_AGAIN_US, Event::AdvanceBackup);
    }

    /// Takes a backup, without what is not synced.
    fn copy_disk(&mut self, monitor: &Monitor) -> Option<DiskBackup> {
        let victim = self.victim();
        let of = &self.members[victim];
        let Process::Up(node) = &of.process else { return None };
        let facts = self.facts_at(victim, of.id)?;
        let mut store = of.disk.store.clone();
        store.crash_keeping(0, 0);
        Some(DiskBackup {
            store,
            copies: monitor.truth.copies[victim].clone(),
            actor: node.actor(),
            boot: node.boot(),
            bound: facts.tick_bound,
            due_us: self.now_us + self.fault_rng.between(COPY_AGE_US.0, COPY_AGE_US.1),
        })
    }

    /// Whether a backup has a rotten piece that has been collected since. No member could repair it, and only the sweep
    /// removes it, long after the end of a run (rule R5).
    fn revives_rot(&self, copy: &DiskBackup) -> bool {
        let mut rotten = (copy.store.pieces().map(MemoryPiece::id)).filter(|id| !copy.store.has_piece(*id));
        rotten.any(|id| (self.members.iter()).all(|of| of.disk.stored((id.partition, id.chunk)).is_none()))
    }

    /// Whether every other member knows of a later start or write. Without that knowledge no rule can detect the old copy.
    fn is_known_as_old(&self, copy: &DiskBackup) -> bool {
        let victim = self.victim();
        self.present()
            .into_iter()
            .filter(|other| *other != victim)
            .all(|other| {
                self.facts_at(other, self.ids[victim]).is_some_and(|facts| {
                    facts.actor == copy.actor && (facts.boot > copy.boot || facts.tick_bound > copy.bound)
                })
            })
    }

    /// The other members that know of no higher tick bound than the backup has, each with the victim's last known boot.
    fn known_only_by_boot(&self, copy: &DiskBackup) -> BTreeMap<NodeId, u64> {
        let victim = self.victim();
        let others = self.present().into_iter().filter(|other| *other != victim);
        others
            .filter_map(|other| {
                let facts = self.facts_at(other, self.ids[victim])?;
                (facts.tick_bound <= copy.bound).then_some((self.ids[other], facts.boot))
            })
            .collect()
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

    /// Whether every node trusts its disk, and none is about to restart or to set a damaged table aside.
    #[must_use]
    pub fn are_all_sound(&self) -> bool {
        self.members.iter().filter(|of| of.may_run()).all(|of| {
            let clock = of.clock.read(self.now_us);
            matches!(&of.process, Process::Up(node) if node.trust() == Trust::Sound && !node.must_restart(clock))
                && !of.disk.store.has_damaged_table
        })
    }
}
