//! One sample of everything that has a format. Every field differs from its neighbours and from
//! zero.

use bytes::Bytes;
use holdfast_core::chord::{ChordPeer, Hop};
use holdfast_core::registry::{RegistryEntry, StoredSetting};
use holdfast_core::types::announcement::{Announcement, FormerActor, PriorKnowledge};
use holdfast_core::types::bucket::{
    AccessKey, Bucket, BucketAccess, BucketOwnership, BucketSettings, BucketState, Conflict, KeyIdentity, KeyState,
};
use holdfast_core::types::content::{BodyForm, Content, Manifest, ManifestPart, SiblingKind, StoredBody};
use holdfast_core::types::context::Context;
use holdfast_core::types::fingerprint::{Digest, Fingerprint};
use holdfast_core::types::garbage::GarbageBody;
use holdfast_core::types::ids::{
    ActorId, BucketId, ChunkId, ClusterId, Dot, NodeId, ObjectKey, PartId, Partition, Position, RequestId, Tick,
    UploadId,
};
use holdfast_core::types::place::Place;
use holdfast_core::types::record::{Record, Sibling};
use holdfast_core::types::storage::{ChunkHeader, Space};
use holdfast_core::wire::format::encoded::EncodedRecord;
use holdfast_core::wire::format::hint::HintRow;
use holdfast_core::wire::format::record::RowLocal;
use holdfast_core::wire::format::rows::{EntryRow, PartRow, UploadRow};
use holdfast_core::wire::message::{
    Comparison, ComparisonSubject, Envelope, Message, MessageHeader, MultipartRange, MultipartRow, OpId, RangeRows,
    ReadResult, RecordCopy, Refusal, ReplicaWrite, ShardCursor, ShardRows, ShardWalk, WalkEnd, WalkKind, WritePurpose,
    WriteReceipt,
};
use holdfast_core::wire::request::{
    Answer, ClientRequest, Get, GetOutcome, List, ListOutcome, ObjectCount, PageEntry, Put, PutOutcome, PutValue,
    ReadChunk, ReadFault, Request, StateChange, Upload, UploadInfo, UploadPart, UploadState, UploadStep, WantedBodies,
    WriteChunk, WriteError, WriteFault,
};
use holdfast_core::wire::route_reply::{KeyRoute, RouteReply};

fn peers(nodes: &[u64]) -> Vec<ChordPeer> {
    nodes.iter().map(|node| ChordPeer::of(NodeId(*node))).collect()
}

fn route(hop: Hop, key_route: Option<KeyRoute>) -> Message {
    let addresses = vec![(NodeId(3), "n3.example:9002".to_string())];
    let route = RouteReply {
        hop,
        key_route,
        addresses,
    };
    Message::FindReply { op: OP, route }
}

const OP: OpId = OpId(0x0102_0304_0506_0708);

fn text(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    pairs
        .iter()
        .map(|(name, value)| ((*name).to_string(), (*value).to_string()))
        .collect()
}

/// The dot of write number `number`.
pub fn dot(number: u64) -> Dot {
    Dot {
        actor: ActorId(0xa1a2_a3a4_a5a6_a700 + number % 3),
        life: Tick(0x0190_0000_0000_0001),
        tick: Tick(0x0192_0000_0000_0000 + number),
    }
}

pub fn context() -> Context {
    let mut context = Context::new();
    for number in [3, 1, 2] {
        context.add(dot(number));
    }
    context
}

/// An object of 4 KiB, as most are.
pub fn plain_sibling(number: u64) -> Sibling {
    Sibling {
        dot: dot(number),
        request: RequestId(0x00112233_44556677_8899aabb_ccddee00 + u128::from(number)),
        content: Content {
            kind: SiblingKind::Value,
            size: 4096,
            etag: "9e107d9d372bb6826bd81d3542a419d6".to_string(),
            headers: text(&[("content-type", "text/plain")]),
            body: BodyForm::Inline {
                length: 4096,
                digest: *b"0123456789abcdef",
            },
            revision: Default::default(),
        },
    }
}

/// A record as nearly all are: one sibling, one life.
pub fn plain_record() -> Record {
    Record::from_parts(Context::new(), vec![plain_sibling(1)])
}

