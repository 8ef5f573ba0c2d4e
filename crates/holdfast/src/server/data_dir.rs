//! The data directory of a node: one process at a time uses it. Other files in it prevent only a founding (rule R7).
//!
//! ```text
//! DIR/lock            locked (flock) by the process that runs the node
//! DIR/identity/       the node's keys, certificate and layout (secrets have mode 0600)
//! DIR/identity.*      a founding or joining that is not complete
//! DIR/store/          objects
//! DIR/store.*         a store that was set aside; never served
//! DIR/store.unfinished  marks a copy that `holdfast salvage --to` has not finished
//! DIR/root-key        root access key of the cluster, for the operator (mode 0600)
//! DIR/admin-token     token for REST, for the operator (mode 0600)
//! DIR/gateway-token   token with which gateways connect, for the operator (mode 0600)
//! DIR/join-token      on a founder that waits for other nodes (mode 0600)
//! DIR/wrapped-keys    the cluster keys under a master key from a file or Vault, for `--check`
//! ```

use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use holdfast_client::types::advice::{Advice, AdviceStep, StepKind};
use holdfast_node::identity::NodeIdentity;
use holdfast_node::runtime::has_peers;
use holdfast_terminal::failure::Failure;

use crate::advice::{salvage_to_new, step_at};
use crate::config::volume::holds_node;
use crate::server::master_key::WRAPPED_KEYS_FILE;
use crate::server::{GATEWAY_TOKEN_FILE, JOIN_TOKEN_FILE, unfinished_copy};
use rustix::fs::{Access, FallocateFlags, access, fallocate};
use rustix::io::Errno;

const KNOWN_NAMES: [&str; 10] = [
    "lock",
    "identity",
    "identity.founding",
    "identity.joining",
    "store",
    "root-key",
    "admin-token",
    GATEWAY_TOKEN_FILE,
    JOIN_TOKEN_FILE,
    WRAPPED_KEYS_FILE,
];

/// What file systems and storage appliances put into the root of a volume, apart from names with [`VOLUME_SIGNS`].
const VOLUME_NAMES: [&str; 9] = [
    "lost+found",
    "aquota.user",
    "aquota.group",
    "System Volume Information",
    "Network Trash Folder",
    "Temporary Items",
    "TheVolumeSettingsFolder",
    "Thumbs.db",
    "desktop.ini",
];

/// The signs by which appliances set their own folders apart, as in `@Recently-Snapshot`, `#recycle` or `$RECYCLE.BIN`.
/// No bucket's name begins with one, so a directory of another store is still refused.
const VOLUME_SIGNS: [char; 5] = ['.', '@', '#', '~', '$'];

/// The name prefix of former stores, which a release before 0.4.0 or an operator has set aside.
const SET_ASIDE_PREFIX: &str = "store.";

/// A data directory that this process has locked.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    /// The lock file, which keeps the directory locked as long as it is open.
    lock: File,
}

impl DataDir {
    /// Creates the directory if needed, and locks it. Refuses the unfinished copy of a salvage.
    pub fn open(path: &Path) -> Result<Self, Failure> {
        unfinished_copy::refuse(path)?;
        Self::open_as_target(path)
    }

