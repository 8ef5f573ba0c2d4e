//! The data directory: its lock, its format, and the names in it.
//!
//! ```text
//! LOCK        locked with flock by the process that uses the directory; empty
//! FORMAT      the format of the store; created last, so the rest is complete if it exists
//! METADATA    says that the rows lie on another device (module `rows_link`)
//! PROBE       one page that tests the disk (module `probe`); only with a watchdog
//! rows/       fjall: all keyspaces and the journal
//! segments/   chunks
//! rows.next/  replaces `rows` at the next open (module `old_copy`)
//! old-copy-N/ the rows that were replaced; an empty file `old-copy-N.unsalvaged` says that they wait for a salvage
//! mending/    new rows while `holdfast salvage` writes them (module `salvage`)
//! ```
//!
//! `FORMAT` is written to a temporary file, synced and renamed. Then one sync of the directory
//! makes all its names durable. A crash before that leaves a directory without `FORMAT`, in which
//! nothing can have been stored; the next open completes it. A directory without `FORMAT` that does
//! hold data has lost a file. That is damage: starting over would turn acknowledged writes into
//! missing ones.
//!
//! If a process is killed between a change of names and the sync, the next process sees names that
//! a power cut would still remove. So every open syncs the directory, and an open without `FORMAT`
//! also syncs those above it, which an earlier process may have created.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use parking_lot::Mutex;

use crate::disk::{Disk, WhichSync};
use crate::open_error::{OpenError, read_twice};
use crate::rows_link::LINK_FILE;

/// The number in the file `FORMAT`. A store keeps the oldest format that its contents allow, so that an operator
/// can go back to an earlier release.
///
/// The next format must be numbered 1000 or higher, because release 0.5.0 treats [`UNUSED_NUMBERS`] as corruption.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[repr(u32)]
pub enum StoreFormat {
    First = 1,
    /// The store may hold rows of versions, which earlier releases would misread (rule V12).
    Versions = 2,
    /// The store may also hold erasure-coded fragments. Earlier releases would mistake one for a torn write, and
    /// truncate it (rule E10).
    Fragments = 3,
}

impl StoreFormat {
    pub(crate) const NEWEST: Self = Self::Fragments;

    const fn of_number(number: u32) -> Self {
        match number {
            1 => Self::First,
            2 => Self::Versions,
            _ => Self::Fragments,
        }
    }
}

pub(crate) const NEXT_ROWS: &str = "rows.next";
/// Added to the number in `FORMAT` while the rows lie on a metadata device, so that earlier releases refuse the store.
const SPLIT_FORMAT_OFFSET: u32 = 100;
/// Numbers that no release writes into `FORMAT`, and that count as corruption. Damage cannot lengthen the number, and
/// these are all unused ones of one or three digits, so a flipped bit never looks like a later release (rule R3).
const UNUSED_NUMBERS: [RangeInclusive<u32>; 3] = [4..=9, 100..=100, 104..=999];
const _: () = assert!(matches!(StoreFormat::NEWEST as u32, 3 | 1000..));
const FORMAT_PREFIX: &str = "holdfast-store ";

/// Whether a directory contains a store, complete or damaged.
#[must_use]
pub fn store_exists(root: &Path) -> bool {
    ["FORMAT", "rows", LINK_FILE]
        .iter()
        .any(|name| root.join(name).exists())
}

/// A data directory that this process has locked.
#[derive(Debug)]
pub(crate) struct DataDir {
    root: PathBuf,
    /// The parent of the `rows` directory: the data directory, or a directory on the metadata device.
    pub rows_home: PathBuf,
    /// Whether `FORMAT` says, or will say, that the rows lie on a metadata device.
    is_split: bool,
    /// Whether `FORMAT` was missing. Only in such a new directory may the rows and segments be empty or incomplete.
    pub is_new: bool,
    /// The store's format number when the directory was opened.
    format: u32,
    /// The file `LOCK`. The data directory stays locked as long as it is open.
    lock: Arc<File>,
}

impl DataDir {
    /// Locks the data directory, and creates it if it is missing.
    pub(crate) fn open(disk: &Disk, root: &Path) -> Result<Self, OpenError> {
        make_root(disk, root)
            .and_then(|()| root.join("FORMAT").try_exists())
            .and_then(|is_complete| if is_complete { Ok(()) } else { disk.sync_ancestors(root) })
            .map_err(|error| OpenError::from_io(root, error))?;
        let lock = lock(root)?;
        let found = read_known_format(root)?;
        let (format, is_split) = found.unwrap_or((StoreFormat::First, false));
        Ok(Self {
            rows_home: root.to_path_buf(),
            is_split,
            root: root.to_path_buf(),
            is_new: found.is_none(),
            format: format as u32,
            lock: Arc::new(lock),
        })
    }

