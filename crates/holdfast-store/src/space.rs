//! Tracks the free space of a disk, and decides which writes are refused.
//!
//! A reserve stays free, so that deletes, merges and the journal never meet a full disk, because an engine that cannot
//! write its journal or merge its tables must stop. The first half of the reserve is closed to clients, the second half
//! to other nodes, too. Deletions may use nearly all.
//!
//! `statvfs` is called at most once a second, earlier if much was written, and never while nothing is written.
//!
//! A file system that refuses writes is full whatever it reports, until a trial of the probe succeeds.
//!
//! A store with a metadata device is full when either device is. Deletions need room only on the device of the rows.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use holdfast_core::types::storage::{RESERVE_BYTES_MIN, default_reserve_bytes, witness_reserve_bytes};
use tracing::{info, warn};

use crate::ballast::Ballast;
use crate::probe::{ProbeResults, WriteRefusal, reports_no_inodes};

/// With fewer free bytes, even deletions are refused, because the journal must never meet a full disk.
const DELETION_BYTES_MIN: u64 = 1 << 20;
/// How long the free space that `statvfs` has reported is cached.
const BELIEVED_MS: u64 = 1000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DiskBytes {
    /// The bytes of the file system that are in use, or reserved for other users.
    pub used: u64,
    pub total: u64,
    /// The bytes that a store on this disk leaves free.
    pub reserve: u64,
}

impl DiskBytes {
    /// A disk with the default reserve.
    #[must_use]
    pub fn new(used: u64, total: u64) -> Self {
        let reserve = default_reserve_bytes(total);
        Self { used, total, reserve }
    }

    /// The same disk with the reserve that an operator has set, if any.
    #[must_use]
    pub fn with_reserve(self, reserve_bytes: Option<u64>) -> Self {
        let reserve = reserve_bytes.unwrap_or(self.reserve);
        Self { reserve, ..self }
    }

    /// Measures the file system at `path`. Returns `None` if `statvfs` fails, or the file system has no size.
    pub(crate) fn of(path: &Path) -> Option<Self> {
        let disk = rustix::fs::statvfs(path).ok().filter(|disk| disk.f_blocks > 0)?;
        let total = disk.f_blocks.saturating_mul(disk.f_frsize);
        let used = total.saturating_sub(disk.f_bavail.saturating_mul(disk.f_frsize));
        Some(Self::new(used, total))
    }

    #[must_use]
    pub const fn free(self) -> u64 {
        self.total.saturating_sub(self.used)
    }

    /// The free bytes beyond the reserve.
    #[must_use]
    pub const fn usable(self) -> u64 {
        self.free().saturating_sub(self.reserve)
    }

    /// Whether only the reserve is free, so that a store on this disk refuses new data. A store may refuse earlier, to
    /// leave room for merges.
    #[must_use]
    pub const fn has_only_reserve(self) -> bool {
        self.free() < self.reserve
    }
}

/// A function from the disk's reserve to the free bytes that clients must leave for merges and flushes.
type Headroom = Box<dyn Fn(u64) -> u64 + Send + Sync>;

/// The cached free space of a disk, which threads read without locks.
pub(crate) struct FreeSpace {
    /// The directory of the segments, or of the rows on a metadata device.
    pub(crate) path: PathBuf,
    /// The device number of the file system. It is read only once, because `stat` may block on a hung disk.
    pub(crate) device: Option<u64>,
    pub(crate) reserve_bytes: Option<u64>,
    headroom: Headroom,
    started: Instant,
    /// When `statvfs` was last called, in milliseconds since `started` plus one. 0: never.
    asked_ms: AtomicU64,
    nearly_full: AtomicBool,
    full: AtomicBool,
    exhausted: AtomicBool,
    refuses_deletions: AtomicBool,
    /// Whether the disk was full at any time since the store was opened.
    was_full: AtomicBool,
    ballast: Option<Ballast>,
    probe: Arc<ProbeResults>,
    /// Bytes written since the free space was last measured.
    written: AtomicU64,
    /// After this many written bytes, the free space is measured again before its cached value expires.
    written_max: u64,
    /// How many stores write to this disk at once.
    pub(crate) store_count: u64,
    pub(crate) metadata: Option<Box<Self>>,
}

