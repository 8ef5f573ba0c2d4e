//! The generation: a counter on both the data disk and the metadata device, which shows whether one of them was rolled
//! back alone.
//!
//! It rises at each start and clean stop, and soon after the segments have changed. The rows get the next odd number,
//! then the segments get the following even number, and then the rows get that too. So no crash leaves a difference
//! above one. Each write overwrites part of one sector, and needs no free space.
//!
//! **Weak**: a snapshot from the last seconds before a crash goes unnoticed. The start finds old segments too short
//! (rule R2), but only peers can expose old rows (rule S1).

use std::ffi::OsStr;
use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;
use tracing::warn;

use crate::disk::{Disk, WhichSync};
use crate::open_error::{MetadataFault, OpenError, read_twice};
use crate::rows_link::{LINK_FILE, OWNER_FILE, generation_line, split_generation};

/// How often the generation counter rises while the segments change. Each rise costs the hard disk a sync, and rule S1
/// does not notice a more recent snapshot either.
const RISE_EVERY: Duration = Duration::from_secs(10);

/// The directory of one store on a metadata device, which this process has locked.
pub(super) struct MetadataDir {
    pub path: PathBuf,
    /// The generation counter in the file `OWNER` when the directory was opened.
    pub generation: u64,
    owner: File,
}

impl MetadataDir {
    /// Locks a store's directory on a metadata device. Returns `None` if the directory is missing or was never
    /// completed, or its file `OWNER` is damaged.
    pub(super) fn open(path: &Path) -> Result<Option<Self>, OpenError> {
        let (failed, path) = (|error| OpenError::from_io(path, error), path.to_owned());
        let owner = match File::options().read(true).write(true).open(path.join(OWNER_FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened.map_err(failed)?,
        };
        match owner.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(OpenError::Locked { path }),
            Err(TryLockError::Error(error)) => return Err(failed(error)),
        }
        let file = path.join(OWNER_FILE);
        let bytes = match read_twice(&file, || fs::read(&file)) {
            Err(OpenError::Damaged { .. }) => return Ok(None),
            read => read?,
        };
        let own_name = path.file_name().unwrap_or_default();
        match str::from_utf8(&bytes).ok().and_then(split_generation) {
            Some((generation, name)) if own_name == name => Ok(Some(Self {
                path,
                generation,
                owner,
            })),
            Some((_, name)) if !is_misspelled(own_name, name.as_ref()) => Err(MetadataFault::Foreign.at(&path)),
            _ => Ok(None),
        }
    }

    /// Marks a directory on a metadata device as complete, by writing its file `OWNER`. Its rows must be durable
    /// already.
    pub(super) fn complete(disk: &Disk, path: &Path, generation: u64) -> io::Result<()> {
        let name = path.file_name().unwrap_or_default().display();
        disk.sync_dir(WhichSync::Root, path)?;
        disk.replace(
            &path.join(OWNER_FILE),
            &format!("{}{name}\n", generation_line(generation)),
        )?;
        // Syncs the ancestors too, because the operator may have created the directory of `--metadata` a moment ago.
        disk.sync_dir(WhichSync::Root, path)?;
        disk.sync_ancestors(path)
    }
}

/// Whether two directory names differ in exactly one byte, which indicates corruption. The names of different stores
/// end in 16 random digits, so they differ in more.
fn is_misspelled(one: &OsStr, other: &OsStr) -> bool {
    let pairs = one.as_encoded_bytes().iter().zip(other.as_encoded_bytes());
    one.len() == other.len() && pairs.filter(|(one, other)| one != other).count() == 1
}

/// The generation counter of an open store. It writes through open files, which stay on their devices after a lazy
/// unmount.
pub(crate) struct Generation {
    disk: Disk,
    of_rows: (PathBuf, File),
    of_segments: (PathBuf, File),
    number: Mutex<u64>,
}

impl Generation {
    /// Raises the generation counter, and starts the thread that keeps raising it. The thread ends some seconds after
    /// the result is dropped.
    pub(super) fn start(disk: &Disk, root: &Path, rows: MetadataDir, number: u64) -> io::Result<Arc<Self>> {
        let link = File::options().write(true).open(root.join(LINK_FILE))?;
        let generation = Arc::new(Self {
            disk: disk.clone(),
            of_rows: (rows.path.join(OWNER_FILE), rows.owner),
            of_segments: (root.join(LINK_FILE), link),
            number: Mutex::new(number),
        });
        // Writes and syncs the current number again, because a killed process may have left it only in the page cache.
        generation.write(&generation.of_segments, number)?;
        generation.raise()?;
        let weak = Arc::downgrade(&generation);
        thread::Builder::new()
            .name("store-generation".into())
            .spawn(move || Self::follow_segments(&weak))?;
        Ok(generation)
    }

    fn follow_segments(weak: &Weak<Self>) {
        loop {
            thread::sleep(RISE_EVERY);
            let Some(generation) = weak.upgrade() else { return };
            if generation.disk.have_segments_changed.swap(false, Ordering::Relaxed) {
                generation.raise_or_warn();
            }
        }
    }

    /// Raises the generation counter, and only logs a failure: no data is lost by it, and the store detects a broken
    /// disk by itself.
    pub(crate) fn raise_or_warn(&self) {
        if let Err(error) = self.raise() {
            self.disk.have_segments_changed.store(true, Ordering::Relaxed);
            warn!(%error, "the data disk and the metadata device could not be marked as being of the same age");
        }
    }

    fn raise(&self) -> io::Result<()> {
        let mut number = self.number.lock();
        self.write(&self.of_rows, *number + 1)?;
        self.write(&self.of_segments, *number + 2)?;
        self.write(&self.of_rows, *number + 2)?;
        *number += 2;
        Ok(())
    }

    fn write(&self, (path, file): &(PathBuf, File), number: u64) -> io::Result<()> {
        let _call = self.disk.watchdog.begin("writing the generation of the store");
        file.write_all_at(generation_line(number).as_bytes(), 0)?;
        self.disk.sync_data(WhichSync::FormatData, path, file)
    }
}
