//! What the core asks of a disk. `holdfast-store` has a real engine and one in memory that loses
//! what was not synced. Both pass the same tests.
//!
//! Reads of rows are synchronous, since a coordinator reads and writes its own record in one step
//! (rule Q1). They do not wait for the disk, because the step has its rows loaded first
//! ([`crate::wire::load`]). Writes of rows are visible at once and durable later: the engine gathers
//! many into one sync, and then reports [`crate::node::Input::Synced`]. Chunks are large, so they
//! are read and written in the background.
//!
//! The reads track their caller, so that the simulator can name the one whose row was not loaded.

use alloc::vec::Vec;
use bytes::Bytes;

use crate::types::disk_class::DiskClass;
use crate::types::erasure::{ChecksumsDigest, Piece, PieceBody, PieceChecksums, PieceId, PieceRange};
use crate::types::ids::{BucketId, ChunkId, ObjectKey, Partition};

/// An ordered keyspace of the store. Its number is part of the disk format (docs/internals/format.md).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[repr(u8)]
pub enum Space {
    /// Facts about this node's data: actor, boot number, tick bound, format.
    Meta = 0,
    /// A row per key: the context, and the metadata of each sibling.
    Rows = 1,
    /// A row per small body or manifest, keyed by the dot of its sibling.
    Bodies = 2,
    /// A row per multipart upload, keyed by its object's key and the upload id.
    Uploads = 3,
    /// A row per uploaded part, keyed by its upload and the part number.
    Parts = 4,
    /// The numbers of objects and bytes, per partition and bucket.
    Counts = 5,
    /// A row per key that this node holds as a hint: the homes that are owed the key, and its record (rule H1).
    Hints = 6,
    /// Small bodies of hinted records, keyed like [`Space::Bodies`].
    HintBodies = 7,
    /// A row per chunk that this node holds as a hint, which lists the homes that are owed the chunk.
    ChunkHints = 8,
    /// A row per dead body that a sibling or upload left behind here, until its chunks are gone (rule D10).
    Dead = 9,
    /// A row per key that has had a round: its [`crate::types::paxos::AcceptorState`] (rule C1).
    /// The disk and the reports to operators call that a *register*.
    Registers = 10,
    /// A row per key whose last accepted proposal is not committed on this node. The row holds that proposal.
    Proposals = 11,
    /// A row per request that a round has decided lately, keyed by its object's key (rule C8).
    Receipts = 12,
    /// The index of versions, which each node derives from its [`Space::Rows`] (rule V3).
    Versions = 13,
    /// The index of versions that a node derives from its [`Space::Hints`].
    HintVersions = 14,
    /// An empty row per chunk of which this disk may hold a stray (rule E6), keyed like [`Space::ChunkHints`].
    Strays = 15,
}

impl Space {
    pub const ALL: [Self; 16] = [
        Self::Meta,
        Self::Rows,
        Self::Bodies,
        Self::Uploads,
        Self::Parts,
        Self::Counts,
        Self::Hints,
        Self::HintBodies,
        Self::ChunkHints,
        Self::Dead,
        Self::Registers,
        Self::Proposals,
        Self::Receipts,
        Self::Versions,
        Self::HintVersions,
        Self::Strays,
    ];
}

/// The space that a store leaves free by default: 1 % of the disk, but from 512 MiB to 10 GiB. On disks below 5 GiB it is
/// a tenth, or nothing would fit on them.
#[must_use]
pub fn default_reserve_bytes(total_bytes: u64) -> u64 {
    ((total_bytes / 100).clamp(RESERVE_BYTES_MIN, RESERVE_BYTES_MAX)).min(total_bytes / 10)
}

/// The space that a witness keeps free of chunks, so that records still fit while it stands in for a server (rule W3): a
/// tenth of the disk, and at least twice the usual reserve.
#[must_use]
pub fn witness_reserve_bytes(total_bytes: u64) -> u64 {
    (total_bytes / 10).max(2 * default_reserve_bytes(total_bytes))
}

/// The minimum of free space that a store keeps by default, except on small disks.
pub const RESERVE_BYTES_MIN: u64 = 512 << 20;
/// The cap of the default reserve. Without it, a large disk that others have nearly filled would refuse a small object.
const RESERVE_BYTES_MAX: u64 = 10 << 30;

/// Changes that become visible together, and durable together or not at all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    /// The batch's changes as `(space, key, value)`. `None` removes the row. A later change of the same key wins.
    pub changes: Vec<(Space, Vec<u8>, Option<Bytes>)>,
}

impl Batch {
    pub fn put(&mut self, space: Space, key: Vec<u8>, value: impl Into<Bytes>) {
        self.changes.push((space, key, Some(value.into())));
    }

