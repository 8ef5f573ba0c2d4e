//! The disk probe: periodically writes, syncs and reads one page, so that an idle store notices a disk that was pulled
//! or unmounted, has become read-only, or hangs (rule K3). It runs only if the watchdog does.
//!
//! The file `PROBE` is opened by its path each time, because an open file outlives a lazy unmount. Its content means
//! nothing, so its sync is not among those that the module `disk` names.
//!
//! A disk that may sleep is probed only after something else has used it, and otherwise once a day (rule K8). In between,
//! the probe asks only what the kernel knows without the disk.
//!
//! The probe also decides whether a file system refuses writes although it reports free bytes. Only a trial can tell,
//! because some file systems report no free inodes and need none.

use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use holdfast_core::types::disk_class::DiskClass;
use parking_lot::Mutex;
use rustix::fs::{Advice, major, minor};
use tracing::{info, warn};

use crate::completions::StoreFailure;
use crate::disk_queue::{DiskQueue, Lane};
use crate::watchdog::{Watchdog, is_disk_fault};

/// The number of disk probes within the timeout of one disk operation, which gives one every 10 s under rule K3.
const PROBES_PER_TIME_MAX: u32 = 6;
/// A sleeping disk is probed after this many timeouts of a disk operation, which is a day under rule K3.
const TIMES_MAX_ASLEEP: u32 = 24 * 60;
/// The probe writes a whole page, so that the kernel need not read the page first.
const PAGE_BYTES: usize = 4096;
/// A file system that has refused a write must take this many MiB, which is two chunks, before it gets data again.
const TRIAL_MIB: usize = 8;

/// Why a file system refuses writes although it reports free bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WriteRefusal {
    NoInodes,
    Quota,
    /// The file system gives no reason. It may have no room for its own metadata, or lie in a pool that is full.
    NoSpace,
}

/// What the probe of one device has found.
#[derive(Debug, Default)]
pub(crate) struct ProbeResults {
    refusal: Mutex<Option<WriteRefusal>>,
    tested: Mutex<Option<Instant>>,
}

impl ProbeResults {
    pub(crate) fn refusal(&self) -> Option<WriteRefusal> {
        *self.refusal.lock()
    }

    /// How long ago the device has last passed the probe, or the store was opened. `None` if no probe runs.
    pub(crate) fn age(&self) -> Option<Duration> {
        self.tested.lock().map(|tested| tested.elapsed())
    }

    /// Records that a write below `path` has failed. Other errors than a lack of room are ignored, and so are all
    /// while no probe runs, because only the probe ends a refusal.
    pub(crate) fn note_failed_write(&self, path: &Path, error: &io::Error) {
        let refusal = match error.kind() {
            _ if self.age().is_none() => return,
            io::ErrorKind::QuotaExceeded => WriteRefusal::Quota,
            io::ErrorKind::StorageFull if reports_no_inodes(path) => WriteRefusal::NoInodes,
            io::ErrorKind::StorageFull => WriteRefusal::NoSpace,
            _ => return,
        };
        if self.refusal.lock().replace(refusal).is_none() {
            warn!(path = %path.display(), ?refusal, "the file system refuses writes, so the disk counts as full");
        }
    }
}

pub(crate) struct Probe {
    pub directory: PathBuf,
    pub doing: &'static str,
    pub watchdog: Watchdog,
    pub results: Arc<ProbeResults>,
    /// The queue of the disk, if the disk may sleep.
    pub sleeping: Option<Arc<DiskQueue>>,
}

impl Probe {
    /// Starts the thread that probes the disk. Nobody joins the thread, because it may hang.
    pub(crate) fn start(self, time_max: Duration) -> io::Result<()> {
        let find_device = || fs::metadata(&self.directory);
        let device = self.watchdog.watch("opening the store", find_device)?.dev();
        *self.results.tested.lock() = Some(Instant::now());
        // A node that restarts for lack of inodes may not live until its first probe.
        self.watchdog.watch("opening the store", || self.try_new_file());
        let builder = thread::Builder::new().name("store-probe".into());
        builder.spawn(move || self.run(device, time_max)).map(drop)
    }

    fn run(&self, device: u64, time_max: Duration) {
        // File systems that span devices, such as btrfs and ZFS, have no such entry.
        let block_device = PathBuf::from(format!("/sys/dev/block/{}:{}", major(device), minor(device)));
        let block_device = Some(block_device).filter(|path| self.sleeping.is_some() && path.exists());
        let idle_since = || self.sleeping.as_ref().and_then(|queue| queue.idle_since());
        // When the last probe has ended, on the clock of the queue.
        let mut probed = None;
        while self.watchdog.sleep(time_max / PROBES_PER_TIME_MAX) {
            let is_asleep = probed.is_some()
                && idle_since() == probed
                && self.results.age() < Some(time_max * TIMES_MAX_ASLEEP)
                && self.results.refusal().is_none();
            // The turn tells the queue that the disk may have to spin up.
            let queue = self.sleeping.as_ref().filter(|_| !is_asleep);
            let turn = queue.map(|queue| queue.enter(DiskClass::Client, Lane::Write));
            let outcome = self.watchdog.watch(self.doing, || {
                if fs::metadata(&self.directory)?.dev() != device {
                    return Ok(Some("another file system is now at its path"));
                }
                if block_device.as_ref().is_some_and(|path| !path.exists()) {
                    return Ok(Some("its block device is gone"));
                }
                if is_asleep {
                    Ok(None)
                } else {
                    self.test().map(|()| None)
                }
            });
            drop(turn);
            probed = if is_asleep { probed } else { idle_since() };
            match outcome {
                Ok(Some(cause)) => self.watchdog.fail(StoreFailure::once(self.doing, &cause)),
                Err(error) if is_disk_fault(&error) => self.watchdog.fail(StoreFailure::of_io(self.doing, &error)),
                Ok(None) | Err(_) => {}
            }
        }
    }

