//! Damaged files (rules R1 to R3). With `RowsLost` and `PiecesLost`, a member's process ends, and its next start finds the
//! damage. `TableDamaged` strikes a running member.
//!
//! All count as the loss of that disk, so they strike only the machine that may lose its disk. The store is changed when
//! the process ends, not when the next one starts, so that the checkers of the budget see what is really left.

use std::collections::BTreeSet;

use holdfast_core::node::EndCause;
use holdfast_core::types::damage::REFILLING_KEY;
use holdfast_core::types::erasure::PieceId;
use holdfast_core::types::place::after_key;
use holdfast_core::types::storage::{Space, Storage};
use holdfast_store::MemoryStore;
use holdfast_store::memory::MemoryPiece;

use super::{Event, World};
use crate::coverage::Situation;
use crate::damaged_store;
use crate::monitor::Monitor;
use crate::plan::FaultKind;
use crate::truth::DurableCopies;

/// Damage that is aimed at a sync strikes this long after it, so the member's acknowledgements are just on their way.
const AFTER_SYNC_US: (u64, u64) = (10, 50_000);
/// The shortest and the longest time until the member starts again. Requests outlive the short ones.
const RESTART_US: (u64, u64) = (1_000, 5_000_000);
/// Repeated damage follows within this time after the restart, while the member is still refilling.
const REPEAT_US: (u64, u64) = (10_000, 3_000_000);

/// The keyspaces whose tables are damaged. Records count twice, because most requests read them.
const TABLES: [Space; 7] = [
    Space::Rows,
    Space::Rows,
    Space::Bodies,
    Space::Versions,
    Space::Uploads,
    Space::Hints,
    Space::Registers,
];
/// The most rows in a damaged block. A simulated disk has only a few dozen.
const BLOCK_ROWS_MAX: u64 = 12;

/// Damage that has not struck yet.
pub(crate) struct PlannedDamage {
    kind: FaultKind,
    /// Whether it waits for the victim's next sync.
    awaits_sync: bool,
    /// The disk up to the place at which its journal will be damaged, and what the checkers know of that.
    intact: MemoryStore,
    intact_copies: DurableCopies,
}

impl World {
    /// Half of the losses of rows strike just as another member returns that has missed the lost writes.
    pub(super) fn begin_damage(&mut self, monitor: &mut Monitor, kind: FaultKind, after_us: u64) {
        let follows_outage = kind == FaultKind::RowsLost && self.fault_rng.per_mille(500);
        let outage_us = follows_outage
            .then(|| self.begin_outage_beside_victim(monitor))
            .flatten();
        self.plan_damage(monitor, kind, outage_us.unwrap_or(after_us));
    }

    /// With `RowsLost`, the victim will lose all that it writes from now on.
    fn plan_damage(&mut self, monitor: &Monitor, kind: FaultKind, after_us: u64) {
        let victim = self.victim();
        let mut intact = self.members[victim].disk.store.clone();
        intact.crash();
        let damage = PlannedDamage {
            kind,
            awaits_sync: self.fault_rng.per_mille(600),
            intact,
            intact_copies: monitor.truth.copies[victim].clone(),
        };
        self.queue
            .push(self.now_us + after_us, Event::DamageFiles(Box::new(damage)));
    }

    /// A member's disk has completed a sync.
    pub(super) fn aim_damage(&mut self, monitor: &mut Monitor, member: usize) {
        if member == self.victim()
            && !self.healed
            && let Some(damage) = self.aimed_damage.take()
        {
            monitor.coverage.note(Situation::DamagedAfterSync);
            let at_us = self.now_us + self.fault_rng.spread(AFTER_SYNC_US.0, AFTER_SYNC_US.1);
            self.queue.push(at_us, Event::DamageFiles(damage));
        }
    }

