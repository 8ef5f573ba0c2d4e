//! Rows of the in-memory store, with an undo log, and a way to damage them.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};

use bytes::Bytes;
use holdfast_core::types::place::after_key;
use holdfast_core::types::storage::{Batch, ReadError, Space, Visit, WriteSeq};

use super::{MemoryStore, Row, Undo};

impl MemoryStore {
    pub(super) fn get_row(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, ReadError> {
        match self.space(space).get(key) {
            None => Ok(None),
            Some(row) if row.corrupt => Err(ReadError::Corrupt),
            Some(row) => Ok(Some(row.value.clone())),
        }
    }

    pub(super) fn scan_rows(
        &self,
        space: Space,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
    ) -> Result<(), ReadError> {
        // Returns early for an empty or inverted range, because `BTreeMap::range` panics on an inverted one.
        if from >= to {
            return Ok(());
        }
        let block_after = |from: &[u8]| self.damaged_block_in(space, from, to).map(|block| &block.start);
        let (space, mut block_start) = (self.space(space), block_after(from));
        let end = Bound::Excluded(to);
        let mut rows = space.range::<[u8], _>((Bound::Included(from), end));
        while let Some((key, row)) = rows.next() {
            if row.corrupt || block_start.is_some_and(|start| start <= key) {
                return Err(ReadError::Corrupt);
            }
            match visit(key, &row.value) {
                Visit::Next => {}
                Visit::Stop => return Ok(()),
                Visit::SeekTo(target) => {
                    assert!(target.as_slice() > key.as_slice(), "a scan only moves forward");
                    if target.as_slice() >= to {
                        return Ok(());
                    }
                    block_start = block_after(&target);
                    rows = space.range::<[u8], _>((Bound::Included(target.as_slice()), end));
                }
            }
        }
        block_start.map_or(Ok(()), |_| Err(ReadError::Corrupt))
    }

    /// The key range of the simulated damaged block, if it overlaps `from..to`.
    #[must_use]
    pub fn damaged_block_in(&self, space: Space, from: &[u8], to: &[u8]) -> Option<&Range<Vec<u8>>> {
        let (of, block) = self.damaged_block.as_ref()?;
        (*of == space && from < block.end.as_slice() && block.start.as_slice() < to).then_some(block)
    }

    /// Damages a block of a table, and reports that as if a read had met it. Its rows can be read again once they are
    /// written again, but scans of its keys fail until the rows are set aside.
    pub fn corrupt_block(&mut self, space: Space, keys: Range<Vec<u8>>) {
        for (_, row) in self.space_mut(space).range_mut(keys.clone()) {
            row.corrupt = true;
        }
        (self.damaged_block, self.has_damaged_table) = (Some((space, keys)), true);
    }

    pub(super) fn damaged_row_in(&self, space: Space, from: &[u8], to: &[u8]) -> Option<Vec<u8>> {
        if from >= to {
            return None;
        }
        let range = (Bound::Included(from), Bound::Excluded(to));
        let (key, row) = self.space(space).range::<[u8], _>(range).next()?;
        // Reports no row inside a damaged block, because such a block hides its keys.
        let is_hidden = self.damaged_block_in(space, from, &after_key(key)).is_some();
        (row.corrupt && !is_hidden).then(|| key.clone())
    }

    pub(super) fn apply(&mut self, batch: Batch) -> WriteSeq {
        let mut replaced = Vec::with_capacity(batch.changes.len());
        for (space, key, value) in batch.changes {
            let rows = self.space_mut(space);
            let old = match value {
                Some(value) => rows.insert(key.clone(), Row { value, corrupt: false }),
                None => rows.remove(&key),
            };
            replaced.push((space, key, old));
        }
        self.undo.push_back(Undo { replaced });
        self.written += 1;
        WriteSeq(self.written)
    }

    /// Makes everything durable that was written so far. Returns the last batch, or `None` if
    /// nothing was waiting.
    pub fn sync(&mut self) -> Option<WriteSeq> {
        self.sync_up_to(WriteSeq(self.written))
    }

    /// Makes the batches up to `seq` durable, as a sync does that began after `seq` was written.
    /// Returns the last durable batch, or `None` if nothing changed.
    pub fn sync_up_to(&mut self, seq: WriteSeq) -> Option<WriteSeq> {
        let target = seq.0.min(self.written);
        if target <= self.synced {
            return None;
        }
        while self.synced < target {
            self.undo.pop_front();
            self.synced += 1;
        }
        Some(WriteSeq(self.synced))
    }

    /// The last batch that would survive a crash.
    #[must_use]
    pub fn last_synced(&self) -> WriteSeq {
        WriteSeq(self.synced)
    }

    /// The value that a row would have after a crash, even if it is damaged.
    #[must_use]
    pub fn synced_row(&self, space: Space, key: &[u8]) -> Option<&Bytes> {
        let mut changes = self.undo.iter().flat_map(|undo| &undo.replaced);
        let first = changes.find(|(of, changed, _)| *of == space && changed == key);
        let row = first.map_or_else(|| self.space(space).get(key), |(_, _, old)| old.as_ref());
        row.map(|row| &row.value)
    }

    /// The number of batches that a crash could lose.
    #[must_use]
    pub fn unsynced_count(&self) -> usize {
        self.undo.len()
    }

    /// Damages a row: reads return [`ReadError::Corrupt`] until it is written again. Returns false if the row does not
    /// exist.
    pub fn corrupt(&mut self, space: Space, key: &[u8]) -> bool {
        match self.space_mut(space).get_mut(key) {
            None => false,
            Some(row) => {
                row.corrupt = true;
                true
            }
        }
    }

    /// Every row of a space, including damaged ones, for checkers.
    pub fn rows(&self, space: Space) -> impl Iterator<Item = (&[u8], &Bytes)> {
        self.space(space).iter().map(|(key, row)| (key.as_slice(), &row.value))
    }

    fn space(&self, space: Space) -> &BTreeMap<Vec<u8>, Row> {
        &self.spaces[space as usize]
    }

    pub(super) fn space_mut(&mut self, space: Space) -> &mut BTreeMap<Vec<u8>, Row> {
        &mut self.spaces[space as usize]
    }
}
