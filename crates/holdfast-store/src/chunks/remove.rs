//! Removes chunks: first their records, then their index entries. `drop.rs` removes single pieces.
//!
//! These are the steps, with what a crash leaves:
//!
//! 1. The record becomes a hole, including its header. If the file system does not support holes,
//!    the header is overwritten, and `compact.rs` frees the space. *Crash: the index entry leads to
//!    nothing. The removal was not reported, so it is requested again.*
//! 2. A sync makes that durable. Without it, a start could find the record in an unsealed segment
//!    after its entry is gone, and restore the chunk.
//! 3. The index entries are removed in one batch, **not** synced, and the removal is reported. A
//!    crash leaves a prefix of the journal, so this batch is durable once a later one is.
//!
//! A removal may be requested again after its entry is out of date: a start cuts off the end of a
//! segment, and new records take the place of a hole. So a record is checked before it becomes a
//! hole.
//!
//! Between steps 1 and 3, a read finds an entry without its chunk. [`ChunksBeingRemoved`] shows
//! that this is not damage.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use holdfast_core::types::disk_class::DiskClass;
use holdfast_core::types::erasure::{Piece, PieceId};
use holdfast_core::types::storage::{ChunkToken, ChunkWriteError, ReadError};
use parking_lot::Mutex;
use rustix::fs::{Advice, FallocateFlags};
use rustix::io::Errno;
use tracing::warn;

use super::append::ChunkAppender;
use super::compact::segments_of;
use super::order::ChunkPlace;
use super::record::read_record_of;
use super::{ALIGNMENT, ChunkLocation, SegmentFiles, SegmentNumber, index, read};
use crate::completions::StoreFailure;
use crate::data_dir::StoreFormat;
use crate::disk::{Disk, WhichSync};
use crate::disk_queue::Lane;
use crate::piece::piece_id;
use crate::rows::{Change, KeyspaceId};

#[derive(Debug)]
pub(crate) struct RemoveJob {
    pub token: ChunkToken,
    /// What to remove: either only whole chunks, or only single pieces.
    pub targets: Vec<RemovalTarget>,
}

