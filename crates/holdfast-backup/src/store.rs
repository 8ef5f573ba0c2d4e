//! Keeps the files of an archive in a directory, or in a bucket of any S3 store.
//!
//! **Invariant**: a file appears whole or not at all, and is durable when its write returns.

mod versions;

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use holdfast_client::connection::error_chain;
use holdfast_client::s3::{Method, RemoteSetting, S3Client, S3Request};
use holdfast_client::{Error, ErrorKind, HfUri};

use crate::error::{damaged, failure};

/// The suffix of a file in an archive's directory while it is being written.
pub(crate) const PARTIAL_SUFFIX: &str = ".partial";
const IS_MISSING: &str = "is missing";

/// The location of an archive: a directory, or a bucket of an S3 store.
pub enum ArchiveStore {
    Directory(PathBuf),
    Bucket(Box<ArchiveBucket>),
}

pub struct ArchiveBucket {
    s3: S3Client,
    /// The bucket and key prefix of the archive. The prefix is empty, or ends with a slash.
    root: HfUri,
    /// The oldest S3 version of each archive file. If set, reads use these instead of the current versions.
    pub(crate) first_versions: Option<versions::FirstVersions>,
}

/// A file's name from the root of the archive, and its length.
pub(crate) type StoredFile = (String, u64);

impl ArchiveStore {
    pub fn in_bucket(s3: S3Client, bucket: &str, prefix: &str) -> Self {
        let folders = prefix.split('/').filter(|folder| !folder.is_empty());
        Self::Bucket(Box::new(ArchiveBucket {
            s3: s3.advising(archive_advice),
            first_versions: None,
            root: HfUri::new(bucket, String::from_iter(folders.flat_map(|folder| [folder, "/"]))),
        }))
    }

    /// Switches reads to the first version of each file: see [`ArchiveBucket::read_first_versions`]. Returns false for
    /// a directory, which has no versions.
    pub(crate) async fn read_first_versions(&mut self) -> Result<bool, Error> {
        match self {
            Self::Directory(_) => Ok(false),
            Self::Bucket(bucket) => bucket.read_first_versions().await,
        }
    }

    /// Refuses to begin an archive in a directory that has other files, or whose parent is missing.
    pub(crate) fn require_unused(&self, is_own: impl Fn(&str) -> bool) -> Result<(), Error> {
        let Self::Directory(root) = self else { return Ok(()) };
        let refuse = |what: String, advice| Err(failure(ErrorKind::Usage, what, advice));
        if let Some(parent) = root.parent().filter(|parent| !parent.is_dir()) {
            let advice = "check the path and that the disk is mounted, or create that directory";
            return refuse(format!("the directory {} does not exist", parent.display()), advice);
        }
        let entries = fs::read_dir(root).into_iter().flatten().flatten();
        let mut names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
        match names.find(|name| !is_own(name) && !name.starts_with('.') && name != "lost+found") {
            Some(name) => refuse(
                format!("{} holds no archive, but other files, such as {name}", root.display()),
                "check the path; a new archive needs a directory that is empty or does not exist yet",
            ),
            None => Ok(()),
        }
    }

    pub(crate) async fn put(&self, name: &str, content: Bytes) -> Result<(), Error> {
        match self {
            Self::Directory(root) => {
                let (root, path) = (root.clone(), root.join(name));
                blocking(move || write_file(&root, &path, &content).map_err(|error| unwritable(&path, &error))).await
            }
            Self::Bucket(bucket) => bucket.s3.put_object(&bucket.uri(name), content).await.map(drop),
        }
    }

    /// Reads a file, or as much of the range as it has. A missing file is damage.
    pub(crate) async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Vec<u8>, Error> {
        match self {
            Self::Directory(root) => {
                let path = root.join(name);
                let read = blocking(move || read_file(&path, range)).await;
                read.map_err(|error| match error.kind() {
                    io::ErrorKind::NotFound => damaged(name, IS_MISSING),
                    _ if error.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error()) => {
                        damaged(name, "cannot be read from its disk")
                    }
                    _ => Error::io(format!("{} cannot be read", root.join(name).display()), &error),
                })
            }
            Self::Bucket(bucket) => match bucket.get(name, range.as_ref()).await {
                Err(error) if error.has_code("NoSuchKey") => Err(damaged(name, IS_MISSING)),
                Err(error) if error.has_code("InvalidRange") => Ok(Vec::new()),
                outcome => outcome,
            },
        }
    }

    /// All files in a folder and below it, sorted by name.
    pub(crate) async fn list(&self, folder: &'static str) -> Result<Vec<StoredFile>, Error> {
        let mut files = match self {
            Self::Directory(root) => {
                let (from, mut files) = (root.clone(), Vec::new());
                let listed = blocking(move || list_directory(&from, folder, &mut files).map(|()| files)).await;
                listed.map_err(|error| Error::io(format!("{} cannot be read", root.join(folder).display()), &error))?
            }
            Self::Bucket(bucket) => bucket.list(folder).await?,
        };
        files.sort_unstable();
        Ok(files)
    }

    /// Deletes a file of the archive. A missing file is no error.
    pub(crate) async fn delete(&self, name: &str) -> Result<(), Error> {
        match self {
            Self::Directory(root) => {
                let path = root.join(name);
                blocking(move || match fs::remove_file(&path).and_then(|()| sync_parent(&path)) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => {
                        Err(Error::io(format!("{} cannot be deleted", path.display()), &error))
                    }
                    _ => Ok(()),
                })
                .await
            }
            Self::Bucket(bucket) => bucket.s3.delete_object(&bucket.uri(name)).await,
        }
    }
}

