//! The callbacks through which the engine's threads report finished syncs, chunk operations and failures.

use std::{fmt, io};

use bytes::Bytes;
use holdfast_core::types::erasure::{Piece, PieceRange};
use holdfast_core::types::ids::{ChunkId, Partition};
use holdfast_core::types::storage::{ChunkToken, ChunkWriteError, PieceSlice, ReadError, ScrubFindings, WriteSeq};

use crate::piece::piece_id;

/// A range of a copy of a chunk. What lies beyond the end of the chunk is cut off.
#[derive(Clone, Copy, Debug)]
pub struct ChunkSlice {
    pub partition: Partition,
    pub id: ChunkId,
    pub from: u32,
    pub length: u32,
}

impl From<ChunkSlice> for PieceRange {
    fn from(range: ChunkSlice) -> Self {
        Self {
            id: piece_id(range.partition, range.id, Piece::Copy),
            from: range.from,
            length: range.length,
            with_checksums: false,
        }
    }
}

/// Receives the results of the engine's own threads.
///
/// The engine calls these methods from its threads, never from within a `Storage` method, and holds
/// none of its locks meanwhile. So an implementation may lock the node and call any `Storage`
/// method. Syncs are reported in order, and so are the writes and removals of one chunk. A thread does nothing else during a call, so long
/// work belongs on another thread.
pub trait Completions: Send + Sync {
    /// Reports that every batch up to `seq` is durable. The numbers rise, and most are skipped, because one sync covers
    /// many batches.
    fn synced(&self, seq: WriteSeq);

    /// A chunk write ended. `Ok`: the chunk is durable. `Err`: no read can find anything of it.
    fn chunk_written(&self, token: ChunkToken, result: Result<(), ChunkWriteError>);

    /// Reports the result of a chunk read. `None` means that this disk has no such chunk, and empty bytes that the
    /// range is beyond the chunk's end.
    fn chunk_read(&self, token: ChunkToken, result: Result<Option<Bytes>, ReadError>);

    /// Offers a client's chunk read to the receiver before the engine queues it. By returning `true` the receiver takes
    /// the read over, so that it can serve a cached range without waiting for a thread of the engine.
    ///
    /// Unlike the completion callbacks, this method is called from within `Storage::read_chunk`, so it must neither
    /// lock the node nor wait.
    fn take_chunk_read(&self, _token: ChunkToken, _range: ChunkSlice) -> bool {
        false
    }

    /// A read of a piece ended. `None`: there is no such piece on this disk.
    fn piece_read(&self, token: ChunkToken, result: Result<Option<Box<PieceSlice>>, ReadError>);

    /// Offers a client's read of a piece to the receiver, from within `Storage::read_piece`. See
    /// [`Self::take_chunk_read`].
    fn take_piece_read(&self, _token: ChunkToken, _range: PieceRange) -> bool {
        false
    }

    /// A removal of chunks or pieces ended. `Ok`: none of them can be read, and none returns after a crash
    /// once a later batch is durable. `Err`: some may be left.
    fn chunks_removed(&self, token: ChunkToken, result: Result<(), ChunkWriteError>);

    /// Reports the findings of one step of a scrub. Only a receiver that requests scrubs needs to implement it.
    fn chunks_scrubbed(&self, _token: ChunkToken, _found: ScrubFindings) {}

    /// A sync or a journal write failed, or the watchdog has given up on the disk, which can happen during
    /// `Engine::open`. The node must stop. Called once, and nothing is
    /// reported as durable afterwards: after a failed sync the kernel may have dropped the pages,
    /// so that the next sync would succeed without them (Rebello et al., "Can Applications Recover
    /// from fsync Failures?", ATC 2020).
    fn failed(&self, failure: StoreFailure);
}

/// Why the store stopped.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the disk failed while {doing}: {cause}")]
pub struct StoreFailure {
    pub doing: &'static str,
    /// The error of the operating system or of the storage engine.
    pub cause: String,
    /// Whether the next start would fail in the same way until somebody has repaired the cause.
    pub comes_again: bool,
    /// Whether the disk is full, or was full earlier in this run. A start may succeed once there is room.
    pub is_disk_full: bool,
    /// Whether the failed operation itself ran out of space. Unlike `is_disk_full`, this also holds for a lack of
    /// inodes, and does not hold for an I/O error on a disk that was full earlier.
    pub found_no_room: bool,
    /// Whether a disk operation hangs (rule K3). Whatever touches the disk may then block for ever, and so may dropping
    /// the engine.
    pub is_hung: bool,
}

impl StoreFailure {
    /// A failure that need not repeat after a restart. For an `io::Error` use [`Self::of_io`], which recognises a full
    /// disk.
    pub(crate) fn once(doing: &'static str, cause: &dyn fmt::Display) -> Self {
        Self {
            doing,
            cause: cause.to_string(),
            comes_again: false,
            is_disk_full: false,
            found_no_room: false,
            is_hung: false,
        }
    }

    /// A failure from an error of the operating system. Like [`Self::once`], but records whether the disk had no room.
    pub(crate) fn of_io(doing: &'static str, error: &io::Error) -> Self {
        Self {
            found_no_room: matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded),
            ..Self::once(doing, error)
        }
    }

    /// Converts the failure into an `io::Error`. A full disk keeps its error kind, so that `OpenError` can distinguish
    /// it from a dead one.
    pub(crate) fn into_io(self) -> io::Error {
        if self.found_no_room {
            io::Error::new(io::ErrorKind::StorageFull, self)
        } else {
            io::Error::other(self)
        }
    }
}

/// Ignores all completions. It serves an engine of which only the rows are used.
pub(crate) struct NoCompletions;

impl Completions for NoCompletions {
    fn synced(&self, _: WriteSeq) {}
    fn chunk_written(&self, _: ChunkToken, _: Result<(), ChunkWriteError>) {}
    fn chunks_removed(&self, _: ChunkToken, _: Result<(), ChunkWriteError>) {}
    fn chunk_read(&self, _: ChunkToken, _: Result<Option<Bytes>, ReadError>) {}
    fn piece_read(&self, _: ChunkToken, _: Result<Option<Box<PieceSlice>>, ReadError>) {}
    fn failed(&self, _: StoreFailure) {}
}

#[cfg(test)]
mod tests {
    use rustix::io::Errno;

    use super::*;
    use crate::OpenError;

    /// The launcher retires a disk that fails, but waits for room on one that is full.
    #[test]
    fn only_the_error_of_the_operation_says_that_it_found_no_room() {
        let failure = |errno: Errno, is_disk_full| StoreFailure {
            is_disk_full,
            ..StoreFailure::of_io("syncing the journal", &io::Error::from(errno))
        };
        assert!(failure(Errno::NOSPC, false).found_no_room);
        assert!(!failure(Errno::IO, true).found_no_room);
        assert!(failure(Errno::DQUOT, false).found_no_room);
    }

    /// A write of the recovery that found no room once became a plain I/O error, as of a dead disk.
    #[test]
    fn a_write_that_finds_no_room_while_the_store_opens_is_a_full_disk() {
        let open_error = |errno: Errno| {
            let failure = StoreFailure::of_io("writing the journal", &io::Error::from(errno));
            OpenError::from_io("rows".as_ref(), failure.into_io())
        };
        assert!(matches!(open_error(Errno::NOSPC), OpenError::DiskFull { .. }));
        assert!(matches!(open_error(Errno::IO), OpenError::Io { .. }));
    }
}
