//! Syncs the journal, and then records in the [`SyncMark`] how far the sync has reached (rule R1).
//!
//! The mark is one unsynced write of a sector, made before the sync is reported. So a killed process leaves an exact
//! mark, and a power cut leaves one that is as old as the kernel's writeback.
//!
//! **Invariant**: the mark claims only what is certain. A claim that a crash could falsify would make a healthy member
//! give up its rows, and a power cut hits many members at once.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::completions::StoreFailure;
use crate::disk::{Disk, WhichSync};
use crate::journal::{self, JOURNALS_MAX, Journal, MARK_FILE, SyncMark, SyncedKeyspace};
use crate::rows::{KeyspaceState, RowStore};

/// How often the sync mark refreshes the state of the keyspaces. Doing so at every sync would cost some microseconds
/// each time.
const SURVEY_EVERY: Duration = Duration::from_millis(100);

#[derive(Clone, Copy)]
struct Baseline {
    file_bytes: u64,
    /// The bytes that the store had written to the journal when `file_bytes` was measured.
    written_bytes: u64,
}

pub(crate) struct MarkedJournal {
    journal: Journal,
    directory: PathBuf,
    file: File,
    mark: SyncMark,
    /// Whether the sync mark stays empty, because with `unsafe_no_sync` nothing is known to be durable.
    claims_nothing: bool,
    /// The used length of the current journal file at one moment, or `None` if fjall has just switched files. Later
    /// batches are added by counting their bytes, so that a file which loses some while the store runs is still found
    /// to be short.
    baseline: Option<Baseline>,
    /// For each keyspace: its memtable, and the journal file that was current when that memtable was first seen with a
    /// row.
    memtables: BTreeMap<u64, (u64, u64)>,
    next_survey: Instant,
}

impl MarkedJournal {
    /// Syncs the journal in fjall's directory, and writes a durable sync mark for it.
    pub(crate) fn open(disk: &Disk, directory: &Path, rows: &RowStore) -> io::Result<Self> {
        let path = directory.join(MARK_FILE);
        let mut options = File::options();
        let mut marked = Self {
            journal: Journal::open(disk, directory)?,
            directory: directory.to_owned(),
            file: options.write(true).create(true).truncate(false).open(&path)?,
            mark: SyncMark {
                // Keeps what the previous run's sync mark says about each keyspace, because that stays true as long as
                // the keyspace has the same version file.
                keyspaces: SyncMark::read(directory).unwrap_or_default().keyspaces,
                ..SyncMark::default()
            },
            claims_nothing: disk.unsafe_no_sync,
            baseline: None,
            memtables: BTreeMap::new(),
            next_survey: Instant::now(),
        };
        let existing = rows.keyspace_states();
        marked
            .mark
            .keyspaces
            .retain(|id, _| existing.iter().any(|state| state.id == *id));
        marked.sync(rows).map_err(StoreFailure::into_io)?;
        marked.file.write_all_at(&marked.mark.encode(), 0)?;
        // Makes the sync mark durable once at the start, because without it the next start could not distinguish a
        // power cut from damage.
        disk.sync_data(WhichSync::FormatData, &path, &marked.file)?;
        disk.sync_dir(WhichSync::Root, directory)?;
        Ok(marked)
    }

