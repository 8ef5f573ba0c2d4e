//! Several disks of a repaired cluster return to snapshots at once (rule T7).
//!
//! They are all homes but one, so they are beyond the budget, and often more than a code has parity. Every record still
//! has a sound home, and every chunk is older than the snapshots. So nothing may be lost, and no deletion undone.

use holdfast_core::node::{Input, OldRecords};
use holdfast_core::types::erasure::Piece;
use holdfast_core::types::old_copy::OldRecordsCursor;
use holdfast_store::MemoryStore;

use super::World;
use crate::checkers::chunks::pieces::is_recoverable;
use crate::coverage::Situation;
use crate::machine_set::MachineSet;
use crate::monitor::Monitor;
use crate::truth::DurableCopies;
use crate::truth::chunks::ChunkTruth;

/// How long a machine is off for its snapshot, and for the rollback.
const OFF_US: u64 = 100_000;

pub struct Snapshot {
    member: usize,
    store: MemoryStore,
    copies: DurableCopies,
}

/// Puts the right parity into the snapshots if they would bring back a collected chunk that has enough pieces only with its
/// falsified one. Such a chunk holds up every handover until the sweep removes it, long after the end of a run (rule E7).
fn mend_unreadable_garbage(snapshots: &mut [Snapshot], chunk: &mut ChunkTruth) {
    let Some(wrong) = chunk.wrong_parity.clone().filter(|_| chunk.is_collected) else {
        return;
    };
    let Piece::Fragment(fragment) = wrong.piece else {
        return;
    };
    let stored = snapshots.iter().flat_map(|snapshot| snapshot.store.pieces());
    let bodies = Vec::from_iter(
        stored
            .filter(|piece| piece.header.id == chunk.id)
            .map(|piece| &piece.body),
    );
    let all = bodies.iter().map(|body| body.piece);
    let sound = bodies.iter().filter(|body| ***body != wrong).map(|body| body.piece);
    if !is_recoverable(all) || is_recoverable(sound) {
        return;
    }
    let id = chunk.piece_id(wrong.piece);
    let right = &chunk.stripe(fragment.code())[usize::from(fragment.index())];
    for Snapshot { store, .. } in snapshots {
        if store.piece(id).is_some_and(|piece| piece.body == wrong) {
            store.forge_piece(id, right.bytes.clone());
        }
    }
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

    pub fn roll_back(&mut self, monitor: &mut Monitor, mut snapshots: Vec<Snapshot>) {
        for chunk in monitor.chunks.by_id.values_mut() {
            mend_unreadable_garbage(&mut snapshots, chunk);
        }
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
