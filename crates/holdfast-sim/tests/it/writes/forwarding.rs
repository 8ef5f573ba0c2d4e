//! A forwarded write arrives late at a home, on a connection that held it back. By then another
//! home has done it, and the client has its answer and has written something else. The late home
//! must not put the old write over the new one (rule D7).
//!
//! On real hosts this once lost three of a hundred acknowledged writes in a partition of five
//! seconds.

use bytes::Bytes;
use holdfast_core::gateway::{Gateway, GatewayEffect, GatewayInput};
use holdfast_core::types::condition::WriteCondition;
use holdfast_core::types::content::{Manifest, StoredBody};
use holdfast_core::types::ids::{PartId, UploadId};
use holdfast_core::types::place::Place;
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::{Answer, Get, Put, PutValue, Request, Upload, UploadPart, UploadStep, WantedBodies};

use crate::one_key::{acknowledged, four_nodes, must_put, roles, value};
use crate::small_cluster::{CLUSTER, PARTITION_BITS, SmallCluster, key, node_at, settings};

fn put(body: &'static [u8]) -> Request {
    Request::Put(Put {
        settings: settings(2),
        key: key("k"),
        context: None,
        value: PutValue::Object {
            etag: "e".to_owned(),
            headers: Vec::new(),
            body: StoredBody::Inline(Bytes::from_static(body)),
        },
        w: None,
        wait_all: false,
        condition: None,
    })
}

/// Five nodes: the homes of the key, and one that is none.
struct Five {
    cluster: SmallCluster,
    homes: Vec<usize>,
    other: usize,
}

fn five(fault: Option<Planted>) -> Five {
    let cluster = SmallCluster::with_fault(5, fault);
    let place = Place::of_object(&settings(2), &key("k"), PARTITION_BITS);
    let homes: Vec<usize> = cluster
        .layout
        .homes(place.partition, 3)
        .map(|home| home.0 as usize - 1)
        .collect();
    let other = (0..5)
        .find(|at| !homes.contains(at))
        .expect("five nodes and three homes");
    Five { cluster, homes, other }
}

impl Five {
    fn shown(&mut self, r: u8) -> Vec<Bytes> {
        let get = Get {
            settings: settings(2),
            key: key("k"),
            r: Some(r),
            bodies: WantedBodies::Newest,
            version: None,
        };
        match self.cluster.ask(self.homes[1], Request::Get(get)) {
            Answer::Got(got) => got.bodies.into_iter().map(|(_, body)| body).collect(),
            other => panic!("not read: {other:?}"),
        }
    }

    /// The number of siblings on all homes.
    fn siblings(&mut self) -> usize {
        let get = Get {
            settings: settings(2),
            key: key("k"),
            r: Some(3),
            bodies: WantedBodies::None,
            version: None,
        };
        match self.cluster.ask(self.homes[1], Request::Get(get)) {
            Answer::Got(got) => got.record.siblings().len(),
            other => panic!("not read: {other:?}"),
        }
    }

    /// Forwards a write to a home that does not get it. The next home does it, and a second write
    /// follows.
    fn write_twice_while_one_is_cut_off(&mut self) {
        let late = self.homes[0];
        self.cluster.hold(self.other, late);
        let answer = self.cluster.ask_as(1, self.other, put(b"old"));
        assert!(matches!(answer, Answer::Put(_)), "{answer:?}");
        let answer = self.cluster.ask_as(2, self.homes[1], put(b"new"));
        assert!(matches!(answer, Answer::Put(_)), "{answer:?}");
        assert_eq!(self.shown(2), [&b"new"[..]]);
    }
}

/// A late home that knows neither write, so that it cannot recognise them.
fn late_home_that_knows_nothing(fault: Option<Planted>) -> Five {
    let mut five = five(fault);
    let late = five.homes[0];
    for at in (0..5).filter(|at| *at != late) {
        five.cluster.hold(at, late);
    }
    five.write_twice_while_one_is_cut_off();
    // The connection of the node that forwarded the first write returns first.
    five.cluster.release(five.other, late);
    for at in (0..5).filter(|at| *at != late) {
        five.cluster.release(at, late);
    }
    five.cluster.settle();
    five
}

#[test]
fn a_write_that_comes_late_is_not_done_again() {
    let mut five = late_home_that_knows_nothing(None);
    assert_eq!(five.shown(3), [&b"new"[..]]);
}

