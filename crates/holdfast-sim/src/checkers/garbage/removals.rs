//! Judges each removal of chunks by all disks, and looks for garbage that is left in the end (rules D10, G1, X1).

use holdfast_core::layout::LayoutStamp;
use holdfast_core::types::ids::{ChunkId, NodeId, Partition};
use holdfast_store::MemoryStore;

use crate::checkers::garbage::forgotten;
use crate::exemptions::Exemption;
use crate::monitor::Monitor;
use crate::promise::Promise;
use crate::truth::EPOCH_MS;
use crate::world::lifecycle::LIVES_KEPT_FEW;
use crate::world::{SimulatedMachine, World};

impl World {
    /// Checks the chunk operations that a node has begun in a step under this stamp.
    pub(crate) fn check_chunk_operations(&mut self, monitor: &mut Monitor, member: usize, stamp: LayoutStamp) {
        for chunks in self.members[member].disk.take_removals() {
            // A collector without other members sends no request that would show its chunks to be garbage.
            let is_alone = (self.node_of(member)).is_some_and(|node| node.layout().members().len() == 1);
            for (_, id) in chunks.iter().filter(|_| is_alone) {
                let chunk = monitor.chunks.by_id.entry(*id);
                chunk.and_modify(|chunk| chunk.is_collected = true);
            }
            let collected = chunks.iter().map(|(_, id)| (*id, member));
            monitor.chunks.collected_by.extend(collected);
            // The core has checked each removal before, and a refusal comes as a notice.
            monitor.kept(Promise::NoDeletionRefused);
            self.check_removal(monitor, chunks);
        }
        self.members[member].disk.stamp = Some(stamp);
        self.check_new_pieces(monitor, member);
        self.check_worklists(monitor, member);
        self.count_piece_work(monitor, member);
    }

    /// Checks a removal against all disks, once: every member is asked to remove the same chunks.
    fn check_removal(&mut self, monitor: &mut Monitor, chunks: Vec<(Partition, ChunkId)>) {
        if chunks.is_empty() || self.removed_last == chunks {
            return;
        }
        let members = self
            .members
            .iter()
            .enumerate()
            .filter(|(_, of)| !of.is_old_copy && self.layout.role(of.id).is_some());
        let disks: Vec<(usize, &MemoryStore)> = members.map(|(member, of)| (member, &of.disk.store)).collect();
        let removed_before = |(_, id): &(Partition, ChunkId)| monitor.chunks.removed.contains(id);
        let (again, first): (Vec<_>, Vec<_>) = chunks.iter().copied().partition(removed_before);
        // A member that has returned is asked for the removal before it has caught up.
        let found = forgotten::check(&disks, &again, |_, reference| self.is_outvoted(reference)).or_else(|| {
            forgotten::check(&disks, &first, |member, reference| {
                self.was_just_absent(member) && self.is_outvoted(reference)
            })
        });
        monitor.report(self.now_us, Promise::LiveChunksKept, found);
        monitor.chunks.removed.extend(first.iter().map(|(_, id)| *id));
        self.removed_last = chunks;
    }

    /// Whether a collector may have done without this member until a moment ago: a majority has not reached it for long.
    fn was_just_absent(&self, member: usize) -> bool {
        let voters = Vec::from_iter(self.layout.voters().filter_map(|voter| self.number_of(voter)));
        let lacks_it = |other: &&usize| **other != member && !self.has_long_reached(**other, member, self.now_us);
        2 * voters.iter().filter(lacks_it).count() > voters.len()
    }

    /// Whether every read quorum and every majority of the homes ends a reference (rule X1). A home that has lost its disk may
    /// have agreed before, and answers no read until it is refilled from the others.
    fn is_outvoted(&self, reference: &forgotten::Reference<'_>) -> bool {
        let Some(place) = reference.place() else { return false };
        let mut nodes = self.members.iter().filter_map(|of| of.running(self.now_us));
        let Some(row) = nodes.find_map(|node| node.registry().settings_of(place.bucket)) else {
            return false;
        };
        let machine = |home: &NodeId| Some(&self.members[self.number_of(*home)?]);
        let ends = |of: &SimulatedMachine| reference.is_ended_by(&of.disk.store);
        let old = Vec::from_iter(self.layout.old_homes(place.partition, row.copies()));
        // A new home counts in a quorum only after it has copied the old homes' records (rule L5).
        let keeps = |home: &&NodeId| {
            old.contains(home) && machine(home).is_some_and(|of| !of.is_disk_lost && !of.is_old_copy && !ends(of))
        };
        let sets = [&old[..], self.layout.new_homes(place.partition, row.copies())];
        old.iter().filter_map(machine).any(ends)
            && sets
                .into_iter()
                .zip(self.layout.effective_settings(row))
                .all(|(homes, settings)| {
                    let keeping = homes.iter().filter(keeps).count();
                    keeping < settings.r.into() && 2 * keeping < homes.len()
                })
    }

    /// Looks for garbage that should have been collected: a chunk, a tombstone, a closed upload or an old
    /// life.
    pub fn check_garbage_removed(&self, monitor: &mut Monitor) {
        let disks: Vec<&MemoryStore> = self.members.iter().map(|of| &of.disk.store).collect();
        let now_ms = EPOCH_MS + self.now_us / 1_000;
        let due_tombstone = forgotten::check_no_tombstone(&disks, now_ms);
        let is_early = due_tombstone.is_none() && forgotten::check_no_tombstone(&disks, u64::MAX).is_some();
        monitor
            .coverage
            .exemptions
            .grant_if(is_early, Exemption::TombstoneFromFuture);
        let exemptions = &mut monitor.coverage.exemptions;
        let is_noted = |id: ChunkId| {
            let part = id.part;
            let is_unnoted = self.members.iter().all(|of| !of.disk.replaced_parts.contains(&part));
            monitor.chunks.committed.contains(&part)
                && !exemptions.grant_if(is_unnoted, Exemption::UnnotedGarbageAwaitsSweep)
                && !exemptions.grant_if(
                    monitor.chunks.late_parts.contains(&part),
                    Exemption::LateChunkAwaitsSweep,
                )
                && !exemptions.grant_if(
                    monitor.chunks.revived_parts.contains(&part),
                    Exemption::RevivedChunkAwaitsSweep,
                )
                && !exemptions.grant_if(monitor.chunks.was_refetched(id), Exemption::RefetchedChunkAwaitsSweep)
        };
        let found = forgotten::check_gone(&disks, self.layout.partition_count(), now_ms, is_noted)
            .or(due_tombstone)
            .or_else(|| forgotten::check_no_closed_upload(&disks))
            .or_else(|| forgotten::check_no_old_lives(&disks, LIVES_KEPT_FEW));
        monitor.report(self.now_us, Promise::GarbageRemoved, found);
    }

    /// The core's own last check has kept a member from deleting a row or a chunk.
    pub(crate) fn report_refused_deletion(&self, monitor: &mut Monitor, member: usize, rule: &str, key: &[u8]) {
        let what = format!("n{member} keeps {} by {rule}", key.escape_ascii());
        monitor.violated(self.now_us, Promise::NoDeletionRefused, what);
    }
}
