//! The three directions of a `sync`, and how each compares, copies and deletes one path.
//!
//! **Invariant**: a file or object of the target is replaced or deleted only while it is as the listing has shown it
//! (rule J5). `--sole-writer` gives that up for objects.

use std::path::{Path, PathBuf};

use holdfast_client::transfer::{ExpectedObject, TransferClient, TransferStats, mtime};
use holdfast_client::{CHANGED_MEANWHILE, Error, ErrorKind, HfUri};
use holdfast_terminal::failure::Failure;
use holdfast_terminal::progress::TransferBar;

use crate::commands::objects::conditional_write::write_if_unchanged;
use crate::commands::objects::ends::Stores;
use crate::commands::objects::file_tree::join_key;
use crate::commands::objects::sync::compare::{CompareBy, PathComparison, SyncSide};
use crate::commands::objects::sync::equal_pairs::{EqualPairs, PairId};
use crate::commands::objects::sync::listing::FileInfo;
use crate::commands::objects::transfers::{SkippedObjects, listed_copy_failed};

#[derive(Debug)]
pub enum Direction {
    Up { from: PathBuf, to: HfUri },
    Down { from: HfUri, to: PathBuf },
    Within { from: HfUri, to: HfUri },
}

/// A path of the source, with what the listings have shown.
#[derive(Debug, Clone)]
pub struct ListedPath {
    pub path: String,
    pub source: FileInfo,
    pub target: Option<FileInfo>,
}

/// The stores, the direction and the cache of equal pairs, which all tasks of a `sync` share.
pub struct SyncEnds {
    pub stores: Stores,
    pub direction: Direction,
    pub pairs: EqualPairs,
    /// No other program writes to the target, so writes need no condition.
    pub is_sole_writer: bool,
}

fn object_at(prefix: &HfUri, path: &str) -> HfUri {
    prefix.with_key(join_key(&prefix.key, path))
}

impl SyncEnds {
    pub async fn is_same(
        &self,
        path: &str,
        source: &FileInfo,
        target: &FileInfo,
        by: CompareBy,
    ) -> Result<bool, Failure> {
        let compare = PathComparison {
            stores: &self.stores,
            pairs: &self.pairs,
            by,
            path,
        };
        match &self.direction {
            Direction::Up { from, to } => {
                let (file, object) = (from.join(path), object_at(to, path));
                compare.of_file(&file, source, &object, SyncSide::Target).await
            }
            Direction::Down { from, to } => {
                let (file, object) = (to.join(path), object_at(from, path));
                compare.of_file(&file, target, &object, SyncSide::Source).await
            }
            Direction::Within { from, to } => {
                let (from, to) = (object_at(from, path), object_at(to, path));
                compare.of_objects(&from, &to, [source, target]).await
            }
        }
    }

    /// Copies one path. The inner error concerns only this path. `None` means that the file vanished after the listing.
    pub async fn copy(
        &self,
        listed: &ListedPath,
        bar: &TransferBar,
    ) -> Result<Result<Option<TransferStats>, Failure>, Failure> {
        let written = match self.write(listed, bar).await {
            Err(error) if error.has_code(CHANGED_MEANWHILE) && self.is_same_by_now(&listed.path).await => {
                Ok(Some(TransferStats::default()))
            }
            written => written.map(Some),
        };
        let Direction::Up { from, .. } = &self.direction else {
            return SkippedObjects::isolate(async { written.map_err(listed_copy_failed) }).await;
        };
        let is_gone = |error: std::io::Error| error.kind() == std::io::ErrorKind::NotFound;
        match SkippedObjects::isolate_upload(written)? {
            Err(_) if std::fs::symlink_metadata(from.join(&listed.path)).is_err_and(is_gone) => Ok(Ok(None)),
            outcome => Ok(outcome),
        }
    }

