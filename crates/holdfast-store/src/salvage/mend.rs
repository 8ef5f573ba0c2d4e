//! Gives a store new rows, with all that is intact of its old ones (rule R4).
//!
//! These are the steps, with what a crash leaves:
//!
//! 1. The rows are copied into a store without segments, `mending`, and synced. *Crash: the next attempt removes it.*
//! 2. The report is stored in `old-copy-N`, because the new rows no longer show the damage (rule U6). *Crash: the next
//!    attempt replaces it.*
//! 3. `rows` moves into `old-copy-N`. *Crash: `rows` is missing, so a start refuses, and the next attempt undoes this.*
//! 4. The new rows take its place.
//!
//! **Invariant**: [`examine`] writes nothing, and neither does [`mend`] to a source that has a target. In place, the source
//! is first opened as a start would open it, which changes no damaged file.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_core::node::is_condemned;
use holdfast_core::salvage::{OldRows, registry_of, shares_bucket};
use holdfast_core::types::damage::SCRUB_DUE_KEY;
use holdfast_core::types::ids::ObjectKey;
use holdfast_core::types::old_copy::ROLLED_BACK_KEY;
use holdfast_core::types::storage::{ReadError, Space, Storage};

use super::segment_copy::copy_segments;
use crate::chunks::meta_row;
use crate::completions::NoCompletions;
use crate::data_dir::{NEXT_ROWS, StoreFormat, read_known_format, restore_frame, store_exists, write_format};
use crate::disk::{Disk, WhichSync};
use crate::engine::Engine;
use crate::fjall_files;
use crate::old_copy::{copy_rows, ensure_dir, move_rows, next_old_copy, old_copies};
use crate::old_store::{Damage, OldStore, RowLoss};
use crate::open_error::{MetadataFault, OpenError};
use crate::options::{MetadataOptions, MetadataPlace, MetadataRepair, Options};
use crate::rows::KeyspaceId;
use crate::rows_link::{generation_of, is_link_lost, rows_home};

const STAGING_DIRECTORY: &str = "mending";
/// The name of a mend's report, which lies beside the rows that were replaced, or in the store of the target.
pub const REPORT_FILE: &str = "salvage.json";

/// A callback into the core that makes the salvaged rows consistent with each other before they are used. It is told
/// whether rows may be lost.
pub type Reconciler<'a> = dyn FnMut(&mut dyn Storage, bool) -> Result<(), ReadError> + 'a;

pub struct MendOptions<'a> {
    /// The directory of the store to mend.
    pub source: &'a Path,
    /// A new directory for the mended store. `None`: the source is mended in place.
    pub target: Option<&'a Path>,
    /// Whether the member takes back the rows that it has set aside, instead of waiting for a refill from peers.
    pub is_last_copy: bool,
    pub reconcile: &'a mut Reconciler<'a>,
    /// A callback that writes the text of the report on the saved rows, before they take the place of the damaged ones.
    pub report: &'a mut dyn FnMut(&Mended, &dyn OldRows) -> String,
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

impl Mended {
    /// The findings before any row is replaced: `damage`, followed by the segments that `store` has lost.
    fn new(mut damage: Vec<Damage>, store: &OldStore) -> Self {
        let (paths, cut_off): (BTreeSet<_>, _) = (store.cut_off_pieces())
            .map(|(path, piece)| (path, piece.header().owner.clone()))
            .unzip();
        damage.extend((paths.iter()).map(|path| Damage::new(path, "it is missing or too short", RowLoss::None)));
        let aside = None;
        Self { damage, cut_off, aside }
    }
}

/// Reads a whole store that no process is using. Returns its findings and its rows if [`mend`] has nothing to do, which
/// includes a store that has only lost segments.
#[must_use]
pub fn examine(store: &Path, is_last_copy: bool) -> Option<(Mended, OldStore)> {
    let (home, (_, is_split)) = (rows_home(store).ok()?, read_known_format(store).ok()??);
    let is_whole = store.join("segments").is_dir() && !is_link_lost(store, is_split) && !home.join(NEXT_ROWS).exists();
    if !is_whole || !fjall_files::is_intact(&home.join("rows")) {
        return None;
    }
    let sources = open_sources(store, is_last_copy).ok()?;
    if is_last_copy && has_rows_aside(&sources) {
        return None;
    }
    let rows = sources.into_iter().next()?;
    let all = Space::ALL.into_iter().flat_map(|space| rows.rows(space, &[]));
    all.chain(rows.index_rows()).for_each(drop);
    (rows.damage().is_empty()).then(|| (Mended::new(Vec::new(), &rows), rows))
}

