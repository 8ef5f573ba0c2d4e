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

/// A client's request, with its id and its deadline.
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
    /// Writes a sibling, which may be a deletion.
    Put(Put),
    Get(Get),
    List(List),
    /// Stores a chunk on its homes.
    WriteChunk(WriteChunk),
    ReadChunk(ReadChunk),
    Upload(Upload),
    Count(BucketSettings),
    /// A whole read of a key: asks every member that may hold a write, whatever the bucket's R (rule M11). It returns
    /// the bodies of all siblings, or none. Answered by [`Answer::WholeGot`].
    WholeGet(Get),
    /// A whole read of one page of a listing. Answered by [`Answer::WholePage`].
    WholeList(List),
}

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

    /// Whether this aborts an upload in a strict bucket, which takes a round (rule C5).
    pub(crate) const fn is_strict_abort(&self) -> bool {
        let Self::Upload(upload) = self else { return false };
        upload.settings.strict && matches!(upload.step, UploadStep::Abort { .. })
    }

    /// Whether this is a step of an upload that reads enough homes to find every acknowledged step before it.
    pub(crate) const fn reads_upload_by_quorum(&self) -> bool {
        let Self::Upload(upload) = self else { return false };
        let BucketSettings { strict, n, r, w, .. } = upload.settings;
        strict || r.saturating_add(w) > n
    }

    /// Whether a node needs a go-ahead before it executes this request for another node (rule D7). A late write would
    /// undo later ones. Chunk writes need none, because a chunk is the same whenever it is written.
    #[must_use]
    pub const fn needs_go_ahead(&self) -> bool {
        !self.is_read() && !matches!(self, Self::WriteChunk(_))
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Put {
    pub settings: BucketSettings,
    pub key: ObjectKey,
    /// The context that the client had read, or `None` for a blind write, which replaces what it finds (rule D4).
    pub context: Option<Context>,
    pub value: PutValue,
    /// The number of synced copies that this put needs, or `None` for the bucket's W.
    pub w: Option<u8>,
    /// Whether the put waits for every home until the deadline, and not only for W.
    pub wait_all: bool,
    pub condition: Option<Box<WriteCondition>>,
}

impl Put {
    /// Whether a round decides the write (rules C1, V6, V8).
    #[must_use]
    pub const fn needs_round(&self) -> bool {
        let by_value = match self.value {
            // An import never beats a client's write (rule M1), so it needs a round only if a client may lock it.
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

    /// Whether this is a lifecycle write that replaces the null version's siblings which its context covers (rule D6).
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

    /// Whether the write comes from a client, and neither from the bucket's source nor from the move of side records.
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
    /// Deletes the key. In a bucket with versions, this writes a delete marker.
    Deletion,
    /// Deletes a version for good.
    Removal {
        version: VersionId,
        bypasses_governance: bool,
        /// Whether an import removes the version because the bucket's source no longer has it. Such a removal leaves no
        /// tick above the import boundary (rule M1).
        by_import: bool,
    },
    /// Writes a version that is copied from the bucket's source (rule M1).
    Imported(Box<ImportedVersion>),
    /// A lifecycle job's delete marker, which hides the version that the job has read and no later one (rule V9). If
    /// the put has a context, the marker replaces the null version instead.
    ExpiryMarker {
        above: VersionRank,
        /// The delete marker's Last-Modified, in Unix milliseconds.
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
        /// The object's headers, in the form of [`crate::types::content::Content::headers`].
        headers: Vec<(String, String)>,
        /// The object's body. The chunks of a large one are already stored.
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
    /// The number of copies that this get asks, or `None` for the bucket's R.
    pub r: Option<u8>,
    pub bodies: WantedBodies,
    /// The version to read, or `None` for the current version.
    pub version: Option<VersionId>,
}

/// Which body rows a read returns.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WantedBodies {
    /// The read returns no body, as for a HEAD.
    None,
    /// The read returns the body of the newest sibling.
    Newest,
    /// The read returns the bodies of all siblings.
    All,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct List {
    pub settings: BucketSettings,
    pub prefix: String,
    /// The delimiter that groups keys into common prefixes, or empty for no grouping.
    pub delimiter: String,
    /// The key or common prefix after which the page begins, or empty for the first page.
    pub after: String,
    /// The most keys and common prefixes, together, in the page.
    pub count_max: u32,
    pub what: Listed,
    pub scope: ListScope,
}

/// Limits the work of one listing. The default is a full page of the whole bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ListScope {
    /// Restricts the listing to the keys of this index shard.
    pub shard: Option<u16>,
    /// Whether a slow page may end early, even empty. Then only [`ListOutcome::next`] tells whether more follows.
    pub allows_short_page: bool,
    /// Whether [`List::after`] lies within a common prefix that is not listed yet, so the page must not skip it.
    pub resumes_group: bool,
}

/// What a listing has an entry for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Listed {
    /// The listing has an entry for each key whose current version is an object.
    #[default]
    Objects,
    /// The listing has an entry for each version and delete marker, within a key from new to old.
    Versions {
        /// If set, the page begins among the versions of the key [`List::after`], below this rank.
        below: Option<VersionRank>,
    },
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WriteChunk {
    pub settings: BucketSettings,
    pub owner: ObjectKey,
    pub id: ChunkId,
    /// The deadline for committing a sibling that refers to this chunk, in Unix milliseconds.
    pub commit_deadline_ms: u64,
    pub body: Bytes,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReadChunk {
    pub settings: BucketSettings,
    pub id: ChunkId,
    pub from: u32,
    /// The number of bytes to read. The read is cut short at the end of the chunk.
    pub length: u32,
    /// The chunk's length, which shows which fragments hold the range. With `None`, the node learns it from a piece.
    pub chunk_length: Option<u32>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Upload {
    pub settings: BucketSettings,
    /// The key of the object that the upload will create. [`UploadStep::List`] uses only its bucket.
    pub key: ObjectKey,
    pub step: UploadStep,
}

impl Upload {
    /// Whether the step ends in a round (rules C1, C5).
    pub(crate) const fn needs_round(&self) -> bool {
        match &self.step {
            UploadStep::Complete { condition, .. } => condition.is_some() || self.settings.strict,
            UploadStep::Abort { .. } => self.settings.strict,
            _ => false,
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum UploadStep {
    /// Begins an upload. Answered by [`Answer::UploadCreated`].
    Create {
        /// The new upload's id, which the front end draws.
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
        /// The parts that the client has chosen for the object, in order.
        manifest: Manifest,
        condition: Option<Box<WriteCondition>>,
    },
    /// Closes the upload without an object. Answered by [`Answer::UploadAborted`].
    Abort { id: UploadId },
    /// Lists open uploads. Answered by [`Answer::Uploads`].
    List {
        prefix: String,
        /// The key and upload id after which the listing of uploads begins.
        after: (String, Option<UploadId>),
        count_max: u32,
    },
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UploadPart {
    /// The part number, from 1 to 10,000.
    pub number: u16,
    /// The id of the upload attempt whose chunks hold the part.
    pub part: PartId,
    pub size: u64,
    pub chunk_bytes: u32,
    /// The part's ETag: its MD5 in hex, without quotes.
    pub etag: String,
    /// The part's `x-amz-checksum-*` names and values.
    pub checksums: Vec<(String, String)>,
    /// When the coordinator accepted the part, in Unix milliseconds. 0 in a request.
    pub modified_ms: u64,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UploadInfo {
    pub id: UploadId,
    /// The key of the object that the upload will create.
    pub key: String,
    pub state: UploadState,
    pub headers: Vec<(String, String)>,
    pub initiator: String,
    pub created_ms: u64,
    /// Unix milliseconds until which the upload can be completed.
    pub commit_deadline_ms: u64,
}

/// The state of a multipart upload. It only rises, from open through aborted to completed (rule D9).
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum UploadState {
    Open,
    Aborted,
    Completed,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Answer {
    /// The answer to a put, a deletion, or the completion of an upload.
    Put(PutOutcome),
    Got(GetOutcome),
    Page(ListOutcome),
    /// The chunk is synced on W homes.
    ChunkWritten,
    ChunkRead(Bytes),
    /// The upload is open on W homes.
    UploadCreated,
    /// The part is recorded in its upload on W homes.
    PartStored,
    /// A multipart upload and its parts, sorted by part number.
    Upload(UploadInfo, Vec<UploadPart>),
    /// The upload is closed on W homes.
    UploadAborted,
    /// Open uploads in order of (key, id), and whether there are more.
    Uploads(Vec<UploadInfo>, bool),
    Counted(ObjectCount),
    /// The answer to a whole read of a key. Its outcome lists no clocks, stand-ins or holders of hints.
    WholeGot(Box<GetOutcome>, ReadGap),
    WholePage(ListOutcome, ReadGap),
    /// The write failed. Either it changed nothing, or its outcome is unknown.
    WriteFailed(WriteError),
    ReadFailed(ReadFault),
}

/// Everything that a coordinator knows of a write when it answers (rule Q1).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PutOutcome {
    /// The dot of the write. Its tick is the object's date, unless it lies ahead of the clock (rule D1).
    pub dot: Dot,
    /// The version that was written, removed or amended.
    pub version: VersionId,
    /// The context after the write. A later put with it replaces exactly the siblings that this write left.
    pub context: Context,
    pub etag: String,
    /// The number of live siblings after the write.
    pub siblings: u32,
    pub coordinator: NodeId,
    /// The homes of the key, in order of preference.
    pub preference_list: Vec<NodeId>,
    /// Homes that have synced the write.
    pub written: Vec<NodeId>,
    /// Homes that were sent the write and have not answered yet.
    pub pending: Vec<NodeId>,
    /// Homes that could not be reached.
    pub down: Vec<NodeId>,
    /// Each home whose stand-in has synced the write, with that stand-in (rule Q1).
    pub hinted: Vec<(NodeId, NodeId)>,
    /// The context of each copy after the write.
    pub clocks: Vec<(NodeId, Context)>,
}

/// The result of a get: the merged record, its bodies, and which nodes answered.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GetOutcome {
    /// The merged record of the version that was asked for. It has no siblings if there is none. In a bucket with a
    /// source, the context of the current version reaches the import boundary if a client has changed any version (rule M6).
    pub record: Record,
    pub bodies: Vec<(Dot, Bytes)>,
    pub coordinator: NodeId,
    /// The homes of the key, in order of preference.
    pub preference_list: Vec<NodeId>,
    /// The context on each node that the get asked. It is empty for a node without a copy.
    pub clocks: Vec<(NodeId, Context)>,
    /// Homes that could not be reached.
    pub down: Vec<NodeId>,
    /// Stand-ins that answered for unreachable homes. Writes that only those homes have may be missing (rule Q3).
    pub stand_ins: Vec<NodeId>,
    /// Nodes that did not answer, although gossip says that they hold hints for this partition. Writes that only they
    /// have are missing (rule Q3).
    pub holders_unheard: Vec<NodeId>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ListOutcome {
    /// The page's keys and common prefixes, in order.
    pub entries: Vec<PageEntry>,
    /// Where the next page begins ([`List::continue_after`]), if there is one: the last entry, or in a page without
    /// entries the deleted key up to which all shards were walked.
    pub next: Option<String>,
    /// Whether stand-ins answered for a shard, so that keys which only its homes have may be missing (rule Q4).
    pub by_stand_ins: bool,
}

/// Why a whole read may lack a write that was acknowledged before it began (rule M11).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ReadGap {
    /// The silent members that may hide an acknowledged write. Fewer than W hide none, and are not listed.
    pub silent: Vec<NodeId>,
    /// Whether W of the silent members are homes, or hold hints according to gossip. If not, the gap hides only writes
    /// whose hints gossip has not reported.
    pub has_known_holders: bool,
}

impl ReadGap {
    /// Whether the whole read has no gap, and so has found every acknowledged write.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.silent.is_empty()
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PageEntry {
    Object {
        key: String,
        /// The key's merged record. [`EncodedRecord::visible`] returns the listed object.
        record: EncodedRecord,
    },
    /// A common prefix, which stands for all keys that begin with it.
    CommonPrefix(String),
}

/// The numbers of objects and bytes in a bucket. They are approximate while copies differ.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ObjectCount {
    /// The number of keys that hold a value.
    pub objects: u64,
    /// The bytes of the objects. The answer to a count includes the siblings behind the newest one.
    pub bytes: u64,
}

impl ObjectCount {
    /// Adds an object of this size to the count. `None`, for a key without a visible object, adds nothing.
    pub(crate) const fn add(&mut self, size: Option<u64>) {
        if let Some(bytes) = size {
            self.objects += 1;
            self.bytes = self.bytes.saturating_add(bytes);
        }
    }

    /// Subtracts an object of this size from the count. `None`, for a key without a visible object, changes nothing.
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
    /// All members, in their order of preference for the key.
    pub preference_list: Vec<NodeId>,
    /// How many members at the start of the preference list are homes.
    pub homes: u8,
}
