//! Repairs or refuses fjall's journal before fjall opens it (rule R1).
//!
//! After a power cut, the journal holds whatever pages the kernel had written since the last sync,
//! in any order: a batch may have its end but not its middle. fjall refuses a journal with a wrong
//! checksum. At other damage it silently cuts off the rest, even in the middle of the journal. So
//! this module looks first:
//!
//! - Whatever is wrong or missing below the [`SyncMark`] is damage.
//! - Above it, in the last file with data, the first incomplete batch is cut off with everything after it.
//! - Earlier files were synced completely before the next one got data, so an incomplete batch in
//!   them is damage.
//! - Without a mark, an incomplete batch is cut off only if no whole one follows it.
//!
//! Only the contents of the disk count. After a failed sync, the kernel still has more than the
//! disk in its memory. A journal read from there would have a gap after the next power cut, with
//! acknowledged batches behind it. So the file is dropped from the page cache first. If something
//! is missing then, other nodes may already have it, and [`LossMarker`] says so.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read};
use std::path::Path;

use tracing::warn;

use super::batch::{self, Parsed};
use super::{SyncMark, file_path, numbers, used_bytes};
use crate::disk::{Disk, WhichSync};
use crate::loss::LossMarker;
use crate::open_error::{OpenError, read_twice};

/// Bytes of a journal that the check at a start reads at once. Small steps save memory, because all members of a
/// machine start together.
const STEP_BYTES: usize = 1 << 20;
/// The bound above which a sequence number counts as damaged. lsm-tree panics at numbers with the highest bit set, and
/// no store writes half as many batches.
pub(crate) const SEQNO_MAX: u64 = 1 << 62;

/// Cuts a torn tail off the journal in fjall's directory, and refuses other damage.
pub(crate) fn repair(
    disk: &Disk,
    directory: &Path,
    mark: Option<&SyncMark>,
    loss: &LossMarker,
) -> Result<(), OpenError> {
    let numbers = numbers(directory).map_err(|error| OpenError::from_io(directory, error))?;
    let (mut torn, mut next_seqno) = (Vec::new(), SEQNO_MAX);
    // Goes through the files newest first, because only the last file with data may be torn. That need not be the
    // newest file: if fjall could not sync a new file, it stays empty, and its predecessor keeps growing.
    let mut is_last = true;
    for number in numbers.into_iter().rev() {
        let path = file_path(directory, number);
        let found = look_at_disk(disk, &path, is_last, loss)?;
        let is_torn = found.used_bytes > found.whole_bytes;
        let lacks_batches = match mark {
            Some(mark) if mark.is_short(number, found.whole_bytes) => true,
            Some(mark) => is_torn && !is_last && !mark.is_sealed(number),
            None => is_torn && (!is_last || read_twice(&path, || has_batch_behind(&path, found))?),
        };
        if lacks_batches {
            let what = format!("its synced writes are unreadable from byte {} on", found.whole_bytes);
            return Err(OpenError::damaged(&path, what));
        }
        let first = mark.zip(found.first_seqno);
        if !found.is_ordered
            || found.last_seqno >= Some(next_seqno)
            || first.is_some_and(|(mark, seqno)| mark.contradicts_first(number, seqno))
        {
            return Err(OpenError::damaged(&path, OUT_OF_ORDER));
        }
        if is_torn {
            torn.push((path, found));
        }
        next_seqno = found.first_seqno.unwrap_or(next_seqno);
        is_last &= found.used_bytes == 0;
    }
    for (path, found) in torn {
        let torn_bytes = found.used_bytes - found.whole_bytes;
        warn!(path = %path.display(), torn_bytes, "the journal ended in an incomplete batch, which was cut off");
        // Sets the loss marker before the truncation, because afterwards nothing would show the loss if this start
        // ended early.
        loss.set();
        cut(disk, &path, found.whole_bytes).map_err(|error| OpenError::from_io(&path, error))?;
    }
    Ok(())
}

/// Describes a damaged sequence number. fjall orders the changes of a row by that number, so the damage would bring
/// back an older value.
pub(crate) const OUT_OF_ORDER: &str = "the sequence number of a batch is out of order";

/// Reads a journal file from the disk, past the page cache. If the cache held more batches than the disk, sets the loss
/// marker.
fn look_at_disk(disk: &Disk, path: &Path, is_last: bool, loss: &LossMarker) -> Result<JournalContents, OpenError> {
    let read = || read_twice(path, || read_contents(path));
    let remembered_bytes = if is_last { read()?.whole_bytes } else { 0 };
    let file = File::open(path).map_err(|error| OpenError::from_io(path, error))?;
    if let Err(error) = disk.drop_page_cache(WhichSync::Journal, path, &file) {
        // Sets the loss marker now, because Linux reports a failed write only once, and the next start would not learn
        // of it.
        loss.set();
        return Err(OpenError::from_io(path, error));
    }
    let found = read()?;
    if found.whole_bytes < remembered_bytes {
        warn!(path = %path.display(), "the disk lacks writes that the kernel had accepted");
        loss.set();
    }
    Ok(found)
}

