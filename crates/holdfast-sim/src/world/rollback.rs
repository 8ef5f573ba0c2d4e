//! Several disks of a repaired cluster return to snapshots at once (rule T7).
//!
//! They are all homes but one, so they are beyond the budget, and often more than a code has parity. Every record still
//! has a sound home, and every chunk is older than the snapshots. So nothing may be lost, and no deletion undone.

use holdfast_core::node::{Input, OldRecords};
use holdfast_core::types::old_copy::OldRecordsCursor;
use holdfast_store::MemoryStore;

use super::World;
use crate::coverage::Situation;
use crate::machine_set::MachineSet;
use crate::monitor::Monitor;
use crate::truth::DurableCopies;

/// How long a machine is off for its snapshot, and for the rollback.
const OFF_US: u64 = 100_000;

pub struct Snapshot {
    member: usize,
    store: MemoryStore,
    copies: DurableCopies,
}

impl World {
    /// Each disk restarts after its snapshot, so that the others can recognise it as an old copy (rule S1).
    pub fn take_snapshots(&mut self, monitor: &mut Monitor) -> Vec<Snapshot> {
        let mut homes = self.layout.serving().count();
        for node in self.members.iter().filter_map(|of| of.running(self.now_us)) {
            for bucket in node.registry().buckets() {
                homes = homes.min(self.layout.homes_count(bucket.settings.copies()));
            }
        }
        let homes = homes.min(self.layout.default_settings().n.into());
        let serving = MachineSet::from_iter(self.layout.serving().filter_map(|member| self.number_of(member.id)));
        let disks = *self.loss_rng.pick(&serving.subsets(homes - 1));
        let snapshot_of = |member| {
            self.kill(monitor, member, false, OFF_US);
            Snapshot {
                member,
                store: self.members[member].disk.store.clone(),
                copies: monitor.truth.copies[member].clone(),
            }
        };
        disks.iter().map(snapshot_of).collect()
    }

    pub fn roll_back(&mut self, monitor: &mut Monitor, snapshots: Vec<Snapshot>) {
        monitor.coverage.add(Situation::DisksRolledBack, snapshots.len() as u64);
        for Snapshot { member, store, copies } in snapshots {
            self.replace_disk(monitor, member, store, Some(&copies), OFF_US);
        }
    }

    /// The operator gives up when the status says so: all members that are not sound are stuck.
    pub fn give_up_stuck_refills(&mut self, monitor: &mut Monitor) {
        let mut unsound = self.present();
        unsound.retain(|member| self.members[*member].abstained_us == u64::MAX);
        let is_stuck = |member: &usize| {
            (self.members[*member].running(self.now_us)).is_some_and(|node| node.refill_status().is_stuck)
        };
        if unsound.iter().all(is_stuck) {
            for member in unsound {
                monitor.coverage.note(Situation::RefillsGivenUp);
                self.feed(monitor, member, Input::GiveUpRefill);
            }
        }
    }

    pub(super) fn read_old_records(&mut self, monitor: &mut Monitor, member: usize, cursor: &OldRecordsCursor) {
        let aside = self.members[member].rows_aside.iter().nth_back(cursor.copy_index);
        let page = aside.map_or(Ok(OldRecords::default()), |aside| OldRecords::read(aside, cursor));
        self.feed(monitor, member, Input::OldRecords(page.ok().map(Box::new)));
    }
}
