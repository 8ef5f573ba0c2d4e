//! The rows of multipart uploads lie on the homes of their key, and leave them after the upload is
//! closed (rules D9, G3, L6).

use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use holdfast_core::chord::Hop;
use holdfast_core::config::MESSAGE_LIFE_MS;
use holdfast_core::gateway::{Gateway, GatewayEffect, GatewayInput};
use holdfast_core::layout::{LayoutEdit, LayoutSettings};
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::condition::{Etags, WriteCondition};
use holdfast_core::types::content::StoredBody;
use holdfast_core::types::garbage::GcRequest;
use holdfast_core::types::ids::{PartId, Partition, RequestId, UploadId};
use holdfast_core::types::member::facts::Trust;
use holdfast_core::types::storage::{Space, Storage};
use holdfast_core::types::time::Now;
use holdfast_core::wire::effect::ClientToken;
use holdfast_core::wire::format::rows::decode_upload;
use holdfast_core::wire::message::{Envelope, Message, MessageHeader, OpId};
use holdfast_core::wire::request::{
    Answer, ClientRequest, Put, PutValue, Request, Upload, UploadPart, UploadState, UploadStep, WriteChunk, WriteFault,
};
use holdfast_core::wire::route_reply::{KeyRoute, RouteReply};

use crate::members::{MINUTE_MS, edits};
use crate::one_key::{acknowledged, chunk, damage, four_nodes, has_chunk, must_put, place, read, roles, row_of, value};
use crate::small_cluster::{CLUSTER, SmallCluster, chunked_value, key, must_hold, node_at, settings};

const UPLOAD: UploadId = UploadId(77);

fn upload(settings: BucketSettings, step: UploadStep) -> Request {
    let key = key("k");
    Request::Upload(Upload { settings, key, step })
}

pub(crate) fn create(cluster: &mut SmallCluster, at: usize, settings: BucketSettings) {
    let step = UploadStep::Create {
        id: UPLOAD,
        headers: Vec::new(),
        initiator: String::new(),
    };
    assert_eq!(cluster.ask(at, upload(settings, step)), Answer::UploadCreated);
}

fn completion() -> Request {
    completion_in(settings(2))
}

fn completion_in(settings: BucketSettings) -> Request {
    let PutValue::Object {
        etag,
        headers,
        body: StoredBody::Chunked { mut manifest, .. },
    } = chunked_value()
    else {
        unreachable!()
    };
    manifest.parts[0].id = chunk().part;
    let step = UploadStep::Complete {
        id: UPLOAD,
        etag,
        headers,
        manifest,
        condition: None,
    };
    upload(settings, step)
}

/// The settings of a bucket whose reads may miss an acknowledged write, so that one home's refusal is not final.
fn reading_one_home() -> BucketSettings {
    BucketSettings { r: 1, ..settings(2) }
}

pub(crate) fn complete(cluster: &mut SmallCluster, at: usize) {
    acknowledged(cluster.ask(at, completion()));
}

fn has_row(cluster: &SmallCluster, at: usize) -> bool {
    row_of(cluster, at, Space::Uploads, &place("k")).is_some()
}

/// A completion issues a dot like any other write, so rule S4 covers it.
#[test]
fn a_home_whose_clock_is_off_forwards_a_completion() {
    must_hold(four_nodes(None), |cluster, [a, b, ..]| {
        create(cluster, b, settings(2));
        cluster.set_clock(a, -30_000);
        cluster.pass_ms(30_000);
        assert!(cluster.nodes[a].0.clock_off_ms().is_some());
        let answer = cluster.ask(a, completion());
        matches!(answer, Answer::Put(done) if done.dot.actor != cluster.nodes[a].0.actor())
    });
}

