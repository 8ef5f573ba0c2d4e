//! Fragments on a real disk: their space, the format of the store, damage, and recovery.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use holdfast_core::types::erasure::Piece;
use holdfast_core::types::storage::{Batch, ChunkWriteError, ReadError, Space, Storage};
use holdfast_store::{Observer, Options, SharedObserver, StoreFormat, piece_body_offset};

use crate::damage::{find, flip, forget_entries, segment};
use crate::remove::taken_bytes;
use crate::subject::{
    BLOCK, OnDisk, Subject, TempDir, chunk, copy_tree, cut, fragment, next_token, other_parity, piece_id,
};

fn format_file(subject: &OnDisk) -> String {
    fs::read_to_string(subject.directory.join("FORMAT")).expect("readable")
}

#[test]
fn a_stripe_of_4_plus_2_takes_at_most_1_52_times_its_chunk_and_removals_free_that() {
    const LENGTH: u64 = 4 << 20;
    let mut subject = OnDisk::new("stripe");
    let (mut header, body) = chunk(1, LENGTH as usize);
    header.owner.key = "k".repeat(1024);
    for index in 0..6 {
        let piece = cut(&body, fragment(4, 2, index));
        assert_eq!(subject.write_piece(&header, &piece), Ok(()));
    }
    let before = taken_bytes(&subject);
    let index_bytes = 6 * 1300;
    assert!((before + index_bytes) * 100 <= LENGTH * 152, "{before} bytes");
    assert_eq!(subject.remove_pieces(&header, &[fragment(4, 2, 5)]), Ok(()));
    assert!(taken_bytes(&subject) + LENGTH / 4 <= before);
    assert_eq!(subject.remove_chunks(&[header]), Ok(()));
    assert!(taken_bytes(&subject) < BLOCK as u64);
}

#[test]
fn a_body_lies_at_the_offset_that_callers_align_their_buffers_to() {
    for piece in [Piece::Copy, fragment(2, 1, 1), fragment(2, 1, 2)] {
        let mut subject = OnDisk::new("offset");
        let (header, body) = chunk(1, 9 * BLOCK + 1);
        let written = cut(&body, piece);
        assert_eq!(subject.write_piece(&header, &written), Ok(()));
        let found = find(&fs::read(segment(&subject, 1)).expect("readable"), &written.bytes[..64]);
        assert_eq!(
            found,
            Some(4096 + piece_body_offset(&header.owner, piece, header.length))
        );
    }
}

#[test]
fn only_a_fragment_raises_the_format_and_nothing_lowers_it() {
    let options = Options {
        needs_versions_format: |_, _, _| true,
        ..Options::default()
    };
    let mut subject = OnDisk::with_options("format", options);
    let (header, body) = chunk(1, 2 * BLOCK);
    assert_eq!(subject.write_piece(&header, &cut(&body, Piece::Copy)), Ok(()));
    assert_eq!(format_file(&subject), "holdfast-store 1\n");
    assert_eq!(subject.write_piece(&header, &cut(&body, fragment(2, 1, 0))), Ok(()));
    assert_eq!(format_file(&subject), "holdfast-store 3\n");
    subject.reopen();
    subject.put(Space::Rows, "version", "1");
    assert_eq!(subject.engine().raise_format(StoreFormat::Versions), Ok(()));
    assert_eq!(subject.engine().format(), StoreFormat::Fragments);
    assert_eq!(format_file(&subject), "holdfast-store 3\n");
}

#[test]
fn no_fragment_is_appended_if_the_format_cannot_be_raised() {
    let mut subject = OnDisk::new("unraised");
    fs::create_dir(subject.directory.join("FORMAT.new")).expect("made");
    let (header, body) = chunk(1, 2 * BLOCK);
    let piece = cut(&body, fragment(2, 1, 0));
    subject.storage().write_piece(next_token(), header, piece);
    while subject.recorder.failure().is_none() && !segment(&subject, 1).exists() {
        std::thread::sleep(Duration::from_millis(1));
    }
    subject.close();
    assert!(!segment(&subject, 1).exists());
    assert_eq!(format_file(&subject), "holdfast-store 1\n");
}

