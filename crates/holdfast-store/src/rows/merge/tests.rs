//! Deleted objects of up to 32 KiB kept their space, because only new writes made fjall merge. An empty store stayed full.

use std::cell::Cell;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Instant;

use bytes::Bytes;
use holdfast_core::types::storage::{ReadError, Space};
use lsm_tree::compaction::MoveDown;
use xxhash_rust::xxh3::xxh3_64;

use super::*;
use crate::loss::LossMarker;
use crate::options::Options;
use crate::rows::merge_backlog::BACKLOG_BYTES_MAX;

const BODIES: KeyspaceId = KeyspaceId::Space(Space::Bodies);
const COUNT: u64 = 1_200;
const BODY_BYTES: u64 = 8 << 10;

struct TestDirectory(PathBuf);

impl TestDirectory {
    fn new(name: &str) -> Self {
        let path = std::env::temp_dir().join(format!("holdfast-merge-{name}-{}", std::process::id()));
        fs::create_dir(&path).unwrap();
        Self(path)
    }

    fn open(&self) -> RowStore {
        let options = Options::default();
        let loss = LossMarker::open(&options.disk(), &self.0).unwrap();
        RowStore::open(
            &options.disk(),
            &self.0,
            !self.0.join("version").exists(),
            &options,
            &loss,
        )
        .unwrap()
    }
}