#[test]
fn without_asking_back_it_would_be() {
    let mut five = late_home_that_knows_nothing(Some(Planted::ClaimLeftOut));
    assert_eq!(
        five.shown(3),
        [&b"old"[..]],
        "the fault is not planted where it matters"
    );
}

/// The late home's question reaches a gateway that no longer waits for the write.
#[test]
fn a_gateway_grants_no_go_ahead_for_a_write_that_it_has_given_up() {
    let Five {
        mut cluster,
        homes,
        other,
    } = five(None);
    cluster.hold(homes[0], other);
    cluster.begin(1, other, put(b"old"));
    let (now, mut effects) = (cluster.now_at(other), Vec::new());
    let mut gateway = Gateway::new(now, CLUSTER, 1, &[]);
    let held = cluster.copy_held(homes[0], other);
    assert!(
        held.iter()
            .any(|(_, sent)| matches!(sent.message, Message::GoAheadRequest { .. }))
    );
    for (home, envelope) in held {
        gateway.handle(now, GatewayInput::Peer(home, envelope), &mut effects);
    }
    let is_granted = effects.iter().any(
        |effect| matches!(effect, GatewayEffect::Send(_, sent) if matches!(sent.message, Message::GoAheadGrant { .. })),
    );
    assert!(!is_granted);
}

#[test]
fn what_was_granted_lapses() {
    let mut five = five(None);
    let (late, other) = (five.homes[0], five.other);
    five.cluster.hold(late, other);
    five.cluster.begin(1, other, put(b"old"));
    // The home asks whether the write is still wanted. The answer is yes, but arrives when nobody
    // waits any more.
    five.cluster.hold(other, late);
    five.cluster.release(late, other);
    let answer = five.cluster.answer();
    assert!(matches!(answer, Answer::Put(_)), "{answer:?}");
    let answer = five.cluster.ask_as(2, five.homes[1], put(b"new"));
    assert!(matches!(answer, Answer::Put(_)), "{answer:?}");
    five.cluster.release(other, late);
    five.cluster.settle();
    assert_eq!(five.shown(3), [&b"new"[..]]);
}

/// The first home may do a write, stores it and is cut off with it. The next home does the
/// write, and a later one replaces it. When the first home returns, its attempt must not be a
/// sibling.
#[test]
fn what_a_home_left_behind_is_covered_by_whoever_did_it_next() {
    let mut five = five(None);
    let (late, other) = (five.homes[0], five.other);
    for at in (0..5).filter(|at| *at != late) {
        five.cluster.hold(late, at);
    }
    five.cluster.begin(1, other, put(b"old"));
    five.cluster.release(late, other);
    five.cluster.hold(late, other);
    let answer = five.cluster.answer();
    assert!(
        matches!(&answer, Answer::Put(outcome) if outcome.coordinator.0 != late as u64 + 1),
        "{answer:?}"
    );
    for at in (0..5).filter(|at| *at != late) {
        five.cluster.hold(at, late);
    }
    let answer = five.cluster.ask_as(2, five.homes[1], put(b"new"));
    assert!(matches!(answer, Answer::Put(_)), "{answer:?}");
    for at in (0..5).filter(|at| *at != late) {
        five.cluster.release(late, at);
        five.cluster.release(at, late);
    }
    five.cluster.settle();
    assert_eq!(five.shown(3), [&b"new"[..]]);
    assert_eq!(five.siblings(), 1);
}

#[test]
fn whom_it_was_granted_is_waited_for_though_it_cannot_be_reached() {
    let mut five = five(None);
    let (late, other) = (five.homes[0], five.other);
    for at in (0..5).filter(|at| *at != late && *at != other) {
        five.cluster.hold(at, late);
    }
    five.cluster.hold(late, other);
    five.cluster.begin(1, other, put(b"old"));
    five.cluster.hold(other, late);
    five.cluster.release(late, other);
    // The write is confirmed as wanted, and the connection breaks before the home hears it.
    five.cluster.lose(other, late);
    let answer = five.cluster.answer();
    assert!(matches!(answer, Answer::Put(_)), "{answer:?}");
    let answer = five.cluster.ask_as(2, five.homes[1], put(b"new"));
    assert!(matches!(answer, Answer::Put(_)), "{answer:?}");
    for at in (0..5).filter(|at| *at != late) {
        five.cluster.release(at, late);
    }
    five.cluster.settle();
    assert_eq!(five.shown(3), [&b"new"[..]]);
}

