//! The segment files: their names, and a bounded cache of open descriptors.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use super::SegmentNumber;
use super::record::SEGMENT_HEADER_BYTES;
use super::remove::ChunksBeingRemoved;
use super::segment_sums::SegmentSums;
use super::waste::Waste;
use crate::watchdog::Watchdog;

/// Most segment files that stay open. At the default size they hold 64 GiB of chunks, and use far fewer than the 1,024
/// descriptors that a process usually has.
const OPEN_COUNT_MAX: usize = 256;

#[derive(Debug, Default)]
struct OpenSegments {
    /// The open segment files, each with the value of `use_count` at its last use, for LRU eviction.
    files: BTreeMap<SegmentNumber, (Arc<File>, u64)>,
    use_count: u64,
}

#[derive(Debug)]
pub(crate) struct SegmentFiles {
    directory: PathBuf,
    open: Mutex<OpenSegments>,
    /// Chunks whose records are already removed, although the index may still have them.
    pub(super) being_removed: ChunksBeingRemoved,
    pub(super) sums: SegmentSums,
    pub(crate) waste: Waste,
    /// The segment and offset of each record that the scrub has just reported as suspect. The scrub finds many days'
    /// bad sectors within minutes, so failed reads of these records must not count as signs of a dying disk (rule K3).
    /// Each such segment has already counted once.
    pub(super) suspects: Mutex<Vec<(SegmentNumber, u64)>>,
    /// The segments that were missing or truncated at the start, and are still in the index. A scrub reports them
    /// first.
    pub(super) short: Mutex<Vec<u32>>,
    pub(super) watchdog: Watchdog,
}

impl SegmentFiles {
    pub(crate) fn new(directory: PathBuf, watchdog: Watchdog) -> Self {
        Self {
            directory,
            open: Mutex::default(),
            being_removed: ChunksBeingRemoved::default(),
            sums: SegmentSums::default(),
            waste: Waste::default(),
            suspects: Mutex::default(),
            short: Mutex::default(),
            watchdog,
        }
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    pub(crate) fn path(&self, number: SegmentNumber) -> PathBuf {
        self.directory.join(format!("{:08}.seg", number.0))
    }

    /// The numbers of the segment files, ascending. Files with other names are ignored.
    pub(crate) fn list(&self) -> io::Result<Vec<SegmentNumber>> {
        let mut numbers = Vec::new();
        for entry in fs::read_dir(&self.directory)? {
            let name = entry?.file_name();
            let number = name.to_str().and_then(|name| name.strip_suffix(".seg"));
            let number = number.and_then(|number| number.parse().ok()).map(SegmentNumber);
            numbers.extend(number.filter(|number| self.path(*number).ends_with(&name)));
        }
        numbers.sort_unstable();
        Ok(numbers)
    }

    pub(crate) fn is_empty(&self) -> io::Result<bool> {
        for number in self.list()? {
            if fs::metadata(self.path(number))?.len() > SEGMENT_HEADER_BYTES {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// A segment's file if it is open already. Never opens one, because that may wait for the disk.
    pub(super) fn get_open(&self, number: SegmentNumber) -> Option<Arc<File>> {
        let open = &mut *self.open.lock();
        let (file, last_use) = open.files.get_mut(&number)?;
        open.use_count += 1;
        *last_use = open.use_count;
        Some(Arc::clone(file))
    }

    pub(super) fn get(&self, number: SegmentNumber) -> io::Result<Arc<File>> {
        if let Some(file) = self.get_open(number) {
            return Ok(file);
        }
        let file = Arc::new(File::open(self.path(number))?);
        self.keep(number, &file);
        Ok(file)
    }

    /// Whether the segment's path leads to no file, or to another than the one that `opened` describes. Any other error
    /// proves no loss.
    pub(super) fn has_lost_name(&self, number: SegmentNumber, opened: &Metadata) -> bool {
        match fs::metadata(self.path(number)) {
            Ok(named) => (named.dev(), named.ino()) != (opened.dev(), opened.ino()),
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        }
    }

    /// Closes a segment whose file was removed, moved or replaced, so that reads find what the next start would find.
    /// Its descriptor would otherwise vouch for pieces that end with this process (rule R2).
    pub(super) fn close_if_nameless(&self, number: SegmentNumber) {
        let Some(file) = self.open.lock().files.get(&number).map(|(file, _)| Arc::clone(file)) else {
            return;
        };
        if file.metadata().is_ok_and(|opened| self.has_lost_name(number, &opened)) {
            self.close(number);
        }
    }

    pub(super) fn close(&self, number: SegmentNumber) {
        // The file outlives the lock, because closing may wait for the file system.
        let closed = self.open.lock().files.remove(&number);
        drop(closed);
    }

    /// Keeps a segment open. If there are too many, the least recently used one is closed.
    pub(super) fn keep(&self, number: SegmentNumber, file: &Arc<File>) {
        let mut open = self.open.lock();
        open.use_count += 1;
        let entry = (Arc::clone(file), open.use_count);
        let mut closed = open.files.insert(number, entry);
        if open.files.len() > OPEN_COUNT_MAX {
            let unused = open.files.iter().min_by_key(|(_, (_, last_use))| *last_use);
            closed = unused
                .map(|(number, _)| *number)
                .and_then(|number| open.files.remove(&number));
        }
        // Releases the lock before it closes the evicted file, because closing may wait for the file system.
        drop(open);
        drop(closed);
    }
}
