//! A node's disk: the in-memory store, and a log of what each step wrote, for the checkers.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use holdfast_core::layout::LayoutStamp;
use holdfast_core::types::erasure::{Piece, PieceBody, PieceChecksums, PieceId, PieceRange};
use holdfast_core::types::garbage::OWED_PREFIX;
use holdfast_core::types::ids::{ChunkId, NodeId, PartId, Partition};
use holdfast_core::types::place::{Place, after_key, after_prefix, shard_prefix};
use holdfast_core::types::storage::{
    Batch, ChunkHeader, ChunkToken, IndexEntry, ReadError, ScrubRequest, Space, Storage, StoredChunk, Visit, WriteSeq,
};
use holdfast_core::wire::format::garbage::decode_garbage;
use holdfast_core::wire::format::hint::{decode_owed, row_in_hint};
use holdfast_core::wire::format::rows::{decode_manifest, decode_part};
use holdfast_store::MemoryStore;

use super::disk_history::{DiskHistory, PieceOperation};
use super::findings::{Findings, Item, damaged_items};
use super::read_watch::ReadWatch;
use super::worklists::WorklistLog;
use crate::observation::{RoundKey, RowChange, VersionRows, VoteChange, version_rows};
use crate::truth::row_history::RowHistory;

/// An in-memory store that logs its writes until somebody takes the log.
#[derive(Debug, Default)]
pub struct RecordingDisk {
    pub store: MemoryStore,
    pub reads: ReadWatch,
    pub(crate) past_rows: RowHistory,
    /// The disks that its machine had before, each as it was when it was replaced.
    pub(crate) predecessors: Vec<(MemoryStore, RowHistory)>,
    /// The stamp that its node had before the present step.
    pub stamp: Option<LayoutStamp>,
    /// The keys of all rows that have rotted on it.
    pub(crate) rotted: Vec<Vec<u8>>,
    pub(crate) findings: Findings,
    /// Whether a node has trusted it.
    pub(crate) was_trusted: bool,
    /// While it refills lost pieces: the members that have compared their chunks with it.
    pub(crate) compared_since_loss: Option<BTreeSet<NodeId>>,
    /// The chunks of which pending removals take pieces.
    pub(crate) dropping: Vec<(ChunkToken, Partition, ChunkId)>,
    /// The keys of the unreadable records that the present step has written over.
    pub(crate) replaced_rows: Vec<Vec<u8>>,
    /// The parts of the siblings that its node has replaced as a home. It owes a note of garbage for each (rule D10).
    pub(crate) replaced_parts: BTreeSet<PartId>,
    /// The keys of the body rows that the present step has read or written.
    pub(crate) touched_bodies: RefCell<Vec<Vec<u8>>>,
    /// The layout in which each body row was last read or written, unless that was the founding one.
    pub(crate) bodies_touched_in: BTreeMap<Vec<u8>, LayoutStamp>,
    /// The keys of the body rows that the present step has removed together with their record.
    pub(crate) dropped_bodies: Vec<Vec<u8>>,
    changes: Vec<RowChange>,
    /// The acceptor states that the present step has written.
    pub(crate) new_votes: Vec<VoteChange>,
    /// The promises that the present step has written, each with the versions that its key had at that moment.
    pub(crate) new_promises: Vec<(RoundKey, VersionRows)>,
    /// The acceptor states that earlier steps have written, until they are synced.
    pub(crate) unsynced_votes: Vec<VoteChange>,
    new_pieces: Vec<(ChunkId, PieceBody)>,
    /// The chunks of each pending removal, and the stamp under which it began.
    drops: BTreeMap<ChunkToken, (Vec<ChunkId>, LayoutStamp)>,
    /// A partition, and how many more listings of its chunks fail. Reads of single entries succeed.
    pub(crate) index_errors: Cell<Option<(Partition, u8)>>,
    chunk_operations: Vec<ChunkToken>,
    /// The piece of each pending read. A failed read says nothing about other pieces of the same chunk.
    pub(crate) pending_reads: BTreeMap<ChunkToken, PieceId>,
    removals: Vec<Vec<(Partition, ChunkId)>>,
    /// Chunks that the disk held when it was told to remove them, or when a fault took them.
    pub(crate) removed: BTreeSet<(Partition, ChunkId)>,
    /// The keys of all hints for chunks that it has had.
    hinted: BTreeSet<Vec<u8>>,
    pub(crate) worklists: WorklistLog,
    pub(crate) history: DiskHistory,
}