    /// Checks that the subdirectories `rows` and `segments` exist, or creates them in a new store.
    pub(crate) fn check_subdirectories(&self, disk: &Disk) -> Result<(), OpenError> {
        for directory in [self.rows(), self.segments()] {
            match fs::metadata(&directory) {
                Ok(found) if found.is_dir() => {}
                Ok(_) => return Err(OpenError::NotADirectory { path: directory }),
                Err(_) if directory == self.rows() && self.rows_home.join(NEXT_ROWS).exists() => {}
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    if !self.is_new {
                        let name = directory.file_name().unwrap_or_default().display();
                        let parent = directory.parent().unwrap_or(&self.root);
                        return Err(OpenError::damaged(
                            parent,
                            format!("its subdirectory {name} is missing"),
                        ));
                    }
                    disk.create_dir(&directory)
                        .map_err(|error| OpenError::from_io(&directory, error))?;
                }
                Err(error) => return Err(OpenError::from_io(&directory, error)),
            }
        }
        if self.is_new {
            let rows = self.rows();
            remove_empty_journal(&rows).map_err(|error| OpenError::from_io(&rows, error))?;
        }
        Ok(())
    }

    /// Records durably in `FORMAT` whether the rows lie on a metadata device.
    pub(crate) fn set_split(&mut self, disk: &Disk, is_split: bool) -> io::Result<()> {
        if std::mem::replace(&mut self.is_split, is_split) == is_split || self.is_new {
            return Ok(());
        }
        write_format(disk, &self.root, self.format_file(disk).get(), is_split)?;
        disk.sync_dir(WhichSync::Root, &self.root)
    }

    /// Keeps the directory locked for as long as the result lives.
    pub(crate) fn share_lock(&self) -> Arc<File> {
        Arc::clone(&self.lock)
    }

    /// Syncs the data directory. In a new one, first writes `FORMAT`; the caller must have opened the rows and
    /// segments, and found them empty.
    pub(crate) fn finish(&mut self, disk: &Disk) -> Result<(), OpenError> {
        let written = if self.is_new {
            write_format(disk, &self.root, StoreFormat::First, self.is_split)
        } else {
            Ok(())
        };
        written
            .and_then(|()| disk.sync_dir(WhichSync::Root, &self.root))
            .map_err(|error| OpenError::from_io(&self.root, error))?;
        if self.is_split {
            let synced = disk.sync_dir(WhichSync::Root, &self.rows_home);
            synced.map_err(|error| OpenError::from_io(&self.rows_home, error))?;
        }
        self.is_new = false;
        Ok(())
    }

    pub(crate) fn format_file(&self, disk: &Disk) -> FormatFile {
        FormatFile {
            disk: disk.clone(),
            root: self.root.clone(),
            is_split: self.is_split,
            number: AtomicU32::new(self.format),
            raising: Mutex::new(()),
        }
    }

    pub(crate) const fn is_split(&self) -> bool {
        self.is_split
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    pub(crate) fn rows(&self) -> PathBuf {
        self.rows_home.join("rows")
    }

    pub(crate) fn segments(&self) -> PathBuf {
        self.root.join("segments")
    }
}

/// The file `FORMAT` of an open store.
pub(crate) struct FormatFile {
    disk: Disk,
    root: PathBuf,
    is_split: bool,
    /// The format number that is durable in `FORMAT`.
    number: AtomicU32,
    /// Serialises changes of the format, which writers of rows and of fragments may request concurrently.
    raising: Mutex<()>,
}

impl FormatFile {
    pub(crate) fn get(&self) -> StoreFormat {
        StoreFormat::of_number(self.number.load(Ordering::Acquire))
    }

    /// Durably raises the store's format to `format`, unless it is that high already.
    pub(crate) fn raise(&self, format: StoreFormat) -> io::Result<()> {
        if self.get() >= format {
            return Ok(());
        }
        let _raising = self.raising.lock();
        if self.get() >= format {
            return Ok(());
        }
        write_format(&self.disk, &self.root, format, self.is_split)?;
        self.disk.sync_dir(WhichSync::Root, &self.root)?;
        self.number.store(format as u32, Ordering::Release);
        tracing::info!(
            format = format as u32,
            "the store has a new format, so earlier releases no longer start on it"
        );
        Ok(())
    }
}

/// Replaces the file `FORMAT` atomically. The caller must sync the directory.
pub(crate) fn write_format(disk: &Disk, root: &Path, format: StoreFormat, is_split: bool) -> io::Result<()> {
    let number = format as u32 + format_offset(is_split);
    disk.replace(&root.join("FORMAT"), &format!("{FORMAT_PREFIX}{number}\n"))
}