/// A record with three siblings: a value, a chunked value and a deletion.
pub fn sibling_record() -> Record {
    let mut chunked = plain_sibling(2);
    chunked.content.size = 5_368_709_121;
    chunked.content.headers = text(&[("content-type", "video/mp4"), ("x-amz-meta-größe", "ja")]);
    chunked.content.body = BodyForm::Manifest {
        length: 300,
        digest: *b"fedcba9876543210",
        parts: 1025,
        commit_deadline_ms: 1_900_000_000_000,
    };
    let deleted = Sibling {
        dot: dot(3),
        request: RequestId(77),
        content: Content::deletion(),
    };
    Record::from_parts(context(), vec![deleted, plain_sibling(1), chunked])
}

pub fn local() -> RowLocal {
    RowLocal {
        life: Tick(0x0190_0000_0000_0001),
        life_boot: 42,
    }
}

pub fn hint() -> HintRow {
    HintRow {
        owed: vec![NodeId(3), NodeId(9)],
        local: local(),
        record: plain_record(),
    }
}

pub fn manifest() -> Manifest {
    Manifest {
        parts: vec![
            ManifestPart {
                id: PartId(0xf0f1_f2f3_f4f5_f6f7_f8f9_fafb_fcfd_feff),
                number: 1,
                size: 8_388_608,
                chunk_bytes: 4_194_304,
                checksums: text(&[("x-amz-checksum-crc32", "AAAAAA==")]),
            },
            ManifestPart {
                id: PartId(2),
                number: 10_000,
                size: 5,
                chunk_bytes: 4_194_304,
                checksums: Vec::new(),
            },
        ],
    }
}

pub fn upload() -> UploadRow {
    UploadRow {
        info: UploadInfo {
            id: UploadId(0x0f0e_0d0c_0b0a_0908_0706_0504_0302_0100),
            key: "films/über.mp4".to_string(),
            state: UploadState::Completed,
            headers: text(&[("x-amz-checksum-algorithm", "CRC32")]),
            initiator: "GK0123456789abcdef".to_string(),
            created_ms: 1_750_000_000_000,
            commit_deadline_ms: 1_750_600_000_000,
        },
    }
}

fn upload_part() -> UploadPart {
    UploadPart {
        number: 300,
        part: PartId(0x11),
        size: 5_242_880,
        chunk_bytes: 4_194_304,
        etag: "d41d8cd98f00b204e9800998ecf8427e".to_string(),
        checksums: text(&[("x-amz-checksum-sha256", "47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU=")]),
        modified_ms: 1_750_000_000_123,
    }
}

pub fn part() -> PartRow {
    PartRow {
        stamp: (Tick(0x0192_0000_0000_0007), ActorId(9)),
        part: upload_part(),
    }
}

pub fn settings() -> BucketSettings {
    BucketSettings {
        id: BucketId(0xb0b1_b2b3_b4b5_b6b7),
        version: 300,
        shards: 1024,
        n: 3,
        r: 1,
        w: 2,
        sloppy: true,
        strict: false,
        versioning: Default::default(),
        import: Default::default(),
    }
}

pub fn bucket() -> Bucket {
    Bucket {
        name: "photos-2024".to_string(),
        settings: settings(),
        owner: "GK0123456789abcdef".to_string(),
        created_ms: 1_750_000_000_000,
        conflict: Conflict::Siblings,
        state: BucketState::Deleted,
        deletions: 129,
        access: BucketAccess::default(),
        versions: Default::default(),
    }
}

pub fn access_key() -> AccessKey {
    AccessKey {
        id: "GK0123456789abcdef".to_string(),
        secret: "not a secret".to_string(),
        name: "backup".to_string(),
        created_ms: 1_750_000_000_000,
        state: KeyState::Disabled,
        policy: None,
        user: None,
        boundary: None,
        expires_s: None,
        identity: None,
    }
}

