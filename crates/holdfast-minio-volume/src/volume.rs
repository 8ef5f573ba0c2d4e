//! A MinIO volume: its format, its buckets, and the versions of a key.

use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::FileType;
use serde_json::Value;
use xxhash_rust::xxh64::xxh64;

use crate::body::BodyReader;
use crate::cache::ListCache;
use crate::files::{self, METADATA_BYTES_MAX, VolumeFiles};
use crate::flaw::{FlawKind, VolumeFlaw};
use crate::fs_json;
use crate::version::StoredVersion;
use crate::xl_meta::{self, XL_META};

pub(crate) const SYSTEM: &str = ".minio.sys";
/// The suffix that replaces a key's final slash on disk: the directory of the key `a/` is `a__XLDIR__`.
const FOLDER_SUFFIX: &str = "__XLDIR__";
/// The fewest entries of a directory that is cached. A page of a listing has 1,000 keys, so reading a smaller directory
/// again for each page keeps a listing linear.
const CACHED_ENTRIES_MIN: usize = 1_000;
/// Most cached directories. A listing needs only those above its position, and without a limit the names of all keys
/// could stay in memory.
const CACHED_DIRECTORIES_MAX: usize = 256;
/// The fewest versions of a key whose metadata is cached. An import requests each version, so without the cache a key
/// with many would take quadratic time.
const CACHED_VERSIONS_MIN: usize = 32;
/// Most keys whose versions are cached. The cluster copies up to 64 keys at once.
const CACHED_KEYS_MAX: usize = 128;
/// Most subdirectories that are searched for orphaned parts when a key's directory has no `xl.meta`.
const ORPHAN_PROBES_MAX: usize = 8;
const UUID_CHARS: usize = 36;

const OVER_A_RUNNING_MINIO: &str =
    "start MinIO, name it with `holdfast remote set old URL`, and run `holdfast import old`";

/// Why a directory cannot be imported at all.
#[derive(Debug)]
pub struct VolumeError {
    pub what: String,
    pub advice: &'static str,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    /// MinIO's format `xl`: a directory for each key, with an `xl.meta`.
    Xl,
    /// MinIO's older format `fs`: a plain file for each key.
    Fs,
}

/// What an entry in a MinIO volume's directory may stand for: a key, a folder, or something unusable.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum EntryKind {
    Key,
    /// A directory that may hold further keys. Its name ends with a slash, so that it sorts where its keys do.
    Folder,
    NotUtf8,
    Foreign,
}

pub(crate) type DirectoryEntry = (Box<str>, EntryKind);

pub struct MinioVolume {
    pub(crate) files: VolumeFiles,
    pub(crate) directory: PathBuf,
    pub(crate) format: Format,
    id: u64,
    directories: ListCache<DirectoryEntry>,
    keys: ListCache<StoredVersion>,
}

impl MinioVolume {
    /// Opens a MinIO volume and checks its format. Reads only `format.json`, so it returns at once.
    pub fn open(directory: &Path) -> Result<Self, VolumeError> {
        let refuse = |why: &str, advice| VolumeError {
            what: format!("{} cannot be imported: {why}", directory.display()),
            advice,
        };
        let check_path = "name the directory that `minio server` was given, as a user who may read it";
        let files = VolumeFiles::open(directory).map_err(|error| refuse(&error.to_string(), check_path))?;
        let path = format!("{SYSTEM}/format.json");
        let text = files
            .read(&path)
            .map_err(|flaw| refuse(&flaw.to_string(), check_path))?;
        let text = text.ok_or_else(|| refuse(&format!("it has no {path}, so it is no volume of MinIO"), check_path))?;
        let document: Value = serde_json::from_slice(&text)
            .map_err(|_| refuse(&format!("{path} is not valid JSON"), "restore that file from a backup"))?;
        let format = format_of(&document).map_err(|why| refuse(&why, OVER_A_RUNNING_MINIO))?;
        Ok(Self {
            files,
            directory: directory.to_owned(),
            format,
            id: xxh64(document["id"].as_str().unwrap_or_default().as_bytes(), 0),
            directories: ListCache::new(CACHED_ENTRIES_MIN, CACHED_DIRECTORIES_MAX),
            keys: ListCache::new(CACHED_VERSIONS_MIN, CACHED_KEYS_MAX),
        })
    }

