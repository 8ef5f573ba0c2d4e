//! Logs how nodes change the hints of chunks and the rows of strays, and delays or fails the writes that belong to them.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_core::types::ids::{ChunkId, NodeId, PartId, Partition};
use holdfast_core::types::storage::{ChunkHeader, ChunkToken, Space, Storage};
use holdfast_store::MemoryStore;

use super::World;
use super::disk::{names_chunk, settled_homes};
use crate::monitor::Monitor;
use crate::plan::FaultKind;

/// In a seed with failing chunk operations, so many of a thousand writes fail that a stand-in owes.
const FAILURES_PER_MILLE: u64 = 300;

pub(crate) type Chunk = (Partition, ChunkId);

#[derive(Debug)]
pub(crate) struct PendingWrite {
    header: ChunkHeader,
    /// The worklist to which the node added the chunk just before this write.
    listed_in: Option<Space>,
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
    /// When a write last failed without a fault of the whole disk.
    pub(crate) disturbed_until_us: u64,
}

/// The partition with which the key of a hint or a stray begins.
pub(crate) fn partition_of_row(key: &[u8]) -> Partition {
    Partition(key.first_chunk().map_or(0, |bytes| u16::from_be_bytes(*bytes)))
}

/// The key of a chunk's hint, and of its row in the worklist of strays.
pub(crate) fn row_of_chunk((partition, id): Chunk) -> Vec<u8> {
    [
        &partition.0.to_be_bytes()[..],
        &id.part.0.to_be_bytes(),
        &id.index.to_be_bytes(),
    ]
    .concat()
}

pub(crate) fn chunk_of_row(key: &[u8]) -> Option<Chunk> {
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
    /// Whether a home's write of a hinted or listed chunk fails. Few handoffs would meet a failing disk by chance.
    pub(super) fn fails_handoff(&mut self, monitor: &Monitor, member: usize, token: ChunkToken) -> bool {
        let may_fail = self.plan.has(FaultKind::ChunkErrors) && !self.healed && !monitor.has_real_jobs;
        let write = self.members[member].disk.worklists.pending.get(&token);
        let fails = write.is_some_and(|write| {
            let stores = self.members.iter().map(|of| &of.disk.store);
            let mut rows = stores.flat_map(|store| store.rows(Space::ChunkHints).chain(store.rows(Space::Strays)));
            may_fail && write.listed_in.is_none() && rows.any(|(key, _)| names_chunk(key, write.header.id))
        }) && self.fault_rng.per_mille(FAILURES_PER_MILLE);
        if fails {
            let log = &mut self.members[member].disk.worklists;
            log.disturbed_until_us = log.disturbed_until_us.max(self.now_us);
        }
        fails
    }
}
