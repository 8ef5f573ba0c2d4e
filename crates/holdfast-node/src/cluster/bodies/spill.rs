//! Keeps the incomplete chunks of uploads on disk while memory is short (decision 33).
//!
//! A chunk fills for 40 s at 100 kB/s, so a thousand such clients would hold 4 GiB. Instead, each chunk gets a slot in
//! a sparse file without a name, which all uploads share to save file descriptors. Nothing is synced, and a slot
//! becomes a hole when it is released, so the bytes often never leave the page cache. A crash leaves none of them
//! behind, but it may leave an empty file whose name had yet to be removed.
//!
//! **Invariants:** a chunk is read back only if it matches the hash of what was written. The bytes of an encrypted
//! object are encrypted before they get here. Spilled chunks take at most half of the space beyond the disk's reserve,
//! which is larger on a witness (rule W3).
//!
//! **Weak:** a gateway has no data directory, so its uploads wait for memory. A file system without holes returns the
//! space only when all slots of a file are released. Such a file takes no more slots once it has released one, so each
//! upload may then need a file descriptor of its own.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use holdfast_core::types::content::CHUNK_BYTES;
use holdfast_core::types::storage::witness_reserve_bytes;
use holdfast_store::DiskBytes;
use holdfast_store::buffers::BodyBuffer;
use parking_lot::Mutex;
use rustix::fs::FallocateFlags;
use tokio::sync::Semaphore;

use crate::random::random_u128;

/// An upload collects up to this many bytes in memory, so that each packet does not cost a thread switch.
const TAIL_BYTES_MAX: usize = 16 << 10;
/// The most blocking calls at once. A hung disk must not take the threads that hashing and other work need.
const CALLS_MAX: usize = 4;
/// How long an upload waits for a call, including its turn.
const CALL_WAIT_MAX: Duration = Duration::from_secs(20);
/// Slots are not reused, so a new file is begun at this length, which every supported file system allows.
const FILE_BYTES_MAX: u64 = 64 << 30;

/// What a node has spilled, for its metrics.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct SpillStats {
    /// The bytes that are spilled now, including those of released slots that still take space.
    pub bytes: u64,
    /// The bytes that uploads have buffered on disk since this process started.
    pub written_bytes: u64,
    /// Writes and reads that failed, or were refused for lack of space.
    pub failures: u64,
}

/// The place on disk that all uploads of a node share.
pub(in crate::cluster) struct SpillArea {
    directory: PathBuf,
    /// The reserve that the operator has set, if any.
    reserve_bytes: Option<u64>,
    /// Whether this node is a witness now. An operator can change that while it runs.
    is_witness: Box<dyn Fn() -> bool + Send + Sync>,
    /// The newest file, and the offset of its next slot. A file is closed with its last slot.
    newest: Mutex<(Weak<SpillFile>, u64)>,
    calls: Arc<Semaphore>,
    bytes: AtomicU64,
    written_bytes: AtomicU64,
    failures: AtomicU64,
}

impl SpillArea {
    pub(in crate::cluster) fn new(
        directory: PathBuf,
        reserve_bytes: Option<u64>,
        is_witness: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Self {
        Self {
            directory,
            reserve_bytes,
            is_witness: Box::new(is_witness),
            newest: Mutex::default(),
            calls: Arc::new(Semaphore::new(CALLS_MAX)),
            bytes: AtomicU64::new(0),
            written_bytes: AtomicU64::new(0),
            failures: AtomicU64::new(0),
        }
    }

    pub(in crate::cluster) fn stats(&self) -> SpillStats {
        SpillStats {
            bytes: self.bytes.load(Ordering::Relaxed),
            written_bytes: self.written_bytes.load(Ordering::Relaxed),
            failures: self.failures.load(Ordering::Relaxed),
        }
    }

    /// The free bytes of a disk beyond its reserve.
    fn usable_bytes(&self, disk: DiskBytes) -> u64 {
        if (self.is_witness)() {
            disk.free().saturating_sub(witness_reserve_bytes(disk.total))
        } else {
            disk.with_reserve(self.reserve_bytes).usable()
        }
    }

    /// Runs a blocking call for an upload, and counts its failure.
    async fn call<T: Send + 'static>(&self, work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
        let outcome = tokio::time::timeout(CALL_WAIT_MAX, in_turn(self.calls.clone(), work)).await;
        let outcome = outcome.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        outcome.inspect_err(|error| {
            self.failures.fetch_add(1, Ordering::Relaxed);
            tracing::debug!(%error, "an upload could not use the disk in place of memory");
        })
    }