    /// The name of the remote that an import reads. It is the same in each run, wherever the volume is mounted, so that a
    /// repeated command finds its imports.
    #[must_use]
    pub fn remote_name(&self) -> String {
        format!("volume-{:08x}", self.id >> 32)
    }

    /// The sorted names of the buckets, and separately those of the directories that MinIO ignores because they are no
    /// valid bucket names.
    pub fn buckets(&self) -> Result<(Vec<String>, Vec<String>), VolumeError> {
        let mut names = Vec::new();
        let mut visit = |name: &[u8], kind| {
            // Lists a symbolic link as a bucket, so that the check before the import reports it.
            if matches!(kind, FileType::Directory | FileType::Symlink) && name[0] != b'.' && name != b"lost+found" {
                names.push(String::from_utf8_lossy(name).into_owned());
            }
        };
        let listed =
            (self.files.root()).and_then(|root| root.map_or(Ok(()), |root| files::list(root, ".", &mut visit)));
        listed.map_err(|flaw| VolumeError {
            what: format!("{} {}", self.directory.display(), flaw.why),
            advice: "run the command as a user who may read the directory",
        })?;
        names.sort();
        Ok(names.into_iter().partition(|name| is_bucket_name(name)))
    }

    /// The versions of a key, the newest first. The list is empty only if the key does not exist.
    pub(crate) fn versions(&self, bucket: &str, key: &str) -> Result<Arc<[StoredVersion]>, VolumeFlaw> {
        match (self.format, key.strip_suffix('/')) {
            (Format::Xl, None) if key.ends_with(FOLDER_SUFFIX) => Ok(Arc::default()),
            (Format::Xl, None) => self.xl_versions(&format!("{bucket}/{key}")),
            (Format::Xl, Some(name)) => self.xl_versions(&format!("{bucket}/{name}{FOLDER_SUFFIX}")),
            (Format::Fs, name) => {
                let path = format!("{bucket}/{}", name.unwrap_or(key));
                Ok(self.fs_version(&path, name.is_some())?.into_iter().collect())
            }
        }
    }

    fn xl_versions(&self, directory: &str) -> Result<Arc<[StoredVersion]>, VolumeFlaw> {
        let path = format!("{directory}/{XL_META}");
        if let Some(file) = self.files.file(&path)? {
            let exists = |part: &str| !matches!(self.files.file(part), Ok(None));
            let read = |file| xl_meta::read(&mut BufReader::new(file), directory, &exists);
            return self.keys.get(&path, file, read);
        }
        let entries = self.entries(directory)?;
        let data_directories = entries
            .iter()
            .filter(|(name, kind)| *kind == EntryKind::Key && name.len() == UUID_CHARS);
        for (name, _) in data_directories.take(ORPHAN_PROBES_MAX) {
            if let Ok(Some(_)) = self.files.file(&format!("{directory}/{name}/part.1")) {
                return Err(FlawKind::Damaged.at(&path, "is missing, although parts of the object are there"));
            }
        }
        Ok(Arc::default())
    }

    /// Reads the only version of a key in the format `fs`. An empty directory stands for the key that ends with a
    /// slash.
    fn fs_version(&self, path: &str, is_folder: bool) -> Result<Option<StoredVersion>, VolumeFlaw> {
        let file = match is_folder {
            true if self.entries(path)?.is_empty() => self.files.directory(path)?,
            true => None,
            false => self.files.file(path)?,
        };
        let Some(file) = file else { return Ok(None) };
        let status = file.metadata().map_err(|error| VolumeFlaw::io(path, &error))?;
        let json = if is_folder {
            None
        } else {
            self.files.read(&fs_json::path_of(path))?
        };
        fs_json::read(path, &status, &json.unwrap_or_default()).map(Some)
    }