#[test]
fn the_keyspace_of_strays_is_created_with_its_first_row() {
    let mut subject = OnDisk::new("strays");
    let keyspaces = subject.directory.join("rows/keyspaces");
    let count = || fs::read_dir(&keyspaces).expect("readable").count();
    let before = count();
    let mut batch = Batch::default();
    batch.remove(Space::Strays, "a".into());
    subject.storage().write(batch);
    assert_eq!(subject.get(Space::Strays, "a"), None);
    assert!(subject.keys(Space::Strays, "", "z").is_empty());
    assert_eq!(subject.engine().damaged_row(Space::Strays, b"", b"z"), None);
    assert_eq!(count(), before);
    subject.put(Space::Strays, "a", "");
    assert_eq!(count(), before + 1);
    subject.reopen();
    assert_eq!(subject.keys(Space::Strays, "", "z"), ["a"]);
}

#[test]
fn damage_in_a_body_or_a_header_is_reported_and_a_write_repairs_it() {
    let (header, body) = chunk(1, 4 * BLOCK);
    let (parity, data) = (cut(&body, fragment(2, 1, 2)), cut(&body, fragment(2, 1, 1)));
    let body_at = 4096 + piece_body_offset(&header.owner, parity.piece, header.length);
    // The chunk's list, and the second block.
    for (place, last_block) in [(body_at - 30, Ok(())), (body_at + BLOCK, Err(ReadError::Corrupt))] {
        let mut subject = OnDisk::new("damaged-fragment");
        assert_eq!(subject.write_piece(&header, &parity), Ok(()));
        assert_eq!(subject.write_piece(&header, &data), Ok(()));
        flip(&segment(&subject, 1), place);
        subject.reopen();
        assert_eq!(subject.whole_piece(&header, parity.piece), Err(ReadError::Corrupt));
        let read = subject.read_piece(&header, parity.piece, BLOCK as u32, 1, false);
        assert_eq!(read.map(|_| ()), last_block);
        assert!(subject.whole_piece(&header, data.piece) == Ok(Some(data.clone())));
        assert_eq!(subject.write_piece(&header, &parity), Ok(()));
        subject.reopen();
        assert!(subject.whole_piece(&header, parity.piece) == Ok(Some(parity.clone())));
    }
}

#[test]
fn entries_of_fragments_come_back_from_segments_but_not_of_a_torn_one() {
    let mut subject = OnDisk::new("fragment-entries");
    let (header, body) = chunk(1, 5 * BLOCK - 3);
    let pieces = [Piece::Copy, fragment(2, 1, 1), fragment(4, 2, 5)].map(|piece| cut(&body, piece));
    for piece in &pieces {
        assert_eq!(subject.write_piece(&header, piece), Ok(()));
    }
    let listed = subject.engine().chunks(header.partition, None, 1);
    assert_eq!(subject.write_piece(&header, &cut(&body, fragment(4, 2, 0))), Ok(()));
    subject.close();
    forget_entries(&subject);
    let path = segment(&subject, 1);
    flip(&path, fs::metadata(&path).expect("there").len() as usize - BLOCK);
    subject.open();
    assert_eq!(subject.engine().chunks(header.partition, None, 1), listed);
    for piece in pieces {
        assert!(subject.whole_piece(&header, piece.piece) == Ok(Some(piece)));
    }
}

/// The replaced record passes all its own checksums, so a scan would take it for a piece without an entry.
#[test]
fn replaced_parity_frees_its_space_and_does_not_come_back() {
    let mut subject = OnDisk::new("replaced");
    let (header, body) = chunk(1, 8 * BLOCK);
    let right = cut(&body, fragment(2, 1, 2));
    assert_eq!(subject.write_piece(&header, &other_parity(&right)), Ok(()));
    let before = taken_bytes(&subject);
    assert_eq!(subject.write_piece(&header, &right), Ok(()));
    assert!(taken_bytes(&subject) < before + BLOCK as u64);
    assert_eq!(subject.remove_pieces(&header, &[right.piece]), Ok(()));
    subject.reopen();
    assert_eq!(subject.whole_piece(&header, right.piece), Ok(None));
}

