//! Data directories that cannot be used are refused with an error that says what to do, and are not
//! changed.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use holdfast_core::types::storage::{Batch, Space, Storage, WriteSeq};
use holdfast_store::salvage::OldStore;
use holdfast_store::{Engine, OpenError, Options};

use crate::subject::{OnDisk, Recorder, Subject, TempDir, chunk, open_engine};

fn open(directory: &Path) -> Result<Engine, OpenError> {
    open_engine(directory, Options::default(), Arc::new(Recorder::default()))
}

fn refused(directory: &Path) -> OpenError {
    let error = open(directory).expect_err("refused");
    let text = error.to_string();
    assert!(
        text.contains(directory.to_str().expect("text")),
        "names the place: {text}"
    );
    error
}

#[test]
fn a_directory_is_made_with_its_parents() {
    let temporary = TempDir::new("made");
    let directory = temporary.path().join("a/b/c");
    drop(open(&directory).expect("made"));
    assert_eq!(
        fs::read_to_string(directory.join("FORMAT")).expect("readable"),
        "holdfast-store 1\n"
    );
    drop(open(&directory).expect("opened again"));
}

/// If others could enter the data directory, they could read objects and the secrets of access
/// keys.
#[test]
fn only_its_owner_may_enter_a_store() {
    use std::os::unix::fs::PermissionsExt;
    let temporary = TempDir::new("mode");
    fs::set_permissions(temporary.path(), fs::Permissions::from_mode(0o755)).expect("set");
    let directory = temporary.path().join("store");
    drop(open(&directory).expect("made"));
    let mode = fs::metadata(&directory).expect("there").permissions().mode();
    assert_eq!(mode & 0o777, 0o700, "{mode:o}");
}

#[test]
fn two_at_once_are_refused() {
    let mut subject = OnDisk::new("locked");
    assert!(matches!(refused(&subject.directory.clone()), OpenError::Locked { .. }));
    assert_eq!(subject.put(Space::Rows, "a", "1"), WriteSeq(1));
    subject.close();
    drop(open(&subject.directory).expect("free again"));
}

#[test]
fn a_file_in_its_place_is_refused() {
    let temporary = TempDir::new("file");
    let path = temporary.path().join("data");
    fs::write(&path, "precious").expect("written");
    assert!(matches!(refused(&path), OpenError::NotADirectory { .. }));
    assert!(matches!(refused(&path.join("below")), OpenError::NotADirectory { .. }));
    assert_eq!(fs::read_to_string(&path).expect("readable"), "precious");
}

#[test]
fn a_directory_that_must_not_be_touched_is_refused() {
    use std::os::unix::fs::PermissionsExt;
    let temporary = TempDir::new("permission");
    let directory = temporary.path().join("data");
    fs::create_dir(&directory).expect("made");
    fs::set_permissions(&directory, fs::Permissions::from_mode(0o500)).expect("set");
    // The superuser may write anywhere.
    if fs::write(directory.join("probe"), "").is_err() {
        assert!(matches!(refused(&directory), OpenError::PermissionDenied { .. }));
    }
    fs::set_permissions(&directory, fs::Permissions::from_mode(0o700)).expect("set");
}

#[test]
fn a_newer_format_is_refused() {
    let mut subject = OnDisk::new("newer");
    subject.close();
    fs::write(subject.directory.join("FORMAT"), "holdfast-store 10\n").expect("written");
    assert!(matches!(
        refused(&subject.directory),
        OpenError::NewerFormat {
            found: 10,
            supported: 3,
            ..
        }
    ));
}

#[test]
fn the_format_is_raised_by_the_first_row_that_needs_it_and_stays() {
    let options = Options {
        needs_versions_format: |_, key, _| key == b"newer",
        ..Options::default()
    };
    let mut subject = OnDisk::with_options("raised", options);
    let file = subject.directory.join("FORMAT");
    for (key, format) in [("plain", 1), ("newer", 2), ("plain", 2)] {
        let mut batch = Batch::default();
        batch.put(Space::Rows, key.as_bytes().to_vec(), b"value".to_vec());
        subject.engine().write(batch);
        assert_eq!(
            fs::read_to_string(&file).expect("read"),
            format!("holdfast-store {format}\n")
        );
        subject.close();
        subject.open();
        assert_eq!(subject.engine().format() as u32, format);
    }
}

