//! Reads chunks: a thread of a [`ReadPool`] looks up the chunk, reads the blocks of the range, checks
//! them and reports the result.
//!
//! A lookup may also wait for the disk, so it runs there and not on the caller's thread, which holds
//! the lock of the node.
//!
//! A caller that holds no lock may read what the page cache has on its own thread
//! ([`ChunkReader::read_cached`]). The bytes are then still in its processor's cache when it sends
//! them.
//!
//! **Weak**: a file system without `RWF_NOWAIT`, such as FUSE or tmpfs, cannot tell what is cached. All
//! its reads go to the pool, where a cached one waits if every thread waits for the disk.

use std::io::{self, IoSliceMut};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_core::types::ids::{ChunkId, Partition};
use holdfast_core::types::storage::ReadError;
use rustix::io::{ReadWriteFlags, preadv2};
use tracing::error;

use super::admission::{CacheAdmission, RANGE_BYTES};
use super::{ALIGNMENT, BLOCK_BYTES, ChunkLocation, SegmentFiles, block_checksum, direct, index};
use crate::buffers::BodyBuffer;
use crate::completions::ChunkSlice;
use crate::nowait::if_cached;
use crate::read_pool::ReadPool;
use crate::rows::{KeyspaceId, RowStore};

/// The result of a read that does not wait for the disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CachedRead {
    /// The bytes, which have passed their checksums.
    Hit(Bytes),
    /// Only a read that waits can get the bytes, or tell whether the chunk exists.
    Miss,
    /// The chunk is absent or damaged. A read that waits tells which.
    Unavailable,
}

/// Shared between the readers of chunks and the threads that read them.
pub(crate) struct ChunkReader {
    pub(crate) pool: ReadPool,
    admission: CacheAdmission,
    files: Arc<SegmentFiles>,
    rows: Arc<RowStore>,
}

impl ChunkReader {
    pub(crate) fn new(options: &crate::Options, files: Arc<SegmentFiles>, rows: Arc<RowStore>) -> Self {
        Self {
            pool: ReadPool::new("store-read", options),
            admission: CacheAdmission::default(),
            files,
            rows,
        }
    }

    /// Begins a read, without waiting for the disk. `on_read` runs on a thread of the pool.
    pub(crate) fn push(
        self: &Arc<Self>,
        range: ChunkSlice,
        on_read: impl FnOnce(Result<Option<Bytes>, ReadError>) + Send + 'static,
    ) {
        let reader = Arc::clone(self);
        self.pool
            .submit(move |admitted| on_read(admitted.and_then(|()| reader.read(range))));
    }

    /// Reads a range if the page cache has all of it. For an empty range, tests the byte at `from`.
    pub(crate) fn read_cached(&self, range: ChunkSlice) -> CachedRead {
        let location = match locate_cached(&self.rows, range.partition, range.id) {
            Some(Ok(Some(location))) => location,
            Some(_) => return CachedRead::Unavailable,
            None => return CachedRead::Miss,
        };
        // Even a read that does not wait makes the kernel fetch the range into the page cache.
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
                CachedRead::Hit(Bytes::new())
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
            .map_or(CachedRead::Unavailable, CachedRead::Hit)
    }

    /// Reads a range past the page cache, unless it is admitted to it. `None`: it is, or the read failed.
    fn read_direct(&self, location: &ChunkLocation, from: u32, length: u32) -> Option<Bytes> {
        if self.admission.is_admitted(location, from) {
            return None;
        }
        // Scrubs, repairs and handovers read whole chunks, which makes none of them popular.
        if length <= RANGE_BYTES {
            self.admission.count_direct_read(location, from);
        }
        let blocks = Blocks::around(location, from, length);
        let _call = self.files.watchdog.begin("reading a chunk");
        let (path, file) = (
            self.files.path(location.segment),
            self.files.get(location.segment).ok()?,
        );
        let pages = direct::read_pages(&path, &file, blocks.place, blocks.bytes)?.into_bytes();
        blocks.verify(&pages.slice((blocks.place % ALIGNMENT) as usize..))
    }