    pub fn remove(&mut self, space: Space, key: Vec<u8>) {
        self.changes.push((space, key, None));
    }
}

/// The sequence number of a batch since the node's start. The first is 1.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct WriteSeq(pub u64);

/// Names a chunk operation that runs in the background. The core chooses it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ChunkToken(pub u64);

impl ChunkToken {
    #[must_use]
    pub const fn class(self) -> DiskClass {
        DiskClass::of_token(self.0)
    }
}

/// Why a row or chunk could not be read. Absence is not an error, but an answer (rule Q3).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReadError {
    /// The checksum does not match. The row or chunk is damaged, not absent.
    Corrupt,
    Io,
    /// The disk's queue is full. Only a load of rows and the read of a chunk give this error.
    Overloaded,
}

/// Why a chunk could not be written. Nothing is left that a reader could find.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ChunkWriteError {
    DiskFull,
    Io,
    Overloaded,
    /// The bytes of a piece do not match the checksums that came with them, or the disk holds that piece with
    /// another list of checksums (rule E4).
    Mismatch,
}

/// What a visitor of [`Storage::scan`] wants next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Visit {
    Next,
    /// Continues the scan at the first row at or after this key, which must sort after the present row's key.
    SeekTo(Vec<u8>),
    Stop,
}

/// The header of a chunk on disk. It suffices to tell garbage from live data, without any other record (rule D9).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChunkHeader {
    pub id: ChunkId,
    /// The partition that the chunk's own position on the ring falls into.
    pub partition: Partition,
    /// The object that the chunk was written for.
    pub owner: ObjectKey,
    /// Length of the whole chunk in bytes, also in the header of a fragment.
    pub length: u32,
    /// The deadline for committing a sibling that refers to the chunk's part, in Unix milliseconds (rule D10).
    pub commit_deadline_ms: u64,
}

impl ChunkHeader {
    #[must_use]
    pub const fn entry(&self, piece: Piece, digest: ChecksumsDigest) -> IndexEntry {
        IndexEntry {
            id: self.piece_id(piece),
            bucket: self.owner.bucket,
            chunk_length: self.length,
            digest,
        }
    }

    #[must_use]
    pub const fn piece_id(&self, piece: Piece) -> PieceId {
        PieceId {
            partition: self.partition,
            chunk: self.id,
            piece,
        }
    }
}

/// A chunk's header, with the pieces of the chunk that a disk holds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredChunk {
    pub header: ChunkHeader,
    /// The stored pieces, ascending: at least one, and several only while the chunk moves or is converted.
    pub pieces: Vec<StoredPiece>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StoredPiece {
    pub piece: Piece,
    pub digest: ChecksumsDigest,
}

/// The fields of a piece's entry in the chunk index that fingerprints cover.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct IndexEntry {
    pub id: PieceId,
    pub bucket: BucketId,
    pub chunk_length: u32,
    pub digest: ChecksumsDigest,
}

impl StoredChunk {
    pub fn entries(&self) -> impl Iterator<Item = IndexEntry> {
        self.pieces
            .iter()
            .map(|stored| self.header.entry(stored.piece, stored.digest))
    }

    /// The digest of a piece's checksums, if the disk holds that piece.
    #[must_use]
    pub fn digest_of(&self, piece: Piece) -> Option<ChecksumsDigest> {
        let stored = self.pieces.iter().find(|stored| stored.piece == piece)?;
        Some(stored.digest)
    }

    #[must_use]
    pub fn holds(&self, piece: Piece) -> bool {
        self.digest_of(piece).is_some()
    }
}

/// The result of reading a range of a piece.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PieceSlice {
    pub bytes: Bytes,
    pub chunk_length: u32,
    pub digest: ChecksumsDigest,
    /// The chunk's header and the piece's checksums, if [`PieceRange::with_checksums`] was set.
    pub record: Option<(ChunkHeader, PieceChecksums)>,
}

/// How far a scrub of pieces has come. The core stores it, and only the disk interprets it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ScrubPosition {
    /// The next segment file to scrub. All earlier ones have been read.
    pub segment: u32,
    /// The segment files that may be damaged, and whose pieces are yet to be reported as suspects, ascending.
    pub doubtful: Vec<u32>,
}

/// Asks for the next step of a scrub.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ScrubRequest {
    pub from: ScrubPosition,
    /// Whether this step begins a scrub, so that the disk discards its state from earlier steps.
    pub is_first: bool,
    pub partition_count: usize,
}

