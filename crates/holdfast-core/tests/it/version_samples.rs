//! An example of every row and message of format level 5.

use holdfast_core::registry::RegistryEntry;
use holdfast_core::types::amendment::{Amender, Amendment, Change};
use holdfast_core::types::bucket::{AttributeStore, BucketSettings, BucketVersions, Versioning};
use holdfast_core::types::condition::Unmet;
use holdfast_core::types::content::{Content, Revision};
use holdfast_core::types::context::Context;
use holdfast_core::types::ids::{NodeId, RequestId, Tick, VersionId};
use holdfast_core::types::lock::{DefaultRetention, Retention, RetentionMode, RetentionPeriod};
use holdfast_core::types::paxos::{Ballot, Receipt};
use holdfast_core::types::record::{Record, Sibling};
use holdfast_core::types::version::{VersionQuestion, VersionRank};
use holdfast_core::wire::format::encoded::EncodedRecord;
use holdfast_core::wire::format::versions::NewestRow;
use holdfast_core::wire::message::{
    Message, OpId, ReadResult, RecordCopy, Refusal, ReplicaWrite, ShardCursor, ShardRows, ShardWalk, VersionsHeld,
    WalkEnd, WalkKind, WritePurpose, WriteReceipt,
};
use holdfast_core::wire::request::{
    Answer, ClientRequest, Get, List, Listed, Put, PutOutcome, PutValue, Request, StateChange, WantedBodies,
    WriteError, WriteFault,
};
use holdfast_core::wire::round_message::{AcceptorCopy, PrepareReply, Proposal, RoundId, RoundReply, RoundRequest};

use crate::samples;
use crate::samples::{object_key, place};

const OP: OpId = OpId(0x0102);
const ID: VersionId = VersionId(0x1d1d_0000_0000_0000_0000_0000_0000_0001);

fn settings() -> BucketSettings {
    BucketSettings {
        versioning: Versioning::Locked,
        ..samples::settings()
    }
}

/// A version whose lock was amended, and which a condition has found.
pub fn version() -> Record {
    let mut sibling = samples::plain_record().siblings()[0].clone();
    sibling.content.headers = vec![("holdfast-lock".into(), "compliance=1790000000000 hold=on".into())];
    sibling.content.revision = Revision {
        number: 2,
        headers: 4,
        is_found: true,
    };
    Record::of_version(ID, sibling)
}

fn marker() -> Record {
    let sibling = Sibling {
        dot: rank().dot_right_above(),
        request: RequestId(9),
        content: Content::marker(),
    };
    Record::of_version(VersionId(2), sibling)
}

fn rank() -> VersionRank {
    version().rank().expect("a value")
}

fn copy(record: Record) -> RecordCopy {
    let bodies = Vec::new();
    RecordCopy { record, bodies }
}

fn question() -> VersionQuestion {
    VersionQuestion {
        asked: vec![ID, VersionId(2)],
        skipped: vec![VersionId(2)],
    }
}

fn held() -> VersionsHeld {
    VersionsHeld {
        highest: Tick(0x71c4),
        newest: Some(ID),
        copies: vec![copy(version()), copy(marker())],
    }
}

pub fn newest_row() -> NewestRow {
    NewestRow {
        records: 3,
        highest: rank().dot,
        newest: Some(EncodedRecord::of(&version())),
    }
}

pub fn proposal() -> Proposal {
    let receipt = |outcome, version| Receipt {
        request: RequestId(1),
        fingerprint: 2,
        outcome,
        version,
    };
    Proposal {
        receipts: vec![receipt(Ok(Tick(3)), Some(ID)), receipt(Err(Unmet::Locked), None)],
        versions: held().copies,
        ..Proposal::default()
    }
}

pub fn lock_bucket() -> RegistryEntry {
    let mut bucket = samples::bucket();
    bucket.settings = settings();
    bucket.versions = BucketVersions {
        changed_in: 2,
        default_retention: Some(DefaultRetention {
            mode: RetentionMode::Compliance,
            period: RetentionPeriod::Years(7),
        }),
        attributes: AttributeStore::Moved { since_ms: 5 },
    };
    RegistryEntry::Bucket(bucket)
}

pub fn messages() -> Vec<(&'static str, Message)> {
    [between_homes(), listings(), requests(), answers()].concat()
}

