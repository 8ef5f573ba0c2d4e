//! The last change of each row in the journal of an old store. Intact batches behind damage count, too.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_core::types::storage::Space;

use super::damage::{Findings, RowLoss};
use super::recovery::{BitCorrector, gap_length, read_file};
use super::stored::{StoredRow, StoredValue};
use crate::journal::batch::{self, Item, Parsed};
use crate::journal::{self, OUT_OF_ORDER, SEQNO_MAX, SyncMark};
use crate::row;
use crate::rows::KeyspaceId;

pub(super) struct JournalRow {
    pub stored: StoredRow,
    /// How many unreadable gaps in the journal precede this change of the row.
    pub gaps_before: usize,
}

#[derive(Default)]
pub(super) struct OldJournal {
    /// The last change of each row, by fjall's number for the keyspace and then by key.
    pub keyspaces: BTreeMap<u64, BTreeMap<Bytes, JournalRow>>,
    /// The number of gaps in the journal, whose batches are lost.
    pub gap_count: usize,
}

struct Reader<'a> {
    journal: OldJournal,
    corrector: &'a BitCorrector,
    findings: &'a Findings,
    last_seqno: Option<u64>,
    /// The value of the last row of [`Space::Rows`] that was read from the journal so far.
    last_record: Option<Bytes>,
    /// The unreadable parts of the journal since `last_record`, each with its file and description.
    open_gaps: Vec<(Arc<Path>, String)>,
}

impl OldJournal {
    /// Reads all journal files of an old store. `versions` has the version of each keyspace, from which the sync mark
    /// determines the files that must exist.
    pub(super) fn read(
        directory: &Path,
        mark: Option<&SyncMark>,
        versions: &BTreeMap<u64, u64>,
        corrector: &BitCorrector,
        findings: &Findings,
    ) -> io::Result<Self> {
        let present = match journal::numbers(directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            numbers => numbers?,
        };
        let mut numbers = mark.cloned().unwrap_or_default().missing_journals(&present, versions);
        numbers.extend(&present);
        numbers.sort_unstable();
        let mut reader = Reader {
            journal: Self::default(),
            corrector,
            findings,
            last_seqno: None,
            last_record: None,
            open_gaps: Vec::new(),
        };
        for number in numbers {
            let path: Arc<Path> = journal::file_path(directory, number).into();
            match read_file(&path) {
                Ok(bytes) => reader.read_file(&path, &bytes, number, mark, present.last() == Some(&number)),
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => return Err(error),
                Err(error) => reader.open_gap(&path, format!("it cannot be read ({error})")),
            }
        }
        reader.close_gaps(None);
        Ok(reader.journal)
    }
}

impl Reader<'_> {
    fn read_file(&mut self, path: &Arc<Path>, bytes: &[u8], number: u64, mark: Option<&SyncMark>, is_last: bool) {
        let bytes = &bytes[..used_length(bytes)];
        let (mut at, before_file) = (0, self.last_record.clone());
        let is_short = |at: usize| mark.is_some_and(|mark| mark.is_short(number, at as u64));
        while at < bytes.len() {
            let (rest, mut items) = (&bytes[at..], Vec::new());
            let parsed = batch::parse(rest, |item| items.push(item));
            let in_file = |value: Range<usize>| StoredValue::in_file(path, at + value.start, value.len());
            if let Parsed::Whole { seqno, length } = parsed {
                let is_first_wrong = at == 0 && mark.is_some_and(|mark| mark.contradicts_first(number, seqno));
                if is_first_wrong || self.last_seqno >= Some(seqno) || seqno >= SEQNO_MAX {
                    self.findings.note(path, OUT_OF_ORDER, RowLoss::None);
                }
                self.add(rest, items, seqno, &in_file);
                at += length;
                continue;
            }
            if !is_short(at) && mark.is_some_and(|mark| is_last || mark.is_sealed(number)) {
                // Stops without a finding: this batch lies beyond the synced part, so a crash has torn it, and nothing
                // from here on was acknowledged.
                return;
            }
            let length = match parsed {
                Parsed::Mismatch { length } => length,
                _ => gap_length(rest, batch::whole_length),
            };
            if let Some(corrected) = self.corrector.correct(&rest[..length], batch::whole_length) {
                let what = format!("a flipped bit in the batch at byte {at} was corrected");
                self.findings.note(path, what, RowLoss::None);
                let (mut items, seqno) = (Vec::new(), batch::seqno_of(&corrected).unwrap_or(0));
                batch::parse(&corrected, |item| items.push(item));
                self.add(&corrected, items, seqno, &|value| {
                    StoredValue::Inline(corrected.slice(value))
                });
            } else {
                // Keeps those values of a damaged batch that match their own checksums. A removal has no checksum, so
                // it is left out.
                items.retain(|item| keyspace_of(rest, item).is_some());
                let last_record = self.last_record.clone();
                self.add(rest, items, self.last_seqno.map_or(0, |last| last + 1), &in_file);
                self.last_record = last_record;
                self.open_gap(path, format!("{length} bytes from byte {at} on are unreadable"));
            }
            at += length;
        }
        if is_short(at) && self.open_gaps.is_empty() {
            let synced_seqno = mark.and_then(|mark| mark.last_seqno);
            if is_last && self.last_seqno < synced_seqno {
                return self.open_gap(path, format!("its synced writes after byte {at} are missing"));
            }
            // Dates the lost writes from the start of the journal file: the file may have been rolled back while the
            // store was appending to it, so they can lie anywhere in it.
            self.last_record = before_file;
            self.open_gap(path, "some of its synced writes are missing".to_owned());
        }
    }

    fn add(&mut self, batch: &[u8], items: Vec<Item>, seqno: u64, locate: &dyn Fn(Range<usize>) -> StoredValue) {
        self.last_seqno = Some(seqno);
        for item in items {
            let key = &batch[item.key];
            let record = item.value.clone().and_then(|value| {
                row::check(KeyspaceId::Space(Space::Rows).number(), key, &batch[value]).map(Bytes::copy_from_slice)
            });
            if let Some(record) = record {
                self.close_gaps(Some(&record));
                self.last_record = Some(record);
            }
            let (key, value) = (Bytes::copy_from_slice(key), item.value.map(locate));
            let row = JournalRow {
                stored: StoredRow { key, seqno, value },
                gaps_before: self.journal.gap_count,
            };
            let keyspace = self.journal.keyspaces.entry(item.keyspace).or_default();
            keyspace.insert(row.stored.key.clone(), row);
        }
    }

    fn open_gap(&mut self, path: &Arc<Path>, what: String) {
        self.journal.gap_count += 1;
        self.open_gaps.push((Arc::clone(path), what));
    }

    fn close_gaps(&mut self, after: Option<&Bytes>) {
        for (path, what) in self.open_gaps.drain(..) {
            let (before, after) = (self.last_record.clone(), after.cloned());
            self.findings.note(&path, what, RowLoss::Writes { before, after });
        }
    }
}

/// The keyspace under which an item's value matches its checksum.
fn keyspace_of(batch: &[u8], item: &Item) -> Option<KeyspaceId> {
    KeyspaceId::of_row(&batch[item.key.clone()], &batch[item.value.clone()?])
}

/// The length of a journal without the zeros at its end.
fn used_length(bytes: &[u8]) -> usize {
    static ZEROS: [u8; 4096] = [0; 4096];
    let unused_pages = bytes.rchunks(ZEROS.len()).take_while(|page| ZEROS.starts_with(page));
    let used = &bytes[..bytes.len() - unused_pages.map(<[u8]>::len).sum::<usize>()];
    used.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
}
