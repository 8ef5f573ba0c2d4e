//! Reads pieces: a thread of a [`ReadPool`] looks up the piece, reads the blocks of the range, checks them and reports
//! the result.
//!
//! The index lookup may also wait for the disk, so it runs on the pool and not on the caller's thread, which holds the
//! lock of the node.
//!
//! A caller that holds no lock may read from the page cache on its own thread ([`ChunkReader::read_cached`]). The bytes
//! are then still in its processor's cache when it sends them.
//!
//! **Weak**: a file system without `RWF_NOWAIT`, such as FUSE or tmpfs, cannot tell what is cached. All its reads go to
//! the pool, where even a cached read queues if every thread waits for the disk.

use std::fs::File;
use std::io::{self, IoSliceMut};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_core::types::disk_class::DiskClass;
use holdfast_core::types::erasure::{BLOCK_BYTES, Piece, PieceChecksums, PieceId, PieceRange};
use holdfast_core::types::storage::{PieceSlice, ReadError};
use rustix::io::{ReadWriteFlags, preadv2};
use tracing::error;

use super::admission::{CacheAdmission, RANGE_BYTES};
use super::{ALIGNMENT, ChunkLocation, SegmentFiles, direct, index, record};
use crate::buffers::BodyBuffer;
use crate::disk_queue::{DiskQueue, Lane};
use crate::nowait::if_cached;
use crate::piece::{block_checksum, checksums_of_copy};
use crate::read_pool::ReadPool;
use crate::rows::{KeyspaceId, RowStore};

/// The result of a read that does not wait for the disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CachedRead<T = Bytes> {
    /// The bytes were cached, and match their checksums.
    Hit(T),
    /// Not cached: only a blocking read can get the bytes, or tell whether the chunk exists.
    Miss,
    /// The chunk is absent or damaged. A blocking read distinguishes the two cases.
    Unavailable,
}

/// Reads pieces of chunks, on a thread pool or, if they are cached, on the caller's thread.
pub(crate) struct ChunkReader {
    pub(crate) pool: ReadPool,
    queue: Arc<DiskQueue>,
    admission: CacheAdmission,
    files: Arc<SegmentFiles>,
    rows: Arc<RowStore>,
}

impl ChunkReader {
    pub(crate) fn new(
        options: &crate::Options,
        files: Arc<SegmentFiles>,
        rows: Arc<RowStore>,
        queue: Arc<DiskQueue>,
    ) -> Self {
        Self {
            pool: ReadPool::new("store-read", options),
            queue,
            admission: CacheAdmission::default(),
            files,
            rows,
        }
    }

    /// Queues the read of a piece's range, without waiting for the disk. `on_read` runs on a thread of the pool.
    pub(crate) fn push(
        self: &Arc<Self>,
        class: DiskClass,
        range: PieceRange,
        on_read: impl FnOnce(Result<Option<PieceSlice>, ReadError>) + Send + 'static,
    ) {
        let reader = Arc::clone(self);
        let read = move |()| reader.queue.run(class, Lane::Read, || reader.read(range));
        self.pool
            .submit(class, move |admitted| on_read(admitted.and_then(read)));
    }

    /// Reads a range of a piece if the page cache has all of it. For an empty range, tests whether the byte at `from`
    /// is cached.
    pub(crate) fn read_cached(&self, range: PieceRange) -> CachedRead<PieceSlice> {
        if range.with_checksums {
            return CachedRead::Miss;
        }
        let location = match locate_cached(&self.rows, range.id) {
            Some(Ok(Some(location))) => location,
            Some(_) => return CachedRead::Unavailable,
            None => return CachedRead::Miss,
        };
        // Skips a range that is not admitted to the page cache, because even a non-blocking read makes the kernel fetch
        // it.
        if !self.admission.is_admitted(&location, range.from) {
            return CachedRead::Miss;
        }
        let Some(file) = self.files.get_open(location.segment) else {
            return CachedRead::Miss;
        };
        let read_without_waiting = |bytes: &mut [u8], place| {
            preadv2(&file, &mut [IoSliceMut::new(bytes)], place, ReadWriteFlags::NOWAIT) == Ok(bytes.len())
        };
        if range.length == 0 {
            let is_cached = read_without_waiting(&mut [0], location.body_offset() + u64::from(range.from));
            return if is_cached {
                CachedRead::Hit(slice_of(&location, Bytes::new()))
            } else {
                CachedRead::Miss
            };
        }
        let blocks = Blocks::around(&location, range.from, range.length);
        let mut buffer = BodyBuffer::new(blocks.bytes, 0);
        if !read_without_waiting(buffer.spare(blocks.bytes), blocks.place) {
            return CachedRead::Miss;
        }
        buffer.advance(blocks.bytes);
        blocks
            .verify(&buffer.into_bytes())
            .map_or(CachedRead::Unavailable, |bytes| {
                CachedRead::Hit(slice_of(&location, bytes))
            })
    }

