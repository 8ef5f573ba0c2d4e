//! Each file of a store is damaged in turn. A start never takes that for a crash, a store with peers keeps its pieces,
//! and a mend saves what is intact (rules R1 to R4, R7).

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use holdfast_core::types::damage::{REFILLING_KEY, SCRUB_DUE_KEY};
use holdfast_core::types::old_copy::ROLLED_BACK_KEY;
use holdfast_core::types::storage::{Batch, ReadError, Space, Storage};
use holdfast_store::salvage::{MendOptions, Mended, OldStore, RowLoss, examine, mend};
use holdfast_store::{OpenError, Options, has_damaged_rows};

use crate::damage::{files, find, flip, segment};
use crate::subject::{OnDisk, Recorder, STARTS_A_PROCESS, Subject, TempDir, chunk, copy_tree, next_token, open_engine};

const CHUNK_COUNT: u32 = 4;
const CHUNK_BYTES: usize = 20_000;

type Rows = BTreeMap<(Space, String), Option<String>>;

fn options(has_peers: bool) -> Options {
    Options {
        // Two chunks fill a segment.
        segment_bytes_max: 48 << 10,
        has_peers,
        ..Options::default()
    }
}

fn write(subject: &mut OnDisk, rows: &mut Rows, space: Space, key: String, value: Option<String>) {
    let mut batch = Batch::default();
    (batch.changes).push((space, key.clone().into(), value.clone().map(Into::into)));
    subject.storage().write(batch);
    rows.insert((space, key), value);
}

