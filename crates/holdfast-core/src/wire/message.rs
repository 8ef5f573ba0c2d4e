//! What nodes say to each other. These are plain values; [`crate::wire::format`] writes their bytes.
//!
//! Every message is idempotent, so a lost one is sent again and a doubled one does no harm. A reply
//! names the operation that asked; if that has ended, the reply is ignored.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use bytes::Bytes;
use core::cmp::{Ordering, Reverse};

use crate::types::announcement::{Announcement, PriorKnowledge};
use crate::types::context::Context;
use crate::types::fingerprint::{Digest, Fingerprint};
use crate::types::garbage::{GcReply, GcRequest};
use crate::types::ids::{BucketId, ChunkId, ClusterId, Dot, NodeId, Partition, Position, RequestId, Tick, VersionId};
use crate::types::place::Place;
use crate::types::record::Record;
use crate::types::storage::{ChunkHeader, Space};
use crate::types::version::{VersionQuestion, VersionRank};
use crate::wire::format::encoded::EncodedRecord;
use crate::wire::layout_message::{LayoutReply, LayoutRequest};
use crate::wire::piece_message::{PieceReply, PieceRequest};
use crate::wire::request::{Answer, ClientRequest, ObjectCount, WantedBodies};
use crate::wire::round_message::{RoundReply, RoundRequest};
use crate::wire::route_reply::RouteReply;
use crate::wire::salvage::Recollection;

/// A write that makes a stale copy equal.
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

/// An operation of the node that asks. Unique across restarts, so a late reply finds no other
/// operation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct OpId(pub u64);

/// What every message carries, whether its receiver uses it today or not. Room that is missing here
/// cannot be added later.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct MessageHeader {
    /// A message from another cluster is refused.
    pub cluster: ClusterId,
    pub era: u32,
    pub epoch: u64,
    /// Version of the bucket settings that the request was judged by (rule B4); 0 if it concerns no
    /// bucket.
    pub settings_version: u64,
    /// The client's write, if there is one (rule D7).
    pub request: RequestId,
    /// When the content was read from a disk or sent by a client, in Unix milliseconds (rule G2).
    pub content_ms: u64,
    /// How long the sender will still wait, in milliseconds; 0 in replies.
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
    /// The whole record, never less (rule D3).
    pub record: Record,
    /// Body rows by dot: all of them where a replica may need them.
    pub bodies: Vec<(Dot, Bytes)>,
}

impl RecordCopy {
    /// Merges another copy, and keeps one body for each sibling that lives.
    pub(crate) fn merge(&mut self, other: Self) {
        self.record.merge(&other.record);
        self.bodies.extend(other.bodies);
        self.bodies.retain(|(dot, _)| self.record.find(*dot).is_some());
        self.bodies.sort_by_key(|(dot, _)| *dot);
        self.bodies.dedup_by_key(|(dot, _)| *dot);
    }
}

