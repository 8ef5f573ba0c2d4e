//! A marker that says that the disk may have lost writes which the kernel had accepted.
//!
//! A killed process loses nothing that the kernel has, and a node that restarts on the same kernel
//! relies on that (rule D2). After the disk refused a write, it no longer holds. So a run that
//! fails sets the marker last of all, and so does a start that finds less in the journal than was
//! written. The marker stays until everything that follows from the loss is durable.
//!
//! The marker is an empty file, `LOSS`. It is never synced, because only a process on the same
//! kernel needs it, and that kernel has the name in memory whatever happens on the disk. After a
//! power cut, the new boot id of the kernel says the same.
//!
//! A file system that fails as a whole cannot store the marker. So a server does not rely on it for rule D2
//! (`Options::distrusts_page_cache`), and a missing marker only costs the scrub that follows a failure.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use tracing::warn;

use crate::disk::Disk;

#[derive(Debug)]
pub(crate) struct LossMarker {
    disk: Disk,
    path: PathBuf,
    /// Whether the loss marker is set. It is true even if the marker's file could not be created.
    is_set: AtomicBool,
}

impl LossMarker {
    /// Checks whether the data directory has the loss marker.
    pub(crate) fn open(disk: &Disk, root: &Path) -> io::Result<Self> {
        let path = root.join("LOSS");
        Ok(Self {
            disk: disk.clone(),
            is_set: AtomicBool::new(path.try_exists()?),
            path,
        })
    }

    pub(crate) fn is_set(&self) -> bool {
        self.is_set.load(Ordering::Relaxed)
    }

    /// Sets the loss marker for this run, and for later runs until it is cleared.
    pub(crate) fn set(&self) {
        self.is_set.store(true, Ordering::Relaxed);
        match self.disk.create_new(&self.path) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                warn!(%error, "the file LOSS could not be created, so the next start will not know that the disk may have lost writes");
            }
            _ => {}
        }
    }

    /// Clears the loss marker, and removes its file.
    pub(crate) fn clear(&self) {
        if !self.is_set.swap(false, Ordering::Relaxed) {
            return;
        }
        match fs::remove_file(&self.path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                warn!(%error, "the file LOSS could not be removed, so the next start will assume again that the disk may have lost writes");
            }
            _ => {}
        }
    }
}
