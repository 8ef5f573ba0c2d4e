//! Syncs fjall's journal through a file descriptor of our own.
//!
//! The journal is a chain of files `<n>.jnl` in `rows/`, and only the last file with data grows.
//! fjall syncs a file before it creates the next one, and syncs that one before anybody can write
//! to it. So a sync of the file that is the last one *now* makes everything durable that was
//! written before. An earlier file was synced before a later one got data.
//!
//! The existence of the next file proves nothing: if fjall fails to sync it, fjall continues with
//! the previous one until it notices the failure.
//!
//! Linux reports a failed sync to every descriptor that was open at the time. So we also see the
//! errors of fjall's syncs, and the reverse. The exception is a file that we opened after fjall had
//! synced it; then we ask fjall.
//!
//! If only fjall's sync of the directory fails, fjall has already moved on. Should the new file's name then be lost,
//! the next start misses it, because the mark has its number (rule R1).

pub(crate) mod batch;
mod check;
mod mark;

pub(crate) use check::{OUT_OF_ORDER, SEQNO_MAX, repair};
pub(crate) use mark::{JOURNALS_MAX, MARK_FILE, SyncMark, SyncedKeyspace};

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;

use crate::disk::{Disk, WhichSync};

/// Our own descriptor of the last journal file that has data.
#[derive(Debug)]
pub(crate) struct Journal {
    disk: Disk,
    directory: PathBuf,
    number: u64,
    path: PathBuf,
    file: File,
}

impl Journal {
    /// Opens the last journal file in fjall's directory.
    pub(crate) fn open(disk: &Disk, directory: &Path) -> io::Result<Self> {
        let number = numbers(directory)?
            .pop()
            .ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "the journal is missing"))?;
        let path = file_path(directory, number);
        Ok(Self {
            disk: disk.clone(),
            directory: directory.to_path_buf(),
            number,
            file: File::open(&path)?,
            path,
        })
    }

    pub(crate) const fn number(&self) -> u64 {
        self.number
    }

    /// Makes every batch durable that was written before the call.
    pub(crate) fn sync(&mut self) -> io::Result<()> {
        self.catch_up()?;
        self.sync_file()
    }

    /// Switches to the last journal file that has data. Returns whether the file has changed.
    pub(crate) fn catch_up(&mut self) -> io::Result<bool> {
        let before = self.number;
        while self.move_on()? {}
        Ok(self.number != before)
    }

    /// Makes every batch durable that was written before the last [`Self::catch_up`].
    pub(crate) fn sync_file(&self) -> io::Result<()> {
        self.disk.sync_data(WhichSync::Journal, &self.path, &self.file)
    }

    pub(crate) fn used_bytes(&self) -> io::Result<u64> {
        used_bytes(&self.file)
    }

    /// The sequence number of the first batch in the current journal file, or `None` if it has no batch yet.
    pub(crate) fn first_seqno(&self) -> io::Result<Option<u64>> {
        first_seqno(&self.file)
    }

    /// Switches to the next journal file, if that has data. Returns whether the caller should try again.
    fn move_on(&mut self) -> io::Result<bool> {
        let path = file_path(&self.directory, self.number + 1);
        match File::open(&path) {
            Ok(file) if first_seqno(&file)?.is_some() => {
                self.number += 1;
                self.path = path;
                self.file = file;
                Ok(true)
            }
            Ok(_) => Ok(false),
            Err(error) if error.kind() == io::ErrorKind::NotFound => self.skip_removed(),
            Err(error) => Err(error),
        }
    }

    /// Skips the numbers of removed journal files, and returns whether it skipped any. fjall removes the files oldest
    /// first once their rows are in tables, so if the current file is gone, the next ones may be gone as well.
    fn skip_removed(&mut self) -> io::Result<bool> {
        if self.file.metadata()?.nlink() > 0 {
            return Ok(false);
        }
        let later = numbers(&self.directory)?.into_iter().find(|later| *later > self.number);
        // Fails if the last journal file was deleted: fjall would go on writing to it, and the next start would lack
        // those batches.
        let later = later.ok_or_else(|| io::Error::other("its file was removed or replaced"))?;
        let skips = later > self.number + 1;
        self.number = later - 1;
        Ok(skips)
    }
}