/// What nodes say. `op` is always the operation of the node that asked.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Message {
    /// A coordinator asks a home to merge a record.
    Write(ReplicaWrite),
    /// The answer, once the record is synced.
    WriteReply {
        op: OpId,
        result: Result<WriteReceipt, Refusal>,
    },
    /// A coordinator asks a home for its copy.
    Read {
        op: OpId,
        place: Place,
        /// Digest of the coordinator's copy. A home with an equal copy need not send it.
        known: Option<Digest>,
        bodies: WantedBodies,
        /// The copy will be merged with others. So a home that is filling a lost disk may answer
        /// with what it has.
        to_merge: bool,
        /// The coordinator looks for the key's current version, and gets [`ReadResult::Versions`].
        versions: Option<VersionQuestion>,
    },
    /// A home's copy.
    ReadReply {
        op: OpId,
        result: Result<ReadResult, Refusal>,
    },
    /// A node that is not a home of the key forwards a write to one that is, under the same request
    /// id (rule D7). A gateway forwards everything.
    Forward {
        op: OpId,
        /// Other homes may have done the write already, with ticks up to this one. Zero: no other
        /// home had a go-ahead.
        granted_up_to: Tick,
        request: ClientRequest,
    },
    /// What the coordinator would have told its own client.
    ForwardReply { op: OpId, answer: Answer },
    /// Store a chunk.
    WriteChunk {
        op: OpId,
        header: ChunkHeader,
        body: Bytes,
        /// Homes that the receiver stands in for. Empty if it is a home itself (rule L6).
        stands_for: Vec<NodeId>,
    },
    /// The answer, once the chunk is synced.
    WriteChunkReply { op: OpId, result: Result<(), Refusal> },
    /// Read a range of a chunk.
    ReadChunk {
        op: OpId,
        partition: Partition,
        id: ChunkId,
        from: u32,
        length: u32,
    },
    /// The bytes.
    ReadChunkReply {
        op: OpId,
        /// [`Refusal::Absent`] if there is no such chunk here.
        result: Result<Bytes, Refusal>,
    },
    /// Read ranges of several index shards.
    List {
        op: OpId,
        /// What is wanted of every shard.
        walk: ShardWalk,
        /// Where to begin in each shard, and what the coordinator has of it already.
        shards: Vec<ShardCursor>,
    },
    /// The rows, shard by shard in the order of the request.
    ListReply {
        op: OpId,
        result: Result<Vec<ShardRows>, Refusal>,
    },
    /// Merge rows of uploads and their parts.
    WriteMultipart {
        op: OpId,
        rows: Vec<MultipartRow>,
        /// Refuse parts of an upload that is closed here. Off for repairs.
        check_open: bool,
    },
    /// The answer, once the rows are synced.
    WriteMultipartReply { op: OpId, result: Result<(), Refusal> },
    /// Read rows of uploads and their parts.
    ReadMultipart {
        op: OpId,
        ranges: Vec<MultipartRange>,
        /// Rows per range.
        count_max: u32,
    },
    /// The rows, range by range in the order of the request, and whether each was cut short.
    ReadMultipartReply {
        op: OpId,
        result: Result<Vec<(Vec<MultipartRow>, bool)>, Refusal>,
    },
    /// Objects and bytes of a bucket in some partitions.
    Count {
        op: OpId,
        bucket: BucketId,
        partitions: Vec<Partition>,
    },
    /// The sum.
    CountReply {
        op: OpId,
        result: Result<ObjectCount, Refusal>,
    },
    /// Do you hold the same in this range? (rule A1)
    Compare {
        op: OpId,
        what: ComparisonSubject,
        /// First key, inclusive.
        from: Vec<u8>,
        /// Last key, exclusive. Empty: the end of the space.
        to: Vec<u8>,
        /// Fingerprint of the sender's rows that both nodes should hold.
        fingerprint: Fingerprint,
    },
    /// Yes, or what the receiver holds there.
    CompareReply {
        op: OpId,
        result: Result<Comparison, Refusal>,
    },
    /// May I do the write that you forwarded to me? (rule D7)
    GoAheadRequest {
        /// The operation of the node that asks for the go-ahead.
        op: OpId,
        /// The operation that forwarded the write.
        forward: OpId,
        /// The highest tick that the node will issue for it without asking again.
        up_to: Tick,
    },
    /// Yes, for a while. A node that no longer waits for the write sends nothing.
    GoAheadGrant {
        /// The operation that asked for the go-ahead.
        op: OpId,
        /// The highest tick that may be issued.
        up_to: Tick,
    },
    /// This node has started (rule S1). Do you know of later starts?
    Announce { op: OpId, said: Announcement },
    /// The answer, once the start is noted on disk.
    Announced {
        op: OpId,
        known: PriorKnowledge,
        /// The run of the node that answers.
        run: u64,
    },
    /// Which way to a position? Asked by a gateway, which does not know the layout.
    Find {
        op: OpId,
        to: Position,
        /// Nodes that did not answer the gateway, and should not be named again.
        dead: Vec<NodeId>,
    },
    /// The way.
    FindReply { op: OpId, route: RouteReply },
    /// A node that collects garbage asks a member (rule D10).
    GcRequest { op: OpId, ask: GcRequest },
    /// The answer.
    GcReply { op: OpId, result: Result<GcReply, Refusal> },
    /// A step of a round (rule C1).
    Round { op: OpId, ask: Box<RoundRequest> },
    /// The answer, once the step is synced.
    RoundReply {
        op: OpId,
        result: Result<RoundReply, Refusal>,
    },
    /// A step in a change of the layout (rules L2 to L5).
    Layout { op: OpId, ask: Box<LayoutRequest> },
    /// The answer.
    LayoutReply {
        op: OpId,
        result: Result<LayoutReply, Refusal>,
    },
    /// A request about a piece of a coded chunk (rules E3 to E8).
    Piece { op: OpId, ask: Box<PieceRequest> },
    /// The answer.
    PieceReply { op: OpId, reply: Box<PieceReply> },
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
        )
    }

    /// Whether the message carries records or rows that its receiver may write. Such a message
    /// expires (rule G2). A forwarded write does not, because the receiver asks for a go-ahead first
    /// (rule D7).
    #[must_use]
    pub(crate) fn carries_records(&self) -> bool {
        if let Self::Layout { ask, .. } = self {
            return matches!(**ask, LayoutRequest::Merge(_));
        }
        matches!(
            self,
            Self::Write(_)
                | Self::WriteMultipart { .. }
                | Self::ReadReply { .. }
                | Self::ReadMultipartReply { .. }
                | Self::Round { .. }
                | Self::RoundReply { .. }
        )
    }
}

