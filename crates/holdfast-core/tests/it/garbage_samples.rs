//! An example of every message of garbage collection.

use holdfast_core::types::fingerprint::{Digest, Fingerprint};
use holdfast_core::types::garbage::{
    AbsentMember, ChunkRange, GcReply, GcRequest, HintsHeld, ReplacedBody, Tombstone, TombstoneKind,
};
use holdfast_core::types::ids::{ActorId, NodeId, PartId, Partition, Tick, UploadId};
use holdfast_core::types::member::testimony::Testimony;
use holdfast_core::wire::message::{Message, OpId};

use crate::samples::{context, dot, place};

const OP: OpId = OpId(0x0102_0304_0506_0708);

fn lives() -> Tombstone {
    let lives = vec![(ActorId(3), Tick(4)), (ActorId(5), Tick(6))];
    Tombstone {
        place: place(),
        over: TombstoneKind::Lives(lives),
        digest: Digest(*b"0123456789abcdef"),
        homes: 3,
    }
}

fn tombstones() -> Vec<Tombstone> {
    let tombstone = |over| Tombstone {
        place: place(),
        over,
        digest: Digest(*b"0123456789abcdef"),
        homes: 3,
    };
    vec![
        tombstone(TombstoneKind::Record),
        tombstone(TombstoneKind::Upload(UploadId(5))),
    ]
}

pub fn messages() -> Vec<(&'static str, Message)> {
    let ask = |ask| Message::GcRequest { op: OP, ask };
    let reply = |collected| Message::GcReply {
        op: OP,
        result: Ok(collected),
    };
    let part = PartId(0x0f0e_0d0c_0b0a_0908_0706_0504_0302_0100);
    let absent = AbsentMember {
        node: NodeId(3),
        compared_ms: 1_700_000_000_123,
        left_ms: 1_700_000_060_000,
    };
    let replaced = ReplacedBody {
        place: place(),
        dot: dot(1),
        parts: vec![part],
        context: context(),
        versions: Fingerprint { sum: 0x0a0b, count: 2 },
        is_new: true,
    };
    vec![
        ("collect-committed", ask(GcRequest::Committed(vec![(place(), part)]))),
        ("collect-named", ask(GcRequest::Named(vec![(place(), part)]))),
        (
            "collect-hints",
            ask(GcRequest::Hints(vec![Partition(1), Partition(513)])),
        ),
        (
            "collect-remove",
            ask(GcRequest::Remove(vec![ChunkRange {
                part,
                from: 1,
                to: 1_025,
            }])),
        ),
        ("collect-remnants", ask(GcRequest::Tombstones(tombstones()))),
        ("collect-remnant-lives", ask(GcRequest::Tombstones(vec![lives()]))),
        ("collect-erase-remnants", ask(GcRequest::Erase(tombstones()))),
        ("collect-reply-otherwise", reply(GcReply::Otherwise(vec![0, 63]))),
        ("collect-forget", ask(GcRequest::Forget(vec![place().row_key()]))),
        ("collect-reply-named", reply(GcReply::Named(vec![part]))),
        (
            "collect-reply-hints",
            reply(GcReply::Hints(HintsHeld {
                run: 7,
                wall_ms: 1_700_000_000_123,
                partitions: vec![(Partition(1), true, 3), (Partition(513), false, 4)],
            })),
        ),
        (
            "testimony",
            ask(GcRequest::Testimony(vec![Partition(513)], Some(place().into()))),
        ),
        (
            "testimony-reply",
            reply(GcReply::Testimony(
                HintsHeld {
                    run: 7,
                    wall_ms: 1_700_000_000_123,
                    partitions: vec![(Partition(513), true, 4)],
                },
                Testimony {
                    compared: vec![NodeId(1), NodeId(2)],
                    seen_leaving: vec![NodeId(2)],
                    owed: vec![NodeId(3)],
                    ..Testimony::default()
                },
            )),
        ),
        (
            "testimony-of-former-home",
            reply(GcReply::Testimony(
                HintsHeld {
                    run: 7,
                    wall_ms: 1_700_000_000_123,
                    partitions: vec![(Partition(513), true, 4)],
                },
                Testimony {
                    former_tick: Tick(6),
                    ..Testimony::default()
                },
            )),
        ),
        (
            "collect-replaced",
            ask(GcRequest::Replaced(vec![absent], vec![replaced])),
        ),
        ("collect-comparable", ask(GcRequest::Comparable)),
        (
            "collect-reply-comparable",
            reply(GcReply::Comparable(Some(1_700_000_000_123))),
        ),
        ("collect-completing", ask(GcRequest::Completing(1_700_000_000_123))),
        ("collect-reply-done", reply(GcReply::Done)),
    ]
}