/// A repeated completion found the object, which a repair had brought without the upload's row. It
/// reported success, and the upload stayed open on that disk.
#[test]
fn a_repeated_completion_closes_the_upload_on_its_coordinator() {
    must_hold(four_nodes(None), |cluster, [a, _, c, _]| {
        create(cluster, a, settings(2));
        cluster.part(a, c);
        complete(cluster, a);
        cluster.join(a, c);
        complete(cluster, c);
        let row = cluster.nodes[c].1.get(Space::Uploads, &place("k").upload_key(UPLOAD));
        let row = decode_upload(row.expect("readable").expect("created")).expect("an upload");
        row.info.state == UploadState::Completed
    });
}

/// A home had missed the overwrite of a completed upload's object, and the read repair of a repeated completion reached
/// no other home. It continued the completion, whose second fan-out replaced the acknowledged overwrite.
#[test]
fn a_repeated_completion_on_an_outdated_home_replaces_no_later_write() {
    must_hold(four_nodes(None), |cluster, [a, b, c, _]| {
        create(cluster, a, settings(2));
        complete(cluster, a);
        cluster.isolate(c);
        must_put(cluster, 1, a, value("later"));
        cluster.pass_ms(2 * MINUTE_MS);
        cluster.loses = |_, _, message| matches!(message, Message::Read { to_merge: true, .. });
        cluster.join(a, c);
        cluster.join(b, c);
        let answer = cluster.ask(c, completion());
        matches!(answer, Answer::WriteFailed(error) if error.fault == WriteFault::NoSuchUpload)
            && read(cluster, a, 2) == ["later"]
    });
}

/// A home had missed a completion, and its read repair reached nobody. It took its own empty copy for proof that the
/// object had been replaced, and answered the client's retry with `NoSuchUpload`.
#[test]
fn a_home_that_has_missed_a_completion_does_not_call_its_object_gone() {
    must_hold(four_nodes(None), |cluster, [a, b, c, _]| {
        create(cluster, a, settings(2));
        cluster.isolate(c);
        complete(cluster, a);
        cluster.loses = |_, _, message| {
            matches!(
                message,
                Message::Read { to_merge: true, .. } | Message::Write(_) | Message::Pull { .. }
            )
        };
        cluster.join(a, c);
        cluster.join(b, c);
        let answer = cluster.ask(c, completion());
        assert!(row_of(cluster, c, Space::Rows, &place("k")).is_none());
        matches!(answer, Answer::WriteFailed(error) if error.fault.may_be_cured())
    });
}

/// A completion lay on one home alone, whose record the two others could not read. They made a quorum without the object.
#[test]
fn an_unacknowledged_completion_is_not_called_gone_without_its_home() {
    must_hold(four_nodes(None), |cluster, [a, b, c, _]| {
        create(cluster, a, settings(2));
        cluster.loses = |_, _, message| matches!(message, Message::Write(_) | Message::Pull { .. });
        cluster.loses_comparisons = true;
        assert!(matches!(cluster.ask(a, completion()), Answer::WriteFailed(_)));
        cluster.delay(move |from, _, message| match message {
            Message::ReadMultipartReply { .. } => from == b,
            Message::ReadReply { .. } => from == a,
            _ => false,
        });
        let answer = cluster.ask(c, completion());
        assert!(row_of(cluster, a, Space::Rows, &place("k")).is_some());
        matches!(answer, Answer::WriteFailed(error) if error.fault != WriteFault::NoSuchUpload)
    });
}

/// Each home answered a late repetition of a completion with `NoSuchUpload`. After each change of the layout the forwarding
/// node asked them all again, so a series of changes made the request time out.
#[test]
fn changes_of_the_layout_do_not_delay_the_refusal_of_a_completion() {
    must_hold(four_nodes(None), |cluster, [a, _, _, other]| {
        create(cluster, a, settings(2));
        complete(cluster, a);
        must_put(cluster, 1, a, value("later"));
        cluster.delay(|_, _, message| matches!(message, Message::ForwardReply { .. }));
        cluster.begin(7, other, completion_in(reading_one_home()));
        for round in 1..=3 {
            let settings = LayoutSettings {
                move_bytes_per_s: round << 20,
                ..cluster.nodes[a].0.layout().settings()
            };
            cluster.change(a, edits(&[LayoutEdit::Tune(settings)])).expect("chosen");
            cluster.pass_ms(500);
            let (from, to, refusal) = cluster.delayed.pop().expect("a home has answered");
            cluster.deliver(to, vec![(node_at(from), refusal)]);
        }
        matches!(&cluster.answers()[..], [Answer::WriteFailed(error)] if error.fault == WriteFault::NoSuchUpload)
    });
}

