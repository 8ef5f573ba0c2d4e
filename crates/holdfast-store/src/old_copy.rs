//! Puts the rows of an old copy aside, and keeps its pieces (rule T7). The segments are never touched.
//!
//! These are the steps, with what a crash leaves:
//!
//! 1. The directory `rows.next` is created, which asks the next open for the other steps.
//! 2. It gets a new database with the index of the pieces, which is synced. *Crash: this step begins again.*
//! 3. `rows` moves into `old-copy-N`, a store without segments. *Crash: `rows` is missing, so step 4 follows.*
//! 4. `rows.next` becomes `rows`.
//!
//! The index is copied, because rebuilding it would read the whole disk. Only if it is damaged are the seals left
//! out, so that recovery scans all segments.

use std::path::{Path, PathBuf};
use std::{fs, io};

use bytes::Bytes;
use holdfast_core::types::old_copy::{KeptData, ROLLED_BACK_KEY};
use holdfast_core::types::place::after_key;
use holdfast_core::types::storage::{ReadError, Space, Visit};

use crate::chunks::seal_range;
use crate::completions::StoreFailure;
use crate::data_dir::{DataDir, NEXT_ROWS, write_format};
use crate::disk::{Disk, WhichSync};
use crate::journal::Journal;
use crate::loss::LossMarker;
use crate::open_error::OpenError;
use crate::options::Options;
use crate::rows::{KeyspaceId, RowStore};
use crate::rows_link::rows_home;

pub(crate) const OLD_COPY_PREFIX: &str = "old-copy-";
/// An entry of the index has at most some kilobytes, so a batch stays below a memtable.
pub(crate) const ROWS_PER_BATCH: usize = 1_024;
/// Sorts above every key of the keyspaces that are copied.
pub(crate) const END: &[u8] = &[u8::MAX; 32];

/// Has the next open of this store put its rows aside.
pub fn condemn_rows(root: &Path) -> io::Result<()> {
    let (disk, home) = (Options::default().disk(), rows_home(root)?);
    ensure_dir(&disk, &home.join(NEXT_ROWS))?;
    disk.sync_dir(WhichSync::Root, &home)
}

/// The rows that a store has put aside, each with its number, the latest first. Each can be opened as a store.
pub fn old_copies(root: &Path) -> io::Result<Vec<(u32, PathBuf)>> {
    let mut copies = Vec::new();
    for entry in fs::read_dir(rows_home(root)?)? {
        let path = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str());
        if let Some(number) = name.and_then(|name| name.strip_prefix(OLD_COPY_PREFIX)?.parse().ok())
            && path.join("rows").try_exists()?
        {
            copies.push((number, path));
        }
    }
    copies.sort_unstable_by(|a, b| b.cmp(a));
    Ok(copies)
}

/// Carries out the steps that remain, if the rows are condemned.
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
        let old = RowStore::open(disk, &rows, false, options, loss)?;
        let new = RowStore::open(disk, &next, true, options, loss)?;
        copy_kept_rows(&old, &new).map_err(failed)?;
        let synced = Journal::open(disk, &next).and_then(|mut journal| journal.sync());
        synced.map_err(failed)?;
        drop((old, new));
        move_rows(disk, data_dir).map_err(failed)?;
    }
    // The caller syncs the home of the rows before it uses them.
    disk.rename(&next, &rows).map_err(failed)
}

fn copy_kept_rows(old: &RowStore, new: &RowStore) -> io::Result<()> {
    let (first_seal, after_seals) = seal_range();
    if copy_range(old, new, KeyspaceId::Chunks, &after_seals, END)? {
        copy_range(old, new, KeyspaceId::Chunks, &first_seal, &after_seals)?;
    }
    for space in KeptData::of_old_copy(None).spaces {
        copy_range(old, new, KeyspaceId::Space(*space), &[], END)?;
    }
    let mark = (
        KeyspaceId::Space(Space::Meta),
        ROLLED_BACK_KEY.to_vec(),
        Some(Bytes::new()),
    );
    new.commit([mark]).map_err(StoreFailure::into_io)
}

/// Returns false if damage has cut the copy short.
fn copy_range(old: &RowStore, new: &RowStore, id: KeyspaceId, from: &[u8], to: &[u8]) -> io::Result<bool> {
    let mut next = Some(from.to_vec());
    while let Some(from) = next {
        let mut batch = Vec::new();
        let scanned = old.scan(id, &from, to, &mut |key, value| {
            batch.push((id, key.to_vec(), Some(Bytes::copy_from_slice(value))));
            if batch.len() < ROWS_PER_BATCH {
                Visit::Next
            } else {
                Visit::Stop
            }
        });
        next = batch.get(ROWS_PER_BATCH - 1).map(|(_, last, _)| after_key(last));
        new.commit(batch).map_err(StoreFailure::into_io)?;
        new.rotate_full();
        match scanned {
            Ok(()) => {}
            Err(ReadError::Corrupt) => return Ok(false),
            Err(_) => return Err(io::Error::other("the rows of the old copy cannot be read")),
        }
    }
    Ok(true)
}

/// Step 3. The target is durable before the rows move, or a power cut could leave them without a name.
fn move_rows(disk: &Disk, data_dir: &DataDir) -> io::Result<()> {
    let root = data_dir.rows_home.as_path();
    let latest = old_copies(root)?.first().map_or(0, |(number, _)| *number);
    let aside = root.join(format!("{OLD_COPY_PREFIX}{}", latest.saturating_add(1)));
    ensure_dir(disk, &aside)?;
    ensure_dir(disk, &aside.join("segments"))?;
    write_format(disk, &aside, data_dir.format_file(disk).get(), false)?;
    let sync = || ([&aside, root].into_iter()).try_for_each(|directory| disk.sync_dir(WhichSync::Root, directory));
    sync()?;
    disk.rename(&data_dir.rows(), &aside.join("rows"))?;
    sync()
}

pub(crate) fn ensure_dir(disk: &Disk, path: &Path) -> io::Result<()> {
    if path.try_exists()? {
        Ok(())
    } else {
        disk.create_dir(path)
    }
}

/// The directory itself stays, because it marks the rows as condemned.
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
