//! Notes every row that the disk fails to read, whichever code has asked for it (rule R5).
//!
//! Many readers skip such a row, or only refuse their request. So the node reaches its disk through [`WatchedStorage`],
//! and each turn of the rotation passes the noted rows on to the repair for their keyspace.
//!
//! **Invariant**: a row stays noted only until it is written, removed or read successfully, or nothing needs it.

use alloc::borrow::ToOwned;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use bytes::Bytes;
use core::cell::{Cell, RefCell};

use crate::anti_entropy::AntiEntropyStep;
use crate::replica::parts::Parts;
use crate::replica::rows::held::Held;
use crate::replica::step::Step;
use crate::types::erasure::{PieceBody, PieceId, PieceRange};
use crate::types::ids::{ChunkId, Partition};
use crate::types::place::{Place, after_key};
use crate::types::storage::{
    Batch, ChunkHeader, ChunkToken, IndexEntry, ReadError, ScrubRequest, Space, Storage, StoredChunk, Visit, WriteSeq,
};

/// The most rows that are remembered. A scrub finds any further ones again once these are repaired.
const ROWS_MAX: usize = 4_096;

/// The rows whose last read has failed. Reads take the storage by shared reference, hence the cells.
#[derive(Default)]
pub(crate) struct UnreadableRows {
    rows: RefCell<BTreeSet<(Space, Vec<u8>)>>,
    has_overflowed: Cell<bool>,
}

impl UnreadableRows {
    pub(crate) fn watch<'a>(&'a self, storage: &'a mut dyn Storage) -> WatchedStorage<'a> {
        WatchedStorage {
            storage,
            unreadable: self,
        }
    }

    pub(super) fn count(&self) -> u64 {
        self.rows.borrow().len() as u64
    }

    pub(super) fn take_overflow(&self) -> bool {
        self.has_overflowed.take()
    }

    fn forget(&self, space: Space, key: &[u8]) {
        let mut rows = self.rows.borrow_mut();
        if !rows.is_empty() {
            rows.remove(&(space, key.to_vec()));
        }
    }
}

/// Whether an unreadable row of this keyspace lowers the budget. No other member has a copy of the node's bookkeeping.
/// A receipt holds no user's data, and is not repaired but expires (rule C8).
pub(crate) const fn counts_as_damage(space: Space) -> bool {
    !matches!(
        space,
        Space::Meta | Space::Counts | Space::Dead | Space::Strays | Space::Receipts
    )
}

/// The place that a row belongs to. The hint of a chunk has none.
fn place_of(space: Space, key: &[u8]) -> Option<Place> {
    let parsed = match space {
        Space::ChunkHints => None,
        Space::Versions | Space::HintVersions => Place::parse_tagged(key),
        _ => Place::parse(key),
    };
    parsed.map(|(place, _)| place)
}

impl AntiEntropyStep<'_> {
    /// Whether a row is a body without which its key reads completely. A salvage can leave one that no record names,
    /// and no repair would ever write it.
    fn is_unneeded_body(&self, space: Space, key: &[u8]) -> bool {
        match (space, place_of(space, key)) {
            (Space::Bodies, Some(place)) => self.rows().read_whole(&place).is_ok(),
            (Space::HintBodies, Some(place)) => self.hints().read_whole_hint(&place).is_ok(),
            _ => false,
        }
    }

    /// Passes each unreadable row on to the repair for its keyspace.
    pub(crate) fn assign_unreadable_rows(&mut self) {
        let rows = self.unreadable.rows.borrow().clone();
        for (space, key) in rows {
            if self.is_unneeded_body(space, &key) {
                self.unreadable.forget(space, &key);
                continue;
            }
            match (space, place_of(space, &key)) {
                (Space::Rows | Space::Bodies, Some(place)) => self.note_damaged_key(&place),
                // The other repairs need not read the row itself, so they would not notice that its error has passed.
                _ if self.io().storage().get(space, &key).is_ok() => {}
                (Space::Hints | Space::HintBodies, Some(place)) => {
                    self.hints_mut().note_damaged(Space::Hints, &place.row_key());
                }
                (Space::ChunkHints, _) => self.hints_mut().note_damaged(space, &key),
                (Space::Uploads | Space::Parts, _) => self.fingerprints_mut().mark_damaged(space, &key),
                (Space::Versions, Some(place)) => self.rows_mut().rebuild_index(Held::AsHome, &place),
                (Space::HintVersions, Some(place)) => self.rows_mut().rebuild_index(Held::AsStandIn, &place),
                (Space::Registers | Space::Proposals, Some(place)) => self.acceptor_mut().repair_if_damaged(&place),
                _ => {}
            }
        }
    }
}

/// A disk that keeps [`UnreadableRows`] up to date.
pub(crate) struct WatchedStorage<'a> {
    storage: &'a mut dyn Storage,
    unreadable: &'a UnreadableRows,
}