/// Each home needs six round trips to refuse a late repetition. Between distant sites, asking all of them timed out.
#[test]
fn a_refused_completion_goes_to_no_further_home_when_time_is_short() {
    must_hold(four_nodes(None), |cluster, [a, _, _, other]| {
        create(cluster, a, settings(2));
        complete(cluster, a);
        must_put(cluster, 1, a, value("later"));
        (cluster.latency_us, cluster.deadline_ms) = (|_, _| 120_000, 2_500);
        [settings(2), reading_one_home()].into_iter().all(|settings| {
            let answer = cluster.ask(other, completion_in(settings));
            matches!(answer, Answer::WriteFailed(error) if error.fault == WriteFault::NoSuchUpload)
        })
    });
}

/// A round had refused the completion of a closed upload, and each further home ran one more round for the same answer.
/// The first home outbid those rounds with the key's other writes, so between distant sites the request timed out.
#[test]
fn a_completion_that_a_round_has_refused_goes_to_no_further_home() {
    // With R = 1, the refusing home may have missed the upload, so the forwarding node tries the other homes.
    for (strict, r, expected) in [(true, 1, 1), (false, 2, 1), (false, 1, 3)] {
        must_hold(four_nodes(None), |cluster, [a, _, _, other]| {
            let Request::Upload(Upload { mut step, .. }) = completion() else {
                unreachable!()
            };
            let settings = BucketSettings {
                strict,
                r,
                ..settings(2)
            };
            create(cluster, a, settings);
            acknowledged(cluster.ask(a, upload(settings, step.clone())));
            let put = Put {
                settings,
                ..value("later")
            };
            acknowledged(cluster.ask(a, Request::Put(put)));
            if let UploadStep::Complete { condition, .. } = &mut step {
                *condition = Some(Box::new(WriteCondition {
                    if_match: Some(Etags::Any),
                    ..WriteCondition::default()
                }));
            }
            cluster.delay(|_, _, message| matches!(message, Message::ForwardReply { .. }));
            cluster.begin(7, other, upload(settings, step));
            let mut refusals = 0;
            cluster.pass_ms(200);
            while let Some((from, to, refusal)) = cluster.delayed.pop() {
                refusals += 1;
                cluster.deliver(to, vec![(node_at(from), refusal)]);
                cluster.pass_ms(200);
            }
            assert_eq!(refusals, expected, "strict: {strict}, R: {r}");
            matches!(&cluster.answers()[..], [Answer::WriteFailed(error)] if error.fault == WriteFault::NoSuchUpload)
        });
    }
}

/// A gateway sent completions and aborts to the homes in turn. Their rounds competed with those of the first home, and
/// between distant sites both kept outbidding each other until the deadline (rule C1).
#[test]
fn a_gateway_sends_the_round_of_an_upload_to_the_first_home() {
    let now = Now { wall_ms: 0, mono_us: 0 };
    let homes = [0, 1, 2].map(|at| (node_at(at), String::from("host:1")));
    let (mut gateway, mut effects) = (Gateway::new(now, CLUSTER, 1, &homes), Vec::new());
    for (home, _) in &homes {
        gateway.handle(now, GatewayInput::PeerUp(*home), &mut effects);
    }
    let route = RouteReply {
        hop: Hop::Owners(Vec::new()),
        addresses: homes.to_vec(),
        key_route: Some(KeyRoute {
            partition_bits: 0,
            partition: Partition(0),
            members: 3,
            nodes: (0..3).map(node_at).collect(),
        }),
    };
    let (header, message) = (MessageHeader::default(), Message::FindReply { op: OpId(0), route });
    gateway.handle(
        now,
        GatewayInput::Peer(node_at(0), Envelope { header, message }),
        &mut effects,
    );
    let Request::Upload(completion) = completion() else {
        unreachable!()
    };
    for step in [completion.step, UploadStep::Abort { id: UPLOAD }] {
        for (strict, expected) in [(false, 3), (true, 1)] {
            effects.clear();
            let request = ClientRequest {
                request: RequestId(1),
                deadline_ms: 5_000,
                what: upload(BucketSettings { strict, ..settings(2) }, step.clone()),
            };
            for token in 0..3 {
                gateway.handle(
                    now,
                    GatewayInput::Client(ClientToken(token), request.clone()),
                    &mut effects,
                );
            }
            for at in 0..3 {
                let is_asked = effects
                    .iter()
                    .any(|it| matches!(it, GatewayEffect::Send(to, _) if *to == node_at(at)));
                assert_eq!(is_asked, at < expected, "home {at}, strict: {strict}");
            }
        }
    }
}