/// Truncates a journal file and syncs it, because fjall syncs only the file to which it appends.
fn cut(disk: &Disk, path: &Path, whole_bytes: u64) -> io::Result<()> {
    let file = OpenOptions::new().write(true).open(path)?;
    file.set_len(whole_bytes)?;
    disk.sync_data(WhichSync::Journal, path, &file)
}

/// What a journal file holds up to its first incomplete batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct JournalContents {
    /// The offset at which the last complete batch ends.
    whole_bytes: u64,
    /// The offset after the last non-zero byte. The file's length says nothing, because fjall creates its files at full
    /// length.
    used_bytes: u64,
    first_seqno: Option<u64>,
    last_seqno: Option<u64>,
    is_ordered: bool,
}

fn read_contents(path: &Path) -> io::Result<JournalContents> {
    let mut file = File::open(path)?;
    let mut found = JournalContents {
        whole_bytes: 0,
        used_bytes: used_bytes(&file)?,
        first_seqno: None,
        last_seqno: None,
        is_ordered: true,
    };
    let (mut buffer, mut at) = (Vec::new(), 0);
    loop {
        match batch::parse(&buffer[at..], |_| {}) {
            Parsed::Whole { seqno, length } => {
                found.is_ordered &= found.last_seqno < Some(seqno);
                (found.first_seqno, found.last_seqno) = (found.first_seqno.or(Some(seqno)), Some(seqno));
                found.whole_bytes += length as u64;
                at += length;
            }
            Parsed::Truncated => {
                buffer.drain(..std::mem::take(&mut at));
                // Doubles the buffer with each read, so that a large journal batch is parsed only a few times.
                let wanted = buffer.len().max(STEP_BYTES) as u64;
                if file.by_ref().take(wanted).read_to_end(&mut buffer)? == 0 {
                    return Ok(found);
                }
            }
            Parsed::Mismatch { .. } | Parsed::Broken => return Ok(found),
        }
    }
}