impl ArchiveBucket {
    fn uri(&self, name: &str) -> HfUri {
        self.root.with_key(format!("{}{name}", self.root.key))
    }

    async fn get(&self, name: &str, range: Option<&Range<u64>>) -> Result<Vec<u8>, Error> {
        let uri = self.uri(name);
        let mut request = S3Request::object(Method::Get, &uri.bucket, &uri.key);
        if let Some((version, _)) = self.first_versions.as_ref().and_then(|files| files.get(name)) {
            request = request.query("versionId", version);
        }
        if let Some(range) = range {
            request = request.header("range", format!("bytes={}-{}", range.start, range.end - 1));
        }
        let body = self.s3.send(request).await?.bytes().await;
        body.map(Vec::from).map_err(|error| {
            let cause = error_chain(&error.without_url());
            let message = format!("the store of the archive broke off while it sent {name}: {cause}");
            failure(ErrorKind::Unavailable, message, "check that store, and try again")
        })
    }

    async fn list(&self, folder: &str) -> Result<Vec<StoredFile>, Error> {
        if let Some(files) = &self.first_versions {
            let in_folder = files.iter().filter(|(name, _)| name.starts_with(folder));
            return Ok(in_folder.map(|(name, (_, length))| (name.clone(), *length)).collect());
        }
        let (uri, mut files, mut after) = (self.uri(&format!("{folder}/")), Vec::new(), None::<String>);
        loop {
            let page = self.s3.list_objects(&uri, "", after.as_deref()).await?;
            let entries = page.entries.into_iter().filter(|entry| !entry.key.ends_with('/'));
            files.extend(entries.map(|entry| (entry.key[self.root.key.len()..].to_owned(), entry.size)));
            after = page.next;
            if after.is_none() {
                return Ok(files);
            }
        }
    }
}

/// Advice for a wrong setting of the archive's store. It replaces the S3 client's advice, which is about remotes.
const fn archive_advice(setting: RemoteSetting) -> &'static str {
    match setting {
        RemoteSetting::Port => "give the URL of the archive the store's S3 port",
        RemoteSetting::Region => "set HOLDFAST_ARCHIVE_REGION to the region of the bucket, and use its URL",
        RemoteSetting::SessionToken => "set a new temporary key, with HOLDFAST_ARCHIVE_SESSION_TOKEN",
        RemoteSetting::Authority => "check the host name, and set HOLDFAST_ARCHIVE_CA to the store's authority",
        RemoteSetting::Other => {
            "check the URL of the archive, HOLDFAST_ARCHIVE_ACCESS_KEY_ID and HOLDFAST_ARCHIVE_SECRET_ACCESS_KEY"
        }
    }
}

pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let outcome = tokio::task::spawn_blocking(work).await;
    outcome.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
}

fn unwritable(path: &Path, error: &io::Error) -> Error {
    let failure = Error::io(format!("{} cannot be written", path.display()), error);
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            failure.with_advice("make room on that disk, for example with `holdfast backup forget`, and try again")
        }
        _ => failure,
    }
}

fn write_file(root: &Path, path: &Path, content: &[u8]) -> io::Result<()> {
    // Creates no directory above the archive's root, because a missing parent may be a disk that is not mounted.
    let directories = Vec::from_iter(path.ancestors().skip(1).take_while(|it| it.starts_with(root)));
    for directory in directories.into_iter().rev().filter(|it| !it.is_dir()) {
        match fs::create_dir(directory) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            _ => sync_parent(directory)?,
        }
    }
    let mut partial = path.as_os_str().to_owned();
    partial.push(PARTIAL_SUFFIX);
    let written = File::create(&partial)
        .and_then(|mut file| file.write_all(content).and_then(|()| file.sync_all()))
        .and_then(|()| fs::rename(&partial, path));
    if written.is_err() {
        let _ = fs::remove_file(&partial);
    }
    written.and_then(|()| sync_parent(path))
}

fn sync_parent(path: &Path) -> io::Result<()> {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    match File::open(parent.unwrap_or(Path::new(".")))?.sync_all() {
        // Ignores a refused sync, because some network file systems cannot sync a directory.
        Err(error) if matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported) => Ok(()),
        outcome => outcome,
    }
}

fn read_file(path: &Path, range: Option<Range<u64>>) -> io::Result<Vec<u8>> {
    let Some(range) = range else { return fs::read(path) };
    let (mut file, length) = (File::open(path)?, range.end - range.start);
    file.seek(SeekFrom::Start(range.start))?;
    let mut content = Vec::with_capacity(length as usize);
    file.take(length).read_to_end(&mut content)?;
    Ok(content)
}

fn list_directory(root: &Path, folder: &str, files: &mut Vec<StoredFile>) -> io::Result<()> {
    let entries = match fs::read_dir(root.join(folder)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let name = format!("{folder}/{}", entry.file_name().to_string_lossy());
        match fs::metadata(entry.path()) {
            Ok(found) if found.is_dir() => list_directory(root, &name, files)?,
            Ok(found) => files.push((name, found.len())),
            // Skips a file that another command has renamed or deleted since it was listed.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
