//! Which reads of chunks use the page cache, and that every way of reading checks its bytes.

use std::fs::File;
use std::io::IoSliceMut;
use std::os::unix::fs::FileExt;
use std::sync::mpsc;
use std::time::Duration;

use holdfast_core::types::erasure::PieceRange;
use holdfast_core::types::storage::{ChunkHeader, ReadError};
use holdfast_store::{CachedRead, ChunkSlice, Options, RANGE_BYTES};
use rustix::io::{ReadWriteFlags, preadv2};

use crate::subject::{OnDisk, Subject, chunk, cut, fragment, next_token, piece_id};

fn read_cached(store: &OnDisk, header: &ChunkHeader, from: u32, length: u32) -> CachedRead {
    store.engine.as_ref().expect("open").read_cached(ChunkSlice {
        partition: header.partition,
        id: header.id,
        from,
        length,
    })
}

fn segment(store: &OnDisk) -> File {
    let path = store.directory.join("segments/00000001.seg");
    File::options().read(true).write(true).open(path).expect("exists")
}

#[test]
fn a_large_range_enters_the_page_cache_with_its_third_read() {
    let mut store = OnDisk::new("admission");
    let (header, body) = chunk(1, 3 << 20);
    assert_eq!(store.write_chunk(&header, &body), Ok(()));
    let (from, length) = (RANGE_BYTES + 7, RANGE_BYTES - 9);
    let range = body.slice(from as usize..(from + length) as usize);
    assert!(
        store.read_chunk(&header, 0, u32::MAX) == Ok(Some(body)),
        "as a scrub reads"
    );
    assert_eq!(read_cached(&store, &header, 0, 0), CachedRead::Miss);
    for _ in 0..2 {
        assert_eq!(read_cached(&store, &header, from, length), CachedRead::Miss);
        assert!(store.read_chunk(&header, from, length) == Ok(Some(range.clone())));
    }
    assert!(store.read_chunk(&header, from, length) == Ok(Some(range.clone())));
    assert_eq!(read_cached(&store, &header, 0, length), CachedRead::Miss);
    let file = segment(&store);
    if preadv2(&file, &mut [IoSliceMut::new(&mut [0])], 1 << 60, ReadWriteFlags::NOWAIT).is_ok() {
        assert!(read_cached(&store, &header, from, length) == CachedRead::Hit(range));
        assert_eq!(read_cached(&store, &header, from, 0), CachedRead::Hit("".into()));
        file.write_all_at(b"damage", 3 << 19).expect("written");
        assert_eq!(read_cached(&store, &header, from, length), CachedRead::Unavailable);
    }
}

/// The second fragment of 3+2 begins within the second range of its chunk, and ends within the third.
#[test]
fn the_ranges_of_a_fragment_are_admitted_like_those_of_a_copy() {
    let mut store = OnDisk::new("fragment-admission");
    let (header, body) = chunk(1, 4 << 20);
    let piece = cut(&body, fragment(3, 2, 1));
    assert_eq!(store.write_piece(&header, &piece), Ok(()));
    let (id, length) = (piece_id(&header, piece.piece), 10 << 16);
    let read_cached = |store: &mut OnDisk| {
        store.engine().read_piece_cached(PieceRange {
            id,
            from: 0,
            length,
            with_checksums: false,
        })
    };
    let read = |store: &mut OnDisk, from, with_checksums| {
        let slice = store.read_piece(&header, id.piece, from, length, with_checksums);
        *slice.expect("undamaged").expect("stored")
    };
    for _ in 0..3 {
        // Neither a repair nor a read of the next range counts.
        read(&mut store, 0, true);
        read(&mut store, length, false);
    }
    for _ in 0..2 {
        assert!(read_cached(&mut store) == CachedRead::Miss);
        read(&mut store, 0, false);
    }
    let file = segment(&store);
    if preadv2(&file, &mut [IoSliceMut::new(&mut [0])], 1 << 60, ReadWriteFlags::NOWAIT).is_ok() {
        let slice = read(&mut store, 0, false);
        assert!(slice.bytes == piece.bytes[..length as usize]);
        assert!(read_cached(&mut store) == CachedRead::Hit(slice));
    }
}

#[test]
fn the_first_read_of_a_range_finds_damage_like_the_later_ones() {
    let mut store = OnDisk::new("first-read");
    let (header, body) = chunk(1, 1 << 20);
    assert_eq!(store.write_chunk(&header, &body), Ok(()));
    segment(&store).write_all_at(b"damage", 1 << 19).expect("written");
    for _ in 0..3 {
        assert_eq!(store.read_chunk(&header, 0, RANGE_BYTES), Err(ReadError::Corrupt));
    }
}

/// Removals and repeated writes read on other threads, so a later job could overtake them.
#[test]
fn writes_and_removals_of_one_chunk_keep_their_order_and_end_before_the_engine() {
    let mut store = OnDisk::new("order");
    let chunks = [chunk(1, 300_000), chunk(2, 40_000)];
    let places: Vec<_> = chunks.iter().map(|(header, _)| (header.partition, header.id)).collect();
    for _ in 0..5 {
        store.storage().remove_chunks(next_token(), places.clone());
        for (header, body) in chunks.iter().chain(&chunks) {
            store.storage().write_chunk(next_token(), header.clone(), body.clone());
        }
    }
    store.storage().remove_chunks(next_token(), places[1..].to_vec());
    store.reopen();
    assert!(store.read_chunk(&chunks[0].0, 0, u32::MAX) == Ok(Some(chunks[0].1.clone())));
    assert_eq!(store.read_chunk(&chunks[1].0, 0, u32::MAX), Ok(None));
}

/// The read calls that this thread has made.
fn read_calls() -> u64 {
    let mut bytes = [0; 512];
    let file = File::open("/proc/thread-self/io").expect("opens");
    let length = file.read_at(&mut bytes, 0).expect("read");
    let text = String::from_utf8_lossy(&bytes[..length]);
    let count = text.lines().find_map(|line| line.strip_prefix("syscr: "));
    count.expect("listed").parse().expect("a number")
}

#[test]
fn the_header_of_a_fragment_costs_no_further_read() {
    if File::open("/proc/thread-self/io").is_err() {
        return eprintln!("skipped: this kernel does not count read calls");
    }
    let options = Options {
        read_threads: 1,
        idle_flush_after: Duration::from_secs(3600),
        ..Options::default()
    };
    let mut store = OnDisk::with_options("one-read", options);
    // The longer fragment is read past the page cache.
    for (header, body) in [chunk(1, 256 << 10), chunk(2, 1 << 20)] {
        let piece = cut(&body, fragment(2, 1, 2));
        assert_eq!(store.write_piece(&header, &piece), Ok(()));
        let (id, (report, reports)) = (piece_id(&header, piece.piece), mpsc::channel());
        let [before, plain, with_header] = [false, false, true].map(|with_checksums| {
            let (range, report) = (
                PieceRange {
                    id,
                    from: 0,
                    length: u32::MAX,
                    with_checksums,
                },
                report.clone(),
            );
            store
                .engine()
                .read_piece_in_background(range, move |_| report.send(read_calls()).expect("sent"));
            reports.recv().expect("read")
        });
        assert_eq!(with_header - plain, plain - before);
    }
}
