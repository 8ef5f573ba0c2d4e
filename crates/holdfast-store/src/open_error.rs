//! Why a data directory cannot be opened.

use std::io;
use std::path::{Path, PathBuf};

use rustix::io::Errno;

use crate::completions::StoreFailure;

/// Why a data directory could not be opened. Nothing that was stored has changed.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// This process lacks permission to read and write the path.
    #[error("no permission to read and write {}", .path.display())]
    PermissionDenied { path: PathBuf },
    /// The path, or one of its ancestors, is not a directory.
    #[error("{} is not a directory", .path.display())]
    NotADirectory { path: PathBuf },
    /// Another process has locked the directory.
    #[error("{} is in use by another Holdfast process", .path.display())]
    Locked { path: PathBuf },
    /// A later version of Holdfast has written the store, in a format that this version cannot read.
    #[error("{} was written by a newer Holdfast (format {found}, this version reads up to {supported})", .path.display())]
    NewerFormat {
        path: PathBuf,
        found: u32,
        /// The newest format that this version reads.
        supported: u32,
    },
    /// A file of the store is missing or corrupt in a way that no crash explains.
    #[error("{} is damaged: {what}", .path.display())]
    Damaged { path: PathBuf, what: String },
    /// The rows on a metadata device cannot be used, or the rows cannot be moved between devices.
    #[error("the metadata in {} {fault}", .path.display())]
    Metadata { path: PathBuf, fault: MetadataFault },
    /// There is no room for the few files that an open needs.
    #[error("the disk of {} is full", .path.display())]
    DiskFull { path: PathBuf },
    /// Any other error of the operating system while the store is opened.
    #[error("cannot use {}: {error}", .path.display())]
    Io {
        path: PathBuf,
        #[source]
        error: io::Error,
    },
}

/// What is wrong with rows on a metadata device (rule K7).
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum MetadataFault {
    #[error("belong to this disk, but --metadata is not set")]
    NotConfigured,
    #[error("are missing")]
    Missing,
    #[error("belong to another disk")]
    Foreign,
    /// The rows' age is unknown, because the file `OWNER` or `METADATA` is lost or damaged. A member with peers
    /// rewrites the file at its start, because the peers would detect rows from an old snapshot (rule S1). A single
    /// node needs `--disk-lost`.
    #[error("are of unknown age, because the file OWNER or METADATA is lost or damaged")]
    Undated,
    #[error("lie on a metadata device, but the file METADATA that names their directory is lost or damaged")]
    Unlinked,
    #[error("are older than their data disk")]
    Older,
    #[error("are newer than their data disk")]
    Newer,
    #[error("would leave too little free space, and were not moved there")]
    NoRoom,
}

impl MetadataFault {
    pub(crate) fn at(self, path: &Path) -> OpenError {
        OpenError::Metadata {
            path: path.to_owned(),
            fault: self,
        }
    }
}

impl OpenError {
    /// Sorts an error of the operating system by what the operator can do about it.
    pub(crate) fn from_io(path: &Path, error: io::Error) -> Self {
        let path = path.to_path_buf();
        match error.kind() {
            io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => Self::PermissionDenied { path },
            io::ErrorKind::NotADirectory | io::ErrorKind::AlreadyExists => Self::NotADirectory { path },
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::DiskFull { path },
            _ => Self::Io { path, error },
        }
    }

    pub(crate) fn damaged(path: &Path, what: impl Into<String>) -> Self {
        Self::Damaged {
            path: path.to_path_buf(),
            what: what.into(),
        }
    }

    /// Reports a failed flush or merge as `DiskFull` if a device is full, because fjall does not pass on the cause.
    /// Other errors name their own cause, and must stay as they are, or a disk that is both full and dead would never
    /// be retired.
    pub(crate) fn or_disk_full(self, full_device: impl FnOnce() -> Option<PathBuf>) -> Self {
        let Self::Io { error, .. } = &self else { return self };
        let failure = error.get_ref().and_then(|inner| inner.downcast_ref::<StoreFailure>());
        if failure.is_some_and(|failure| failure.comes_again)
            && let Some(path) = full_device()
        {
            return Self::DiskFull { path };
        }
        self
    }

    pub(crate) fn from_fjall(path: &Path, error: fjall::Error) -> Self {
        match error {
            fjall::Error::Io(error) | fjall::Error::Storage(fjall::LsmError::Io(error)) => {
                // Counts a missing file as damage and not as a wrong path, because the store's directory exists.
                if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof) {
                    return Self::damaged(path, format!("a file of the row store is missing or short ({error})"));
                }
                Self::from_io(path, error)
            }
            fjall::Error::Locked => Self::Locked {
                path: path.to_path_buf(),
            },
            other => Self::damaged(path, format!("the row store cannot be read ({other})")),
        }
    }
}

/// Runs a read of a file that the store needs. A file that is missing or too short is damaged, and so is one that the
/// disk fails to read twice in a row.
pub(crate) fn read_twice<T>(path: &Path, read: impl Fn() -> io::Result<T>) -> Result<T, OpenError> {
    let is_unreadable = |error: &io::Error| {
        // ext4 and XFS report a mismatch of their own checksums as `EBADMSG` or `EUCLEAN`.
        matches!(
            Errno::from_io_error(error),
            Some(Errno::IO | Errno::BADMSG | Errno::UCLEAN)
        )
    };
    let result = read().or_else(|error| if is_unreadable(&error) { read() } else { Err(error) });
    result.map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => OpenError::damaged(path, "it is missing"),
        io::ErrorKind::UnexpectedEof => OpenError::damaged(path, "it is too short"),
        _ if is_unreadable(&error) => OpenError::damaged(path, format!("it cannot be read ({error})")),
        _ => OpenError::from_io(path, error),
    })
}
