//! Segments without live pieces are removed, and mostly dead ones are rewritten where the file system has no holes.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use holdfast_core::types::damage::SCRUB_DUE_KEY;
use holdfast_core::types::erasure::{Piece, PieceBody};
use holdfast_core::types::storage::{ChunkHeader, ReadError, Space};
use holdfast_store::salvage::OldStore;
use holdfast_store::{Observer, Options, SharedObserver, WhichSync};

use crate::damage::forget_entries;
use crate::power_cut::Shadow;
use crate::subject::{OnDisk, Recorder, Subject, TempDir, chunk, cut, fragment, open_engine};
use crate::workload::Dice;

const PIECE_BYTES: usize = 128 << 10;
const PIECES_PER_SEGMENT: u32 = 8;

fn options(has_holes: bool) -> Options {
    Options {
        has_holes,
        segment_bytes_max: u64::from(PIECES_PER_SEGMENT) * (PIECE_BYTES as u64 + 4096) + 4096,
        // The shadow of the disk follows no tables.
        idle_flush_after: Duration::from_secs(3600),
        ..Options::default()
    }
}

/// Copies, data fragments and parity fragments in turn, all of one size.
fn piece(number: u32) -> (ChunkHeader, PieceBody) {
    let kind = [Piece::Copy, fragment(2, 1, 0), fragment(2, 1, 2)][number as usize % 3];
    let (header, body) = chunk(number, PIECE_BYTES * if kind == Piece::Copy { 1 } else { 2 });
    (header, cut(&body, kind))
}

/// Writes so many full segments, of which the last stays open.
fn fill(subject: &mut OnDisk, segment_count: u32) -> Vec<u32> {
    let numbers = Vec::from_iter(0..segment_count * PIECES_PER_SEGMENT);
    for (header, body) in numbers.iter().copied().map(piece) {
        subject.write_piece(&header, &body).expect("written");
    }
    assert_eq!(segments(&subject.directory), Vec::from_iter(1..=segment_count));
    numbers
}

/// Removes all but the pieces to keep, and returns those.
fn thin_out(subject: &mut OnDisk, numbers: &[u32], keeps: impl Fn(&u32) -> bool) -> Vec<u32> {
    let (kept, dead): (Vec<u32>, Vec<u32>) = numbers.iter().partition(|number| keeps(number));
    let headers = Vec::from_iter(dead.into_iter().map(|number| piece(number).0));
    subject.remove_chunks(&headers).expect("removed");
    kept
}

fn segment_path(directory: &Path, number: u32) -> PathBuf {
    directory.join(format!("segments/{number:08}.seg"))
}

fn segments(directory: &Path) -> Vec<u32> {
    Vec::from_iter((1..100).filter(|number| segment_path(directory, *number).exists()))
}

