//! Syncs the journal, and then notes in the [`SyncMark`] how far the sync has reached (rule R1).
//!
//! The note is one unsynced write of a sector, before the sync is reported. So a killed process leaves an exact mark,
//! and a power cut one that is as old as the kernel's writeback.
//!
//! **Invariant**: the mark claims only what is certain. A claim that a crash could falsify would make a sound member
//! give up its rows, and a power cut hits many members at once.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::disk::{Disk, WhichSync};
use crate::journal::{self, JOURNALS_MAX, Journal, JournalEnd, MARK_FILE, SyncMark, SyncedJournal, SyncedKeyspace};
use crate::rows::{KeyspaceState, RowStore};

/// How often the state of the keyspaces is read. Each sync could do that, but it takes some microseconds.
const SURVEY_EVERY: Duration = Duration::from_millis(100);

pub(crate) struct MarkedJournal {
    journal: Journal,
    directory: PathBuf,
    file: File,
    mark: SyncMark,
    /// With `unsafe_no_sync` nothing is certain, so the mark stays empty.
    claims_nothing: bool,
    /// The first sequence number of the journal's present file, once it has a batch.
    first_seqno: Option<u64>,
    /// The memtable that each keyspace's `needed_journal` is about.
    memtables: BTreeMap<u64, u64>,
    next_survey: Instant,
}

impl MarkedJournal {
    /// Syncs the journal in fjall's directory, and gives it a durable mark.
    pub(crate) fn open(disk: &Disk, directory: &Path, rows: &RowStore) -> io::Result<Self> {
        let path = directory.join(MARK_FILE);
        let mut options = File::options();
        let mut marked = Self {
            journal: Journal::open(disk, directory)?,
            directory: directory.to_owned(),
            file: options.write(true).create(true).truncate(false).open(&path)?,
            mark: SyncMark::default(),
            claims_nothing: disk.unsafe_no_sync,
            first_seqno: None,
            memtables: BTreeMap::new(),
            next_survey: Instant::now(),
        };
        marked.measure_sealed_files()?;
        marked.sync(rows)?;
        marked.file.write_all_at(&marked.mark.encode(), 0)?;
        // Without a mark, the next start could not tell a power cut from damage.
        disk.sync_data(WhichSync::FormatData, &path, &marked.file)?;
        disk.sync_dir(WhichSync::Root, directory)?;
        Ok(marked)
    }

    /// Makes every batch durable that was written before the call. Returns whether the journal has
    /// moved on to another file.
    pub(crate) fn sync(&mut self, rows: &RowStore) -> io::Result<bool> {
        if self.claims_nothing {
            return self.journal.catch_up();
        }
        let (now, mut went_on) = (Instant::now(), false);
        // The claims are about the present file, so they are read again if fjall has moved on meanwhile.
        let (is_begun, last_seqno, keyspaces) = loop {
            let is_begun = self.first_seqno.is_some() || self.journal.first_seqno()?.is_some();
            let keyspaces = (now >= self.next_survey).then(|| rows.keyspace_states());
            let last_seqno = rows.last_seqno();
            if !self.journal.catch_up()? {
                break (is_begun, last_seqno, keyspaces);
            }
            (went_on, self.first_seqno) = (true, None);
        };
        self.journal.sync_file()?;
        if went_on {
            self.measure_sealed_files()?;
        }
        if is_begun && self.first_seqno.is_none() {
            // The first read may have raced with the write of that batch, which `last_seqno` has waited for.
            self.first_seqno = self.journal.first_seqno()?;
        }
        let present = SyncedJournal {
            first_seqno: self.first_seqno,
            end: JournalEnd::Growing(last_seqno.filter(|_| is_begun)),
        };
        self.mark.journals.insert(self.journal.number(), present);
        if let Some(keyspaces) = keyspaces {
            keyspaces.into_iter().for_each(|state| self.note_keyspace(state));
            self.next_survey = now + SURVEY_EVERY;
        }
        self.file.write_all_at(&self.mark.encode(), 0)?;
        Ok(went_on)
    }

    /// fjall keeps the journal that was present when a memtable got its first row, until that memtable is flushed.
    fn note_keyspace(&mut self, KeyspaceState { id, version, memtable }: KeyspaceState) {
        let needed_journal = memtable.map(|memtable| {
            let known = self.mark.keyspaces.get(&id).and_then(|known| known.needed_journal);
            let is_same = self.memtables.insert(id, memtable) == Some(memtable);
            known.filter(|_| is_same).unwrap_or(self.journal.number())
        });
        let keyspace = SyncedKeyspace {
            version,
            needed_journal,
        };
        self.mark.keyspaces.insert(id, keyspace);
    }

    /// Describes the files before the present one, which fjall has synced completely.
    fn measure_sealed_files(&mut self) -> io::Result<()> {
        if self.claims_nothing {
            return Ok(());
        }
        let present = self.journal.number();
        let described = present.saturating_sub(JOURNALS_MAX as u64 - 1)..present;
        (self.mark.journals)
            .retain(|number, journal| described.contains(number) && matches!(journal.end, JournalEnd::Sealed(_)));
        for number in described {
            if self.mark.is_sealed(number) {
                continue;
            }
            let file = match File::open(journal::file_path(&self.directory, number)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                file => file?,
            };
            let sealed = SyncedJournal {
                first_seqno: journal::first_seqno(&file)?,
                end: JournalEnd::Sealed(journal::used_bytes(&file)?),
            };
            self.mark.journals.insert(number, sealed);
        }
        Ok(())
    }
}

/// Makes the mark in fjall's directory durable, so that it is exact also after a power cut.
pub(crate) fn sync_mark(disk: &Disk, directory: &Path) -> io::Result<()> {
    let path = directory.join(MARK_FILE);
    disk.sync_data(WhichSync::FormatData, &path, &File::open(&path)?)
}