/// Without one small file, fjall removes all rows, or those of one keyspace, and opens as if
/// nothing were wrong.
#[test]
fn missing_parts_are_damage_and_not_a_new_beginning() {
    for lost in [
        "FORMAT",
        "rows",
        "segments",
        "rows/version",
        "rows/0.jnl",
        "rows/keyspaces",
        "rows/keyspaces/0",
        "rows/keyspaces/0/current",
        // The keyspace of the rows that are checked below, and an empty one.
        "rows/keyspaces/2",
        "rows/keyspaces/2/current",
        "rows/keyspaces/7",
    ] {
        let mut subject = OnDisk::new("missing");
        subject.put(Space::Rows, "a", "1");
        let (header, body) = chunk(1, 100);
        assert_eq!(subject.write_chunk(&header, &body), Ok(()));
        subject.close();
        let path = subject.directory.join(lost);
        let aside = subject.directory.with_file_name("aside");
        fs::rename(&path, &aside).expect("moved");
        let error = open(&subject.directory).expect_err("refused");
        assert!(matches!(error, OpenError::Damaged { .. }), "without {lost}: {error}");
        // Nothing was removed: with the file back in its place, the store opens.
        fs::rename(&aside, &path).expect("moved back");
        subject.open();
        assert_eq!(subject.get(Space::Rows, "a").as_deref(), Some("1"), "without {lost}");
        assert_eq!(subject.read_chunk(&header, 0, 100), Ok(Some(body)));
    }
}

#[test]
fn a_store_without_format_and_list_keeps_its_rows() {
    let mut subject = OnDisk::new("missing-two");
    subject.put(Space::Rows, "a", "1");
    subject.close();
    let lost = ["FORMAT", "rows/keyspaces/0/current"].map(|name| subject.directory.join(name));
    let kept = lost.each_ref().map(|path| fs::read(path).expect("readable"));
    lost.iter().for_each(|path| fs::remove_file(path).expect("removed"));
    let error = open(&subject.directory).expect_err("refused");
    assert!(matches!(error, OpenError::Damaged { .. }), "{error}");
    for (path, bytes) in lost.iter().zip(kept) {
        fs::write(path, bytes).expect("put back");
    }
    subject.open();
    assert_eq!(subject.get(Space::Rows, "a").as_deref(), Some("1"));
}

/// If the first start is interrupted while it creates a keyspace, the next one creates it again
/// under another number. Its name is then on fjall's list twice, and later starts must accept that.
#[test]
fn a_keyspace_that_was_not_finished_is_no_damage() {
    let mut subject = OnDisk::new("unfinished");
    subject.close();
    fs::remove_file(subject.directory.join("FORMAT")).expect("removed");
    let last = subject.directory.join("rows/keyspaces/12");
    fs::remove_file(last.join("current")).expect("removed");
    subject.open();
    assert!(!last.exists(), "made anew elsewhere");
    subject.put(Space::Rows, "a", "1");
    subject.reopen();
    assert_eq!(subject.get(Space::Rows, "a").as_deref(), Some("1"));
}

/// A node that was killed in the first milliseconds of its first start had only a journal, and
/// could not start again.
#[test]
fn a_beginning_that_was_cut_short_is_begun_again() {
    let whole = OnDisk::new("whole");
    for made in ["journal", "journal, and the mark that it is made"] {
        let temporary = TempDir::new("cut-short");
        let directory = temporary.path().join("data");
        let rows = directory.join("rows");
        fs::create_dir_all(rows.join("keyspaces")).expect("made");
        fs::create_dir(directory.join("segments")).expect("made");
        fs::write(rows.join("lock"), "").expect("written");
        let journal = fs::File::create(rows.join("0.jnl")).expect("made");
        journal.set_len(32 << 20).expect("as long as fjall makes it");
        if made.contains("mark") {
            fs::copy(whole.directory.join("rows/version"), rows.join("version")).expect("copied");
        }
        drop(open(&directory).unwrap_or_else(|error| panic!("{made}: {error}")));
        drop(open(&directory).expect("opened again"));
    }
}

