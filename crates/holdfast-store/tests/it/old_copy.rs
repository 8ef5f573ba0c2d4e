//! An old copy loses its rows and keeps its pieces, wherever a crash interrupts that (rule T7).

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use holdfast_core::types::old_copy::ROLLED_BACK_KEY;
use holdfast_core::types::storage::{Batch, Space, Storage};
use holdfast_store::{Observer, Options, SharedObserver, StoreFormat, condemn_rows, old_copies};

use crate::subject::{BLOCK, OnDisk, Subject, TempDir, chunk, copy_tree, cut, fragment};

const PIECES: u32 = 3;
/// More than one batch of the copy.
const STRAYS: usize = 1_500;

/// A closed store with sealed segments, whose rows are condemned.
fn condemned(name: &str) -> OnDisk {
    let options = Options {
        segment_bytes_max: BLOCK as u64,
        ..Options::default()
    };
    let mut subject = OnDisk::with_options(name, options);
    for (header, body) in (0..PIECES).map(|number| chunk(number, 2 * BLOCK)) {
        assert_eq!(subject.write_piece(&header, &cut(&body, fragment(2, 1, 0))), Ok(()));
    }
    let mut strays = Batch::default();
    (0..STRAYS).for_each(|number| strays.put(Space::Strays, number.to_string().into(), ""));
    subject.storage().write(strays);
    subject.put(Space::Rows, "old", "record");
    subject.close();
    condemn_rows(&subject.directory).expect("marked");
    subject
}

#[track_caller]
fn assert_only_rows_are_aside(directory: &Path) {
    let mut subject = OnDisk::at(directory, Options::default());
    for (header, body) in (0..PIECES).map(|number| chunk(number, 2 * BLOCK)) {
        let piece = cut(&body, fragment(2, 1, 0));
        assert!(subject.whole_piece(&header, piece.piece) == Ok(Some(piece)));
    }
    assert_eq!(subject.engine().format(), StoreFormat::Fragments);
    assert_eq!(subject.keys(Space::Strays, "", "z").len(), STRAYS);
    assert!(subject.keys(Space::Rows, "", "z").is_empty());
    assert!(matches!(
        subject.engine().get(Space::Meta, ROLLED_BACK_KEY),
        Ok(Some(_))
    ));
    let aside = directory.join("old-copy-1");
    assert_eq!(old_copies(directory).expect("readable"), [(1, aside.clone())]);
    assert_eq!(
        OnDisk::at(&aside, Options::default()).keys(Space::Rows, "", "z"),
        ["old"]
    );
}

/// Copies the store whenever it gets a new name or is synced.
struct CrashImages {
    store: PathBuf,
    images: Mutex<Vec<TempDir>>,
}

impl Observer for CrashImages {
    fn created(&self, _: &Path) {
        let image = TempDir::new("crash-image");
        copy_tree(&self.store, image.path());
        self.images.lock().expect("sound").push(image);
    }

    fn renamed(&self, _: &Path, to: &Path) {
        self.created(to);
    }

    fn sync_begins(&self, path: &Path) {
        if path.starts_with(self.store.join("rows.next")) {
            self.created(path);
        }
    }

    fn sync_ended(&self, _: &Path) {}
}

#[test]
fn a_start_after_a_crash_at_any_step_finishes_the_work() {
    let mut subject = condemned("old-copy");
    let crashes = Arc::new(CrashImages {
        store: subject.directory.clone(),
        images: Mutex::default(),
    });
    subject.options.observer = Some(SharedObserver(crashes.clone()));
    subject.open();
    subject.close();
    let images = crashes.images.lock().expect("sound");
    assert!(images.iter().any(|image| !image.path().join("rows").exists()));
    for image in images.iter() {
        assert_only_rows_are_aside(image.path());
    }
    assert_only_rows_are_aside(&subject.directory);
}

#[test]
fn a_damaged_index_is_rebuilt_from_the_segments() {
    let subject = condemned("old-index");
    {
        let database = fjall::Database::builder(subject.directory.join("rows"))
            .open()
            .expect("opens");
        let index = database.keyspace("chunks", Default::default).expect("there");
        let first_entry = index.prefix([1]).next().expect("an entry").key().expect("readable");
        index.insert(first_entry, "damaged").expect("written");
        database.persist(fjall::PersistMode::SyncAll).expect("synced");
    }
    fs::write(subject.directory.join("rows.next/0.jnl"), "torn by a crash").expect("written");
    assert_only_rows_are_aside(&subject.directory);
}