impl RemoveJob {
    pub(super) fn chunks(&self) -> Vec<ChunkPlace> {
        let chunk_of = |target: &RemovalTarget| match *target {
            RemovalTarget::Chunk(chunk) => chunk,
            RemovalTarget::Piece(id) => (id.partition, id.chunk),
        };
        self.targets.iter().map(chunk_of).collect()
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum RemovalTarget {
    /// Removes all pieces of a chunk.
    Chunk(ChunkPlace),
    Piece(PieceId),
}

/// The outcome of erasing a removal's records from their segments (steps 1 and 2).
#[derive(Debug)]
pub(super) enum Removal {
    /// The records are durably erased. Holds the changes that remove their rows from the index, and their segments.
    Done(Vec<Change>, BTreeSet<SegmentNumber>),
    /// The removal failed, perhaps after erasing some records. The caller retries it.
    Refused(ChunkWriteError),
    Failed(StoreFailure),
}

/// A piece that has an index entry.
pub(super) struct FoundPiece {
    id: PieceId,
    /// Where the piece's record lies, or `None` if its index entry is damaged. Removing the entry is then enough to
    /// make the record unreachable.
    pub(super) location: Option<ChunkLocation>,
}

impl FoundPiece {
    pub(super) fn entry_removal(&self) -> Change {
        (KeyspaceId::Chunks, index::entry_key(self.id), None)
    }
}

/// Chunks and pieces whose records are being erased, and whose index entries are not removed yet.
#[derive(Debug, Default)]
pub(crate) struct ChunksBeingRemoved {
    targets: Mutex<BTreeSet<RemovalTarget>>,
}

impl ChunksBeingRemoved {
    pub(super) fn contains(&self, id: PieceId) -> bool {
        let targets = self.targets.lock();
        targets.contains(&RemovalTarget::Piece(id)) || targets.contains(&RemovalTarget::Chunk((id.partition, id.chunk)))
    }
}

impl ChunkAppender {
    /// Durably erases the records of chunks or pieces (steps 1 and 2), on a thread that may wait for reads. A missing
    /// chunk is no error.
    pub(super) fn remove_records(&self, token: ChunkToken, targets: &[RemovalTarget]) -> Removal {
        self.files.being_removed.targets.lock().extend(targets);
        let find = || self.find(targets);
        let found = self.disk.row_queue.run(DiskClass::Background, Lane::Removal, find);
        let removal = found.and_then(|found| {
            let locations: Option<Vec<_>> = found.iter().map(|piece| piece.location.clone()).collect();
            let removal = self.remove_found(targets, found)?;
            if let (Removal::Done(..), Some(mut locations)) = (&removal, locations) {
                // Removes duplicates, because a removal may name a chunk twice.
                locations.sort_by_key(ChunkLocation::id);
                locations.dedup();
                self.changes.record(token, &locations);
            }
            Ok(removal)
        });
        removal.unwrap_or_else(|error| {
            warn!(%error, "chunks of deleted objects could not be removed");
            Removal::Refused(ChunkWriteError::Io)
        })
    }

    fn remove_found(&self, targets: &[RemovalTarget], found: Vec<FoundPiece>) -> io::Result<Removal> {
        if matches!(targets.first(), Some(RemovalTarget::Piece(_))) {
            return Ok(self.drop_pieces(found).unwrap_or_else(Removal::Failed));
        }
        let locations = found.iter().filter_map(|piece| piece.location.as_ref());
        let segments = make_holes(&self.disk, &self.files, locations.clone())?;
        Ok(match sync_holes(&self.disk, &self.files, &segments) {
            Ok(()) => Removal::Done(
                found.iter().map(FoundPiece::entry_removal).collect(),
                segments_of(locations),
            ),
            Err(failure) => Removal::Failed(failure),
        })
    }

    /// Finishes a removal on the appender's thread, by deleting the index rows of the erased records (step 3).
    pub(super) fn finish_removal(
        &self,
        targets: &[RemovalTarget],
        removal: Removal,
    ) -> Result<Result<(), ChunkWriteError>, StoreFailure> {
        let outcome = match removal {
            Removal::Done(entries, segments) => self.forget(entries).map(|()| self.files.waste.note(segments)).map(Ok),
            Removal::Refused(error) => Ok(Err(error)),
            Removal::Failed(failure) => Err(failure),
        };
        self.end_removal(targets);
        outcome
    }

    /// Expands a removal's targets into the pieces that the index may have for them.
    fn pieces_of(&self, targets: &[RemovalTarget]) -> io::Result<Vec<PieceId>> {
        let may_have_fragments = self.syncer.format.get() >= StoreFormat::Fragments;
        let mut pieces = Vec::with_capacity(targets.len());
        for target in targets {
            match *target {
                RemovalTarget::Piece(id) => pieces.push(id),
                RemovalTarget::Chunk((partition, id)) if !may_have_fragments => {
                    pieces.push(piece_id(partition, id, Piece::Copy));
                }
                RemovalTarget::Chunk((partition, id)) => match index::pieces_of(&self.rows, partition, id) {
                    Ok(found) => pieces.extend(found),
                    // A damaged block of the index hides which fragments exist, so this falls back to the copy, whose
                    // key is known.
                    Err(ReadError::Corrupt) => pieces.push(piece_id(partition, id, Piece::Copy)),
                    Err(ReadError::Io | ReadError::Overloaded) => return Err(unreadable_index()),
                },
            }
        }
        Ok(pieces)
    }

    fn find(&self, targets: &[RemovalTarget]) -> io::Result<Vec<FoundPiece>> {
        let mut found = Vec::new();
        for id in self.pieces_of(targets)? {
            let location = match read::locate(&self.rows, id) {
                Ok(None) => continue,
                Ok(location) => location,
                Err(ReadError::Corrupt) => None,
                Err(ReadError::Io | ReadError::Overloaded) => return Err(unreadable_index()),
            };
            found.push(FoundPiece { id, location });
        }
        Ok(found)
    }

    fn forget(&self, entries: Vec<Change>) -> Result<(), StoreFailure> {
        if !entries.is_empty() {
            self.rows.wait_for_merge()?;
            self.rows.commit(entries)?;
            self.rows.rotate_full();
            self.syncer.wrote_unsynced();
        }
        Ok(())
    }

    fn end_removal(&self, targets: &[RemovalTarget]) {
        let mut dying = self.files.being_removed.targets.lock();
        for target in targets {
            dying.remove(target);
        }
    }
}

/// Punches a hole in place of each record (step 1). Returns the changed segments, which are not synced yet.
pub(super) fn make_holes<'a>(
    disk: &Disk,
    files: &SegmentFiles,
    locations: impl Iterator<Item = &'a ChunkLocation>,
) -> io::Result<BTreeMap<SegmentNumber, File>> {
    let mut touched: BTreeMap<SegmentNumber, File> = BTreeMap::new();
    let mut turn = disk.queue.enter(DiskClass::Background, Lane::Removal);
    let mut outcome = Ok(());
    for location in locations {
        turn.yield_if_long();
        files.sums.subtract(location);
        let _call = disk.watchdog.begin("removing a chunk");
        let file = match touched.remove(&location.segment) {
            Some(file) => file,
            None => match open_for_holes(&files.path(location.segment)) {
                // The segment file is missing, so the chunk is gone already.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                opened => opened?,
            },
        };
        // Checks the record before it punches the hole, because another chunk may lie there by now: a start truncates a
        // hole at the end of a segment, and new records follow.
        if read_record_of(&file, location)?.is_some() {
            // The loop continues after ENOSPC, because punching the other records may free the space for a retry.
            outcome = outcome.and(make_hole(files, &file, location));
        }
        touched.insert(location.segment, file);
    }
    outcome.map(|()| touched)
}

fn make_hole(files: &SegmentFiles, file: &File, location: &ChunkLocation) -> io::Result<()> {
    let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    let length = location.end() - location.offset;
    let punched = (files.waste.has_holes()).then(|| rustix::fs::fallocate(file, flags, location.offset, length));
    match punched {
        Some(Ok(())) => return Ok(()),
        // Reports a full disk, so that the removal is retried and the space is not lost for good. Punching a hole can
        // split an extent, which a full file system may refuse.
        Some(Err(error @ (Errno::NOSPC | Errno::DQUOT))) => return Err(error.into()),
        Some(Err(error)) => {
            warn!(%error, "a hole could not be punched, so space is now freed by rewriting segments");
            files.waste.do_without_holes();
        }
        None => {}
    }
    file.write_all_at(&[0; ALIGNMENT as usize], location.offset)
}

/// Syncs the segments in which holes were punched (step 2). A failure stops the store: a second sync would prove
/// nothing, because the kernel may consider the lost pages clean.
pub(super) fn sync_holes(
    disk: &Disk,
    files: &SegmentFiles,
    segments: &BTreeMap<SegmentNumber, File>,
) -> Result<(), StoreFailure> {
    let mut turn = disk.queue.enter(DiskClass::Background, Lane::Removal);
    for (number, file) in segments {
        turn.yield_if_long();
        let synced = disk.sync_data(WhichSync::DeadRecords, &files.path(*number), file);
        synced.map_err(|error| StoreFailure::of_io("syncing removed chunks", &error))?;
    }
    Ok(())
}

/// Opens a segment for punching holes, with read-ahead off. A removal reads only headers, and read-ahead would also
/// fetch the bodies that are about to be removed.
fn open_for_holes(path: &Path) -> io::Result<File> {
    let file = OpenOptions::new().read(true).write(true).open(path)?;
    let _ = rustix::fs::fadvise(&file, 0, None, Advice::Random);
    Ok(file)
}

fn unreadable_index() -> io::Error {
    io::Error::other("the chunk index cannot be read")
}