    /// Reads a range past the page cache. Returns `None` if the range is empty or admitted to the cache, or if the read
    /// failed.
    fn read_direct(&self, location: &ChunkLocation, range: PieceRange) -> Option<Bytes> {
        let PieceRange { from, length, .. } = range;
        if length == 0 || self.admission.is_admitted(location, from) {
            return None;
        }
        // Counts only the reads of downloads towards cache admission, because a repair or handover makes no piece
        // popular. Those read whole pieces, which are longer than a download's range or, as fragments, come with their
        // checksums.
        if length <= RANGE_BYTES && !range.with_checksums {
            self.admission.count_direct_read(location, from);
        }
        let blocks = Blocks::around(location, from, length);
        let _call = self.files.watchdog.begin("reading a chunk");
        let file = self.files.get(location.segment).ok()?;
        let pages = direct::read_pages(&self.files, location.segment, &file, blocks.place, blocks.bytes)?.into_bytes();
        blocks.verify(&pages.slice((blocks.place % ALIGNMENT) as usize..))
    }

    fn read(&self, range: PieceRange) -> Result<Option<PieceSlice>, ReadError> {
        let Some(location) = locate(&self.rows, range.id)? else {
            return Ok(None);
        };
        let error = match self.read_at(&location, range) {
            Ok(slice) => return Ok(Some(slice)),
            Err(error) => error,
        };
        // The read has failed, but a piece that is being removed, or was removed or replaced meanwhile, does not count
        // as damaged.
        if self.files.being_removed.contains(range.id) {
            return Ok(None);
        }
        match locate(&self.rows, range.id) {
            Ok(None) => Ok(None),
            Ok(Some(newer)) if newer != location => self.read_at(&newer, range).map(Some),
            _ => Err(error),
        }
    }

    /// Reads a range of a fragment together with the header of its record, which saves a seek. Returns `None` if the
    /// range lies far from the header, or the read failed. The caller then falls back to separate reads, which report
    /// any error.
    fn read_with_header(&self, location: &ChunkLocation, range: PieceRange) -> Option<PieceSlice> {
        if !range.with_checksums || location.piece == Piece::Copy || range.length == 0 || range.from > RANGE_BYTES {
            return None;
        }
        let blocks = Blocks::around(location, range.from, range.length);
        let front_bytes = (blocks.place - location.offset) as usize;
        let bytes = front_bytes + blocks.bytes;
        let _call = self.files.watchdog.begin("reading a chunk");
        let file = self.files.get(location.segment).ok()?;
        let is_direct = !self.admission.is_admitted(location, range.from);
        let direct =
            is_direct.then(|| direct::read_pages(&self.files, location.segment, &file, location.offset, bytes));
        let read = direct
            .flatten()
            .or_else(|| read_buffered(&file, location.offset, bytes).ok());
        let read = read?.into_bytes();
        let checksums = record::checksums_in(&read[..location.header_bytes as usize], location)?;
        Some(PieceSlice {
            record: Some((location.header.clone(), checksums)),
            ..slice_of(location, blocks.verify(&read.slice(front_bytes..))?)
        })
    }

    fn read_at(&self, location: &ChunkLocation, range: PieceRange) -> Result<PieceSlice, ReadError> {
        if let Some(slice) = self.read_with_header(location, range) {
            return Ok(slice);
        }
        let bytes = match self.read_direct(location, range) {
            Some(bytes) => bytes,
            None => read_range(&self.files, location, range.from, range.length)?,
        };
        let mut slice = slice_of(location, bytes);
        if range.with_checksums {
            slice.record = Some((location.header.clone(), read_checksums(&self.files, location)?));
        }
        Ok(slice)
    }
}

const fn slice_of(location: &ChunkLocation, bytes: Bytes) -> PieceSlice {
    PieceSlice {
        bytes,
        chunk_length: location.header.length,
        digest: location.digest,
        record: None,
    }
}

/// Reads a piece completely and checks it.
pub(super) fn is_intact(files: &SegmentFiles, location: &ChunkLocation) -> bool {
    read_range(files, location, 0, u32::MAX).is_ok() && read_checksums(files, location).is_ok()
}