/// A write of one record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplicaWrite {
    pub op: OpId,
    pub place: Place,
    /// What the put itself knew, its dot included. The context in `copy` may have grown by a merge
    /// since (rule D4).
    pub own_context: Context,
    pub copy: RecordCopy,
    /// Rows of an upload that change in the same batch: completing an upload closes its row.
    pub multipart: Vec<MultipartRow>,
    /// Only a commit is bound by deadlines.
    pub purpose: WritePurpose,
    /// Homes that the receiver stands in for. Empty if it is a home itself (rule L6).
    pub stands_for: Vec<NodeId>,
    /// The write must rank above all versions of its key, so the home reports any higher tick that it has (rule V3).
    pub becomes_current: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WritePurpose {
    /// A client's write.
    Commit,
    /// A repair of a stale or missing copy.
    Repair,
    /// A hint, delivered to the home that is owed it (rule H3).
    Handoff,
}

/// A home's answer to a write.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WriteReceipt {
    /// The context of the copy after the write.
    pub context: Context,
    /// The whole context from before, if the copy held siblings that the write did not know (rule
    /// D4).
    pub beyond: Option<Context>,
    /// How many homes the node stood in for, in the message that it answers (rule H1).
    pub stands_for: u8,
    /// The highest tick among the key's versions, if the write lies below it (rule V3).
    pub higher: Option<Tick>,
}

/// A home's answer to a read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReadResult {
    /// The home has never had this key.
    Absent,
    /// The home's record has the digest that was named.
    Same,
    Copy(RecordCopy),
    Versions(VersionsHeld),
    /// What the member remembers of the key. Only a read with the id [`RECALL_READ`](crate::wire::request::RECALL_READ)
    /// gets this answer, so earlier releases never receive it.
    Recalled(Box<Recollection>),
}

/// What a node holds of a key's versions, as far as a [`VersionQuestion`] asks.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct VersionsHeld {
    /// The highest tick of the key, removed versions included.
    pub highest: Tick,
    /// The newest version with an id that is neither removed here nor skipped.
    pub newest: Option<VersionId>,
    /// The records of that version, of the null version, and of those that were asked for.
    pub copies: Vec<RecordCopy>,
}

impl VersionsHeld {
    pub(crate) fn record(&self, version: VersionId) -> Option<&Record> {
        let mut records = self.copies.iter().map(|copy| &copy.record);
        records.find(|record| record.version() == version)
    }
}

/// Why a node did not do what it was asked. It has changed nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// The copy is damaged. That is not an answer, and never means *absent* (rule Q3).
    Damaged,
    /// There is no such chunk here.
    Absent,
    Io,
    DiskFull,
    /// A tick is more than 60 s ahead of the node's clock (rule S4).
    ClockRefused,
    UploadClosed,
    CommitDeadlinePassed,
    /// The node is not a home of this partition (rule L6).
    NotHome,
    /// The message contradicts itself: a body is missing or does not match its digest.
    Malformed,
    /// Too much is in flight.
    Overloaded,
    /// The disk has not been read through since the start (rule A2).
    NotReadYet,
    /// The disk may have forgotten acknowledged writes (rules S1, S2). What the node was sent to
    /// store, it may have stored.
    Abstains,
    /// The bucket takes no new objects while a deletion checks that it is empty (rule B5).
    BucketDeleting,
    BucketDeleted,
    /// The bucket's versioning has changed since the settings of this write were read (rule V4).
    SettingsChanged,
    /// Only a round may remove this version (rule V8).
    Locked,
}

/// What is wanted of each index shard (rule Q4).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShardWalk {
    pub bucket: BucketId,
    /// Only keys with this prefix.
    pub prefix: String,
    /// Keys with this string after the prefix are grouped, and one live key stands for its group.
    /// Empty: no groups.
    pub delimiter: String,
    /// Live keys and groups wanted per shard.
    pub live_max: u32,
    /// The most rows to scan per shard, deleted ones included.
    pub rows_max: u32,
    pub kind: WalkKind,
    /// A walk that returns no rows may have skipped tombstones (rule X3). Only for [`WalkKind::Records`].
    pub skips_runs: bool,
}

