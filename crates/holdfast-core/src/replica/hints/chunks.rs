//! Hints for chunks (rule H1). A stand-in stores the chunk like any other, and the hint only names its absent homes.

use alloc::vec::Vec;

use crate::replica::hints::index::partition_of_key;
use crate::replica::hints::{Hints, united};
use crate::replica::step::Step;
use crate::types::ids::{NodeId, Tick};
use crate::types::storage::{Batch, ReadError, Space, WriteSeq};
use crate::wire::format::hint::{decode_chunk_hint, encode_chunk_hint};
use crate::wire::message::Refusal;

impl Hints<'_> {
    /// The homes to which this node must still hand off a chunk.
    pub(crate) fn read_chunk_hint(&self, key: &[u8]) -> Result<Vec<NodeId>, ReadError> {
        let row = self.io().storage.get(Space::ChunkHints, key)?;
        row.map_or(Ok(Vec::new()), |row| {
            decode_chunk_hint(&row).map_err(|_| ReadError::Corrupt)
        })
    }

    /// Adds homes to a chunk's hint, and returns the batch to wait for.
    pub(crate) fn owe_chunk(&mut self, key: &[u8], owes: &[NodeId]) -> Result<WriteSeq, Refusal> {
        let before = self.read_chunk_hint(key)?;
        let after = united(&before, owes);
        Ok(self.write_chunk_hint(key, &before, &after))
    }

    /// Removes a home that has confirmed the chunk from its hint. Chunks never change, so no confirmation
    /// can be stale.
    pub(crate) fn strike_off_chunk(&mut self, key: &[u8], home: NodeId) -> Result<(), Refusal> {
        let before = self.read_chunk_hint(key)?;
        let after: Vec<NodeId> = before.iter().copied().filter(|owed| *owed != home).collect();
        self.write_chunk_hint(key, &before, &after);
        Ok(())
    }

    /// Deletes the hint of a chunk that is garbage.
    pub(crate) fn disown_chunk(&mut self, key: &[u8]) -> Result<WriteSeq, Refusal> {
        let before = self.read_chunk_hint(key)?;
        Ok(self.write_chunk_hint(key, &before, &[]))
    }

    /// Changes the homes in a chunk's hint from `before` to `after`, and deletes the hint if none is left.
    pub(crate) fn write_chunk_hint(&mut self, key: &[u8], before: &[NodeId], after: &[NodeId]) -> WriteSeq {
        if before == after {
            return self.io().storage.last_write();
        }
        let mut batch = Batch::default();
        if after.is_empty() {
            batch.remove(Space::ChunkHints, key.to_vec());
        } else {
            batch.put(Space::ChunkHints, key.to_vec(), encode_chunk_hint(after));
        }
        self.count_hint(partition_of_key(key), before, after);
        let with_new = self.state.chunk_count + u64::from(before.is_empty());
        self.state.chunk_count = with_new.saturating_sub(after.is_empty().into());
        let seq = self.disk_mut().write(batch, Tick(0));
        self.io_mut().follow_ups.handoffs.extend(after);
        seq
    }
}
