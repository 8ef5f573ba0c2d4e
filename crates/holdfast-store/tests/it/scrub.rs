//! The scrub of pieces: how much it reads, and that it names whatever is damaged or missing.

use std::collections::BTreeSet;
use std::fs::{self, File};

use holdfast_core::types::storage::{ReadError, ScrubFindings, ScrubPosition, ScrubRequest, Storage};
use holdfast_store::Options;
use holdfast_store::memory::StoreEvent;
use rustix::fs::{FallocateFlags, fallocate};

use crate::damage::{flip, segment};
use crate::subject::{BLOCK, OnDisk, Subject, chunk, cut, fragment, next_token};

const PAGE: usize = 4096;
/// The length of each record of [`three_segments`].
const RECORD: usize = BLOCK + PAGE;

fn write(store: &mut OnDisk, number: u32, fragment_bytes: usize) {
    let (header, body) = chunk(number, 2 * fragment_bytes);
    assert_eq!(
        store.write_piece(&header, &cut(&body, fragment(2, 1, (number % 3) as u8))),
        Ok(())
    );
}

fn remove(store: &mut OnDisk, numbers: impl IntoIterator<Item = u32>) {
    let headers: Vec<_> = numbers.into_iter().map(|number| chunk(number, 0).0).collect();
    assert_eq!(store.remove_chunks(&headers), Ok(()));
}

/// Fragments 0 to 3, 4 to 7, and 8 to 10.
fn three_segments() -> OnDisk {
    let options = Options {
        segment_bytes_max: (PAGE + 4 * RECORD) as u64,
        ..Options::default()
    };
    let mut store = OnDisk::with_options("scrub", options);
    (0..11).for_each(|number| write(&mut store, number, BLOCK));
    store
}

fn step(store: &mut OnDisk, from: ScrubPosition, is_first: bool) -> ScrubFindings {
    store.engine().scrub_chunks(
        next_token(),
        ScrubRequest {
            from,
            is_first,
            partition_count: 8,
        },
    );
    store.recorder.wait(|event| match event {
        StoreEvent::ChunksScrubbed(_, found) => Some((**found).clone()),
        _ => None,
    })
}

/// Scrubs to the end, and calls `between` with the number of steps so far.
fn scrub(store: &mut OnDisk, mut between: impl FnMut(&mut OnDisk, usize)) -> Vec<ScrubFindings> {
    let mut steps = vec![step(store, ScrubPosition::default(), true)];
    while let Some(from) = steps[steps.len() - 1].next.clone() {
        between(store, steps.len());
        steps.push(step(store, from, false));
    }
    steps
}

/// How many pieces were read, and the numbers of the suspects.
fn outcome(steps: &[ScrubFindings]) -> (u64, Vec<u64>) {
    let suspects = steps.iter().flat_map(|found| &found.suspects);
    let numbers: BTreeSet<u64> = suspects.map(|(header, _)| header.owner.bucket.0).collect();
    (steps.iter().map(|found| found.pieces).sum(), Vec::from_iter(numbers))
}

#[test]
fn reads_take_eight_mebibytes_and_skip_holes() {
    let mut store = OnDisk::new("scrub-reads");
    (0..25).for_each(|number| write(&mut store, number, 11 * BLOCK));
    let record = (11 * BLOCK + PAGE) as u64;
    let reads = |steps: &[ScrubFindings]| Vec::from_iter(steps[1..].iter().map(|found| found.read_bytes));
    let steps = scrub(&mut store, |_, _| {});
    assert_eq!(outcome(&steps), (25, vec![]));
    assert_eq!(reads(&steps), [8 << 20, 8 << 20, 25 * record - (16 << 20)]);
    remove(&mut store, (0..25).filter(|number| ![1, 3, 24].contains(number)));
    let steps = scrub(&mut store, |_, _| {});
    assert_eq!(outcome(&steps), (3, vec![]));
    assert_eq!(reads(&steps), [2 * record, record]);
}