    /// Makes every batch durable that was written before the call.
    pub(crate) fn sync(&mut self, rows: &RowStore) -> Result<(), StoreFailure> {
        let failed = |error| StoreFailure::of_io("syncing the journal", &error);
        let (now, mut is_new_file) = (Instant::now(), self.baseline.is_none());
        // Measures again if fjall has switched to a new journal file meanwhile, because the sync mark describes the
        // current file.
        let ((synced_bytes, last_seqno), keyspaces) = loop {
            let keyspaces = (now >= self.next_survey).then(|| rows.keyspace_states());
            let end = self.present_end(rows).map_err(failed)?;
            if !self.journal.catch_up().map_err(failed)? {
                break (end, keyspaces);
            }
            (is_new_file, self.baseline) = (true, None);
        };
        self.journal.sync_file().map_err(failed)?;
        if is_new_file {
            // Asks fjall for errors in the new journal file. Linux reports an error only once, to those who had the
            // file open, so only fjall knows of a failure before we opened it.
            rows.check_health()?;
        }
        if self.claims_nothing {
            return Ok(());
        }
        if is_new_file {
            self.note_sealed_files().map_err(failed)?;
        }
        self.mark.last_seqno = last_seqno;
        let present = self.mark.journals.entry(self.journal.number()).or_default();
        present.synced_bytes = synced_bytes;
        if present.first_seqno.is_none() && synced_bytes > 0 {
            present.first_seqno = self.journal.first_seqno().map_err(failed)?;
        }
        if let Some(keyspaces) = keyspaces {
            keyspaces.into_iter().for_each(|state| self.note_keyspace(state));
            self.next_survey = now + SURVEY_EVERY;
        }
        self.file.write_all_at(&self.mark.encode(), 0).map_err(failed)
    }

    /// The end offset and sequence number of the last batch in the current journal file. The offset is valid unless
    /// fjall has switched files.
    fn present_end(&mut self, rows: &RowStore) -> io::Result<(u64, Option<u64>)> {
        let written = rows.written();
        let baseline = match self.baseline {
            Some(baseline) => baseline,
            None => *self.baseline.insert(Baseline {
                file_bytes: self.journal.used_bytes()?,
                written_bytes: written.bytes,
            }),
        };
        Ok((
            baseline.file_bytes + written.bytes - baseline.written_bytes,
            written.last_seqno,
        ))
    }

    /// Records in the journal's sync mark a keyspace's version and the journal file that it needs. fjall keeps the
    /// journal that was current when a memtable got its first row, until that memtable is flushed.
    fn note_keyspace(&mut self, KeyspaceState { id, version, memtable }: KeyspaceState) {
        let of_memtable = memtable.map(|memtable| {
            let seen = self.memtables.get(&id).filter(|(seen, _)| *seen == memtable);
            let journal = seen.map_or(self.journal.number(), |(_, journal)| *journal);
            self.memtables.insert(id, (memtable, journal));
            journal
        });
        // The keyspace needs the same journal file as before while its version is unchanged, because an earlier
        // memtable may still wait for its flush, which would raise the version.
        let known = self.mark.keyspaces.get(&id).filter(|known| known.version == version);
        let needed_journal = known.and_then(|known| known.needed_journal).or(of_memtable);
        let keyspace = SyncedKeyspace {
            version,
            needed_journal,
        };
        self.mark.keyspaces.insert(id, keyspace);
    }

    /// Records the journal files before the current one as sealed in the sync mark. fjall has synced them completely.
    fn note_sealed_files(&mut self) -> io::Result<()> {
        let present = self.journal.number();
        let described = present.saturating_sub(JOURNALS_MAX as u64 - 1)..present;
        self.mark.journals.retain(|number, _| *number >= described.start);
        for number in described {
            if self.mark.is_sealed(number) {
                continue;
            }
            let file = match File::open(journal::file_path(&self.directory, number)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                file => file?,
            };
            // Never lowers the synced length that the sync mark recorded while the journal file was growing, in case
            // the file has lost some of those batches meanwhile.
            let sealed = self.mark.journals.entry(number).or_default();
            sealed.first_seqno = sealed.first_seqno.or(journal::first_seqno(&file)?);
            sealed.synced_bytes = sealed.synced_bytes.max(journal::used_bytes(&file)?);
            sealed.is_sealed = true;
        }
        Ok(())
    }
}

/// Syncs the journal's mark file, so that it is exact even after a power cut.
pub(crate) fn sync_mark(disk: &Disk, directory: &Path) -> io::Result<()> {
    let path = directory.join(MARK_FILE);
    disk.sync_data(WhichSync::FormatData, &path, &File::open(&path)?)
}
