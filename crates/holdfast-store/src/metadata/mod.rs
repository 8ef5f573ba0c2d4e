//! Finds the rows of a store before it opens, checks that they match its segments, and moves them to or from a
//! metadata device (rule K7).
//!
//! These are the steps of a move, with what a crash leaves:
//!
//! 1. The link names the target as garbage. On a metadata device, each move has a target with a new name.
//! 2. The rows are copied and synced. *Crash: the next start removes the target.*
//! 3. One rename makes the target the home, and the source garbage. *Crash: the next start does step 4.*
//! 4. The source is removed.
//!
//! **Invariants**: rows are removed only while the link names them as garbage. An index of another age than the
//! segments is never used, because the node would confirm pieces that it lacks (rule E6).

mod files;
mod generation;

use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use holdfast_core::types::damage::REFILLING_KEY;
use holdfast_core::types::place::after_key;
use holdfast_core::types::storage::Visit;
use tracing::{info, warn};

use crate::chunks::meta_row;
use crate::data_dir::{DataDir, NEXT_ROWS, remove_empty_journal};
use crate::disk::{Disk, WhichSync};
use crate::journal::{Journal, MARK_FILE};
use crate::loss::LossMarker;
use crate::old_copy::{ROWS_PER_BATCH, ensure_dir, set_rows_aside};
use crate::open_error::{MetadataFault, OpenError};
use crate::options::{MetadataPlace, MetadataRepair, Options};
use crate::rows::{KeyspaceId, RowStore};
use crate::rows_link::{RowsLink, is_link_lost};
pub(crate) use generation::Generation;
use generation::MetadataDir;

/// A key that sorts above every key of the chunk index.
const END: &[u8] = &[u8::MAX; 32];

/// Moves the rows to the device that the options name, and points `data_dir` there. Returns the generation counter, or
/// `None` if the rows lie on the data disk.
pub(crate) fn place_rows(
    disk: &Disk,
    data_dir: &mut DataDir,
    options: &Options,
    loss: &LossMarker,
) -> Result<Option<Arc<Generation>>, OpenError> {
    let root = data_dir.root().to_owned();
    let link = read_link(disk, data_dir, options)?;
    let mut placer = RowsPlacer {
        disk,
        data_dir,
        options,
        loss,
        root: &root,
        link,
        locked: None,
    };
    if placer.link.home != root {
        placer.attach()?;
    }
    disk.watchdog
        .watch("opening the store", || placer.data_dir.check_subdirectories(disk))?;
    placer.discard()?;
    if let Some(target) = placer.target() {
        placer.move_to(&target)?;
    }
    let failed = |error| OpenError::from_io(&root, error);
    placer
        .data_dir
        .set_split(disk, placer.locked.is_some())
        .map_err(failed)?;
    let start = |rows| Generation::start(disk, &root, rows, placer.link.generation);
    placer.locked.map(start).transpose().map_err(failed)
}

/// Reads the file `METADATA`, which links the data directory to its rows. A lost or damaged link is rebuilt from the
/// rows' file `OWNER`.
fn read_link(disk: &Disk, data_dir: &DataDir, options: &Options) -> Result<RowsLink, OpenError> {
    let root = data_dir.root();
    let failed = |error| OpenError::from_io(root, error);
    if !is_link_lost(root, data_dir.is_split()) {
        return RowsLink::read(root).map_err(failed);
    }
    let home = only_home_on_device(options)?.ok_or_else(|| MetadataFault::Unlinked.at(root))?;
    if options.metadata.repair.is_none() && !options.has_peers {
        return Err(MetadataFault::Undated.at(&home.path));
    }
    warn!(path = %home.path.display(), "the file METADATA was lost or damaged, and now names these rows again");
    let link = RowsLink {
        generation: home.generation.next_multiple_of(2),
        home: home.path.clone(),
        discard: None,
    };
    link.write(disk, root).map(|()| link).map_err(failed)
}