/// Which records a walk returns.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WalkKind {
    /// The one record of each key, in a bucket without versions.
    Records,
    /// The newest version or marker of each key.
    Current,
    /// All versions and markers of each key, from new to old. Each of them counts as live.
    Versions,
}

/// Where to begin in a shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShardCursor {
    pub shard: u16,
    pub partition: Partition,
    /// First key, inclusive.
    pub from: String,
    /// What the coordinator has of this range already: where it ends, and its digest. If the
    /// receiver's digest is equal, it sends no rows.
    pub known: Option<(WalkEnd, Digest)>,
    /// The versions of the first key begin below this rank.
    pub below: Option<VersionRank>,
    /// Keys on which the walks of the copies differ. If there are any, the node answers these and does not walk.
    pub questions: Vec<(String, VersionQuestion)>,
}

/// Where a walk ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WalkEnd {
    /// At this version of a key, inclusive. There may be older ones.
    Within(String, VersionRank),
    /// At this key, inclusive. There may be more.
    Cut(String),
    /// At the end of the prefix.
    Exhausted,
}

/// The sort key of a walk: by key, then from new to old. A position without a rank follows all versions of its key.
pub(crate) type WalkPosition<'a> = (&'a str, Reverse<Option<VersionRank>>);

impl WalkEnd {
    /// The end of a walk whose last row is at this position.
    pub(crate) fn at((key, Reverse(rank)): WalkPosition<'_>) -> Self {
        rank.map_or_else(|| Self::Cut(key.into()), |rank| Self::Within(key.into(), rank))
    }

    /// `None`: the walk is exhausted.
    pub(crate) fn position(&self) -> Option<WalkPosition<'_>> {
        match self {
            Self::Within(key, rank) => Some((key, Reverse(Some(*rank)))),
            Self::Cut(key) => Some((key, Reverse(None))),
            Self::Exhausted => None,
        }
    }

    pub(crate) fn includes(&self, position: WalkPosition<'_>) -> bool {
        self.position().is_none_or(|last| position <= last)
    }
}

impl Ord for WalkEnd {
    fn cmp(&self, other: &Self) -> Ordering {
        let (own, theirs) = (self.position(), other.position());
        (own.is_none(), own).cmp(&(theirs.is_none(), theirs))
    }
}

impl PartialOrd for WalkEnd {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// What a shard holds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ShardRows {
    /// The digest in the request is right.
    Same,
    Rows {
        /// Every row that was scanned, deleted ones included, in key order. Of a group, nothing after its
        /// first live row.
        rows: Vec<(String, EncodedRecord)>,
        end: WalkEnd,
    },
    /// The answers to [`ShardCursor::questions`], in their order.
    Versions(Vec<VersionsHeld>),
}

/// An encoded row of [`Space::Uploads`] or [`Space::Parts`]. `replica/rows/multipart.rs` merges its
/// value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MultipartRow {
    pub space: Space,
    pub key: Vec<u8>,
    pub value: Bytes,
}

/// A range of such rows.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MultipartRange {
    pub space: Space,
    pub from: Vec<u8>,
    pub to: Vec<u8>,
}

impl MultipartRange {
    /// The range, or an empty one if it is reversed. A disk must not be asked for a reversed range.
    #[must_use]
    pub(crate) fn forward(&self) -> Self {
        Self {
            space: self.space,
            from: self.from.clone().min(self.to.clone()),
            to: self.to.clone(),
        }
    }
}

/// What is compared.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ComparisonSubject {
    Rows(Space),
    /// Keys are `[partition][part id][index]`, big endian.
    Chunks,
}

/// What a node holds in a range, compared with the sender's fingerprint.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Comparison {
    Equal,
    /// The rows: there are few, or the sender lacks many.
    Rows(RangeRows),
    /// The pieces of the range in order, each with its exclusive end and its fingerprint. Together
    /// they cover the range. A piece that is damaged or was not read has an unknown fingerprint, and is asked about again.
    Pieces(Vec<(Vec<u8>, Fingerprint)>),
}

/// Rows that a node holds in a range.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RangeRows {
    /// Keys and digests of all rows from the start of the range.
    pub rows: Vec<(Vec<u8>, Digest)>,
    /// Where the list ends, exclusive. The end of the range, unless the list was cut.
    pub to: Vec<u8>,
}