#[test]
fn a_full_disk_refuses_fragments_and_keeps_the_parity_that_it_cannot_replace() {
    let mut subject = OnDisk::new("full");
    let (header, body) = chunk(1, 2 * BLOCK);
    let parity = cut(&body, fragment(2, 1, 2));
    assert_eq!(subject.write_piece(&header, &parity), Ok(()));
    subject.options.reserve_bytes = Some(1 << 60);
    subject.reopen();
    for piece in [cut(&body, fragment(2, 1, 0)), other_parity(&parity)] {
        assert_eq!(subject.write_piece(&header, &piece), Err(ChunkWriteError::DiskFull));
    }
    assert!(subject.whole_piece(&header, parity.piece) == Ok(Some(parity)));
}

#[test]
fn a_damaged_entry_fails_only_its_own_page_and_can_be_removed() {
    let mut subject = OnDisk::new("entry");
    let [(first, body), (second, _)] = [1, 6].map(|number| chunk(number, 2 * BLOCK));
    for header in [&first, &second] {
        for index in 0..2 {
            assert_eq!(subject.write_piece(header, &cut(&body, fragment(2, 1, index))), Ok(()));
        }
    }
    subject.close();
    {
        let database = fjall::Database::builder(subject.directory.join("rows")).open();
        let database = database.expect("opens");
        let index = database.keyspace("chunks", Default::default).expect("there");
        let key = index.iter().nth(2).expect("four entries").key().expect("readable");
        index.insert(key, "damaged").expect("written");
        // A seal keeps the next start from restoring the entry.
        let check = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, &[255, 0, 0, 0, 0, 1]) as u32;
        let seal = [&[1][..], &check.to_le_bytes()].concat();
        index.insert([0, 0, 0, 0, 1], seal).expect("written");
        database.persist(fjall::PersistMode::SyncAll).expect("synced");
    }
    subject.open();
    let page = subject.engine().chunks(first.partition, None, 1).expect("undamaged");
    assert_eq!(page[0].pieces.len(), 2);
    assert_eq!(
        subject.engine().chunks(first.partition, None, 2),
        Err(ReadError::Corrupt)
    );
    assert_eq!(subject.remove_chunks(&[second]), Ok(()));
    assert_eq!(subject.engine().chunks(first.partition, None, 2), Ok(page));
}

/// A removal ended between its holes and its index entries, and the next start cut the holes off. The piece is
/// written again, at or before the place that its stale entry names, and a power cut loses the new entry.
#[test]
fn a_stale_entry_does_not_hide_the_record_that_was_written_after_it() {
    let (header, body) = chunk(1, 2 * BLOCK);
    let (data, right) = (cut(&body, fragment(2, 1, 0)), cut(&body, fragment(2, 1, 2)));
    for removed in [vec![other_parity(&right)], vec![data, right.clone()]] {
        let mut subject = OnDisk::new("stale");
        for piece in &removed {
            assert_eq!(subject.write_piece(&header, piece), Ok(()));
        }
        subject.close();
        let mut bytes = fs::read(segment(&subject, 1)).expect("readable");
        bytes[4096..].fill(0);
        fs::write(segment(&subject, 1), bytes).expect("written");
        let journal = subject.directory.join("rows/0.jnl");
        let stale = fs::read(&journal).expect("readable");
        subject.open();
        assert_eq!(subject.write_piece(&header, &right), Ok(()));
        subject.close();
        fs::write(&journal, stale).expect("written");
        subject.open();
        assert!(subject.whole_piece(&header, right.piece) == Ok(Some(right.clone())));
    }
}

#[test]
fn writes_and_removals_of_the_pieces_of_one_chunk_keep_their_order() {
    let mut subject = OnDisk::new("piece-order");
    let (header, body) = chunk(1, 2 * BLOCK);
    let (data, right) = (cut(&body, fragment(2, 1, 0)), cut(&body, fragment(2, 1, 2)));
    let (store, drops) = (subject.storage(), [(); 3].map(|()| next_token()));
    for token in drops {
        store.remove_chunks(next_token(), vec![(header.partition, header.id)]);
        for piece in [other_parity(&right), data.clone(), right.clone()] {
            store.write_piece(next_token(), header.clone(), piece);
        }
        store.remove_pieces(token, vec![piece_id(&header, data.piece)]);
    }
    // A store that closes refuses the drops that it has not finished.
    for token in drops {
        assert_eq!(subject.chunks_removed(token), Ok(()));
    }
    subject.reopen();
    assert_eq!(subject.whole_piece(&header, data.piece), Ok(None));
    assert!(subject.whole_piece(&header, right.piece) == Ok(Some(right)));
}

