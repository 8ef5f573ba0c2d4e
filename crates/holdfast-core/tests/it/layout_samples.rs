//! An example of every row and message about layouts.

use std::sync::Arc;

use holdfast_core::layout::{
    CodeChoice, Layout, LayoutChange, LayoutEdit, LayoutSettings, Member, QuorumsInUse, ZoneSettings,
};
use holdfast_core::types::erasure::Code;
use holdfast_core::types::fingerprint::Digest;
use holdfast_core::types::ids::{BucketId, NodeId};
use holdfast_core::types::paxos::Ballot;
use holdfast_core::types::quorum::ZoneRule;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::layout_message::{LayoutReply, LayoutReport, LayoutRequest, LayoutVote, MovedRows};
use holdfast_core::wire::message::{ComparisonSubject, Message, OpId, RangeRows, Refusal};

use crate::samples::{copy, multipart_row, place};

const BALLOT: Ballot = Ballot { number: 3, run: 0xb0b0 };

fn member(id: u64) -> Member {
    Member {
        id: NodeId(id),
        name: format!("n{id}"),
        zone: "z".into(),
        host: format!("h{id}"),
        capacity_bytes: 1_000,
        is_witness: false,
    }
}

/// Layout format 7.
pub fn with_zones() -> Arc<Layout> {
    let zones = ZoneSettings {
        rule: ZoneRule::Required,
        uplink_bytes_per_s: 0x0e0f_1011,
    };
    Arc::new(Layout::clone(&settled()).with_zone_settings(zones))
}

/// Layout format 8: witness 4 replaces witness 3 while member 2 is uncovered. That member offers no space, so that no
/// optimiser has a choice.
pub fn with_witness() -> Arc<Layout> {
    let witness = |id| Member {
        is_witness: true,
        ..member(id)
    };
    let second = Member {
        capacity_bytes: 0,
        ..member(2)
    };
    let (old, new) = (NodeId(3), NodeId(4));
    let change = LayoutChange {
        edits: vec![
            LayoutEdit::Join(witness(4), "h4:9002".into()),
            LayoutEdit::AcceptSingleCopies(vec![second.id]),
            LayoutEdit::Replace { old, new },
        ],
        ..LayoutChange::default()
    };
    let founded = Layout::new(vec![member(1), second, witness(3)], 0);
    Arc::new(founded.changed(&change, &QuorumsInUse::new()).expect("a layout"))
}

/// With two spares.
pub fn settled() -> Arc<Layout> {
    let mut edits: Vec<LayoutEdit> = [4, 5]
        .map(|id| LayoutEdit::Join(member(id), format!("h{id}:9002")))
        .into();
    edits.push(LayoutEdit::Tune(LayoutSettings {
        move_bytes_per_s: 0x0a0b,
        replace_after_ms: 0x0c0d,
        ..LayoutSettings::default()
    }));
    let change = LayoutChange {
        edits,
        ..LayoutChange::default()
    };
    Arc::new(
        Layout::new((1..=3).map(member).collect(), 1)
            .changed(&change, &QuorumsInUse::new())
            .expect("a layout"),
    )
}

/// Forced, with a member in each role. Only one serves, so that no optimiser has a choice.
pub fn joint() -> Arc<Layout> {
    let edits = vec![
        LayoutEdit::Remove(NodeId(1)),
        LayoutEdit::Drain(NodeId(2)),
        LayoutEdit::Copies {
            bucket: BucketId(0xb1),
            from: 3,
            to: 2,
        },
    ];
    let change = LayoutChange {
        edits,
        force: Some(0x0e0f),
        ..LayoutChange::default()
    };
    Arc::new(settled().changed(&change, &QuorumsInUse::new()).expect("a layout"))
}

/// The second of two members was drained, and is added again while its chunks are moving.
fn recalled() -> Arc<Layout> {
    let edited = |layout: Layout, edit| {
        let change = LayoutChange {
            edits: vec![edit],
            ..LayoutChange::default()
        };
        layout.changed(&change, &QuorumsInUse::new()).expect("a layout")
    };
    let drained = edited(
        Layout::new((1..=2).map(member).collect(), 0),
        LayoutEdit::Drain(NodeId(2)),
    );
    Arc::new(edited(drained.settled(), LayoutEdit::Add(NodeId(2))))
}

/// Seven members were removed while its chunks were moving. Only a running node makes such a layout.
fn moving() -> Arc<Layout> {
    let mut bytes = settled().encode();
    bytes.pop();
    bytes.extend([2, 7]);
    let layout = Layout::decode(&bytes).expect("a layout");
    assert!(layout.lacks_copies_of_removed() && !layout.is_joint());
    Arc::new(layout)
}

/// Its members have become disks after the founding.
fn of_disks() -> Arc<Layout> {
    let founded = Layout::new((1..=3).map(member).collect(), 1);
    let change = founded.change_to_disks().expect("no disks yet");
    Arc::new(founded.changed(&change, &QuorumsInUse::new()).expect("a layout"))
}