fn until(what: &str, is_so: impl Fn() -> bool) {
    let begun = Instant::now();
    while !is_so() {
        assert!(begun.elapsed() < Duration::from_secs(120), "{what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// A closed store with tables, a blob file, later changes in its journal, and two segments.
fn filled(name: &str) -> (OnDisk, Rows) {
    let flushing = Options {
        memtable_bytes_max: 16 << 10,
        ..options(false)
    };
    let (mut subject, mut rows) = (OnDisk::with_options(name, flushing), Rows::new());
    for number in 0..60 {
        for (space, repeats) in [(Space::Rows, 40), (Space::Bodies, 120)] {
            let value = format!("value-{number:03}-").repeat(repeats);
            write(&mut subject, &mut rows, space, format!("{number:03}"), Some(value));
        }
    }
    for folder in ["2/tables", "3/blobs"] {
        let folder = subject.directory.join("rows/keyspaces").join(folder);
        until("rows are flushed", || !files(&folder).is_empty());
    }
    subject.options = options(false);
    subject.reopen();
    for number in 0..20 {
        let value = (number % 2 == 0).then(|| format!("later-{number:03}"));
        write(&mut subject, &mut rows, Space::Rows, format!("{number:03}"), value);
    }
    for (header, body) in (0..CHUNK_COUNT).map(|number| chunk(number, CHUNK_BYTES)) {
        assert_eq!(subject.write_chunk(&header, &body), Ok(()));
    }
    write(
        &mut subject,
        &mut rows,
        Space::Rows,
        "last".into(),
        Some("write".into()),
    );
    subject.close();
    (subject, rows)
}

fn copy_of(store: &Path) -> TempDir {
    let copy = TempDir::new("copy");
    copy_tree(store, copy.path());
    copy
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fault {
    Removed,
    Halved,
    FlippedBit,
    ZeroedBlock,
}

impl Fault {
    fn hit(self, path: &Path) {
        let file = File::options().read(true).write(true).open(path).expect("there");
        // No file has more data, but a journal may be longer.
        let mut bytes = vec![0; file.metadata().expect("there").len().min(1 << 20) as usize];
        file.read_exact_at(&mut bytes, 0).expect("readable");
        let middle = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0) / 2;
        match self {
            Self::Removed => fs::remove_file(path),
            Self::Halved => file.set_len(middle as u64),
            Self::FlippedBit => file.write_all_at(&[bytes[middle] ^ 0x10], middle as u64),
            Self::ZeroedBlock => file.write_all_at(&vec![0; (bytes.len() - middle).min(4096)], middle as u64),
        }
        .expect("damaged");
    }
}

/// Each kind of file with each fault, in a copy of the store.
fn each_damaged_copy(store: &Path, mut check: impl FnMut(&Path, &Path, Fault)) {
    let mut kinds = BTreeMap::new();
    for path in files(store) {
        let name = path.strip_prefix(store).expect("inside").to_owned();
        let keyspace = name.strip_prefix("rows/keyspaces").ok().and_then(|it| it.iter().next());
        if keyspace.is_none_or(|id| ["0", "2", "3"].iter().any(|kept| id == *kept))
            && path.metadata().expect("there").len() > 0
        {
            kinds.insert(
                name.to_string_lossy().trim_end_matches(char::is_numeric).to_owned(),
                name,
            );
        }
    }
    assert!(kinds.len() >= 15, "{kinds:?}");
    for name in kinds.values() {
        for fault in [Fault::Removed, Fault::Halved, Fault::FlippedBit, Fault::ZeroedBlock] {
            let copy = copy_of(store);
            fault.hit(&copy.path().join(name));
            check(copy.path(), name, fault);
        }
    }
}

fn try_open(store: &Path, has_peers: bool) -> Result<OnDisk, OpenError> {
    let recorder = Arc::new(Recorder::default());
    open_engine(store, options(has_peers), recorder.clone()).map(|engine| OnDisk::around(engine, recorder, store))
}

/// How many rows are wrong, and how many fail to read.
fn wrong_and_failed(subject: &mut OnDisk, rows: &Rows) -> (usize, usize) {
    let (mut wrong, mut failed) = (0, 0);
    for ((space, key), value) in rows {
        match subject.engine().get(*space, key.as_bytes()) {
            Ok(found) => wrong += usize::from(found.as_deref() != value.as_ref().map(String::as_bytes)),
            Err(_) => failed += 1,
        }
    }
    (wrong, failed)
}

fn intact_chunks(subject: &mut OnDisk) -> u32 {
    let chunks = (0..CHUNK_COUNT).map(|number| chunk(number, CHUNK_BYTES));
    (chunks.filter(|(header, body)| subject.read_chunk(header, 0, u32::MAX) == Ok(Some(body.clone())))).count() as u32
}

fn has_meta(subject: &mut OnDisk, key: &[u8]) -> bool {
    subject.engine().get(Space::Meta, key).expect("readable").is_some()
}

pub(crate) fn mended(source: &Path, target: Option<&Path>) -> Mended {
    let _no_process_starts = STARTS_A_PROCESS.read();
    if target.is_none()
        && let Some((found, _)) = examine(source, false)
    {
        return found;
    }
    let mended = mend(MendOptions {
        source,
        target,
        is_last_copy: false,
        reconcile: &mut |_, _| Ok(()),
        report: &mut |mended, _| format!("{mended:?}"),
        progress: &mut |_| {},
    });
    mended.expect("mended")
}

#[test]
fn a_store_without_peers_never_lies_and_a_mend_saves_what_is_intact() {
    let (subject, rows) = filled("alone");
    each_damaged_copy(&subject.directory, |store, name, fault| {
        let cell = format!("{} {fault:?}", name.display());
        match try_open(store, false) {
            Ok(mut opened) => assert_eq!(wrong_and_failed(&mut opened, &rows).0, 0, "{cell} lies"),
            Err(error) => assert!(matches!(error, OpenError::Damaged { .. }), "{cell}: {error}"),
        }
        let report = mended(store, None);
        let mut opened = try_open(store, false).unwrap_or_else(|error| panic!("{cell}: {error}"));
        let (wrong, failed) = wrong_and_failed(&mut opened, &rows);
        let warns = report.damage.iter().any(|damage| damage.loss != RowLoss::None);
        assert!(
            failed == 0 && (wrong == 0 || warns),
            "{cell}: {wrong} wrong, {report:?}"
        );
        // This journal repeats all tables, so only damage to itself can lose rows.
        if name != Path::new("rows/0.jnl") && !name.starts_with("rows/keyspaces/3/blobs") || fault == Fault::FlippedBit
        {
            assert_eq!(wrong, 0, "{cell}: {report:?}");
        }
        let intact_min = if name.starts_with("segments") { 2 } else { CHUNK_COUNT };
        assert!(intact_chunks(&mut opened) >= intact_min, "{cell}");
    });
}

#[test]
fn a_store_with_peers_gives_up_only_what_it_cannot_trust() {
    let (subject, rows) = filled("peers");
    each_damaged_copy(&subject.directory, |store, name, fault| {
        let cell = format!("{} {fault:?}", name.display());
        let mut opened = try_open(store, true).unwrap_or_else(|error| panic!("{cell}: {error}"));
        if has_meta(&mut opened, ROLLED_BACK_KEY) {
            assert!(
                name.starts_with("rows") && opened.keys(Space::Rows, "", "z").is_empty(),
                "{cell}"
            );
        } else {
            assert_eq!(wrong_and_failed(&mut opened, &rows).0, 0, "{cell} lies");
        }
        if !name.starts_with("segments") {
            assert_eq!(intact_chunks(&mut opened), CHUNK_COUNT, "{cell}");
        } else if matches!(fault, Fault::Removed | Fault::Halved) {
            assert!(has_meta(&mut opened, REFILLING_KEY), "{cell}");
        }
    });
}

/// A start visited only the segments that existed, so the index kept promising the pieces of a missing one.
#[test]
fn the_pieces_of_a_missing_segment_leave_the_index_and_return_with_the_file() {
    let (subject, _) = filled("missing-segment");
    let (file, aside) = (segment(&subject, 1), subject.directory.with_file_name("aside"));
    fs::rename(&file, &aside).expect("moved");
    let (header, _) = chunk(0, CHUNK_BYTES);
    let mut alone = try_open(&subject.directory, false).expect("opens");
    assert_eq!(alone.read_chunk(&header, 0, 1), Err(ReadError::Corrupt));
    assert!(has_meta(&mut alone, SCRUB_DUE_KEY) && !has_meta(&mut alone, REFILLING_KEY));
    drop(alone);
    let mut member = try_open(&subject.directory, true).expect("opens");
    assert_eq!(member.read_chunk(&header, 0, 1), Ok(None));
    assert!(has_meta(&mut member, REFILLING_KEY));
    drop(member);
    fs::rename(&aside, &file).expect("moved back");
    assert_eq!(
        intact_chunks(&mut try_open(&subject.directory, true).expect("opens")),
        CHUNK_COUNT
    );
}

/// A failing `stat` on one segment prevented the member's start. A dangling symlink stands in for the damaged inode.
#[test]
fn a_segment_that_is_listed_but_cannot_be_found_counts_as_missing() {
    let (subject, _) = filled("bad-inode");
    let file = segment(&subject, 1);
    fs::remove_file(&file).expect("removed");
    std::os::unix::fs::symlink("nowhere", &file).expect("linked");
    fs::write(file.with_file_name("77.seg"), "a stranger").expect("written");
    let mut member = try_open(&subject.directory, true).expect("opens");
    let (header, body) = chunk(0, CHUNK_BYTES);
    assert_eq!(member.read_chunk(&header, 0, 1), Ok(None));
    assert!(has_meta(&mut member, REFILLING_KEY));
    assert_eq!(member.write_chunk(&header, &body), Ok(()));
}

/// The copy had no segments, and its report named no loss. The fault has no effect for root.
#[test]
fn segments_that_cannot_be_listed_are_copied_by_their_names() {
    let (subject, _) = filled("unlisted");
    let (segments, target) = (
        subject.directory.join("segments"),
        subject.directory.with_file_name("mended"),
    );
    fs::set_permissions(&segments, fs::Permissions::from_mode(0o100)).expect("set");
    let (is_listed, report) = (
        fs::read_dir(&segments).is_ok(),
        mended(&subject.directory, Some(&target)),
    );
    fs::set_permissions(&segments, fs::Permissions::from_mode(0o700)).expect("set");
    assert_eq!(
        intact_chunks(&mut try_open(&target, false).expect("opens")),
        CHUNK_COUNT
    );
    assert_eq!(report.damage.iter().any(|damage| damage.path == segments), !is_listed);
}

/// fjall removes a journal once its rows are flushed, so a missing one is usually no damage.
#[test]
fn an_earlier_journal_may_be_missing_or_short_only_once_it_is_flushed() {
    let mut subject = OnDisk::new("sealed");
    subject.put(Space::Meta, "unflushed", "1");
    subject.reopen();
    let (first, second) = (
        subject.directory.join("rows/0.jnl"),
        subject.directory.join("rows/1.jnl"),
    );
    let value = "v".repeat(1 << 20);
    for number in 0.. {
        subject.put(Space::Bodies, &number.to_string(), &value);
        subject.sync();
        if second.exists() {
            break;
        }
    }
    subject.put(Space::Rows, "in the second journal", "1");
    subject.close();
    for cuts_at_a_batch in [false, true] {
        let copy = copy_of(&subject.directory);
        let journal = copy.path().join("rows/0.jnl");
        let first_batch_bytes = 26 + 21 + "unflushed".len() as u64 + 6;
        if cuts_at_a_batch {
            let file = File::options().write(true).open(&journal).expect("there");
            file.set_len(first_batch_bytes).expect("cut");
        } else {
            fs::remove_file(&journal).expect("removed");
        }
        let refusal = try_open(copy.path(), false).err();
        assert!(
            matches!(&refusal, Some(OpenError::Damaged { path, .. }) if *path == journal),
            "{refusal:?}"
        );
    }
    // A start flushes the rows of sealed journals.
    subject.open();
    until("fjall removes the journal", || !first.exists());
    subject.reopen();
    assert_eq!(subject.get(Space::Meta, "unflushed").as_deref(), Some("1"));
}

/// After a restart fjall appends to its journal, so later batches hid that the file had gone back.
#[test]
fn a_journal_that_loses_batches_while_the_store_runs_is_found_short() {
    let mut subject = OnDisk::new("gone-back");
    subject.put(Space::Rows, "first", "1");
    subject.reopen();
    let journal = subject.directory.join("rows/0.jnl");
    let earlier = fs::read(&journal).expect("readable");
    subject.put(Space::Rows, "lost", "1");
    subject.sync();
    fs::write(&journal, earlier).expect("written");
    subject.put(Space::Rows, "later", "1");
    subject.close();
    assert!(matches!(
        try_open(&subject.directory, false),
        Err(OpenError::Damaged { .. })
    ));
    let report = mended(&subject.directory, None);
    let at_any_time = RowLoss::Writes {
        before: None,
        after: None,
    };
    assert!(
        report.damage.iter().any(|damage| damage.loss == at_any_time),
        "{report:?}"
    );
}

/// The next record made the file long enough again, so no start missed the earlier ones.
#[test]
fn a_segment_that_is_emptied_while_the_store_runs_does_not_grow_again() {
    let mut subject = OnDisk::new("emptied-segment");
    let [(header, body), next] = [0, 1].map(|number| chunk(number, CHUNK_BYTES));
    assert_eq!(subject.write_chunk(&header, &body), Ok(()));
    fs::write(segment(&subject, 1), "").expect("emptied");
    subject.storage().write_chunk(next_token(), next.0, next.1);
    until("the store stops", || subject.recorder.failure().is_some());
    subject.close();
    let mut member = try_open(&subject.directory, true).expect("opens");
    assert!(has_meta(&mut member, REFILLING_KEY));
}

/// A segment that was moved away still had a link, so the store acknowledged writes that no start would find.
#[test]
fn an_open_segment_that_is_moved_away_takes_no_more_writes() {
    let mut subject = OnDisk::new("moved-segment");
    let [(header, body), next] = [0, 1].map(|number| chunk(number, CHUNK_BYTES));
    assert_eq!(subject.write_chunk(&header, &body), Ok(()));
    fs::rename(segment(&subject, 1), subject.directory.with_file_name("aside")).expect("moved");
    subject.storage().write_chunk(next_token(), next.0, next.1);
    until("the store stops", || subject.recorder.failure().is_some());
    subject.close();
    let mut member = try_open(&subject.directory, true).expect("opens");
    assert!(has_meta(&mut member, REFILLING_KEY));
}

/// fjall would remove the tables of the later version as left over from a crash.
#[test]
fn an_outdated_pointer_to_the_version_loses_no_table() {
    let flushing = Options {
        memtable_bytes_max: 1 << 10,
        ..Options::default()
    };
    let mut subject = OnDisk::with_options("pointer", flushing);
    let keyspace = subject.directory.join("rows/keyspaces/2");
    let earlier = ["current", "v0"].map(|name| (keyspace.join(name), fs::read(keyspace.join(name)).expect("there")));
    subject.put(Space::Rows, "flushed", &"v".repeat(2 << 10));
    until("the row is flushed", || {
        fs::read(&earlier[0].0).is_ok_and(|now| now != earlier[0].1)
    });
    subject.close();
    // A merge may have followed the flush.
    let _ = fs::remove_file(keyspace.join("v2"));
    let tables = files(&keyspace.join("tables"));
    earlier
        .iter()
        .for_each(|(path, bytes)| fs::write(path, bytes).expect("written"));
    subject.open();
    assert!(!tables.is_empty() && tables.iter().all(|table| table.exists()));
}

#[test]
fn foreign_files_among_the_rows_are_no_damage_and_are_kept() {
    let (subject, rows) = filled("strangers");
    let names = [
        "0 copy.jnl",
        "keyspaces/2/values.txt",
        "keyspaces/2/tables/Thumbs.db",
        "keyspaces/3/blobs/a",
    ];
    for name in names {
        fs::write(subject.directory.join("rows").join(name), "notes").expect("written");
    }
    fs::create_dir(subject.directory.join("rows/keyspaces/@eaDir")).expect("made");
    let mut opened = try_open(&subject.directory, true).expect("opens");
    assert_eq!(wrong_and_failed(&mut opened, &rows), (0, 0));
    assert_eq!(files(&subject.directory.join("rows/strangers")).len(), names.len());
}

#[test]
fn reading_an_old_store_or_mending_it_elsewhere_changes_no_byte() {
    let (subject, rows) = filled("untouched");
    assert!(!has_damaged_rows(&subject.directory));
    let table = files(&subject.directory.join("rows/keyspaces/2/tables")).remove(0);
    flip(
        &table,
        find(&fs::read(&table).expect("readable"), b"value-0").expect("found"),
    );
    assert!(has_damaged_rows(&subject.directory));
    let state = |path: PathBuf| (path.metadata().and_then(|it| it.modified()).expect("there"), path);
    let states = || {
        BTreeMap::from_iter(
            files(&subject.directory)
                .into_iter()
                .map(state)
                .map(|(at, path)| (path, at)),
        )
    };
    let before = states();
    let old = OldStore::open(&subject.directory).expect("opens");
    assert_eq!(old.get(Space::Rows, b"002").as_deref(), Some(&b"later-002"[..]));
    assert_eq!(old.get(Space::Rows, b"003"), None);
    let (header, body) = chunk(1, CHUNK_BYTES);
    let pieces = old.pieces_of(header.partition, header.id);
    assert_eq!(
        Vec::from_iter(pieces.iter().map(|it| old.read_piece(it).map(|it| it.bytes))),
        [Ok(body)]
    );
    assert_eq!(old.pieces().count(), CHUNK_COUNT as usize);
    let target = subject.directory.with_file_name("mended");
    mended(&subject.directory, Some(&target));
    assert_eq!(states(), before);
    let mut opened = try_open(&target, false).expect("opens");
    assert_eq!(
        (wrong_and_failed(&mut opened, &rows), intact_chunks(&mut opened)),
        ((0, 0), CHUNK_COUNT)
    );
}
