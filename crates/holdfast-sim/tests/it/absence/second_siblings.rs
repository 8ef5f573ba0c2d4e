//! A body is collected without an absent member, unless that member may hold a second sibling with it.

use holdfast_core::types::bucket::{BucketSettings, Versioning};
use holdfast_core::types::context::Context;
use holdfast_core::types::garbage::GcBlocker;
use holdfast_core::types::ids::{PartId, UploadId, VersionId};
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::{Answer, Put, PutValue, Request, Upload, UploadPart, UploadStep};

use super::objects::{
    OBJECT_BYTES, SPAN_MS, commit_of, delete, free_space, holds, join_all, manifest_of, must_write, named_parts,
    put_object, rare_scrubs, running, write_chunk,
};
use crate::members::MINUTE_MS;
use crate::one_key::{four_nodes, must_put, register_bucket, stored, value};
use crate::planted::holds_only_without;
use crate::small_cluster::{SmallCluster, key, must_hold, node_at, settings};
use crate::writes::uploads::create;

const UPLOAD: UploadId = UploadId(77);

fn upload(step: UploadStep) -> Request {
    let (settings, key) = (settings(2), key("k"));
    Request::Upload(Upload { settings, key, step })
}

fn put_part(cluster: &mut SmallCluster, at: usize, number: u16) {
    write_chunk(cluster, at, "k", number.into());
    let part = UploadPart {
        number,
        part: PartId(number.into()),
        size: OBJECT_BYTES,
        chunk_bytes: OBJECT_BYTES as u32,
        etag: "e".into(),
        checksums: Vec::new(),
        modified_ms: 0,
    };
    let answer = cluster.ask(at, upload(UploadStep::PutPart { id: UPLOAD, part }));
    assert_eq!(answer, Answer::PartStored);
}

fn completion(parts: &[u128]) -> Request {
    upload(UploadStep::Complete {
        id: UPLOAD,
        etag: format!("{parts:?}"),
        headers: Vec::new(),
        manifest: manifest_of(parts),
        condition: None,
    })
}

/// Node 2 stores a write, and leaves before another node has it.
fn write_and_leave(cluster: &mut SmallCluster, number: u128, what: Request) {
    cluster.loses = |from, _, message| from == 2 && matches!(message, Message::Write(_));
    cluster.begin(number << 96, 2, what);
    cluster.pass_ms(200);
    cluster.isolate(2);
    cluster.pass_ms(11_000);
    cluster.answers();
    cluster.loses = |_, _, _| false;
}

/// Deletes the key and frees space. Returns whether every sibling has its body once all nodes have returned.
fn keeps_named_bodies(cluster: &mut SmallCluster) -> bool {
    delete(cluster, 0, "k", 99);
    free_space(cluster);
    join_all(cluster);
    cluster.pass_ms(MINUTE_MS);
    let named = named_parts(cluster, 0, "k");
    assert!(!named.is_empty(), "the story has made no second sibling");
    named.into_iter().all(|part| holds(cluster, 0, part))
}

#[test]
fn bodies_from_before_and_after_a_departure_are_freed_and_those_around_it_wait() {
    must_hold(running::<3>(None), |cluster, ()| {
        put_object(cluster, 0, "before", 1);
        cluster.pass_ms(SPAN_MS);
        put_object(cluster, 0, "around", 2);
        cluster.isolate(2);
        cluster.pass_ms(SPAN_MS);
        put_object(cluster, 0, "after", 3);
        // What a node knows of the absence outlasts its restart.
        for at in [0, 1] {
            cluster.restart_alone(at);
            cluster.join(0, 1);
            cluster.pass_ms(20_000);
        }
        for (name, number) in [("before", 11), ("around", 12), ("after", 13)] {
            delete(cluster, 0, name, number);
        }
        free_space(cluster);
        for at in [0, 1] {
            assert_eq!([1, 2, 3].map(|part| holds(cluster, at, part)), [false, true, false]);
            let garbage = cluster.nodes[at].0.garbage();
            assert_eq!(
                (garbage.held, garbage.held_bytes),
                (Some((node_at(2), GcBlocker::Away)), OBJECT_BYTES)
            );
            assert!(stored(cluster, at, "before").is_some(), "tombstones wait for everybody");
        }
        join_all(cluster);
        cluster.pass_ms(5_000);
        let has_removed_at_once = (0..3).all(|at| !holds(cluster, at, 1));
        cluster.pass_ms(120 * MINUTE_MS);
        for at in 0..3 {
            let garbage = cluster.nodes[at].0.garbage();
            assert_eq!(
                (holds(cluster, at, 2), garbage.bodies, garbage.owed_bodies),
                (false, 0, 0)
            );
        }
        has_removed_at_once
    });
}

