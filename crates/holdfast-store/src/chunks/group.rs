//! Appends records to the open segment, and commits them as a group with one sync. It runs on the appender's thread.

use std::collections::HashSet;
use std::io;

use bytes::Bytes;
use holdfast_core::types::erasure::Piece;
use holdfast_core::types::storage::{ChunkToken, ChunkWriteError};
use tracing::{debug, warn};

use super::append::ChunkAppender;
use super::open_segment::Tail;
use super::order::ChunkPlace;
use super::record::{SEGMENT_HEADER_BYTES, piece_body_offset};
use super::{ChunkLocation, SegmentNumber, index};
use crate::completions::StoreFailure;
use crate::data_dir::StoreFormat;
use crate::disk::WhichSync;
use crate::disk_queue::DiskTurn;
use crate::piece::VerifiedPiece;
use crate::rows::{Change, KeyspaceId};

/// Chunks that are written and not synced yet.
#[derive(Default)]
pub(super) struct Group {
    written: Vec<ChunkLocation>,
    /// The token of each written chunk. A group of moved pieces has none, because nobody waits for them.
    tokens: Vec<ChunkToken>,
    /// The chunks of this unsynced group. The index lacks them yet, so another job for one of them syncs the group
    /// first.
    pub places: HashSet<ChunkPlace>,
    /// The turn at the disk that each `DiskClass` holds until the group's sync has ended.
    pub turns: [Option<DiskTurn>; 2],
    pub bytes: usize,
}

impl ChunkAppender {
    /// Appends a piece's record to the open segment, without a sync. On failure, reports the error and leaves no
    /// record.
    pub(super) fn append(
        &self,
        tail: &mut Tail,
        group: &mut Group,
        token: ChunkToken,
        piece: VerifiedPiece,
    ) -> Result<(), StoreFailure> {
        self.release(token, piece.body.bytes.len());
        if self.space.is_full() {
            self.completions.chunk_written(token, Err(ChunkWriteError::DiskFull));
            return Ok(());
        }
        match self.write_record(tail, group, piece) {
            Ok(location) => {
                self.space.wrote(location.body_bytes().into());
                group.bytes += location.body_bytes() as usize;
                group.places.insert((location.header.partition, location.header.id));
                group.tokens.push(token);
                group.written.push(location);
                Ok(())
            }
            Err(AppendError::Refused(error)) => {
                self.completions.chunk_written(token, Err(error));
                Ok(())
            }
            Err(AppendError::Failed(failure)) => Err(failure),
        }
    }

    /// Appends and indexes pieces that the compactor moves, even if only the reserve is free. Returns whether all of
    /// them were written.
    pub(super) fn append_moved(
        &self,
        tail: &mut Tail,
        pieces: Vec<VerifiedPiece>,
        turn: DiskTurn,
    ) -> Result<bool, StoreFailure> {
        let (mut group, mut is_complete) = (Group::default(), true);
        for piece in pieces {
            match self.write_record(tail, &mut group, piece) {
                Ok(location) => {
                    self.space.wrote(location.body_bytes().into());
                    group.written.push(location);
                }
                Err(AppendError::Refused(_)) => is_complete = false,
                Err(AppendError::Failed(failure)) => return Err(failure),
            }
        }
        group.turns = [None, Some(turn)];
        self.finish(tail, &mut group).map(|()| is_complete)
    }

