//! The pieces of an old store. Its index finds them quickly, and the segments make up for what the index has lost.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::PathBuf;

use bytes::Bytes;
use holdfast_core::types::erasure::{ChecksumsDigest, Piece, PieceBody, PieceId};
use holdfast_core::types::ids::{ChunkId, Partition};
use holdfast_core::types::storage::{ChunkHeader, ReadError};

use super::{OldStore, RowLoss};
use crate::chunks::{ChunkLocation, SegmentNumber, index, read_whole, records_in};
use crate::piece::piece_id;
use crate::rows::KeyspaceId;

/// A piece that was found in an old store's index or segments. Only a read shows whether it is still intact.
#[derive(Clone, Debug)]
pub struct OldPiece(ChunkLocation);

impl OldPiece {
    #[must_use]
    pub const fn header(&self) -> &ChunkHeader {
        &self.0.header
    }

    #[must_use]
    pub const fn piece(&self) -> Piece {
        self.0.piece
    }

    #[must_use]
    pub const fn id(&self) -> PieceId {
        self.0.id()
    }

    #[must_use]
    pub const fn digest(&self) -> ChecksumsDigest {
        self.0.digest
    }

    #[must_use]
    pub fn body_bytes(&self) -> u32 {
        self.0.body_bytes()
    }
}

impl OldStore {
    /// All pieces: first those of the index, in the order of their ids, and then those that only a segment has.
    pub fn pieces(&self) -> impl Iterator<Item = OldPiece> {
        let indexed = self.entries(&index::entry_range(Partition(0), None).0);
        let unindexed = std::iter::once(()).flat_map(|()| self.unindexed().values().cloned());
        indexed.chain(unindexed).map(OldPiece)
    }

    #[must_use]
    pub fn pieces_of(&self, partition: Partition, chunk: ChunkId) -> Vec<OldPiece> {
        let first = piece_id(partition, chunk, Piece::Copy);
        let is_of_chunk = |found: &ChunkLocation| (found.header.partition, found.header.id) == (partition, chunk);
        let indexed = self.entries(&index::entry_key(first)).take_while(is_of_chunk);
        let unindexed = self.unindexed().range(first..).map(|(_, record)| record.clone());
        indexed.chain(unindexed.take_while(is_of_chunk)).map(OldPiece).collect()
    }

    /// Reads and verifies a whole piece.
    pub fn read_piece(&self, piece: &OldPiece) -> Result<PieceBody, ReadError> {
        read_whole(&self.files, &piece.0)
    }

    /// The indexed pieces whose segment file is missing or too short, each with the path of that file.
    pub(crate) fn cut_off_pieces(&self) -> impl Iterator<Item = (PathBuf, OldPiece)> {
        let mut lengths = BTreeMap::new();
        let entries = self.entries(&index::entry_range(Partition(0), None).0);
        entries.filter_map(move |entry| {
            let path = self.files.path(entry.segment);
            let length = (lengths.entry(entry.segment)).or_insert_with(|| path.metadata().map_or(0, |it| it.len()));
            (entry.body_end() > *length).then_some((path, OldPiece(entry)))
        })
    }

    /// The rows for a new chunk index over the same segments. Extents and untrusted seals are left out, so the next
    /// start computes the extents and scans the unsealed segments.
    pub(crate) fn index_rows(&self) -> impl Iterator<Item = (Bytes, Bytes)> {
        let extents = index::extent_range().0;
        let entries = self.rows_in(KeyspaceId::Chunks, &index::seal_range().1);
        // Decides last which segments count as fully indexed, as a failing disk may lose entries during the copy.
        let seals = std::iter::once(()).flat_map(|()| self.trusted_seals());
        (entries.take_while(move |(key, _)| *key < extents))
            .chain(seals.map(|number| (index::seal_key(number).into(), Bytes::new())))
    }

    /// The paths of the segment files.
    pub(crate) fn segment_paths(&self) -> Vec<PathBuf> {
        Vec::from_iter(self.segments().into_iter().map(|number| self.files.path(number)))
    }

    /// Lists the segments. If `read_dir` fails, it falls back to the segments that the index names and that still exist.
    fn segments(&self) -> Vec<SegmentNumber> {
        self.files.list().unwrap_or_else(|error| {
            if error.kind() != ErrorKind::NotFound {
                let what = format!("it cannot be listed ({error}), so only the files that the index names are read");
                self.context.findings.note(self.files.directory(), what, RowLoss::None);
            }
            let entries = self.entries(&index::entry_range(Partition(0), None).0);
            let named = BTreeSet::from_iter(entries.map(|entry| entry.segment));
            Vec::from_iter(named.into_iter().filter(|number| self.files.path(*number).exists()))
        })
    }

    fn entries<'a>(&'a self, from: &[u8]) -> impl Iterator<Item = ChunkLocation> + use<'a> {
        let end = index::entry_range(Partition(u16::MAX), None).1;
        let rows = (self.rows_in(KeyspaceId::Chunks, from)).take_while(move |(key, _)| *key < end);
        rows.filter_map(|(key, value)| index::decode_entry(&key, &value))
    }

    /// The full segment files whose entries in the chunk index are certainly all readable.
    fn trusted_seals(&self) -> BTreeSet<SegmentNumber> {
        let Some(keyspace) = self.keyspace(KeyspaceId::Chunks) else {
            return BTreeSet::new();
        };
        if !keyspace.has_only_intact_rows(KeyspaceId::Chunks, &self.context) {
            return BTreeSet::new();
        }
        let seals = self.rows_in(KeyspaceId::Chunks, &[]);
        let mut seals: BTreeSet<_> = (seals.map_while(|(key, value)| Some((index::sealed_segment(&key)?, value))))
            .filter_map(|(number, value)| (value != index::PARTLY_INDEXED).then_some(number))
            .collect();
        // Distrusts the first seal after each gap in the journal. Segments are filled one after another, so the entries
        // lost in the gap belong to that segment. The removal of an older segment's seal says nothing about that order.
        let mut gaps_seen = 0;
        for (number, row) in (keyspace.journal.iter()).map_while(|(key, row)| Some((index::sealed_segment(key)?, row)))
        {
            if row.stored.value.is_some() && row.gaps_before > gaps_seen {
                gaps_seen = row.gaps_before;
                seals.remove(&number);
            }
        }
        seals
    }

    fn unindexed(&self) -> &BTreeMap<PieceId, ChunkLocation> {
        self.unindexed.get_or_init(|| {
            let (sealed, segments) = (self.trusted_seals(), self.segments());
            let unsealed = segments.into_iter().filter(|number| !sealed.contains(number));
            let is_unindexed = |record: &ChunkLocation| {
                let key = index::entry_key(record.id());
                let entry = self.get_in(KeyspaceId::Chunks, &key);
                entry.and_then(|entry| index::decode_entry(&key, &entry)).as_ref() != Some(record)
            };
            let records = unsealed.flat_map(|number| records_in(&self.files, number));
            (records.filter(is_unindexed).map(|record| (record.id(), record))).collect()
        })
    }
}