#[test]
fn a_journal_that_holds_something_is_not_taken_for_a_beginning() {
    let temporary = TempDir::new("holds-something");
    let directory = temporary.path().join("data");
    fs::create_dir_all(directory.join("rows")).expect("made");
    let journal = directory.join("rows/0.jnl");
    fs::write(&journal, "\0\0\0rows").expect("written");
    open(&directory).expect_err("refused");
    assert_eq!(fs::read(&journal).expect("still there"), b"\0\0\0rows");
}

#[test]
fn an_unreadable_format_is_damage() {
    for text in [
        "",
        "holdfast-store",
        "holdfast-store 0\n",
        "holdfast-store 1",
        "something else\n",
    ] {
        let mut subject = OnDisk::new("format");
        subject.close();
        fs::write(subject.directory.join("FORMAT"), text).expect("written");
        assert!(matches!(
            open(&subject.directory).expect_err("refused"),
            OpenError::Damaged { .. }
        ));
    }
}

/// A member with peers heals damage by itself, but must never open the store of a later release.
#[test]
fn no_flipped_bit_makes_the_format_that_of_a_later_release() {
    let mut subject = OnDisk::new("flipped-format");
    subject.close();
    for number in [1, 2, 3, 101, 102, 103] {
        let text = format!("holdfast-store {number}\n").into_bytes();
        for bit in 8 * "holdfast-store".len()..8 * text.len() {
            let mut flipped = text.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            fs::write(subject.directory.join("FORMAT"), &flipped).expect("written");
            let opened = OldStore::open(&subject.directory).map(drop);
            assert!(opened.is_ok(), "{flipped:?}: {opened:?}");
        }
    }
    fs::write(subject.directory.join("FORMAT"), "holdfast-store 1000\n").expect("written");
    let opened = OldStore::open(&subject.directory);
    assert!(matches!(opened, Err(OpenError::NewerFormat { found: 1000, .. })));
}

#[test]
fn a_making_that_was_interrupted_is_finished() {
    let temporary = TempDir::new("interrupted");
    let directory = temporary.path().join("data");
    // The state after a crash between any two steps of the first open.
    for made in [&["rows"][..], &["rows", "segments"]] {
        for name in made {
            fs::create_dir_all(directory.join(name)).expect("made");
        }
        fs::write(directory.join("FORMAT.new"), "holdf").expect("written");
        drop(open(&directory).expect("finished"));
        fs::remove_file(directory.join("FORMAT")).expect("removed");
        drop(open(&directory).expect("holds nothing, so it counts as new"));
        fs::remove_dir_all(&directory).expect("removed");
    }
}

/// The error must not be `Io`, which says that the disk is broken and which a client takes for
/// damage.
#[test]
fn a_chunk_beyond_the_queue_is_refused_as_too_much() {
    use holdfast_core::types::storage::ChunkWriteError;
    let options = Options {
        chunk_queue_bytes_max: 1_000,
        ..Options::default()
    };
    let mut subject = OnDisk::with_options("queue", options);
    let (large, large_body) = chunk(1, 1_001);
    assert_eq!(
        subject.write_chunk(&large, &large_body),
        Err(ChunkWriteError::Overloaded)
    );
    assert_eq!(subject.read_chunk(&large, 0, 10), Ok(None));
    // Writes no longer count.
    for number in 2..6 {
        let (header, body) = chunk(number, 900);
        assert_eq!(subject.write_chunk(&header, &body), Ok(()));
    }
}

#[test]
fn a_full_disk_refuses_chunks_but_takes_rows() {
    use holdfast_core::types::storage::{ChunkWriteError, Storage};
    let options = Options {
        reserve_bytes: Some(u64::MAX),
        ..Options::default()
    };
    let mut subject = OnDisk::with_options("full", options);
    assert!(subject.engine().is_full());
    let (header, body) = chunk(1, 100);
    assert_eq!(subject.write_chunk(&header, &body), Err(ChunkWriteError::DiskFull));
    assert_eq!(subject.read_chunk(&header, 0, 10), Ok(None));
    subject.put(Space::Rows, "a", "1");
    subject.sync();
    assert!(subject.recorder.failure().is_none());
}