/// Copies the store as each sync begins, once it knows the directory. Each copy is what a killed process leaves.
#[derive(Default)]
struct Snapshots(Mutex<Vec<PathBuf>>);

impl Observer for Snapshots {
    fn created(&self, _: &Path) {}
    fn renamed(&self, _: &Path, _: &Path) {}
    fn sync_ended(&self, _: &Path) {}

    fn sync_begins(&self, _: &Path) {
        let mut directories = self.0.lock().expect("not poisoned");
        if let Some(store) = directories.first().cloned() {
            let copy = store.with_extension(directories.len().to_string());
            copy_tree(&store, &copy);
            directories.push(copy);
        }
    }
}

#[test]
fn an_interrupted_drop_leaves_neither_an_entry_nor_a_record() {
    let (temporary, snapshots) = (TempDir::new("drop"), Arc::new(Snapshots::default()));
    let options = Options {
        observer: Some(SharedObserver(snapshots.clone())),
        ..Options::default()
    };
    let mut subject = OnDisk::at(&temporary.path().join("data"), options);
    let (header, body) = chunk(1, 4 * BLOCK);
    let [dropped, kept] = [0, 1].map(|index| cut(&body, fragment(2, 1, index)));
    for piece in [&dropped, &kept] {
        assert_eq!(subject.write_piece(&header, piece), Ok(()));
    }
    subject.sync();
    *snapshots.0.lock().expect("not poisoned") = vec![subject.directory.clone()];
    assert_eq!(subject.remove_pieces(&header, &[dropped.piece]), Ok(()));
    let directories = std::mem::take(&mut *snapshots.0.lock().expect("not poisoned"));
    assert_eq!(directories.len(), 3, "one copy before the hole is made, and one after");
    for directory in &directories[1..] {
        let mut crashed = OnDisk::at(directory, Options::default());
        assert_eq!(crashed.whole_piece(&header, dropped.piece), Ok(None));
        assert_eq!(crashed.whole_piece(&header, kept.piece), Ok(Some(kept.clone())));
        let bytes = fs::read(segment(&crashed, 1)).expect("readable");
        assert!(!bytes.windows(64).any(|window| *window == dropped.bytes[..64]));
    }
}

/// Refuses holes in a segment as a full disk does. A sealed file in memory stands for it, because it refuses even root.
#[cfg(target_os = "linux")]
struct RefusedHoles {
    path: PathBuf,
    aside: PathBuf,
    _sealed: std::os::fd::OwnedFd,
}

#[cfg(target_os = "linux")]
impl RefusedHoles {
    fn in_first_segment(subject: &mut OnDisk) -> Self {
        use rustix::fs::{MemfdFlags, SealFlags, fcntl_add_seals, memfd_create};
        use std::os::fd::AsRawFd;

        subject.close();
        let (path, aside) = (segment(subject, 1), subject.directory.with_extension("segment"));
        let sealed = memfd_create("segment", MemfdFlags::ALLOW_SEALING | MemfdFlags::CLOEXEC).expect("created");
        let sealed_path = format!("/proc/self/fd/{}", sealed.as_raw_fd());
        fs::write(&sealed_path, fs::read(&path).expect("readable")).expect("written");
        fcntl_add_seals(&sealed, SealFlags::WRITE).expect("sealed");
        fs::rename(&path, &aside).expect("moved");
        std::os::unix::fs::symlink(&sealed_path, &path).expect("linked");
        subject.open();
        Self {
            path,
            aside,
            _sealed: sealed,
        }
    }

    fn end(self, subject: &mut OnDisk) {
        subject.close();
        fs::rename(&self.aside, &self.path).expect("moved back");
        subject.open();
    }
}

/// A full disk refused the hole of a dropped piece, so a start restored its entry. Once there was room, the next start
/// made the hole under that entry.
#[test]
#[cfg(target_os = "linux")]
fn a_dropped_piece_stays_gone_while_its_hole_is_refused() {
    let mut subject = OnDisk::new("refused-hole");
    let (header, body) = chunk(1, 4 * BLOCK);
    let [dropped, kept] = [0, 1].map(|index| cut(&body, fragment(2, 1, index)));
    for piece in [&dropped, &kept] {
        assert_eq!(subject.write_piece(&header, piece), Ok(()));
    }
    let refused = RefusedHoles::in_first_segment(&mut subject);
    assert_eq!(subject.remove_pieces(&header, &[dropped.piece]), Ok(()));
    subject.reopen();
    assert_eq!(subject.whole_piece(&header, dropped.piece), Ok(None));
    let path = segment(&subject, 1);
    let has_record = || find(&fs::read(&path).expect("readable"), &dropped.bytes[..64]).is_some();
    assert!(has_record());

    refused.end(&mut subject);
    assert!(!has_record());
    assert_eq!(subject.whole_piece(&header, dropped.piece), Ok(None));
    assert_eq!(subject.whole_piece(&header, kept.piece), Ok(Some(kept)));
}

