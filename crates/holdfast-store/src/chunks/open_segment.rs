//! The segment to which records are appended: how it is created, reopened and written.

use std::fs::{File, OpenOptions};
use std::hash::{BuildHasher, Hasher, RandomState};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::sync::Arc;

use holdfast_core::types::erasure::PieceBody;

use super::direct::{AlignedBuffer, DIRECT_BYTES_MIN, DirectFile};
use super::record::{SEGMENT_HEADER_BYTES, SegmentIdentity, encode_header, encode_segment_header};
use super::{ALIGNMENT, ChunkLocation, SegmentFiles, SegmentNumber};
use crate::disk::{Disk, WhichSync};

/// The segment to which new records are appended.
#[derive(Debug)]
pub(super) struct OpenSegment {
    pub identity: SegmentIdentity,
    pub file: Arc<File>,
    /// The segment opened again for direct writes of large records, if the file system supports them.
    pub direct: Option<DirectFile>,
    /// The offset in the segment at which the next record will be written.
    pub end: u64,
}

impl OpenSegment {
    /// Fails if the segment's file was deleted, moved or truncated. New records would vanish with this process, or hide
    /// the loss from the next start, which detects it by the file's length (rule R2).
    pub(super) fn check_intact(&self, files: &SegmentFiles) -> io::Result<()> {
        let found = self.file.metadata()?;
        let is_nameless = found.nlink() == 0 || files.has_lost_name(self.identity.number, &found);
        // Rounds the file's length up, because the last record may lack its padding.
        if is_nameless || found.len().next_multiple_of(ALIGNMENT) < self.end {
            return Err(io::Error::other("its file was removed, replaced or shortened"));
        }
        Ok(())
    }

    pub(super) fn write(
        &mut self,
        buffer: &mut AlignedBuffer,
        location: &ChunkLocation,
        body: &PieceBody,
    ) -> io::Result<()> {
        let header = encode_header(self.identity.salt, location, &body.checksums);
        let body: &[u8] = &body.bytes;
        if location.end() - location.offset >= DIRECT_BYTES_MIN
            && let Some(direct) = &self.direct
        {
            match buffer.write_all_at(direct, [&header, body], location.offset) {
                // Falls back to the page cache, because the file system opened the file for direct writes but rejects
                // them.
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => self.direct = None,
                written => return written,
            }
        }
        self.file.write_all_at(&header, location.offset)?;
        self.file.write_all_at(body, location.body_offset())
    }
}

/// The position at which appending continues: the open segment, and the number of the next one.
#[derive(Debug)]
pub(crate) struct Tail {
    pub(super) open: Option<OpenSegment>,
    next: SegmentNumber,
    pub(super) buffer: AlignedBuffer,
}

impl Tail {
    pub(super) fn new(open: Option<OpenSegment>, next: SegmentNumber) -> Self {
        Self {
            open,
            next,
            buffer: AlignedBuffer::new(),
        }
    }

    pub(super) fn create(&mut self, disk: &Disk, files: &SegmentFiles) -> io::Result<()> {
        let identity = SegmentIdentity {
            number: self.next,
            salt: random_salt(),
        };
        let path = files.path(identity.number);
        let file = disk.create_new(&path)?;
        // The file exists now, so its number is used up even if an error follows. The next start removes a segment
        // without records.
        self.next = SegmentNumber(identity.number.0 + 1);
        file.write_all_at(&encode_segment_header(identity), 0)?;
        disk.sync_dir(WhichSync::SegmentDirectory, files.directory())?;
        let file = Arc::new(file);
        files.keep(identity.number, &file);
        self.open = Some(OpenSegment {
            identity,
            file,
            direct: DirectFile::open(&path),
            end: SEGMENT_HEADER_BYTES,
        });
        Ok(())
    }
}

/// Opens a segment for writing, and removes everything after `end`.
pub(super) fn open_truncated(files: &SegmentFiles, number: SegmentNumber, end: u64) -> io::Result<File> {
    let file = OpenOptions::new().read(true).write(true).open(files.path(number))?;
    // Truncates only a file that is longer than `end`. It may be shorter, because `end` is aligned and the last record
    // may lack its padding.
    if file.metadata()?.len() > end {
        file.set_len(end)?;
    }
    Ok(file)
}

/// Opens an unsealed segment after recovery.
pub(super) fn reopen(files: &SegmentFiles, identity: SegmentIdentity, end: u64) -> io::Result<OpenSegment> {
    let path = files.path(identity.number);
    let file = Arc::new(open_truncated(files, identity.number, end)?);
    files.keep(identity.number, &file);
    debug_assert!(end.is_multiple_of(ALIGNMENT), "records begin aligned");
    Ok(OpenSegment {
        identity,
        file,
        direct: DirectFile::open(&path),
        end,
    })
}

/// A salt for a new segment, which uploaders cannot guess. The standard library seeds its hash maps from the operating
/// system, which is random enough.
fn random_salt() -> u64 {
    RandomState::new().build_hasher().finish()
}
