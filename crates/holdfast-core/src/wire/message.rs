//! What nodes say to each other. These are plain values; [`crate::wire::format`] writes their bytes.
//!
//! Every message is idempotent, so a lost one is sent again and a doubled one does no harm. A reply
//! names the operation that asked; if that has ended, the reply is ignored.

use alloc::boxed::Box;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::types::announcement::{Announcement, PriorKnowledge};
use crate::types::context::Context;
use crate::types::fingerprint::{Digest, Fingerprint};
use crate::types::garbage::{GcReply, GcRequest};
use crate::types::ids::{BucketId, ChunkId, ClusterId, Dot, NodeId, Partition, Position, RequestId, Tick, VersionId};
use crate::types::place::Place;
use crate::types::record::Record;
use crate::types::storage::{ChunkHeader, Space};
use crate::types::version::VersionQuestion;
use crate::wire::layout_message::{LayoutReply, LayoutRequest};
use crate::wire::piece_message::{PieceReply, PieceRequest};
use crate::wire::pull_message::{PullReply, PullRequest};
use crate::wire::request::{Answer, ClientRequest, ObjectCount, WantedBodies};
use crate::wire::round_message::{RoundReply, RoundRequest};
use crate::wire::route_reply::RouteReply;
use crate::wire::salvage::Recollection;

pub(crate) use crate::wire::list_message::WalkPosition;
pub use crate::wire::list_message::{ShardCursor, ShardRows, ShardWalk, WalkEnd, WalkKind};

/// Builds the write that repairs a stale copy of a key.
pub(crate) fn repair_write(op: OpId, place: Place, record: Record, bodies: Vec<(Dot, Bytes)>) -> ReplicaWrite {
    let own_context = record.context().clone();
    ReplicaWrite {
        op,
        place,
        own_context,
        copy: RecordCopy { record, bodies },
        multipart: Vec::new(),
        purpose: WritePurpose::Repair,
        stands_for: Vec::new(),
        becomes_current: false,
    }
}

/// The id of an operation on the requesting node. It is unique across restarts, so a late reply cannot reach another
/// operation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct OpId(pub u64);

/// The header of every message between nodes. It also has fields that a receiver may not use today, because none can be
/// added later.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct MessageHeader {
    /// The sender's cluster. A message from another cluster is refused.
    pub cluster: ClusterId,
    pub era: u32,
    pub epoch: u64,
    /// The version of the bucket settings under which the request was admitted (rule B4), or 0 without a bucket.
    pub settings_version: u64,
    /// The id of the client's write, if the message belongs to one (rule D7).
    pub request: RequestId,
    /// When the message's content was read from a disk or sent by a client, in Unix milliseconds (rule G2).
    pub content_ms: u64,
    /// How long the sender will still wait for the reply, in milliseconds. 0 in replies.
    pub deadline_ms: u32,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Envelope {
    pub header: MessageHeader,
    pub message: Message,
}

/// A record with the body rows of its siblings.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RecordCopy {
    /// The whole record. A context without all its siblings would delete the missing ones (rule D3).
    pub record: Record,
    /// The siblings' body rows, by dot. All are included wherever a replica may need them.
    pub bodies: Vec<(Dot, Bytes)>,
}

impl RecordCopy {
    /// The size of the headers and bodies, in bytes. The rest of a record is small.
    pub(crate) fn bytes(&self) -> u64 {
        let headers = self
            .record
            .siblings()
            .iter()
            .flat_map(|sibling| &sibling.content.headers);
        let bodies = self.bodies.iter().map(|(_, body)| body.len());
        headers
            .map(|(name, value)| name.len() + value.len())
            .chain(bodies)
            .sum::<usize>() as u64
    }

    /// Merges another copy of the record, and keeps one body for each sibling that survives.
    pub(crate) fn merge(&mut self, other: Self) {
        self.record.merge(&other.record);
        self.bodies.extend(other.bodies);
        self.bodies.retain(|(dot, _)| self.record.find(*dot).is_some());
        self.bodies.sort_by_key(|(dot, _)| *dot);
        self.bodies.dedup_by_key(|(dot, _)| *dot);
    }
}