    /// Like [`Self::open`], for the salvage that writes a copy into the directory.
    pub fn open_as_target(path: &Path) -> Result<Self, Failure> {
        create_directory(path)?;
        check_content(path)?;
        let lock = path.join("lock");
        let file = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .mode(0o600)
            .open(&lock)
            .map_err(|error| not_writable(path, &error))?;
        match file.try_lock() {
            Ok(()) => {}
            Err(std::fs::TryLockError::WouldBlock) => {
                return Err(Failure::new(
                    format!("another Holdfast process uses {}", path.display()),
                    "stop that process, or choose another data directory",
                ));
            }
            Err(std::fs::TryLockError::Error(error)) => return Err(not_writable(path, &error)),
        }
        Ok(Self {
            path: path.to_owned(),
            lock: file,
        })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the path still leads to this directory. After `umount -l` open files go on working, but
    /// new ones would land on another disk.
    pub fn is_at_its_path(&self) -> std::io::Result<bool> {
        let held = self.lock.metadata()?;
        match std::fs::metadata(self.path.join("lock")) {
            Ok(found) => Ok((found.dev(), found.ino()) == (held.dev(), held.ino())),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// The size of the data directory's file system, or 0 if that is unknown.
    pub fn disk_bytes(&self) -> u64 {
        rustix::fs::statvfs(&self.path).map_or(0, |disk| disk.f_blocks.saturating_mul(disk.f_frsize))
    }

    /// Whether the file system refuses to punch holes, by which the store frees space. The lock file is empty, so the
    /// trial destroys nothing.
    pub fn refuses_holes(&self) -> bool {
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        fallocate(&self.lock, flags, 0, 4096) == Err(Errno::OPNOTSUPP)
    }

    /// Replaces a small file atomically and durably. Only this user can read it.
    pub fn write_secret(&self, name: &str, text: &str) -> Result<(), Failure> {
        let path = self.path.join(name);
        let temporary = self.path.join(format!("identity.{name}.new"));
        // The temporary file's name begins with `identity.`, so `check_content` accepts it if a crash leaves it.
        let written = OpenOptions::new()
            .create(true)
            .truncate(true)
            .write(true)
            .mode(0o600)
            .open(&temporary)
            .and_then(|mut file| file.write_all(text.as_bytes()).and_then(|()| file.sync_all()))
            .and_then(|()| std::fs::rename(&temporary, &path))
            .and_then(|()| File::open(&self.path)?.sync_all());
        written.map_err(|error| Failure::io(format!("{} cannot be written", path.display()), &error))
    }

    /// Marks the store, so that the next start moves its rows aside and keeps its pieces (rule T7).
    pub fn condemn_rows(&self) -> Result<(), Failure> {
        holdfast_store::condemn_rows(&self.path.join("store")).map_err(|error| {
            Failure::io("the store is an old copy, and cannot be marked as one", &error)
                .with_advice("check the disk, then start this node")
        })
    }

    /// Calls [`Self::condemn_rows`] if a table is damaged and peers can refill this node (rule R3). Returns whether the
    /// rows were condemned. The store cannot tell why a merge has failed, so this reads all tables.
    pub fn condemn_damaged_rows(&self, identity: &NodeIdentity) -> bool {
        let is_condemned = has_peers(&self.path, identity).is_ok_and(|has_peers| has_peers)
            && holdfast_store::has_damaged_rows(&self.path.join("store"))
            && self.condemn_rows().is_ok();
        if is_condemned {
            tracing::error!(
                "a table of the store is damaged; this member restarts, keeps its large objects, moves its records to \
                 `store/old-copy-N`, and refills them from the other members. Check the disk"
            );
        }
        is_condemned
    }

    /// Removes a file, if it exists.
    pub fn remove(&self, name: &str) -> Result<(), Failure> {
        match std::fs::remove_file(self.path.join(name)) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(Failure::io(
                format!("{} cannot be removed", self.path.join(name).display()),
                &error,
            )),
            _ => Ok(()),
        }
    }
}

/// Checks that this user could use or create the data directory. Writes nothing.
pub fn check(path: &Path) -> Result<(), Failure> {
    let existing = path.ancestors().find(|dir| dir.exists()).unwrap_or(Path::new("."));
    if existing == path {
        unfinished_copy::refuse(path)?;
        check_content(path)?;
    }
    access(existing, Access::WRITE_OK | Access::EXEC_OK).map_err(|error| not_writable(path, &error.into()))
}

/// Whether a running node has locked the directory.
pub fn is_in_use(path: &Path) -> bool {
    File::open(path.join("lock")).is_ok_and(|lock| lock.try_lock_shared().is_err())
}

fn create_directory(path: &Path) -> Result<(), Failure> {
    match DirBuilder::new().recursive(true).mode(0o700).create(path) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == ErrorKind::AlreadyExists || error.kind() == ErrorKind::NotADirectory => {
            Err(Failure::new(
                format!("{} is not a directory", path.display()),
                "choose another data directory",
            ))
        }
        Err(error) => Err(not_writable(path, &error)),
    }
}

/// The name of the first entry in a data directory that is not Holdfast's.
fn foreign_name(path: &Path) -> std::io::Result<Option<String>> {
    let names = std::fs::read_dir(path)?
        .flatten()
        .map(|entry| entry.file_name().to_string_lossy().into_owned());
    // Takes the smallest name, so that MinIO's `.minio.sys` is named before its buckets.
    Ok(names.filter(|name| !is_known_name(name)).min())
}

/// The warning about foreign files in the directory of a founded node, which starts all the same (rule R7).
pub fn foreign_warning(path: &Path) -> Option<String> {
    let name = foreign_name(path).ok()?.filter(|_| holds_node(path))?;
    Some(format!(
        "{} holds {name}, which is not Holdfast's and is ignored. Move it away to end this warning",
        path.display()
    ))
}

/// Refuses to found a node in a directory with other files in it, because --data may be mistyped.
fn check_content(path: &Path) -> Result<(), Failure> {
    let foreign = foreign_name(path).map_err(|error| not_writable(path, &error))?;
    let Some(name) = foreign.filter(|_| !holds_node(path)) else {
        return Ok(());
    };
    let is_directory = path.join(&name).is_dir();
    let kind = if is_directory { "a directory" } else { "a file" };
    let advice = if name == ".minio.sys" {
        "this is MinIO's volume: choose another directory with --data, and copy the objects with `holdfast import DIR`; \
         or start with MinIO's command line, `server DIR`, and HOLDFAST_IMPORT_MINIO=yes"
    } else if is_directory {
        "move that directory away, or choose an empty or new one for the data. If it was meant as a bucket, name it with \
         --first-bucket instead"
    } else {
        "choose an empty or new directory with --data, or move that file away"
    };
    Err(Failure::new(
        format!("{} holds {kind} that is not Holdfast's: {name}", path.display()),
        advice,
    )
    .or_step(StepKind::CorrectSettings))
}

/// Whether a data directory may hold an entry with this name.
pub fn is_known_name(name: &str) -> bool {
    KNOWN_NAMES.contains(&name)
        || name.starts_with("identity.")
        || name.starts_with(SET_ASIDE_PREFIX)
        || belongs_to_volume(name)
}

/// Whether an empty volume may have this entry, such as `.snapshot` or `.zfs`. A drive that MinIO uses is not empty.
pub fn belongs_to_volume(name: &str) -> bool {
    VOLUME_NAMES.contains(&name) || (name.starts_with(VOLUME_SIGNS) && name != ".minio.sys")
}

fn not_writable(path: &Path, error: &std::io::Error) -> Failure {
    let is_disk_full = matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
    let what = format!("the data directory {} cannot be used: {error}", path.display());
    // Never advises another directory to a node that has data, because it would found an empty cluster there.
    let advice = match (error.kind(), holds_node(path)) {
        _ if Errno::from_io_error(error) == Some(Errno::IO) => return Failure::advising(what, save_failed_disk(path)),
        (ErrorKind::ReadOnlyFilesystem, true) => return Failure::advising(what, save_failed_disk(path)),
        (_, true) if is_disk_full => "free some space there",
        (_, true) => "make it writable for this user (chown)",
        (ErrorKind::ReadOnlyFilesystem, false) => "mount it writable, or choose another data directory",
        _ if is_disk_full => "free some space there, or choose another data directory",
        _ => "make it writable for this user (chown), or choose another data directory",
    };
    let kind = if is_disk_full {
        StepKind::MakeRoom
    } else {
        StepKind::MakeWritable
    };
    Failure::advising(what, Advice::first([step_at(kind, advice, path)])).disk_full(is_disk_full)
}

/// The advice for a failed disk. Copying comes first, because fsck may drop the files that it cannot mend (rule R6).
fn save_failed_disk(path: &Path) -> Advice {
    let copy = step_at(
        StepKind::CopyDisks,
        "copy what can be read to a new disk (`cp -a`)",
        path,
    );
    let mount = "mount the disk writable if the kernel's log shows no error";
    Advice::first([copy, AdviceStep::new(StepKind::Start, "start there")])
        .otherwise([salvage_to_new(path)])
        .otherwise([step_at(StepKind::Fsck, "try fsck", path)])
        .otherwise([step_at(StepKind::MountDisk, mount, path)])
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn fresh(name: &str) -> PathBuf {
        let path = std::env::temp_dir().join(format!("holdfast-data-dir-{}-{name}", std::process::id()));
        let _ = std::fs::remove_dir_all(&path);
        path
    }

    /// An exceeded quota counted as a failure of the disk, and three of those retired it.
    #[test]
    fn an_exceeded_quota_counts_as_a_full_disk() {
        for (kind, is_disk_full) in [
            (ErrorKind::StorageFull, true),
            (ErrorKind::QuotaExceeded, true),
            (ErrorKind::PermissionDenied, false),
        ] {
            let error = std::io::Error::from(kind);
            for failure in [not_writable(Path::new("data"), &error), Failure::io("data", &error)] {
                assert_eq!(failure.is_disk_full, is_disk_full, "{kind}");
                assert_eq!(failure.advice.starts_with("free some space"), is_disk_full, "{kind}");
            }
        }
    }

    #[test]
    fn a_directory_is_created_locked_and_private() {
        let path = fresh("held");
        let held = DataDir::open(&path).expect("opens");
        assert!(
            DataDir::open(&path)
                .expect_err("held")
                .what
                .contains("another Holdfast")
        );
        held.write_secret("root-key", "secret\n").expect("writes");
        let mode = std::fs::metadata(path.join("root-key"))
            .expect("there")
            .permissions()
            .mode();
        assert_eq!(mode & 0o777, 0o600);
        assert!(held.disk_bytes() > 0);
        held.remove("root-key").expect("removes");
        held.remove("root-key").expect("is not there");
        drop(held);
        DataDir::open(&path).expect("free again");
        std::fs::remove_dir_all(path).expect("cleans up");
    }

    #[test]
    fn foreign_directories_are_left_alone() {
        let path = fresh("foreign");
        std::fs::create_dir_all(&path).expect("makes");
        std::fs::write(path.join("thesis.tex"), "x").expect("writes");
        let failure = DataDir::open(&path).expect_err("foreign");
        assert!(failure.what.contains("thesis.tex"), "{failure}");
        assert!(!path.join("lock").exists());
        assert_eq!(foreign_warning(&path), None);
        std::fs::create_dir(path.join("identity")).expect("makes");
        std::fs::write(path.join("identity/node.key"), "x").expect("writes");
        DataDir::open(&path).expect("a founded node starts");
        assert!(foreign_warning(&path).expect("a warning").contains("thesis.tex"));
        let file = path.join("thesis.tex");
        assert!(
            DataDir::open(&file)
                .expect_err("a file")
                .what
                .contains("not a directory")
        );
        std::fs::remove_dir_all(path).expect("cleans up");
    }
}