#[test]
fn a_comparison_whose_repair_has_failed_frees_no_body() {
    must_hold(running::<3>(None), |cluster, ()| {
        cluster.fails_pulls = true;
        cluster.loses = |from, to, message| {
            [from, to].contains(&2) && matches!(message, Message::Write(_) | Message::Read { to_merge: true, .. })
        };
        put_object(cluster, 0, "k", 1);
        cluster.pass_ms(SPAN_MS);
        cluster.isolate(2);
        cluster.pass_ms(SPAN_MS);
        delete(cluster, 0, "k", 2);
        free_space(cluster);
        holds(cluster, 0, 1) && holds(cluster, 1, 1)
    });
}

#[test]
fn a_retried_put_keeps_its_body_for_the_attempt_on_the_absent_member() {
    holds_only_without(Planted::DepartureIgnored, running::<3>, |cluster, ()| {
        write_chunk(cluster, 0, "k", 1);
        write_and_leave(cluster, 1, commit_of("k", 1));
        must_write(cluster, 1, 0, commit_of("k", 1));
        keeps_named_bodies(cluster)
    });
}

#[test]
fn an_upload_that_is_completed_long_after_a_failed_completion_keeps_its_parts() {
    holds_only_without(Planted::EarlyPartsIgnored, running::<3>, |cluster, ()| {
        create(cluster, 0, settings(2));
        put_part(cluster, 0, 1);
        write_and_leave(cluster, 5, completion(&[1]));
        cluster.pass_ms(SPAN_MS);
        put_part(cluster, 0, 2);
        must_write(cluster, 6, 0, completion(&[1, 2]));
        keeps_named_bodies(cluster)
    });
}

/// The repeated completion finds a concurrent sibling, so its second fan-out gives the old body a new dot.
#[test]
fn a_completion_that_is_repeated_after_the_comparison_keeps_its_parts() {
    must_hold(running::<3>(None), |cluster, ()| {
        create(cluster, 0, settings(2));
        put_part(cluster, 0, 1);
        must_write(cluster, 5, 0, completion(&[1]));
        let mut beside = value("beside");
        (beside.settings, beside.context) = (settings(2), Some(Context::new()));
        must_put(cluster, 6, 1, beside);
        cluster.pass_ms(SPAN_MS);
        cluster.loses = |from, _, message| {
            from == 2 && matches!(message, Message::Write(write) if write.copy.record.siblings().len() == 1)
        };
        cluster.begin(7, 2, completion(&[1]));
        cluster.pass_ms(200);
        cluster.isolate(2);
        cluster.pass_ms(SPAN_MS);
        cluster.answers();
        cluster.loses = |_, _, _| false;
        keeps_named_bodies(cluster)
    });
}

/// The deletion lies on one home and a stand-in, so a read of the other two homes would not find it.
#[test]
fn a_home_that_lacks_the_deletion_keeps_the_body() {
    holds_only_without(Planted::ReplacementUnconfirmed, four_nodes, |cluster, [a, b, c, _]| {
        cluster.pass_ms(SPAN_MS);
        cluster.loses_comparisons = false;
        cluster.delay(move |_, to, message| {
            to == b && matches!(message, Message::Write(_) | Message::CompareReply { .. })
        });
        cluster.isolate(c);
        cluster.pass_ms(SPAN_MS);
        put_object(cluster, a, "k", 1);
        delete(cluster, a, "k", 2);
        free_space(cluster);
        (0..4).any(|at| holds(cluster, at, 1))
    });
}

/// The version that only node 0 has removed could come from another completion of the same upload, and lie on node 2.
#[test]
fn a_body_waits_while_the_homes_differ_about_another_version_of_its_key() {
    let settings = BucketSettings {
        versioning: Versioning::Enabled,
        ..settings(2)
    };
    let removal = |version| Put {
        settings,
        value: PutValue::Removal {
            version,
            bypasses_governance: false,
            by_import: false,
        },
        ..value("")
    };
    let mut cluster = SmallCluster::configured(3, None, rare_scrubs);
    register_bucket(&mut cluster, "bucket", settings);
    cluster.pass_ms(SPAN_MS);
    write_chunk(&mut cluster, 0, "k", 1);
    let Request::Put(commit) = commit_of("k", 1) else {
        unreachable!()
    };
    let Answer::Put(written) = cluster.ask_as(1, 0, Request::Put(Put { settings, ..commit })) else {
        panic!("the put has failed")
    };
    cluster.pass_ms(SPAN_MS);
    cluster.isolate(2);
    cluster.pass_ms(SPAN_MS);
    must_write(&mut cluster, 2, 0, Request::Put(removal(written.version)));
    cluster.loses_comparisons = true;
    cluster.loses = |_, _, message| matches!(message, Message::Write(_));
    cluster.ask_as(
        3,
        0,
        Request::Put(Put {
            w: Some(1),
            ..removal(VersionId(9))
        }),
    );
    free_space(&mut cluster);
    assert!(holds(&cluster, 0, 1) && holds(&cluster, 1, 1));

    cluster.loses_comparisons = false;
    cluster.loses = |_, _, _| false;
    cluster.repair(0);
    cluster.pass_ms(MINUTE_MS);
    free_space(&mut cluster);
    assert!(!holds(&cluster, 0, 1) && !holds(&cluster, 1, 1));
}