impl Drop for TestDirectory {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Hashed like the shards of real keys, so that each blob file is spread over all tables.
fn key(number: u64) -> Vec<u8> {
    xxh3_64(&number.to_be_bytes()).to_be_bytes().into()
}

fn body(number: u64) -> Bytes {
    key(number).repeat(BODY_BYTES as usize / 8).into()
}

fn merger<'a>(rows: &'a RowStore, free_bytes: &'a dyn Fn() -> u64) -> FullMerge<'a> {
    FullMerge {
        rows,
        free_bytes,
        batch_bytes: u64::MAX,
        dead_share_min: 0.25,
        is_stopping: Arc::default(),
    }
}

fn put_and_flush(rows: &RowStore, numbers: Range<u64>) {
    rows.commit(numbers.map(|it| (BODIES, key(it), Some(body(it)))))
        .unwrap();
    rows.keyspace(BODIES).rotate_memtable_and_wait().unwrap();
}

/// Writes four blob files whose keys are in four levels, and then deletes most rows.
fn fill_and_delete(rows: &RowStore, is_kept: fn(u64) -> bool) {
    let keyspace = rows.keyspace(BODIES);
    for (index, level) in (0..).zip([6, 5, 4, 3]) {
        put_and_flush(rows, index * COUNT / 4..(index + 1) * COUNT / 4);
        merger(rows, &|| u64::MAX).merge_levels(keyspace, 0..level).unwrap();
    }
    assert!((3..7).all(|level| keyspace.tree.level_table_count(level) == Some(1)));
    let deleted = (0..COUNT).filter(|number| !is_kept(*number));
    rows.commit(deleted.map(|number| (BODIES, key(number), None))).unwrap();
}

fn assert_rows(rows: &RowStore, numbers: Range<u64>, is_kept: fn(u64) -> bool) {
    for number in numbers {
        let expected = is_kept(number).then(|| body(number));
        assert!(rows.read(BODIES, &key(number)) == Ok(expected), "row {number}");
    }
}

fn bytes_in(directory: &Path) -> u64 {
    let files = fs::read_dir(directory).unwrap().flatten();
    files.filter_map(|file| Some(file.metadata().ok()?.len())).sum()
}

fn used_bytes(rows: &RowStore) -> u64 {
    let path = rows.keyspace(BODIES).path();
    bytes_in(&path.join("blobs")) + bytes_in(&path.join("tables"))
}

#[test]
fn space_returns_from_an_index_of_several_levels_without_new_writes() {
    let cases: [fn(u64) -> bool; 2] = [|number| number % 10 == 0, |_| false];
    for (is_kept, kept_count) in cases.into_iter().zip([COUNT / 10, 0]) {
        let directory = TestDirectory::new("levels");
        let rows = directory.open();
        fill_and_delete(&rows, is_kept);
        let dead_bytes = (COUNT - kept_count) * BODY_BYTES;
        assert!(rows.usage(BODIES).dead_bytes.abs_diff(dead_bytes) < dead_bytes / 20);
        merger(&rows, &|| u64::MAX).merge_keyspace(BODIES).unwrap();
        assert!(used_bytes(&rows) < kept_count * BODY_BYTES + (32 << 10));
        assert!(rows.usage(BODIES).dead_bytes < 2 * BODY_BYTES);
        drop(rows);
        let rows = directory.open();
        assert_rows(&rows, 0..COUNT, is_kept);
        assert!(rows.unflushed_bytes() < BODY_BYTES, "deleted rows were replayed");
    }
}

#[test]
fn a_full_disk_is_merged_in_steps_that_fit() {
    let directory = TestDirectory::new("full");
    let (rows, is_kept) = (directory.open(), |number| number % 2 == 0);
    fill_and_delete(&rows, is_kept);
    let refused = merger(&rows, &|| MARGIN_BYTES).merge_keyspace(BODIES);
    assert!(matches!(refused, Err(MergeError::NoRoom { .. })));
    // The live bodies take 4.7 MiB.
    let (disk_bytes, peak_bytes) = (used_bytes(&rows) + (5 << 19), Cell::new(0));
    let free_bytes = || {
        peak_bytes.set(peak_bytes.get().max(used_bytes(&rows)));
        disk_bytes.saturating_sub(used_bytes(&rows))
    };
    merger(&rows, &free_bytes).merge_keyspace(BODIES).unwrap();
    assert!(peak_bytes.get() + MARGIN_BYTES < disk_bytes);
    assert!(used_bytes(&rows) < COUNT * BODY_BYTES * 11 / 20);
    assert_rows(&rows, 0..COUNT, is_kept);
}

#[test]
fn bodies_in_tables_need_room_only_for_those_that_live() {
    let directory = TestDirectory::new("tables");
    let (rows, tiny) = (directory.open(), Bytes::from(vec![7; 900]));
    rows.commit((0..4_000).map(|it| (BODIES, key(it), Some(tiny.clone()))))
        .unwrap();
    rows.keyspace(BODIES).rotate_memtable_and_wait().unwrap();
    rows.commit((100..4_000).map(|it| (BODIES, key(it), None))).unwrap();
    merger(&rows, &|| 1 << 20).merge_keyspace(BODIES).unwrap();
    assert!(used_bytes(&rows) < 110_000);
    assert_eq!(rows.keyspace(BODIES).len().unwrap(), 100);
}

/// The merge hangs in opening a blob file, which the test has replaced with a pipe.
#[test]
fn flushes_go_on_while_a_merge_hangs_until_its_backlog_is_full() {
    let directory = TestDirectory::new("flushes");
    let is_kept = |number| number % 2 == 0;
    fill_and_delete(&directory.open(), is_kept);
    let rows = directory.open();
    let (keyspace, saved) = (rows.keyspace(BODIES), directory.0.join("saved"));
    let blob_file = keyspace.path().join("blobs/0");
    fs::rename(&blob_file, &saved).unwrap();
    rustix::fs::mkfifoat(rustix::fs::CWD, &blob_file, rustix::fs::Mode::RWXU).unwrap();
    let merge = merger(&rows, &|| u64::MAX);
    merge.flush(&[BODIES]).unwrap();
    merge.merge_levels(keyspace, 0..LAST_LEVEL).unwrap();
    let relocation = (merge.no_relocation().out_of(&[0].into(), &tables_of(keyspace, 6..7))).unwrap();
    let (table_id, begun, mut written) = (keyspace.tree.next_table_id(), Instant::now(), COUNT);
    thread::scope(|scope| {
        let merging = scope.spawn(|| merger(&rows, &|| u64::MAX).merge_level(keyspace, 5, &relocation));
        // fjall would halt writers for good after 30 flushes that stay in level 0.
        while written < COUNT + 400 && begun.elapsed() < Duration::from_secs(60) {
            if keyspace.tree.next_table_id() > table_id && keyspace.tree.l0_run_count() < 20 {
                put_and_flush(&rows, written..written + 10);
                written += 10;
            }
        }
        rows.wait_for_room().unwrap();
        // Such short bodies stay in the tables.
        let backlog = (0..BACKLOG_BYTES_MAX / 1_000).map(|it| (BODIES, key(!it), Some(vec![0; 1_000].into())));
        rows.commit(backlog).unwrap();
        keyspace.rotate_memtable_and_wait().unwrap();
        let writer = scope.spawn(|| rows.wait_for_room().unwrap());
        thread::sleep(RETRY_INTERVAL);
        let have_waited = !merging.is_finished() && !writer.is_finished();
        let _writer = fs::OpenOptions::new().write(true).open(&blob_file).unwrap();
        fs::rename(&saved, &blob_file).unwrap();
        merging.join().unwrap().unwrap();
        assert!(have_waited);
    });
    assert_eq!(written, COUNT + 400);
    merge.merge_keyspace(BODIES).unwrap();
    assert_rows(&rows, 0..COUNT, is_kept);
    assert_rows(&rows, COUNT..written, |_| true);
}

#[test]
fn concurrent_merges_lose_no_row_and_bring_none_back() {
    let directory = TestDirectory::new("concurrent");
    let (rows, has_ended) = (directory.open(), AtomicBool::new(false));
    thread::scope(|scope| {
        scope.spawn(|| {
            while !has_ended.load(Ordering::Relaxed) {
                merger(&rows, &|| u64::MAX).merge_keyspace(BODIES).unwrap();
            }
        });
        for first in (0..COUNT).step_by(20) {
            put_and_flush(&rows, first..first + 20);
            let deleted = (first / 2..first / 2 + 10).filter(|number| number % 3 > 0);
            rows.commit(deleted.map(|number| (BODIES, key(number), None))).unwrap();
        }
        has_ended.store(true, Ordering::Relaxed);
    });
    drop(rows);
    assert_rows(&directory.open(), 0..COUNT, |it| it % 3 == 0 || it >= COUNT / 2);
}

#[test]
fn a_start_repairs_a_level_with_two_runs() {
    let directory = TestDirectory::new("runs");
    let (rows, is_kept) = (directory.open(), |number| number % 2 == 0);
    fill_and_delete(&rows, is_kept);
    rows.keyspace(BODIES).tree.compact(Arc::new(MoveDown(5, 6)), 0).unwrap();
    assert!(has_overlaps(rows.keyspace(BODIES)));
    drop(rows);
    let rows = directory.open();
    assert!(!has_overlaps(rows.keyspace(BODIES)));
    assert_rows(&rows, 0..COUNT, is_kept);
}

#[test]
fn a_damaged_body_stays_damaged_and_an_aborted_merge_loses_nothing() {
    let directory = TestDirectory::new("damage");
    let (rows, is_kept) = (directory.open(), |number| number % 2 == 0);
    fill_and_delete(&rows, is_kept);
    let path = rows.keyspace(BODIES).path().join("blobs/0");
    let begins = body(0).slice(..16);
    let at = fs::read(&path).unwrap().windows(16).position(|bytes| bytes == begins);
    let file = fs::OpenOptions::new().write(true).open(path).unwrap();
    file.write_all_at(b"damage", at.unwrap() as u64).unwrap();
    let (merge, stopped) = (merger(&rows, &|| u64::MAX), Relocation::none(Arc::new(true.into())));
    assert!(merge.merge_level(rows.keyspace(BODIES), 5, &stopped).is_err());
    merge.merge_keyspace(BODIES).unwrap();
    drop(rows);
    let rows = directory.open();
    assert_eq!(rows.read(BODIES, &key(0)), Err(ReadError::Corrupt));
    assert_rows(&rows, 1..COUNT, is_kept);
}
