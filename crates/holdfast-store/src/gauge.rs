//! Tells operators how full the disk is, and how much of that is the store's.

use std::os::unix::fs::MetadataExt;
use std::sync::Arc;

use crate::rows::RowStore;
use crate::space::{DiskBytes, FreeSpace};

/// The unit of `st_blocks`.
pub(crate) const BLOCK_BYTES: u64 = 512;

/// Measures the disk of an engine, and cannot change what it stores.
pub struct DiskGauge {
    pub(crate) rows: Arc<RowStore>,
    pub(crate) space: Arc<FreeSpace>,
}

impl DiskGauge {
    /// `None`: the system does not say.
    #[must_use]
    pub fn disk_bytes(&self) -> Option<DiskBytes> {
        self.space.disk_bytes()
    }

    /// The space of the metadata device, and whether it refuses new data. `None`: the store has none.
    #[must_use]
    pub fn metadata_device(&self) -> Option<(DiskBytes, bool)> {
        let device = self.space.metadata.as_ref()?;
        let unknown = DiskBytes { used: 0, total: 0 };
        Some((device.disk_bytes().unwrap_or(unknown), device.is_full()))
    }

    /// Stores on one file system of a machine have the same device.
    #[must_use]
    pub fn device(&self) -> Option<u64> {
        self.space.device
    }

    /// Whether new data is refused.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.space.is_full()
    }

    /// The size of rows and chunks, without the holes of removed chunks. Blocks, because it
    /// reads the metadata of every segment file.
    #[must_use]
    pub fn stored_bytes(&self) -> Option<u64> {
        let segments = std::fs::read_dir(&self.space.path).ok()?;
        let blocks = segments.filter_map(|segment| Some(segment.ok()?.metadata().ok()?.blocks()));
        Some(blocks.sum::<u64>() * BLOCK_BYTES + self.rows.stored_bytes())
    }
}