/// The row of a completed upload was damaged, and a home that had missed the completion replaced it with its own. Two of
/// three homes then had the upload as open.
#[test]
fn an_outdated_home_does_not_reopen_a_damaged_upload() {
    must_hold(four_nodes(None), |cluster, [a, b, c, _]| {
        let state_after_meeting = |cluster: &mut SmallCluster, other| {
            cluster.join(a, other);
            cluster.repair(a);
            cluster.pass_ms(2 * MINUTE_MS);
            let row = cluster.nodes[a].1.get(Space::Uploads, &place("k").upload_key(UPLOAD));
            Some(decode_upload(row.ok()??).expect("an upload").info.state)
        };
        create(cluster, a, settings(2));
        cluster.isolate(c);
        complete(cluster, a);
        cluster.isolate(b);
        damage(cluster, a, Space::Uploads, &place("k"));
        cluster.loses_comparisons = false;
        state_after_meeting(cluster, c).is_none() && state_after_meeting(cluster, b) == Some(UploadState::Completed)
    });
}

/// A home with a damaged registry assumed too many homes for a bucket, and sent the row of an upload
/// to a node that is none. The row stayed there for ever, and kept the homes from removing theirs.
#[test]
fn only_homes_store_rows_of_uploads() {
    must_hold(four_nodes(None), |cluster, [a, .., other]| {
        create(cluster, a, BucketSettings { n: 4, ..settings(2) });
        assert!(has_row(cluster, a));
        !has_row(cluster, other)
    });
}

/// Nodes send rows of uploads when they begin a comparison. A node that refilled its disk waited for
/// ever if no other node began one. It now fetches the rows (rule S2).
#[test]
fn a_node_that_refills_its_disk_fetches_rows_of_uploads() {
    must_hold(four_nodes(None), |cluster, [a, b, ..]| {
        create(cluster, a, settings(2));
        cluster.loses_comparisons = false;
        cluster.loses = |_, to, message| to == roles()[1] && matches!(message, Message::Compare { .. });
        cluster.wipe(b, true);
        cluster.pass_ms(4 * MESSAGE_LIFE_MS);
        has_row(cluster, b)
    });
}