/// Locks the member's directory on the metadata device, if it has exactly one complete directory there.
fn only_home_on_device(options: &Options) -> Result<Option<MetadataDir>, OpenError> {
    let Some(MetadataPlace::Device(device)) = &options.metadata.place else {
        return Ok(None);
    };
    let failed = |error| OpenError::from_io(device, error);
    let mut homes = Vec::new();
    for entry in fs::read_dir(device).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        if (entry.file_name().to_string_lossy()).starts_with(&format!("{}-", options.metadata.member)) {
            homes.extend(MetadataDir::open(&entry.path())?);
        }
    }
    Ok(homes.pop().filter(|_| homes.is_empty()))
}

struct RowsPlacer<'a> {
    disk: &'a Disk,
    data_dir: &'a mut DataDir,
    options: &'a Options,
    loss: &'a LossMarker,
    root: &'a Path,
    link: RowsLink,
    /// The locked directory of the rows, if they lie on a metadata device.
    locked: Option<MetadataDir>,
}

impl RowsPlacer<'_> {
    /// Finds the rows on the metadata device that the file `METADATA` names, and checks that they are as old as the
    /// segments.
    fn attach(&mut self) -> Result<(), OpenError> {
        let linked = self.link.home.clone();
        let wanted = match &self.options.metadata.place {
            None => return Err(MetadataFault::NotConfigured.at(&linked)),
            Some(MetadataPlace::WithData) => self.root.to_owned(),
            Some(MetadataPlace::Device(directory)) => directory.join(linked.file_name().unwrap_or_default()),
        };
        // Tries the configured place before the recorded one, because the metadata device may be mounted elsewhere by
        // now.
        let homes = [wanted.as_path(), &linked];
        self.locked = self.find_rows(homes)?;
        // Rows that have lost their file `OWNER` are of unknown age. They are kept, and only their index is rebuilt.
        let has_rows = |home: &&Path| *home != self.root && home.join("rows").exists();
        let ownerless = (self.disk.watchdog).watch("opening the metadata", || {
            homes.into_iter().filter(|_| self.locked.is_none()).find(has_rows)
        });
        let found = self.locked.as_ref().map(|found| found.path.as_path()).or(ownerless);
        let home = found.unwrap_or(&wanted).to_owned();
        self.data_dir.rows_home.clone_from(&home);
        let (of_rows, of_segments) = (self.locked.as_ref().map(|found| found.generation), self.link.generation);
        let fault = match of_rows {
            None if ownerless.is_some() => MetadataFault::Undated,
            None => MetadataFault::Missing,
            Some(of_rows) if of_rows + 1 < of_segments => MetadataFault::Older,
            Some(of_rows) if of_rows > of_segments + 1 => MetadataFault::Newer,
            Some(_) if home == linked => return Ok(()),
            Some(_) => return self.save_link(&home, self.link.discard.clone()),
        };
        let error = fault.at(if of_rows.is_some() { &home } else { &linked });
        if self.options.metadata.repair.is_none() && !(fault == MetadataFault::Undated && self.options.has_peers) {
            return Err(error);
        }
        warn!(%error, "the index of large objects is rebuilt, which reads the whole disk before this member starts");
        self.repair(fault, &home)?;
        // Aligns both devices' generation counters only after the repair, or a crash would leave the wrong index in
        // use.
        self.link.generation = of_segments.max(of_rows.unwrap_or(0).next_multiple_of(2));
        self.complete(&home)?;
        self.save_link(&home, self.link.discard.clone())
    }

    /// Locks the first complete directory among `homes`. If none is, uses the member's only directory on the device,
    /// provided that its generation matches, because the name in the file `METADATA` may be damaged.
    fn find_rows(&self, homes: [&Path; 2]) -> Result<Option<MetadataDir>, OpenError> {
        for home in homes {
            if let Some(found) = self.lock(home)? {
                return Ok(Some(found));
            }
        }
        let only = (self.disk.watchdog).watch("opening the metadata", || only_home_on_device(self.options));
        let is_current = |only: &MetadataDir| {
            only.generation.abs_diff(self.link.generation) <= 1 && self.link.discard.as_ref() != Some(&only.path)
        };
        match only {
            Err(OpenError::Io { error, .. }) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            only => Ok(only?.filter(is_current)),
        }
    }

    fn lock(&self, home: &Path) -> Result<Option<MetadataDir>, OpenError> {
        self.disk
            .watchdog
            .watch("opening the metadata", || MetadataDir::open(home))
    }

    /// Repairs rows that are missing or do not match the segments. Leaves durable rows without a chunk index, so that
    /// recovery scans all segments.
    fn repair(&mut self, fault: MetadataFault, home: &Path) -> Result<(), OpenError> {
        let (disk, rows) = (self.disk, self.data_dir.rows());
        let failed = |error| OpenError::from_io(home, error);
        // A crash while missing rows are recreated leaves an incomplete database without the file `OWNER`. One with a
        // sync mark was complete, so whatever it lacks is damage (rule R2).
        let is_resumed = fault == MetadataFault::Undated
            && self.options.metadata.repair.is_some()
            && !rows.join(MARK_FILE).try_exists().map_err(failed)?;
        let is_missing = fault == MetadataFault::Missing || is_resumed;
        if is_missing {
            self.discard()?;
            let _call = disk.watchdog.begin("opening the metadata");
            ensure_dir(disk, home)
                .and_then(|()| ensure_dir(disk, &rows))
                .map_err(failed)?;
            remove_empty_journal(&rows).map_err(failed)?;
        }
        // Sets the rows aside if the data disk is older than they are. Peers notice old rows (rule S1), but not missing
        // pieces, which must count as a loss too (rule T1). A node without peers has no other source of rows, so it
        // keeps them.
        let wants_refill = self.options.metadata.repair == Some(MetadataRepair::Refill);
        if fault == MetadataFault::Newer && wants_refill && self.options.has_peers {
            ensure_dir(disk, &home.join(NEXT_ROWS)).map_err(failed)?;
        }
        set_rows_aside(disk, self.data_dir, self.options, self.loss)?;
        let store = RowStore::open(disk, &rows, is_missing, self.options, self.loss)?;
        // Marks the member as needing pieces from its peers, because its segments may be older than the rows. This
        // ignores `has_peers`, which is read from the same outdated disk.
        if fault == MetadataFault::Undated || fault == MetadataFault::Newer && wants_refill {
            let marked = store.commit([meta_row(REFILLING_KEY)]);
            marked.map_err(|failure| failed(failure.into_io()))?;
        }
        clear_index(&store, &rows)?;
        // Sets the loss marker, because the repaired rows may lack writes although their last run ended on this kernel
        // (rule D2).
        self.loss.set();
        Journal::open(disk, &rows)
            .and_then(|mut journal| journal.sync())
            .map_err(failed)?;
        disk.sync_dir(WhichSync::Root, home).map_err(failed)
    }

    /// The directory to which the rows must move, or `None` if they are already where the options want them.
    fn target(&self) -> Option<PathBuf> {
        let (metadata, is_split) = (&self.options.metadata, self.locked.is_some());
        match metadata.place.as_ref()? {
            MetadataPlace::WithData => is_split.then(|| self.root.to_owned()),
            MetadataPlace::Device(directory) if is_split && self.link.home.parent() == Some(directory) => None,
            MetadataPlace::Device(directory) => {
                let unique = RandomState::new().hash_one(0);
                Some(directory.join(format!("{}-{unique:016x}", metadata.member)))
            }
        }
    }

    fn move_to(&mut self, target: &Path) -> Result<(), OpenError> {
        let (disk, source) = (self.disk, self.link.home.clone());
        if !self.data_dir.is_new {
            info!(from = %source.display(), to = %target.display(), "the metadata are moved before this member starts");
        }
        self.save_link(&source, Some(target.to_owned()))?;
        let created = disk.watchdog.watch("moving the metadata", || ensure_dir(disk, target));
        if let Err(error) = created.and_then(|()| files::copy_rows(disk, &source, target)) {
            self.discard()?;
            return Err(match OpenError::from_io(target, error) {
                OpenError::DiskFull { .. } => MetadataFault::NoRoom.at(target.parent().unwrap_or(target)),
                other => other,
            });
        }
        let _source_lock = self.locked.take();
        self.complete(target)?;
        // Marks `FORMAT` before it switches to the moved rows, so that an earlier release refuses the store instead of
        // using the outdated ones.
        let marked = self.data_dir.set_split(disk, true);
        marked.map_err(|error| OpenError::from_io(self.root, error))?;
        self.save_link(target, Some(source))?;
        target.clone_into(&mut self.data_dir.rows_home);
        self.discard()
    }

    /// Writes the data disk's generation into the rows' directory on a metadata device, and locks that directory.
    fn complete(&mut self, home: &Path) -> Result<(), OpenError> {
        if home != self.root {
            let complete = || MetadataDir::complete(self.disk, home, self.link.generation);
            let completed = self.disk.watchdog.watch("opening the metadata", complete);
            completed.map_err(|error| OpenError::from_io(home, error))?;
            self.locked = Some(self.lock(home)?.ok_or_else(|| MetadataFault::Missing.at(home))?);
        }
        Ok(())
    }

    fn discard(&mut self) -> Result<(), OpenError> {
        let Some(garbage) = &self.link.discard else {
            return Ok(());
        };
        // Syncs the data directory before it removes the old rows, because a killed process may not have synced the
        // file `METADATA` that marks them as garbage.
        let synced = self.disk.sync_dir(WhichSync::Root, self.root);
        synced.map_err(|error| OpenError::from_io(self.root, error))?;
        match files::remove_rows(self.disk, self.root, garbage) {
            Ok(()) => {}
            Err(error) if garbage == self.root => return Err(OpenError::from_io(garbage, error)),
            // Only logs a failed removal on a metadata device, because the rows may have left that device because it is
            // failing.
            Err(error) => {
                warn!(%error, path = %garbage.display(), "this directory is no longer used, and could not be removed")
            }
        }
        self.save_link(&self.link.home.clone(), None)
    }

    fn save_link(&mut self, home: &Path, discard: Option<PathBuf>) -> Result<(), OpenError> {
        (self.link.home, self.link.discard) = (home.to_owned(), discard);
        let written = self.link.write(self.disk, self.root);
        written.map_err(|error| OpenError::from_io(self.root, error))
    }
}

/// Removes all rows of the chunk index, so that recovery rebuilds it. The seals sort first, so even a partly cleared
/// index is rebuilt.
fn clear_index(rows: &RowStore, path: &Path) -> Result<(), OpenError> {
    let mut from = Vec::new();
    loop {
        let mut batch = Vec::new();
        let scanned = rows.scan(KeyspaceId::Chunks, &from, END, &mut |key, _| {
            batch.push((KeyspaceId::Chunks, key.to_vec(), None));
            if batch.len() < ROWS_PER_BATCH {
                Visit::Next
            } else {
                Visit::Stop
            }
        });
        scanned.map_err(|error| OpenError::damaged(path, format!("the index of pieces cannot be read ({error:?})")))?;
        let Some((_, last, _)) = batch.last() else {
            return Ok(());
        };
        from = after_key(last);
        let removed = rows.commit(batch).and_then(|()| rows.wait_for_room());
        removed.map_err(|failure| OpenError::from_io(path, failure.into_io()))?;
        rows.rotate_full();
    }
}