/// Registry entries of this program, and one to which a newer program has added fields.
pub fn entries() -> Vec<(&'static str, EntryRow)> {
    let row = |entry, extensions| EntryRow { entry, extensions };
    let mut owned = bucket();
    owned.access.ownership = BucketOwnership {
        user: Some("alice".into()),
        of_objects: Some(1),
        acl: Some("acl".into()),
    };
    let of_user = AccessKey {
        user: Some("alice".into()),
        ..access_key()
    };
    let bounded = AccessKey {
        id: "ann@example.org".into(),
        policy: Some("{}".into()),
        boundary: Some("[]".into()),
        expires_s: Some(1_800_000_000),
        ..access_key()
    };
    let stamped = AccessKey {
        identity: Some(KeyIdentity {
            stamp: 1,
            user_stamp: 2,
            details: Some("{}".into()),
        }),
        ..of_user.clone()
    };
    let setting = StoredSetting {
        name: "name".into(),
        value: Some("value".into()),
    };
    vec![
        ("entry-bucket", row(RegistryEntry::Bucket(bucket()), Bytes::new())),
        (
            "entry-bucket-strict",
            row(
                RegistryEntry::Bucket(crate::round_samples::strict_bucket()),
                Bytes::new(),
            ),
        ),
        (
            "entry-bucket-access",
            row(
                RegistryEntry::Bucket(Bucket {
                    access: BucketAccess {
                        policy: Some("{}".into()),
                        public_access_block: Some(5),
                        ..BucketAccess::default()
                    },
                    ..bucket()
                }),
                Bytes::new(),
            ),
        ),
        (
            "entry-bucket-features",
            row(
                RegistryEntry::Bucket(Bucket {
                    access: BucketAccess {
                        features: 9,
                        ..BucketAccess::default()
                    },
                    ..bucket()
                }),
                Bytes::new(),
            ),
        ),
        (
            "entry-key-policy",
            row(
                RegistryEntry::Key(AccessKey {
                    policy: Some("{}".into()),
                    ..access_key()
                }),
                Bytes::new(),
            ),
        ),
        (
            "entry-bucket-ownership",
            row(RegistryEntry::Bucket(owned), Bytes::new()),
        ),
        ("entry-key-user", row(RegistryEntry::Key(of_user), Bytes::new())),
        ("entry-key-boundary", row(RegistryEntry::Key(bounded), Bytes::new())),
        ("entry-key-identity", row(RegistryEntry::Key(stamped), Bytes::new())),
        ("entry-setting", row(RegistryEntry::Setting(setting), Bytes::new())),
        ("entry-key", row(RegistryEntry::Key(access_key()), Bytes::new())),
        (
            "entry-bucket-extended",
            row(RegistryEntry::Bucket(bucket()), Bytes::from_static(b"\x07\x03new")),
        ),
    ]
}

pub fn count() -> ObjectCount {
    ObjectCount {
        objects: 1_000_001,
        bytes: 0x0001_0203_0405_0607,
    }
}

pub fn place() -> Place {
    Place {
        partition: Partition(513),
        bucket: settings().id,
        shard: 7,
        key: "a/ключ".to_string(),
        version: Default::default(),
    }
}

pub fn object_key() -> ObjectKey {
    ObjectKey {
        bucket: settings().id,
        key: "a/ключ".to_string(),
    }
}

pub fn chunk_id() -> ChunkId {
    ChunkId {
        part: PartId(0xf0f1_f2f3_f4f5_f6f7_f8f9_fafb_fcfd_feff),
        index: 258,
    }
}

/// A record with the body of its single sibling.
pub fn copy() -> RecordCopy {
    RecordCopy {
        record: plain_record(),
        bodies: vec![(dot(1), Bytes::from_static(b"the body of a small object"))],
    }
}

pub fn multipart_row() -> MultipartRow {
    MultipartRow {
        space: Space::Uploads,
        key: place().upload_key(UploadId(5)),
        value: Bytes::from_static(b"an upload"),
    }
}

