//! Rows on a metadata device: moves survive a crash at any step, and devices that do not match are refused (rule K7).

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use holdfast_core::types::storage::{Space, Storage};
use holdfast_store::MetadataRepair::{KeepRows, Refill};
use holdfast_store::salvage::{OldStore, RowLoss};
use holdfast_store::{MetadataFault, MetadataPlace, Observer, OpenError, Options, SharedObserver};
use holdfast_store::{condemn_rows, old_copies, rows_home};

use crate::damaged_files::mended;
use crate::subject::{BLOCK, OnDisk, Recorder, Subject, TempDir, chunk, open_engine};

/// A data disk `data`, and the metadata devices `a` and `b`.
struct Devices(TempDir);

impl Devices {
    /// A closed store with one row and chunk 0.
    fn new(place: &str) -> Self {
        let devices = Self(TempDir::new("metadata"));
        for name in ["a", "b"] {
            fs::create_dir(devices.path(name)).expect("created");
        }
        let (mut store, (header, body)) = (devices.open(place), chunk(0, 2 * BLOCK));
        assert_eq!(store.write_chunk(&header, &body), Ok(()));
        store.put(Space::Rows, "key", "record");
        drop(store);
        devices
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn options(&self, place: &str) -> Options {
        let mut options = Options {
            segment_bytes_max: BLOCK as u64,
            ..Options::default()
        };
        options.metadata.place = match place {
            "" => None,
            "off" => Some(MetadataPlace::WithData),
            name => Some(MetadataPlace::Device(self.path(name))),
        };
        options
    }

    fn open(&self, place: &str) -> OnDisk {
        OnDisk::at(&self.path("data"), self.options(place))
    }

    #[track_caller]
    fn refusal(&self, place: &str) -> MetadataFault {
        match open_engine(&self.path("data"), self.options(place), Arc::new(Recorder::default())) {
            Err(OpenError::Metadata { fault, .. }) => fault,
            other => panic!("{other:?}"),
        }
    }

    /// Without peers, which would notice a snapshot, rows of unknown age open only with the operator's consent.
    #[track_caller]
    fn open_undated(&self, has_peers: bool) {
        assert_eq!(self.refusal("a"), MetadataFault::Undated);
        let mut options = self.options("a");
        (options.has_peers, options.metadata.repair) = (has_peers, (!has_peers).then_some(Refill));
        drop(OnDisk::at(&self.path("data"), options));
    }

    /// The store is whole, and its rows lie nowhere else.
    #[track_caller]
    fn assert_opens_at(&self, place: &str) {
        assert_eq!(contents(&mut self.open(place)), (true, vec![0]));
        for name in ["a", "b"] {
            assert_eq!(
                fs::read_dir(self.path(name)).expect("listed").count(),
                usize::from(name == place)
            );
        }
        let is_split = place != "off";
        assert_eq!(
            ["data/METADATA", "data/rows"].map(|name| self.path(name).exists()),
            [is_split, !is_split]
        );
        assert_eq!(is_refused_by_earlier_releases(&self.path("data")), is_split);
    }
}

fn is_refused_by_earlier_releases(store: &Path) -> bool {
    fs::read_to_string(store.join("FORMAT")).expect("read") != "holdfast-store 1\n"
}

/// Whether the row is there, and the chunks in the index, all of which must be readable.
fn contents(store: &mut OnDisk) -> (bool, Vec<u32>) {
    let has_row = store.get(Space::Rows, "key").is_some();
    let is_indexed = |number: &u32| {
        let (header, body) = chunk(*number, 2 * BLOCK);
        let listed = store.engine().chunks(header.partition, None, 10).expect("listed");
        let is_indexed = listed.iter().any(|stored| stored.header == header);
        assert!(store.read_chunk(&header, 0, u32::MAX) == Ok(is_indexed.then_some(body)));
        is_indexed
    };
    (has_row, (0..2).filter(is_indexed).collect())
}

/// Replaces a directory by a copy of another. It starts no `cp`, which would inherit the locks of other tests.
fn restore(from: &Path, to: &Path) {
    let _ = fs::remove_dir_all(to);
    copy(from, to).expect("copied");
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    if from.is_dir() {
        fs::create_dir(to)?;
        return fs::read_dir(from)?
            .flatten()
            .try_for_each(|entry| copy(&entry.path(), &to.join(entry.file_name())));
    }
    let (source, mut target) = (File::open(from)?, File::create(to)?);
    // The rest of a journal is a hole that each open would read.
    let bytes_max = if from.ends_with("0.jnl") { 1 << 16 } else { u64::MAX };
    io::copy(&mut source.take(bytes_max), &mut target).map(drop)
}

/// Copies all devices at the steps of a move, and checks that no link is written while a new name or file is volatile.
#[derive(Default)]
struct MoveObserver {
    devices: PathBuf,
    images: Mutex<Vec<TempDir>>,
    unsynced: Mutex<BTreeSet<PathBuf>>,
}

impl MoveObserver {
    fn take_image(&self) {
        let image = TempDir::new("move-image");
        restore(&self.devices, image.path());
        self.images.lock().expect("sound").push(image);
    }
}

impl Observer for MoveObserver {
    fn created(&self, path: &Path) {
        let mut unsynced = self.unsynced.lock().expect("sound");
        assert!(!path.ends_with("METADATA.new") || unsynced.is_empty(), "{unsynced:?}");
        unsynced.extend(path.ancestors().take(2).map(Path::to_owned));
        if path.ends_with("0.jnl") {
            self.take_image();
        }
    }