    fn write_record(
        &self,
        tail: &mut Tail,
        group: &mut Group,
        piece: VerifiedPiece,
    ) -> Result<ChunkLocation, AppendError> {
        let VerifiedPiece {
            header, body, blocks, ..
        } = piece;
        if body.piece != Piece::Copy {
            // Raises the store's format before the first fragment is written, so that an earlier release refuses the
            // store instead of cutting the record off (rule E10).
            self.syncer
                .raise_format(StoreFormat::Fragments)
                .map_err(AppendError::Failed)?;
        }
        let header_bytes = piece_body_offset(&header.owner, body.piece, header.length);
        let record_bytes = (header_bytes + body.bytes.len()) as u64;
        if let Some(open) = &tail.open
            && open.end + record_bytes > self.segment_bytes_max
            && open.end > SEGMENT_HEADER_BYTES
        {
            self.finish(tail, group).map_err(AppendError::Failed)?;
            self.seal(tail).map_err(AppendError::Failed)?;
        }
        let _call = self.disk.watchdog.begin("writing a chunk");
        if tail.open.is_none() {
            tail.create(&self.disk, &self.files)
                .map_err(|error| self.refused(&error))?;
        }
        let Some(open) = &mut tail.open else {
            return Err(AppendError::Refused(ChunkWriteError::Io));
        };
        if group.written.is_empty() {
            let failed = |error| AppendError::Failed(StoreFailure::of_io("appending to a segment", &error));
            open.check_intact(&self.files).map_err(failed)?;
        }
        let location = ChunkLocation {
            segment: open.identity.number,
            offset: open.end,
            // The conversion cannot fail: a header has at most `HEADER_BYTES_MAX` bytes.
            header_bytes: u32::try_from(header_bytes).unwrap_or(u32::MAX),
            header,
            piece: body.piece,
            digest: body.checksums.of_chunk.digest(),
            blocks,
        };
        match open.write(&mut tail.buffer, &location, &body) {
            Ok(()) => {
                open.end = location.end();
                Ok(location)
            }
            Err(error) => {
                // A failed truncation is harmless, because the next record overwrites the incomplete one. Truncating
                // only frees the space earlier.
                if let Err(error) = open.file.set_len(open.end) {
                    debug!(%error, "an incomplete record keeps its space until it is overwritten");
                }
                Err(self.refused(&error))
            }
        }
    }

    /// Syncs a group of written chunks, adds them to the index, and reports them as durable.
    pub(super) fn finish(&self, tail: &mut Tail, group: &mut Group) -> Result<(), StoreFailure> {
        let group = std::mem::take(group);
        let Some(last) = group.written.last() else {
            return Ok(());
        };
        if let Some(open) = &tail.open {
            let path = self.files.path(open.identity.number);
            let synced = self.disk.sync_data(WhichSync::SegmentData, &path, &open.file);
            synced.map_err(|error| StoreFailure::of_io("syncing a segment", &error))?;
        }
        drop(group.turns);
        self.rows.wait_for_merge()?;
        let extent = index::extent(last.segment, last.body_end());
        self.rows.commit(group.written.iter().map(entry).chain([extent]))?;
        self.rows.rotate_full();
        self.syncer.wrote_unsynced();
        for (token, location) in group.tokens.into_iter().zip(group.written) {
            self.changes.record(token, &[location]);
            // Once any part of the store has failed, no chunk may be reported as durable.
            if self.syncer.has_failed() {
                return Ok(());
            }
            self.completions.chunk_written(token, Ok(()));
        }
        Ok(())
    }

    /// Seals the open segment: marks it as full and completely indexed. The row store already has all its entries.
    pub(super) fn seal(&self, tail: &mut Tail) -> Result<(), StoreFailure> {
        if let Some(open) = tail.open.take() {
            self.rows.commit([seal(open.identity.number)])?;
        }
        Ok(())
    }

    fn refused(&self, error: &io::Error) -> AppendError {
        warn!(%error, "a chunk could not be written");
        self.space.note_failed_write(error);
        AppendError::Refused(match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => ChunkWriteError::DiskFull,
            _ => ChunkWriteError::Io,
        })
    }
}

enum AppendError {
    /// This chunk was not written. The next one may succeed.
    Refused(ChunkWriteError),
    /// The disk has failed, and the store must stop.
    Failed(StoreFailure),
}

pub(super) fn entry(location: &ChunkLocation) -> Change {
    let key = index::entry_key(location.id());
    (
        KeyspaceId::Chunks,
        key,
        Some(Bytes::from(index::encode_entry(location))),
    )
}

pub(super) fn seal(number: SegmentNumber) -> Change {
    (KeyspaceId::Chunks, index::seal_key(number), Some(Bytes::new()))
}