/// Of two holes one was refused, so both markers stayed. A start cut off the other hole, the piece was written there
/// again, and the next start destroyed it.
#[test]
#[cfg(target_os = "linux")]
fn a_piece_is_not_written_again_where_a_drop_marker_points() {
    let temporary = TempDir::new("rewritten");
    let options = Options {
        segment_bytes_max: 7 * BLOCK as u64,
        ..Options::default()
    };
    let mut subject = OnDisk::at(&temporary.path().join("data"), options);
    let (header, body) = chunk(1, 8 * BLOCK);
    let [stuck, rewritten] = [0, 1].map(|index| cut(&body, fragment(2, 1, index)));
    for piece in [&stuck, &rewritten] {
        assert_eq!(subject.write_piece(&header, piece), Ok(()));
    }
    let refused = RefusedHoles::in_first_segment(&mut subject);
    assert_eq!(subject.remove_pieces(&header, &[stuck.piece, rewritten.piece]), Ok(()));
    subject.reopen();
    assert_eq!(subject.write_piece(&header, &rewritten), Ok(()));
    let is_in = |number| {
        find(
            &fs::read(segment(&subject, number)).expect("readable"),
            &rewritten.bytes[..64],
        )
        .is_some()
    };
    // The piece must be in a new segment. At its old offset the marker would punch it if a power cut lost its index entry.
    assert!(!is_in(2) && is_in(3));

    refused.end(&mut subject);
    assert_eq!(subject.whole_piece(&header, stuck.piece), Ok(None));
    assert!(subject.whole_piece(&header, rewritten.piece) == Ok(Some(rewritten)));
}

/// Writes a drop marker for every piece directly into the chunk index (docs/internals/format-store.md). Only the first
/// piece loses its index entry, as in a real drop.
fn mark_all_entries(subject: &OnDisk) {
    const KIND_ENTRY: u8 = 1;
    const KIND_MARKER: u8 = 2;
    const KEYSPACE: u8 = 255;
    let database = fjall::Database::builder(subject.directory.join("rows"))
        .open()
        .expect("opens");
    let chunks = database
        .keyspace("chunks", fjall::KeyspaceCreateOptions::default)
        .expect("there");
    let entries = Vec::from_iter(
        chunks
            .prefix([KIND_ENTRY])
            .map(|row| row.into_inner().expect("readable")),
    );
    for (key, stored) in &entries {
        let (marker, value) = ([&[KIND_MARKER], &key[1..]].concat(), &stored[5..]);
        let covered = [&[KEYSPACE], &marker[..], value].concat();
        let checksum = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, &covered) as u32;
        let row = [&stored[..1], &checksum.to_le_bytes(), value].concat();
        chunks.insert(marker, row).expect("written");
    }
    chunks.remove(entries[0].0.clone()).expect("removed");
    database.persist(fjall::PersistMode::SyncAll).expect("synced");
}

/// If recovery cannot read a drop marker, it restores the piece's index entry. The next start finds both entry and
/// marker, and must not punch the piece.
#[test]
fn a_drop_marker_spares_a_piece_whose_entry_was_restored() {
    let mut subject = OnDisk::new("restored");
    let (header, body) = chunk(1, 4 * BLOCK);
    let [dropped, restored] = [0, 1].map(|index| cut(&body, fragment(2, 1, index)));
    for piece in [&dropped, &restored] {
        assert_eq!(subject.write_piece(&header, piece), Ok(()));
    }
    subject.close();
    mark_all_entries(&subject);
    subject.open();
    assert_eq!(subject.whole_piece(&header, dropped.piece), Ok(None));
    assert!(subject.whole_piece(&header, restored.piece) == Ok(Some(restored)));
}