impl WatchedStorage<'_> {
    /// A disk with a damaged block is not watched, because it counts as damaged until its rows are set aside (rule R3).
    fn watches(&self, space: Space) -> bool {
        counts_as_damage(space) && !self.has_lasting_damage()
    }

    /// The key of the row at which a scan has failed after it had visited `visited` rows from `from` on.
    fn failed_row(&self, space: Space, from: &[u8], to: &[u8], mut visited: usize) -> Option<Vec<u8>> {
        let mut rest = from.to_vec();
        if visited > 0 {
            let scanned = self.storage.scan(space, from, to, &mut |key, _| {
                visited -= 1;
                if visited > 0 {
                    return Visit::Next;
                }
                rest = after_key(key);
                Visit::Stop
            });
            scanned.ok()?;
        }
        self.storage.damaged_row(space, &rest, to)
    }

    fn note(&self, space: Space, key: &[u8]) {
        let (mut rows, row) = (self.unreadable.rows.borrow_mut(), (space, key.to_vec()));
        if rows.len() < ROWS_MAX {
            rows.insert(row);
        } else if !rows.contains(&row) {
            self.unreadable.has_overflowed.set(true);
        }
    }
}

// A method that is left out here would answer with its default in place of the disk.
#[deny(clippy::missing_trait_methods)]
impl Storage for WatchedStorage<'_> {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, ReadError> {
        let row = self.storage.get(space, key);
        match row {
            Ok(_) => self.unreadable.forget(space, key),
            Err(ReadError::Corrupt) if self.watches(space) => self.note(space, key),
            Err(_) => {}
        }
        row
    }

    fn scan(
        &self,
        space: Space,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
    ) -> Result<(), ReadError> {
        // Nearly all scans succeed, so count the rows since the last seek instead of copying each key.
        let (mut sought, mut visited) = (None::<Vec<u8>>, 0);
        let scanned = self.storage.scan(space, from, to, &mut |key, row| {
            let next = visit(key, row);
            visited += 1;
            if let Visit::SeekTo(target) = &next {
                target.clone_into(sought.get_or_insert_default());
                visited = 0;
            }
            next
        });
        if scanned == Err(ReadError::Corrupt)
            && self.watches(space)
            && let Some(key) = self.failed_row(space, sought.as_deref().unwrap_or(from), to, visited)
        {
            self.note(space, &key);
        }
        scanned
    }

    fn damaged_row(&self, space: Space, from: &[u8], to: &[u8]) -> Option<Vec<u8>> {
        self.storage.damaged_row(space, from, to)
    }

    fn write(&mut self, batch: Batch) -> WriteSeq {
        for (space, key, _) in &batch.changes {
            self.unreadable.forget(*space, key);
        }
        self.storage.write(batch)
    }

    fn last_write(&self) -> WriteSeq {
        self.storage.last_write()
    }

    fn is_full(&self) -> bool {
        self.storage.is_full()
    }

    fn is_nearly_full(&self) -> bool {
        self.storage.is_nearly_full()
    }

    fn is_exhausted(&self) -> bool {
        self.storage.is_exhausted()
    }

    fn refuses_deletions(&self) -> bool {
        self.storage.refuses_deletions()
    }

    fn has_lasting_damage(&self) -> bool {
        self.storage.has_lasting_damage()
    }

    fn write_chunk(&mut self, token: ChunkToken, header: ChunkHeader, body: Bytes) {
        self.storage.write_chunk(token, header, body);
    }

    fn write_piece(&mut self, token: ChunkToken, header: ChunkHeader, body: PieceBody) {
        self.storage.write_piece(token, header, body);
    }

    fn read_chunk(&mut self, token: ChunkToken, partition: Partition, id: ChunkId, from: u32, length: u32) {
        self.storage.read_chunk(token, partition, id, from, length);
    }

    fn read_piece(&mut self, token: ChunkToken, range: PieceRange) {
        self.storage.read_piece(token, range);
    }

    fn remove_chunks(&mut self, token: ChunkToken, chunks: Vec<(Partition, ChunkId)>) {
        self.storage.remove_chunks(token, chunks);
    }

    fn remove_pieces(&mut self, token: ChunkToken, pieces: Vec<PieceId>) {
        self.storage.remove_pieces(token, pieces);
    }

    fn take_changed_entries(&mut self, token: ChunkToken) -> Option<Vec<IndexEntry>> {
        self.storage.take_changed_entries(token)
    }

    fn scrub_chunks(&mut self, token: ChunkToken, request: ScrubRequest) {
        self.storage.scrub_chunks(token, request);
    }

    fn chunks(
        &self,
        partition: Partition,
        after: Option<ChunkId>,
        count_max: usize,
    ) -> Result<Vec<StoredChunk>, ReadError> {
        self.storage.chunks(partition, after, count_max)
    }
}
