//! The steps of opening the engine: locking its directories, guarding its devices, and recovering from crashes and
//! damage.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_core::types::damage::SCRUB_DUE_KEY;
use tracing::{error, warn};

use crate::ballast::Ballast;
use crate::chunks::{SegmentFiles, Stock, Tail, finish_drops, meta_row, recover};
use crate::completions::{Completions, StoreFailure};
use crate::data_dir::{DataDir, restore_frame};
use crate::disk::Disk;
use crate::old_copy::{condemn_rows, damage_in_tables};
use crate::open_error::OpenError;
use crate::options::Options;
use crate::probe::Probe;
use crate::rows::RowStore;
use crate::rows_link::rows_home;
use crate::space::{DiskBytes, FreeSpace, open_ballast};
use crate::watchdog::{Watchdog, WatchdogOwner};

/// Opens a store. If it is damaged and has peers, gives up what cannot be trusted, and opens it again (rule R3).
pub(crate) fn open_despite_damage<T>(
    directory: &Path,
    options: &Options,
    open: impl Fn() -> Result<T, OpenError>,
) -> Result<T, OpenError> {
    // Counts an I/O error as damage only if one of the tables keeps failing, because it may also come from a lack of
    // resources or a loose cable.
    let open = || match open() {
        Err(error @ OpenError::Io { .. }) => Err(damage_in_tables(directory).unwrap_or(error)),
        opened => opened,
    };
    let mut opened = open();
    let is_healable = |opened: &Result<T, _>| options.has_peers && matches!(opened, Err(OpenError::Damaged { .. }));
    if is_healable(&opened) && restore_frame(&options.disk(), directory).is_ok_and(|restored| !restored.is_empty()) {
        warn!(path = %directory.display(), "the file FORMAT or the directory of segments was lost, and is created again");
        opened = open();
    }
    if is_healable(&opened) && condemn_rows(directory).is_ok() {
        error!(
            cause = opened.err().map(|error| error.to_string()),
            "the store is damaged; this member keeps its large objects, moves its records to `store/old-copy-N`, and \
             refills them from the other members. Check the disk, and erase nothing until `holdfast cluster status` is green"
        );
        opened = open();
    }
    opened
}

/// Reconciles the chunk index with the segments at a start, and returns the position at which appending continues.
pub(crate) fn recover_chunks(
    disk: &Disk,
    files: &SegmentFiles,
    rows: &RowStore,
    options: &Options,
    has_failed_before: bool,
) -> Result<Tail, OpenError> {
    let failed = |failure: StoreFailure| OpenError::from_io(files.directory(), failure.into_io());
    if has_failed_before {
        rows.commit([meta_row(SCRUB_DUE_KEY)]).map_err(failed)?;
    }
    let drops = finish_drops(disk, files, rows).map_err(failed)?;
    let stock = Stock::take(files, rows, options.has_peers)?;
    recover(disk, files, rows, &stock, options.segment_bytes_max, drops)
}

/// Starts the watchdog and the disk probe, and locks the data directory. Recovery may rightly exceed the timeout of one
/// operation, so it is not watched as a whole; the probe runs concurrently instead.
pub(crate) fn open_watched(
    directory: &Path,
    options: &Options,
    completions: Arc<dyn Completions>,
) -> Result<(Disk, DataDir, WatchdogOwner), OpenError> {
    let open_error = |error| OpenError::from_io(directory, error);
    let owner = Watchdog::start(options.operation_time_max, move |failure| completions.failed(failure));
    let owner = owner.map_err(open_error)?;
    if options.tolerates_failed_reads {
        owner.0.tolerate_failed_reads();
    }
    let disk = Disk {
        watchdog: owner.0.clone(),
        ..options.disk()
    };
    let data_dir = owner.0.watch("opening the store", || DataDir::open(&disk, directory))?;
    if let Some(time_max) = options.operation_time_max {
        let probe = Probe {
            directory: directory.to_owned(),
            doing: "testing a write and a read",
            watchdog: owner.0.clone(),
            results: Arc::clone(&disk.probe),
            sleeping: options.may_sleep.then(|| Arc::clone(&disk.queue)),
        };
        probe.start(time_max).map_err(open_error)?;
    }
    Ok((disk, data_dir, owner))
}

/// Refuses a directory that has data but no `FORMAT` file. Without data, its creation was
/// interrupted.
pub(crate) fn require_empty(data_dir: &DataDir, rows: &RowStore, files: &SegmentFiles) -> Result<(), OpenError> {
    let empty = rows
        .is_empty()
        .map_err(|error| OpenError::from_fjall(&data_dir.rows(), error))?
        && files
            .is_empty()
            .map_err(|error| OpenError::from_io(&data_dir.segments(), error))?;
    if empty {
        return Ok(());
    }
    Err(OpenError::damaged(
        data_dir.root(),
        "it contains data, but its file FORMAT is missing",
    ))
}

/// Starts a separate disk probe for the metadata device, if there is one, and returns its own ballast file.
pub(crate) fn guard_metadata(disk: &Disk, data_dir: &DataDir, options: &Options) -> Result<Option<Ballast>, OpenError> {
    let home = &data_dir.rows_home;
    if home == data_dir.root() {
        return Ok(None);
    }
    if let Some(time_max) = options.operation_time_max {
        let probe = Probe {
            directory: home.clone(),
            doing: "testing the metadata device",
            watchdog: disk.watchdog.clone(),
            results: Arc::clone(&disk.metadata_probe),
            sleeping: None,
        };
        probe.start(time_max).map_err(|error| OpenError::from_io(home, error))?;
    }
    Ok(options.ballast.then(|| open_ballast(home, None)))
}

/// The store's directory, or its rows' directory on a metadata device, if that disk has only its reserve left.
pub(crate) fn full_device(directory: &Path) -> Option<PathBuf> {
    let mut devices = std::iter::once(directory.to_owned()).chain(rows_home(directory).ok());
    devices.find(|path| DiskBytes::of(path).is_some_and(DiskBytes::has_only_reserve))
}

pub(crate) fn free_space(
    disk: &Disk,
    data_dir: &DataDir,
    options: &Options,
    rows: Arc<RowStore>,
    metadata_ballast: Option<Ballast>,
) -> FreeSpace {
    let of_rows = |path, reserve_bytes, store_count: u64| {
        // Each store that shares the metadata device is assumed to need as much free space as this one.
        let headroom = move |reserve: u64| {
            (reserve.max(store_count * rows.merge_bytes_max())).saturating_add(store_count * rows.unflushed_bytes())
        };
        let mut space = FreeSpace::new(path, reserve_bytes, Box::new(headroom));
        space.store_count = store_count;
        space
    };
    if data_dir.rows_home == data_dir.root() {
        return of_rows(data_dir.segments(), options.reserve_bytes, 1).with_probe(&disk.probe);
    }
    let device = of_rows(data_dir.rows_home.clone(), None, options.metadata.neighbour_count + 1);
    let mut space = FreeSpace::new(data_dir.segments(), options.reserve_bytes, Box::new(|reserve| reserve));
    space.metadata = Some(Box::new(
        device.with_ballast(metadata_ballast).with_probe(&disk.metadata_probe),
    ));
    space.with_probe(&disk.probe)
}
