//! Compares the segment files with what the index needs of them, at every start (rule R2).
//!
//! The index has one *extent* for each segment, which is written together with the entries. So the comparison grows with
//! the number of files. Only if a file is shorter than its extent are all entries read, to find the pieces that are lost.
//! The same pass computes the extents of a store that has none yet.

use std::collections::{BTreeMap, BTreeSet};
use std::{fs, io};

use bytes::Bytes;
use holdfast_core::types::damage::{REFILLING_KEY, SCRUB_DUE_KEY};
use holdfast_core::types::ids::Partition;
use holdfast_core::types::place::after_key;
use holdfast_core::types::storage::{ReadError, Space, Visit};
use tracing::error;

use super::{SegmentFiles, SegmentNumber, index};
use crate::open_error::{OpenError, read_twice};
use crate::rows::{Change, KeyspaceId, RowStore};

/// Index entries that a start reads at once before it removes those of lost pieces. The limit bounds the memory.
const ENTRIES_AT_ONCE: usize = 16_384;

/// The inventory of the segments that the store takes at a start.
pub(crate) struct Stock {
    /// The length of each segment file in bytes.
    pub(super) files: BTreeMap<SegmentNumber, u64>,
    pub(super) sealed: BTreeSet<SegmentNumber>,
    /// Where the last record of each segment ends. An entry here also keeps a missing segment's number from being
    /// reused.
    pub(super) extents: BTreeMap<SegmentNumber, u64>,
    /// The segments whose files are missing or too short, so that pieces are lost.
    pub(super) short: BTreeSet<SegmentNumber>,
}

impl Stock {
    /// Compares the segment files with the index. With peers, the entries of lost pieces are removed, so that
    /// comparisons bring them back (rules R3, E8). Without peers the entries stay, so that reads fail as damaged, and
    /// work again if the operator finds the file.
    pub(crate) fn take(files: &SegmentFiles, rows: &RowStore, has_peers: bool) -> Result<Self, OpenError> {
        let mut stock = Self::read(files, rows)?;
        let length = |number| stock.files.get(number).copied().unwrap_or(0);
        let is_short = stock.extents.iter().any(|(number, end)| *end > length(number));
        let is_unmeasured =
            (stock.sealed.iter().chain(stock.files.keys())).any(|number| !stock.extents.contains_key(number));
        if is_short || is_unmeasured || stock.extents.is_empty() {
            let scanned = stock.read_entries(files, rows, has_peers)?;
            // An unreadable index fails the start, because this member would go on confirming lost pieces whose entries
            // remain.
            if is_short && has_peers {
                scanned.map_err(|error| unreadable_index(files, error))?;
            }
        }
        if !has_peers {
            *files.short.lock() = stock.short.iter().map(|number| number.0).collect();
        }
        Ok(stock)
    }

    fn read(files: &SegmentFiles, rows: &RowStore) -> Result<Self, OpenError> {
        let (mut lengths, mut sealed, mut extents) = (BTreeMap::new(), BTreeSet::new(), BTreeMap::new());
        for number in read_twice(files.directory(), || files.list())? {
            let path = files.path(number);
            match read_twice(&path, || fs::metadata(&path)) {
                Ok(found) => lengths.insert(number, found.len()),
                // A segment with a damaged inode counts as missing, but its number must not be reused.
                Err(OpenError::Damaged { .. }) => extents.insert(number, 0),
                Err(error) => return Err(error),
            };
        }
        for (from, to) in [index::seal_range(), index::extent_range()] {
            let scanned = rows.scan(KeyspaceId::Chunks, &from, &to, &mut |key, value| {
                sealed.extend(index::sealed_segment(key));
                extents.extend(index::decode_extent(key, value));
                Visit::Next
            });
            scanned.map_err(|error| unreadable_index(files, error))?;
        }
        Ok(Self {
            files: lengths,
            sealed,
            extents,
            short: BTreeSet::new(),
        })
    }

