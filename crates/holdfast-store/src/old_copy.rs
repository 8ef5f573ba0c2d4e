//! Puts the rows of an old copy or a damaged store aside, and keeps its pieces (rules T7, R3). The segments are never
//! touched.
//!
//! These are the steps, with what a crash leaves:
//!
//! 1. The directory `rows.next` is created, which asks the next open for the other steps.
//! 2. It gets a new database with the index of the pieces, which is synced. *Crash: this step begins again.*
//! 3. `rows` moves into `old-copy-N`, a store without segments. *Crash: `rows` is missing, so step 4 follows.*
//! 4. `rows.next` becomes `rows`.
//!
//! The index is copied, because rebuilding it would read the whole disk. Where it may have lost entries, the seals
//! are left out, so that recovery scans those segments.

use std::path::{Path, PathBuf};
use std::{fs, io};

use bytes::Bytes;
use holdfast_core::node::rows_after_rollback;
use holdfast_core::types::damage::SCRUB_DUE_KEY;
use holdfast_core::types::old_copy::KeptData;
use holdfast_core::types::storage::Space;

use crate::chunks::meta_row;
use crate::completions::StoreFailure;
use crate::data_dir::{DataDir, NEXT_ROWS, StoreFormat, write_format};
use crate::disk::{Disk, WhichSync};
use crate::fjall_files;
use crate::journal::Journal;
use crate::loss::LossMarker;
use crate::old_store::OldStore;
use crate::open_error::OpenError;
use crate::options::Options;
use crate::rows::{KeyspaceId, RowStore};
use crate::rows_link::rows_home;

pub(crate) const OLD_COPY_PREFIX: &str = "old-copy-";
const UNSALVAGED_EXTENSION: &str = "unsalvaged";
/// Rows in one batch when rows are copied or removed in bulk. A row has some tens of kilobytes at most, so a batch
/// stays smaller than a memtable.
pub(crate) const ROWS_PER_BATCH: usize = 256;

/// Marks a store so that its next open sets its rows aside.
pub fn condemn_rows(root: &Path) -> io::Result<()> {
    let (disk, home) = (Options::default().disk(), rows_home(root)?);
    if !home.join(NEXT_ROWS).try_exists()? {
        // Creates `rows` if it is missing, because the next open would take `rows.next` without `rows` as finished, and
        // only rename it (step 4).
        ensure_dir(&disk, &home.join("rows"))?;
        disk.sync_dir(WhichSync::Root, &home)?;
    }
    ensure_dir(&disk, &home.join(NEXT_ROWS))?;
    disk.sync_dir(WhichSync::Root, &home)
}

/// Whether a table or blob file of a closed store differs from its checksum. Reads all of them.
#[must_use]
pub fn has_damaged_rows(root: &Path) -> bool {
    damage_in_tables(root).is_some()
}

pub(crate) fn damage_in_tables(root: &Path) -> Option<OpenError> {
    let error = fjall_files::verify(&rows_home(root).ok()?.join("rows")).err()?;
    matches!(error, OpenError::Damaged { .. }).then_some(error)
}

/// The directories `old-copy-N` of rows that a store has set aside, each with its number, the latest first. `OldStore`
/// reads them.
pub fn old_copies(root: &Path) -> io::Result<Vec<(u32, PathBuf)>> {
    let mut copies = Vec::new();
    for entry in fs::read_dir(rows_home(root)?)? {
        let path = entry?.path();
        if let Some(number) = old_copy_number(&path)
            && path.join("rows").try_exists()?
        {
            copies.push((number, path));
        }
    }
    copies.sort_unstable_by(|a, b| b.cmp(a));
    Ok(copies)
}

fn unsalvaged_mark(copy: &Path) -> PathBuf {
    copy.with_extension(UNSALVAGED_EXTENSION)
}

/// Whether a directory `old-copy-N` waits for a salvage (rule U3).
pub fn is_unsalvaged(copy: &Path) -> io::Result<bool> {
    unsalvaged_mark(copy).try_exists()
}

/// Durably records whether a directory `old-copy-N` waits for a salvage. The mark is an empty file beside it, so the
/// directory itself never changes.
pub fn set_unsalvaged(copy: &Path, waits: bool) -> io::Result<()> {
    let (disk, mark) = (Options::default().disk(), unsalvaged_mark(copy));
    if !waits {
        disk.remove_if_present(&mark)?;
    } else if !mark.try_exists()? {
        disk.create_new(&mark)?;
    }
    disk.sync_dir(WhichSync::Root, copy.parent().unwrap_or(copy))
}