/// The sequence number of the first batch in a journal file, or `None` for a new file, which is full of zeros.
pub(crate) fn first_seqno(file: &File) -> io::Result<Option<u64>> {
    let mut start = [0; batch::START_BYTES];
    let length = file.read_at(&mut start, 0)?;
    Ok(batch::seqno_of(&start[..length]))
}

/// The used length of a journal file: the offset after its last non-zero byte. Every batch ends with a non-zero byte.
pub(crate) fn used_bytes(file: &File) -> io::Result<u64> {
    static ZEROS: [u8; 256 << 10] = [0; 256 << 10];
    let mut buffer = vec![0; ZEROS.len()];
    let mut used_in = |begin: u64, end: u64| {
        let step = &mut buffer[..(end - begin) as usize];
        file.read_exact_at(step, begin)?;
        // Compares the block with zeros before it searches, because `memcmp` is much faster than a search.
        let last = (!ZEROS.starts_with(step)).then(|| step.iter().rposition(|byte| *byte != 0));
        io::Result::Ok(last.flatten().map(|at| begin + at as u64 + 1))
    };
    let end = data_end(file)?;
    let last_begin = end.saturating_sub(ZEROS.len() as u64);
    let mut used = used_in(last_begin, end)?;
    if used.is_none() {
        // The file system hides its holes. The zeros are read forwards, because each step backwards would cost a seek.
        for begin in (0..last_begin).step_by(ZEROS.len()) {
            used = used_in(begin, last_begin.min(begin + ZEROS.len() as u64))?.or(used);
        }
    }
    Ok(used.unwrap_or(0))
}

/// The offset at which the hole at the end of a file begins, so that a start need not read 64 MiB of zeros. Rewinds the
/// file.
pub(crate) fn data_end(file: &File) -> io::Result<u64> {
    let mut end = 0;
    let end = loop {
        match seek(file, SeekFrom::Data(end)).and_then(|data| seek(file, SeekFrom::Hole(data))) {
            Ok(hole) => end = hole,
            Err(Errno::NXIO) => break end,
            // Uses the whole length if the file system does not report holes.
            Err(_) => break file.metadata()?.len(),
        }
    };
    seek(file, SeekFrom::Start(0))?;
    Ok(end)
}

/// Numbers of the journal files in fjall's directory, ascending.
pub(crate) fn numbers(directory: &Path) -> io::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    for entry in fs::read_dir(directory)? {
        let name = entry?.file_name();
        let number = name.to_str().and_then(|name| name.strip_suffix(".jnl"));
        numbers.extend(number.and_then(|number| number.parse::<u64>().ok()));
    }
    numbers.sort_unstable();
    Ok(numbers)
}

pub(crate) fn file_path(directory: &Path, number: u64) -> PathBuf {
    directory.join(format!("{number}.jnl"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Options;

    #[test]
    fn the_last_file_that_was_begun_is_found() {
        let directory = std::env::temp_dir().join(format!("holdfast-journal-last-{}", std::process::id()));
        let _ = fs::remove_dir_all(&directory);
        fs::create_dir_all(&directory).expect("a directory");
        let write = |number, bytes: &[u8]| fs::write(file_path(&directory, number), bytes).expect("written");
        let remove = |number| fs::remove_file(file_path(&directory, number)).expect("removed");
        let begun = batch::encode(1, &[]);
        write(1, &begun);
        let mut journal = Journal::open(&Options::default().disk(), &directory).expect("found");
        write(2, &[0; 100]);
        assert!(!journal.catch_up().expect("found"));
        assert_eq!(journal.number, 1, "nothing was written to the next");
        write(2, &begun);
        write(3, &begun);
        assert!(journal.catch_up().expect("found"));
        assert_eq!(journal.number, 3);
        // File 4 was filled, flushed and removed since the last sync, like those before it.
        write(5, &begun);
        write(6, b"");
        (1..=3).for_each(remove);
        journal.sync().expect("synced");
        assert_eq!(journal.number, 5);
        (5..=6).for_each(remove);
        assert!(
            journal.sync().is_err(),
            "nothing more is acknowledged from a removed file"
        );
        fs::remove_dir_all(&directory).expect("removed");
    }
}
