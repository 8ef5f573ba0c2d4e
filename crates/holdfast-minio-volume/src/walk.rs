//! Walks the keys of a bucket in S3's order, from any key on.
//!
//! The walk also descends into the directory of an object, so it finds the key `a/b` next to the key `a`, which MinIO's
//! listings hide.

use std::sync::Arc;

use holdfast_s3::limits::KEY_BYTES_MAX;

use crate::flaw::{FlawKind, VolumeFlaw};
use crate::version::StoredVersion;
use crate::volume::{DirectoryEntry, EntryKind, MinioVolume};

/// The longest path of a directory that the walk enters. It exceeds the longest key, because that key's directory still
/// has a data directory.
const FOLDER_BYTES_MAX: usize = KEY_BYTES_MAX + 64;

/// A key with its versions, or a name below which nothing could be read.
pub(crate) type WalkedKey = (String, Result<Arc<[StoredVersion]>, VolumeFlaw>);

pub(crate) struct KeyWalk<'a> {
    volume: &'a MinioVolume,
    bucket: &'a str,
    prefix: &'a str,
    /// The walk's lower bound: no smaller key is returned.
    from: Vec<u8>,
    /// The directories that the walk is in: the prefix of their keys, their entries, and the index of the next one.
    open: Vec<(String, Arc<[DirectoryEntry]>, usize)>,
}

impl<'a> KeyWalk<'a> {
    pub(crate) fn new(volume: &'a MinioVolume, bucket: &'a str, prefix: &'a str) -> Self {
        let root: DirectoryEntry = ("".into(), EntryKind::Folder);
        Self {
            volume,
            bucket,
            prefix,
            from: prefix.into(),
            open: vec![(String::new(), Arc::from([root]), 0)],
        }
    }

    pub(crate) fn skip_through(&mut self, key: &str) {
        self.skip_to([key.as_bytes(), &[0]].concat());
    }

    /// Skips all keys that begin with this prefix, by seeking to the prefix followed by 0xff, a byte that UTF-8 never
    /// has.
    pub(crate) fn skip_prefix(&mut self, prefix: &str) {
        self.skip_to([prefix.as_bytes(), &[0xff]].concat());
    }

    fn skip_to(&mut self, from: Vec<u8>) {
        if from > self.from {
            self.from = from;
        }
    }

    /// The next directory entry that is, or may hold, a key within the walk's bounds, with its full name.
    fn next_entry(&mut self) -> Option<(String, EntryKind)> {
        loop {
            let (folder, entries, next) = self.open.last_mut()?;
            if let Some(rest) = self.from.strip_prefix(folder.as_bytes()) {
                let is_before = |(name, kind): &DirectoryEntry| {
                    name.as_bytes() < rest && !(*kind == EntryKind::Folder && rest.starts_with(name.as_bytes()))
                };
                *next += entries[*next..].partition_point(is_before);
            } else if folder.as_bytes() < &self.from[..] {
                *next = entries.len();
            }
            let Some((name, kind)) = entries.get(*next) else {
                self.open.pop();
                continue;
            };
            *next += 1;
            let name = format!("{folder}{name}");
            let is_wanted =
                name.starts_with(self.prefix) || *kind == EntryKind::Folder && self.prefix.starts_with(&name);
            return is_wanted.then_some((name, *kind));
        }
    }
}

impl Iterator for KeyWalk<'_> {
    type Item = WalkedKey;

    fn next(&mut self) -> Option<WalkedKey> {
        loop {
            let (name, kind) = self.next_entry()?;
            let path = format!("{}/{name}", self.bucket);
            let flaw = match kind {
                EntryKind::Key => match self.volume.versions(self.bucket, &name) {
                    Ok(versions) if versions.is_empty() => continue,
                    versions => return Some((name, versions)),
                },
                EntryKind::Folder if name.len() > FOLDER_BYTES_MAX => {
                    FlawKind::Inaccessible.at(&path, "is deeper than any key can be")
                }
                EntryKind::Folder => match self.volume.entries(&path[..path.len() - 1]) {
                    Ok(entries) => {
                        self.open.push((name, entries, 0));
                        continue;
                    }
                    Err(flaw) => flaw,
                },
                EntryKind::NotUtf8 => FlawKind::Inaccessible.at(&path, "has a name that is not UTF-8"),
                EntryKind::Foreign => FlawKind::Foreign.at(&path, "is not in MinIO's format"),
            };
            return Some((name, Err(flaw)));
        }
    }
}
