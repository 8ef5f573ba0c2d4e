//! What clients ask of the cluster, and what they are told. An answer holds everything that its
//! coordinator knows (rule Q1).

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use bytes::Bytes;

use crate::types::amendment::{Amender, Amendment};
use crate::types::bucket::{BucketSettings, Versioning};
use crate::types::condition::WriteCondition;
use crate::types::content::{Manifest, StoredBody};
use crate::types::context::Context;
use crate::types::ids::{ChunkId, Dot, NodeId, ObjectKey, PartId, Partition, Position, RequestId, UploadId, VersionId};
use crate::types::import::{ImportedValue, ImportedVersion};
use crate::types::record::Record;
use crate::types::version::VersionRank;
use crate::wire::format::encoded::EncodedRecord;
pub use crate::wire::request_error::{ReadFault, StateChange, WriteError, WriteFault};

/// A request with what all requests share.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientRequest {
    /// The id of the request. A write keeps it in its sibling (rule D7).
    pub request: RequestId,
    /// How long the client will wait, in milliseconds from now.
    pub deadline_ms: u32,
    pub what: Request,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Request {
    /// Write a sibling. A deletion is one, too.
    Put(Put),
    Get(Get),
    List(List),
    /// Store a chunk on its homes.
    WriteChunk(WriteChunk),
    ReadChunk(ReadChunk),
    Upload(Upload),
    Count(BucketSettings),
    /// Asks every member that may hold a write, whatever the bucket's R (rule M11). It returns the bodies of all siblings,
    /// or none. Answered by [`Answer::WholeGot`].
    WholeGet(Get),
    /// The same for a page. Answered by [`Answer::WholePage`].
    WholeList(List),
}

/// The request id that makes a whole read a *salvage read* (rule M11): members answer it even if they abstain, and it
/// needs no home. Other reads have no id, and releases before 0.4.0 ignore this one, so it needs no format level.
pub const SALVAGE_READ: RequestId = RequestId(u128::MAX);

/// The request id of the whole read before the first lock of a null version (rule V8). A member answers it only if it
/// will refuse every write with earlier settings. Releases below format level 7 ignore it.
pub(crate) const LOCK_READ: RequestId = RequestId(u128::MAX - 1);

/// The request id of the read by which a salvage asks what a member remembers of a key (rule R6). The answer is
/// [`ReadResult::Recalled`](crate::wire::message::ReadResult::Recalled). Releases before 0.5.0 ignore the id.
pub const RECALL_READ: RequestId = RequestId(u128::MAX - 4);

/// The request id of a read of a chunk that has failed before, and of its messages. Members then also offer the pieces on
/// the read-only disks of their hosts (rule R6). Releases before 0.5.0 ignore it.
pub const LAST_RESORT_READ: RequestId = RequestId(u128::MAX - 3);

impl Request {
    #[must_use]
    pub const fn is_read(&self) -> bool {
        match self {
            Self::Get(_) | Self::List(_) | Self::ReadChunk(_) | Self::Count(_) => true,
            Self::WholeGet(_) | Self::WholeList(_) => true,
            Self::Upload(upload) => matches!(upload.step, UploadStep::Read { .. } | UploadStep::List { .. }),
            Self::Put(_) | Self::WriteChunk(_) => false,
        }
    }