/// The block checksums of a piece: from the index for a copy, and from the header of its record for a fragment.
fn read_checksums(files: &SegmentFiles, location: &ChunkLocation) -> Result<PieceChecksums, ReadError> {
    if location.piece == Piece::Copy {
        return Ok(checksums_of_copy(&location.blocks));
    }
    let read = || record::read_checksums(&*files.get(location.segment)?, location);
    let (segment, place) = (location.segment.0, location.offset);
    let found = files.watchdog.watch("reading a chunk", read);
    found
        .map_err(|error| read_failed(files, location, place, &error))?
        .ok_or_else(|| {
            error!(segment, place, id = ?location.header.id, "the header of a fragment is damaged");
            ReadError::Corrupt
        })
}

fn read_failed(files: &SegmentFiles, location: &ChunkLocation, place: u64, error: &io::Error) -> ReadError {
    error!(segment = location.segment.0, place, %error, "a chunk cannot be read");
    match error.kind() {
        // A missing or short segment file counts as corruption, because the index proves that these bytes were durable.
        io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof => ReadError::Corrupt,
        _ if files.suspects.lock().contains(&(location.segment, location.offset)) => ReadError::Io,
        _ => {
            files
                .watchdog
                .count_failed_read((location.segment.0, location.offset), error);
            ReadError::Io
        }
    }
}

/// Finds a piece in the chunk index without waiting for the disk. Returns `None` if that part of the index is not
/// cached.
pub(super) fn locate_cached(rows: &RowStore, id: PieceId) -> Option<Result<Option<ChunkLocation>, ReadError>> {
    if_cached(|| locate(rows, id))
}

pub(super) fn locate(rows: &RowStore, id: PieceId) -> Result<Option<ChunkLocation>, ReadError> {
    let key = index::entry_key(id);
    let Some(value) = rows.get(KeyspaceId::Chunks, &key)? else {
        return Ok(None);
    };
    index::decode_entry(&key, &value).map(Some).ok_or(ReadError::Corrupt)
}

/// Reads a range of a piece, and verifies its checksums. The range is clipped to the piece's end.
pub(super) fn read_range(
    files: &SegmentFiles,
    location: &ChunkLocation,
    from: u32,
    length: u32,
) -> Result<Bytes, ReadError> {
    if length == 0 || from >= location.body_bytes() {
        return Ok(Bytes::new());
    }
    let blocks = Blocks::around(location, from, length);
    let place = blocks.place;
    let read = || read_buffered(&*files.get(location.segment)?, place, blocks.bytes);
    let result = files.watchdog.watch("reading a chunk", read);
    let buffer = result.map_err(|error| read_failed(files, location, place, &error))?;
    blocks.verify(&buffer.into_bytes()).ok_or_else(|| {
        error!(segment = location.segment.0, place, id = ?location.header.id, "a chunk's checksum does not match");
        ReadError::Corrupt
    })
}

fn read_buffered(file: &File, place: u64, bytes: usize) -> io::Result<BodyBuffer> {
    let mut buffer = BodyBuffer::new(bytes, 0);
    file.read_exact_at(buffer.spare(bytes), place)?;
    buffer.advance(bytes);
    Ok(buffer)
}

/// The whole blocks that cover a range of a piece. Reads need them, because each checksum covers a whole block.
struct Blocks<'a> {
    bytes: usize,
    /// The offset in the segment of the first block that the read covers.
    place: u64,
    /// The piece's block checksums, starting with the first block that the range touches.
    checksums: &'a [u64],
    /// The requested range, relative to the start of the first block.
    wanted: Range<usize>,
}

impl<'a> Blocks<'a> {
    fn around(location: &'a ChunkLocation, from: u32, length: u32) -> Self {
        let (end, block_bytes) = (location.body_bytes() as usize, BLOCK_BYTES as usize);
        let from = (from as usize).min(end);
        let to = from.saturating_add(length as usize).min(end);
        let first_block = from / block_bytes;
        let start = first_block * block_bytes;
        Self {
            bytes: to.next_multiple_of(block_bytes).min(end) - start,
            place: location.body_offset() + start as u64,
            checksums: location.blocks.get(first_block..).unwrap_or_default(),
            wanted: from - start..to - start,
        }
    }

    /// Verifies the blocks in `bytes`, and returns the requested range of them. Returns `None` if a block is damaged.
    fn verify(&self, bytes: &Bytes) -> Option<Bytes> {
        let mut expected = self.checksums.iter();
        let is_intact = bytes
            .chunks(BLOCK_BYTES as usize)
            .all(|block| expected.next() == Some(&block_checksum(block)));
        is_intact.then(|| bytes.slice(self.wanted.clone()))
    }
}
