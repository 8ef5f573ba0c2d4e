//! Opens the files of a volume, for reading only.
//!
//! **Invariant**: no path leaves the volume. Each segment is opened relative to the one before, and neither `..` nor a
//! symbolic link is followed.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, BorrowedFd};
use std::path::Path;
use std::time::Duration;

use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, openat, statat};
use rustix::io::Errno;

use crate::flaw::{FlawKind, VolumeFlaw};

/// Most bytes of a metadata file that are read into memory. MinIO's 10,000 versions of a key take about 4 MiB.
pub(crate) const METADATA_BYTES_MAX: u64 = 256 << 20;
/// Most attempts to open a file while file descriptors are exhausted. That ends when other requests finish, so it must
/// not make the file count as unreadable.
const OPEN_ATTEMPTS_MAX: u32 = 200;
const OPEN_PAUSE: Duration = Duration::from_millis(50);

pub(crate) struct VolumeFiles(File);

impl VolumeFiles {
    pub(crate) fn open(directory: &Path) -> io::Result<Self> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        Ok(Self(rustix::fs::open(directory, flags, Mode::empty())?.into()))
    }

    /// Opens a file of the volume. Returns `None` if it does not exist, or is a directory.
    pub(crate) fn file(&self, path: &str) -> Result<Option<File>, VolumeFlaw> {
        self.resolve(path, FileType::RegularFile)
    }

    /// Opens a directory of the volume. Returns `None` if it does not exist, or is a file.
    pub(crate) fn directory(&self, path: &str) -> Result<Option<File>, VolumeFlaw> {
        self.resolve(path, FileType::Directory)
    }

    pub(crate) fn root(&self) -> Result<Option<File>, VolumeFlaw> {
        open_child(self.0.as_fd(), ".", FileType::Directory, ".")
    }

    /// Reads a metadata file into memory, or returns `None` if it does not exist.
    pub(crate) fn read(&self, path: &str) -> Result<Option<Vec<u8>>, VolumeFlaw> {
        let Some(file) = self.file(path)? else { return Ok(None) };
        let mut bytes = Vec::new();
        let read = file.take(METADATA_BYTES_MAX).read_to_end(&mut bytes);
        read.map_err(|error| VolumeFlaw::io(path, &error))?;
        Ok(Some(bytes))
    }

    fn resolve(&self, path: &str, wanted: FileType) -> Result<Option<File>, VolumeFlaw> {
        let (mut opened, mut end) = (None, 0);
        for name in path.split('/') {
            if matches!(name, "" | "." | "..") || name.contains('\0') {
                return Ok(None);
            }
            end += name.len();
            let kind = if end == path.len() { wanted } else { FileType::Directory };
            opened = open_child(opened.as_ref().unwrap_or(&self.0).as_fd(), name, kind, &path[..end])?;
            if opened.is_none() {
                break;
            }
            end += 1;
        }
        Ok(opened)
    }
}

fn open_child(parent: BorrowedFd<'_>, name: &str, wanted: FileType, path: &str) -> Result<Option<File>, VolumeFlaw> {
    // Checks the file's type before it opens the file, because opening a device or a pipe has side effects.
    match type_of(parent, name) {
        Ok(kind) if kind == wanted => {}
        Ok(FileType::RegularFile | FileType::Directory) | Err(Errno::NOENT | Errno::NAMETOOLONG) => return Ok(None),
        Ok(FileType::Symlink) => {
            return Err(FlawKind::Inaccessible.at(path, "is a symbolic link, which is not followed"));
        }
        Ok(_) => return Err(FlawKind::Foreign.at(path, "is neither a file nor a directory")),
        Err(error) => return Err(VolumeFlaw::io(path, &error.into())),
    }
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let mut attempts = 1;
    loop {
        match openat(parent, name, flags, Mode::empty()) {
            Err(Errno::MFILE | Errno::NFILE) if attempts < OPEN_ATTEMPTS_MAX => std::thread::sleep(OPEN_PAUSE),
            Err(error) => return Err(VolumeFlaw::io(path, &error.into())),
            Ok(file) => return Ok(Some(file.into())),
        }
        attempts += 1;
    }
}

fn type_of(parent: BorrowedFd<'_>, name: impl rustix::path::Arg) -> Result<FileType, Errno> {
    statat(parent, name, AtFlags::SYMLINK_NOFOLLOW).map(|status| FileType::from_raw_mode(status.st_mode))
}

/// Calls `visit` with the name and the type of each entry of a directory.
pub(crate) fn list(directory: File, path: &str, visit: &mut dyn FnMut(&[u8], FileType)) -> Result<(), VolumeFlaw> {
    let failed = |error: Errno| VolumeFlaw::io(path, &error.into());
    let mut entries = Dir::new(directory).map_err(failed)?;
    while let Some(entry) = entries.read() {
        let entry = entry.map_err(failed)?;
        let kind = match entry.file_type() {
            FileType::Unknown => type_of(entries.fd().map_err(failed)?, entry.file_name()).map_err(failed)?,
            kind => kind,
        };
        match entry.file_name().to_bytes() {
            b"." | b".." => {}
            name => visit(name, kind),
        }
    }
    Ok(())
}
