//! Lists the files or objects on one side of a `sync`.
//!
//! **Invariant**: a listing is complete or fails. Otherwise `--delete` could delete the copy of
//! something that was only not seen.
//!
//! **Weak**: memory grows with the number of names.

use std::collections::BTreeMap;
use std::fs::Metadata;
use std::io::ErrorKind::{InvalidFilename, NotADirectory, NotFound};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::SystemTime;

use holdfast_client::s3::{CheckedObject, ListingCheck, Method, S3Client, S3Request};
use holdfast_client::transfer::is_partial_download;
use holdfast_client::uri::check_key;
use holdfast_client::{ErrorKind, HfUri};
use holdfast_s3::model::evidence::{CHECK_ABSENCE, CHECK_HEADER};
use holdfast_terminal::failure::{Changes, Failure};
use jiff::Timestamp;

use crate::commands::objects::ends::Stores;
use crate::commands::objects::file_tree::{as_folder, join_key, key_of, path_below, walk};
use crate::commands::objects::sync::path_filter::PathFilter;
use crate::commands::objects::transfers::run_all;

/// How many objects of a page must be expected to have a file of their length, so that the cluster is asked to check
/// the page. A few files that go to a large prefix would otherwise make it read all objects there.
const COMPARED_PER_PAGE_MIN: usize = 200;

/// What a listing says about a file or object.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FileInfo {
    pub size: u64,
    /// When the file was changed, or the object written.
    pub changed: Option<SystemTime>,
    /// The object's ETag. Empty for a file.
    pub etag: String,
    /// The file's inode number. Zero for an object.
    pub inode: u64,
    /// The `ctime` of a file, in seconds and nanoseconds. Each write changes it, and no program can set it back.
    pub status_changed: (i64, i64),
    /// The object's headers, if the cluster has checked it for the listing.
    pub checked: Option<CheckedObject>,
}

impl FileInfo {
    fn of_metadata(found: &Metadata) -> Self {
        Self {
            size: found.len(),
            changed: found.modified().ok(),
            etag: String::new(),
            inode: found.ino(),
            status_changed: (found.ctime(), found.ctime_nsec()),
            checked: None,
        }
    }

    /// Reads a local file's size, times and inode. `None` unless the path leads to a regular file.
    pub fn of_file(path: &Path) -> Option<Self> {
        let found = std::fs::metadata(path).ok().filter(Metadata::is_file)?;
        Some(Self::of_metadata(&found))
    }

    /// Whether both describe the same, unmodified file. Ignores `ctime`, which deleting another hard link changes, too.
    pub fn is_same_file(&self, other: &Self) -> bool {
        (self.inode, self.size, self.changed) == (other.inode, other.size, other.changed)
    }
}

/// The files or objects of one side of a `sync`, by their relative paths with slashes.
pub type FileMap = BTreeMap<String, FileInfo>;

#[derive(Debug, Default)]
pub struct DirectoryListing {
    pub entries: FileMap,
    /// Paths that are not plain files. Their copies, and everything below them, must not be
    /// deleted. Patterns do not apply: `*.jpg` does not match a link to a folder of pictures.
    pub left_out: Vec<String>,
}

impl DirectoryListing {
    /// Whether `path` is one of the skipped entries in `left_out`, or lies below one.
    pub fn hides(&self, path: &str) -> bool {
        self.left_out.iter().any(|left| is_within(path, left))
    }
}