impl FreeSpace {
    pub(crate) fn new(path: PathBuf, reserve_bytes: Option<u64>, headroom: Headroom) -> Self {
        Self {
            device: std::fs::metadata(&path).ok().map(|directory| directory.dev()),
            written_max: DiskBytes::of(&path)
                .map_or(u64::MAX, |disk| disk.with_reserve(reserve_bytes).reserve)
                .min(RESERVE_BYTES_MIN)
                / 8,
            path,
            reserve_bytes,
            headroom,
            started: Instant::now(),
            asked_ms: AtomicU64::new(0),
            nearly_full: AtomicBool::new(false),
            full: AtomicBool::new(false),
            exhausted: AtomicBool::new(false),
            refuses_deletions: AtomicBool::new(false),
            was_full: AtomicBool::new(false),
            ballast: None,
            probe: Arc::default(),
            store_count: 1,
            metadata: None,
            written: AtomicU64::new(0),
        }
    }

    pub(crate) fn with_ballast(self, ballast: Option<Ballast>) -> Self {
        Self { ballast, ..self }
    }

    pub(crate) fn with_probe(self, probe: &Arc<ProbeResults>) -> Self {
        let probe = Arc::clone(probe);
        Self { probe, ..self }
    }

    /// Counts the disk as full if it has refused a write for lack of room, although it reports free bytes.
    pub(crate) fn note_failed_write(&self, error: &io::Error) {
        self.ask();
        if !self.full.load(Ordering::Relaxed) {
            self.probe.note_failed_write(&self.path, error);
        }
    }

    /// Why the disk or the metadata device refuses writes although it reports free bytes.
    pub(crate) fn refusal(&self) -> Option<WriteRefusal> {
        self.probe.refusal().or_else(|| self.metadata.as_ref()?.refusal())
    }

    /// The free space of the disk that holds the rows.
    pub(crate) fn of_rows(&self) -> &Self {
        self.metadata.as_deref().unwrap_or(self)
    }

    pub(crate) fn refuses_deletions(&self) -> bool {
        self.is_exhausted() && self.of_rows().refuses_deletions.load(Ordering::Relaxed)
    }

    /// Whether lack of space may be why the store failed. fjall reports a failed merge only at the
    /// next write and without its cause, and by then there may be room again.
    pub(crate) fn may_explain_failure(&self) -> bool {
        self.was_full.load(Ordering::Relaxed)
            || self.refusal().is_some()
            || reports_no_inodes(&self.path)
            || self.disk_bytes().is_some_and(DiskBytes::has_only_reserve)
            || self.metadata.as_deref().is_some_and(Self::may_explain_failure)
    }

    /// Whether the disk has only its reserve left, or refuses writes.
    pub(crate) fn is_full(&self) -> bool {
        let now_ms = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX - 1) + 1;
        let asked_ms = self.asked_ms.load(Ordering::Relaxed);
        let stale = asked_ms == 0 || now_ms.saturating_sub(asked_ms) >= BELIEVED_MS;
        let much = self.written.load(Ordering::Relaxed) > self.written_max / self.store_count;
        if (stale || much)
            && self
                .asked_ms
                .compare_exchange(asked_ms, now_ms, Ordering::Relaxed, Ordering::Relaxed)
                .is_ok()
        {
            self.written.store(0, Ordering::Relaxed);
            self.ask();
        }
        self.metadata.as_deref().is_some_and(Self::is_full)
            || self.full.load(Ordering::Relaxed)
            || self.probe.refusal().is_some()
    }

    /// Whether the disk has less free space than a witness keeps for records.
    pub(crate) fn is_nearly_full(&self) -> bool {
        self.is_full() || self.nearly_full.load(Ordering::Relaxed)
    }

    /// Whether the disk has less than half of its reserve left.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.is_full()
            && [self, self.of_rows()]
                .iter()
                .any(|disk| disk.exhausted.load(Ordering::Relaxed))
    }

    /// Measures the disk now with `statvfs`. Returns `None` if its size is unknown.
    pub(crate) fn disk_bytes(&self) -> Option<DiskBytes> {
        DiskBytes::of(&self.path).map(|disk| disk.with_reserve(self.reserve_bytes))
    }

    /// Counts written bytes, which trigger an early check of the free space, so that a fast writer cannot use up the
    /// reserve within a second.
    pub(crate) fn wrote(&self, bytes: u64) {
        self.written.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Measures the free space now, updates which writes are refused, and removes or creates the ballast file.
    pub(crate) fn ask(&self) {
        let (full, exhausted) = match rustix::fs::statvfs(&self.path) {
            // A file system without a size never counts as full. ramfs and some FUSE file systems report no free block,
            // however much they accept.
            Ok(disk) if disk.f_blocks == 0 => (false, false),
            Ok(disk) => {
                let total = disk.f_blocks.saturating_mul(disk.f_frsize);
                let free = disk.f_bavail.saturating_mul(disk.f_frsize);
                self.nearly_full
                    .store(free < witness_reserve_bytes(total), Ordering::Relaxed);
                let reserve = self.reserve_bytes.unwrap_or_else(|| default_reserve_bytes(total));
                let free = free + self.ballast.as_ref().map_or(0, |ballast| ballast.adjust(free, reserve));
                self.refuses_deletions
                    .store(free < DELETION_BYTES_MIN, Ordering::Relaxed);
                // Applies the headroom for merges only to clients' writes. Deletes must continue, or nothing would ever
                // free space.
                let headroom = (self.headroom)(reserve).max(reserve);
                (free < headroom, free < reserve / 2)
            }
            Err(error) => {
                // Assumes that the disk has room if `statvfs` fails. A disk that is really full will fail the write.
                warn!(%error, path = %self.path.display(), "the free space of the disk is unknown");
                (false, false)
            }
        };
        self.was_full.fetch_or(full, Ordering::Relaxed);
        if self.exhausted.swap(exhausted, Ordering::Relaxed) != exhausted && exhausted {
            warn!(path = %self.path.display(), "less than half of the reserve of free disk space is left: writes from other nodes are refused, too");
        }
        if self.full.swap(full, Ordering::Relaxed) != full {
            if full {
                warn!(path = %self.path.display(), "only the reserve of free disk space is left: new data from clients is refused");
            } else {
                info!(path = %self.path.display(), "there is enough free disk space again: new data is accepted");
            }
        }
    }
}