/// Whether a path has the name of a directory with rows that were set aside.
#[must_use]
pub fn is_old_copy_name(path: &Path) -> bool {
    old_copy_number(path).is_some()
}

fn old_copy_number(path: &Path) -> Option<u32> {
    path.file_name()?.to_str()?.strip_prefix(OLD_COPY_PREFIX)?.parse().ok()
}

/// Sets the rows aside, or finishes doing so after a crash, if [`condemn_rows`] has marked them.
pub(crate) fn set_rows_aside(
    disk: &Disk,
    data_dir: &DataDir,
    options: &Options,
    loss: &LossMarker,
) -> Result<(), OpenError> {
    let (rows, next) = (data_dir.rows(), data_dir.rows_home.join(NEXT_ROWS));
    let failed = |error| OpenError::from_io(&next, error);
    if !next.try_exists().map_err(failed)? {
        return Ok(());
    }
    if rows.try_exists().map_err(failed)? {
        empty_dir(&next).map_err(failed)?;
        let old = OldStore::of_directories(&rows, data_dir.segments())?;
        let new = RowStore::open(disk, &next, true, options, loss)?;
        copy_kept_rows(&old, &new).map_err(failed)?;
        let synced = Journal::open(disk, &next).and_then(|mut journal| journal.sync());
        synced.map_err(failed)?;
        drop((old, new));
        move_rows(disk, &data_dir.rows_home, data_dir.format_file(disk).get()).map_err(failed)?;
    }
    // Needs no sync here, because the caller syncs the parent directory before it uses the rows.
    disk.rename(&next, &rows).map_err(failed)
}

fn copy_kept_rows(old: &OldStore, new: &RowStore) -> io::Result<()> {
    copy_rows(new, KeyspaceId::Chunks, old.index_rows())?;
    for space in KeptData::of_old_copy(None).spaces {
        copy_rows(new, KeyspaceId::Space(*space), old.rows(*space, &[]))?;
    }
    let first_rows = rows_after_rollback(&|key| old.get(Space::Meta, key)).into_iter();
    let first_rows = first_rows.map(|(key, row)| (KeyspaceId::Space(Space::Meta), key.to_vec(), Some(row)));
    // The damaged chunk index may still list a removed piece, which only a scrub notices.
    new.commit(first_rows.chain([meta_row(SCRUB_DUE_KEY)]))
        .map_err(StoreFailure::into_io)
}

pub(crate) fn copy_rows(new: &RowStore, id: KeyspaceId, rows: impl Iterator<Item = (Bytes, Bytes)>) -> io::Result<()> {
    let mut changes = rows.map(|(key, value)| (id, key, Some(value))).peekable();
    while changes.peek().is_some() {
        let written = (new.wait_for_room()).and_then(|()| new.commit(changes.by_ref().take(ROWS_PER_BATCH)));
        written.map_err(StoreFailure::into_io)?;
        new.rotate_full();
    }
    Ok(())
}

/// Moves the rows into a new directory `old-copy-N` (step 3), and returns its path. The directory is synced before the
/// move, or a power cut could leave the rows without a name.
pub(crate) fn move_rows(disk: &Disk, home: &Path, format: StoreFormat) -> io::Result<PathBuf> {
    let aside = next_old_copy(home)?;
    for directory in [&home.join("rows"), &aside, &aside.join("segments")] {
        ensure_dir(disk, directory)?;
    }
    // An operator may have removed an earlier directory of this name, and left its mark.
    disk.remove_if_present(&unsalvaged_mark(&aside))?;
    write_format(disk, &aside, format, false)?;
    let sync = || ([&aside, home].into_iter()).try_for_each(|directory| disk.sync_dir(WhichSync::Root, directory));
    sync()?;
    disk.rename(&home.join("rows"), &aside.join("rows"))?;
    sync()?;
    Ok(aside)
}

/// The directory into which [`move_rows`] will move the rows.
pub(crate) fn next_old_copy(home: &Path) -> io::Result<PathBuf> {
    let latest = old_copies(home)?.first().map_or(0, |(number, _)| *number);
    Ok(home.join(format!("{OLD_COPY_PREFIX}{}", latest.saturating_add(1))))
}

pub(crate) fn ensure_dir(disk: &Disk, path: &Path) -> io::Result<()> {
    if path.try_exists()? {
        Ok(())
    } else {
        disk.create_dir(path)
    }
}

/// Removes a directory's contents but keeps the directory, because `rows.next` marks the rows to be set aside.
fn empty_dir(path: &Path) -> io::Result<()> {
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}
