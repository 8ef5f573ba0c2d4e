//! Measures for operators how full the disk is, and how much of it the store uses.

use std::os::unix::fs::MetadataExt;
use std::sync::Arc;

use crate::rows::RowStore;
use crate::space::{DiskBytes, FreeSpace};

/// The size in bytes of the blocks that `st_blocks` counts.
pub(crate) const BLOCK_BYTES: u64 = 512;

/// A read-only handle that measures the disk usage of an engine.
pub struct DiskGauge {
    pub(crate) rows: Arc<RowStore>,
    pub(crate) space: Arc<FreeSpace>,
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
        let unknown = DiskBytes { used: 0, total: 0 };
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

    /// The bytes that rows and chunks occupy, without the holes of removed chunks. The call blocks, because it reads
    /// the metadata of every segment file.
    #[must_use]
    pub fn stored_bytes(&self) -> Option<u64> {
        let segments = std::fs::read_dir(&self.space.path).ok()?;
        let blocks = segments.filter_map(|segment| Some(segment.ok()?.metadata().ok()?.blocks()));
        Some(blocks.sum::<u64>() * BLOCK_BYTES + self.rows.stored_bytes())
    }
}
