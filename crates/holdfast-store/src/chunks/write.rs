//! Decides what a write of a piece has to do: checks its bytes, and whether the disk holds the piece already.
//!
//! A wrong parity fragment is removed before its replacement is appended. Its record passes all its own checksums, so a
//! start would restore it from an unsealed segment once the replacement has been removed. A damaged record cannot come
//! back, and stays until its replacement is durable.

use holdfast_core::types::erasure::BLOCK_BYTES;
use holdfast_core::types::storage::{ChunkHeader, ChunkToken, ChunkWriteError};
use tracing::warn;

use super::append::ChunkAppender;
use super::remove::{Removal, RemovalTarget};
use super::{BODY_BYTES_MAX, OWNER_KEY_BYTES_MAX, read};
use crate::disk_queue::Lane;
use crate::piece::{Comparison, NewBody, VerifiedPiece};

#[derive(Debug)]
pub(crate) struct WriteJob {
    pub token: ChunkToken,
    pub header: ChunkHeader,
    pub body: NewBody,
}

impl WriteJob {
    pub(super) fn verify(self) -> Result<VerifiedPiece, ChunkWriteError> {
        let id = self.header.id;
        if self.header.length as usize > BODY_BYTES_MAX || self.header.owner.key.len() > OWNER_KEY_BYTES_MAX {
            warn!(
                ?id,
                "a chunk is refused, because it or the key of its object is too long"
            );
            return Err(ChunkWriteError::Io);
        }
        self.body.verify(self.header, BLOCK_BYTES).inspect_err(|_| {
            warn!(
                ?id,
                "a chunk is refused, because its bytes do not match its header or its checksums"
            );
        })
    }
}

/// What is left to do for the write of a piece, once the disk was checked for an existing copy of it.
#[derive(Debug)]
pub(super) enum WriteStep {
    /// Append the piece, because it is absent from the disk or damaged.
    Append,
    /// The stored parity fragment was wrong, and its record was erased. Finish that removal, and then append the new
    /// piece.
    Replace(Removal),
    /// Append nothing, and complete the write with this result.
    Report(Result<(), ChunkWriteError>),
}

impl ChunkAppender {
    /// Reads the stored piece, if any, and compares it with the new one, on a thread that may wait for the disk. A
    /// piece is rarely written twice, but that is how a damaged one is repaired.
    pub(super) fn check_stored(&self, token: ChunkToken, new: &VerifiedPiece) -> WriteStep {
        let id = new.id();
        let (disk, class) = (&self.disk, token.class());
        let stored = disk.row_queue.run(class, Lane::Load, || read::locate(&self.rows, id));
        if stored == Ok(None) {
            return WriteStep::Append;
        }
        let Some(stored) = stored.ok().flatten().filter(|stored| {
            disk.queue
                .run(class, Lane::Read, || read::is_intact(&self.files, stored))
        }) else {
            self.changes.mark_unknown(token);
            return WriteStep::Append;
        };
        match new.compare(stored.digest, &stored.blocks) {
            Comparison::Same => {
                self.changes.record(token, &[]);
                WriteStep::Report(Ok(()))
            }
            Comparison::OtherList => {
                warn!(?id, "a piece is refused, because the stored one has other checksums");
                WriteStep::Report(Err(ChunkWriteError::Mismatch))
            }
            Comparison::OtherParity if self.space.is_full() => WriteStep::Report(Err(ChunkWriteError::DiskFull)),
            Comparison::OtherParity => {
                self.changes.mark_unknown(token);
                WriteStep::Replace(self.remove_records(token, &[RemovalTarget::Piece(id)]))
            }
        }
    }
}