/// A message between nodes. `op` is always the operation of the node that sent the request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Message {
    /// A coordinator asks a home to merge a record.
    Write(ReplicaWrite),
    /// The answer to [`Self::Write`], sent once the record is synced.
    WriteReply {
        op: OpId,
        result: Result<WriteReceipt, Refusal>,
    },
    /// A coordinator asks a home for its copy of a key.
    Read {
        op: OpId,
        place: Place,
        /// Digest of the coordinator's copy. A home with an equal copy need not send it.
        known: Option<Digest>,
        bodies: WantedBodies,
        /// Whether the copy will be merged with others, so that a home that is refilling may answer with what it has.
        to_merge: bool,
        /// Set if the coordinator searches for the key's current version. The home answers [`ReadResult::Versions`].
        versions: Option<VersionQuestion>,
    },
    /// The answer to [`Self::Read`], with the home's copy of the key.
    ReadReply {
        op: OpId,
        result: Result<ReadResult, Refusal>,
    },
    /// A node that is not a home of the key forwards a write to a home, under the same request id (rule D7). A gateway
    /// forwards every request.
    Forward {
        op: OpId,
        /// The highest tick with which other homes may already have done the write. Zero if none had a go-ahead.
        granted_up_to: Tick,
        request: ClientRequest,
    },
    /// The answer to [`Self::Forward`]: what the coordinator would have told its own client.
    ForwardReply { op: OpId, answer: Answer },
    /// Asks a node to store a copy of a chunk.
    WriteChunk {
        op: OpId,
        header: ChunkHeader,
        body: Bytes,
        /// Homes that the receiver stands in for. Empty if it is a home itself (rule L6).
        stands_for: Vec<NodeId>,
    },
    /// The answer to [`Self::WriteChunk`], sent once the chunk is synced.
    WriteChunkReply { op: OpId, result: Result<(), Refusal> },
    /// Asks a node for a range of a chunk.
    ReadChunk {
        op: OpId,
        partition: Partition,
        id: ChunkId,
        from: u32,
        length: u32,
    },
    /// The answer to [`Self::ReadChunk`].
    ReadChunkReply {
        op: OpId,
        /// The bytes of the range, or [`Refusal::Absent`] if the node has no such chunk.
        result: Result<Bytes, Refusal>,
    },
    /// Asks a node for the rows in ranges of several index shards, for a listing.
    List {
        op: OpId,
        /// The prefix, delimiter and limits that apply to every shard.
        walk: ShardWalk,
        /// Where to begin in each shard, and the digest of the rows that the coordinator already has there.
        shards: Vec<ShardCursor>,
    },
    /// The answer to [`Self::List`]: the rows, shard by shard in the order of the request.
    ListReply {
        op: OpId,
        result: Result<Vec<ShardRows>, Refusal>,
    },
    /// Asks a home to merge rows of multipart uploads and their parts.
    WriteMultipart {
        op: OpId,
        rows: Vec<MultipartRow>,
        /// Whether the receiver refuses parts of an upload that it knows to be closed. False for repairs.
        check_open: bool,
    },
    /// The answer to [`Self::WriteMultipart`], sent once the rows are synced.
    WriteMultipartReply { op: OpId, result: Result<(), Refusal> },
    /// Asks a home for rows of multipart uploads and their parts.
    ReadMultipart {
        op: OpId,
        ranges: Vec<MultipartRange>,
        /// The most rows to return for each range.
        count_max: u32,
    },
    /// The answer to [`Self::ReadMultipart`]: each range's rows in request order, and whether it was cut short.
    ReadMultipartReply {
        op: OpId,
        result: Result<Vec<(Vec<MultipartRow>, bool)>, Refusal>,
    },
    /// Asks a node for the numbers of objects and bytes that a bucket has in the listed partitions.
    Count {
        op: OpId,
        bucket: BucketId,
        partitions: Vec<Partition>,
    },
    /// The answer to [`Self::Count`]: the sum over the requested partitions.
    CountReply {
        op: OpId,
        result: Result<ObjectCount, Refusal>,
    },
    /// Asks a node to compare its fingerprint of a range with the sender's (rule A1).
    Compare {
        op: OpId,
        what: ComparisonSubject,
        /// The first key of the compared range, inclusive.
        from: Vec<u8>,
        /// The end of the compared range, exclusive. Empty for the end of the keyspace.
        to: Vec<u8>,
        /// Fingerprint of the sender's rows that both nodes should hold.
        fingerprint: Fingerprint,
    },
    /// The answer to [`Self::Compare`]: that the range is equal, or what the receiver holds in it.
    CompareReply {
        op: OpId,
        result: Result<Comparison, Refusal>,
    },
    /// A home asks the forwarding node for a go-ahead before it begins a forwarded write (rule D7).
    GoAheadRequest {
        /// The operation of the node that asks for the go-ahead.
        op: OpId,
        /// The operation that forwarded the write, on the node that is asked for the go-ahead.
        forward: OpId,
        /// The highest tick that the home will issue for the write without asking for another go-ahead.
        up_to: Tick,
    },
    /// Grants a go-ahead for a limited time. A forwarding node that no longer waits for the write sends nothing.
    GoAheadGrant {
        /// The operation that asked for the go-ahead.
        op: OpId,
        /// The highest tick that the home may issue for the forwarded write.
        up_to: Tick,
    },
    /// A node announces its start, and asks whether the receiver knows of later starts (rule S1).
    Announce { op: OpId, said: Announcement },
    /// The answer to [`Self::Announce`], sent once the start is recorded on disk.
    Announced {
        op: OpId,
        known: PriorKnowledge,
        /// The random id of the answering node's present run.
        run: u64,
    },
    /// A gateway, which does not know the layout, asks for the route to a position on the ring.
    Find {
        op: OpId,
        to: Position,
        /// Nodes that did not answer the gateway, and that the reply should leave out.
        dead: Vec<NodeId>,
    },
    /// The answer to [`Self::Find`], with the route to the position.
    FindReply { op: OpId, route: RouteReply },
    /// A request of the garbage collector to a member (rule D10).
    GcRequest { op: OpId, ask: GcRequest },
    /// The answer to [`Self::GcRequest`].
    GcReply { op: OpId, result: Result<GcReply, Refusal> },
    /// A Paxos request of a round's coordinator to a home (rule C1).
    Round { op: OpId, ask: Box<RoundRequest> },
    /// The answer to [`Self::Round`], sent once the home has synced its state.
    RoundReply {
        op: OpId,
        result: Result<RoundReply, Refusal>,
    },
    /// A request that belongs to a layout change: a vote, a progress poll, or a move of data (rules L2 to L5).
    Layout { op: OpId, ask: Box<LayoutRequest> },
    /// The answer to [`Self::Layout`].
    LayoutReply {
        op: OpId,
        result: Result<LayoutReply, Refusal>,
    },
    /// A request about a piece of a coded chunk (rules E3 to E8).
    Piece { op: OpId, ask: Box<PieceRequest> },
    /// The answer to [`Self::Piece`].
    PieceReply { op: OpId, reply: Box<PieceReply> },
    /// An offer of records to a home, or that home's request for some of them (rule A3).
    Pull { op: OpId, ask: Box<PullRequest> },
    /// An answer to [`Self::Pull`].
    PullReply { op: OpId, reply: Box<PullReply> },
}

