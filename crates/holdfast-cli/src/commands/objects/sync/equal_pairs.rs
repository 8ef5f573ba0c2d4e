//! Remembers which sources and targets were found equal by their content, so that the next `sync` need not read them.
//!
//! **Invariant**: a pair names both sides by something that each write changes: the ETag of an object, and the inode and
//! `ctime` of a file. The file of pairs is only a cache: without it, both sides are read again.
//!
//! **Weak**: bytes that rot on a local disk change no `ctime`, and FAT has none. `--checksum` ignores this cache.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use holdfast_client::checksum::crc_of;
use holdfast_client::transfer::state_directory;

use crate::commands::objects::sync::listing::FileInfo;

/// Only files older than this are cached. File systems round times, so a younger one may change with the same `ctime`.
const SETTLED_AFTER_S: u64 = 2;

/// The most cache files for one bucket prefix; the least recently used are deleted. A sync from `/snapshots/DATE` would
/// otherwise leave a new cache file each day.
const FILES_PER_PREFIX_MAX: usize = 4;
/// Unused cache files are deleted at this age, which is long enough for a monthly sync.
const UNUSED_FILE_AGE_MAX: Duration = Duration::from_secs(40 * 86_400);

/// Identifies an equal pair of a `sync`: a hash of the path, and of the states of its source and target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PairId(u64);

impl PairId {
    pub fn of_objects(path: &str, source_etag: &str, target_etag: &str) -> Option<Self> {
        let has_etags = !source_etag.is_empty() && !target_etag.is_empty();
        has_etags.then(|| Self(crc_of(format!("{path}\0{source_etag}\0{target_etag}").as_bytes())))
    }

    /// The cache id of an equal file and object, or `None` if the file has just changed. Take `now` before reading it.
    pub fn of_file(path: &str, file: &FileInfo, etag: &str, now: SystemTime) -> Option<Self> {
        let (seconds, nanoseconds) = file.status_changed;
        let settled_s = u64::try_from(seconds).ok()? + SETTLED_AFTER_S;
        let state = format!("{} {} {seconds}.{nanoseconds}", file.inode, file.size);
        Self::of_objects(path, &state, etag).filter(|_| {
            now.duration_since(UNIX_EPOCH)
                .is_ok_and(|now| now.as_secs() >= settled_s)
        })
    }
}

pub struct EqualPairs {
    file: Option<PathBuf>,
    earlier: HashSet<u64>,
    /// The pairs found equal in this run. Only they are saved, so those of replaced and deleted files drop out.
    current: Mutex<HashSet<u64>>,
}

impl EqualPairs {
    /// Loads a sync's cache of equal pairs. `name` identifies the sync, and `prefix` its side in a bucket.
    pub fn load(prefix: &str, name: &str) -> Self {
        let [prefix, name] = [prefix, name].map(|text| format!("{:016x}", crc_of(text.as_bytes())));
        let directory = state_directory().map(|state| state.join("sync"));
        let file = directory
            .as_ref()
            .map(|directory| directory.join(format!("{prefix}-{name}.json")));
        let saved = file.as_ref().and_then(|file| std::fs::read(file).ok());
        if let (Some(directory), Some(file)) = (&directory, &file) {
            let _ = std::fs::File::open(file).and_then(|file| file.set_modified(SystemTime::now()));
            prune(directory, &prefix, file);
        }
        Self {
            file,
            earlier: saved
                .and_then(|saved| serde_json::from_slice(&saved).ok())
                .unwrap_or_default(),
            current: Mutex::default(),
        }
    }

    pub fn has(&self, pair: Option<PairId>) -> bool {
        pair.is_some_and(|PairId(id)| self.earlier.contains(&id))
    }

    pub fn add(&self, pair: Option<PairId>) {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        current.extend(pair.map(|PairId(id)| id));
    }

    /// Keeps the cached results of the last `sync`, because this run has failed before it compared all paths again.
    pub fn keep_earlier(&self) {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        current.extend(&self.earlier);
    }

    /// Writes the cache if it has changed. A failure or a torn file only makes the next run read the content again.
    pub fn save(&self) {
        let current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(file) = self.file.as_ref().filter(|_| *current != self.earlier)
            && let (Some(directory), Ok(text)) = (file.parent(), serde_json::to_vec(&*current))
        {
            let _ = std::fs::create_dir_all(directory).and_then(|()| std::fs::write(file, text));
        }
    }
}

/// Deletes the cache files of other syncs that are too old, or too many for this prefix.
fn prune(directory: &Path, prefix: &str, own: &Path) {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let with_age = |entry: std::fs::DirEntry| {
        let age = entry.metadata().ok()?.modified().ok()?.elapsed().unwrap_or_default();
        Some((
            age,
            entry.file_name().to_string_lossy().starts_with(prefix),
            entry.path(),
        ))
    };
    let mut others: Vec<_> = entries
        .filter(|entry| entry.path() != own)
        .filter_map(with_age)
        .collect();
    others.sort();
    let mut of_prefix = 1;
    for (age, has_prefix, path) in others {
        of_prefix += usize::from(has_prefix);
        if age > UNUSED_FILE_AGE_MAX || (has_prefix && of_prefix > FILES_PER_PREFIX_MAX) {
            let _ = std::fs::remove_file(path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pair_ends_with_any_write_and_needs_a_settled_file() {
        let pair = |path, inode, status_changed, etag| {
            let file = FileInfo {
                inode,
                status_changed,
                ..FileInfo::default()
            };
            PairId::of_file(path, &file, etag, UNIX_EPOCH + Duration::from_secs(100))
        };
        let known = pair("a", 7, (90, 0), "e");
        assert!(known.is_some() && known == pair("a", 7, (90, 0), "e"));
        for other in [
            pair("b", 7, (90, 0), "e"),
            pair("a", 8, (90, 0), "e"),
            pair("a", 7, (90, 1), "e"),
            pair("a", 7, (90, 0), "f"),
        ] {
            assert_ne!(other, known);
        }
        assert_eq!([pair("a", 7, (99, 0), "e"), pair("a", 7, (90, 0), "")], [None, None]);
    }
}
