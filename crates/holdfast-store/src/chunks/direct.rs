//! Writes and reads large records past the page cache. [`admission`](super::admission) says when to read so.
//!
//! Writing a chunk through the page cache takes five times the CPU time of a direct write (0.5 and
//! 0.1 s/GiB, three times per object), and evicts what others read. So large records go directly to
//! the disk, from a buffer with the alignment that the kernel needs. Small ones go through the page
//! cache, because a direct write waits for the disk each time, while one sync waits for a whole
//! group.
//!
//! The kernel takes whole pages. If the pages of a body in memory line up with those of its record,
//! only the two ends of the body are copied. Any other body is copied piece by piece.
//!
//! A direct write alone is not durable: the disk may have it in its cache, and the file's new
//! length may be lost. The group's fdatasync makes it durable, like any other record.
//!
//! If the file system does not support direct writes (some network and memory ones do not), every
//! record goes through the page cache. The same holds for a btrfs that compresses, because it would store direct writes
//! uncompressed.

use std::fs::{File, OpenOptions};
use std::io::{self, IoSlice, IoSliceMut};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use rustix::fs::{Mode, OFlags};
use rustix::io::{ReadWriteFlags, preadv2};
use tracing::debug;

use super::{ALIGNMENT, SegmentFiles, SegmentNumber};
use crate::buffers::{ALIGNMENT_BYTES, BodyBuffer};

/// Smallest record that uses direct I/O. Shorter records are cheaper through the page cache.
pub(super) const DIRECT_BYTES_MIN: u64 = 256 << 10;
/// Most bytes in one direct write: a body of 1 MiB with its header. Each write is a request to the disk, which is
/// expensive in a virtual machine: a separate write for the header cost 2 % of a put of 1 MiB.
const PIECE_BYTES: usize = (1 << 20) + (64 << 10);

/// A segment opened for direct writes.
#[derive(Debug)]
pub(super) struct DirectFile(File);

impl DirectFile {
    /// Opens a segment a second time, with `O_DIRECT`. Returns `None` if the file system does not support direct
    /// writes, or would not compress them.
    pub(super) fn open(path: &Path) -> Option<Self> {
        if may_compress(path) {
            return None;
        }
        // `O_DIRECT` fits into an `i32` on every platform that has it.
        let flags = i32::try_from(OFlags::DIRECT.bits()).ok()?;
        let opened = OpenOptions::new().write(true).custom_flags(flags).open(path);
        opened
            .inspect_err(|error| debug!(%error, "the file system does not support direct writes, so segments are written through the page cache"))
            .ok()
            .map(Self)
    }
}

/// Whether this file lies on a btrfs, and some btrfs is mounted with `compress` or `compress-force`. Taking another
/// mount for the file's own only costs CPU time.
fn may_compress(path: &Path) -> bool {
    const BTRFS_MAGIC: u32 = 0x9123_683e;
    let compresses = |mount: &str| mount.contains(" btrfs ") && mount.contains(",compress");
    rustix::fs::statfs(path).is_ok_and(|disk| i128::from(disk.f_type) & 0xffff_ffff == i128::from(BTRFS_MAGIC))
        && std::fs::read_to_string("/proc/self/mounts").is_ok_and(|mounts| mounts.lines().any(compresses))
}

/// Reads, past the page cache, the pages that cover `bytes` at `offset` of a segment, which is also open as `cached`.
/// The buffer begins with the first page. On `None` the caller must read through the page cache, which also reports the
/// error of a broken disk.
pub(super) fn read_pages(
    files: &SegmentFiles,
    number: SegmentNumber,
    cached: &File,
    offset: u64,
    bytes: usize,
) -> Option<BodyBuffer> {
    // Detects file systems in memory or in user space, where direct reads save nothing: they refuse `RWF_NOWAIT`. The
    // offset is beyond every segment, so nothing is read.
    preadv2(
        cached,
        &mut [IoSliceMut::new(&mut [0])],
        1 << 60,
        ReadWriteFlags::NOWAIT,
    )
    .ok()?;
    // Opens the file anew for each direct read. That costs a hundredth of the read, while keeping two descriptors for
    // each segment would make them scarce.
    let flags = OFlags::RDONLY | OFlags::DIRECT | OFlags::CLOEXEC;
    let Ok(file) = rustix::fs::open(files.path(number), flags, Mode::empty()) else {
        files.close_if_nameless(number);
        return None;
    };
    let skipped = offset % ALIGNMENT;
    let needed = skipped as usize + bytes;
    let page_bytes = needed.next_multiple_of(ALIGNMENT_BYTES);
    let mut buffer = BodyBuffer::page_aligned(page_bytes);
    let read = rustix::io::pread(&file, buffer.spare(page_bytes), offset - skipped).ok()?;
    (read >= needed).then(|| {
        buffer.advance(needed);
        buffer
    })
}

/// Aligned memory for direct writes. It is reused, because allocating it each time would cost what
/// direct writes save.
#[derive(Debug)]
pub(super) struct AlignedBuffer {
    memory: Vec<u8>,
    /// Offset in `memory` of the first aligned byte.
    start: usize,
    /// Bytes in use in the aligned part of `memory`.
    used: usize,
}

impl AlignedBuffer {
    pub(super) fn new() -> Self {
        let memory = vec![0; PIECE_BYTES + ALIGNMENT_BYTES];
        let start = memory.as_ptr().align_offset(ALIGNMENT_BYTES).min(ALIGNMENT_BYTES);
        Self { memory, start, used: 0 }
    }

    /// Frees the aligned buffer. The next write allocates it again.
    pub(super) fn give_back(&mut self) {
        (self.memory, self.start, self.used) = (Vec::new(), 0, 0);
    }