impl Message {
    /// Whether the message is a request that addresses its receiver as a home, a stand-in or a voter (rule
    /// L4). A forwarded request does not, because its receiver coordinates it in its own layout.
    pub(crate) fn needs_same_layout(&self) -> bool {
        if let Self::Piece { ask, .. } = self {
            return !matches!(**ask, PieceRequest::Read(_));
        }
        matches!(
            self,
            Self::Write(_)
                | Self::Read { .. }
                | Self::WriteChunk { .. }
                | Self::List { .. }
                | Self::WriteMultipart { .. }
                | Self::ReadMultipart { .. }
                | Self::Count { .. }
                | Self::Compare { .. }
                | Self::Announce { .. }
                | Self::GcRequest { .. }
                | Self::Round { .. }
                | Self::Layout { .. }
                | Self::Pull { .. }
        )
    }

    /// Whether the message carries records or rows that its receiver may write. Such a message
    /// expires (rule G2). A forwarded write does not, because the receiver asks for a go-ahead first
    /// (rule D7).
    #[must_use]
    pub(crate) fn carries_records(&self) -> bool {
        match self {
            Self::Layout { ask, .. } => matches!(**ask, LayoutRequest::Merge(_)),
            Self::PullReply { reply, .. } => matches!(**reply, PullReply::Records(_)),
            Self::Write(_)
            | Self::WriteMultipart { .. }
            | Self::ReadReply { .. }
            | Self::ReadMultipartReply { .. }
            | Self::Round { .. }
            | Self::RoundReply { .. } => true,
            _ => false,
        }
    }
}

/// A request to a home or stand-in to merge one record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplicaWrite {
    pub op: OpId,
    pub place: Place,
    /// The context that the put itself had seen, its dot included. The context in `copy` may have grown by a merge
    /// since (rule D4).
    pub own_context: Context,
    pub copy: RecordCopy,
    /// Rows of an upload that change in the same batch: completing an upload closes its row.
    pub multipart: Vec<MultipartRow>,
    /// Whether the write is a client's commit, a repair or a handoff. Deadlines apply only to a commit.
    pub purpose: WritePurpose,
    /// Homes that the receiver stands in for. Empty if it is a home itself (rule L6).
    pub stands_for: Vec<NodeId>,
    /// Whether the write must rank above all versions of its key, so the home reports any higher tick (rule V3).
    pub becomes_current: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WritePurpose {
    /// The write commits a client's request.
    Commit,
    /// The write repairs a stale or missing copy.
    Repair,
    /// A hint, delivered to the home that is owed it (rule H3).
    Handoff,
}