impl RecordingDisk {
    /// Begins a new log. The pieces of an old copy stay, and with them the knowledge of which came with a hint.
    pub(crate) fn replace_store(&mut self, store: MemoryStore) {
        let mut hinted = std::mem::take(&mut self.hinted);
        hinted.retain(|_| store.pieces().next().is_some());
        let mut predecessors = std::mem::take(&mut self.predecessors);
        predecessors.push((std::mem::take(&mut self.store), std::mem::take(&mut self.past_rows)));
        *self = Self {
            store,
            predecessors,
            hinted,
            worklists: std::mem::take(&mut self.worklists),
            ..Self::default()
        };
        let damaged = Vec::from_iter(damaged_items(&self.store, &Space::ALL));
        let has_rotten_piece = damaged.iter().any(|item| matches!(item, Item::Piece(_)));
        self.reads.note_damage(has_rotten_piece || self.store.has_damaged_table);
        // An old copy brings back the rows that had rotted when it was taken.
        for item in damaged {
            if let Item::Row(space, row) = item
                && self.store.damaged_block_in(space, &row, &after_key(&row)).is_none()
            {
                self.rotted.push(row);
            }
        }
    }

    #[must_use]
    pub fn chunk_header(&self, chunk: (Partition, ChunkId)) -> Option<ChunkHeader> {
        self.stored(chunk).map(|stored| stored.header)
    }

    /// The pieces of a chunk, damaged ones included.
    #[must_use]
    pub fn stored(&self, (partition, id): (Partition, ChunkId)) -> Option<StoredChunk> {
        let before = match id.index.checked_sub(1) {
            Some(index) => ChunkId { index, ..id },
            None => ChunkId {
                part: PartId(id.part.0.checked_sub(1)?),
                index: u32::MAX,
            },
        };
        self.store
            .chunks(partition, Some(before), 1)
            .ok()?
            .pop()
            .filter(|stored| stored.header.id == id)
    }

    #[must_use]
    pub fn has_had_chunk(&self, chunk: (Partition, ChunkId)) -> bool {
        self.removed.contains(&chunk) || self.chunk_header(chunk).is_some()
    }

    /// Whether the node took a chunk as a stand-in.
    #[must_use]
    pub fn was_hinted(&self, id: ChunkId) -> bool {
        self.hinted.iter().any(|key| names_chunk(key, id))
    }

    /// Whether a row of this shard has rotted, or lies in a damaged block. That fails a listing of the shard, and may fail a get.
    pub(crate) fn has_rotted(&self, place: &Place) -> bool {
        let shard = shard_prefix(place.partition, place.bucket, place.shard);
        let end = after_prefix(shard.clone());
        let has_block = |space| self.store.damaged_block_in(space, &shard, &end).is_some();
        self.rotted.iter().any(|row| row.starts_with(&shard)) || Space::ALL.into_iter().any(has_block)
    }

    /// Rows changed since the last call.
    pub fn take_changes(&mut self) -> Vec<RowChange> {
        std::mem::take(&mut self.changes)
    }

    /// Chunk removals requested since the last call.
    pub fn take_removals(&mut self) -> Vec<Vec<(Partition, ChunkId)>> {
        std::mem::take(&mut self.removals)
    }

    /// Pieces that were to be written since the last call.
    pub fn take_new_pieces(&mut self) -> Vec<(ChunkId, PieceBody)> {
        std::mem::take(&mut self.new_pieces)
    }

    /// The chunks of a removal that has ended, and the stamp under which it began.
    pub fn take_drop(&mut self, token: ChunkToken) -> Option<(Vec<ChunkId>, LayoutStamp)> {
        self.drops.remove(&token)
    }

    /// The ids of the parts that the manifests and the uploads on this disk reference.
    pub(crate) fn named_parts(&self) -> BTreeSet<PartId> {
        let manifests = (self.store.rows(Space::Bodies)).filter_map(|(_, body)| decode_manifest(body).ok());
        let uploaded = (self.store.rows(Space::Parts)).filter_map(|(_, row)| Some(decode_part(row).ok()?.part.part));
        let committed = manifests.flat_map(|manifest| manifest.parts).map(|part| part.id);
        committed.chain(uploaded).collect()
    }

    /// The parts that this disk's node has collected, and that absent members must still remove (rule X1).
    pub(crate) fn owed_parts(&self) -> BTreeSet<PartId> {
        let notes = (self.store.rows(Space::Dead)).filter(|(key, _)| key.starts_with(&OWED_PREFIX));
        let bodies = notes.filter_map(|(_, note)| decode_garbage(note).ok());
        bodies
            .flat_map(|body| body.manifest.parts)
            .map(|part| part.id)
            .collect()
    }

