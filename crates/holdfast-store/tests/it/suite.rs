//! The promises of the `Storage` trait, tested on both stores.

use bytes::Bytes;
use holdfast_core::types::erasure::{Checksums, Piece};
use holdfast_core::types::ids::{ChunkId, PartId, Partition};
use holdfast_core::types::storage::{
    Batch, ChunkHeader, ChunkWriteError, Space, Storage, StoredChunk, StoredPiece, Visit, WriteSeq,
};

use crate::subject::{BLOCK, InMemory, OnDisk, Subject, chunk, cut, fragment, next_token, other_parity};

/// Declares a test for both stores.
macro_rules! both {
    ($($name:ident)*) => {
        mod engine {
            use super::*;
            $(#[test] fn $name() { super::$name(&mut OnDisk::new(stringify!($name))); })*
        }
        mod memory {
            use super::*;
            $(#[test] fn $name() { super::$name(&mut InMemory::default()); })*
        }
    };
}

both! {
    writes_are_visible_at_once_and_numbered_from_one
    a_batch_spans_spaces_and_its_last_change_of_a_key_wins
    spaces_do_not_mix
    scans_go_in_order_within_their_bounds
    scans_seek_forward_and_stop
    empty_keys_values_and_ranges_are_ordinary
    rows_survive_a_reopen
    large_rows_come_back
    chunks_come_back_whole_and_in_ranges
    absent_chunks_are_absent_and_not_errors
    writing_a_chunk_again_changes_nothing
    chunks_are_listed_in_order_of_their_ids
    chunks_survive_a_reopen
    removed_chunks_are_gone_and_may_come_again
    a_chunk_that_contradicts_its_header_is_refused
    many_chunks_at_once_all_end
    pieces_come_back_whole_and_in_ranges
    a_piece_that_contradicts_its_checksums_is_refused
    a_stored_piece_keeps_its_list_but_parity_is_replaced
    writes_and_removals_name_the_index_entries_that_they_change
    no_page_splits_the_pieces_of_a_chunk
    removals_take_the_named_pieces_or_all
}

fn writes_are_visible_at_once_and_numbered_from_one(subject: &mut dyn Subject) {
    assert_eq!(subject.storage().last_write(), WriteSeq(0));
    assert_eq!(subject.put(Space::Rows, "a", "1"), WriteSeq(1));
    assert_eq!(subject.get(Space::Rows, "a").as_deref(), Some("1"));
    assert_eq!(subject.put(Space::Rows, "a", "2"), WriteSeq(2));
    assert_eq!(subject.get(Space::Rows, "a").as_deref(), Some("2"));
    let mut batch = Batch::default();
    batch.remove(Space::Rows, "a".into());
    assert_eq!(subject.storage().write(batch), WriteSeq(3));
    assert_eq!(subject.get(Space::Rows, "a"), None);
    assert_eq!(
        subject.storage().write(Batch::default()),
        WriteSeq(4),
        "an empty batch has a place too"
    );
    assert_eq!(subject.storage().last_write(), WriteSeq(4));
    subject.sync();
}

fn a_batch_spans_spaces_and_its_last_change_of_a_key_wins(subject: &mut dyn Subject) {
    subject.put(Space::Rows, "gone", "1");
    let mut batch = Batch::default();
    batch.put(Space::Rows, "a".into(), "1".as_bytes().to_vec());
    batch.put(Space::Bodies, "a".into(), "body".as_bytes().to_vec());
    batch.remove(Space::Rows, "gone".into());
    batch.put(Space::Rows, "a".into(), "2".as_bytes().to_vec());
    batch.put(Space::Counts, "c".into(), "1".as_bytes().to_vec());
    batch.remove(Space::Counts, "c".into());
    subject.storage().write(batch);
    for _ in 0..2 {
        assert_eq!(subject.get(Space::Rows, "a").as_deref(), Some("2"));
        assert_eq!(subject.get(Space::Bodies, "a").as_deref(), Some("body"));
        assert_eq!(subject.get(Space::Rows, "gone"), None);
        assert_eq!(subject.get(Space::Counts, "c"), None);
        subject.reopen();
    }
}

fn spaces_do_not_mix(subject: &mut dyn Subject) {
    for space in Space::ALL {
        subject.put(space, "key", &format!("{space:?}"));
    }
    for space in Space::ALL {
        assert_eq!(subject.get(space, "key"), Some(format!("{space:?}")));
        assert_eq!(subject.keys(space, "", "z"), ["key"]);
    }
}

fn scans_go_in_order_within_their_bounds(subject: &mut dyn Subject) {
    for key in ["b", "a", "aa", "c", "ab", "d"] {
        subject.put(Space::Rows, key, key);
    }
    let mut batch = Batch::default();
    batch.remove(Space::Rows, "ab".into());
    subject.storage().write(batch);
    assert_eq!(subject.keys(Space::Rows, "", "z"), ["a", "aa", "b", "c", "d"]);
    assert_eq!(subject.keys(Space::Rows, "aa", "c"), ["aa", "b"]);
    assert_eq!(subject.keys(Space::Rows, "ab", "c"), ["b"]);
    let mut values = Vec::new();
    subject
        .storage()
        .scan(Space::Rows, b"c", b"e", &mut |key, value| {
            assert_eq!(key, value);
            values.push(value.to_vec());
            Visit::Next
        })
        .expect("undamaged");
    assert_eq!(values, [b"c", b"d"]);
}

fn scans_seek_forward_and_stop(subject: &mut dyn Subject) {
    for folder in 0..10 {
        for file in 0..20 {
            subject.put(Space::Rows, &format!("{folder}/{file:02}"), "");
        }
    }
    // A listing by folders: after the first row of each folder, it seeks to the next one.
    let mut seen = Vec::new();
    subject
        .storage()
        .scan(Space::Rows, b"2", b"8", &mut |key, _| {
            seen.push(String::from_utf8(key.to_vec()).expect("text"));
            Visit::SeekTo(vec![key[0], b'/' + 1])
        })
        .expect("undamaged");
    assert_eq!(seen, ["2/00", "3/00", "4/00", "5/00", "6/00", "7/00"]);
    // Short seeks, seeks between rows, to the next row, and past the end.
    for (seek, expected) in [
        ("0/03", vec!["0/00", "0/03"]),
        ("0/030", vec!["0/00", "0/04"]),
        ("0/01", vec!["0/00", "0/01"]),
        ("0/00\0", vec!["0/00", "0/01"]),
        ("9/99", vec!["0/00"]),
        ("z", vec!["0/00"]),
    ] {
        let mut seen = Vec::new();
        subject
            .storage()
            .scan(Space::Rows, b"0", b"z", &mut |key, _| {
                seen.push(String::from_utf8(key.to_vec()).expect("text"));
                if seen.len() == 1 {
                    Visit::SeekTo(seek.into())
                } else {
                    Visit::Stop
                }
            })
            .expect("undamaged");
        assert_eq!(seen, expected, "after a seek to {seek:?}");
    }
}

fn empty_keys_values_and_ranges_are_ordinary(subject: &mut dyn Subject) {
    subject.put(Space::Rows, "k", "");
    assert_eq!(subject.get(Space::Rows, "k").as_deref(), Some(""));
    assert_eq!(subject.keys(Space::Rows, "", "z"), ["k"]);
    assert!(subject.keys(Space::Rows, "k", "k").is_empty());
    assert!(subject.keys(Space::Rows, "z", "a").is_empty());
    assert!(subject.keys(Space::Meta, "", "z").is_empty());
}

fn rows_survive_a_reopen(subject: &mut dyn Subject) {
    for run in 0..3 {
        for number in 0..100 {
            subject.put(Space::Rows, &format!("{number:03}"), &format!("{run}"));
        }
        subject.sync();
        subject.reopen();
        assert_eq!(subject.storage().last_write(), WriteSeq(0), "numbers begin again");
        assert_eq!(subject.keys(Space::Rows, "", "z").len(), 100);
        assert_eq!(subject.get(Space::Rows, "042"), Some(format!("{run}")));
    }
}

fn large_rows_come_back(subject: &mut dyn Subject) {
    let value = "v".repeat(33 << 10);
    let key = "k".repeat(1100);
    subject.put(Space::Bodies, &key, &value);
    subject.reopen();
    assert_eq!(subject.get(Space::Bodies, &key), Some(value));
}

fn chunks_come_back_whole_and_in_ranges(subject: &mut dyn Subject) {
    for (number, length) in [
        (1, 0),
        (2, 1),
        (3, BLOCK),
        (4, BLOCK + 1),
        (5, 3 * BLOCK - 1),
        (6, 4 << 20),
    ] {
        let (header, body) = chunk(number, length);
        assert_eq!(subject.write_chunk(&header, &body), Ok(()));
        assert_eq!(subject.read_chunk(&header, 0, u32::MAX), Ok(Some(body.clone())));
        let marks = [
            0,
            1,
            BLOCK - 1,
            BLOCK,
            BLOCK + 1,
            length / 2,
            length.saturating_sub(1),
            length,
            length + 5,
        ];
        for from in marks {
            for count in [0, 1, 100, BLOCK, BLOCK + 1, length] {
                let (begin, end) = (from.min(length), (from + count).min(length));
                let expected = body.slice(begin.min(end)..end);
                let got = subject.read_chunk(&header, from as u32, count as u32);
                assert_eq!(got, Ok(Some(expected)), "{count} bytes from {from} of {length}");
            }
        }
    }
}

fn absent_chunks_are_absent_and_not_errors(subject: &mut dyn Subject) {
    let (header, body) = chunk(1, 100);
    assert_eq!(subject.read_chunk(&header, 0, 10), Ok(None));
    assert_eq!(subject.write_chunk(&header, &body), Ok(()));
    let mut other = header.clone();
    other.id.index += 1;
    assert_eq!(subject.read_chunk(&other, 0, 10), Ok(None));
    let mut other = header;
    other.partition = Partition(99);
    assert_eq!(subject.read_chunk(&other, 0, 10), Ok(None));
}

fn writing_a_chunk_again_changes_nothing(subject: &mut dyn Subject) {
    let (header, body) = chunk(1, 100_000);
    assert_eq!(subject.write_chunk(&header, &body), Ok(()));
    assert_eq!(subject.write_chunk(&header, &body), Ok(()));
    let (_, other) = chunk(2, 100_000);
    assert_eq!(subject.write_chunk(&header, &other), Ok(()));
    assert_eq!(subject.read_chunk(&header, 0, u32::MAX), Ok(Some(body)));
    assert_eq!(listed(subject, header.partition, None, 10), [header]);
}

fn listed(
    subject: &mut dyn Subject,
    partition: Partition,
    after: Option<ChunkId>,
    count_max: usize,
) -> Vec<ChunkHeader> {
    let chunks = subject
        .storage()
        .chunks(partition, after, count_max)
        .expect("undamaged");
    chunks.into_iter().map(|chunk| chunk.header).collect()
}

fn chunks_are_listed_in_order_of_their_ids(subject: &mut dyn Subject) {
    let mut headers = Vec::new();
    for (part, index) in [(5, 0), (1, 2), (1, 10), (1, 1), (u128::MAX, u32::MAX), (0, 0)] {
        let (mut header, body) = chunk(1, 10);
        header.id = ChunkId {
            part: PartId(part),
            index,
        };
        assert_eq!(subject.write_chunk(&header, &body), Ok(()));
        headers.push(header.clone());
        header.partition = Partition(header.partition.0 + 1);
        assert_eq!(subject.write_chunk(&header, &body), Ok(()));
    }
    headers.sort_by_key(|header| header.id);
    let partition = headers[0].partition;
    assert_eq!(listed(subject, partition, None, 100), headers);
    assert_eq!(listed(subject, partition, None, 2), headers[..2]);
    assert_eq!(listed(subject, partition, None, 0), []);
    for place in 0..headers.len() {
        assert_eq!(
            listed(subject, partition, Some(headers[place].id), 100),
            headers[place + 1..]
        );
    }
    assert_eq!(listed(subject, Partition(u16::MAX), None, 100), []);
}

fn chunks_survive_a_reopen(subject: &mut dyn Subject) {
    for number in 0..20 {
        let (header, body) = chunk(number, 50_000);
        assert_eq!(subject.write_chunk(&header, &body), Ok(()));
        if number % 7 == 0 {
            subject.reopen();
        }
    }
    subject.reopen();
    for number in 0..20 {
        let (header, body) = chunk(number, 50_000);
        assert_eq!(subject.read_chunk(&header, 0, u32::MAX), Ok(Some(body)));
    }
}

fn removed_chunks_are_gone_and_may_come_again(subject: &mut dyn Subject) {
    let chunks: Vec<_> = [1, 6, 11, 16].map(|number| chunk(number, 70_000)).into();
    for (header, body) in &chunks {
        assert_eq!(subject.write_chunk(header, body), Ok(()));
    }
    let (kept, gone) = (&chunks[1], [chunks[0].0.clone(), chunks[3].0.clone()]);
    assert_eq!(subject.remove_chunks(&gone), Ok(()));
    assert_eq!(subject.remove_chunks(&gone), Ok(()), "what is not there is no error");
    for _ in 0..2 {
        for header in &gone {
            assert_eq!(subject.read_chunk(header, 0, 10), Ok(None));
        }
        let listed = subject.storage().chunks(kept.0.partition, None, 9).expect("undamaged");
        assert_eq!(listed.len(), 2, "{listed:?}");
        assert_eq!(subject.read_chunk(&kept.0, 0, u32::MAX), Ok(Some(kept.1.clone())));
        subject.sync();
        subject.reopen();
    }
    let (header, body) = &chunks[0];
    assert_eq!(subject.write_chunk(header, body), Ok(()));
    subject.reopen();
    assert_eq!(subject.read_chunk(header, 0, u32::MAX), Ok(Some(body.clone())));
}

fn a_chunk_that_contradicts_its_header_is_refused(subject: &mut dyn Subject) {
    let (header, _) = chunk(1, 100);
    let short = Bytes::from_static(b"short");
    assert_eq!(subject.write_chunk(&header, &short), Err(ChunkWriteError::Io));
    assert_eq!(subject.read_chunk(&header, 0, 10), Ok(None));
}

fn many_chunks_at_once_all_end(subject: &mut dyn Subject) {
    let chunks: Vec<_> = (0..60).map(|number| chunk(number, 40_000 + number as usize)).collect();
    let mut tokens = Vec::new();
    for (header, body) in chunks.iter().chain(&chunks[..10]) {
        let token = crate::subject::next_token();
        subject.storage().write_chunk(token, header.clone(), body.clone());
        tokens.push(token);
    }
    for token in tokens {
        assert_eq!(subject.chunk_written(token), Ok(()));
    }
    let mut tokens = Vec::new();
    for (header, _) in &chunks {
        let token = crate::subject::next_token();
        subject
            .storage()
            .read_chunk(token, header.partition, header.id, 1, 1000);
        tokens.push(token);
    }
    for (token, (_, body)) in tokens.into_iter().zip(&chunks) {
        assert_eq!(subject.chunk_read(token), Ok(Some(body.slice(1..1001))));
    }
}

fn pieces_come_back_whole_and_in_ranges(subject: &mut dyn Subject) {
    let pieces = [Piece::Copy, fragment(4, 2, 0), fragment(4, 2, 3), fragment(4, 2, 5)];
    for (number, length) in [(1, 1), (2, 4 * BLOCK), (3, 6 * BLOCK - 7), (4, 4 << 20)] {
        let (header, body) = chunk(number, length);
        for piece in pieces.map(|piece| cut(&body, piece)) {
            assert_eq!(subject.whole_piece(&header, piece.piece), Ok(None));
            assert_eq!(subject.write_piece(&header, &piece), Ok(()));
            let end = piece.bytes.len();
            for (from, count) in [
                (0, 0),
                (1, BLOCK),
                (BLOCK - 1, 2),
                (end / 2, end),
                (end, 1),
                (end + 5, 1),
            ] {
                let read = subject.read_piece(&header, piece.piece, from as u32, count as u32, false);
                let slice = read.expect("undamaged").expect("stored");
                assert!(
                    slice.bytes == piece.bytes[from.min(end)..(from + count).min(end)],
                    "{count} bytes from {from}"
                );
                let expected = (header.length, piece.checksums.of_chunk.digest(), None);
                assert_eq!((slice.chunk_length, slice.digest, slice.record), expected);
            }
            assert!(subject.whole_piece(&header, piece.piece) == Ok(Some(piece)));
        }
        assert!(subject.read_chunk(&header, 0, u32::MAX) == Ok(Some(body)));
    }
}

fn a_piece_that_contradicts_its_checksums_is_refused(subject: &mut dyn Subject) {
    let (header, body) = chunk(1, 4 * BLOCK);
    for right in [Piece::Copy, fragment(2, 1, 1), fragment(2, 1, 2)].map(|piece| cut(&body, piece)) {
        let mut wrong = [(); 5].map(|()| right.clone());
        wrong[0].bytes = other_parity(&right).bytes;
        wrong[1].bytes.truncate(BLOCK);
        wrong[2].checksums.of_chunk = Checksums::default();
        wrong[3].checksums.of_parity.push(0);
        wrong[4].piece = fragment(2, 1, 0);
        for piece in &wrong {
            assert_eq!(subject.write_piece(&header, piece), Err(ChunkWriteError::Mismatch));
        }
    }
    assert_eq!(listed(subject, header.partition, None, 9), []);
}

fn a_stored_piece_keeps_its_list_but_parity_is_replaced(subject: &mut dyn Subject) {
    let ((header, body), (_, other_body)) = (chunk(1, 3 * BLOCK), chunk(2, 3 * BLOCK));
    for piece in [Piece::Copy, fragment(2, 1, 1), fragment(2, 1, 2)] {
        let first = cut(&body, piece);
        assert_eq!(subject.write_piece(&header, &first), Ok(()));
        assert_eq!(subject.write_piece(&header, &first), Ok(()));
        assert_eq!(
            subject.write_piece(&header, &cut(&other_body, piece)),
            Err(ChunkWriteError::Mismatch)
        );
        assert!(subject.whole_piece(&header, piece) == Ok(Some(first)));
    }
    let replacement = other_parity(&cut(&body, fragment(2, 1, 2)));
    assert_eq!(subject.write_piece(&header, &replacement), Ok(()));
    subject.reopen();
    assert!(subject.whole_piece(&header, replacement.piece) == Ok(Some(replacement)));
}

fn no_page_splits_the_pieces_of_a_chunk(subject: &mut dyn Subject) {
    let all = [Piece::Copy, fragment(2, 1, 2), fragment(2, 2, 0), fragment(12, 4, 15)];
    let mut expected = Vec::new();
    for (number, pieces) in [(1, &all[..]), (6, &all[..1]), (11, &all[1..]), (16, &all[3..])] {
        let (header, body) = chunk(number, 2 * BLOCK + 1);
        for piece in pieces.iter().rev() {
            assert_eq!(subject.write_piece(&header, &cut(&body, *piece)), Ok(()));
        }
        let digest = cut(&body, Piece::Copy).checksums.of_chunk.digest();
        let pieces = pieces.iter().map(|&piece| StoredPiece { piece, digest }).collect();
        expected.push(StoredChunk { header, pieces });
    }
    for first in 0..=4_usize {
        let after = first.checked_sub(1).map(|before| expected[before].header.id);
        for count_max in 0..=5 {
            let page = subject.storage().chunks(expected[0].header.partition, after, count_max);
            assert_eq!(page.expect("undamaged"), expected[first..(first + count_max).min(4)]);
        }
    }
}

fn removals_take_the_named_pieces_or_all(subject: &mut dyn Subject) {
    let pieces = [Piece::Copy, fragment(2, 1, 0), fragment(2, 1, 2), fragment(2, 2, 0)];
    let [(gone, body), (thinned, _)] = [1, 6].map(|number| chunk(number, 2 * BLOCK));
    for piece in pieces {
        assert_eq!(subject.write_piece(&gone, &cut(&body, piece)), Ok(()));
        assert_eq!(subject.write_piece(&thinned, &cut(&body, piece)), Ok(()));
    }
    assert_eq!(subject.remove_chunks(std::slice::from_ref(&gone)), Ok(()));
    assert_eq!(
        subject.remove_pieces(&thinned, &[pieces[0], pieces[1], fragment(2, 1, 1)]),
        Ok(())
    );
    for _ in 0..2 {
        for (place, piece) in pieces.into_iter().enumerate() {
            assert_eq!(subject.whole_piece(&gone, piece), Ok(None));
            assert!(subject.whole_piece(&thinned, piece) == Ok((place >= 2).then(|| cut(&body, piece))));
        }
        assert_eq!(subject.read_chunk(&thinned, 0, 1), Ok(None), "fragments are no copy");
        subject.reopen();
    }
}

fn writes_and_removals_name_the_index_entries_that_they_change(subject: &mut dyn Subject) {
    let (header, body) = chunk(1, 2 * BLOCK);
    let bodies = [Piece::Copy, fragment(2, 1, 0), fragment(2, 1, 2)].map(|piece| cut(&body, piece));
    let mut write = |body| {
        let token = next_token();
        subject.storage().write_piece(token, header.clone(), body);
        assert_eq!(subject.chunk_written(token), Ok(()));
        subject.storage().take_changed_entries(token)
    };
    let added = bodies.clone().map(|body| write(body).expect("known")).concat();
    assert_eq!(write(bodies[0].clone()), Some(Vec::new()));
    assert_eq!(write(other_parity(&bodies[2])), None);
    let listed = subject.storage().chunks(header.partition, None, 1).expect("undamaged");
    assert_eq!(Vec::from_iter(listed[0].entries()), added);
    let tokens = [(); 3].map(|()| next_token());
    subject.storage().remove_pieces(tokens[0], vec![added[0].id]);
    for token in &tokens[1..] {
        subject
            .storage()
            .remove_chunks(*token, vec![(header.partition, header.id); 2]);
    }
    for (token, removed) in tokens.into_iter().zip([&added[..1], &added[1..], &[]]) {
        assert_eq!(subject.chunks_removed(token), Ok(()));
        assert_eq!(subject.storage().take_changed_entries(token).as_deref(), Some(removed));
    }
}

/// The trait can be used as an object, as the simulator and these tests do.
const _: fn(&dyn Storage) = |_| {};