    /// Writes the parts one after another, then zeros up to the next aligned offset. `offset` must
    /// be aligned. Returns an `InvalidInput` error if the file system does not support direct
    /// writes after all.
    pub(super) fn write_all_at(&mut self, file: &DirectFile, parts: [&[u8]; 2], mut offset: u64) -> io::Result<()> {
        debug_assert!(offset.is_multiple_of(ALIGNMENT), "records begin aligned");
        if self.memory.is_empty() {
            *self = Self::new();
        }
        if self.write_in_place(file, parts, offset) {
            return Ok(());
        }
        self.used = 0;
        for mut part in parts {
            while !part.is_empty() {
                let (now, later) = part.split_at(part.len().min(PIECE_BYTES - self.used));
                let from = self.start + self.used;
                self.memory[from..from + now.len()].copy_from_slice(now);
                self.used += now.len();
                part = later;
                if self.used == PIECE_BYTES {
                    offset = self.flush(file, offset)?;
                }
            }
        }
        let padded = self.used.next_multiple_of(ALIGNMENT_BYTES);
        self.memory[self.start + self.used..self.start + padded].fill(0);
        self.used = padded;
        self.flush(file, offset).map(|_| ())
    }

    /// Writes a record directly, without copying the whole pages of its body. Returns `false` if the body's pages do
    /// not line up with the file's, or if not everything was written. The caller then writes the record again from
    /// copies, which also reports the error of a disk that is full or broken.
    fn write_in_place(&mut self, file: &DirectFile, [header, body]: [&[u8]; 2], offset: u64) -> bool {
        let first_bytes = header.len().next_multiple_of(ALIGNMENT_BYTES);
        let Some((front, rest)) = body.split_at_checked(first_bytes - header.len()) else {
            return false;
        };
        if !rest.as_ptr().addr().is_multiple_of(ALIGNMENT_BYTES) {
            return false;
        }
        let (pages, back) = rest.split_at(rest.len() - rest.len() % ALIGNMENT_BYTES);
        let (first, last) = self.memory[self.start..].split_at_mut(first_bytes);
        first[..header.len()].copy_from_slice(header);
        first[header.len()..].copy_from_slice(front);
        let last = &mut last[..back.len().next_multiple_of(ALIGNMENT_BYTES)];
        last.fill(0);
        last[..back.len()].copy_from_slice(back);
        let written = rustix::io::pwritev(&file.0, &[&*first, pages, &*last].map(IoSlice::new), offset);
        written == Ok(first.len() + pages.len() + last.len())
    }

    fn flush(&mut self, file: &DirectFile, offset: u64) -> io::Result<u64> {
        file.0
            .write_all_at(&self.memory[self.start..self.start + self.used], offset)?;
        let next = offset + self.used as u64;
        self.used = 0;
        Ok(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::watchdog::Watchdog;

    /// A direct read found its segment removed, and fell back to the open descriptor, which hid the loss.
    #[test]
    fn a_direct_read_closes_a_removed_segment() {
        let directory = std::env::temp_dir().join(format!("holdfast-direct-removed-{}", std::process::id()));
        std::fs::create_dir_all(&directory).expect("a directory");
        let files = SegmentFiles::new(directory.clone(), Watchdog::default());
        let number = SegmentNumber(1);
        std::fs::write(files.path(number), [7; 4096]).expect("written");
        let cached = files.get(number).expect("opens");
        let has_direct_reads = read_pages(&files, number, &cached, 0, 100).is_some();
        assert!(files.get_open(number).is_some());
        std::fs::remove_dir_all(&directory).expect("removed");
        assert!(read_pages(&files, number, &cached, 0, 100).is_none());
        assert!(!has_direct_reads || files.get_open(number).is_none());
    }

    /// Lengths around the borders of pieces and pages are written and read back, with zeros up to
    /// the next page.
    #[test]
    fn parts_are_joined_and_padded() {
        let directory = std::env::temp_dir().join(format!("holdfast-direct-{}", std::process::id()));
        std::fs::create_dir_all(&directory).expect("a directory");
        let path = directory.join("segment");
        File::create(&path).expect("a file");
        let Some(file) = DirectFile::open(&path) else {
            std::fs::remove_dir_all(&directory).expect("removed");
            return;
        };
        let mut buffer = AlignedBuffer::new();
        for length in [
            0,
            1,
            3996,
            3996 + 4096,
            4095,
            4096,
            4097,
            PIECE_BYTES - 100,
            PIECE_BYTES,
            3 * PIECE_BYTES + 5,
        ] {
            let memory: Vec<u8> = (0..length + 8192).map(|i| (i % 251) as u8).collect();
            let (offset, header) = (8192, [7; 100]);
            for shift in [0, 1] {
                let body = &memory[memory.as_ptr().align_offset(4096) + header.len() + shift..][..length];
                let is_in_place = buffer.write_in_place(&file, [&header, body], offset);
                assert_eq!(is_in_place, shift == 0 && length >= 3996, "length {length}");
                File::create(&path).expect("emptied");
                buffer.write_all_at(&file, [&header, body], offset).expect("written");
                let read = std::fs::read(&path).expect("read");
                let expected_length = (8192 + 100 + length).next_multiple_of(4096);
                assert_eq!(read.len(), expected_length, "length {length}");
                assert_eq!(read[8192..8292], header);
                assert!(read[8292..8292 + length] == body[..], "length {length}");
                assert!(read[8292 + length..].iter().all(|byte| *byte == 0));
            }
        }
        std::fs::remove_dir_all(&directory).expect("removed");
    }
}