#[test]
fn an_empty_store_and_copies_of_any_length_raise_no_suspicion() {
    let mut store = OnDisk::new("scrub-copies");
    assert_eq!(scrub(&mut store, |_, _| {}), [ScrubFindings::default()]);
    for (number, length) in (0..).zip([17 << 20, 0, BLOCK, 1]) {
        assert_eq!(
            store.write_chunk(&chunk(number, length).0, &vec![0; length].into()),
            Ok(())
        );
    }
    // File systems that compress turn zeros into holes.
    punch(&store, 1, 2 * PAGE, 16 << 20);
    assert_eq!(outcome(&scrub(&mut store, |_, _| {})), (4, vec![]));
}

fn open(store: &OnDisk, number: u32) -> File {
    File::options().write(true).open(segment(store, number)).expect("opens")
}

fn punch(store: &OnDisk, number: u32, from: usize, length: usize) {
    let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    fallocate(open(store, number), flags, from as u64, length as u64).expect("a hole");
}

#[test]
fn a_damaged_body_is_named_alone_until_it_is_repaired() {
    let mut store = three_segments();
    flip(&segment(&store, 2), 2 * PAGE + RECORD);
    assert_eq!(outcome(&scrub(&mut store, |_, _| {})), (11, vec![5]));
    write(&mut store, 5, BLOCK);
    assert_eq!(outcome(&scrub(&mut store, |_, _| {})), (11, vec![]));
}

#[test]
fn a_missing_record_makes_its_segment_suspect_even_across_a_restart() {
    let losses: [fn(&OnDisk); 4] = [
        |store| flip(&segment(store, 2), PAGE + RECORD + 40),
        |store| punch(store, 2, PAGE + 3 * RECORD, RECORD),
        |store| open(store, 2).set_len((2 * RECORD - 7) as u64).expect("cut"),
        |store| fs::remove_file(segment(store, 2)).expect("removed"),
    ];
    for (lose, left) in losses.into_iter().zip([10, 10, 8, 7]) {
        let mut store = three_segments();
        lose(&store);
        let steps = scrub(&mut store, |store, count| {
            if count == 3 {
                store.reopen();
            }
        });
        assert_eq!(outcome(&steps).1, [4, 5, 6, 7]);
        assert_eq!(outcome(&steps[..3]).0 + 3, left);
        assert!(outcome(&steps[3..]).0 < left, "the first segment is not read again");
    }
}

/// Segments were removed under a running store. The scrub named their pieces, but the reads that decide went through
/// descriptors that were still open. So a repair found no damage, and the pieces vanished with the next restart.
#[test]
fn suspects_are_not_read_from_a_file_that_has_lost_its_name() {
    let losses: [fn(&OnDisk); 3] = [
        |store| fs::remove_file(segment(store, 2)).expect("removed"),
        |store| fs::rename(segment(store, 2), store.directory.with_file_name("aside")).expect("moved"),
        |store| {
            let copy = store.directory.with_file_name("copy");
            fs::copy(segment(store, 2), &copy).expect("copied");
            flip(&copy, 2 * PAGE + RECORD);
            fs::rename(&copy, segment(store, 2)).expect("replaced");
        },
    ];
    let (header, piece) = (chunk(5, 0).0, fragment(2, 1, 2));
    for lose in losses {
        let mut store = three_segments();
        lose(&store);
        assert!(outcome(&scrub(&mut store, |_, _| {})).1.contains(&5));
        let read = store.read_piece(&header, piece, 0, u32::MAX, true);
        assert_eq!(read.err(), Some(ReadError::Corrupt));
        write(&mut store, 5, BLOCK);
        store.reopen();
        assert!(matches!(
            store.read_piece(&header, piece, 0, u32::MAX, true),
            Ok(Some(_))
        ));
    }
}

#[test]
fn writes_and_removals_during_a_scrub_raise_no_suspicion() {
    let mut store = three_segments();
    let steps = scrub(&mut store, |store, count| {
        if count == 1 {
            (11..14).for_each(|number| write(store, number, BLOCK));
            remove(store, [0, 5, 7, 11]);
            assert_eq!(store.remove_pieces(&chunk(9, 0).0, &[fragment(2, 1, 0)]), Ok(()));
        }
    });
    assert_eq!(outcome(&steps), (7, vec![]));
}