    /// Begins or ends a refusal of writes, if there is a sign of one.
    fn try_new_file(&self) {
        let was_refused = self.results.refusal().is_some();
        if was_refused || reports_no_inodes(&self.directory) {
            match write_new_file(&self.directory, if was_refused { TRIAL_MIB } else { 0 }) {
                Ok(()) if self.results.refusal.lock().take().is_some() => {
                    info!(path = %self.directory.display(), "the file system accepts writes again");
                }
                Ok(()) => {}
                Err(error) => self.results.note_failed_write(&self.directory, &error),
            }
        }
    }

    fn test(&self) -> io::Result<()> {
        self.try_new_file();
        write_and_read_page(&self.directory)?;
        *self.results.tested.lock() = Some(Instant::now());
        Ok(())
    }
}

pub(crate) fn reports_no_inodes(path: &Path) -> bool {
    rustix::fs::statvfs(path).is_ok_and(|disk| disk.f_files > 0 && disk.f_favail == 0)
}

/// Creates a file, writes bytes that do not compress, and leaves nothing behind.
fn write_new_file(directory: &Path, mib: usize) -> io::Result<()> {
    let path = directory.join("PROBE.new");
    let mut file = File::create(&path)?;
    fs::remove_file(&path)?;
    let random = RandomState::new();
    for number in 0..mib {
        let words = (0..1 << 17).flat_map(|at: u32| random.hash_one((number, at)).to_le_bytes());
        file.write_all(&Vec::from_iter(words))?;
    }
    file.sync_data()
}

fn write_and_read_page(directory: &Path) -> io::Result<()> {
    let mut options = File::options();
    options.read(true).write(true).create(true).truncate(false);
    let (file, mut page) = (options.open(directory.join("PROBE"))?, [0; PAGE_BYTES]);
    file.write_all_at(&page, 0)?;
    file.sync_data()?;
    // Evicts the page, so that the read reaches the disk. If the kernel keeps it, only the write is tested.
    let _ = rustix::fs::fadvise(&file, 0, None, Advice::DontNeed);
    file.read_exact_at(&mut page, 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::watchdog::tests::watchdog;

    fn start(name: &str, watchdog: &Watchdog, sleeping: Option<Arc<DiskQueue>>) -> (PathBuf, Arc<ProbeResults>) {
        let directory = std::env::temp_dir().join(format!("holdfast-probe-{name}-{}", std::process::id()));
        fs::create_dir_all(&directory).expect("a directory");
        let results = Arc::<ProbeResults>::default();
        let probe = Probe {
            directory: directory.clone(),
            doing: "testing",
            watchdog: watchdog.clone(),
            results: Arc::clone(&results),
            sleeping,
        };
        probe.start(Duration::from_millis(60)).expect("started");
        (directory, results)
    }

    fn wait_until(is_true: impl Fn() -> bool) {
        while !is_true() {
            thread::sleep(Duration::from_millis(1));
        }
    }

    #[test]
    fn an_idle_store_notices_that_its_directory_is_gone() {
        for sleeping in [None, Some(DiskQueue::new(None))] {
            let (owner, reports) = watchdog(Duration::from_secs(3600));
            let (directory, _) = start("gone", &owner.0, sleeping);
            wait_until(|| directory.join("PROBE").exists());
            let moved = directory.with_extension("moved");
            fs::rename(&directory, &moved).expect("renamed");
            let failure = reports.recv().expect("reported");
            assert!(!failure.is_hung && failure.cause.contains("os error 2"), "{failure}");
            fs::remove_dir_all(&moved).expect("removed");
        }
    }

    #[test]
    fn a_sleeping_disk_is_probed_only_after_a_use() {
        let ((owner, _reports), queue) = (watchdog(Duration::from_secs(3600)), DiskQueue::new(None));
        let (directory, _) = start("asleep", &owner.0, Some(Arc::clone(&queue)));
        let file = directory.join("PROBE");
        wait_until(|| file.exists());
        fs::remove_file(&file).expect("removed");
        thread::sleep(Duration::from_millis(200));
        assert!(!file.exists());
        wait_until(|| queue.run(DiskClass::Client, Lane::Read, || file.exists()));
        drop(owner);
        let _ = fs::remove_dir_all(&directory);
    }

    #[test]
    fn a_refusal_ends_when_a_trial_succeeds() {
        let (owner, _reports) = watchdog(Duration::from_secs(3600));
        let (directory, results) = start("refused", &owner.0, None);
        let blocked = directory.join("PROBE.new");
        fs::create_dir(&blocked).expect("made");
        results.note_failed_write(&directory, &io::ErrorKind::PermissionDenied.into());
        assert_eq!(results.refusal(), None);
        results.note_failed_write(&directory, &io::ErrorKind::QuotaExceeded.into());
        thread::sleep(Duration::from_millis(100));
        assert_eq!(results.refusal(), Some(WriteRefusal::Quota));
        fs::remove_dir(&blocked).expect("removed");
        wait_until(|| results.refusal().is_none());
        drop(owner);
        let _ = fs::remove_dir_all(&directory);
    }
}