/// A home's answer to a write.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WriteReceipt {
    /// The context of the home's copy after the write.
    pub context: Context,
    /// The home's context before the write, if the home held siblings that the write had not seen (rule D4).
    pub beyond: Option<Context>,
    /// How many homes the node stood in for in the write that this receipt answers (rule H1).
    pub stands_for: u8,
    /// The highest tick among the key's versions, if the write lies below it (rule V3).
    pub higher: Option<Tick>,
}

/// A home's answer to a read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReadResult {
    /// The home has never had a record of the requested key.
    Absent,
    /// The home's record has the digest that the coordinator sent, so the home omits the record.
    Same,
    Copy(RecordCopy),
    Versions(VersionsHeld),
    /// What the member remembers of the key. Only a read with the id [`RECALL_READ`](crate::types::reserved::RECALL_READ)
    /// gets this answer.
    Recalled(Box<Recollection>),
}

/// What a node holds of a key's versions, as far as a [`VersionQuestion`] asks.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct VersionsHeld {
    /// The highest tick of the key, removed versions included.
    pub highest: Tick,
    /// The newest version with an id that is neither removed here nor skipped.
    pub newest: Option<VersionId>,
    /// The records of the `newest` version, of the null version, and of the versions that were asked for.
    pub copies: Vec<RecordCopy>,
}

impl VersionsHeld {
    pub(crate) fn record(&self, version: VersionId) -> Option<&Record> {
        let mut records = self.copies.iter().map(|copy| &copy.record);
        records.find(|record| record.version() == version)
    }
}

/// Why a node refused a request. The node has changed nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// The node's copy is damaged. That does not count as an answer, and never means *absent* (rule Q3).
    Damaged,
    /// The node does not have the requested chunk.
    Absent,
    Io,
    DiskFull,
    /// A tick in the request is more than 60 s ahead of the node's clock (rule S4).
    ClockRefused,
    UploadClosed,
    CommitDeadlinePassed,
    /// The node is not a home of this partition (rule L6).
    NotHome,
    /// The message contradicts itself: a body is missing or does not match its digest.
    Malformed,
    /// The node has too many requests in flight.
    Overloaded,
    /// The node has not finished the scan of its disk that follows a start (rule A2), or is pulling from the asker (rule A3).
    NotReadYet,
    /// The node abstains, because its disk may have forgotten acknowledged writes (rules S1, S2). It may still have
    /// stored what it was sent.
    Abstains,
    /// The bucket takes no new objects while a deletion checks that it is empty (rule B5).
    BucketDeleting,
    BucketDeleted,
    /// The bucket's versioning has changed since the settings of this write were read (rule V4).
    SettingsChanged,
    /// The version has had an object lock, so only a round may remove it (rule V8).
    Locked,
}

/// An encoded row of [`Space::Uploads`] or [`Space::Parts`]. `replica/rows/multipart.rs` merges its
/// value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MultipartRow {
    pub space: Space,
    pub key: Vec<u8>,
    pub value: Bytes,
}

/// A range of rows of multipart uploads or of their parts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MultipartRange {
    pub space: Space,
    pub from: Vec<u8>,
    pub to: Vec<u8>,
}

impl MultipartRange {
    /// The range, or an empty one if its ends are reversed, because a disk must not be asked for a reversed range.
    #[must_use]
    pub(crate) fn forward(&self) -> Self {
        Self {
            space: self.space,
            from: self.from.clone().min(self.to.clone()),
            to: self.to.clone(),
        }
    }
}

/// What a comparison covers: the rows of one keyspace, or chunks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ComparisonSubject {
    Rows(Space),
    /// The comparison covers chunks, whose keys are `[partition][part id][index]`, big endian.
    Chunks,
}

/// What a node holds in a range, compared with the sender's fingerprint.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Comparison {
    Equal,
    /// The range differs, and the node lists its rows because they are few, or the sender lacks many.
    Rows(RangeRows),
    /// The range differs, and is split into subranges, each with its exclusive end and its fingerprint, in order. A
    /// subrange that is damaged or was not read has an unknown fingerprint, and is asked about again.
    Pieces(Vec<(Vec<u8>, Fingerprint)>),
}

/// The keys and digests of the rows that a node holds in a range.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RangeRows {
    /// The keys and digests of all rows from the start of the range up to `to`.
    pub rows: Vec<(Vec<u8>, Digest)>,
    /// Where the list of rows ends, exclusive: at the end of the range, unless the list was cut short.
    pub to: Vec<u8>,
}
