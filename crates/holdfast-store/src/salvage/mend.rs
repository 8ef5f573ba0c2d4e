//! Gives a store new rows, with all that is intact of its old ones (rule R4).
//!
//! These are the steps, with what a crash leaves:
//!
//! 1. The rows are copied into a store without segments, `mending`, and synced. *Crash: the next attempt removes it.*
//! 2. `rows` moves into `old-copy-N`. *Crash: `rows` is missing, so a start refuses, and the next attempt undoes this.*
//! 3. The new rows take its place.
//!
//! **Invariant**: with a target, nothing is written to the source. In place, the source is first opened as a start would
//! open it, which changes no damaged file.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_core::types::damage::SCRUB_DUE_KEY;
use holdfast_core::types::ids::ObjectKey;
use holdfast_core::types::old_copy::ROLLED_BACK_KEY;
use holdfast_core::types::storage::{ReadError, Space, Storage};

use super::segment_copy::copy_segments;
use crate::chunks::meta_row;
use crate::completions::NoCompletions;
use crate::data_dir::{NEXT_ROWS, StoreFormat, read_known_format, restore_frame, write_format};
use crate::disk::{Disk, WhichSync};
use crate::engine::Engine;
use crate::fjall_files;
use crate::old_copy::{copy_rows, ensure_dir, move_rows, old_copies};
use crate::old_store::{Damage, OldStore, RowLoss, doubt_on_age};
use crate::open_error::{MetadataFault, OpenError};
use crate::options::{MetadataOptions, MetadataPlace, MetadataRepair, Options};
use crate::rows::KeyspaceId;
use crate::rows_link::{generation_of, is_link_lost, rows_home};

const STAGING_DIRECTORY: &str = "mending";

pub struct MendOptions<'a> {
    /// The directory of the store to mend.
    pub source: &'a Path,
    /// A new directory for the mended store. `None`: the source is mended in place.
    pub target: Option<&'a Path>,
    /// Whether to mend even a store that opens, so that it stops waiting for a refill from peers.
    pub is_forced: bool,
    /// A callback into the core that makes the salvaged rows consistent with each other before they are used.
    pub reconcile: &'a mut dyn FnMut(&mut dyn Storage) -> Result<(), ReadError>,
    pub progress: &'a mut dyn FnMut(MendProgress),
}

#[derive(Clone, Copy, Debug)]
pub enum MendProgress {
    Rows { copied: u64 },
    Segments { done_bytes: u64, total_bytes: u64 },
    Reconciling,
}

#[derive(Debug)]
pub struct Mended {
    pub damage: Vec<Damage>,
    /// The objects that have pieces in a segment that is missing or too short.
    pub cut_off: BTreeSet<ObjectKey>,
    /// The directory to which the damaged rows were moved, or `None` if they were not replaced.
    pub aside: Option<PathBuf>,
}

/// Saves what is intact in a store that no process is using.
pub fn mend(options: MendOptions<'_>) -> Result<Mended, OpenError> {
    let (source, disk) = (options.source, Options::default().disk());
    let root = options.target.unwrap_or(source);
    let failed = |error| OpenError::from_io(root, error);
    let found_format = read_known_format(source).ok().flatten();
    if is_link_lost(source, found_format.is_some_and(|(_, is_split)| is_split)) {
        return Err(MetadataFault::Unlinked.at(source));
    }
    let source_home = rows_home(source).map_err(|error| OpenError::from_io(source, error))?;
    if !source.exists() {
        return Err(OpenError::NotADirectory {
            path: source.to_owned(),
        });
    }
    if !source_home.exists() {
        return Err(MetadataFault::Missing.at(&source_home));
    }
    let home = options.target.map_or(source_home.clone(), Path::to_owned);
    let mut damage = Vec::new();
    if options.target.is_some() {
        ensure_dir(&disk, root).map_err(failed)?;
    } else {
        undo_interrupted(&disk, &home).map_err(failed)?;
        let restored = restore_frame(&disk, root).map_err(failed)?;
        damage.extend((restored.iter()).map(|path| Damage::new(path, "it was created again", RowLoss::None)));
    }
    // Checks first whether the rows are outdated, because opening the store rewrites a lost `OWNER` file.
    let doubt = doubt_on_age(source);
    let refusal = options
        .target
        .is_none()
        .then(|| refusal(source, &home))
        .transpose()?
        .flatten();
    let format = found_format.map_or(StoreFormat::NEWEST, |(format, _)| format);
    let sources = open_sources(source)?;
    let staging = home.join(STAGING_DIRECTORY);
    let MendOptions {
        reconcile, progress, ..
    } = options;
    copy_all_rows(&sources, &staging, reconcile, progress)?;

    let (paths, cut_off): (BTreeSet<_>, _) = (sources.iter().take(1).flat_map(OldStore::cut_off_pieces))
        .map(|(path, piece)| (path, piece.header().owner.clone()))
        .unzip();
    let segments = sources[0].segment_paths();
    let mut of_rows: Vec<Damage> = sources.iter().flat_map(OldStore::damage).collect();
    if of_rows.is_empty() {
        of_rows.extend(refusal.map(|refusal| Damage::of_error(source, refusal, RowLoss::None)));
    }
    let keeps_rows = of_rows.is_empty() && options.target.is_none() && !options.is_forced;
    damage.extend(doubt.filter(|doubt| !of_rows.contains(doubt)));
    damage.append(&mut of_rows);
    damage.extend((paths.iter()).map(|path| Damage::new(path, "it is missing or too short", RowLoss::None)));
    let mut aside = None;
    if options.target.is_some() {
        let to = root.join("segments");
        let mut report = |done_bytes, total_bytes| {
            progress(MendProgress::Segments {
                done_bytes,
                total_bytes,
            });
        };
        let copied = ensure_dir(&disk, &to).and_then(|()| copy_segments(&disk, &segments, &to, &mut report));
        damage.extend(copied.map_err(failed)?);
        put_in_place(&disk, &home).map_err(failed)?;
        write_format(&disk, root, format, false).map_err(failed)?;
        disk.sync_dir(WhichSync::Root, root).map_err(failed)?;
    } else if keeps_rows {
        fs::remove_dir_all(&staging).map_err(failed)?;
    } else {
        aside = Some(move_rows(&disk, &home, format).map_err(failed)?);
        put_in_place(&disk, &home).map_err(failed)?;
    }
    Ok(Mended { damage, cut_off, aside })
}