const UPLOAD: UploadId = UploadId(77);

fn upload(step: UploadStep) -> Request {
    Request::Upload(Upload {
        settings: settings(2),
        key: key("k"),
        step,
    })
}

fn first_part(attempt: u128) -> Request {
    let part = UploadPart {
        number: 1,
        part: PartId(attempt),
        size: 1,
        chunk_bytes: 1,
        etag: String::new(),
        checksums: Vec::new(),
        modified_ms: 0,
    };
    upload(UploadStep::PutPart { id: UPLOAD, part })
}

/// Any node stores parts, except one whose clock is off, which forwards them. The first home may
/// store a part, but learns what the others have only after the next home has stored it, and after
/// the client has sent another part with the same number.
#[test]
fn a_part_is_not_stored_above_one_that_came_after_its_grant() {
    let mut five = five(None);
    let (late, next, other) = (five.homes[0], five.homes[1], five.other);
    five.cluster.set_clock(other, 3_600_000);
    five.cluster.pass_ms(30_000);
    let begin = UploadStep::Create {
        id: UPLOAD,
        headers: Vec::new(),
        initiator: String::new(),
    };
    assert_eq!(five.cluster.ask_as(1, next, upload(begin)), Answer::UploadCreated);
    for home in [next, five.homes[2]] {
        five.cluster.hold(home, late);
    }
    five.cluster.begin(2, other, first_part(1));
    five.cluster.hold(late, other);
    assert!(
        !five.cluster.copy_held(next, late).is_empty(),
        "the first home was not asked"
    );
    assert_eq!(five.cluster.answer(), Answer::PartStored);
    assert_eq!(five.cluster.ask_as(3, next, first_part(2)), Answer::PartStored);
    five.cluster.pass_ms(100);
    for (from, to) in [(next, late), (five.homes[2], late), (late, other)] {
        five.cluster.release(from, to);
    }
    five.cluster.settle();
    match five.cluster.ask_as(4, next, upload(UploadStep::Read { id: UPLOAD })) {
        Answer::Upload(_, parts) => assert_eq!(parts.iter().map(|part| part.part).collect::<Vec<_>>(), [PartId(2)]),
        other => panic!("not read: {other:?}"),
    }
}

/// Between distant homes a round outlasted its go-ahead, which only a resend renewed. The forwarding node tried one home
/// after the other, ignored the late answer of each, and timed out.
#[test]
fn a_round_that_makes_progress_keeps_its_go_ahead() {
    let (mut cluster, [first, .., forwarder]) = four_nodes(None);
    cluster.pass_ms(20_000);
    cluster.latency_us = |from, to| if [from, to].contains(&roles()[3]) { 0 } else { 340_000 };
    let put = Put {
        condition: Some(Box::new(WriteCondition::absent())),
        ..value("new")
    };
    let begun_ms = cluster.passed_ms();
    let outcome = must_put(&mut cluster, 1, forwarder, put);
    assert!(
        cluster.passed_ms() - begun_ms > 2_000,
        "the round outlasts one go-ahead"
    );
    assert_eq!(outcome.coordinator, node_at(first));
}

/// Any home ran the round of a completion that a client had sent to it. Between distant sites, it and the key's first
/// home outbid each other until the deadline.
#[test]
fn a_completion_that_needs_a_round_goes_to_the_first_home_if_that_takes_it() {
    for is_forward_lost in [false, true] {
        let (mut cluster, [first, second, ..]) = four_nodes(None);
        cluster.pass_ms(20_000);
        let begin = UploadStep::Create {
            id: UPLOAD,
            headers: Vec::new(),
            initiator: String::new(),
        };
        assert_eq!(cluster.ask_as(1, second, upload(begin)), Answer::UploadCreated);
        if is_forward_lost {
            cluster.loses = |_, _, message| matches!(message, Message::Forward { .. });
        }
        let complete = UploadStep::Complete {
            id: UPLOAD,
            etag: "whole".into(),
            headers: Vec::new(),
            manifest: Manifest { parts: Vec::new() },
            condition: Some(Box::new(WriteCondition::absent())),
        };
        let outcome = acknowledged(cluster.ask_as(2, second, upload(complete)));
        assert_eq!(
            outcome.coordinator,
            node_at(if is_forward_lost { second } else { first })
        );
    }
}