    fn renamed(&self, _: &Path, _: &Path) {
        self.take_image();
    }

    fn sync_begins(&self, path: &Path) {
        if path.ends_with("OWNER") || path.ends_with("METADATA") {
            self.take_image();
        }
    }

    fn sync_ended(&self, path: &Path) {
        self.unsynced.lock().expect("sound").remove(path);
    }
}

#[test]
fn a_move_can_be_finished_or_undone_after_a_crash_at_any_step() {
    for (from, to) in [("off", "a"), ("a", "b"), ("a", "off")] {
        let devices = Devices::new(from);
        let (data, mut options) = (devices.path("data"), devices.options(to));
        let observer = Arc::new(MoveObserver {
            devices: devices.0.path().to_owned(),
            ..MoveObserver::default()
        });
        options.observer = Some(SharedObserver(observer.clone()));
        drop(OnDisk::at(&data, options));
        let images = observer.images.lock().expect("sound");
        assert!(images.len() >= 4);
        for (image, place) in images.iter().zip([to, from].into_iter().cycle()) {
            restore(image.path(), devices.0.path());
            assert!(rows_home(&data).expect("read") == data || is_refused_by_earlier_releases(&data));
            devices.assert_opens_at(place);
        }
    }
}

#[test]
fn missing_and_foreign_metadata_are_refused_and_a_new_mount_point_is_not() {
    let (devices, other) = (Devices::new("a"), Devices::new("a"));
    let [home, foreign] = [&devices, &other].map(|one| rows_home(&one.path("data")).expect("read"));
    assert_eq!(devices.refusal(""), MetadataFault::NotConfigured);
    fs::rename(devices.path("a"), devices.path("b")).expect("renamed");
    fs::create_dir(devices.path("a")).expect("created");
    assert_eq!(
        ["a", "off"].map(|place| devices.refusal(place)),
        [MetadataFault::Missing; 2]
    );
    fs::rename(&foreign, &home).expect("renamed");
    assert_eq!(devices.refusal("a"), MetadataFault::Foreign);
    fs::remove_dir_all(&home).expect("removed");
    devices.assert_opens_at("b");
    devices.assert_opens_at("off");
}

#[test]
fn a_device_that_went_back_alone_is_refused_and_its_repair_leaves_a_true_index() {
    for (device, fault, repair, has_peers, expected) in [
        ("a", MetadataFault::Older, Refill, false, (true, vec![1])),
        ("data", MetadataFault::Newer, Refill, true, (false, vec![0])),
        ("data", MetadataFault::Newer, Refill, false, (true, vec![0])),
        ("data", MetadataFault::Newer, KeepRows, true, (true, vec![0])),
    ] {
        let devices = Devices::new("a");
        let (mut store, (header, body)) = (devices.open("a"), chunk(1, 2 * BLOCK));
        restore(&devices.path(device), &devices.path("snapshot"));
        assert_eq!(store.write_chunk(&header, &body), Ok(()));
        assert_eq!(store.remove_chunks(&[chunk(0, 2 * BLOCK).0]), Ok(()));
        store.engine().mark_end();
        store.close();
        restore(&devices.path("snapshot"), &devices.path(device));
        assert_eq!(["a", "b", "off"].map(|place| devices.refusal(place)), [fault; 3]);
        (store.options.metadata.repair, store.options.has_peers) = (Some(repair), has_peers);
        store.open();
        store.close();
        assert_eq!(contents(&mut devices.open("a")), expected);
    }
}

#[test]
fn pieces_outlive_a_lost_device() {
    for place in ["a", "b", "off"] {
        let devices = Devices::new("a");
        fs::remove_dir_all(rows_home(&devices.path("data")).expect("read")).expect("removed");
        let mut options = devices.options(place);
        options.metadata.repair = Some(Refill);
        drop(OnDisk::at(&devices.path("data"), options));
        assert_eq!(contents(&mut devices.open(place)), (false, vec![0]));
    }
}

#[test]
fn a_damaged_segment_header_hides_no_piece_from_the_rebuild() {
    let devices = Devices::new("a");
    let (mut store, (header, body)) = (devices.open("a"), chunk(1, 2 * BLOCK));
    assert_eq!(store.write_chunk(&header, &body), Ok(()));
    store.close();
    let segment = devices.path("data/segments/00000001.seg");
    let mut bytes = fs::read(&segment).expect("read");
    bytes[..64].fill(0);
    fs::write(&segment, bytes).expect("written");
    fs::remove_dir_all(rows_home(&store.directory).expect("read")).expect("removed");
    store.options.metadata.repair = Some(Refill);
    store.open();
    assert_eq!(contents(&mut store), (false, vec![0, 1]));
}

#[test]
fn rows_go_aside_on_the_device_and_move_along() {
    let devices = Devices::new("a");
    condemn_rows(&devices.path("data")).expect("marked");
    for place in ["b", "off"] {
        assert_eq!(contents(&mut devices.open(place)), (false, vec![0]));
        let (_, aside) = old_copies(&devices.path("data")).expect("listed").remove(0);
        assert!(OnDisk::at(&aside, Options::default()).get(Space::Rows, "key").is_some());
    }
}

/// Without its link the store counted as one without rows, although they were intact on the device.
#[test]
fn a_lost_or_damaged_link_is_written_again() {
    let devices = Devices::new("a");
    let link = devices.path("data/METADATA");
    for damage in [fs::remove_file as fn(PathBuf) -> _, |link| fs::write(link, "")] {
        damage(link.clone()).expect("damaged");
        assert_eq!(devices.refusal(""), MetadataFault::Unlinked);
        devices.open_undated(false);
        devices.assert_opens_at("a");
    }
}

/// Each refusal advised to rename the directory or to give up its rows, although they were intact.
#[test]
fn a_damaged_owner_or_name_of_the_rows_is_written_again() {
    let devices = Devices::new("a");
    let (data, link) = (devices.path("data"), devices.path("data/METADATA"));
    let owner = rows_home(&data).expect("read").join("OWNER");
    let flip = |file: &Path, from_end: usize, bit: u8| {
        let mut bytes = fs::read(file)?;
        let at = bytes.len() - from_end;
        bytes[at] ^= bit;
        fs::write(file, bytes)
    };
    let faults: [&dyn Fn() -> io::Result<()>; 7] = [
        &|| fs::remove_file(&owner),
        &|| fs::write(&owner, ""),
        &|| fs::write(&owner, [0; 40]),
        &|| flip(&owner, 3, 1),
        &|| flip(&owner, 3, 0x80),
        &|| flip(&link, 4, 1),
        // The hyphen before the 16 random digits becomes a slash.
        &|| flip(&link, 19, 2),
    ];
    for (number, damage) in faults.into_iter().enumerate() {
        damage().expect("damaged");
        // The last two faults damage only the path in `METADATA`. Both generation counters stay readable, so the start
        // needs no consent.
        if number < 5 {
            devices.open_undated(number % 2 == 0);
        }
        devices.assert_opens_at("a");
        assert!(owner.exists() && rows_home(&data).expect("read").join("OWNER") == owner);
    }
}

/// With a repair allowed, rows without `OWNER` were taken for a new database, in which a journal may be missing.
#[test]
fn rows_without_an_owner_are_checked_like_any_others() {
    let devices = Devices::new("a");
    let home = rows_home(&devices.path("data")).expect("read");
    for file in ["OWNER", "rows/0.jnl"] {
        fs::remove_file(home.join(file)).expect("removed");
    }
    let mut options = devices.options("a");
    options.metadata.repair = Some(Refill);
    let opened = open_engine(&devices.path("data"), options, Arc::new(Recorder::default()));
    assert!(matches!(opened, Err(OpenError::Damaged { .. })), "{opened:?}");
}

/// Regression: `salvage --to` copied outdated rows from a metadata device that had been restored from a snapshot, and
/// reported that nothing was lost.
#[test]
fn a_salvage_reports_rows_that_are_old_or_of_unknown_age() {
    let devices = Devices::new("a");
    let data = devices.path("data");
    let losses = |target: Option<&str>| {
        let damage = mended(&data, target.map(|name| devices.path(name)).as_deref()).damage;
        Vec::from_iter(damage.into_iter().map(|damage| damage.loss))
    };
    assert_eq!(losses(Some("current")), []);
    restore(&devices.path("a"), &devices.path("snapshot"));
    drop(devices.open("a"));
    restore(&devices.path("snapshot"), &devices.path("a"));
    assert_eq!(losses(Some("old")), [RowLoss::Rows]);
    // The same finding keeps a read-only disk from being a guarantor (rule R6).
    assert_eq!(OldStore::open(&data).expect("opened").damage().len(), 1);
    fs::remove_file(rows_home(&data).expect("read").join("OWNER")).expect("removed");
    assert_eq!(losses(Some("undated")), [RowLoss::Rows]);
    assert_eq!(losses(None), [RowLoss::Rows]);
    devices.assert_opens_at("a");
}
