//! Measures for operators how full the disk is, and how much of it the store uses.

use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::disk::Disk;
use crate::probe::WriteRefusal;
use crate::rows::RowStore;
use crate::space::{DiskBytes, FreeSpace};

/// The size in bytes of the blocks that `st_blocks` counts.
pub(crate) const BLOCK_BYTES: u64 = 512;

/// A read-only handle that measures the disk usage of an engine.
#[derive(Clone)]
pub struct DiskGauge {
    pub(crate) rows: Arc<RowStore>,
    pub(crate) space: Arc<FreeSpace>,
    pub(crate) disk: Disk,
    /// The last measured size of all segments, with the time since which the disk was idle then.
    pub(crate) segment_bytes: Arc<Mutex<Option<(Duration, u64)>>>,
    pub(crate) may_sleep: bool,
}

impl DiskGauge {
    /// The disk's used and total bytes, or `None` if the operating system does not report them.
    #[must_use]
    pub fn disk_bytes(&self) -> Option<DiskBytes> {
        self.space.disk_bytes()
    }

    /// The space of the metadata device, and whether it refuses new data. `None` if the store has no metadata device.
    #[must_use]
    pub fn metadata_device(&self) -> Option<(DiskBytes, bool)> {
        let device = self.space.metadata.as_ref()?;
        let unknown = DiskBytes::new(0, 0);
        Some((device.disk_bytes().unwrap_or(unknown), device.is_full()))
    }

    /// The device number of the store's file system. Stores that share a file system have the same number.
    #[must_use]
    pub fn device(&self) -> Option<u64> {
        self.space.device
    }

    /// Whether the store refuses new data for lack of space.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.space.is_full()
    }

    /// [`Options::reserve_bytes`](crate::Options::reserve_bytes) of this store.
    #[must_use]
    pub fn configured_reserve_bytes(&self) -> Option<u64> {
        self.space.reserve_bytes
    }

    /// Why the store is full, if its file system reports free bytes.
    #[must_use]
    pub fn refusal(&self) -> Option<WriteRefusal> {
        self.space.refusal()
    }

    /// How long ago a disk that may sleep was last tested (rule K8). `None` for any other disk.
    #[must_use]
    pub fn untested_for(&self) -> Option<Duration> {
        self.disk.probe.age().filter(|_| self.may_sleep)
    }

    /// The bytes that rows and chunks occupy, without the holes of removed chunks. The call blocks, because it reads
    /// the metadata of every segment file.
    #[must_use]
    pub fn stored_bytes(&self) -> Option<u64> {
        // The segments of a sleeping disk have not changed, and their inodes may have left the cache.
        let idle_since = self.disk.queue.idle_since().filter(|_| self.may_sleep);
        let known = self
            .segment_bytes
            .lock()
            .filter(|(since, _)| Some(*since) == idle_since);
        if let Some((_, bytes)) = known {
            return Some(bytes + self.rows.stored_bytes());
        }
        let segments = std::fs::read_dir(&self.space.path).ok()?;
        let blocks = segments.filter_map(|segment| Some(segment.ok()?.metadata().ok()?.blocks()));
        let bytes = blocks.sum::<u64>() * BLOCK_BYTES;
        *self.segment_bytes.lock() = idle_since.map(|since| (since, bytes));
        Some(bytes + self.rows.stored_bytes())
    }
}