/// Opens the store on trial, and returns the damage that would make a start refuse it, or a merge of its tables fail.
fn refusal(store: &Path, home: &Path) -> Result<Option<OpenError>, OpenError> {
    let device = home.parent().filter(|_| home != store);
    let options = Options {
        metadata: MetadataOptions {
            place: device.map(|device| MetadataPlace::Device(device.to_owned())),
            repair: (device.is_some() && generation_of(home).is_none()).then_some(MetadataRepair::KeepRows),
            ..MetadataOptions::default()
        },
        ..Options::default()
    };
    // Tables are verified first, because an open store may merge them.
    let opened = fjall_files::verify(&home.join("rows"))
        .and_then(|()| Engine::open(store, options, Arc::new(NoCompletions)).map(drop));
    match opened {
        Err(error @ OpenError::Damaged { .. }) => Ok(Some(error)),
        other => other.map(|()| None),
    }
}

/// Opens the store, and then each set of rows that it has set aside and not refilled yet, the latest first.
fn open_sources(store: &Path) -> Result<Vec<OldStore>, OpenError> {
    let mut sources = vec![OldStore::open(store)?];
    for (_, copy) in old_copies(store).map_err(|error| OpenError::from_io(store, error))? {
        let is_refilling = |later: &OldStore| later.get(Space::Meta, ROLLED_BACK_KEY).is_some();
        if !sources.last().is_some_and(is_refilling) {
            break;
        }
        sources.push(OldStore::open(&copy)?);
    }
    Ok(sources)
}

/// Copies the intact rows of all sources into `staging`, and reconciles them (step 1). `sources` has the newest first,
/// and a row of a newer source replaces that of an older one.
fn copy_all_rows(
    sources: &[OldStore],
    staging: &Path,
    reconcile: &mut dyn FnMut(&mut dyn Storage) -> Result<(), ReadError>,
    progress: &mut dyn FnMut(MendProgress),
) -> Result<(), OpenError> {
    let failed = |error| OpenError::from_io(staging, error);
    if staging.exists() {
        fs::remove_dir_all(staging).map_err(failed)?;
    }
    let (mut engine, mut copied) = (Engine::open(staging, Options::default(), Arc::new(NoCompletions))?, 0);
    let mut count = |_: &_| {
        copied += 1;
        progress(MendProgress::Rows { copied });
    };
    for (age, source) in sources.iter().enumerate().rev() {
        // Copies `Space::Meta` and the chunk index only from the newest source, because only that one describes the
        // member and its segments.
        for space in Space::ALL.into_iter().filter(|space| age == 0 || *space != Space::Meta) {
            let rows = source.rows(space, &[]).inspect(&mut count);
            copy_rows(engine.rows(), KeyspaceId::Space(space), rows).map_err(failed)?;
        }
        if age == 0 {
            copy_rows(
                engine.rows(),
                KeyspaceId::Chunks,
                source.index_rows().inspect(&mut count),
            )
            .map_err(failed)?;
        }
    }
    progress(MendProgress::Reconciling);
    let marked = engine.rows().commit([meta_row(SCRUB_DUE_KEY)]);
    marked.map_err(|failure| failed(failure.into_io()))?;
    if reconcile(&mut engine).is_err() || !engine.sync_and_wait() {
        return Err(failed(io::Error::other("the new rows cannot be stored")));
    }
    Ok(())
}

/// Moves the new rows from the staging directory into the store (step 3).
fn put_in_place(disk: &Disk, home: &Path) -> io::Result<()> {
    let staging = home.join(STAGING_DIRECTORY);
    // Removes a pending `rows.next`, which was meant to replace the old rows, and would make the next start set the
    // mended ones aside.
    if home.join(NEXT_ROWS).exists() {
        fs::remove_dir_all(home.join(NEXT_ROWS))?;
        disk.sync_dir(WhichSync::Root, home)?;
    }
    disk.rename(&staging.join("rows"), &home.join("rows"))?;
    disk.sync_dir(WhichSync::Root, home)?;
    fs::remove_dir_all(staging)
}

/// Moves the old rows back if a crash came before the new ones took their place (between steps 2 and 3), so that this
/// attempt reads them again.
fn undo_interrupted(disk: &Disk, home: &Path) -> io::Result<()> {
    let is_interrupted = !home.join("rows").exists() && home.join(STAGING_DIRECTORY).join("rows").exists();
    match old_copies(home)?.first() {
        Some((_, latest)) if is_interrupted => disk.rename(&latest.join("rows"), &home.join("rows")),
        _ => Ok(()),
    }
}