    /// Whether a node must ask for a go-ahead before it does this request for another node (rule D7).
    /// A late write would undo what came after it. A chunk is the same whenever it is written.
    #[must_use]
    pub const fn needs_go_ahead(&self) -> bool {
        !self.is_read() && !matches!(self, Self::WriteChunk(_))
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Put {
    pub settings: BucketSettings,
    pub key: ObjectKey,
    /// What the client had seen. `None`: a blind write, which replaces what it finds (rule D4).
    pub context: Option<Context>,
    pub value: PutValue,
    /// Synced copies wanted, if not the bucket's W.
    pub w: Option<u8>,
    /// Wait for every home until the deadline, not only for W.
    pub wait_all: bool,
    pub condition: Option<Box<WriteCondition>>,
}

impl Put {
    /// Whether a round decides the write (rules C1, V6, V8).
    #[must_use]
    pub const fn needs_round(&self) -> bool {
        let by_value = match self.value {
            // A copy ranks below what clients write (rule M1). It can conflict only with their lock on an earlier copy.
            PutValue::Imported(ref imported) => {
                return imported.version.is_null()
                    && self.settings.is_importing()
                    && matches!(self.settings.versioning, Versioning::Locked);
            }
            PutValue::Amendment(_) => true,
            PutValue::Removal { .. } | PutValue::Expiry => matches!(self.settings.versioning, Versioning::Locked),
            _ => false,
        };
        by_value || self.condition.is_some() || self.settings.strict
    }

    /// Whether this is a job's write that replaces the siblings of the null version which its context covers (rule D6).
    /// Release 0.3.0 ignores the context of a marker, and keeps the null version below it.
    pub(crate) const fn expires_null(&self) -> bool {
        match self.value {
            PutValue::Expiry => true,
            PutValue::ExpiryMarker { .. } => self.context.is_some(),
            _ => false,
        }
    }

    /// Whether the write must end up above all versions of its key (rule V3).
    pub(crate) const fn becomes_current(&self) -> bool {
        self.settings.versioning.has_versions() && matches!(self.value, PutValue::Object { .. } | PutValue::Deletion)
    }

    /// Whether the write adds something that a listing shows. A bucket that is being deleted refuses it.
    pub(crate) const fn is_shown(&self) -> bool {
        match &self.value {
            PutValue::Object { .. } | PutValue::ExpiryMarker { .. } => true,
            PutValue::Imported(imported) => !matches!(imported.value, ImportedValue::Deletion),
            _ => self.becomes_current(),
        }
    }

    /// Whether the write comes neither from the bucket's source nor from the move of side records.
    pub(crate) const fn is_by_client(&self) -> bool {
        match &self.value {
            PutValue::Amendment(amendment) => matches!(amendment.by, Amender::Client),
            _ => !self.is_by_import(),
        }
    }

    /// Whether the write comes from an import, and not from a client.
    #[must_use]
    pub const fn is_by_import(&self) -> bool {
        match &self.value {
            PutValue::Imported(_) => true,
            PutValue::Removal { by_import, .. } => *by_import,
            PutValue::Amendment(amendment) => matches!(amendment.by, Amender::Import),
            _ => false,
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PutValue {
    /// In a bucket with versions, this writes a marker.
    Deletion,
    /// Deletes a version for good.
    Removal {
        version: VersionId,
        bypasses_governance: bool,
        /// The bucket's source no longer has the version. Such a removal leaves no tick above the import boundary (rule M1).
        by_import: bool,
    },
    /// What a copy from the bucket's source writes (rule M1).
    Imported(Box<ImportedVersion>),
    /// A job's marker, which hides the version that the job has read and no later one (rule V9). With a context, it
    /// replaces the null version instead.
    ExpiryMarker {
        above: VersionRank,
        /// Its Last-Modified, in Unix milliseconds.
        date_ms: u64,
    },
    /// Changes tags, ACL or lock of a stored sibling (rule V6).
    Amendment(Box<Amendment>),
    /// A job's deletion of the siblings that the put's context covers. It hides no other sibling (rule D6).
    /// A round treats it as an ordinary deletion.
    Expiry,
    Object {
        /// The ETag without quotes.
        etag: String,
        /// As in [`crate::types::content::Content::headers`].
        headers: Vec<(String, String)>,
        /// The body, already on disks if it is large.
        body: StoredBody,
    },
}

impl PutValue {
    /// Whether the write stores an object, which needs room on the disk.
    pub(crate) const fn is_object(&self) -> bool {
        match self {
            Self::Object { .. } => true,
            Self::Imported(imported) => matches!(imported.value, ImportedValue::Object { .. }),
            _ => false,
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Get {
    pub settings: BucketSettings,
    pub key: ObjectKey,
    /// Copies to ask, if not the bucket's R.
    pub r: Option<u8>,
    pub bodies: WantedBodies,
    /// `None`: the current version.
    pub version: Option<VersionId>,
}

/// Which body rows a read returns.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WantedBodies {
    /// None, for a HEAD.
    None,
    /// That of the newest sibling.
    Newest,
    /// Those of all siblings.
    All,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct List {
    pub settings: BucketSettings,
    pub prefix: String,
    /// Groups keys that contain this after the prefix. Empty: no groups.
    pub delimiter: String,
    /// Only keys and common prefixes after this one. Empty: from the beginning.
    pub after: String,
    /// Keys and common prefixes together.
    pub count_max: u32,
    pub what: Listed,
    pub scope: ListScope,
}

/// Limits the work of one listing. The default is a full page of the whole bucket; all else needs format level 7.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ListScope {
    /// Only the keys of this index shard.
    pub shard: Option<u16>,
    /// A slow page may end early, even without entries. Only [`ListOutcome::next`] then tells whether more follows.
    pub allows_short_page: bool,
    /// [`List::after`] lies in a group that is not listed yet, so the rest of that group is not skipped.
    pub resumes_group: bool,
}

/// What a listing has an entry for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Listed {
    /// Each key whose current version is an object.
    #[default]
    Objects,
    /// Each version and marker, within a key from new to old.
    Versions {
        /// The page begins within the key [`List::after`], below this rank.
        below: Option<VersionRank>,
    },
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WriteChunk {
    pub settings: BucketSettings,
    pub owner: ObjectKey,
    pub id: ChunkId,
    /// Unix milliseconds until which a sibling with this chunk must be committed.
    pub commit_deadline_ms: u64,
    pub body: Bytes,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReadChunk {
    pub settings: BucketSettings,
    pub id: ChunkId,
    pub from: u32,
    /// Cut short at the end of the chunk.
    pub length: u32,
    /// Tells which fragments hold the range. `None`: the node learns it from any piece.
    pub chunk_length: Option<u32>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Upload {
    pub settings: BucketSettings,
    /// The key that the upload will become. [`UploadStep::List`] uses only its bucket.
    pub key: ObjectKey,
    pub step: UploadStep,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum UploadStep {
    /// Begins an upload. Answered by [`Answer::UploadCreated`].
    Create {
        /// Drawn by the front end.
        id: UploadId,
        /// Headers of the object, with the checksum's algorithm and type
        /// (`x-amz-checksum-algorithm`, `-type`).
        headers: Vec<(String, String)>,
        initiator: String,
    },
    /// Adds a part whose chunks are stored. Answered by [`Answer::PartStored`].
    PutPart { id: UploadId, part: UploadPart },
    /// Reads the upload and its parts. Answered by [`Answer::Upload`].
    Read { id: UploadId },
    /// Writes the object and closes the upload, in one write. Answered by [`Answer::Put`].
    Complete {
        id: UploadId,
        /// ETag of the whole object.
        etag: String,
        /// Headers of the object, with checksums of the whole.
        headers: Vec<(String, String)>,
        /// The chosen parts, in order.
        manifest: Manifest,
        condition: Option<Box<WriteCondition>>,
    },
    /// Closes the upload without an object. Answered by [`Answer::UploadAborted`].
    Abort { id: UploadId },
    /// Lists open uploads. Answered by [`Answer::Uploads`].
    List {
        prefix: String,
        /// Only uploads after this (key, id).
        after: (String, Option<UploadId>),
        count_max: u32,
    },
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UploadPart {
    /// From 1 to 10,000.
    pub number: u16,
    /// The attempt whose chunks hold the part.
    pub part: PartId,
    pub size: u64,
    pub chunk_bytes: u32,
    /// MD5 in hex, without quotes.
    pub etag: String,
    /// `x-amz-checksum-*` pairs.
    pub checksums: Vec<(String, String)>,
    /// When the coordinator took the part, in Unix milliseconds. 0 in a request.
    pub modified_ms: u64,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UploadInfo {
    pub id: UploadId,
    /// The key that the upload will become.
    pub key: String,
    pub state: UploadState,
    pub headers: Vec<(String, String)>,
    pub initiator: String,
    pub created_ms: u64,
    /// Unix milliseconds until which the upload can be completed.
    pub commit_deadline_ms: u64,
}

/// State of an upload. It only rises (rule D9).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum UploadState {
    Open,
    Aborted,
    Completed,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Answer {
    /// To a put, a deletion, or a completed upload.
    Put(PutOutcome),
    Got(GetOutcome),
    Page(ListOutcome),
    /// The chunk is synced on W homes.
    ChunkWritten,
    ChunkRead(Bytes),
    /// The upload is open on W homes.
    UploadCreated,
    /// The part is noted on W homes.
    PartStored,
    /// The upload and its parts, by number.
    Upload(UploadInfo, Vec<UploadPart>),
    /// The upload is closed on W homes.
    UploadAborted,
    /// Open uploads in order of (key, id), and whether there are more.
    Uploads(Vec<UploadInfo>, bool),
    Counted(ObjectCount),
    /// The outcome names no clocks, stand-ins or holders of hints.
    WholeGot(Box<GetOutcome>, ReadGap),
    WholePage(ListOutcome, ReadGap),
    /// The write changed nothing, or its outcome is unknown.
    WriteFailed(WriteError),
    ReadFailed(ReadFault),
}

/// Everything that a coordinator knows of a write when it answers (rule Q1).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PutOutcome {
    /// The dot of the write. Its tick is the object's modification time.
    pub dot: Dot,
    /// The version that was written, removed or amended.
    pub version: VersionId,
    /// A later put with this context replaces exactly what this one left.
    pub context: Context,
    pub etag: String,
    /// Live siblings after the write.
    pub siblings: u32,
    pub coordinator: NodeId,
    /// The homes of the key, best first.
    pub preference_list: Vec<NodeId>,
    /// Homes that have synced the write.
    pub written: Vec<NodeId>,
    /// Homes that were sent the write and have not answered yet.
    pub pending: Vec<NodeId>,
    /// Homes that could not be reached.
    pub down: Vec<NodeId>,
    /// Homes with a stand-in that has synced the write, and the stand-in (rule Q1).
    pub hinted: Vec<(NodeId, NodeId)>,
    /// The context of each copy after the write.
    pub clocks: Vec<(NodeId, Context)>,
}

/// What a read found.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GetOutcome {
    /// The merged record of the version that was asked for. It has no siblings if there is none. In a bucket with a
    /// source, the context of the current version reaches the import boundary if a client has changed any version (rule M6).
    pub record: Record,
    pub bodies: Vec<(Dot, Bytes)>,
    pub coordinator: NodeId,
    /// The homes of the key, best first.
    pub preference_list: Vec<NodeId>,
    /// The context of each copy that was asked. Empty: no copy.
    pub clocks: Vec<(NodeId, Context)>,
    /// Homes that could not be reached.
    pub down: Vec<NodeId>,
    /// Nodes that answered for homes that could not be reached. What only those homes know may be
    /// missing (rule Q3).
    pub stand_ins: Vec<NodeId>,
    /// Nodes that hold hints for this partition, as gossip says, and did not answer. What only they
    /// know is missing (rule Q3).
    pub holders_unheard: Vec<NodeId>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ListOutcome {
    /// Keys and common prefixes in order.
    pub entries: Vec<PageEntry>,
    /// Where the next page begins ([`List::continue_after`]), if there is one: the last entry, or in a page without
    /// entries the deleted key up to which all shards were walked.
    pub next: Option<String>,
    /// Stand-ins answered for a shard. What only its homes know may be missing (rule Q4).
    pub by_stand_ins: bool,
}

/// Why a whole read may lack a write that was acknowledged before it began (rule M11).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ReadGap {
    /// The members whose silence may hide such a write. Fewer than W silent members hide none, and are not named.
    pub silent: Vec<NodeId>,
    /// W of them are homes, or hold hints according to gossip. Otherwise the gap hides only writes whose hints gossip has
    /// not reported.
    pub has_known_holders: bool,
}

impl ReadGap {
    /// Whether the read is whole.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.silent.is_empty()
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PageEntry {
    Object {
        key: String,
        /// The merged record. [`EncodedRecord::visible`] is the object.
        record: EncodedRecord,
    },
    /// All keys with this prefix.
    CommonPrefix(String),
}

/// Objects and bytes of a bucket. Approximate while copies differ.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ObjectCount {
    /// Keys that hold a value.
    pub objects: u64,
    /// The answer to a count includes the siblings behind the newest one.
    pub bytes: u64,
}

impl ObjectCount {
    /// Counts a visible object, if there is one.
    pub(crate) const fn add(&mut self, size: Option<u64>) {
        if let Some(bytes) = size {
            self.objects += 1;
            self.bytes = self.bytes.saturating_add(bytes);
        }
    }

    /// Removes a visible object, if there was one.
    pub(crate) const fn remove(&mut self, size: Option<u64>) {
        if let Some(bytes) = size {
            self.objects = self.objects.saturating_sub(1);
            self.bytes = self.bytes.saturating_sub(bytes);
        }
    }
}

impl core::ops::AddAssign for ObjectCount {
    fn add_assign(&mut self, other: Self) {
        self.objects = self.objects.saturating_add(other.objects);
        self.bytes = self.bytes.saturating_add(other.bytes);
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Location {
    pub position: Position,
    pub partition: Partition,
    /// All members, best first.
    pub preference_list: Vec<NodeId>,
    /// How many of them are homes.
    pub homes: u8,
}