    /// Takes the next slot. The call blocks if it has to create a file.
    fn new_slot(self: Arc<Self>) -> io::Result<Slot> {
        let mut newest = self.newest.lock();
        let (file, offset) = match newest.0.upgrade() {
            Some(file) if newest.1 < FILE_BYTES_MAX && file.kept_bytes.load(Ordering::Relaxed) == 0 => (file, newest.1),
            _ => (SpillFile::new(self.clone(), self.create_file()?), 0),
        };
        *newest = (Arc::downgrade(&file), offset + u64::from(CHUNK_BYTES));
        drop(newest);
        Ok(Slot {
            area: self,
            file: Some(file),
            offset,
            charged_bytes: AtomicU64::new(0),
        })
    }

    /// Creates a file and removes its name, because not every file system supports `O_TMPFILE`.
    fn create_file(&self) -> io::Result<File> {
        let path = self.directory.join(format!(".spill-{:032x}", random_u128()));
        let mut options = OpenOptions::new();
        let file = options
            .read(true)
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&path)?;
        std::fs::remove_file(&path)?;
        Ok(file)
    }
}

/// Runs `work` on a blocking thread. Its permit is held until it returns, even if the caller has given up.
async fn in_turn<T: Send + 'static>(
    calls: Arc<Semaphore>,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let permit = calls.acquire_owned().await.map_err(io::Error::other)?;
    let task = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        work()
    });
    task.await.map_err(io::Error::other)?
}

/// A file that holds slots.
struct SpillFile {
    area: Arc<SpillArea>,
    handle: File,
    /// The bytes of released slots that did not become holes. They stay in the area's `bytes` until the file is closed.
    kept_bytes: AtomicU64,
}

impl SpillFile {
    fn new(area: Arc<SpillArea>, handle: File) -> Arc<Self> {
        Arc::new(Self {
            area,
            handle,
            kept_bytes: AtomicU64::new(0),
        })
    }
}

impl Drop for SpillFile {
    fn drop(&mut self) {
        self.area.bytes.fetch_sub(*self.kept_bytes.get_mut(), Ordering::Relaxed);
    }
}

/// The room for one chunk in a file.
struct Slot {
    area: Arc<SpillArea>,
    /// The file, until the slot is dropped.
    file: Option<Arc<SpillFile>>,
    offset: u64,
    /// This slot's part of the area's `bytes`.
    charged_bytes: AtomicU64,
}

impl Slot {
    fn file(&self) -> io::Result<&File> {
        let file = self.file.as_deref().ok_or(io::ErrorKind::NotFound)?;
        Ok(&file.handle)
    }

    fn write(&self, mut at: u64, pieces: &[Bytes]) -> io::Result<()> {
        let (file, bytes) = (self.file()?, pieces.iter().map(|piece| piece.len() as u64).sum());
        let space = rustix::fs::fstatvfs(file)?;
        let total = space.f_blocks.saturating_mul(space.f_frsize);
        let used = total.saturating_sub(space.f_bavail.saturating_mul(space.f_frsize));
        // Each spilled byte leaves another one free, because the store has yet to write it.
        if self.area.usable_bytes(DiskBytes::new(used, total)) < self.area.bytes.load(Ordering::Relaxed) + 2 * bytes {
            return Err(io::ErrorKind::StorageFull.into());
        }
        for counter in [&self.charged_bytes, &self.area.bytes, &self.area.written_bytes] {
            counter.fetch_add(bytes, Ordering::Relaxed);
        }
        for piece in pieces {
            file.write_all_at(piece, self.offset + at)?;
            at += piece.len() as u64;
        }
        Ok(())
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let (Some(file), Ok(runtime)) = (self.file.take(), tokio::runtime::Handle::try_current()) else {
            return;
        };
        let (offset, bytes) = (self.offset, *self.charged_bytes.get_mut());
        // Both the hole and the closing of the file may block.
        runtime.spawn(in_turn(self.area.calls.clone(), move || {
            let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
            let punched = rustix::fs::fallocate(&file.handle, flags, offset, CHUNK_BYTES.into());
            if punched.is_ok() {
                file.area.bytes.fetch_sub(bytes, Ordering::Relaxed);
            } else {
                file.kept_bytes.fetch_add(bytes, Ordering::Relaxed);
            }
            drop(file);
            Ok(punched?)
        }));
    }
}

