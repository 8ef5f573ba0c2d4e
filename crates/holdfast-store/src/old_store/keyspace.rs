//! A keyspace of an old store: merges its tables and its part of the journal.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::iter::Peekable;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;

use super::blob;
use super::damage::{Damage, Findings, RowLoss};
use super::journal::JournalRow;
use super::recovery::{BitCorrector, read_range};
use super::stored::{StoredRow, StoredValue};
use super::table::OldTable;
use crate::fjall_files::{Manifest, numbered_files};
use crate::row;
use crate::rows::KeyspaceId;

/// What all keyspaces of an old store share.
#[derive(Default)]
pub(super) struct Context {
    pub corrector: BitCorrector,
    pub findings: Findings,
    /// The number of gaps in the journal, whose batches are lost.
    pub gap_count: usize,
}

pub(super) struct OldKeyspace {
    directory: PathBuf,
    /// The number of the keyspace's current version, or `None` if that is unknown.
    pub version: Option<u64>,
    tables: Vec<LazyTable>,
    /// Whether the list of this keyspace's tables is known to be complete.
    is_listed: bool,
    /// Whether the value of a row has failed a read or its checksum.
    has_lost_value: AtomicBool,
    pub journal: BTreeMap<Bytes, JournalRow>,
}

struct LazyTable {
    path: PathBuf,
    checksum: Option<u128>,
    indexed: OnceLock<OldTable>,
}

type Changes<'a> = Box<dyn Iterator<Item = StoredRow> + Send + 'a>;

impl OldKeyspace {
    /// Finds the tables of a keyspace. `synced_version` is the version that the sync mark records, so an older one
    /// means lost rows.
    pub(super) fn open(directory: &Path, synced_version: u64, findings: &Findings) -> Self {
        let manifest = Manifest::read(directory).unwrap_or_else(|error| {
            findings.add(Damage::of_error(directory, error, RowLoss::None));
            None
        });
        let manifest = manifest.filter(|manifest| manifest.later_version(directory).is_ok_and(|it| it.is_none()));
        let newest_version = numbered_files(directory, "v").ok().and_then(|mut files| files.pop());
        let is_outdated = manifest
            .as_ref()
            .is_some_and(|manifest| manifest.version < synced_version);
        let is_listed = !is_outdated && (newest_version.is_some() || directory.join("tables").exists());
        if !is_listed {
            findings.note(directory, "it is missing, or older than the journal", RowLoss::Rows);
        }
        let version = manifest.as_ref().map(|manifest| manifest.version);
        let tables: Vec<_> = match manifest {
            Some(manifest) => (manifest.tables.into_iter().map(|file| (file.path, Some(file.checksum)))).collect(),
            // Without a valid version file, reads all tables, because those that a merge has replaced only repeat older
            // changes. The newest comes first, because a merge may have moved its values to other blob files.
            None => (numbered_files(&directory.join("tables"), "")
                .unwrap_or_default()
                .into_iter()
                .rev())
            .map(|(_, path)| (path, None))
            .collect(),
        };
        let lazy = |(path, checksum)| LazyTable {
            path,
            checksum,
            indexed: OnceLock::new(),
        };
        Self {
            directory: directory.to_owned(),
            version,
            tables: tables.into_iter().map(lazy).collect(),
            is_listed,
            has_lost_value: AtomicBool::new(false),
            journal: BTreeMap::new(),
        }
    }

    fn tables<'a>(&'a self, context: &'a Context) -> impl Iterator<Item = &'a OldTable> {
        self.tables.iter().map(|table| {
            let index = || OldTable::index(&table.path, table.checksum, &context.corrector, &context.findings);
            table.indexed.get_or_init(index)
        })
    }

    /// Whether all tables of the keyspace are present, and none has lost rows. Reads every table.
    fn has_whole_tables(&self, context: &Context) -> bool {
        self.tables(context).filter(|table| !table.is_whole()).count() == 0 && self.is_listed
    }

    /// Reads all rows of the keyspace, and returns whether no read, now or earlier, has lost one.
    pub(super) fn has_only_intact_rows(&self, id: KeyspaceId, context: &Context) -> bool {
        self.rows(id, &[], context).for_each(drop);
        self.has_whole_tables(context) && !self.has_lost_value.load(Ordering::Relaxed)
    }