/// A damaged row hid its neighbour, the last copy of another upload, from a refill. The refill ended all the same, and
/// two of three homes then denied that upload. It now waits for the repair, which must not wait for it in turn (rule S2).
#[test]
fn a_refill_ends_only_with_the_upload_that_a_damaged_row_has_hidden() {
    let (mut cluster, [a, b, c, d]) = four_nodes(None);
    let neighbour = UploadId(UPLOAD.0 - 1);
    let step = UploadStep::Create {
        id: neighbour,
        headers: Vec::new(),
        initiator: String::new(),
    };
    assert_eq!(cluster.ask(a, upload(settings(2), step)), Answer::UploadCreated);
    cluster.settle();
    cluster.isolate(c);
    create(&mut cluster, a, settings(2));
    cluster.pass_ms(MESSAGE_LIFE_MS);
    for other in [a, b, d] {
        cluster.join(other, c);
    }
    let row_on =
        |cluster: &SmallCluster, at: usize, id| cluster.nodes[at].1.get(Space::Uploads, &place("k").upload_key(id));
    assert!(matches!(row_on(&cluster, c, neighbour), Ok(Some(_))));
    assert_eq!(row_on(&cluster, c, UPLOAD), Ok(None));

    // A start reads all rows, so the node knows of its damage before the first comparison.
    assert!(
        cluster.nodes[a]
            .1
            .corrupt(Space::Uploads, &place("k").upload_key(neighbour))
    );
    cluster.restart(a);
    cluster.wipe(b, true);
    cluster.loses_comparisons = false;
    let mut waited_ms = 0;
    while cluster.nodes[b].0.trust() != Trust::Sound {
        assert!(
            waited_ms < 30 * MINUTE_MS,
            "the refill and the repair wait for each other"
        );
        cluster.pass_ms(2_000);
        waited_ms += 2_000;
    }
    assert!(
        matches!(row_on(&cluster, b, UPLOAD), Ok(Some(_))),
        "the refill has ended without the upload"
    );
    assert!(
        matches!(row_on(&cluster, a, neighbour), Ok(Some(_))),
        "the damaged row is not repaired"
    );
}

/// All homes had agreed to remove a closed upload. Then its row was damaged on one of them, which
/// could not remove it while the others did. No copy was left to repair the row from.
#[test]
fn a_row_that_is_damaged_during_its_removal_goes_as_well() {
    must_hold(four_nodes(None), |cluster, [a, b, c, _]| {
        create(cluster, a, settings(2));
        let abort = upload(settings(2), UploadStep::Abort { id: UPLOAD });
        assert_eq!(cluster.ask(a, abort), Answer::UploadAborted);
        // The first home collects. It erases its own row when both others have erased theirs.
        cluster.loses = |_, to, message| {
            let [_, b, c, _] = roles();
            to == b.max(c)
                && matches!(
                    message,
                    Message::GcRequest {
                        ask: GcRequest::Erase(_),
                        ..
                    }
                )
        };
        while has_row(cluster, b.min(c)) {
            assert!(cluster.passed_ms() < 15 * MINUTE_MS, "never collected");
            cluster.pass_ms(5_000);
        }
        damage(cluster, a, Space::Uploads, &place("k"));
        cluster.loses = |_, _, _| false;
        cluster.pass_ms(MINUTE_MS);
        [a, b, c].iter().all(|home| !has_row(cluster, *home))
    });
}

fn put_part(number: u16, part: PartId) -> Request {
    let part = UploadPart {
        number,
        part,
        size: 1,
        chunk_bytes: 1,
        etag: "part".into(),
        checksums: Vec::new(),
        modified_ms: 0,
    };
    upload(settings(2), UploadStep::PutPart { id: UPLOAD, part })
}

/// Opens the upload with one part, which no sweep would ever collect.
fn upload_chunk(cluster: &mut SmallCluster, at: usize) {
    create(cluster, at, settings(2));
    let write = WriteChunk {
        settings: settings(3),
        owner: key("k"),
        id: chunk(),
        commit_deadline_ms: u64::MAX,
        body: Bytes::from_static(b"a"),
    };
    assert_eq!(cluster.ask(at, Request::WriteChunk(write)), Answer::ChunkWritten);
    cluster.ask(at, put_part(1, chunk().part));
}

/// A damaged row counted as naming every part, so all homes dismissed their notes.
#[test]
fn a_part_is_collected_once_a_damaged_row_of_its_key_is_repaired() {
    let (mut cluster, [a, _, c, _]) = four_nodes(None);
    must_put(&mut cluster, 1, a, value("small"));
    upload_chunk(&mut cluster, a);
    let abort = upload(settings(2), UploadStep::Abort { id: UPLOAD });
    assert_eq!(cluster.ask(a, abort), Answer::UploadAborted);
    damage(&mut cluster, c, Space::Rows, &place("k"));
    cluster.loses = |_, _, message| matches!(message, Message::Read { .. } | Message::Write(_));
    cluster.pass_ms(100 * MINUTE_MS);
    assert!(has_chunk(&cluster, a));
    cluster.loses = |_, _, _| false;
    assert_eq!(read(&mut cluster, c, 2), ["small"]);
    cluster.pass_ms(30 * MINUTE_MS);
    assert!((0..4).all(|at| !has_chunk(&cluster, at)));
}