/// Messages with the names of their golden files: every variant, and every variant of what the
/// larger ones hold.
pub fn messages() -> Vec<(String, Envelope)> {
    let mut named: Vec<(String, Message)> = Vec::new();
    let mut add = |name: &str, message| named.push((name.to_string(), message));
    for (name, message) in key_messages() {
        add(name, message);
    }
    for (name, message) in chunk_messages() {
        add(name, message);
    }
    for (name, message) in range_messages() {
        add(name, message);
    }
    for (name, message) in member_messages()
        .into_iter()
        .chain(crate::garbage_samples::messages())
        .chain(crate::round_samples::messages())
        .chain(crate::layout_samples::messages())
        .chain(crate::version_samples::messages())
        .chain(crate::import_samples::messages())
        .chain(crate::import_samples::whole_reads())
        .chain(crate::piece_samples::messages())
        .chain(crate::pull_samples::messages())
    {
        add(name, message);
    }
    for (name, what) in requests() {
        let request = ClientRequest {
            request: RequestId(0x99),
            deadline_ms: 30_000,
            what,
        };
        let granted_up_to = Tick(0x0192_0000_0000_0003);
        let forward = Message::Forward {
            op: OP,
            granted_up_to,
            request,
        };
        add(&format!("forward-{name}"), forward);
    }
    for (name, answer) in answers() {
        add(
            &format!("forward-reply-{name}"),
            Message::ForwardReply { op: OP, answer },
        );
    }
    named
        .into_iter()
        .map(|(name, message)| {
            let header = header();
            (format!("message-{name}"), Envelope { header, message })
        })
        .collect()
}

fn header() -> MessageHeader {
    MessageHeader {
        cluster: ClusterId(0xc0c1_c2c3_c4c5_c6c7_c8c9_cacb_cccd_cecf),
        era: 1,
        epoch: 17,
        settings_version: 300,
        request: RequestId(0xd0d1_d2d3_d4d5_d6d7_d8d9_dadb_dcdd_dedf),
        content_ms: 1_750_000_000_001,
        deadline_ms: 10_000,
    }
}

fn key_messages() -> Vec<(&'static str, Message)> {
    let write = ReplicaWrite {
        op: OP,
        place: place(),
        own_context: context(),
        copy: copy(),
        multipart: vec![multipart_row()],
        purpose: WritePurpose::Repair,
        stands_for: vec![NodeId(3), NodeId(9)],
        becomes_current: false,
    };
    let written = WriteReceipt {
        stands_for: 1,
        context: context(),
        beyond: Some(Context::new()),
        higher: None,
    };
    let read = Message::Read {
        op: OP,
        place: place(),
        known: Some(Digest(*b"0123456789abcdef")),
        bodies: WantedBodies::All,
        to_merge: true,
        versions: Default::default(),
    };
    let read_reply = |result| Message::ReadReply { op: OP, result };
    vec![
        ("write", Message::Write(write)),
        (
            "write-reply",
            Message::WriteReply {
                op: OP,
                result: Ok(written),
            },
        ),
        (
            "write-reply-refused",
            Message::WriteReply {
                op: OP,
                result: Err(Refusal::CommitDeadlinePassed),
            },
        ),
        ("read", read),
        ("read-reply", read_reply(Ok(ReadResult::Copy(copy())))),
        ("read-reply-absent", read_reply(Ok(ReadResult::Absent))),
        ("read-reply-same", read_reply(Ok(ReadResult::Same))),
        ("read-reply-refused", read_reply(Err(Refusal::Damaged))),
    ]
}

fn chunk_messages() -> Vec<(&'static str, Message)> {
    let header = ChunkHeader {
        id: chunk_id(),
        partition: Partition(1023),
        owner: object_key(),
        length: 22,
        commit_deadline_ms: 1_900_000_000_000,
    };
    vec![
        (
            "write-chunk",
            Message::WriteChunk {
                op: OP,
                header,
                body: Bytes::from_static(b"the bytes of one chunk"),
                stands_for: vec![NodeId(9)],
            },
        ),
        ("write-chunk-reply", Message::WriteChunkReply { op: OP, result: Ok(()) }),
        (
            "read-chunk",
            Message::ReadChunk {
                op: OP,
                partition: Partition(1023),
                id: chunk_id(),
                from: 65_536,
                length: 22,
            },
        ),
        (
            "read-chunk-reply",
            Message::ReadChunkReply {
                op: OP,
                result: Ok(Bytes::from_static(b"the bytes of one chunk")),
            },
        ),
        (
            "read-chunk-reply-refused",
            Message::ReadChunkReply {
                op: OP,
                result: Err(Refusal::Absent),
            },
        ),
    ]
}

