//! Removes chunks: first their records, then their index entries.
//!
//! These are the steps, with what a crash leaves:
//!
//! 1. The record becomes a hole, including its header. If the file system does not support holes,
//!    the header is overwritten and the space stays in use. *Crash: the index entry leads to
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
//!
//! **Weak**: a segment without any chunks stays as an empty file.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use holdfast_core::types::ids::{ChunkId, Partition};
use holdfast_core::types::storage::{ChunkToken, ChunkWriteError, ReadError};
use parking_lot::Mutex;
use rustix::fs::{Advice, FallocateFlags};
use tracing::warn;

use super::append::ChunkAppender;
use super::recover::{read_record, segment_identity};
use super::{ALIGNMENT, ChunkLocation, SegmentNumber, index, read};
use crate::completions::StoreFailure;
use crate::disk::WhichSync;
use crate::rows::{Change, KeyspaceId};

#[derive(Debug)]
pub(crate) struct RemoveJob {
    pub token: ChunkToken,
    pub chunks: Vec<(Partition, ChunkId)>,
}

/// The outcome of steps 1 and 2.
#[derive(Debug)]
pub(super) enum Removal {
    /// The records are durably gone. These are the index entries to remove.
    Done(Vec<Change>),
    /// Some records may be gone, and the caller tries again.
    Refused(ChunkWriteError),
    Failed(StoreFailure),
}

/// Records that have become holes.
struct Holes {
    /// The index entries to remove.
    entries: Vec<Change>,
    /// The segments with holes, not synced yet.
    segments: BTreeMap<SegmentNumber, File>,
}

/// Chunks whose records are removed and whose index entries will be.
#[derive(Debug, Default)]
pub(crate) struct ChunksBeingRemoved {
    chunks: Mutex<BTreeSet<(Partition, ChunkId)>>,
    /// The warning about a file system without holes was logged.
    warned: AtomicBool,
}

impl ChunksBeingRemoved {
    pub(super) fn contains(&self, partition: Partition, id: ChunkId) -> bool {
        self.chunks.lock().contains(&(partition, id))
    }
}

impl ChunkAppender {
    /// Steps 1 and 2, on a thread that may wait for reads. A missing chunk is no error.
    pub(super) fn remove_records(&self, chunks: &[(Partition, ChunkId)]) -> Removal {
        self.files.being_removed.chunks.lock().extend(chunks.iter().copied());
        match self.make_holes(chunks) {
            Ok(holes) => match self.sync_holes(&holes.segments) {
                Ok(()) => Removal::Done(holes.entries),
                Err(failure) => Removal::Failed(failure),
            },
            Err(error) => {
                warn!(%error, "chunks of deleted objects could not be removed");
                Removal::Refused(ChunkWriteError::Io)
            }
        }
    }

    /// Step 3, on the appender's thread.
    pub(super) fn finish_removal(&self, job: &RemoveJob, removal: Removal) -> Result<(), StoreFailure> {
        let outcome = match removal {
            Removal::Done(entries) => self.forget(entries).map(Ok),
            Removal::Refused(error) => Ok(Err(error)),
            Removal::Failed(failure) => Err(failure),
        };
        self.end_removal(&job.chunks);
        let result = outcome?;
        if !self.syncer.has_failed() {
            self.completions.chunks_removed(job.token, result);
        }
        Ok(())
    }

    /// Step 1.
    fn make_holes(&self, chunks: &[(Partition, ChunkId)]) -> io::Result<Holes> {
        let mut entries = Vec::new();
        let mut touched: BTreeMap<SegmentNumber, File> = BTreeMap::new();
        for (partition, id) in chunks {
            let location = match read::locate(&self.rows, *partition, *id) {
                Ok(None) => continue,
                Ok(Some(location)) => Some(location),
                // The location of the record is lost. Without an entry, nothing can reach it.
                Err(ReadError::Corrupt) => None,
                Err(ReadError::Io | ReadError::Overloaded) => {
                    return Err(io::Error::other("the chunk index cannot be read"));
                }
            };
            entries.push((KeyspaceId::Chunks, index::entry_key(*partition, *id), None));
            let Some(location) = location else { continue };
            let _call = self.disk.watchdog.begin("removing a chunk");
            let file = match touched.remove(&location.segment) {
                Some(file) => file,
                None => match open_for_holes(&self.files.path(location.segment)) {
                    // The whole segment is missing, and the chunk with it.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                    opened => opened?,
                },
            };
            // Another chunk may be there by now: a start cuts off a hole at the end of a segment,
            // and new records follow.
            if is_record_of(&file, &location)? {
                self.make_hole(&file, &location)?;
            }
            touched.insert(location.segment, file);
        }
        Ok(Holes {
            entries,
            segments: touched,
        })
    }

    /// Step 2. A second sync after a failed one would prove nothing, because the kernel may
    /// consider the lost pages clean.
    fn sync_holes(&self, segments: &BTreeMap<SegmentNumber, File>) -> Result<(), StoreFailure> {
        for (number, file) in segments {
            let synced = self
                .disk
                .sync_data(WhichSync::DeadRecords, &self.files.path(*number), file);
            synced.map_err(|error| StoreFailure::once("syncing removed chunks", &error))?;
        }
        Ok(())
    }

    fn forget(&self, entries: Vec<Change>) -> Result<(), StoreFailure> {
        if !entries.is_empty() {
            self.rows.commit(entries)?;
            self.rows.rotate_full();
            self.syncer.wrote_unsynced();
        }
        Ok(())
    }

    fn make_hole(&self, file: &File, location: &ChunkLocation) -> io::Result<()> {
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        let length = location.end() - location.offset;
        let Err(error) = rustix::fs::fallocate(file, flags, location.offset, length) else {
            return Ok(());
        };
        if !self.files.being_removed.warned.swap(true, Ordering::Relaxed) {
            warn!(
                %error,
                "this file system does not support holes, so deleted objects do not free their space: use ext4, XFS or btrfs"
            );
        }
        file.write_all_at(&[0; ALIGNMENT as usize], location.offset)
    }

    fn end_removal(&self, chunks: &[(Partition, ChunkId)]) {
        let mut dying = self.files.being_removed.chunks.lock();
        for chunk in chunks {
            dying.remove(chunk);
        }
    }
}

/// Only headers are read. The kernel's read-ahead would also fetch the bodies that are about to be removed.
fn open_for_holes(path: &Path) -> io::Result<File> {
    let file = OpenOptions::new().read(true).write(true).open(path)?;
    let _ = rustix::fs::fadvise(&file, 0, None, Advice::Random);
    Ok(file)
}

/// Whether the record at this location still is the chunk's.
fn is_record_of(file: &File, location: &ChunkLocation) -> io::Result<bool> {
    let Some(identity) = segment_identity(file)?.filter(|identity| identity.number == location.segment) else {
        return Ok(false);
    };
    let record = read_record(file, location.offset, identity)?;
    Ok(record.is_some_and(|record| {
        record.header.id == location.header.id && record.header.partition == location.header.partition
    }))
}