    /// Notes the parts of a body that goes while its record stays. In a handover the record goes, too.
    fn note_replaced_body(&mut self, body_key: &[u8], batch: &Batch) {
        let mut written = batch.changes.iter().filter(|(_, _, value)| value.is_some());
        if written.any(|(space, key, _)| *space == Space::Rows && body_key.starts_with(key))
            && let Ok(Some(body)) = self.store.get(Space::Bodies, body_key)
            && let Ok(manifest) = decode_manifest(body)
        {
            self.replaced_parts.extend(manifest.parts.iter().map(|part| part.id));
        }
    }

    fn begin_removal(&mut self, token: ChunkToken, chunks: &[(Partition, ChunkId)]) {
        self.chunk_operations.push(token);
        for chunk in chunks {
            self.dropping.push((token, chunk.0, chunk.1));
            self.removed.extend(self.chunk_header(*chunk).map(|_| *chunk));
        }
        let ids = chunks.iter().map(|(_, id)| *id).collect();
        self.drops
            .insert(token, (ids, self.stamp.unwrap_or(LayoutStamp::FOUNDING)));
    }

    /// Chunk operations requested since the last call.
    pub fn take_chunk_operations(&mut self) -> Vec<ChunkToken> {
        std::mem::take(&mut self.chunk_operations)
    }
}

/// Whether this key of a worklist is that of the chunk.
pub(crate) fn names_chunk(key: &[u8], id: ChunkId) -> bool {
    key.strip_suffix(&id.index.to_be_bytes())
        .is_some_and(|rest| rest.ends_with(&id.part.0.to_be_bytes()))
}

pub(crate) fn settled_homes(before: Option<&[u8]>, after: Option<&[u8]>) -> Vec<NodeId> {
    let owed = |row: Option<&[u8]>| row.and_then(|row| decode_owed(row).ok()).unwrap_or_default();
    let still = owed(after);
    owed(before).into_iter().filter(|home| !still.contains(home)).collect()
}

impl Storage for RecordingDisk {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, ReadError> {
        let row = self.store.get(space, key);
        self.reads.row(space, key, row.is_err());
        if row.is_err() {
            self.findings.note_failed_read(Item::Row(space, key.to_vec()));
        }
        if space == Space::Bodies {
            self.touched_bodies.borrow_mut().push(key.to_vec());
        }
        row
    }

    fn scan(
        &self,
        space: Space,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
    ) -> Result<(), ReadError> {
        self.reads.scan(&self.store, space, from, to, visit)
    }

    fn damaged_row(&self, space: Space, from: &[u8], to: &[u8]) -> Option<Vec<u8>> {
        self.store.damaged_row(space, from, to)
    }

    fn write(&mut self, batch: Batch) -> WriteSeq {
        let seq = WriteSeq(self.store.last_write().0 + 1);
        self.past_rows.note_batch(&self.store, seq, &batch);
        for (space, key, value) in &batch.changes {
            self.reads.written(*space, key);
            if *space == Space::Rows && value.is_some() && self.store.get(*space, key) == Err(ReadError::Corrupt) {
                self.replaced_rows.push(key.clone());
            }
            if *space == Space::Bodies && value.is_none() {
                self.note_replaced_body(key, &batch);
                let mut removed = batch.changes.iter().filter(|(_, _, value)| value.is_none());
                if removed.any(|(space, row, _)| *space == Space::Rows && key.starts_with(row)) {
                    self.dropped_bodies.push(key.clone());
                }
            } else if *space == Space::Bodies {
                self.touched_bodies.get_mut().push(key.clone());
            }
            if let (Space::Registers, Some(after)) = (space, value) {
                let vote = VoteChange::new(seq, key, self.store.get(*space, key), after);
                if let Some(round) = vote.as_ref().and_then(VoteChange::promise) {
                    self.new_promises.push((round, version_rows(&self.store, key)));
                }
                self.new_votes.extend(vote);
            }
            self.history.note_row(&self.store, *space, key, value.as_ref());
            self.worklists.note_row(&self.store, *space, key, value.as_deref());
            if *space == Space::ChunkHints {
                self.hinted.insert(key.clone());
            }
            if matches!(space, Space::Rows | Space::Hints | Space::Uploads) {
                let row = |value: Bytes| match space {
                    Space::Hints => row_in_hint(&value).ok().map(Bytes::copy_from_slice),
                    _ => Some(value),
                };
                let before = self.store.get(*space, key).ok().flatten();
                // A hint with a damaged body is given up once the homes are equal (rule H3).
                let is_body_damaged = || {
                    self.store
                        .scan(Space::HintBodies, key, &after_prefix(key.clone()), &mut |_, _| {
                            Visit::Next
                        })
                        .is_err()
                };
                let settled_homes = match space {
                    Space::Hints if value.is_none() && is_body_damaged() => Vec::new(),
                    Space::Hints => settled_homes(before.as_deref(), value.as_deref()),
                    _ => Vec::new(),
                };
                self.changes.push(RowChange {
                    seq,
                    space: *space,
                    key: key.clone(),
                    before: before.and_then(row),
                    after: value.clone().and_then(row),
                    settled_homes,
                });
            }
        }
        self.store.write(batch)
    }