fn range_messages() -> Vec<(&'static str, Message)> {
    let walk = |skips_runs| ShardWalk {
        bucket: settings().id,
        prefix: "a/".to_string(),
        delimiter: "/".to_string(),
        live_max: 1001,
        rows_max: 10_000,
        kind: WalkKind::Records,
        skips_runs,
    };
    let cursor = |from: &str, known| ShardCursor {
        shard: 7,
        partition: Partition(513),
        from: from.to_string(),
        known,
        below: None,
        questions: Vec::new(),
    };
    let known = |end| Some((end, Digest(*b"0123456789abcdef")));
    let shards = vec![
        cursor("a/b", known(WalkEnd::Cut("a/z".to_string()))),
        cursor("", known(WalkEnd::Exhausted)),
        cursor("a/", None),
    ];
    let list = |skips_runs| Message::List {
        op: OP,
        walk: walk(skips_runs),
        shards: shards.clone(),
    };
    let rows = ShardRows::Rows {
        rows: vec![
            ("a/b".to_string(), EncodedRecord::of(&plain_record())),
            ("a/c".to_string(), EncodedRecord::of(&sibling_record())),
        ],
        end: WalkEnd::Cut("a/c".to_string()),
    };
    let range = MultipartRange {
        space: Space::Parts,
        from: place().row_key(),
        to: vec![0xff],
    };
    let compare = |what| Message::Compare {
        op: OP,
        what,
        from: vec![2, 1],
        to: vec![2, 2],
        fingerprint: Fingerprint {
            sum: 0xfedc_ba98_7654_3210,
            count: 5,
        },
    };
    let differing = RangeRows {
        rows: vec![(place().row_key(), Digest(*b"0123456789abcdef"))],
        to: vec![2, 2],
    };
    vec![
        ("list", list(false)),
        ("list-skipping", list(true)),
        (
            "list-reply",
            Message::ListReply {
                op: OP,
                result: Ok(vec![ShardRows::Same, rows]),
            },
        ),
        (
            "write-side",
            Message::WriteMultipart {
                op: OP,
                rows: vec![multipart_row()],
                check_open: true,
            },
        ),
        (
            "write-side-reply",
            Message::WriteMultipartReply {
                op: OP,
                result: Err(Refusal::UploadClosed),
            },
        ),
        (
            "read-side",
            Message::ReadMultipart {
                op: OP,
                ranges: vec![range],
                count_max: 1000,
            },
        ),
        (
            "read-side-reply",
            Message::ReadMultipartReply {
                op: OP,
                result: Ok(vec![(vec![multipart_row()], true), (Vec::new(), false)]),
            },
        ),
        (
            "count",
            Message::Count {
                op: OP,
                bucket: settings().id,
                partitions: vec![Partition(1), Partition(513)],
            },
        ),
        (
            "count-reply",
            Message::CountReply {
                op: OP,
                result: Ok(count()),
            },
        ),
        ("compare-rows", compare(ComparisonSubject::Rows(Space::Rows))),
        ("compare-chunks", compare(ComparisonSubject::Chunks)),
        (
            "compare-reply",
            Message::CompareReply {
                op: OP,
                result: Ok(Comparison::Rows(differing)),
            },
        ),
        (
            "compare-reply-equal",
            Message::CompareReply {
                op: OP,
                result: Ok(Comparison::Equal),
            },
        ),
        (
            "compare-reply-pieces",
            Message::CompareReply {
                op: OP,
                result: Ok(Comparison::Pieces(vec![
                    (vec![2, 1, 9], Fingerprint { sum: 1, count: 40 }),
                    (vec![2, 2], Fingerprint { sum: 2, count: 50 }),
                ])),
            },
        ),
        (
            "compare-reply-not-read",
            Message::CompareReply {
                op: OP,
                result: Err(Refusal::NotReadYet),
            },
        ),
    ]
}

pub fn garbage_body() -> GarbageBody {
    GarbageBody {
        since_ms: 1_700_000_000_123,
        homes: 3,
        manifest: manifest(),
    }
}