/// Disk 1 of a mirror has taken over from disk 2. Only a running node makes such a layout.
fn taken_over() -> Arc<Layout> {
    let change = LayoutChange {
        force: Some(0x0e0f),
        ..LayoutChange::default()
    };
    let forced = Layout::of_disks((1..=2).map(member).collect(), 1).changed(&change, &QuorumsInUse::new());
    let mut bytes = forced.expect("a layout").encode();
    // The two lists, no bucket, and the state.
    bytes.truncate(bytes.len() - 6);
    bytes.extend([0, 1, 1, 0, 0, 4 + 8 + 64]);
    bytes.extend([&[1][..], &1_u32.to_be_bytes(), &[1], &2_u64.to_be_bytes()].concat());
    let layout = Layout::decode(&bytes).expect("a layout");
    assert!(layout.eras() == [1, 0x1_0e0f] && layout.voters().eq([NodeId(1)]));
    Arc::new(layout)
}

fn coded() -> Arc<Layout> {
    let founded = Layout::new((1..=3).map(member).collect(), 1);
    let code = Code::new(2, 1).expect("a code");
    Arc::new(founded.with_default_code(code).expect("it fits"))
}

/// One bucket is in the first step of its way back to copies.
fn converting() -> Arc<Layout> {
    let (bucket, choice) = (Some(BucketId(0xb1)), CodeChoice::Off);
    let change = LayoutChange {
        edits: vec![LayoutEdit::Code { bucket, choice }],
        ..LayoutChange::default()
    };
    let asked = coded().changed(&change, &QuorumsInUse::new()).expect("a layout");
    Arc::new(asked.after_step(1).expect("a step"))
}

pub fn vote() -> LayoutVote {
    LayoutVote {
        promised: Ballot { number: 4, run: 5 },
        accepted: Some((BALLOT, joint())),
    }
}

pub fn messages() -> Vec<(&'static str, Message)> {
    let op = OpId(0x0102);
    let ask = |ask| Message::Layout { op, ask: Box::new(ask) };
    let reply = |reply| Message::LayoutReply { op, result: Ok(reply) };
    let rows = || RangeRows {
        rows: vec![(place().row_key(), Digest([0xd1; 16]))],
        to: vec![9],
    };
    let moved = || MovedRows {
        key_count: 3,
        records: vec![(place(), copy())],
        multipart: vec![multipart_row()],
    };
    let report = |is_choosing, is_filled| {
        reply(LayoutReply::Report(LayoutReport {
            promised: BALLOT,
            is_choosing,
            copies: vec![3, 255],
            is_filled,
            has_handed_over: false,
        }))
    };
    vec![
        ("layout-adopt", ask(LayoutRequest::Adopt(settled()))),
        ("layout-adopt-moving", ask(LayoutRequest::Adopt(moving()))),
        ("layout-adopt-recalled", ask(LayoutRequest::Adopt(recalled()))),
        ("layout-adopt-disks", ask(LayoutRequest::Adopt(of_disks()))),
        ("layout-adopt-coded", ask(LayoutRequest::Adopt(coded()))),
        ("layout-adopt-converting", ask(LayoutRequest::Adopt(converting()))),
        ("layout-report", ask(LayoutRequest::Report)),
        ("layout-prepare", ask(LayoutRequest::Prepare(BALLOT))),
        ("layout-accept", ask(LayoutRequest::Accept(BALLOT, joint()))),
        ("layout-digests", ask(LayoutRequest::Digests(Space::Uploads, rows()))),
        ("layout-fetch", ask(LayoutRequest::Fetch(Space::Rows, rows()))),
        (
            "layout-lacks",
            ask(LayoutRequest::Lacks(ComparisonSubject::Chunks, rows())),
        ),
        ("layout-merge", ask(LayoutRequest::Merge(moved()))),
        ("layout-turn", ask(LayoutRequest::Turn(0x0a0b))),
        ("layout-adopt-taken-over", ask(LayoutRequest::Adopt(taken_over()))),
        ("layout-half", ask(LayoutRequest::Half(vec![NodeId(2)]))),
        ("layout-reply-half", reply(LayoutReply::Half(true))),
        ("layout-reply-choosing", report(true, false)),
        ("layout-reply-filled", report(false, true)),
        ("layout-reply-vote", reply(LayoutReply::Vote(vote()))),
        ("layout-reply-digests", reply(LayoutReply::Digests(rows()))),
        ("layout-reply-rows", reply(LayoutReply::Rows(moved()))),
        ("layout-reply-lacking", reply(LayoutReply::Lacking(vec![true, false]))),
        ("layout-reply-merged", reply(LayoutReply::Merged)),
        ("layout-reply-wait", reply(LayoutReply::Wait(0x0c0d))),
        (
            "layout-reply-refused",
            Message::LayoutReply {
                op,
                result: Err(Refusal::Abstains),
            },
        ),
    ]
}
