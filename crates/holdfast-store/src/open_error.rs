//! Why a data directory cannot be opened, with advice for the operator.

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
    Damaged {
        path: PathBuf,
        what: String,
        /// The directory of the whole store, for the advice to the operator.
        store: PathBuf,
    },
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

    const fn advice(self) -> &'static str {
        match self {
            Self::NotConfigured => "set --metadata to the parent of that directory, or to `off` to move them back",
            Self::Missing => {
                "mount the metadata device, and start the server with --metadata; only if the device is lost, mount an \
                 empty one and start once with --disk-lost=fill, which brings back nothing on a single machine"
            }
            Self::Foreign => "give that directory the name in its file OWNER, or move it away",
            Self::Undated => {
                "start once with --disk-lost=fill, which keeps them; a device that was restored from a snapshot then \
                 serves its old state"
            }
            Self::Unlinked => {
                "mount the metadata device, leave only the current directory of this member on it, and start the server \
                 with --metadata; if that directory has no file OWNER either, write METADATA as the manual's page on \
                 metadata devices shows"
            }
            Self::Older => {
                "mount the current metadata device; only if there is no newer one, start once with --disk-lost=fill"
            }
            Self::Newer => {
                "mount the current data disk; only if there is no newer one, start once with --disk-lost=fill, or with \
                 --disk-lost=give-up if more disks are old than the cluster can lose"
            }
            Self::NoRoom => "make room there, or choose another --metadata; `off` keeps them on the data disks",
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
            store: path.to_path_buf(),
        }
    }

    /// Adds the directory of the whole store to a `Damaged` error, because the code that raised it may know only one
    /// file.
    pub(crate) fn of_store(self, directory: &Path) -> Self {
        match self {
            Self::Damaged { path, what, .. } => Self::Damaged {
                path,
                what,
                store: directory.to_path_buf(),
            },
            other => other,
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

impl OpenError {
    /// Advice for the operator on how to make the store open.
    #[must_use]
    pub fn advice(&self) -> String {
        match self {
            Self::PermissionDenied { .. } => {
                "make it writable for the user that runs Holdfast, or choose another data directory".to_owned()
            }
            Self::NotADirectory { .. } => "choose a data directory that exists or can be created".to_owned(),
            Self::Locked { .. } => "stop that process first, or give this one a data directory of its own".to_owned(),
            Self::NewerFormat { .. } => "run that version or a later one".to_owned(),
            Self::Damaged { store, .. } => format!(
                "check the disk, and run `holdfast salvage {}`, which saves what is intact",
                store.parent().unwrap_or(store).display()
            ),
            Self::Metadata { fault, .. } => fault.advice().to_owned(),
            Self::DiskFull { .. } => "free some space on it".to_owned(),
            Self::Io { .. } => {
                "check the disk and its mount (`dmesg`), then restart the node. If the disk is failing, \
                                copy the data directory to another one; `holdfast salvage` can skip what is unreadable"
                    .to_owned()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_names_real_places() {
        let damaged = OpenError::damaged(Path::new("/srv/store/rows"), "a file is missing");
        let damaged = damaged.of_store(Path::new("/srv/store"));
        assert_eq!(damaged.to_string(), "/srv/store/rows is damaged: a file is missing");
        assert_eq!(
            damaged.advice(),
            "check the disk, and run `holdfast salvage /srv`, which saves what is intact"
        );
    }
}
