//! Reads chunks: a thread of a [`ReadPool`] looks up the chunk, reads the blocks of the range, checks
//! them and reports the result.
//!
//! A lookup may also wait for the disk, so it runs there and not on the caller's thread, which holds
//! the lock of the node.
//!
//! A caller that holds no lock may read what the page cache has on its own thread
//! ([`ChunkReader::read_cached`]). The bytes are then still in its processor's cache when it sends
//! them.

use std::io::{self, IoSliceMut};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_core::types::ids::{ChunkId, Partition};
use holdfast_core::types::storage::ReadError;
use rustix::io::{ReadWriteFlags, preadv2};
use tracing::error;

use super::{BLOCK_BYTES, ChunkLocation, SegmentFiles, block_checksum, index};
use crate::read_pool::ReadPool;
use crate::rows::{KeyspaceId, RowStore};

/// A range of a chunk. What lies beyond the end of the chunk is cut off.
#[derive(Clone, Copy, Debug)]
pub struct ChunkSlice {
    pub partition: Partition,
    pub id: ChunkId,
    pub from: u32,
    pub length: u32,
}

/// The result of a read that does not wait for the disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CachedRead {
    /// The bytes, which have passed their checksums.
    Hit(Bytes),
    /// The index has the chunk, but only a read that waits can get the bytes.
    Miss,
    /// The chunk is absent or damaged. A read that waits tells which.
    Unavailable,
}

/// Shared between the readers of chunks and the threads that read them.
pub(crate) struct ChunkReader {
    pub(crate) pool: ReadPool,
    files: Arc<SegmentFiles>,
    rows: Arc<RowStore>,
}

impl ChunkReader {
    pub(crate) fn new(options: &crate::Options, files: Arc<SegmentFiles>, rows: Arc<RowStore>) -> Self {
        Self {
            pool: ReadPool::new("store-read", options),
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

    /// Reads a range if the page cache has all of it.
    pub(crate) fn read_cached(&self, range: ChunkSlice) -> CachedRead {
        let Ok(Some(location)) = locate(&self.rows, range.partition, range.id) else {
            return CachedRead::Unavailable;
        };
        let Ok(file) = self.files.get(location.segment) else {
            return CachedRead::Unavailable;
        };
        let mut blocks = Blocks::around(&location, range.from, range.length);
        let buffers = &mut [IoSliceMut::new(&mut blocks.bytes)];
        // A file system that does not know the flag fails here, so all its reads wait.
        if preadv2(&file, buffers, blocks.place, ReadWriteFlags::NOWAIT) != Ok(blocks.bytes.len()) {
            return CachedRead::Miss;
        }
        blocks.verify().map_or(CachedRead::Unavailable, CachedRead::Hit)
    }

    fn read(&self, range: ChunkSlice) -> Result<Option<Bytes>, ReadError> {
        let (partition, id) = (range.partition, range.id);
        let Some(location) = locate(&self.rows, partition, id)? else {
            return Ok(None);
        };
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
    let mut blocks = Blocks::around(location, from, length);
    let place = blocks.place;
    let result = files
        .get(location.segment)
        .and_then(|file| file.read_exact_at(&mut blocks.bytes, place));
    if let Err(error) = result {
        error!(segment = location.segment.0, place, %error, "a chunk cannot be read");
        return Err(match error.kind() {
            // The index proves that these bytes were durable, so a missing or short file is damage.
            io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof => ReadError::Corrupt,
            _ => ReadError::Io,
        });
    }
    blocks.verify().ok_or_else(|| {
        error!(segment = location.segment.0, place, id = ?location.header.id, "a chunk's checksum does not match");
        ReadError::Corrupt
    })
}

/// A buffer for the whole blocks that cover a range, because only whole blocks can be checked.
struct Blocks<'a> {
    bytes: Vec<u8>,
    /// Offset of the first block in the segment.
    place: u64,
    /// Checksums from the first block on.
    checksums: &'a [u64],
    /// The range within `bytes`.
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
            bytes: vec![0; to.next_multiple_of(BLOCK_BYTES).min(end) - start],
            place: location.body_offset() + start as u64,
            checksums: location.blocks.get(first_block..).unwrap_or_default(),
            wanted: from - start..to - start,
        }
    }

    /// The bytes of the range. `None`: a block is damaged.
    fn verify(self) -> Option<Bytes> {
        let mut expected = self.checksums.iter();
        let is_intact = self
            .bytes
            .chunks(BLOCK_BYTES)
            .all(|block| expected.next() == Some(&block_checksum(block)));
        is_intact.then(|| Bytes::from(self.bytes).slice(self.wanted))
    }
}