    /// Whether a target that changed meanwhile now equals the source, as after another `sync` or our own lost answer.
    async fn is_same_by_now(&self, path: &str) -> bool {
        let file = match &self.direction {
            Direction::Up { from: directory, .. } | Direction::Down { to: directory, .. } => {
                FileInfo::of_file(&directory.join(path))
            }
            Direction::Within { .. } => Some(FileInfo::default()),
        };
        let Some(file) = file else { return false };
        self.is_same(path, &file, &file, CompareBy::Content).await == Ok(true)
    }

    async fn write(&self, listed: &ListedPath, bar: &TransferBar) -> Result<TransferStats, Error> {
        let (stores, path) = (&self.stores, listed.path.as_str());
        match &self.direction {
            Direction::Up { from, to } => {
                let (file, object) = (&from.join(path), &object_at(to, path));
                let put = |target: TransferClient| async move { target.put(file, object, &bar.progress()).await };
                self.replace(object, listed, put).await
            }
            Direction::Within { from, to } => {
                let (from, to) = (object_at(from, path), object_at(to, path));
                let copy = |target| stores.copy_object(target, &from, &to, bar.progress());
                let copied = self.replace(&to, listed, copy).await?;
                if copied.source_etag != copied.etag {
                    self.pairs
                        .add(PairId::of_objects(path, &copied.source_etag, &copied.etag));
                }
                Ok(copied.stats)
            }
            Direction::Down { from, to } => self.download(&object_at(from, path), &to.join(path), listed, bar).await,
        }
    }

    async fn replace<T, W>(
        &self,
        object: &HfUri,
        listed: &ListedPath,
        write: impl Fn(TransferClient) -> W,
    ) -> Result<T, Error>
    where
        W: Future<Output = Result<T, Error>>,
    {
        if self.is_sole_writer {
            return write(self.stores.transfer.clone()).await;
        }
        let seen = listed.target.as_ref().map(|target| target.etag.as_str());
        write_if_unchanged(&self.stores, object, seen, write).await
    }

    async fn download(
        &self,
        object: &HfUri,
        file: &Path,
        listed: &ListedPath,
        bar: &TransferBar,
    ) -> Result<TransferStats, Error> {
        let wanted = ExpectedObject {
            size: listed.source.size,
            etag: listed.source.etag.clone(),
        };
        let check = || match (&listed.target, FileInfo::of_file(file)) {
            (_, None) => Ok(()),
            (Some(seen), Some(now)) if seen.is_same_file(&now) => Ok(()),
            _ => Err(Error::changed_meanwhile(file.display())),
        };
        let transfer = &self.stores.transfer;
        let moved = transfer
            .get_checking(object, file, Some(wanted), &check, &bar.progress())
            .await?;
        if let Some(changed) = moved.mtime.as_deref().and_then(mtime::parse).or(listed.source.changed) {
            let opened = std::fs::File::options().write(true).open(file);
            let set = opened.and_then(|file| file.set_modified(changed));
            set.map_err(|error| Error::io(format!("the time of {} cannot be set", file.display()), &error))?;
        }
        Ok(moved)
    }

    /// Deletes a path of the target. A path that another program has already deleted counts as a success.
    pub async fn delete(&self, path: &str, seen: &FileInfo) -> Result<(), Error> {
        match &self.direction {
            Direction::Up { to, .. } | Direction::Within { to, .. } => {
                let object = &object_at(to, path);
                let delete = |target: TransferClient| async move { target.s3.delete_object(object).await };
                match write_if_unchanged(&self.stores, object, Some(&seen.etag), delete).await {
                    Err(error) if error.has_code(CHANGED_MEANWHILE) => {
                        match self.stores.target().head_object(object).await {
                            Err(gone) if gone.kind == ErrorKind::NotFound => Ok(()),
                            _ => Err(error),
                        }
                    }
                    outcome => outcome,
                }
            }
            Direction::Down { to, .. } => {
                let file = to.join(path);
                if FileInfo::of_file(&file).is_some_and(|now| !seen.is_same_file(&now)) {
                    return Err(Error::changed_meanwhile(file.display()));
                }
                match std::fs::remove_file(&file) {
                    Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                        Err(Error::io(format!("{} cannot be deleted", file.display()), &error))
                    }
                    _ => Ok(()),
                }
            }
        }
    }
}