    pub(super) fn damage_files(&mut self, monitor: &mut Monitor, mut damage: Box<PlannedDamage>) {
        let victim = self.victim();
        if self.healed || !self.members[victim].may_run() {
            return;
        }
        if std::mem::take(&mut damage.awaits_sync) {
            self.aimed_damage = Some(damage);
            return;
        }
        let line = || format!("FAULT {:?} strikes n{victim}", damage.kind);
        monitor.trace.line(self.now_us, line);
        let restart_after_us = self.fault_rng.spread(RESTART_US.0, RESTART_US.1);
        if self.members[victim].is_up() && self.fault_rng.per_mille(400) {
            monitor.coverage.note(Situation::DamagedAfterStop);
            self.stop(monitor, victim, EndCause::Operator, restart_after_us);
        }
        // After a clean stop this only completes the last sync.
        let is_power_cut = self.members[victim].is_up() && self.fault_rng.per_mille(500);
        self.kill(monitor, victim, is_power_cut, restart_after_us);
        let is_refilling = self.members[victim].disk.store.get(Space::Meta, REFILLING_KEY) != Ok(None);
        monitor
            .coverage
            .add(Situation::DamagedWhileRefilling, is_refilling.into());
        if damage.kind == FaultKind::RowsLost {
            self.lose_rows(monitor, &damage, restart_after_us);
        } else {
            let lost = self.lose_pieces(monitor, &[100, 500, 1_000]);
            monitor.coverage.add(Situation::PiecesLost, lost);
        }
        if self.fault_rng.per_mille(200) {
            let after_us = restart_after_us + self.fault_rng.spread(REPEAT_US.0, REPEAT_US.1);
            self.plan_damage(monitor, damage.kind, after_us);
        }
    }

    /// Makes adjacent rows of the victim unreadable, whether or not another member has them.
    pub(super) fn damage_table(&mut self, monitor: &mut Monitor) {
        let victim = self.victim();
        let (space, of) = (*self.fault_rng.pick(&TABLES), &mut self.members[victim]);
        let keys = Vec::from_iter(of.disk.store.rows(space).map(|(key, _)| key));
        if keys.is_empty() || !of.may_run() || of.disk.store.has_damaged_table {
            return;
        }
        let first = self.fault_rng.below(keys.len() as u64) as usize;
        let last = (first + self.fault_rng.below(BLOCK_ROWS_MAX) as usize).min(keys.len() - 1);
        let block = keys[first].to_vec()..after_key(keys[last]);
        let line = || format!("n{victim} can no longer read {block:02x?} of {space:?}");
        monitor.trace.line(self.now_us, line);
        monitor.coverage.note(Situation::TablesDamaged);
        of.disk.store.corrupt_block(space, block);
        of.disk.reads.note_damage(true);
    }

    fn lose_rows(&mut self, monitor: &mut Monitor, damage: &PlannedDamage, restart_after_us: u64) {
        monitor.coverage.note(Situation::RowsLost);
        // The index of the pieces is among the rows, so it may lose entries, too.
        self.lose_pieces(monitor, &[0, 0, 100]);
        let victim = self.victim();
        let of = &mut self.members[victim];
        let mut store = of.disk.store.clone();
        let aside = damaged_store::lose_rows(&mut store, &damage.intact, self.planted);
        let copies = aside.is_none().then_some(&damage.intact_copies);
        of.rows_aside.extend(aside);
        if copies.is_some() {
            // A store that takes its damage for a crash begins new lives, as after a power cut (rule D2).
            of.kernel = self.fault_rng.next_u128().to_be_bytes();
        }
        self.replace_disk(monitor, victim, store, copies, restart_after_us);
    }

    /// Takes one of these shares of the victim's pieces, per mille. Returns how many pieces that were.
    fn lose_pieces(&mut self, monitor: &mut Monitor, shares: &[u64]) -> u64 {
        let (victim, share) = (self.victim(), *self.fault_rng.pick(shares));
        let of = &mut self.members[victim];
        let mut lost: Vec<PieceId> = of.disk.store.pieces().map(MemoryPiece::id).collect();
        lost.retain(|_| self.fault_rng.per_mille(share));
        for id in &lost {
            let chunk = monitor.chunks.by_id.entry(id.chunk);
            chunk.and_modify(|chunk| chunk.lost.push((victim, id.piece)));
            of.disk.removed.insert((id.partition, id.chunk));
        }
        let is_listed = |id: &&PieceId| {
            let mut rows = (of.disk.store.rows(Space::Strays)).chain(of.disk.store.rows(Space::ChunkHints));
            rows.any(|(key, _)| super::disk::names_chunk(key, id.chunk))
        };
        let listed_count = lost.iter().filter(is_listed).count();
        monitor.coverage.add(Situation::ListedPiecesLost, listed_count as u64);
        damaged_store::lose_pieces(&mut of.disk.store, &lost, self.planted);
        let has_damaged_piece = of.disk.store.pieces().any(|piece| piece.is_damaged);
        of.disk.reads.note_damage(has_damaged_piece);
        if !lost.is_empty() {
            (of.has_lost_pieces, of.disk.compared_since_loss) = (true, Some(BTreeSet::new()));
        }
        let line = || format!("n{victim} has lost {} pieces", lost.len());
        monitor.trace.line(self.now_us, line);
        lost.len() as u64
    }
}
