//! Records which parts of a download are already on disk, so that an interrupted download can resume.
//!
//! The partial file and its journal lie in the target's directory. The journal names the version of the object, and has
//! the CRC64-NVME of each range. A resumed download reads every range again and compares it. So the journal need not be
//! synced, and a power cut costs only what had not reached the disk. A file lock excludes a second download to the same
//! target.

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{BufRead, BufReader, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, OFlags, flock};
use serde_json::{Value, json};

use crate::checksum::crc_of_range;
use crate::error::Error;
use crate::transfer::output_target;

const ENDING: &str = "hfpart";
const JOURNAL_ENDING: &str = "hfpart.journal";
/// The longest first line that a download's journal may have, in case the file is not a journal.
const LINE_BYTES_MAX: usize = 8 << 10;
/// The longest target name that is used in full for the partial file and its journal. Longer names could exceed the
/// file system's limit once the suffix is added.
const NAME_BYTES_MAX: usize = 200;

pub struct DownloadJournal {
    target: PathBuf,
    partial: PathBuf,
    log_path: PathBuf,
    file: File,
    log: File,
    /// The ranges that are completely in the partial file: their length and CRC, by offset.
    done: BTreeMap<u64, (u64, u64)>,
}

impl DownloadJournal {
    /// Starts or continues the download of version `dot` of `from`, with `size` bytes.
    pub fn open(target: &Path, from: &str, dot: &str, size: u64) -> Result<Self, Error> {
        let partial = sibling_path(target, ENDING);
        let log_path = sibling_path(target, JOURNAL_ENDING);
        let write_failed =
            |path: &Path, error: &std::io::Error| Error::io(format!("{} cannot be written", path.display()), error);
        let open = |path: &Path| {
            OpenOptions::new()
                .read(true)
                .write(true)
                .create(true)
                .truncate(false)
                // Does not follow symbolic links: the file's name is predictable, so another user could plant a link to
                // one of our files there.
                .custom_flags(OFlags::NOFOLLOW.bits().cast_signed())
                .open(path)
                .map_err(|error| {
                    if path.is_symlink() {
                        Error::new(
                            format!("{} is a symbolic link", path.display()),
                            "remove the link: a download keeps its unfinished data under this name",
                        )
                    } else {
                        write_failed(path, &error)
                    }
                })
        };
        let file = open(&partial)?;
        if flock(&file, FlockOperation::NonBlockingLockExclusive).is_err() {
            return Err(Error::new(
                format!("another process is copying to {}", target.display()),
                "wait until that process has ended",
            ));
        }
        output_target::keep_mode(&file, target);
        let log = open(&log_path)?;
        let head = json!({ "version": 1, "from": from, "dot": dot, "size": size });
        let mut journal = Self {
            target: target.to_owned(),
            file,
            log,
            done: BTreeMap::new(),
            partial,
            log_path,
        };
        let begun = if journal.read(&head, size) {
            journal.log.seek(SeekFrom::End(0)).map(|_| ())
        } else {
            journal.start_over(&head)
        };
        begun.map_err(|error| write_failed(&journal.log_path, &error))?;
        journal
            .file
            .set_len(size)
            .map_err(|error| write_failed(&journal.partial, &error))?;
        Ok(journal)
    }

    fn start_over(&mut self, head: &Value) -> std::io::Result<()> {
        self.done.clear();
        self.file.set_len(0)?;
        self.log.set_len(0)?;
        self.log.seek(SeekFrom::Start(0))?;
        writeln!(self.log, "{head}")
    }

    /// Loads the journal's ranges that still match their CRC. Returns false if there is no journal, or if it belongs to
    /// another version.
    fn read(&mut self, head: &Value, size: u64) -> bool {
        let mut lines = BufReader::new(&self.log).lines();
        let first = lines
            .next()
            .and_then(Result::ok)
            .filter(|line| line.len() <= LINE_BYTES_MAX);
        let head_found = first.and_then(|line| serde_json::from_str::<Value>(&line).ok());
        if head_found.as_ref() != Some(head) {
            return false;
        }
        for line in lines.map_while(Result::ok) {
            // Skips a line that does not parse, because the last one may be incomplete. Its range is fetched again.
            if let Some((offset, length, crc)) = parse(&line)
                && offset.checked_add(length).is_some_and(|end| end <= size)
            {
                self.done.insert(offset, (length, crc));
            }
        }
        let file = &self.file;
        self.done
            .retain(|offset, (length, crc)| crc_of_range(file, *offset, *length).is_ok_and(|found| found == *crc));
        true
    }

    /// The CRC of a range that an earlier attempt has downloaded, or `None` if the range is not complete.
    pub fn crc_of_range_done(&self, offset: u64, length: u64) -> Option<u64> {
        let (known, crc) = self.done.get(&offset)?;
        (*known == length).then_some(*crc)
    }

    /// A new handle to the partial file, for writing ranges.
    pub fn file(&self) -> Result<File, Error> {
        let clone = self.file.try_clone();
        clone.map_err(|error| Error::io(format!("{} cannot be written", self.partial.display()), &error))
    }

    pub fn record(&mut self, offset: u64, length: u64, crc: u64) -> Result<(), Error> {
        // Appends the line with a single write, so that a kill can leave only the journal's last line incomplete.
        let line = format!("{offset} {length} {crc:016x}\n");
        self.log
            .write_all(line.as_bytes())
            .map_err(|error| Error::io(format!("{} cannot be written", self.log_path.display()), &error))
    }