/// The ballast of the store in this directory. If the disk is full, the file is removed at once,
/// because opening the store needs room.
pub(crate) fn open_ballast(directory: &Path, reserve_bytes: Option<u64>) -> Ballast {
    let ballast = Ballast(directory.join("BALLAST"));
    if let Some(disk) = DiskBytes::of(directory) {
        ballast.adjust(disk.free(), disk.with_reserve(reserve_bytes).reserve);
    }
    ballast
}

#[cfg(test)]
mod tests {
    use super::{FreeSpace, default_reserve_bytes};

    #[test]
    fn the_reserve_follows_the_disk() {
        assert_eq!(default_reserve_bytes(1 << 30), (1 << 30) / 10);
        assert_eq!(default_reserve_bytes(10 << 30), 512 << 20);
        assert_eq!(default_reserve_bytes(1000 << 30), 10 << 30);
        assert_eq!(default_reserve_bytes(20_000 << 30), 10 << 30);
    }

    #[test]
    fn either_device_makes_a_store_full() {
        let space = |reserve_bytes| FreeSpace::new(std::env::temp_dir(), Some(reserve_bytes), Box::new(|_| 0));
        for (of_segments, of_rows) in [(0, 0), (u64::MAX, 0), (0, u64::MAX)] {
            let mut both = space(of_segments);
            both.metadata = Some(Box::new(space(of_rows)));
            assert_eq!([both.is_full(), both.is_exhausted()], [of_segments != of_rows; 2]);
            assert_eq!(both.of_rows().is_full(), of_rows > 0);
        }
    }

    /// On ramfs every write was refused, because a file system without a size counted as full. procfs has none either.
    #[test]
    #[cfg(target_os = "linux")]
    fn a_file_system_without_a_size_is_not_full() {
        let space = FreeSpace::new("/proc".into(), None, Box::new(|_| 1));
        assert!(!space.is_full() && !space.may_explain_failure());
        assert_eq!(space.disk_bytes(), None);
    }

    #[test]
    fn a_reserve_larger_than_the_disk_means_full() {
        let path = std::env::temp_dir();
        let space = |path, reserve_bytes| FreeSpace::new(path, reserve_bytes, Box::new(|_| 0));
        let none_left = space(path.clone(), Some(u64::MAX));
        assert!(none_left.is_full() && none_left.is_exhausted());
        let all_left = space(path.clone(), Some(0));
        assert!(!all_left.is_full() && !all_left.is_exhausted());
        let free = {
            let disk = rustix::fs::statvfs(&path).expect("a directory");
            disk.f_bavail * disk.f_frsize
        };
        let half_left = space(path.clone(), Some(free + free / 2));
        assert!(half_left.is_full() && !half_left.is_exhausted());
        let wanted_for_merges = FreeSpace::new(path, None, Box::new(|_| u64::MAX));
        assert!(wanted_for_merges.is_full());
    }
}