    fn last_write(&self) -> WriteSeq {
        self.store.last_write()
    }

    fn has_lasting_damage(&self) -> bool {
        self.store.has_lasting_damage()
    }

    fn is_full(&self) -> bool {
        self.store.is_full()
    }

    fn is_nearly_full(&self) -> bool {
        self.store.is_nearly_full()
    }

    fn write_chunk(&mut self, token: ChunkToken, header: ChunkHeader, body: Bytes) {
        self.chunk_operations.push(token);
        let copy = PieceBody {
            piece: Piece::Copy,
            checksums: PieceChecksums::default(),
            bytes: body.clone(),
        };
        self.worklists.note_write(token, &header);
        self.history
            .begin(token, PieceOperation::Write(header.piece_id(Piece::Copy)));
        self.new_pieces.push((header.id, copy));
        self.store.write_chunk(token, header, body);
    }

    fn write_piece(&mut self, token: ChunkToken, header: ChunkHeader, body: PieceBody) {
        self.chunk_operations.push(token);
        self.worklists.note_write(token, &header);
        self.history
            .begin(token, PieceOperation::Write(header.piece_id(body.piece)));
        self.new_pieces.push((header.id, body.clone()));
        self.store.write_piece(token, header, body);
    }

    fn read_piece(&mut self, token: ChunkToken, range: PieceRange) {
        self.chunk_operations.push(token);
        self.pending_reads.insert(token, range.id);
        self.history.begin(token, PieceOperation::Read(range));
        self.store.read_piece(token, range);
    }

    fn read_chunk(&mut self, token: ChunkToken, partition: Partition, id: ChunkId, from: u32, length: u32) {
        self.chunk_operations.push(token);
        self.pending_reads.insert(token, PieceId::of_copy(partition, id));
        let range = PieceRange {
            id: PieceId::of_copy(partition, id),
            from,
            length,
            with_checksums: false,
        };
        self.history.begin(token, PieceOperation::Read(range));
        self.store.read_chunk(token, partition, id, from, length);
    }

    fn remove_chunks(&mut self, token: ChunkToken, chunks: Vec<(Partition, ChunkId)>) {
        self.begin_removal(token, &chunks);
        self.worklists.note_removal(&chunks);
        self.removals.push(chunks.clone());
        self.history.begin(
            token,
            PieceOperation::Collect(chunks.iter().map(|(_, id)| *id).collect()),
        );
        self.store.remove_chunks(token, chunks);
    }

    fn scrub_chunks(&mut self, token: ChunkToken, request: ScrubRequest) {
        self.chunk_operations.push(token);
        self.store.scrub_chunks(token, request);
    }

    fn remove_pieces(&mut self, token: ChunkToken, pieces: Vec<PieceId>) {
        let chunks: Vec<_> = pieces.iter().map(|id| (id.partition, id.chunk)).collect();
        self.begin_removal(token, &chunks);
        self.history.begin(token, PieceOperation::Drop(pieces.clone()));
        self.store.remove_pieces(token, pieces);
    }

    fn take_changed_entries(&mut self, token: ChunkToken) -> Option<Vec<IndexEntry>> {
        self.store.take_changed_entries(token)
    }

    fn chunks(
        &self,
        partition: Partition,
        after: Option<ChunkId>,
        count_max: usize,
    ) -> Result<Vec<StoredChunk>, ReadError> {
        if let Some((failing, left)) = self.index_errors.get()
            && failing == partition
            && count_max > 1
        {
            self.index_errors.set((left > 1).then(|| (failing, left - 1)));
            return Err(ReadError::Io);
        }
        let chunks = self.store.chunks(partition, after, count_max)?;
        let last = chunks.last().filter(|_| chunks.len() == count_max);
        self.reads.chunks(partition, after, last.map(|chunk| chunk.header.id));
        Ok(chunks)
    }
}