fn has_batch_behind(path: &Path, found: JournalContents) -> io::Result<bool> {
    let bytes = fs::read(path)?;
    let tail = bytes.get(found.whole_bytes as usize..found.used_bytes as usize);
    let tail = tail.unwrap_or_default();
    Ok((0..tail.len()).any(|at| batch::whole_length(&tail[at..]).is_some()))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::PathBuf;

    use super::*;
    use crate::journal::batch::encode as batch;
    use crate::journal::mark::SyncedJournal;
    use crate::options::Options;

    /// Repairs the journal, and returns whether the marker was set.
    fn repaired(directory: &Path) -> Result<bool, OpenError> {
        repaired_by(directory, Some(&SyncMark::default()))
    }

    fn repaired_by(directory: &Path, mark: Option<&SyncMark>) -> Result<bool, OpenError> {
        let disk = Options {
            // This test is not about power cuts, and it uses hundreds of files.
            unsafe_no_sync: true,
            ..Options::default()
        }
        .disk();
        let loss = LossMarker::open(&disk, directory).expect("readable");
        repair(&disk, directory, mark, &loss)?;
        Ok(loss.is_set())
    }

    fn directory(name: &str) -> PathBuf {
        let path = std::env::temp_dir().join(format!("holdfast-journal-{name}-{}", std::process::id()));
        let _ = fs::remove_dir_all(&path);
        fs::create_dir_all(&path).expect("a directory");
        path
    }

    #[test]
    fn a_torn_tail_is_cut_off_wherever_it_is_torn() {
        let directory = directory("torn");
        let path = file_path(&directory, 3);
        let whole = [batch(1, &[(b"a", b"1"), (b"b", &[5; 3000])]), batch(2, &[(b"c", b"")])].concat();
        let next = batch(3, &[(b"d", &[6; 120])]);
        for place in 0..next.len() {
            // Each byte in turn is lost. The file is longer than its data. fjall's checksum does
            // not cover the number of the batch; a lost page that contains the number also contains
            // items.
            if next[place] == 0 || (5..13).contains(&place) {
                continue;
            }
            let mut torn = next.clone();
            torn[place] = 0;
            fs::write(
                &path,
                [whole.as_slice(), &torn, &batch(4, &[(b"e", b"2")]), &[0; 5000]].concat(),
            )
            .expect("written");
            assert!(repaired(&directory).expect("repaired"), "noted as a loss");
            assert!(fs::read(&path).expect("read") == whole, "torn at {place}");
            fs::write(&path, [whole.as_slice(), &next[..place]].concat()).expect("written");
            repaired(&directory).expect("repaired");
            assert!(fs::read(&path).expect("read") == whole, "cut at {place}");
        }
        fs::remove_dir_all(&directory).expect("removed");
    }

    #[test]
    fn whole_journals_are_left_alone() {
        let directory = directory("whole");
        let whole = [batch(1, &[(b"a", b"1")]), vec![0; 100_000]].concat();
        for (number, bytes) in [(1, whole.clone()), (2, Vec::new()), (3, vec![0; 5000])] {
            fs::write(file_path(&directory, number), bytes).expect("written");
        }
        assert!(!repaired(&directory).expect("nothing to do"), "nothing is lost");
        assert!(fs::read(file_path(&directory, 1)).expect("read") == whole);
        assert_eq!(fs::read(file_path(&directory, 3)).expect("read").len(), 5000);
        fs::remove_dir_all(&directory).expect("removed");
    }

    #[test]
    fn damage_before_the_last_file_is_no_torn_tail() {
        let directory = directory("sealed");
        let mut damaged = [batch(1, &[(b"a", b"1")]), batch(2, &[(b"b", b"1")])].concat();
        damaged[14] ^= 1;
        fs::write(file_path(&directory, 1), damaged).expect("written");
        fs::write(file_path(&directory, 2), batch(3, &[(b"c", b"1")])).expect("written");
        assert!(matches!(repaired(&directory), Err(OpenError::Damaged { .. })));
        fs::remove_dir_all(&directory).expect("removed");
    }

    /// fjall creates the next file, fails to sync it, and continues with the previous one, which
    /// can then have a torn tail.
    #[test]
    fn a_file_that_was_never_begun_does_not_vouch_for_the_one_before() {
        let directory = directory("not-begun");
        let whole = batch(1, &[(b"a", b"1")]);
        let torn = &batch(2, &[(b"b", b"1")])[..30];
        fs::write(file_path(&directory, 1), [whole.as_slice(), torn].concat()).expect("written");
        fs::write(file_path(&directory, 2), [0_u8; 5000]).expect("written");
        assert!(repaired(&directory).expect("repaired"));
        assert!(fs::read(file_path(&directory, 1)).expect("read") == whole);
        fs::remove_dir_all(&directory).expect("removed");
    }

    /// One flipped bit used to cut off all later batches, as if a crash had torn them.
    #[test]
    fn nothing_below_the_mark_is_taken_for_a_torn_tail() {
        let directory = directory("marked");
        let path = file_path(&directory, 0);
        let synced = [3, 4, 5].map(|seqno| batch(seqno, &[(b"key", b"value")])).concat();
        let journal = SyncedJournal {
            first_seqno: Some(3),
            synced_bytes: synced.len() as u64,
            is_sealed: false,
        };
        let mark = SyncMark {
            journals: [(0, journal)].into(),
            ..SyncMark::default()
        };
        let unsynced = batch(6, &[(b"key", b"later")]);
        for at in 0..synced.len() {
            let mut flipped = [synced.as_slice(), &unsynced].concat();
            flipped[at] ^= 8;
            for damaged in [flipped.as_slice(), &synced[..at]] {
                fs::write(&path, damaged).expect("written");
                let refused = repaired_by(&directory, Some(&mark));
                assert!(matches!(refused, Err(OpenError::Damaged { .. })), "at {at}");
                assert!(fs::read(&path).expect("read") == damaged, "the file is unchanged");
            }
        }
        fs::write(&path, [synced.as_slice(), &unsynced[..30]].concat()).expect("written");
        assert!(repaired_by(&directory, Some(&mark)).expect("a torn tail"));
        fs::remove_dir_all(&directory).expect("removed");
    }

    #[test]
    fn without_a_mark_whole_batches_are_never_cut_off() {
        let directory = directory("unmarked");
        let path = file_path(&directory, 0);
        let [first, second, third] = [1, 2, 3].map(|seqno| batch(seqno, &[(b"key", b"value")]));
        fs::write(&path, [first.as_slice(), &second[..30], &third].concat()).expect("written");
        assert!(matches!(repaired_by(&directory, None), Err(OpenError::Damaged { .. })));
        fs::write(&path, [first.as_slice(), &second[..30]].concat()).expect("written");
        assert!(repaired_by(&directory, None).expect("a torn tail"));
        fs::remove_dir_all(&directory).expect("removed");
    }
}