const fn format_offset(is_split: bool) -> u32 {
    if is_split { SPLIT_FORMAT_OFFSET } else { 0 }
}

/// Removes an empty journal from a database that was never completed.
///
/// fjall creates its journal before the file that marks the directory as a database, and refuses a
/// directory with the former but not the latter. A process that was killed in between could never
/// start again. An empty journal without a mark and without tables can have no other cause; fjall
/// judges everything else.
pub(crate) fn remove_empty_journal(rows: &Path) -> io::Result<()> {
    let journal = rows.join("0.jnl");
    if rows.join("version").try_exists()? || !journal.try_exists()? {
        return Ok(());
    }
    let has_tables = match fs::read_dir(rows.join("keyspaces")) {
        Ok(mut tables) => tables.next().is_some(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => false,
        Err(error) => return Err(error),
    };
    if !has_tables && is_all_zeros(&journal)? {
        fs::remove_file(&journal)?;
    }
    Ok(())
}

fn is_all_zeros(path: &Path) -> io::Result<bool> {
    let mut file = File::open(path)?;
    let mut block = vec![0; 1 << 20];
    loop {
        match file.read(&mut block)? {
            0 => return Ok(true),
            length if block[..length].iter().any(|byte| *byte != 0) => return Ok(false),
            _ => {}
        }
    }
}

/// Creates the data directory and its missing ancestors.
fn make_root(disk: &Disk, root: &Path) -> io::Result<()> {
    match fs::metadata(root) {
        Ok(found) if found.is_dir() => return Ok(()),
        Ok(_) => return Err(io::ErrorKind::NotADirectory.into()),
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Err(_) => {}
    }
    let parent = match root.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    make_root(disk, parent)?;
    match disk.create_dir(root) {
        // Another process has just created the directory. The lock decides which process gets to use it.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        other => other,
    }
}

fn lock(root: &Path) -> Result<File, OpenError> {
    let path = root.join("LOCK");
    let file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(false)
        .open(&path)
        .map_err(|error| OpenError::from_io(&path, error))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(OpenError::Locked {
            path: root.to_path_buf(),
        }),
        Err(TryLockError::Error(error)) => Err(OpenError::from_io(&path, error)),
    }
}

/// The format of a store, and whether its rows lie on a metadata device. `None`: `FORMAT` is missing.
pub(crate) fn read_known_format(root: &Path) -> Result<Option<(StoreFormat, bool)>, OpenError> {
    let Some(number) = read_format(root)? else {
        return Ok(None);
    };
    let is_split = (SPLIT_FORMAT_OFFSET..2 * SPLIT_FORMAT_OFFSET).contains(&number);
    let (found, supported) = (number - format_offset(is_split), StoreFormat::NEWEST as u32);
    if found > supported {
        let path = root.to_path_buf();
        return Err(OpenError::NewerFormat { path, found, supported });
    }
    Ok(Some((StoreFormat::of_number(found), is_split)))
}

/// Recreates `FORMAT` and `segments` if a store with data has lost them, and returns their paths. Neither holds rows.
/// Writes the newest format, which is always safe: it only keeps earlier releases from starting.
pub(crate) fn restore_frame(disk: &Disk, root: &Path) -> io::Result<Vec<PathBuf>> {
    let mut restored = Vec::new();
    if matches!(read_format(root), Ok(None) | Err(OpenError::Damaged { .. })) {
        write_format(disk, root, StoreFormat::NEWEST, root.join(LINK_FILE).exists())?;
        restored.push(root.join("FORMAT"));
    }
    if !root.join("segments").try_exists()? {
        disk.create_dir(&root.join("segments"))?;
        restored.push(root.join("segments"));
    }
    disk.sync_dir(WhichSync::Root, root).map(|()| restored)
}

/// The number in `FORMAT`. `None`: the file is missing.
fn read_format(root: &Path) -> Result<Option<u32>, OpenError> {
    let path = root.join("FORMAT");
    if !read_twice(&path, || path.try_exists())? {
        return Ok(None);
    }
    let bytes = read_twice(&path, || fs::read(&path))?;
    let number = std::str::from_utf8(&bytes)
        .ok()
        .and_then(|text| text.strip_prefix(FORMAT_PREFIX))
        .and_then(|rest| rest.strip_suffix('\n'))
        .filter(|digits| digits.starts_with(|first| matches!(first, '1'..='9')))
        .and_then(|digits| digits.parse().ok());
    match number {
        Some(number) if !UNUSED_NUMBERS.iter().any(|unused| unused.contains(&number)) => Ok(Some(number)),
        _ => Err(OpenError::damaged(&path, "it does not contain a format number")),
    }
}
