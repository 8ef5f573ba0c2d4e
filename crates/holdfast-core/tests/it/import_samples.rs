//! An example of every row and message that only imports, backups and replication have. They belong to format level 5.

use bytes::Bytes;
use holdfast_core::registry::RegistryEntry;
use holdfast_core::types::amendment::{Amender, Amendment, Change};
use holdfast_core::types::bucket::{BucketSettings, Versioning};
use holdfast_core::types::content::{DATE_HEADER, Revision, StoredBody};
use holdfast_core::types::ids::{ActorId, NodeId, RequestId, Tick, VersionId};
use holdfast_core::types::import::{
    ID_HEADER, ImportState, ImportedValue, ImportedVersion, imported_dot, tick_of_date,
};
use holdfast_core::types::record::Record;
use holdfast_core::wire::message::{Message, OpId};
use holdfast_core::wire::request::{
    Answer, ClientRequest, Get, GetOutcome, List, ListOutcome, Listed, Put, PutValue, ReadGap, Request, WantedBodies,
};

use crate::samples;

const SOURCE_ID: &str = "3f1c2a9e-5b7d-4e80-9a41-6c0d8e2b7f35";
const DATE_MS: u64 = 1_700_000_000_123;

fn settings(import: ImportState) -> BucketSettings {
    BucketSettings {
        versioning: Versioning::Enabled,
        import,
        ..samples::settings()
    }
}

fn id_header() -> (String, String) {
    (ID_HEADER.into(), SOURCE_ID.into())
}

fn imported(value: ImportedValue) -> ImportedVersion {
    ImportedVersion {
        version: VersionId::of_source(SOURCE_ID),
        tick: tick_of_date(DATE_MS),
        date_ms: DATE_MS,
        value,
    }
}

/// An imported version whose tags an import has amended. Its id and request id hold the hashes of rule M5 still.
pub fn version() -> Record {
    let mut sibling = samples::plain_record().siblings()[0].clone();
    let written = imported(ImportedValue::Object {
        etag: sibling.content.etag.clone(),
        headers: Vec::new(),
        body: StoredBody::Inline(Bytes::new()),
    });
    (sibling.dot, sibling.request) = (imported_dot(ActorId(1), written.tick), written.sibling_request());
    let (date, tags) = (
        (DATE_HEADER.into(), DATE_MS.to_string()),
        ("holdfast-tags".into(), "a=b".into()),
    );
    sibling.content.headers = vec![date, id_header(), tags];
    sibling.content.revision = Revision {
        number: 1,
        headers: 1 | 8,
        is_found: false,
    };
    Record::of_version(written.version, sibling)
}

pub fn bucket(import: ImportState) -> RegistryEntry {
    let mut bucket = samples::bucket();
    bucket.settings = settings(import);
    RegistryEntry::Bucket(bucket)
}

pub fn whole_reads() -> Vec<(&'static str, Message)> {
    let (op, settings) = (OpId(0x0102), settings(ImportState::Never));
    let ask = |what| Message::Forward {
        op,
        granted_up_to: Tick(0),
        request: ClientRequest {
            request: RequestId(1),
            deadline_ms: 2,
            what,
        },
    };
    let get = Get {
        settings,
        key: samples::object_key(),
        r: None,
        bodies: WantedBodies::All,
        version: Some(VersionId(2)),
    };
    let list = List {
        settings,
        prefix: "a".into(),
        delimiter: String::new(),
        after: "a/b".into(),
        count_max: 3,
        what: Listed::Versions { below: None },
        scope: Default::default(),
    };
    let got = GetOutcome {
        record: Record::new(),
        bodies: Vec::new(),
        coordinator: NodeId(1),
        preference_list: vec![NodeId(1), NodeId(2)],
        clocks: Vec::new(),
        down: vec![NodeId(2)],
        stand_ins: Vec::new(),
        holders_unheard: Vec::new(),
    };
    let gap = ReadGap {
        silent: vec![NodeId(2), NodeId(3)],
        has_known_holders: true,
    };
    let reply = |answer| Message::ForwardReply { op, answer };
    vec![
        ("whole-get", ask(Request::WholeGet(get))),
        ("whole-list", ask(Request::WholeList(list))),
        ("whole-got", reply(Answer::WholeGot(Box::new(got), ReadGap::default()))),
        ("whole-page", reply(Answer::WholePage(ListOutcome::default(), gap))),
    ]
}

pub fn messages() -> Vec<(&'static str, Message)> {
    let put = |value| Message::Forward {
        op: OpId(0x0102),
        granted_up_to: Tick(0),
        request: ClientRequest {
            request: RequestId(1),
            deadline_ms: 2,
            what: Request::Put(Put {
                settings: settings(ImportState::Running),
                key: samples::object_key(),
                context: None,
                value,
                w: None,
                wait_all: false,
                condition: None,
            }),
        },
    };
    let copy = |version| put(PutValue::Imported(Box::new(version)));
    let object = ImportedValue::Object {
        etag: "e".into(),
        headers: vec![id_header()],
        body: StoredBody::Inline(Bytes::from_static(b"body")),
    };
    let marker = ImportedValue::Marker {
        headers: vec![id_header()],
    };
    let deletion = ImportedVersion {
        version: VersionId::NULL,
        ..imported(ImportedValue::Deletion)
    };
    let removal = PutValue::Removal {
        version: VersionId(2),
        bypasses_governance: false,
        by_import: true,
    };
    let amend = |by| {
        put(PutValue::Amendment(Box::new(Amendment {
            version: VersionId(2),
            sibling: RequestId(3),
            change: Change::Tags("a=b".into()),
            bypasses_governance: false,
            by,
        })))
    };
    vec![
        ("import-object", copy(imported(object))),
        ("import-marker", copy(imported(marker))),
        ("import-deletion", copy(deletion)),
        ("import-removal", put(removal)),
        ("import-tags", amend(Amender::Import)),
        ("migration-tags", amend(Amender::Migration)),
    ]
}
