//! The only module that creates and syncs files.
//!
//! Each sync has a name, because each has a reason (docs/internals/format-store.md explains them). The
//! power-cut test omits them one at a time, and must fail for each. Do not add a sync without a
//! name and a failing test: if no test notices its absence, it is useless.
//!
//! **Weak**: fjall syncs its tables, blob files and versions itself, and the test relies on that. It does not sync the
//! directory of a new blob file.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use holdfast_core::types::disk_class::DiskClass;
use rustix::fs::Advice;

use crate::disk_queue::{DiskQueue, Lane};
use crate::probe::ProbeResults;
use crate::watchdog::Watchdog;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum WhichSync {
    /// The sync of the row store's journal, before batches are reported as durable, and before a start reads it.
    Journal,
    /// The sync of a segment, before the chunks appended to it are reported as durable.
    SegmentData,
    /// The sync of an unsealed segment, before a start reads it. The start indexes complete chunks even if they were
    /// never reported, and a later write of such a chunk succeeds at once.
    RecoveredSegment,
    /// The sync of segments with erased records, before their index entries are removed. Without it, a start could
    /// restore the chunks.
    DeadRecords,
    /// The sync of the segments' directory, before the first chunk in a new segment is reported as durable, and before a
    /// removed segment loses its seal.
    SegmentDirectory,
    /// The sync of the format file, before it is renamed into place. Also covers the files that tie rows to a metadata
    /// device or move there, and the journal's mark file at a start and a stop.
    FormatData,
    /// The sync of the data directory, which makes the names of the format file and the subdirectories durable before
    /// use.
    Root,
    /// The sync of the directories above a new data directory, before it is used.
    Parent,
}

impl WhichSync {
    #[cfg(feature = "planted")]
    pub const ALL: [Self; 8] = [
        Self::Journal,
        Self::SegmentData,
        Self::RecoveredSegment,
        Self::DeadRecords,
        Self::SegmentDirectory,
        Self::FormatData,
        Self::Root,
        Self::Parent,
    ];

    /// Describes this sync for an error message, as in "syncing the journal".
    const fn doing(self) -> &'static str {
        match self {
            Self::Journal => "syncing the journal",
            Self::SegmentData | Self::RecoveredSegment => "syncing a segment",
            Self::DeadRecords => "syncing removed chunks",
            Self::FormatData => "syncing the format file",
            Self::SegmentDirectory | Self::Root | Self::Parent => "syncing a directory",
        }
    }

    /// Whether this sync recurs while the store runs, so that `unsafe_no_sync` omits it. All other syncs happen once,
    /// when the store is opened: omitting them would save nothing, and could make the directory unusable.
    fn is_of_writes(self) -> bool {
        match self {
            Self::Journal | Self::SegmentData | Self::DeadRecords | Self::SegmentDirectory => true,
            Self::RecoveredSegment | Self::FormatData | Self::Root | Self::Parent => false,
        }
    }
}

/// Is notified of every file creation, rename, removal and sync, so that a test can compute what a power cut would leave.
#[cfg(feature = "planted")]
pub trait Observer: Send + Sync {
    fn created(&self, path: &Path);
    fn renamed(&self, from: &Path, to: &Path);
    fn removed(&self, _path: &Path) {}
    /// A sync of this file or directory begins. It covers everything written before.
    fn sync_begins(&self, path: &Path);
    /// The sync of this file or directory has succeeded.
    fn sync_ended(&self, path: &Path);
}

/// A cloneable [`Observer`] of file operations, which tests put into [`crate::Options`].
#[cfg(feature = "planted")]
#[derive(Clone)]
pub struct SharedObserver(pub Arc<dyn Observer>);

#[cfg(feature = "planted")]
impl std::fmt::Debug for SharedObserver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SharedObserver")
    }
}

/// The handle through which the store creates, renames and syncs files. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Disk {
    pub(crate) unsafe_no_sync: bool,
    pub(crate) watchdog: Watchdog,
    /// The I/O queue of the disk that holds the segments. `row_queue` is that of the rows' disk, which is usually the
    /// same.
    pub(crate) queue: Arc<DiskQueue>,
    pub(crate) row_queue: Arc<DiskQueue>,
    /// What the probes have found on the disk of the segments, and on the metadata device if there is one.
    pub(crate) probe: Arc<ProbeResults>,
    pub(crate) metadata_probe: Arc<ProbeResults>,
    /// Set by each sync of a segment, so that the module `metadata::generation` learns that the data disk has changed.
    pub(crate) have_segments_changed: Arc<AtomicBool>,
    #[cfg(feature = "planted")]
    pub(crate) skip_sync: Option<WhichSync>,
    #[cfg(feature = "planted")]
    pub(crate) observer: Option<SharedObserver>,
}