/// A home that had missed the abort named one of two parts, and noted it while the collector waited at the gate. The
/// collector then had that note deleted with its own, and the part stayed until the sweep.
#[test]
fn a_part_is_collected_that_a_home_named_before_it_learned_of_the_abort() {
    static WAS_ASKED: AtomicBool = AtomicBool::new(false);
    let (mut cluster, [a, _, c, _]) = four_nodes(None);
    upload_chunk(&mut cluster, a);
    cluster.loses = |_, to, message| match message {
        Message::GcRequest {
            ask: GcRequest::Named(_),
            ..
        } => {
            WAS_ASKED.store(true, Ordering::Relaxed);
            false
        }
        Message::WriteMultipart { .. } => to == roles()[2],
        _ => false,
    };
    cluster.ask(a, put_part(2, PartId(2_002)));
    let abort = upload(settings(2), UploadStep::Abort { id: UPLOAD });
    assert_eq!(cluster.ask(a, abort), Answer::UploadAborted);
    while !WAS_ASKED.load(Ordering::Relaxed) {
        assert!(cluster.passed_ms() < 100 * MINUTE_MS, "never asked");
        cluster.pass_ms(5_000);
    }
    cluster.loses = |_, _, _| false;
    cluster.loses_comparisons = false;
    cluster.part(a, c);
    cluster.join(a, c);
    cluster.pass_ms(100 * MINUTE_MS);
    assert!((0..4).all(|at| !has_chunk(&cluster, at)));
}

/// An abort raced with a completion, and then replaced the damaged row of the completed upload. The object kept its
/// chunks, but a repeated completion could be told that the upload does not exist.
#[test]
fn a_late_abort_does_not_replace_a_damaged_completion() {
    must_hold(four_nodes(None), |cluster, [a, b, c, _]| {
        upload_chunk(cluster, a);
        cluster.delay(|_, _, message| matches!(message, Message::WriteMultipart { .. }));
        cluster.begin(9, c, upload(settings(2), UploadStep::Abort { id: UPLOAD }));
        cluster.part(b, c);
        complete(cluster, b);
        damage(cluster, a, Space::Uploads, &place("k"));

        // The abort arrives twice, but only one repair asks the two other homes.
        cluster.delayed.extend_from_within(..);
        cluster.delay(|_, _, message| matches!(message, Message::ReadMultipart { .. }));
        cluster.deliver_delayed();
        assert!(cluster.delayed.len() <= 2);
        cluster.end_delays();
        let row = cluster.nodes[a].1.get(Space::Uploads, &place("k").upload_key(UPLOAD));
        let row = decode_upload(row.expect("repaired").expect("created")).expect("an upload");

        cluster.join(b, c);
        cluster.pass_ms(100 * MINUTE_MS);
        assert!(has_chunk(cluster, a));
        row.info.state == UploadState::Completed
    });
}

/// A node that was no home ran the round of a strict abort itself, and busy homes outbid it until the deadline. Here
/// it loses every round because it gets no vote.
#[test]
fn a_home_runs_the_round_of_a_strict_abort() {
    let strict = BucketSettings {
        strict: true,
        sloppy: false,
        ..settings(2)
    };
    let (mut cluster, [a, _, _, other]) = four_nodes(None);
    create(&mut cluster, a, strict);
    cluster.loses = |_, to, message| to == roles()[3] && matches!(message, Message::RoundReply { .. });
    let abort = upload(strict, UploadStep::Abort { id: UPLOAD });
    assert_eq!(cluster.ask(other, abort), Answer::UploadAborted);
}