    fn read(&self, range: ChunkSlice) -> Result<Option<Bytes>, ReadError> {
        let (partition, id) = (range.partition, range.id);
        let Some(location) = locate(&self.rows, partition, id)? else {
            return Ok(None);
        };
        if let Some(bytes) = self.read_direct(&location, range.from, range.length) {
            return Ok(Some(bytes));
        }
        match read_range(&self.files, &location, range.from, range.length) {
            // The chunk is being removed, or was removed meanwhile, so it is missing, not damaged.
            Err(_)
                if self.files.being_removed.contains(partition, id)
                    || locate(&self.rows, partition, id) == Ok(None) =>
            {
                Ok(None)
            }
            result => result.map(Some),
        }
    }
}

/// Reads a chunk completely and checks it. Only used when a chunk is written again, which is rare,
/// and which is how a damaged chunk is repaired.
pub(super) fn is_whole(rows: &RowStore, files: &SegmentFiles, partition: Partition, id: ChunkId) -> bool {
    match locate(rows, partition, id) {
        Ok(Some(location)) => read_range(files, &location, 0, location.header.length).is_ok(),
        Ok(None) | Err(_) => false,
    }
}

/// Like [`locate`], without waiting for the disk. `None`: that part of the index is not in memory.
pub(super) fn locate_cached(
    rows: &RowStore,
    partition: Partition,
    id: ChunkId,
) -> Option<Result<Option<ChunkLocation>, ReadError>> {
    if_cached(|| locate(rows, partition, id))
}

pub(super) fn locate(rows: &RowStore, partition: Partition, id: ChunkId) -> Result<Option<ChunkLocation>, ReadError> {
    let key = index::entry_key(partition, id);
    let Some(value) = rows.get(KeyspaceId::Chunks, &key)? else {
        return Ok(None);
    };
    index::decode_entry(&key, &value).map(Some).ok_or(ReadError::Corrupt)
}

/// Reads and checks a range of a chunk, up to the chunk's end.
pub(super) fn read_range(
    files: &SegmentFiles,
    location: &ChunkLocation,
    from: u32,
    length: u32,
) -> Result<Bytes, ReadError> {
    if length == 0 || from >= location.header.length {
        return Ok(Bytes::new());
    }
    let blocks = Blocks::around(location, from, length);
    let (place, mut buffer) = (blocks.place, BodyBuffer::new(blocks.bytes, 0));
    let read = || {
        files
            .get(location.segment)?
            .read_exact_at(buffer.spare(blocks.bytes), place)
    };
    let result = files.watchdog.watch("reading a chunk", read);
    if let Err(error) = result {
        error!(segment = location.segment.0, place, %error, "a chunk cannot be read");
        return Err(match error.kind() {
            // The index proves that these bytes were durable, so a missing or short file is damage.
            io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof => ReadError::Corrupt,
            _ => {
                files
                    .watchdog
                    .count_failed_read((location.segment.0, location.offset), &error);
                ReadError::Io
            }
        });
    }
    buffer.advance(blocks.bytes);
    blocks.verify(&buffer.into_bytes()).ok_or_else(|| {
        error!(segment = location.segment.0, place, id = ?location.header.id, "a chunk's checksum does not match");
        ReadError::Corrupt
    })
}

/// The whole blocks that cover a range, because only whole blocks can be checked.
struct Blocks<'a> {
    bytes: usize,
    /// Offset of the first block in the segment.
    place: u64,
    /// Checksums from the first block on.
    checksums: &'a [u64],
    /// The range within the blocks.
    wanted: Range<usize>,
}

impl<'a> Blocks<'a> {
    fn around(location: &'a ChunkLocation, from: u32, length: u32) -> Self {
        let end = location.header.length as usize;
        let from = (from as usize).min(end);
        let to = from.saturating_add(length as usize).min(end);
        let first_block = from / BLOCK_BYTES;
        let start = first_block * BLOCK_BYTES;
        Self {
            bytes: to.next_multiple_of(BLOCK_BYTES).min(end) - start,
            place: location.body_offset() + start as u64,
            checksums: location.blocks.get(first_block..).unwrap_or_default(),
            wanted: from - start..to - start,
        }
    }

    /// The range within the bytes of the blocks. `None`: a block is damaged.
    fn verify(&self, bytes: &Bytes) -> Option<Bytes> {
        let mut expected = self.checksums.iter();
        let is_intact = bytes
            .chunks(BLOCK_BYTES)
            .all(|block| expected.next() == Some(&block_checksum(block)));
        is_intact.then(|| bytes.slice(self.wanted.clone()))
    }
}