    /// The names in a directory, in the order of the keys that they stand for.
    pub(crate) fn entries(&self, path: &str) -> Result<Arc<[DirectoryEntry]>, VolumeFlaw> {
        let Some(directory) = self.files.directory(path)? else {
            return Ok(Arc::default());
        };
        self.directories.get(path, directory, |directory| {
            let mut entries = Vec::new();
            files::list(directory, path, &mut |name, kind| {
                self.format.add(name, kind, &mut entries)
            })?;
            entries.sort_unstable();
            Ok(entries)
        })
    }

    /// The body of one of MinIO's own objects, which lie below `.minio.sys`.
    pub(crate) fn system_object(&self, key: &str) -> Result<Option<Vec<u8>>, VolumeFlaw> {
        let versions = self.versions(SYSTEM, key)?;
        let Some(version) = versions.first().filter(|version| !version.is_marker) else {
            return Ok(None);
        };
        version.flaw.clone().map_or(Ok(()), Err)?;
        let (mut reader, mut body) = (
            BodyReader::new(version, 0..version.size.min(METADATA_BYTES_MAX)),
            Vec::new(),
        );
        while !reader.is_done() {
            body.extend_from_slice(&reader.read(&self.files)?);
        }
        Ok(Some(body))
    }
}

impl Format {
    fn add(self, name: &[u8], kind: FileType, entries: &mut Vec<DirectoryEntry>) {
        let mut add = |name: &str, kind| entries.push((name.into(), kind));
        let Ok(name) = str::from_utf8(name) else {
            return add(&String::from_utf8_lossy(name), EntryKind::NotUtf8);
        };
        match (self, kind) {
            (_, FileType::Directory) => {
                let folder = format!("{name}/");
                match (self, name.strip_suffix(FOLDER_SUFFIX)) {
                    (Self::Xl, Some(name)) => add(&format!("{name}/"), EntryKind::Key),
                    (Self::Xl, None) => add(name, EntryKind::Key),
                    (Self::Fs, _) => add(&folder, EntryKind::Key),
                }
                add(&folder, EntryKind::Folder);
            }
            (Self::Xl, _)
                if name.starts_with(XL_META) || name.starts_with("part.") && kind == FileType::RegularFile => {}
            (Self::Xl, FileType::RegularFile) => add(name, EntryKind::Foreign),
            // Lists a link or a special file under the key that it would hold, so that opening it reports the flaw. A
            // name that ends in `__XLDIR__` would never be opened.
            (Self::Xl, _) => match name.strip_suffix(FOLDER_SUFFIX) {
                Some(folder) => add(&format!("{folder}/"), EntryKind::Key),
                None => add(name, EntryKind::Key),
            },
            _ => add(name, EntryKind::Key),
        }
    }
}

/// Whether MinIO serves a directory of this name as a bucket. It serves more names than it lets clients create
/// (`CheckValidBucketName` in minio-go).
fn is_bucket_name(name: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric();
    (3..=63).contains(&name.len())
        && name.starts_with(is_plain)
        && name.ends_with(is_plain)
        && name.chars().all(|c| is_plain(c) || ".-_:".contains(c))
}

fn format_of(document: &Value) -> Result<Format, String> {
    let text = |pointer| document.pointer(pointer).and_then(Value::as_str).unwrap_or("none");
    let sets = document["xl"]["sets"].as_array().into_iter().flatten();
    let drives: usize = sets.filter_map(Value::as_array).map(Vec::len).sum();
    match (
        text("/version"),
        text("/format"),
        text("/xl/version"),
        text("/fs/version"),
    ) {
        _ if drives > 1 => Err(format!(
            "it is one of {drives} drives, over which MinIO has spread each object, and only a MinIO with one drive can be read"
        )),
        ("1", "xl-single" | "xl", "3", _) => Ok(Format::Xl),
        ("1", "fs", _, "1" | "2") => Ok(Format::Fs),
        (version, format, xl, fs) => Err(format!(
            "its format is unknown: {format:.20} in version {version:.20}, with layout {:.20}",
            if format == "fs" { fs } else { xl }
        )),
    }
}