fn member_messages() -> Vec<(&'static str, Message)> {
    vec![
        (
            "claim",
            Message::GoAheadRequest {
                op: OP,
                forward: OpId(77),
                up_to: Tick(0x0192_0000_0000_0005),
            },
        ),
        (
            "claim-reply",
            Message::GoAheadGrant {
                op: OP,
                up_to: Tick(0x0192_0000_0000_0004),
            },
        ),
        (
            "announce",
            Message::Announce {
                op: OP,
                said: Announcement {
                    actor: ActorId(0x0102_0304_0506_0708),
                    born_ms: 1_700_000_000_000,
                    run: 77,
                    boot: 4,
                    bound: Tick(1_700_000_000_000 << 16),
                    former: FormerActor {
                        actor: ActorId(0x0102_0304_0506_0707),
                        boot: 3,
                        bound: Tick(1_800_000_000_000 << 16),
                    },
                },
            },
        ),
        (
            "announced",
            Message::Announced {
                op: OP,
                known: PriorKnowledge::Later,
                run: 78,
            },
        ),
        (
            "find",
            Message::Find {
                op: OP,
                to: Position(0x1112_1314_1516_1718),
                dead: vec![NodeId(8), NodeId(9)],
            },
        ),
        ("find-reply-closer", route(Hop::Closer(peers(&[3, 4])), None)),
        (
            "find-reply-owners",
            route(
                Hop::Owners(peers(&[3])),
                Some(KeyRoute {
                    partition_bits: 10,
                    partition: Partition(513),
                    members: 5,
                    nodes: vec![NodeId(1), NodeId(5)],
                }),
            ),
        ),
    ]
}

fn requests() -> Vec<(&'static str, Request)> {
    let put = |value, context| {
        Request::Put(Put {
            settings: settings(),
            key: object_key(),
            context,
            value,
            w: Some(3),
            wait_all: true,
            condition: None,
        })
    };
    let object = |body| PutValue::Object {
        etag: "9e107d9d372bb6826bd81d3542a419d6".to_string(),
        headers: text(&[("content-type", "text/plain")]),
        body,
    };
    let chunked = StoredBody::Chunked {
        manifest: manifest(),
        commit_deadline_ms: 1_900_000_000_000,
    };
    let inline = StoredBody::Inline(Bytes::from_static(b"small"));
    let mut requests = vec![
        ("put-inline", put(object(inline), Some(context()))),
        ("put-chunked", put(object(chunked), None)),
        ("put-deletion", put(PutValue::Deletion, None)),
        ("put-expiry", put(PutValue::Expiry, None)),
        (
            "get",
            Request::Get(Get {
                settings: settings(),
                key: object_key(),
                r: Some(2),
                bodies: WantedBodies::Newest,
                version: Default::default(),
            }),
        ),
        (
            "list",
            Request::List(List {
                settings: settings(),
                prefix: "a/".to_string(),
                delimiter: "/".to_string(),
                after: "a/b".to_string(),
                count_max: 1000,
                what: Default::default(),
                scope: Default::default(),
            }),
        ),
        (
            "write-chunk",
            Request::WriteChunk(WriteChunk {
                settings: settings(),
                owner: object_key(),
                id: chunk_id(),
                commit_deadline_ms: 1_900_000_000_000,
                body: Bytes::from_static(b"the bytes of one chunk"),
            }),
        ),
        (
            "read-chunk",
            Request::ReadChunk(ReadChunk {
                settings: settings(),
                id: chunk_id(),
                from: 65_536,
                length: 22,
                chunk_length: None,
            }),
        ),
        ("count", Request::Count(settings())),
    ];
    requests.extend(upload_steps().into_iter().map(|(name, step)| {
        let upload = Upload {
            settings: settings(),
            key: object_key(),
            step,
        };
        (name, Request::Upload(upload))
    }));
    requests
}

fn upload_steps() -> Vec<(&'static str, UploadStep)> {
    let id = UploadId(0x55);
    vec![
        (
            "upload-create",
            UploadStep::Create {
                id,
                headers: text(&[("x-amz-checksum-algorithm", "CRC32")]),
                initiator: "GK0123456789abcdef".to_string(),
            },
        ),
        (
            "upload-put-part",
            UploadStep::PutPart {
                id,
                part: upload_part(),
            },
        ),
        ("upload-read", UploadStep::Read { id }),
        (
            "upload-complete",
            UploadStep::Complete {
                id,
                etag: "9e107d9d372bb6826bd81d3542a419d6-2".to_string(),
                headers: text(&[("content-type", "text/plain")]),
                manifest: manifest(),
                condition: None,
            },
        ),
        ("upload-abort", UploadStep::Abort { id }),
        (
            "upload-list",
            UploadStep::List {
                prefix: "a/".to_string(),
                after: ("a/b".to_string(), Some(UploadId(0x54))),
                count_max: 1000,
            },
        ),
    ]
}