#[cfg_attr(
    not(feature = "planted"),
    expect(clippy::unused_self, reason = "the tests' build keeps its switches here")
)]
impl Disk {
    /// Creates a directory that only its owner may enter, because the files below it, which others
    /// could read, contain objects and the secrets of access keys. Its parent must exist.
    pub(crate) fn create_dir(&self, path: &Path) -> io::Result<()> {
        DirBuilder::new().mode(0o700).create(path)?;
        #[cfg(feature = "planted")]
        self.observe(|observer| observer.created(path));
        Ok(())
    }

    /// Creates a file for reading and writing. It must not exist.
    pub(crate) fn create_new(&self, path: &Path) -> io::Result<File> {
        let file = OpenOptions::new().read(true).write(true).create_new(true).open(path)?;
        #[cfg(feature = "planted")]
        self.observe(|observer| observer.created(path));
        Ok(file)
    }

    pub(crate) fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)?;
        #[cfg(feature = "planted")]
        self.observe(|observer| observer.renamed(from, to));
        Ok(())
    }

    /// Replaces a small file atomically. The caller must sync the directory.
    pub(crate) fn replace(&self, path: &Path, text: &str) -> io::Result<()> {
        let aside = path.with_extension("new");
        self.remove_if_present(&aside)?;
        let mut file = self.create_new(&aside)?;
        file.write_all(text.as_bytes())?;
        self.sync_data(WhichSync::FormatData, &aside, &file)?;
        self.rename(&aside, path)
    }

    pub(crate) fn remove_if_present(&self, path: &Path) -> io::Result<()> {
        match self.watchdog.watch("removing a file", || fs::remove_file(path)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            removed => removed?,
        }
        #[cfg(feature = "planted")]
        self.observe(|observer| observer.removed(path));
        Ok(())
    }

    /// Syncs all ancestors of a new directory, so that its path survives a power cut.
    pub(crate) fn sync_ancestors(&self, path: &Path) -> io::Result<()> {
        for directory in fs::canonicalize(path)?.ancestors().skip(1) {
            match self.sync_dir(WhichSync::Parent, directory) {
                // Stops at a directory that this process may not read, because it cannot have created that one.
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => break,
                // Ignores file systems that cannot sync a directory (proc, some mounts).
                Err(error) if error.kind() == io::ErrorKind::InvalidInput => {}
                other => other?,
            }
        }
        Ok(())
    }

    /// Makes a file's bytes durable, and its metadata as far as they are needed to read them
    /// (fdatasync).
    pub(crate) fn sync_data(&self, which: WhichSync, path: &Path, file: &File) -> io::Result<()> {
        let _turn = (which == WhichSync::Journal).then(|| self.row_queue.enter(DiskClass::Client, Lane::Write));
        self.sync(which, path, || file.sync_data())
    }

    /// Syncs a file and drops it from the page cache, so that a start reads what is on the disk.
    ///
    /// If the disk refuses a write, Linux keeps the new bytes in memory and marks them as clean. A
    /// reader takes them for stored, and the next sync succeeds because nothing is left to write.
    pub(crate) fn drop_page_cache(&self, which: WhichSync, path: &Path, file: &File) -> io::Result<()> {
        self.sync_data(which, path, file)?;
        // Ignores a failure: if the kernel cannot drop the cached pages, they are all that the start can read.
        let _ = rustix::fs::fadvise(file, 0, None, Advice::DontNeed);
        Ok(())
    }

    /// Makes the names in a directory durable.
    pub(crate) fn sync_dir(&self, which: WhichSync, path: &Path) -> io::Result<()> {
        self.sync(which, path, || File::open(path)?.sync_all())
    }

    #[cfg_attr(not(feature = "planted"), expect(unused_variables, reason = "only tests watch"))]
    fn sync(&self, which: WhichSync, path: &Path, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        if matches!(which, WhichSync::SegmentData | WhichSync::DeadRecords) {
            self.have_segments_changed.store(true, Ordering::Relaxed);
        }
        if self.unsafe_no_sync && which.is_of_writes() {
            return Ok(());
        }
        #[cfg(feature = "planted")]
        if self.skip_sync == Some(which) {
            return Ok(());
        }
        #[cfg(feature = "planted")]
        self.observe(|observer| observer.sync_begins(path));
        self.watchdog.watch(which.doing(), sync)?;
        #[cfg(feature = "planted")]
        self.observe(|observer| observer.sync_ended(path));
        Ok(())
    }

    #[cfg(feature = "planted")]
    fn observe(&self, notify: impl FnOnce(&dyn Observer)) {
        if let Some(observer) = &self.observer {
            notify(observer.0.as_ref());
        }
    }
}
