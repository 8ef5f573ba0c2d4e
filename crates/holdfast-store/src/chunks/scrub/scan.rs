//! Reads one segment from front to back, past the page cache, and checks each record by its own checksums.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;

use bytes::{Buf, Bytes};
use holdfast_core::types::erasure::BLOCK_BYTES;
use holdfast_core::types::storage::ScrubFindings;
use rustix::fs::{Mode, OFlags, SeekFrom, seek};
use rustix::io::Errno;

use crate::buffers::BodyBuffer;
use crate::chunks::record::{SEGMENT_HEADER_BYTES, claimed_header_bytes, decode_unsalted};
use crate::chunks::segment_sums::SegmentSum;
use crate::chunks::{ALIGNMENT, ChunkLocation, SegmentFiles, SegmentNumber, read};
use crate::piece::block_checksums;
use crate::rows::RowStore;

/// Bytes that the scrub reads at once. A hard disk needs the time of about five seeks for them, and a client may have
/// to wait that long.
const READ_BYTES: u64 = 8 << 20;

pub(super) struct SegmentScan {
    pub(super) number: SegmentNumber,
    /// The sum of the hashes of the segment's index entries, and its end, when the scrub began to read the segment.
    expected: SegmentSum,
    /// The sum of the hashes of the segment's records before `offset`, to compare with that of its index entries.
    sum: u64,
    offset: u64,
    /// Bytes from `offset` on that are read but not verified: whole pages of a record that the next read completes.
    unchecked: Bytes,
}

impl SegmentScan {
    pub(super) const fn new(number: SegmentNumber, expected: SegmentSum) -> Self {
        Self {
            number,
            expected,
            sum: 0,
            offset: SEGMENT_HEADER_BYTES,
            unchecked: Bytes::new(),
        }
    }

    /// Whether the scrub found a record for every index entry of the segment, judged by sums of hashes. Accepts the
    /// index's old or current sum, because a concurrent removal may have come before or after the reads.
    pub(super) fn matches_index(&self, files: &SegmentFiles) -> bool {
        self.sum == self.expected.sum || self.sum == files.sums.of(self.number).sum
    }

    /// Reads the next part of the segment, and verifies the records that are complete. Returns whether the scan is
    /// over.
    pub(super) fn read_next(
        &mut self,
        files: &SegmentFiles,
        rows: &RowStore,
        found: &mut ScrubFindings,
    ) -> io::Result<bool> {
        let is_over = files.watchdog.watch("reading a segment", || self.read(files, found))?;
        while !self.unchecked.is_empty()
            && let Some(next) = self.check_record(files, rows, found)
        {
            self.unchecked
                .advance(self.unchecked.len().min((next - self.offset) as usize));
            self.offset = next;
        }
        Ok(is_over)
    }

    fn read(&mut self, files: &SegmentFiles, found: &mut ScrubFindings) -> io::Result<bool> {
        // Opens the segment separately, so that the scrub does not evict the open segments that clients read.
        let path = files.path(self.number);
        let file = File::open(&path)?;
        let (kept, end) = (self.unchecked.len(), self.expected.end);
        // Skips holes only between records. A hole within a record is a run of zeros in its body, and must be read.
        if kept == 0 {
            self.offset = next_data(&file, self.offset..end).start;
        }
        let from = self.offset + kept as u64;
        let window = from..end.min(from + READ_BYTES);
        let mut data_end = from;
        while let Some(data) = Some(next_data(&file, data_end..window.end)).filter(|data| !data.is_empty()) {
            found.read_bytes += data.end - data.start;
            data_end = data.end;
        }
        let to = if kept == 0 { data_end } else { window.end };
        let wanted = (to - from) as usize;
        let mut buffer = BodyBuffer::page_aligned(kept + wanted);
        buffer.extend_from_slice(&self.unchecked);
        let direct = rustix::fs::open(&path, OFlags::RDONLY | OFlags::DIRECT | OFlags::CLOEXEC, Mode::empty());
        let count = match direct.and_then(|direct| rustix::io::pread(direct, buffer.spare(wanted), from)) {
            // Falls back to the page cache if the file system does not support direct reads.
            Err(Errno::INVAL) => file.read_at(buffer.spare(wanted), from)?,
            read => read?,
        };
        buffer.advance(count);
        self.unchecked = buffer.into_bytes();
        Ok(count < wanted || to == end)
    }

    /// Verifies the record at `offset`, if any, and returns where the next record may begin. Returns `None` if more
    /// bytes must be read first.
    fn check_record(&mut self, files: &SegmentFiles, rows: &RowStore, found: &mut ScrubFindings) -> Option<u64> {
        let header = self
            .unchecked
            .get(..claimed_header_bytes(&self.unchecked).unwrap_or(0))?;
        let record = decode_unsalted(self.number, self.offset, header).map(|(record, _)| record);
        let Some(record) = record.filter(|record| record.end() <= self.expected.end) else {
            return Some(self.offset + ALIGNMENT);
        };
        let body = self.unchecked[header.len()..].get(..record.body_bytes() as usize)?;
        let (is_intact, next) = (block_checksums(body, BLOCK_BYTES) == record.blocks, record.end());
        // Ignores a damaged record without an index entry, because such a record stays in its segment after its piece
        // was repaired.
        if is_intact || is_indexed(rows, &record) {
            self.sum = self.sum.wrapping_add(files.sums.hash(&record));
            found.pieces += 1;
            found.piece_bytes += body.len() as u64;
            found
                .suspects
                .extend((!is_intact).then_some((record.header, record.piece)));
        }
        Some(next)
    }
}

fn is_indexed(rows: &RowStore, record: &ChunkLocation) -> bool {
    read::locate(rows, record.id()).is_ok_and(|entry| entry.as_ref() == Some(record))
}

/// The first run of pages in a range of a file that is not a hole (lseek(2)). If there is none, the empty range at the
/// end of `within`.
fn next_data(file: &File, within: Range<u64>) -> Range<u64> {
    let start = match seek(file, SeekFrom::Data(within.start)) {
        Ok(start) if start < within.end => start,
        Ok(_) | Err(Errno::NXIO) => return within.end..within.end,
        Err(_) => return within,
    };
    let end = seek(file, SeekFrom::Hole(start)).unwrap_or(within.end);
    start - start % ALIGNMENT..end.max(start + 1).next_multiple_of(ALIGNMENT).min(within.end)
}