/// A chunk that fills up on disk.
pub(super) struct SpilledChunk {
    area: Arc<SpillArea>,
    slot: Option<Arc<Slot>>,
    /// The length and the hash of what the slot holds.
    written_bytes: usize,
    hasher: blake3::Hasher,
    /// The bytes that follow those in the slot.
    tail: Vec<u8>,
}

impl SpilledChunk {
    pub(super) fn new(area: Arc<SpillArea>) -> Box<Self> {
        Box::new(Self {
            area,
            slot: None,
            written_bytes: 0,
            hasher: blake3::Hasher::new(),
            tail: Vec::new(),
        })
    }

    pub(super) const fn len(&self) -> usize {
        self.written_bytes + self.tail.len()
    }

    /// Appends bytes, which must fit into the chunk. After a failure the chunk is as it was, and may only be read.
    pub(super) async fn append(&mut self, bytes: Bytes) -> io::Result<()> {
        if self.tail.len() + bytes.len() <= TAIL_BYTES_MAX {
            self.tail.reserve_exact(TAIL_BYTES_MAX - self.tail.len());
            self.tail.extend_from_slice(&bytes);
            return Ok(());
        }
        let pieces = [Bytes::from(std::mem::take(&mut self.tail)), bytes];
        let (area, slot, at) = (self.area.clone(), self.slot.clone(), self.written_bytes as u64);
        let to_write = pieces.clone();
        let write = self.area.call(move || {
            let slot = slot.map_or_else(|| area.new_slot().map(Arc::new), Ok)?;
            slot.write(at, &to_write).map(|()| slot)
        });
        self.slot = Some(write.await.inspect_err(|_| self.tail = pieces[0].to_vec())?);
        for piece in &pieces {
            self.hasher.update(piece);
            self.written_bytes += piece.len();
        }
        Ok(())
    }

    /// Reads the chunk into an empty buffer, and verifies it.
    pub(super) async fn read_into(self: Box<Self>, mut buffer: BodyBuffer) -> io::Result<BodyBuffer> {
        let area = self.area.clone();
        let read = move || {
            if let Some(slot) = &self.slot {
                let bytes = buffer.spare(self.written_bytes);
                slot.file()?.read_exact_at(bytes, slot.offset)?;
                if blake3::hash(bytes) != self.hasher.finalize() {
                    return Err(io::ErrorKind::InvalidData.into());
                }
                buffer.advance(self.written_bytes);
            }
            buffer.extend_from_slice(&self.tail);
            Ok(buffer)
        };
        area.call(read).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Drops a slot, and waits for its blocking call: a paused clock does not advance while such a call runs.
    async fn release(slot: Slot) {
        drop(slot);
        tokio::time::sleep(Duration::from_secs(1)).await;
    }

    #[test]
    fn a_witness_spills_nothing_into_the_room_of_its_records() {
        let disk = DiskBytes::new(95 << 30, 100 << 30);
        let usable = |is_witness: bool| SpillArea::new(PathBuf::new(), None, move || is_witness).usable_bytes(disk);
        assert_eq!([false, true].map(usable), [4 << 30, 0]);
    }

    /// On a file system without holes, one file kept every chunk that was ever spilled, and nothing counted them.
    #[tokio::test(start_paused = true)]
    async fn a_file_without_holes_takes_no_more_slots_and_counts_until_it_is_closed() {
        let area = Arc::new(SpillArea::new(std::env::temp_dir(), None, || false));
        let new_slot = || area.clone().new_slot().expect("the directory is writable");
        // `fallocate` fails on a read-only descriptor, which simulates a file system that cannot punch holes.
        let file = SpillFile::new(area.clone(), File::open("/dev/null").expect("it exists"));
        *area.newest.lock() = (Arc::downgrade(&file), 0);
        let (first, second) = (new_slot(), new_slot());
        drop(file);
        assert_eq!(second.offset, u64::from(CHUNK_BYTES));
        for counter in [&first.charged_bytes, &area.bytes] {
            counter.store(100, Ordering::Relaxed);
        }

        release(first).await;
        assert_eq!(area.stats().bytes, 100);
        let third = new_slot();
        assert_eq!(third.offset, 0, "the slot lies in a new file");
        release(second).await;
        assert_eq!(area.stats().bytes, 0);
        release(third).await;
    }
}