/// The result of one step of a scrub.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ScrubFindings {
    /// Pieces that the scrub suspects to be damaged or missing. Reading each one settles that.
    pub suspects: Vec<(ChunkHeader, Piece)>,
    /// How many pieces this step of the scrub has checked. `piece_bytes` counts their bytes.
    pub pieces: u64,
    pub piece_bytes: u64,
    /// All bytes that the disk has read in this step of the scrub.
    pub read_bytes: u64,
    /// The number of unreadable ranges in the chunk index, whose pieces are thus unknown.
    pub unreadable_ranges: u64,
    /// The position at which the scrub continues, or `None` if it is over.
    pub next: Option<ScrubPosition>,
}

/// One node's disk, as the core sees it.
pub trait Storage {
    /// The row at `key`, including writes that are not synced yet.
    #[track_caller]
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, ReadError>;

    /// Visits the rows with `from <= key < to` in key order, including writes that are not synced
    /// yet.
    #[track_caller]
    fn scan(
        &self,
        space: Space,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
    ) -> Result<(), ReadError>;

    /// The key of the first row with `from <= key < to`, if that row is damaged and the disk can
    /// tell its key.
    fn damaged_row(&self, space: Space, from: &[u8], to: &[u8]) -> Option<Vec<u8>>;

    /// Makes a batch visible now and durable soon. `Input::Synced` with the returned number or a higher one reports
    /// that it is durable. If the disk fails, the node stops; a failure is never reported as success.
    fn write(&mut self, batch: Batch) -> WriteSeq;

    /// The number of the last batch since the node's start, or 0. Its sync implies that of all earlier writes.
    fn last_write(&self) -> WriteSeq;

    /// Whether the free space has fallen to the reserve. A full disk refuses new data, but accepts deletions.
    fn is_full(&self) -> bool;

    /// Whether the disk is full, or has less than [`witness_reserve_bytes`] free. A witness then refuses chunks.
    fn is_nearly_full(&self) -> bool {
        self.is_full()
    }

    /// Whether half of the free-space reserve is used up. Then repairs are refused too, as deletions need the rest.
    fn is_exhausted(&self) -> bool {
        false
    }

    /// Whether the disk is too full even for a deletion. A disk without room for its own journal stops the node.
    fn refuses_deletions(&self) -> bool {
        false
    }

    /// Whether a read has met damage that writing the rows again cannot remove, such as a damaged block of a table.
    /// Scans of that range keep failing until the rows are set aside (rule R3).
    fn has_lasting_damage(&self) -> bool {
        false
    }

    /// Writes a copy of a chunk in the background. `Input::ChunkWritten` with this token follows once it is
    /// durable. Writing a copy that exists intact succeeds and changes nothing.
    fn write_chunk(&mut self, token: ChunkToken, header: ChunkHeader, body: Bytes);

    /// Like [`Self::write_chunk`], for a piece whose checksums are known. Bytes that do not match them are
    /// refused, and so is a piece that exists with another list of the chunk's checksums. A damaged piece is
    /// replaced, and so is parity whose own checksums differ (rule E4).
    fn write_piece(&mut self, token: ChunkToken, header: ChunkHeader, body: PieceBody);

    /// Reads `[from, from + length)` of a copy in the background. `Input::ChunkRead` with this
    /// token follows. `Ok(None)`: there is no such copy. A range beyond the end is cut short.
    /// Every byte returned has passed its checksum.
    fn read_chunk(&mut self, token: ChunkToken, partition: Partition, id: ChunkId, from: u32, length: u32);

    /// Like [`Self::read_chunk`], for any piece. `Input::PieceRead` with this token follows.
    fn read_piece(&mut self, token: ChunkToken, range: PieceRange);

    /// Removes all pieces of these chunks in the background, and frees their space. `Input::ChunksRemoved` with
    /// this token follows. After that they cannot be read, and once a later batch is durable none comes
    /// back. A chunk that does not exist is no error.
    fn remove_chunks(&mut self, token: ChunkToken, chunks: Vec<(Partition, ChunkId)>);

    /// Like [`Self::remove_chunks`], but the other pieces of these chunks stay.
    fn remove_pieces(&mut self, token: ChunkToken, pieces: Vec<PieceId>);

    /// The index entries that a chunk write has added, or a removal has removed. The store keeps them from its report
    /// of that operation until this call. `None` if it cannot tell, as after a failure, damage or a replacement.
    fn take_changed_entries(&mut self, _token: ChunkToken) -> Option<Vec<IndexEntry>> {
        None
    }

    /// Scrubs the next pieces in the order in which they lie on the disk. `Input::ChunksScrubbed` with this token
    /// follows, and must arrive before the next call.
    fn scrub_chunks(&mut self, token: ChunkToken, request: ScrubRequest);

    /// Up to `count_max` chunks of a partition with ids above `after`, in the order of their ids, each with
    /// all its pieces.
    #[track_caller]
    fn chunks(
        &self,
        partition: Partition,
        after: Option<ChunkId>,
        count_max: usize,
    ) -> Result<Vec<StoredChunk>, ReadError>;
}