#[track_caller]
fn await_removal_of(subject: &OnDisk, numbers: &[u32]) {
    let deadline = Instant::now() + Duration::from_secs(120);
    while numbers
        .iter()
        .any(|number| segment_path(&subject.directory, *number).exists())
    {
        assert!(Instant::now() < deadline, "{:?} are left", segments(&subject.directory));
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Whether the store reads all these pieces, and its start has found nothing missing.
fn is_whole(subject: &mut OnDisk, numbers: &[u32]) -> bool {
    let mut pieces = numbers.iter().copied().map(piece);
    subject.storage().get(Space::Meta, SCRUB_DUE_KEY) == Ok(None)
        && pieces.all(|(header, body)| subject.whole_piece(&header, body.piece) == Ok(Some(body)))
}

/// On NTFS, an emptied store kept all its space, and refused the next put.
#[test]
fn deleting_everything_removes_every_segment_and_reuses_no_number() {
    let mut subject = OnDisk::with_options("compact-all", options(false));
    let numbers = fill(&mut subject, 3);
    thin_out(&mut subject, &numbers, |_| false);
    await_removal_of(&subject, &[1, 2, 3]);
    subject.reopen();
    let (header, body) = piece(100);
    subject.write_piece(&header, &body).expect("written");
    assert_eq!(segments(&subject.directory), [4]);
    assert!(is_whole(&mut subject, &[100]));
}

#[test]
fn with_holes_only_empty_segments_go() {
    let mut subject = OnDisk::with_options("compact-holes", options(true));
    let numbers = fill(&mut subject, 3);
    let kept = thin_out(&mut subject, &numbers, |number| *number == 0);
    await_removal_of(&subject, &[2]);
    subject.reopen();
    assert_eq!(segments(&subject.directory), [1, 3]);
    assert!(is_whole(&mut subject, &kept));
}

#[test]
fn a_mostly_live_segment_is_rewritten_only_on_request() {
    let mut subject = OnDisk::with_options("compact-thorough", options(false));
    let numbers = fill(&mut subject, 3);
    let kept = thin_out(&mut subject, &numbers, |number| !matches!(number, 0 | 8..14));
    await_removal_of(&subject, &[2]);
    assert_eq!(segments(&subject.directory), [1, 3, 4]);
    subject.engine().reclaim_space();
    await_removal_of(&subject, &[1]);
    assert!(is_whole(&mut subject, &kept));
    subject.reopen();
    assert!(is_whole(&mut subject, &kept));
    assert_eq!(subject.whole_piece(&piece(0).0, Piece::Copy), Ok(None));
}

#[test]
fn a_damaged_piece_is_not_moved_and_keeps_its_segment() {
    let mut subject = OnDisk::with_options("compact-damaged", options(false));
    let numbers = fill(&mut subject, 3);
    let file = fs::File::options()
        .write(true)
        .open(segment_path(&subject.directory, 1));
    file.and_then(|file| file.write_all_at(b"rot", 8192)).expect("damaged");
    thin_out(&mut subject, &numbers, |number| matches!(number, 0 | 8 | 9 | 16..));
    await_removal_of(&subject, &[2]);
    assert!(segment_path(&subject.directory, 1).exists());
    assert_eq!(subject.whole_piece(&piece(0).0, Piece::Copy), Err(ReadError::Corrupt));
    thin_out(&mut subject, &[0], |_| false);
    await_removal_of(&subject, &[1]);
}

/// After a rebuild of the index, a segment with a damaged header had no entries, and was removed with its intact records.
#[test]
fn a_segment_that_could_not_be_indexed_stays() {
    let mut subject = OnDisk::with_options("compact-unindexed", options(false));
    let numbers = fill(&mut subject, 3);
    subject.close();
    forget_entries(&subject);
    let path = segment_path(&subject.directory, 1);
    let file = fs::File::options().write(true).open(&path);
    file.and_then(|file| file.write_all_at(&[0; 8192], 0)).expect("damaged");
    subject.open();
    thin_out(&mut subject, &numbers[8..16], |_| false);
    await_removal_of(&subject, &[2]);
    assert!(path.exists());
}

/// The removal of a seal was taken for the first seal after a gap in the journal. So a salvage did not scan the segment
/// whose entries the gap had held.
#[test]
fn a_salvage_finds_a_piece_whose_entry_was_lost_before_a_segment_was_removed() {
    let mut subject = OnDisk::with_options("compact-salvage", options(false));
    let numbers = fill(&mut subject, 4);
    thin_out(&mut subject, &numbers[..8], |_| false);
    await_removal_of(&subject, &[1]);
    subject.close();
    let (header, _) = piece(18);
    let id = [&header.id.part.0.to_be_bytes()[..], &header.id.index.to_be_bytes()].concat();
    let path = subject.directory.join("rows/0.jnl");
    let entry_at = (fs::read(&path).expect("readable").windows(id.len())).position(|bytes| bytes == id);
    let journal = fs::File::options().write(true).open(path).expect("opened");
    (journal.write_all_at(&[0xff; 40], entry_at.expect("found") as u64)).expect("damaged");
    let old = OldStore::open(&subject.directory).expect("opens");
    assert_eq!(old.pieces_of(header.partition, header.id).len(), 1);
}

#[test]
fn pieces_that_are_removed_during_a_rewrite_stay_removed() {
    let mut subject = OnDisk::with_options("compact-race", options(false));
    let numbers = fill(&mut subject, 6);
    let mut kept = thin_out(&mut subject, &numbers, |number| number % 8 < 3);
    await_removal_of(&subject, &[1]);
    let removed = Vec::from_iter(kept.iter().copied().filter(|number| number % 2 == 0));
    for number in &removed {
        kept = thin_out(&mut subject, &kept, |other| other != number);
        assert!(is_whole(&mut subject, &kept));
    }
    await_removal_of(&subject, &[2, 3, 4, 5, 6]);
    subject.reopen();
    assert!(is_whole(&mut subject, &kept));
    for (header, body) in removed.into_iter().map(piece) {
        assert_eq!(subject.whole_piece(&header, body.piece), Ok(None));
    }
}

/// Saves what a power cut would leave before and after each sync, and after each removal of a file.
struct Cuts {
    shadow: Shadow,
    disk: PathBuf,
    /// The saved disks. `None` until the store is open.
    images: Mutex<Option<Vec<PathBuf>>>,
}

impl Cuts {
    fn cut(&self, is_torn: bool, step: impl FnOnce()) {
        let mut images = self.images.lock().expect("unpoisoned");
        step();
        let Some(images) = &mut *images else { return };
        let image = self.disk.with_extension(images.len().to_string());
        self.shadow
            .cut(&image, is_torn, &mut Dice::new(images.len() as u64 + 1));
        // A removal may reach the disk without a sync, like a torn write.
        for number in segments(&image.join("data")).into_iter().filter(|_| is_torn) {
            if !segment_path(&self.disk.join("data"), number).exists() {
                fs::remove_file(segment_path(&image.join("data"), number)).expect("removed");
            }
        }
        images.push(image);
    }
}

impl Observer for Cuts {
    fn created(&self, path: &Path) {
        self.shadow.created(path);
    }

    fn renamed(&self, from: &Path, to: &Path) {
        self.shadow.renamed(from, to);
    }

    fn removed(&self, path: &Path) {
        self.cut(true, || self.shadow.removed(path));
    }

    fn sync_begins(&self, path: &Path) {
        self.cut(true, || self.shadow.sync_begins(path));
    }

    fn sync_ended(&self, path: &Path) {
        self.cut(false, || self.shadow.sync_ended(path));
    }
}

/// Rewrites a sealed segment and the open one, and returns whether the kept pieces survive every power cut.
fn survives_power_cuts(skip_sync: Option<WhichSync>) -> bool {
    let temporary = TempDir::new("compact-cuts");
    let disk = temporary.path().join("disk");
    let numbers = fill(&mut OnDisk::at(&disk.join("data"), options(false)), 2);
    let cuts = Arc::new(Cuts {
        shadow: Shadow::of(&disk),
        disk: disk.clone(),
        images: Mutex::default(),
    });
    let observed = Options {
        skip_sync,
        observer: Some(SharedObserver(cuts.clone())),
        ..options(false)
    };
    let mut subject = OnDisk::at(&disk.join("data"), observed);
    *cuts.images.lock().expect("unpoisoned") = Some(Vec::new());
    let kept = thin_out(&mut subject, &numbers, |number| number % 8 < 3);
    await_removal_of(&subject, &[1, 2]);
    subject.close();
    let images = cuts.images.lock().expect("unpoisoned").take().expect("saved");
    assert!(images.len() >= 8, "{} power cuts", images.len());
    images.iter().map(|image| image.join("data")).all(|directory| {
        let recorder = Arc::new(Recorder::default());
        let opened = open_engine(&directory, options(false), recorder.clone());
        opened.is_ok_and(|engine| is_whole(&mut OnDisk::around(engine, recorder, &directory), &kept))
    })
}

#[test]
fn a_power_cut_at_any_step_of_a_rewrite_loses_nothing() {
    assert!(survives_power_cuts(None));
}

#[test]
fn a_rewrite_needs_each_of_its_syncs() {
    for which in [WhichSync::SegmentData, WhichSync::SegmentDirectory, WhichSync::Journal] {
        assert!(
            !survives_power_cuts(Some(which)),
            "leaving out {which:?} went unnoticed"
        );
    }
}
