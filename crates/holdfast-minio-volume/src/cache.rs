//! Keeps what was parsed from a large file or directory, for as long as that stays unchanged.

use std::collections::HashMap;
use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::flaw::VolumeFlaw;

/// Detects that a file has changed: its inode, its size, and its change time in seconds and nanoseconds.
type Stamp = (u64, u64, i64, i64);
type Cached<T> = (Stamp, Arc<[T]>);

pub(crate) struct ListCache<T> {
    lists: Mutex<HashMap<String, Cached<T>>>,
    /// The fewest items of a list that is cached. Shorter lists are read again each time.
    items_min: usize,
    lists_max: usize,
}

impl<T> ListCache<T> {
    pub(crate) fn new(items_min: usize, lists_max: usize) -> Self {
        Self {
            lists: Mutex::default(),
            items_min,
            lists_max,
        }
    }

    pub(crate) fn get(
        &self,
        path: &str,
        file: File,
        read: impl FnOnce(File) -> Result<Vec<T>, VolumeFlaw>,
    ) -> Result<Arc<[T]>, VolumeFlaw> {
        let status = file.metadata().map_err(|error| VolumeFlaw::io(path, &error))?;
        let stamp = (status.ino(), status.len(), status.ctime(), status.ctime_nsec());
        if let Some((_, list)) = self.lists.lock().get(path).filter(|(known, _)| *known == stamp) {
            return Ok(Arc::clone(list));
        }
        let list: Arc<[T]> = read(file)?.into();
        if list.len() >= self.items_min {
            let mut lists = self.lists.lock();
            if lists.len() >= self.lists_max {
                lists.clear();
            }
            lists.insert(path.to_owned(), (stamp, Arc::clone(&list)));
        }
        Ok(list)
    }
}