    /// Scans the whole chunk index to find the lost pieces, and to compute where each segment ends. An inner error
    /// means that some entries could not be read.
    fn read_entries(
        &mut self,
        files: &SegmentFiles,
        rows: &RowStore,
        has_peers: bool,
    ) -> Result<Result<(), ReadError>, OpenError> {
        let known = self.sealed.iter().chain(self.extents.keys()).chain(self.files.keys());
        let mut extents: BTreeMap<SegmentNumber, u64> = known.map(|number| (*number, 0)).collect();
        let mut lost_counts: BTreeMap<SegmentNumber, u64> = BTreeMap::new();
        let (mut next, mut scanned) = (Some(index::entry_range(Partition(0), None).0), Ok::<_, ReadError>(()));
        let to = index::entry_range(Partition(u16::MAX), None).1;
        while let Some(from) = next.take() {
            let (mut count, mut removals) = (0, Vec::new());
            scanned = rows.scan(KeyspaceId::Chunks, &from, &to, &mut |key, value| {
                if let Some(location) = index::decode_entry(key, value) {
                    let is_lost = location.body_end() > self.files.get(&location.segment).copied().unwrap_or(0);
                    let extent = extents.entry(location.segment).or_default();
                    if is_lost {
                        *lost_counts.entry(location.segment).or_default() += 1;
                    }
                    if is_lost && has_peers {
                        removals.push((KeyspaceId::Chunks, key.to_vec(), None));
                    } else {
                        *extent = location.body_end().max(*extent);
                    }
                }
                count += 1;
                next = (count == ENTRIES_AT_ONCE).then(|| after_key(key));
                if next.is_some() { Visit::Stop } else { Visit::Next }
            });
            if !removals.is_empty() {
                // Unseals the segments that have lost pieces, so that the next start scans a file that the operator
                // puts back.
                let seals = lost_counts.keys().filter(|number| self.sealed.remove(number));
                removals.extend(seals.map(|number| (KeyspaceId::Chunks, index::seal_key(*number), None)));
                removals.push(meta_row(REFILLING_KEY));
                commit(files, rows, removals)?;
            }
        }
        for (number, pieces) in &lost_counts {
            let path = files.path(*number);
            error!(
                path = %path.display(), pieces, is_refilled = has_peers,
                "a segment file is missing or too short, so pieces of large objects are lost on this disk"
            );
        }
        self.short = lost_counts.into_keys().collect();
        let mut changes = Vec::new();
        if scanned.is_ok() {
            let changed = (extents.iter()).filter(|(number, end)| self.extents.get(number) != Some(end));
            changes.extend(changed.map(|(number, end)| index::extent(*number, *end)));
            self.extents = extents;
        }
        if scanned.is_err() || !self.short.is_empty() {
            changes.push(meta_row(SCRUB_DUE_KEY));
        }
        commit(files, rows, changes).map(|()| scanned)
    }

    /// The highest number that was ever given to a segment.
    pub(super) fn last_number(&self) -> u32 {
        let lasts = [self.files.keys().last(), self.sealed.last(), self.extents.keys().last()];
        lasts.into_iter().flatten().max().map_or(0, |number| number.0)
    }
}

fn unreadable_index(files: &SegmentFiles, error: ReadError) -> OpenError {
    let what = "the index of its pieces cannot be read";
    match error {
        ReadError::Corrupt => OpenError::damaged(files.directory(), what),
        ReadError::Io | ReadError::Overloaded => OpenError::from_io(files.directory(), io::Error::other(what)),
    }
}

/// An empty row in `Space::Meta`, which serves as a flag from the store to the core.
pub(crate) fn meta_row(key: &[u8]) -> Change {
    (KeyspaceId::Space(Space::Meta), key.to_vec(), Some(Bytes::new()))
}

pub(super) fn commit(files: &SegmentFiles, rows: &RowStore, changes: Vec<Change>) -> Result<(), OpenError> {
    // Flushes full memtables and waits for room first, because a rebuilt index can be larger than memory.
    rows.rotate_full();
    rows.wait_for_room()
        .and_then(|()| rows.commit(changes))
        .map_err(|failure| OpenError::from_io(files.directory(), failure.into_io()))
}