    /// Identifies this keyspace by the checksum of any of its rows, so that fjall's list of names is not needed.
    /// Returns `None` if it has no readable row.
    pub(super) fn identify(&self, context: &Context) -> Option<KeyspaceId> {
        let in_tables = (self.tables(context)).flat_map(|table| table.rows(Bytes::new(), &context.findings));
        let mut changes = self.journal.values().map(|row| row.stored.clone()).chain(in_tables);
        changes.find_map(|StoredRow { key, value, .. }| {
            let stored = self.read(
                &key,
                value?,
                &|stored| KeyspaceId::of_row(&key, stored).is_some(),
                context,
            )?;
            KeyspaceId::of_row(&key, &stored)
        })
    }

    /// The keyspace's intact rows with a key at or after `from`.
    pub(super) fn rows<'a>(
        &'a self,
        id: KeyspaceId,
        from: &[u8],
        context: &'a Context,
    ) -> impl Iterator<Item = (Bytes, Bytes)> + use<'a> {
        self.last_changes(from, context)
            .filter_map(move |change| self.verified(id, change, context))
    }

    pub(super) fn get(&self, id: KeyspaceId, key: &[u8], context: &Context) -> Option<Bytes> {
        let change = self.last_changes(key, context).next().filter(|row| row.key == key)?;
        self.verified(id, change, context).map(|(_, value)| value)
    }

    fn verified(&self, id: KeyspaceId, change: StoredRow, context: &Context) -> Option<(Bytes, Bytes)> {
        let StoredRow { key, value, .. } = change;
        let is_sound = |stored: &[u8]| row::check(id.number(), &key, stored).is_some();
        let value = self.read(&key, value?, &is_sound, context)?.slice(row::HEADER_BYTES..);
        Some((key, value))
    }

    /// Reads a row's stored value from its table, journal or blob file, and returns it if `is_sound` accepts it.
    fn read(
        &self,
        key: &[u8],
        value: StoredValue,
        is_sound: &dyn Fn(&[u8]) -> bool,
        context: &Context,
    ) -> Option<Bytes> {
        let Context {
            corrector, findings, ..
        } = context;
        let stored = match value {
            StoredValue::Inline(stored) => Some(stored),
            StoredValue::InJournal { path, offset, length } => read_range(&path, offset, length),
            StoredValue::InBlob(pointer) => {
                return blob::read(&self.directory, key, &pointer, is_sound, corrector, findings);
            }
        };
        let stored = stored.filter(|stored| is_sound(stored));
        if stored.is_none() {
            self.has_lost_value.store(true, Ordering::Relaxed);
            findings.note(&self.directory, "a row does not match its checksum", RowLoss::Rows);
        }
        stored
    }

    /// The newest change of each row with a key at or after `from`, merged from the journal and the tables.
    fn last_changes<'a>(&'a self, from: &[u8], context: &'a Context) -> impl Iterator<Item = StoredRow> + use<'a> {
        let from = Bytes::copy_from_slice(from);
        let flushed = (self.has_whole_tables(context))
            .then(|| self.tables(context).filter_map(|table| table.seqno_max).max())
            .flatten();
        let in_journal = self.journal.range(from.clone()..).filter_map(move |(_, row)| {
            if row.gaps_before == context.gap_count {
                // The journal has no gap after this change, so it is the row's newest, even if its sequence number is
                // damaged.
                let seqno = u64::MAX;
                return Some(StoredRow {
                    seqno,
                    ..row.stored.clone()
                });
            }
            // Prefers intact tables to a flushed change before a journal gap. The gap may hide a removal of the row,
            // whose tombstone a merge has since dropped.
            (Some(row.stored.seqno) > flushed).then(|| row.stored.clone())
        });
        let mut sources: Vec<Changes<'a>> = vec![Box::new(in_journal)];
        for table in self.tables(context) {
            sources.push(Box::new(table.rows(from.clone(), &context.findings)));
        }
        merge(sources.into_iter().map(Iterator::peekable).collect())
    }
}

/// Merges changes that are sorted by key and then by falling sequence number, and keeps the first of each key.
fn merge(mut sources: Vec<Peekable<Changes<'_>>>) -> impl Iterator<Item = StoredRow> {
    let head = |source: &mut Peekable<Changes<'_>>, index: usize| {
        source
            .peek()
            .map(|row| Reverse((row.key.clone(), Reverse(row.seqno), index)))
    };
    let heads = sources.iter_mut().enumerate();
    let mut heads: BinaryHeap<_> = heads.filter_map(|(index, source)| head(source, index)).collect();
    let mut last_key = None;
    std::iter::from_fn(move || {
        loop {
            let Reverse((key, _, index)) = heads.pop()?;
            let row = sources[index].next();
            heads.extend(head(&mut sources[index], index));
            if last_key.replace(key.clone()) != Some(key) {
                return row;
            }
        }
    })
}
