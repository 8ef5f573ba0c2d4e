//! Reads what is intact in a store that may be damaged, read-only or a copy (rules R3, R4, R6).
//!
//! fjall cannot do that, because it writes to every database that it opens, and stops at the first damage. So this
//! module reads fjall's journals, tables and blob files itself.
//!
//! **Invariants**: nothing is written to the store. Every row and piece that is returned has passed its checksum.
//! A row whose last change is lost appears as it was before, so callers must treat all rows as possibly outdated.
//!
//! **Weak**: the keys of the journal, one key for each block of the tables in use, and the location of each piece that
//! the index lacks stay in memory.

mod blob;
mod damage;
mod journal;
mod keyspace;
mod old_rows;
mod pieces;
mod recovery;
mod stored;
mod table;

pub use damage::{Damage, RowLoss};
pub use pieces::OldPiece;
pub(crate) use recovery::read_or_zero;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use bytes::Bytes;
use holdfast_core::types::erasure::PieceId;
use holdfast_core::types::storage::Space;

use crate::chunks::{ChunkLocation, SegmentFiles};
use crate::data_dir::{read_known_format, store_exists};
use crate::fjall_files::keyspace_directories;
use crate::journal::SyncMark;
use crate::open_error::OpenError;
use crate::rows::KeyspaceId;
use crate::rows_link::rows_home;
use crate::watchdog::Watchdog;
use damage::doubt_on_age;
use journal::OldJournal;
use keyspace::{Context, OldKeyspace};

/// A read-only view of a store that may be damaged. All methods block on the disk.
pub struct OldStore {
    /// The keyspaces on the disk, each with its `KeyspaceId`, which is determined at the first use.
    keyspaces: Vec<(OldKeyspace, OnceLock<Option<KeyspaceId>>)>,
    context: Context,
    files: SegmentFiles,
    /// The records that the chunk index lacks, found by scanning the segments without a trusted seal.
    unindexed: OnceLock<BTreeMap<PieceId, ChunkLocation>>,
}

impl OldStore {
    /// Reads the journal of a store. The tables of a keyspace are read at its first use.
    pub fn open(store: &Path) -> Result<Self, OpenError> {
        if !store_exists(store) && !store.join("segments").exists() {
            return Err(OpenError::NotADirectory { path: store.to_owned() });
        }
        if let Err(error @ (OpenError::NewerFormat { .. } | OpenError::PermissionDenied { .. })) =
            read_known_format(store)
        {
            return Err(error);
        }
        // Continues even if the rows' metadata device cannot be found, because the segments are still worth reading.
        let home = rows_home(store).unwrap_or_else(|_| store.to_owned());
        let opened = Self::of_directories(&home.join("rows"), store.join("segments"))?;
        if let Some(doubt) = doubt_on_age(store) {
            opened.context.findings.add(doubt);
        }
        Ok(opened)
    }

    pub(crate) fn of_directories(rows: &Path, segments: PathBuf) -> Result<Self, OpenError> {
        let failed = |error| OpenError::from_io(rows, error);
        let (mark, mut context) = (SyncMark::read(rows), Context::default());
        let synced = mark.clone().unwrap_or_default().keyspaces;
        let open = |id: u64, context: &Context| {
            let version = synced.get(&id).map_or(0, |keyspace| keyspace.version);
            OldKeyspace::open(&rows.join("keyspaces").join(id.to_string()), version, &context.findings)
        };
        let present = keyspace_directories(rows)
            .map_err(failed)?
            .into_iter()
            .map(|(id, _)| id);
        // Skips keyspace 0, which is fjall's list of keyspaces.
        let ids: BTreeSet<u64> = present.chain(synced.keys().copied()).filter(|id| *id != 0).collect();
        let mut keyspaces: BTreeMap<_, _> = ids.into_iter().map(|id| (id, open(id, &context))).collect();
        let versions = keyspaces
            .iter()
            .filter_map(|(id, keyspace)| Some((*id, keyspace.version?)));
        let versions = versions.collect();
        let journal = OldJournal::read(rows, mark.as_ref(), &versions, &context.corrector, &context.findings);
        let journal = journal.map_err(failed)?;
        context.gap_count = journal.gap_count;
        for (id, changes) in journal.keyspaces {
            keyspaces.entry(id).or_insert_with(|| open(id, &context)).journal = changes;
        }
        Ok(Self {
            keyspaces: keyspaces.into_values().map(|it| (it, OnceLock::new())).collect(),
            context,
            files: SegmentFiles::new(segments, Watchdog::default()),
            unindexed: OnceLock::new(),
        })
    }

    /// The value of a row, or `None` if the row is absent or damaged.
    #[must_use]
    pub fn get(&self, space: Space, key: &[u8]) -> Option<Bytes> {
        self.get_in(KeyspaceId::Space(space), key)
    }

    /// The intact rows of a space with a key at or after `from`, in key order.
    pub fn rows<'a>(&'a self, space: Space, from: &[u8]) -> impl Iterator<Item = (Bytes, Bytes)> + use<'a> {
        self.rows_in(KeyspaceId::Space(space), from)
    }

    /// The damage that reads have met so far.
    #[must_use]
    pub fn damage(&self) -> Vec<Damage> {
        self.context.findings.list()
    }

    fn get_in(&self, id: KeyspaceId, key: &[u8]) -> Option<Bytes> {
        self.keyspace(id)?.get(id, key, &self.context)
    }

    fn rows_in<'a>(&'a self, id: KeyspaceId, from: &[u8]) -> impl Iterator<Item = (Bytes, Bytes)> + use<'a> {
        let rows = self.keyspace(id).map(|keyspace| keyspace.rows(id, from, &self.context));
        rows.into_iter().flatten()
    }

    fn keyspace(&self, id: KeyspaceId) -> Option<&OldKeyspace> {
        let is_it = |(keyspace, known): &&(OldKeyspace, OnceLock<_>)| {
            *known.get_or_init(|| keyspace.identify(&self.context)) == Some(id)
        };
        self.keyspaces.iter().find(is_it).map(|(keyspace, _)| keyspace)
    }
}
