//! Logs how nodes change the hints of chunks and the rows of strays, and delays or fails the writes that belong to them.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::types::ids::{ChunkId, NodeId, PartId, Partition};
use holdfast_core::types::storage::{ChunkHeader, ChunkToken, Space, Storage};
use holdfast_store::MemoryStore;

use super::disk::{names_chunk, settled_homes};
use super::{Event, World};
use crate::monitor::Monitor;
use crate::plan::FaultKind;
use crate::trace_text;

/// In a seed with slow disks, so many of a thousand writes of strays and hinted chunks stall.
const STALLS_PER_MILLE: u64 = 200;
/// The shortest and the longest stall. Handoffs and passes over the strays begin a second after the row is written.
const STALL_US: (u64, u64) = (500_000, 3_000_000);
/// In a seed with failing chunk operations, so many of a thousand writes fail that a stand-in owes.
const FAILURES_PER_MILLE: u64 = 300;

pub(crate) type Chunk = (Partition, ChunkId);

#[derive(Debug)]
pub(crate) struct PendingWrite {
    header: ChunkHeader,
    /// The worklist to which the node added the chunk just before this write.
    listed_in: Option<Space>,
    has_stalled: bool,
}

/// The changes of a machine's worklists, and the writes of pieces that belong to them.
#[derive(Debug, Default)]
pub(crate) struct WorklistLog {
    /// The row that the present step has just added, until the write of its piece begins.
    pub(crate) listed: Option<(Space, Chunk)>,
    /// The chunks whose hints the present step has changed, each with the homes that it has struck off.
    pub(crate) changed_hints: Vec<(Chunk, Vec<NodeId>)>,
    /// The chunks that the present step has removed from the worklist of strays.
    pub(crate) delisted: Vec<Chunk>,
    pub(crate) pending: BTreeMap<ChunkToken, PendingWrite>,
    /// The chunks of which any disk of this machine has completed a write.
    pub(crate) written: BTreeSet<ChunkId>,
    /// Until when a write has stalled, or when one last failed, without a fault of the whole disk.
    pub(crate) disturbed_until_us: u64,
}

/// The partition with which the key of a hint or a stray begins.
pub(crate) fn partition_of_row(key: &[u8]) -> Partition {
    Partition(key.first_chunk().map_or(0, |bytes| u16::from_be_bytes(*bytes)))
}

fn chunk_of_row(key: &[u8]) -> Option<Chunk> {
    let (rest, index) = key.split_last_chunk()?;
    let (part, index) = (
        PartId(u128::from_be_bytes(*rest.last_chunk()?)),
        u32::from_be_bytes(*index),
    );
    Some((partition_of_row(key), ChunkId { part, index }))
}

impl WorklistLog {
    /// Notes a change of a row before the store makes it.
    pub(super) fn note_row(&mut self, store: &MemoryStore, space: Space, key: &[u8], after: Option<&[u8]>) {
        let (Space::ChunkHints | Space::Strays, Some(chunk)) = (space, chunk_of_row(key)) else {
            return;
        };
        self.listed = after.map(|_| (space, chunk));
        if space == Space::Strays {
            return self.delisted.extend(after.is_none().then_some(chunk));
        }
        let before = store.get(space, key).ok().flatten();
        if before.is_some() || after.is_some() {
            self.changed_hints
                .push((chunk, settled_homes(before.as_deref(), after)));
        }
    }

    pub(super) fn note_write(&mut self, token: ChunkToken, header: &ChunkHeader) {
        let listed = self.listed.take().filter(|(_, (_, id))| *id == header.id);
        let write = PendingWrite {
            header: header.clone(),
            listed_in: listed.map(|(space, _)| space),
            has_stalled: false,
        };
        self.pending.insert(token, write);
    }

    pub(super) fn end_write(&mut self, token: ChunkToken, is_stored: bool) {
        let write = self.pending.remove(&token).filter(|_| is_stored);
        self.written.extend(write.map(|write| write.header.id));
    }

    /// Garbage is owed to no home, so its hints go with it.
    pub(super) fn note_removal(&mut self, chunks: &[Chunk]) {
        let of_garbage = self.changed_hints.iter_mut().filter(|(of, _)| chunks.contains(of));
        of_garbage.for_each(|(_, struck)| struck.clear());
    }

    /// The header of a pending write for which the chunk was added to this worklist.
    pub(crate) fn awaited_write(&self, space: Space, id: ChunkId) -> Option<&ChunkHeader> {
        let listed = self.pending.values().filter(|write| write.listed_in == Some(space));
        listed.map(|write| &write.header).find(|header| header.id == id)
    }
}

impl World {
    /// Whether a home's write of a hinted chunk fails. Few handoffs would meet a failing disk by chance.
    pub(super) fn fails_handoff(&mut self, monitor: &Monitor, member: usize, token: ChunkToken) -> bool {
        let may_fail = self.plan.has(FaultKind::ChunkErrors) && !self.healed && !monitor.has_real_jobs;
        let write = self.members[member].disk.worklists.pending.get(&token);
        let fails = write.is_some_and(|write| {
            let mut hints = self.members.iter().flat_map(|of| of.disk.store.rows(Space::ChunkHints));
            may_fail && write.listed_in.is_none() && hints.any(|(key, _)| names_chunk(key, write.header.id))
        }) && self.fault_rng.per_mille(FAILURES_PER_MILLE);
        if fails {
            let log = &mut self.members[member].disk.worklists;
            log.disturbed_until_us = log.disturbed_until_us.max(self.now_us);
        }
        fails
    }

    /// Postpones some writes that have a row of a worklist, so that a pass or a handoff meets the row before its piece.
    /// Returns whether it has postponed this one.
    pub(super) fn stall_listed_write(&mut self, monitor: &mut Monitor, member: usize, token: ChunkToken) -> bool {
        let may_stall = self.plan.has(FaultKind::SlowDisk) && !self.healed && !monitor.has_real_jobs;
        let of = &mut self.members[member];
        let (incarnation, log) = (of.incarnation, &mut of.disk.worklists);
        let Some(write) = log.pending.get_mut(&token).filter(|_| may_stall) else {
            return false;
        };
        if write.listed_in.is_none() || write.has_stalled || !self.fault_rng.per_mille(STALLS_PER_MILLE) {
            return false;
        }
        let at_us = self.now_us + self.fault_rng.between(STALL_US.0, STALL_US.1);
        (write.has_stalled, log.disturbed_until_us) = (true, log.disturbed_until_us.max(at_us));
        (monitor.trace).line(self.now_us, || {
            format!(
                "FAULT n{member} stalls in writing {}",
                trace_text::chunk(write.header.id)
            )
        });
        let event = Event::ChunkDone {
            member,
            incarnation,
            token,
        };
        self.queue.push(at_us, event);
        true
    }
}