    /// Syncs the verified partial file, and renames it to the target. If `check_target` fails, the download is
    /// discarded.
    pub fn finish(self, check_target: impl Fn() -> Result<(), Error>) -> Result<(), Error> {
        let write_failed =
            |error: &std::io::Error| Error::io(format!("{} cannot be written", self.target.display()), error);
        self.file.sync_all().map_err(|error| write_failed(&error))?;
        if let Err(error) = check_target() {
            self.discard();
            return Err(error);
        }
        std::fs::rename(&self.partial, &self.target).map_err(|error| write_failed(&error))?;
        // A failure to remove the journal is harmless, because a journal without its partial file is ignored.
        let _ = std::fs::remove_file(&self.log_path);
        Ok(())
    }

    /// Removes the partial file and the journal of a damaged download.
    pub fn discard(self) {
        let _ = std::fs::remove_file(&self.log_path);
        let _ = std::fs::remove_file(&self.partial);
    }
}

fn parse(line: &str) -> Option<(u64, u64, u64)> {
    let mut fields = line.split(' ');
    let (offset, length) = (fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
    let crc = fields.next().filter(|crc| crc.len() == 16)?;
    let crc = u64::from_str_radix(crc, 16).ok()?;
    fields.next().is_none().then_some((offset, length, crc))
}

/// The path of a hidden file in the target's directory. It is the same for each attempt to download that target.
fn sibling_path(target: &Path, ending: &str) -> PathBuf {
    let name = target.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let name = if name.len() <= NAME_BYTES_MAX {
        name
    } else {
        let crc = crate::checksum::crc_of(name.as_bytes());
        let short: String = name.chars().take(NAME_BYTES_MAX / 8).collect();
        format!("{short}-{crc:016x}")
    };
    target.with_file_name(format!(".{name}.{ending}"))
}

/// Whether a file belongs to a download that is running or was interrupted.
pub fn is_partial_download(name: &str) -> bool {
    let endings = [ENDING, JOURNAL_ENDING];
    name.starts_with('.') && endings.iter().any(|ending| name.ends_with(&format!(".{ending}")))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;
    use crate::checksum::crc_of;

    fn scratch() -> PathBuf {
        let mut name = [0_u8; 8];
        getrandom::fill(&mut name).expect("random");
        let path = std::env::temp_dir().join(format!("holdfast-journal-{:016x}", u64::from_ne_bytes(name)));
        std::fs::create_dir(&path).expect("makes");
        path
    }

    fn bring(journal: &mut DownloadJournal, offset: u64, bytes: &[u8]) {
        journal
            .file()
            .expect("opens")
            .write_all_at(bytes, offset)
            .expect("writes");
        journal
            .record(offset, bytes.len() as u64, crc_of(bytes))
            .expect("notes");
    }

    #[test]
    fn what_was_brought_is_there_when_going_on() {
        let dir = scratch();
        let target = dir.join("kelp");
        let mut journal = DownloadJournal::open(&target, "hf://b/k", "1-2-3", 10).expect("opens");
        bring(&mut journal, 0, b"01234");
        bring(&mut journal, 5, b"56");
        drop(journal);
        let mut journal = DownloadJournal::open(&target, "hf://b/k", "1-2-3", 10).expect("opens");
        assert_eq!(journal.crc_of_range_done(0, 5), Some(crc_of(b"01234")));
        assert_eq!(
            (journal.crc_of_range_done(0, 4), journal.crc_of_range_done(7, 3)),
            (None, None)
        );
        bring(&mut journal, 7, b"789");
        journal.finish(|| Ok(())).expect("finishes");
        assert_eq!(std::fs::read(&target).expect("reads"), b"0123456789");
        assert_eq!(std::fs::read_dir(&dir).expect("lists").count(), 1, "nothing is left");
        std::fs::remove_dir_all(dir).expect("removes");
    }

    #[test]
    fn what_is_damaged_or_of_another_version_is_brought_again() {
        let dir = scratch();
        let target = dir.join("kelp");
        let mut journal = DownloadJournal::open(&target, "hf://b/k", "1-2-3", 10).expect("opens");
        bring(&mut journal, 0, b"01234");
        bring(&mut journal, 5, b"56");
        journal.file().expect("opens").write_all_at(b"x", 1).expect("writes");
        journal
            .log
            .write_all(b"7 3 00")
            .expect("writes a line that is cut short");
        drop(journal);
        let journal = DownloadJournal::open(&target, "hf://b/k", "1-2-3", 10).expect("opens");
        assert_eq!(
            (journal.crc_of_range_done(0, 5), journal.crc_of_range_done(5, 2)),
            (None, Some(crc_of(b"56")))
        );
        drop(journal);
        let journal = DownloadJournal::open(&target, "hf://b/k", "1-2-4", 10).expect("opens");
        assert_eq!(journal.crc_of_range_done(5, 2), None);
        std::fs::remove_dir_all(dir).expect("removes");
    }

    #[test]
    fn two_downloads_of_one_file_do_not_mix() {
        let dir = scratch();
        let target = dir.join("kelp");
        let first = DownloadJournal::open(&target, "hf://b/k", "1-2-3", 10).expect("opens");
        assert!(DownloadJournal::open(&target, "hf://b/k", "1-2-3", 10).is_err());
        drop(first);
        assert!(DownloadJournal::open(&target, "hf://b/k", "1-2-3", 10).is_ok());
        std::fs::remove_dir_all(dir).expect("removes");
    }

    #[test]
    fn names_are_hidden_and_short_enough() {
        let long = "k".repeat(255);
        for name in ["kelp.jpg", long.as_str()] {
            let path = sibling_path(Path::new("/a").join(name).as_path(), JOURNAL_ENDING);
            let name = path.file_name().expect("has one").to_string_lossy().into_owned();
            assert!(is_partial_download(&name) && name.len() <= 255, "{name}");
            assert_eq!(path.parent(), Some(Path::new("/a")));
        }
        assert!(!is_partial_download(".kelp.part"));
    }
}
