//! Files that are either whole or absent: written under another name, synced and renamed, and then
//! the directory is synced.
//!
//! Without a sync of the file, a rename may survive a power cut as an empty file. Without a sync of
//! the directory, it may not survive at all (see Pillai et al., OSDI 2014).

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// The file mode for secrets: readable by the owner only.
pub const SECRET: u32 = 0o600;
/// The file mode for public files: readable by all.
pub const PUBLIC: u32 = 0o644;

/// Replaces or creates a file, atomically and durably.
pub fn write_file(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    let beside = beside(path);
    write_synced(&beside, bytes, mode)?;
    fs::rename(&beside, path)?;
    sync_parent(path)
}

/// Makes a directory appear with all its files, atomically and durably. Fails if it exists.
pub fn publish_directory(path: &Path, files: &[(&str, Vec<u8>, u32)]) -> io::Result<()> {
    if path.exists() {
        return Err(io::Error::new(io::ErrorKind::AlreadyExists, "it exists already"));
    }
    let beside = beside(path);
    match fs::remove_dir_all(&beside) {
        // A temporary directory that an interrupted attempt has left behind is now removed.
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    fs::DirBuilder::new().mode(0o700).create(&beside)?;
    for (name, bytes, mode) in files {
        write_synced(&beside.join(name), bytes, *mode)?;
    }
    File::open(&beside)?.sync_all()?;
    fs::rename(&beside, path)?;
    sync_parent(path)
}

/// Removes a file durably. Succeeds if there is none.
pub fn remove_file(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Ok(()) => sync_parent(path),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// The contents of a file, or `None` if the file does not exist.
pub fn read_file(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// The temporary name of a file: `.new` is appended, and replaces no extension. If it did, the directory `identity` and
/// the file `identity.founding` would have the same temporary name.
fn beside(path: &Path) -> PathBuf {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".new");
    path.with_file_name(name)
}

fn write_synced(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    // An existing file is removed first, because it would keep its old mode.
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
    file.write_all(bytes)?;
    file.sync_all()
}

fn sync_parent(path: &Path) -> io::Result<()> {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => File::open(parent)?.sync_all(),
        _ => File::open(".")?.sync_all(),
    }
}
