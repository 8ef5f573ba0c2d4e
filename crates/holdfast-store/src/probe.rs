//! The disk probe: periodically writes, syncs and reads one page, so that an idle store notices a disk that was pulled
//! or unmounted, has become read-only, or hangs (rule K3). It runs only if the watchdog does.
//!
//! The file `PROBE` is opened by its path each time, because an open file outlives a lazy unmount. Its content means
//! nothing, so its sync is not among those that the module `disk` names.
//!
//! **Weak**: a hard disk that is probed never spins down.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::thread;
use std::time::Duration;

use rustix::fs::Advice;

use crate::completions::StoreFailure;
use crate::watchdog::{Watchdog, is_disk_fault};

/// The number of disk probes within the timeout of one disk operation, which gives one every 10 s under rule K3.
const PROBES_PER_TIME_MAX: u32 = 6;
/// The probe writes a whole page, so that the kernel need not read the page first.
const PAGE_BYTES: usize = 4096;

/// Starts the thread that probes the disk. Nobody joins the thread, because it may hang.
pub(crate) fn start(directory: &Path, doing: &'static str, watchdog: &Watchdog, time_max: Duration) -> io::Result<()> {
    let (directory, watchdog) = (directory.to_owned(), watchdog.clone());
    let device = watchdog.watch("opening the store", || fs::metadata(&directory))?.dev();
    let run = move || {
        while watchdog.sleep(time_max / PROBES_PER_TIME_MAX) {
            match watchdog.watch(doing, || probe(&directory, device)) {
                Ok(true) => {}
                Ok(false) => watchdog.fail(StoreFailure::once(doing, &"another file system is now at its path")),
                Err(error) if is_disk_fault(&error) => watchdog.fail(StoreFailure::of_io(doing, &error)),
                Err(_) => {}
            }
        }
    };
    thread::Builder::new().name("store-probe".into()).spawn(run).map(drop)
}

/// Writes, syncs and reads one page. Returns false if the directory is no longer on `device`.
fn probe(directory: &Path, device: u64) -> io::Result<bool> {
    if fs::metadata(directory)?.dev() != device {
        return Ok(false);
    }
    let mut options = File::options();
    options.read(true).write(true).create(true).truncate(false);
    let (file, mut page) = (options.open(directory.join("PROBE"))?, [0; PAGE_BYTES]);
    file.write_all_at(&page, 0)?;
    file.sync_data()?;
    // Evicts the page, so that the read reaches the disk. If the kernel keeps it, only the write is tested.
    let _ = rustix::fs::fadvise(&file, 0, None, Advice::DontNeed);
    file.read_exact_at(&mut page, 0).map(|()| true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::watchdog::tests::watchdog;

    #[test]
    fn an_idle_store_notices_that_its_directory_is_gone() {
        let directory = std::env::temp_dir().join(format!("holdfast-probe-{}", std::process::id()));
        fs::create_dir_all(&directory).expect("a directory");
        let device = fs::metadata(&directory).expect("there").dev();
        assert!(probe(&directory, device).expect("a sound disk"));
        assert!(!probe(&directory, device + 1).expect("a sound disk"));
        let (owner, reports) = watchdog(Duration::from_secs(3600));
        start(&directory, "testing", &owner.0, Duration::from_millis(6)).expect("started");
        let moved = directory.with_extension("moved");
        fs::rename(&directory, &moved).expect("renamed");
        let failure = reports.recv().expect("reported");
        assert!(!failure.is_hung && failure.cause.contains("os error 2"), "{failure}");
        fs::remove_dir_all(&moved).expect("removed");
    }
}
