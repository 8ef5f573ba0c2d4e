//! Writes through a node whose disk is full, and the space that deletions give back.

use holdfast_core::types::condition::WriteCondition;
use holdfast_core::types::content::{Manifest, ManifestPart};
use holdfast_core::types::ids::{PartId, UploadId};
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::{
    Answer, Put, PutValue, Request, StateChange, Upload, UploadPart, UploadStep, WriteError, WriteFault,
};

use crate::members::{BUCKET, cluster, object, write};
use crate::one_key::place;
use crate::small_cluster::{SmallCluster, key, node_at, put, settings};

const PART_BYTES: u32 = 1_000;

/// The three requests of an upload with one part.
fn upload() -> [Request; 3] {
    let (id, part, size) = (UploadId(4), PartId(7), u64::from(PART_BYTES));
    let manifest = Manifest {
        parts: vec![ManifestPart {
            id: part,
            number: 1,
            size,
            chunk_bytes: PART_BYTES,
            checksums: Vec::new(),
        }],
    };
    let part = UploadPart {
        number: 1,
        part,
        size,
        chunk_bytes: PART_BYTES,
        etag: "part".into(),
        checksums: Vec::new(),
        modified_ms: 0,
    };
    let steps = [
        UploadStep::Create {
            id,
            headers: Vec::new(),
            initiator: String::new(),
        },
        UploadStep::PutPart { id, part },
        UploadStep::Complete {
            id,
            etag: "whole".into(),
            headers: Vec::new(),
            manifest,
            condition: None,
        },
    ];
    steps.map(|step| {
        Request::Upload(Upload {
            settings: BUCKET,
            key: key("large"),
            step,
        })
    })
}

/// The full node said that the cluster had no space left, while the two others took the same write.
#[test]
fn one_full_node_of_three_refuses_no_write() {
    for full in 0..3 {
        let mut cluster = cluster(3, 0, None);
        cluster.nodes[full].1.set_full(true);
        let conditional = Put {
            condition: Some(Box::new(WriteCondition::absent())),
            ..object("once")
        };
        let puts = [
            put(settings(2), key("sloppy")),
            Request::Put(object("plain")),
            Request::Put(conditional),
        ];
        for (id, request) in (100..).zip(puts.into_iter().chain(upload())) {
            let answer = cluster.ask_as(id, full, request);
            assert!(!matches!(answer, Answer::WriteFailed(_)), "{id} at {full}: {answer:?}");
        }
    }
}

#[test]
fn a_write_that_all_homes_refuse_has_changed_nothing() {
    let mut cluster = cluster(3, 0, None);
    cluster.nodes.iter_mut().for_each(|(_, store)| store.set_full(true));
    let refused = Answer::WriteFailed(WriteError {
        state: StateChange::Unchanged,
        fault: WriteFault::DiskFull,
    });
    assert_eq!(cluster.ask_as(1, 0, put(settings(2), key("sloppy"))), refused);
    assert_eq!(cluster.ask_as(2, 0, Request::Put(object("plain"))), refused);
}

/// `cluster free-space` promised more than the disk had: it counted each part for its upload and for its object.
#[test]
fn the_parts_of_an_upload_are_freed_once_and_only_with_their_object() {
    let mut cluster = cluster(3, 0, None);
    for (id, request) in (100..).zip(upload()) {
        cluster.ask_as(id, 0, request);
    }
    assert_eq!(cluster.nodes[0].0.garbage().bytes, 0);
    let deletion = Put {
        value: PutValue::Deletion,
        ..object("large")
    };
    write(&mut cluster, 0, deletion);
    assert_eq!(cluster.nodes[0].0.garbage().bytes, u64::from(PART_BYTES));
}

/// The full stand-ins of a full home replaced each other until the deadline. That of a dead home was not replaced at all.
#[test]
fn a_put_asks_each_full_stand_in_once() {
    for is_home_down in [false, true] {
        let mut cluster = SmallCluster::new(6);
        let list = cluster.layout.preference_list(place("k").partition);
        let list = Vec::from_iter(list.map(|node| node.0 as usize - 1));
        list[2..].iter().for_each(|at| cluster.nodes[*at].1.set_full(true));
        if is_home_down {
            cluster.isolate(list[2]);
        }
        // Each refusal is delivered by hand, because an endless exchange would not let the story go on.
        cluster.delay(|_, _, message| matches!(message, Message::WriteReply { result: Err(_), .. }));
        cluster.begin(1, list[0], put(settings(3), key("k")));
        for full in &list[2 + usize::from(is_home_down)..] {
            let (from, to, refusal) = cluster.delayed.pop().expect("the next member was asked");
            assert_eq!(from, *full);
            cluster.deliver(to, vec![(node_at(from), refusal)]);
        }
        assert!(cluster.delayed.is_empty());
        assert!(matches!(&cluster.answers()[..], [Answer::WriteFailed(error)] if error.fault == WriteFault::DiskFull));
    }
}
