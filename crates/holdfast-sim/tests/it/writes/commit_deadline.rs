//! A body that is committed after its deadline does not replace the object, because its chunks may
//! already be removed.
//!
//! The coordinator must refuse it as well. If it wrote its own copy, read repair would bring that
//! to the other homes, which no deadline prevents.

use bytes::Bytes;
use holdfast_core::types::content::{Manifest, ManifestPart, StoredBody};
use holdfast_core::types::ids::PartId;
use holdfast_core::wire::request::{
    Answer, Get, Put, PutValue, Request, StateChange, WantedBodies, WriteError, WriteFault,
};

use crate::small_cluster::{SmallCluster, key, settings};

fn put(body: StoredBody) -> Request {
    Request::Put(Put {
        settings: settings(1),
        key: key("k"),
        context: None,
        value: PutValue::Object {
            etag: "e".to_owned(),
            headers: Vec::new(),
            body,
        },
        w: None,
        wait_all: true,
        condition: None,
    })
}

#[test]
fn a_body_after_its_deadline_replaces_nothing() {
    let mut cluster = SmallCluster::new(3);
    assert!(matches!(
        cluster.ask(0, put(StoredBody::Inline(Bytes::from_static(b"first")))),
        Answer::Put(_)
    ));
    cluster.settle();
    let part = ManifestPart {
        id: PartId(1),
        number: 1,
        size: 10,
        chunk_bytes: 10,
        checksums: Vec::new(),
    };
    let late = StoredBody::Chunked {
        manifest: Manifest { parts: vec![part] },
        commit_deadline_ms: 1_600_000_000_000,
    };
    for at in 0..3 {
        let refused = Answer::WriteFailed(WriteError {
            state: StateChange::Unchanged,
            fault: WriteFault::CommitDeadlinePassed,
        });
        assert_eq!(cluster.ask_as(8, at, put(late.clone())), refused);
    }
    cluster.settle();
    for at in 0..3 {
        let get = Get {
            settings: settings(1),
            key: key("k"),
            r: Some(3),
            bodies: WantedBodies::Newest,
            version: None,
        };
        let Answer::Got(got) = cluster.ask(at, Request::Get(get)) else {
            panic!("not read");
        };
        assert_eq!(&got.bodies[0].1[..], b"first");
    }
}