/// Whether a directory holds only the beginning of a store that [`mend`] has written as its target.
#[must_use]
pub fn is_unfinished_copy(store: &Path) -> bool {
    store.join(STAGING_DIRECTORY).exists() && !store_exists(store)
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
    let is_undated = options.target.is_none() && home != source && generation_of(&home).is_none();
    // Rows of unknown age do not open until their file `OWNER` is rewritten, which would erase the finding.
    let is_tried = options.target.is_none() && !is_undated;
    let refusal = is_tried.then(|| refusal(source, &home, None)).transpose()?.flatten();
    let format = found_format.map_or(StoreFormat::NEWEST, |(format, _)| format);
    let sources = open_sources(source, options.is_last_copy)?;
    let (staging, is_forced) = (
        home.join(STAGING_DIRECTORY),
        options.is_last_copy && has_rows_aside(&sources),
    );
    let MendOptions {
        reconcile,
        report,
        progress,
        ..
    } = options;
    copy_all_rows(&sources, &staging, is_forced, reconcile, progress)?;

    let mut of_rows: Vec<Damage> = sources.iter().flat_map(OldStore::damage).collect();
    if of_rows.is_empty() {
        of_rows.extend(refusal.map(|refusal| Damage::of_error(source, refusal, RowLoss::None)));
    }
    let keeps_rows = of_rows.is_empty() && !is_forced;
    damage.append(&mut of_rows);
    let mut mended = Mended::new(damage, &sources[0]);
    if options.target.is_some() {
        let (segments, to) = (sources[0].segment_paths(), root.join("segments"));
        let mut show = |done_bytes, total_bytes| {
            progress(MendProgress::Segments {
                done_bytes,
                total_bytes,
            });
        };
        let copied = ensure_dir(&disk, &to).and_then(|()| copy_segments(&disk, &segments, &to, &mut show));
        mended.damage.extend(copied.map_err(failed)?);
    } else if !keeps_rows {
        mended.aside = Some(next_old_copy(&home).map_err(failed)?);
    }
    let text = report(&mended, &OldStore::open(&staging)?);
    if options.target.is_none() && keeps_rows {
        fs::remove_dir_all(&staging).map_err(failed)?;
        return Ok(mended);
    }
    let report_home = mended.aside.as_deref().unwrap_or(root);
    let stored = ensure_dir(&disk, report_home).and_then(|()| disk.replace(&report_home.join(REPORT_FILE), &text));
    stored.map_err(failed)?;
    if options.target.is_some() {
        put_in_place(&disk, &home).map_err(failed)?;
        write_format(&disk, root, format, false).map_err(failed)?;
        disk.sync_dir(WhichSync::Root, root).map_err(failed)?;
    } else {
        move_rows(&disk, &home, format).map_err(failed)?;
        put_in_place(&disk, &home).map_err(failed)?;
    }
    if is_undated && let Some(error) = self::refusal(source, &home, Some(MetadataRepair::KeepRows))? {
        return Err(error);
    }
    Ok(mended)
}

/// Opens the store on trial, and returns the damage that would make a start refuse it, or a merge of its tables fail.
fn refusal(store: &Path, home: &Path, repair: Option<MetadataRepair>) -> Result<Option<OpenError>, OpenError> {
    let device = home.parent().filter(|_| home != store);
    let options = Options {
        metadata: MetadataOptions {
            place: device.map(|device| MetadataPlace::Device(device.to_owned())),
            repair,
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

fn is_rolled_back(rows: &OldStore) -> bool {
    rows.get(Space::Meta, ROLLED_BACK_KEY).is_some()
}

/// Whether the store has rows that it does not use, or that its next start would set aside.
fn has_rows_aside(sources: &[OldStore]) -> bool {
    sources.len() > 1 || sources.iter().any(|rows| is_rolled_back(rows) || is_condemned(rows))
}

/// Opens the store, and then each set of rows that it has set aside and not refilled yet, the latest first.
///
/// A last copy also gets the rows whose refill was given up without any registry (rule U4). Rows that a refill has
/// replaced stay aside, because they would bring back all that was deleted since.
fn open_sources(store: &Path, is_last_copy: bool) -> Result<Vec<OldStore>, OpenError> {
    let mut sources = vec![OldStore::open(store)?];
    let mut is_refilling = is_rolled_back(&sources[0]);
    let registry = |rows: &OldStore| registry_of(rows).unwrap_or_default();
    for (_, path) in old_copies(store).map_err(|error| OpenError::from_io(store, error))? {
        if !is_refilling && !is_last_copy {
            break;
        }
        let copy = OldStore::open(&path)?;
        if !is_refilling {
            let own = registry(&copy);
            if !(sources.iter()).all(|later| shares_bucket(&registry(later), &own) == Some(false)) {
                continue;
            }
        }
        is_refilling = is_rolled_back(&copy);
        sources.push(copy);
    }
    Ok(sources)
}

/// Copies the intact rows of all sources into `staging`, and reconciles them (step 1). `sources` has the newest first,
/// and a row of a newer source replaces that of an older one.
fn copy_all_rows(
    sources: &[OldStore],
    staging: &Path,
    is_forced: bool,
    reconcile: &mut Reconciler<'_>,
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
    let may_have_lost_rows = is_forced || sources.iter().any(OldRows::has_damage);
    if reconcile(&mut engine, may_have_lost_rows).is_err() || !engine.sync_and_wait() {
        return Err(failed(io::Error::other("the new rows cannot be stored")));
    }
    Ok(())
}

/// Moves the new rows from the staging directory into the store (step 4).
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

/// Moves the old rows back if a crash came before the new ones took their place (between steps 3 and 4), so that this
/// attempt reads them again.
fn undo_interrupted(disk: &Disk, home: &Path) -> io::Result<()> {
    let is_interrupted = !home.join("rows").exists() && home.join(STAGING_DIRECTORY).join("rows").exists();
    match old_copies(home)?.first() {
        Some((_, latest)) if is_interrupted => disk.rename(&latest.join("rows"), &home.join("rows")),
        _ => Ok(()),
    }
}