fn answers() -> Vec<(&'static str, Answer)> {
    let outcome = PutOutcome {
        dot: dot(1),
        context: context(),
        etag: "9e107d9d372bb6826bd81d3542a419d6".to_string(),
        siblings: 200,
        coordinator: NodeId(1),
        preference_list: vec![NodeId(1), NodeId(2), NodeId(3), NodeId(4)],
        written: vec![NodeId(1), NodeId(2)],
        pending: vec![NodeId(3)],
        down: vec![NodeId(4)],
        hinted: vec![(NodeId(4), NodeId(5))],
        clocks: vec![(NodeId(1), context()), (NodeId(2), Context::new())],
        version: Default::default(),
    };
    let got = GetOutcome {
        record: sibling_record(),
        bodies: copy().bodies,
        coordinator: NodeId(2),
        preference_list: vec![NodeId(2), NodeId(1)],
        clocks: vec![(NodeId(2), context())],
        down: vec![NodeId(9)],
        stand_ins: vec![NodeId(8)],
        holders_unheard: vec![NodeId(7)],
    };
    let page = ListOutcome {
        entries: vec![
            PageEntry::Object {
                key: "a/b".to_string(),
                record: EncodedRecord::of(&plain_record()),
            },
            PageEntry::CommonPrefix("a/c/".to_string()),
        ],
        next: Some("a/c/".to_string()),
        by_stand_ins: true,
    };
    let mut answers = vec![
        ("put", Answer::Put(outcome)),
        ("got", Answer::Got(got)),
        ("page", Answer::Page(page)),
        ("chunk-written", Answer::ChunkWritten),
        (
            "chunk-read",
            Answer::ChunkRead(Bytes::from_static(b"the bytes of one chunk")),
        ),
        ("upload-created", Answer::UploadCreated),
        ("part-stored", Answer::PartStored),
        ("upload", Answer::Upload(upload().info, vec![upload_part()])),
        ("upload-aborted", Answer::UploadAborted),
        ("uploads", Answer::Uploads(vec![upload().info], true)),
        ("counted", Answer::Counted(count())),
    ];
    answers.extend(failures());
    answers
}

fn failures() -> Vec<(&'static str, Answer)> {
    let write = |state, fault| Answer::WriteFailed(WriteError { state, fault });
    let unavailable = WriteFault::Unavailable {
        needed: 2,
        reached: 1,
        down: vec![NodeId(3), NodeId(4)],
    };
    let too_few_hosts = WriteFault::TooFewHosts {
        needed: 2,
        reached: 1,
        down: vec![NodeId(3), NodeId(4)],
    };
    let read_only = WriteFault::ReadOnly {
        needed: 2,
        reached: 1,
        down: vec![NodeId(3)],
    };
    vec![
        ("write-read-only", write(StateChange::Unchanged, read_only)),
        ("write-unavailable", write(StateChange::Unchanged, unavailable)),
        ("write-too-few-hosts", write(StateChange::Unchanged, too_few_hosts)),
        (
            "write-timed-out",
            write(StateChange::Unknown, WriteFault::TimedOut { needed: 3, synced: 2 }),
        ),
        (
            "write-overloaded",
            write(StateChange::Unchanged, WriteFault::Overloaded),
        ),
        (
            "read-unavailable",
            Answer::ReadFailed(ReadFault::Unavailable {
                needed: 2,
                reached: 1,
                down: vec![NodeId(3)],
            }),
        ),
        (
            "read-timed-out",
            Answer::ReadFailed(ReadFault::TimedOut { needed: 2, answered: 1 }),
        ),
        ("read-damaged", Answer::ReadFailed(ReadFault::Damaged)),
    ]
}
