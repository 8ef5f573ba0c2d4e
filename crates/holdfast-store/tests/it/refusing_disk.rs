//! A disk that refuses writes. The kernel keeps the data, marks it as clean, and lets the next sync
//! succeed. Reads then show the data as if it were stored, until the power fails.
//!
//! A test cannot make a real disk fail. Here a sync removes bytes when it ends, which is the moment
//! at which a start drops the page cache.

use std::fs::{self, File};
use std::ops::Range;
use std::os::unix::fs::{FileExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use holdfast_core::types::storage::Space;
use holdfast_store::{Observer, Options, SharedObserver};

use crate::damage::{find, forget_entries, mark_of};
use crate::no_sync::Syncs;
use crate::subject::{OnDisk, Subject, chunk};

/// Length of a batch in fjall's journal before its first key.
const BEFORE_KEY_BYTES: usize = 34;

/// Bytes of a file that never reached the disk, although the first sync succeeds.
struct Refused {
    path: PathBuf,
    bytes: Range<usize>,
    is_known: AtomicBool,
}

impl Refused {
    fn observer(path: &Path, bytes: Range<usize>) -> Option<SharedObserver> {
        let (path, is_known) = (path.to_path_buf(), AtomicBool::new(false));
        Some(SharedObserver(Arc::new(Self { path, bytes, is_known })))
    }
}

impl Observer for Refused {
    fn created(&self, _: &Path) {}
    fn renamed(&self, _: &Path, _: &Path) {}
    fn sync_begins(&self, _: &Path) {}
    fn sync_ended(&self, path: &Path) {
        if path == self.path && !self.is_known.swap(true, Ordering::SeqCst) {
            let file = File::options().write(true).open(path).expect("there");
            let zeros = vec![0; self.bytes.len()];
            file.write_all_at(&zeros, self.bytes.start as u64).expect("written");
        }
    }
}

/// After a failed sync, a start must not read the journal from the kernel's memory, and continue it
/// after a gap.
#[test]
fn a_journal_is_read_from_the_disk_and_what_it_lacks_is_told() {
    // The beginning of the batch is missing, which leaves a torn tail, or all of it, which leaves
    // no trace.
    for missing_before_key in [0, BEFORE_KEY_BYTES] {
        let mut store = OnDisk::new("refused-journal");
        store.put(Space::Rows, "stored", "1");
        store.sync();
        let restore_mark = mark_of(&store);
        store.put(Space::Rows, "refused", "1");
        store.close();
        restore_mark();
        let journal = store.directory.join("rows/0.jnl");
        let key = find(&fs::read(&journal).expect("readable"), b"refused").expect("found");
        store.options.observer = Refused::observer(&journal, key - missing_before_key..key + 100);
        store.open();
        assert_eq!(store.get(Space::Rows, "stored").as_deref(), Some("1"));
        assert_eq!(store.get(Space::Rows, "refused"), None);
        assert!(store.engine().may_have_lost_writes());
        // Until the node has handled the loss.
        store.reopen();
        assert!(store.engine().may_have_lost_writes());
        store.engine().forget_loss();
        store.reopen();
        assert!(!store.engine().may_have_lost_writes());
    }
}

/// A record that is complete only in the kernel's memory must not get an index entry, because it
/// would be damaged after the next power cut.
#[test]
fn a_segment_is_read_from_the_disk() {
    let mut store = OnDisk::new("refused-segment");
    let (header, body) = chunk(1, 40_000);
    assert_eq!(store.write_chunk(&header, &body), Ok(()));
    store.close();
    forget_entries(&store);
    let segment = store.directory.join("segments/00000001.seg");
    let begin = find(&fs::read(&segment).expect("readable"), &body[..64]).expect("found");
    store.options.observer = Refused::observer(&segment, begin..begin + 4096);
    store.open();
    assert_eq!(store.read_chunk(&header, 0, 10), Ok(None));
    assert_eq!(store.write_chunk(&header, &body), Ok(()));
    assert_eq!(store.read_chunk(&header, 0, u32::MAX), Ok(Some(body)));
}

/// A process that ends because its disk failed may have lost writes, unlike one that was killed.
#[test]
fn the_start_after_a_failure_is_told() {
    let mut store = OnDisk::new("failed");
    store.put(Space::Rows, "a", "1");
    store.reopen();
    assert!(!store.engine().may_have_lost_writes(), "an end in good order");
    // The next file of the journal cannot be opened, so nobody knows what to sync.
    let next = store.directory.join("rows/1.jnl");
    symlink(&next, &next).expect("made");
    store.put(Space::Rows, "b", "1");
    let begun = Instant::now();
    while store.recorder.failure().is_none() {
        assert!(begun.elapsed() < Duration::from_secs(60), "the failure is reported");
        std::thread::sleep(Duration::from_millis(1));
    }
    store.close();
    fs::remove_file(&next).expect("removed");
    store.open();
    assert!(store.engine().may_have_lost_writes());
}

/// fjall creates the next file of the journal, fails to sync it, and writes the next batch to the
/// previous one. A sync of the new file alone must not make that batch count as durable.
#[test]
fn a_batch_is_synced_where_it_was_written() {
    let syncs = Arc::new(Syncs::default());
    let options = Options {
        observer: Some(SharedObserver(syncs.clone())),
        ..Options::default()
    };
    let mut store = OnDisk::with_options("rotation", options);
    let rows = store.directory.join("rows");
    let next = File::create_new(rows.join("1.jnl")).expect("made");
    next.set_len(64 << 20).expect("as long as fjall makes it");
    syncs.take();
    store.put(Space::Rows, "a", "1");
    store.sync();
    assert_eq!(syncs.take(), [rows.join("0.jnl")]);
    store.reopen();
    assert_eq!(store.get(Space::Rows, "a").as_deref(), Some("1"));
}