pub fn is_within(path: &str, folder: &str) -> bool {
    let rest = path.strip_prefix(folder);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

pub fn of_directory(directory: &Path, patterns: &PathFilter) -> Result<DirectoryListing, Failure> {
    let path_below = |file: &Path| key_of(file.strip_prefix(directory).unwrap_or(file));
    let tree = walk(directory)?;
    let left_out: Result<Vec<String>, Failure> = tree.left_out.iter().map(|path| path_below(path)).collect();
    let left_out = left_out?;
    let mut entries = FileMap::new();
    for file in tree.files {
        let path = path_below(&file)?;
        let name = path.rsplit('/').next().unwrap_or_default();
        if !patterns.includes(&path) || is_partial_download(name) {
            continue;
        }
        match std::fs::metadata(&file) {
            Ok(found) => drop(entries.insert(path, FileInfo::of_metadata(&found))),
            Err(error) if error.kind() == NotFound => {}
            Err(error) => return Err(read_failed(&file, &error)),
        }
    }
    Ok(DirectoryListing { entries, left_out })
}

/// Whether a new listing of the directory would have this path, or hide it. Checks only the path and its ancestors.
pub fn has_or_hides(directory: &Path, path: &str) -> Result<bool, Failure> {
    // Fails if the directory itself is gone, because the absence of its files then proves nothing.
    std::fs::metadata(directory).map_err(|error| read_failed(directory, &error))?;
    let (mut at, mut names) = (directory.to_owned(), path.split('/').peekable());
    while let Some(name) = names.next() {
        at.push(name);
        match std::fs::symlink_metadata(&at) {
            Ok(found) if found.is_dir() => {}
            Ok(_) => return Ok(!at.is_file() || (names.peek().is_none() && !is_partial_download(name))),
            Err(error) if matches!(error.kind(), NotFound | NotADirectory | InvalidFilename) => break,
            Err(error) => return Err(read_failed(&at, &error)),
        }
    }
    Ok(false)
}

fn read_failed(path: &Path, error: &std::io::Error) -> Failure {
    Failure::io(format!("{} cannot be read", path.display()), error)
}

/// Lists all objects below a prefix. Keys that end in a slash are skipped, because some tools mark
/// empty folders with them. `compared` has the files of the other side, and the check that their objects need.
pub async fn of_prefix(
    s3: &S3Client,
    uri: &HfUri,
    patterns: &PathFilter,
    compared: Option<(&FileMap, ListingCheck)>,
) -> Result<FileMap, Failure> {
    let base = as_folder(&uri.key);
    let uri = uri.with_key(base.clone());
    let mut entries = FileMap::new();
    let mut after: Option<String> = None;
    let (files, check) = compared.unzip();
    // Each page is expected to resemble the one before it, and the first one to have all files.
    let mut compared_count = files.map_or(0, FileMap::len);
    loop {
        let check = check.filter(|_| compared_count >= COMPARED_PER_PAGE_MIN);
        let (page, checked) = s3.list_checked(&uri, after.as_deref(), check).await?;
        compared_count = 0;
        for (found, checked) in page.entries.into_iter().zip(checked) {
            let path = found.key.strip_prefix(&base).unwrap_or(&found.key);
            if found.key.ends_with('/') || !patterns.includes(path) {
                continue;
            }
            if compared_count < COMPARED_PER_PAGE_MIN {
                let file = files.and_then(|files| files.get(path));
                compared_count += usize::from(file.is_some_and(|file| file.size == found.size));
            }
            let entry = FileInfo {
                size: found.size,
                changed: found.modified.parse::<Timestamp>().ok().map(SystemTime::from),
                etag: found.etag,
                checked,
                ..FileInfo::default()
            };
            entries.insert(path.to_owned(), entry);
        }
        after = page.next;
        if after.is_none() {
            return Ok(entries);
        }
    }
}

/// Fails unless the source confirms for each path that it does not exist. MinIO, for one, lists no `a/b` while `a`
/// exists. Holdfast answers by a confirmed read, because an outdated home may have served the listing.
pub async fn confirm_absence(stores: &Stores, prefix: &HfUri, paths: &FileMap) -> Result<(), Failure> {
    let objects = paths.keys().map(|path| prefix.with_key(join_key(&prefix.key, path)));
    let confirm = |object: HfUri| {
        let stores = stores.clone();
        async move {
            let head = S3Request::version(Method::Head, &object)?.header(CHECK_HEADER, CHECK_ABSENCE);
            let is_remote = stores.source().remote().is_some();
            let mut answer = stores.source().send(head).await;
            if is_remote && answer.as_ref().is_err_and(|error| error.kind == ErrorKind::NotFound) {
                // A bare 404 may come from a proxy, and only the answer to a GET has an error code (rule M7).
                answer = stores.source().send(S3Request::version(Method::Get, &object)?).await;
            }
            match answer {
                Err(error) if error.kind == ErrorKind::NotFound && (!is_remote || error.has_code("NoSuchKey")) => {
                    Ok(())
                }
                Err(error) if error.kind == ErrorKind::NotFound => Err(Failure::new(
                    format!(
                        "a 404 without NoSuchKey does not prove that {} is gone",
                        stores.source().name_of(&object)
                    ),
                    "check that store and any proxy before it, and run the command again",
                )),
                Err(error) => Err(error.into()),
                Ok(_) => Err(Failure::new(
                    format!(
                        "the listing of the source is incomplete: it lacks {}, which exists",
                        stores.source().name_of(&object)
                    ),
                    "run the command again; if the store still hides the key, add an --exclude for it",
                )),
            }
        }
    };
    let confirmed = run_all(objects.collect(), stores.transfer.parallel, confirm, |()| Ok(())).await;
    confirmed.map_err(|failure| failure.changes(Changes::None))
}

/// Fails unless all keys below a prefix can become files. Any other key would silently be missing from the next
/// comparison with a directory.
pub fn check_paths(entries: &FileMap, of: &HfUri) -> Result<(), Failure> {
    let base = as_folder(&of.key);
    entries
        .keys()
        .try_for_each(|path| path_below(&base, &format!("{base}{path}")).map(drop))
}

/// Fails unless all paths can become keys below a prefix.
pub fn check_keys(entries: &FileMap, to: &HfUri) -> Result<(), Failure> {
    for path in entries.keys() {
        let key = format!("{}{path}", as_folder(&to.key));
        check_key(&key).map_err(|why| {
            Failure::usage(
                format!("{path} cannot be stored: {why}"),
                "rename the file, or add an --exclude for it",
            )
        })?;
    }
    Ok(())
}