fn between_homes() -> Vec<(&'static str, Message)> {
    let write = ReplicaWrite {
        op: OP,
        place: place().of_version(VersionId(2)),
        own_context: marker().context().clone(),
        copy: copy(marker()),
        multipart: Vec::new(),
        purpose: WritePurpose::Commit,
        stands_for: Vec::new(),
        becomes_current: true,
    };
    let receipt = WriteReceipt {
        context: Context::new(),
        beyond: None,
        stands_for: 0,
        higher: Some(Tick(7)),
    };
    let read = Message::Read {
        op: OP,
        place: place(),
        known: None,
        bodies: WantedBodies::Newest,
        to_merge: false,
        versions: Some(question()),
    };
    let prepare = RoundRequest::Prepare {
        round: RoundId {
            place: place(),
            n: 3,
            ballot: Ballot::default(),
        },
        known: None,
        requests: Vec::new(),
        adds_data: false,
        versions: Some(question()),
    };
    let promise = RoundReply::Promised(Box::new(PrepareReply {
        acceptor: AcceptorCopy::default(),
        record: ReadResult::Absent,
        receipts: Vec::new(),
        versions: Some((1_790_000_000_000, held())),
    }));
    let written = |result| Message::WriteReply { op: OP, result };
    let (op, shown) = (OP, Ok(ReadResult::Versions(held())));
    vec![
        ("versions-write", Message::Write(write)),
        ("versions-written", written(Ok(receipt))),
        ("versions-refused-settings", written(Err(Refusal::SettingsChanged))),
        ("versions-refused-locked", written(Err(Refusal::Locked))),
        ("versions-read", read),
        ("versions-read-reply", Message::ReadReply { op, result: shown }),
        (
            "versions-prepare",
            Message::Round {
                op,
                ask: prepare.into(),
            },
        ),
        (
            "versions-promised",
            Message::RoundReply {
                op,
                result: Ok(promise),
            },
        ),
    ]
}

fn listings() -> Vec<(&'static str, Message)> {
    let list = |kind, below, questions| Message::List {
        op: OP,
        walk: ShardWalk {
            bucket: settings().id,
            prefix: "a".into(),
            delimiter: "/".into(),
            live_max: 1,
            rows_max: 2,
            kind,
            skips_runs: false,
        },
        shards: vec![ShardCursor {
            shard: 1,
            partition: place().partition,
            from: "ab".into(),
            known: None,
            below,
            questions,
        }],
    };
    let rows = ShardRows::Rows {
        rows: vec![("ab".into(), EncodedRecord::of(&marker()))],
        end: WalkEnd::Within("ab".into(), rank()),
    };
    let result = Ok(vec![rows, ShardRows::Versions(vec![held()])]);
    vec![
        ("versions-walk", list(WalkKind::Versions, Some(rank()), Vec::new())),
        (
            "versions-questions",
            list(WalkKind::Current, None, vec![("ab".into(), question())]),
        ),
        ("versions-walked", Message::ListReply { op: OP, result }),
    ]
}

fn requests() -> Vec<(&'static str, Message)> {
    let forward = |what| Message::Forward {
        op: OP,
        granted_up_to: Tick(0),
        request: ClientRequest {
            request: RequestId(1),
            deadline_ms: 2,
            what,
        },
    };
    let put = |value| {
        forward(Request::Put(Put {
            settings: settings(),
            key: object_key(),
            context: None,
            value,
            w: None,
            wait_all: false,
            condition: None,
        }))
    };
    let amend = |change| {
        put(PutValue::Amendment(Box::new(Amendment {
            version: ID,
            sibling: RequestId(3),
            change,
            bypasses_governance: true,
            by: Amender::Client,
        })))
    };
    let removal = PutValue::Removal {
        version: ID,
        bypasses_governance: false,
        by_import: false,
    };
    let retention = Retention {
        mode: RetentionMode::Governance,
        until_ms: 4,
    };
    let get = Get {
        settings: settings(),
        key: object_key(),
        r: None,
        bodies: WantedBodies::None,
        version: Some(ID),
    };
    let list = List {
        settings: settings(),
        prefix: String::new(),
        delimiter: String::new(),
        after: "ab".into(),
        count_max: 5,
        what: Listed::Versions { below: Some(rank()) },
        scope: Default::default(),
    };
    vec![
        ("versions-removal", put(removal)),
        (
            "versions-expiry",
            put(PutValue::ExpiryMarker {
                above: rank(),
                date_ms: 6,
            }),
        ),
        ("versions-tags", amend(Change::Tags("a=b".into()))),
        ("versions-acl", amend(Change::Acl(String::new()))),
        ("versions-retention", amend(Change::Retention(Some(retention)))),
        ("versions-hold", amend(Change::LegalHold(true))),
        ("versions-get", forward(Request::Get(get))),
        ("versions-list", forward(Request::List(list))),
    ]
}

fn answers() -> Vec<(&'static str, Message)> {
    let reply = |answer| Message::ForwardReply { op: OP, answer };
    let state = StateChange::Unchanged;
    let failed = |fault| reply(Answer::WriteFailed(WriteError { state, fault }));
    let outcome = PutOutcome {
        dot: rank().dot,
        version: ID,
        context: Context::new(),
        etag: String::new(),
        siblings: 1,
        coordinator: NodeId(1),
        preference_list: Vec::new(),
        written: Vec::new(),
        pending: Vec::new(),
        down: Vec::new(),
        hinted: Vec::new(),
        clocks: Vec::new(),
    };
    vec![
        ("versions-put", reply(Answer::Put(outcome))),
        ("versions-failed-settings", failed(WriteFault::SettingsChanged)),
        ("versions-failed-locked", failed(WriteFault::Unmet(Unmet::Locked))),
    ]
}
