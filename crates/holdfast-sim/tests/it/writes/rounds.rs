//! Rounds in races that need more coincidences than seeds bring about. Each story runs twice: the
//! promise must hold, and it must break with the planted fault of its rule.

use holdfast_core::registry::{RegistryEntry, system_settings};
use holdfast_core::types::bucket::{Bucket, BucketAccess, BucketSettings, BucketState, BucketVersions, Conflict};
use holdfast_core::types::condition::{Unmet, WriteCondition};
use holdfast_core::types::content::{Manifest, StoredBody};
use holdfast_core::types::garbage::{GcReply, GcRequest};
use holdfast_core::types::ids::{NodeId, PartId, UploadId};
use holdfast_core::types::member::facts::Trust;
use holdfast_core::types::place::Place;
use holdfast_core::types::planted::Planted;
use holdfast_core::types::storage::{Space, Storage};
use holdfast_core::wire::message::OpId;
use holdfast_core::wire::message::{Envelope, Message};
use holdfast_core::wire::registry_change::RegistryRow;
use holdfast_core::wire::request::{
    Answer, Get, Put, PutValue, Request, Upload, UploadStep, WantedBodies, WriteError, WriteFault,
};
use holdfast_core::wire::round_message::RoundRequest;

use crate::members::wait_minutes;
use crate::one_key::four_nodes;
use crate::planted::holds_only_without;
use crate::small_cluster::{
    PARTITION_BITS, SCRUB_EVERY_MS, SmallCluster, chunked_value, key, must_hold, node_at, settings,
};

const MINUTE_MS: u64 = 60_000;

fn place() -> Place {
    Place::of(&settings(2), "k", PARTITION_BITS)
}

/// Three nodes that know the bucket, and their numbers in the order of the key's preference list.
fn cluster(fault: Option<Planted>) -> (SmallCluster, [usize; 3]) {
    let mut cluster = SmallCluster::with_fault(3, fault);
    let bucket = Bucket {
        name: "b".into(),
        settings: settings(2),
        owner: String::new(),
        created_ms: 1,
        conflict: Conflict::Newest,
        state: BucketState::Live,
        deletions: 0,
        access: BucketAccess::default(),
        versions: BucketVersions::default(),
    };
    let put = RegistryRow::default().replace(system_settings(3), &RegistryEntry::Bucket(bucket));
    assert!(wins(&cluster.ask(0, Request::Put(Put { condition: None, ..put }))));
    let homes: Vec<usize> = cluster
        .layout
        .homes(place().partition, 3)
        .map(|home| home.0 as usize - 1)
        .collect();
    (cluster, [homes[0], homes[1], homes[2]])
}

fn write(value: PutValue, condition: Option<WriteCondition>) -> Put {
    Put {
        settings: settings(2),
        key: key("k"),
        context: None,
        value,
        w: None,
        wait_all: false,
        condition: condition.map(Box::new),
    }
}

fn object(etag: &'static str) -> PutValue {
    PutValue::Object {
        etag: etag.into(),
        headers: Vec::new(),
        body: StoredBody::Inline(etag.into()),
    }
}

fn put(etag: &'static str) -> Request {
    Request::Put(write(object(etag), None))
}

fn create(etag: &'static str) -> Request {
    Request::Put(write(object(etag), Some(WriteCondition::absent())))
}

fn swap(old: &str, new: &'static str) -> Request {
    Request::Put(write(object(new), Some(WriteCondition::matching(old.into()))))
}

fn delete() -> Request {
    Request::Put(write(PutValue::Deletion, None))
}

const fn wins(answer: &Answer) -> bool {
    matches!(answer, Answer::Put(_))
}

fn fault_of(answer: Answer) -> Option<WriteFault> {
    if let Answer::WriteFailed(WriteError { fault, .. }) = answer {
        Some(fault)
    } else {
        None
    }
}

/// The ETags of the live siblings, oldest first.
fn read(cluster: &mut SmallCluster, at: usize) -> Vec<String> {
    cluster.answers();
    let get = Get {
        settings: settings(2),
        key: key("k"),
        r: None,
        bodies: WantedBodies::None,
        version: None,
    };
    let Answer::Got(got) = cluster.ask(at, Request::Get(get)) else {
        panic!("the read failed")
    };
    got.record
        .siblings()
        .iter()
        .map(|sibling| sibling.content.etag.clone())
        .collect()
}

/// Takes the messages that wait on a held link.
fn take(cluster: &mut SmallCluster, from: usize, to: usize) -> Vec<(NodeId, Envelope)> {
    let held = cluster.copy_held(from, to);
    cluster.forget_held(from, to);
    held
}

/// Delivers the messages that wait on a link, and holds the next ones.
fn pass_on(cluster: &mut SmallCluster, from: usize, to: usize) {
    let held = take(cluster, from, to);
    cluster.deliver(to, held);
}

/// `a` prepares with `b`, and accepts its own proposal. All its other messages wait.
fn propose(cluster: &mut SmallCluster, [a, b, c]: [usize; 3], id: u128, request: Request) {
    cluster.hold(a, b);
    cluster.hold(a, c);
    cluster.begin(id, a, request);
    pass_on(cluster, a, b);
    assert_eq!(cluster.nodes[a].0.rounds().unfinished, 1);
}

/// `b` promises a higher round, loses power, and then meets the accept of a lower one.
#[test]
fn a_promise_survives_a_power_cut() {
    must_hold(cluster(None), |cluster, [a, b, c]| {
        propose(cluster, [a, b, c], 1, create("first"));
        // `c` hears the prepare, so its own ballot will be the higher one.
        let prepare = take(cluster, a, c).into_iter().take(1).collect();
        cluster.deliver(c, prepare);
        cluster.part(a, c);
        cluster.hold(c, b);
        cluster.begin(2, c, create("second"));
        // `b` does not take the forwarded write, so `c` runs the round.
        cluster.pass_ms(1_200);
        cluster.stall_disk(b);
        let mut held = take(cluster, c, b);
        held.retain(|(_, envelope)| matches!(envelope.message, Message::Round { .. }));
        cluster.deliver(b, held);
        let (lower, higher) = (take(cluster, a, b), take(cluster, c, b));
        cluster.drop_held(a, b);
        cluster.drop_held(c, b);
        cluster.cut_power(b);
        cluster.deliver(b, lower);
        cluster.deliver(b, higher);
        cluster.pass_ms(3_000);
        cluster.answers().iter().filter(|answer| wins(answer)).count() == 1
    });
}

/// `a` proposes with the promises of the others, and loses power before its own promise is synced.
/// Under the same ballot, `b` would take the next proposal for the one that it has.
#[test]
fn a_restart_issues_new_ballots() {
    must_hold(cluster(None), |cluster, [a, b, c]| {
        cluster.stall_disk(a);
        cluster.hold(a, b);
        cluster.hold(a, c);
        cluster.begin(1, a, create("first"));
        pass_on(cluster, a, b);
        pass_on(cluster, a, c);
        let late = take(cluster, a, b);
        assert!(!late.is_empty());
        cluster.drop_held(a, b);
        cluster.drop_held(a, c);
        cluster.cut_power(a);

        propose(cluster, [a, b, c], 2, create("second"));
        cluster.deliver(b, late);
        pass_on(cluster, a, b);
        assert_eq!(cluster.nodes[a].0.rounds().chosen, 1);
        cluster.part(a, b);
        cluster.part(a, c);
        cluster.answers();
        wins(&cluster.ask_as(2, b, create("second")))
    });
}

/// A plain put of `a` comes between the accept and the commit of its own round.
#[test]
fn a_plain_put_does_not_cover_an_unfinished_sibling() {
    must_hold(cluster(None), |cluster, [a, b, c]| {
        cluster.ask_as(1, a, put("old"));
        propose(cluster, [a, b, c], 2, swap("old", "round"));
        cluster.pass_ms(1_500);
        cluster.begin(3, a, put("plain"));
        let mut held = take(cluster, a, b);
        held.reverse();
        held.sort_by_key(|(_, envelope)| !matches!(envelope.message, Message::Write(_)));
        cluster.deliver(b, held);
        cluster.release(a, b);
        cluster.release(a, c);
        read(cluster, b).contains(&"round".to_owned())
    });
}

#[test]
fn a_slow_put_stays_below_the_round_that_replaced_it() {
    holds_only_without(Planted::PutRisesAboveRound, cluster, |cluster, [a, b, c]| {
        for (from, to) in [(a, c), (c, b)] {
            cluster.hold(from, to);
        }
        cluster.begin(1, c, put("slow"));
        assert!(wins(&cluster.ask_as(2, a, swap("slow", "round"))));
        cluster.release(c, b);
        assert!(wins(&cluster.answer()));
        read(cluster, a) == ["round"]
    });
}

/// `a` prepares a round that `b` promises. The promise waits, so the round stays open until the link is released.
fn leave_promised(cluster: &mut SmallCluster, [a, b, c]: [usize; 3], id: u128, request: Request) {
    for (from, to) in [(a, c), (b, a)] {
        cluster.hold(from, to);
    }
    cluster.begin(id, a, request);
}

/// The put has its tick before the round, and reaches `b` after the promise.
#[test]
fn a_put_that_a_round_has_missed_rises_above_it() {
    holds_only_without(Planted::RoundHidesMissedPut, cluster, |cluster, [a, b, c]| {
        cluster.ask_as(1, a, put("old"));
        cluster.hold(c, a);
        cluster.hold(c, b);
        cluster.begin(2, c, put("plain"));
        cluster.pass_whole_ms(5);
        leave_promised(cluster, [a, b, c], 3, swap("old", "round"));
        cluster.release(c, b);
        cluster.release(b, a);
        cluster.pass_ms(100);
        assert_eq!(cluster.answers().iter().filter(|answer| wins(answer)).count(), 2);
        read(cluster, b) == ["plain"]
    });
}

/// Of the two homes that take the put, only its coordinator `b` knows of the round, whose proposer's clock is ahead.
#[test]
fn a_home_that_has_promised_puts_above_the_round() {
    holds_only_without(Planted::RoundHidesMissedPut, cluster, |cluster, [a, b, c]| {
        cluster.ask_as(1, a, put("old"));
        cluster.set_clock(a, 300);
        leave_promised(cluster, [a, b, c], 2, swap("old", "round"));
        assert!(wins(&cluster.ask_as(3, b, put("plain"))));
        cluster.release(b, a);
        assert!(wins(&cluster.answer()));
        read(cluster, b) == ["round", "plain"]
    });
}

/// A lock is released by a plain deletion, which the next holder's round sees on `a` before `b` has it.
#[test]
fn a_deletion_that_an_open_round_has_seen_stays_below_it() {
    must_hold(cluster(None), |cluster, [a, b, c]| {
        cluster.ask_as(1, a, create("first"));
        for (from, to) in [(a, c), (c, b)] {
            cluster.hold(from, to);
        }
        cluster.begin(2, c, delete());
        cluster.pass_whole_ms(5);
        leave_promised(cluster, [a, b, c], 3, create("second"));
        cluster.release(c, b);
        cluster.release(b, a);
        cluster.pass_ms(100);
        assert_eq!(cluster.answers().iter().filter(|answer| wins(answer)).count(), 2);
        read(cluster, b) == ["second"]
    });
}

#[test]
fn a_put_waits_only_briefly_for_an_abandoned_round() {
    let (mut cluster, [a, b, c]) = cluster(None);
    cluster.hold(c, a);
    cluster.hold(c, b);
    cluster.begin(1, c, put("plain"));
    cluster.pass_whole_ms(5);
    leave_promised(&mut cluster, [a, b, c], 2, create("never"));
    cluster.release(c, b);
    cluster.pass_whole_ms(400);
    assert!(cluster.answers().is_empty());
    cluster.pass_ms(200);
    assert!(wins(&cluster.answer()));
}

/// `b` accepts, its answer is slow, and its register rots. If it copied the register now, it would
/// help `c` to choose another value while `a` still counts the forgotten vote.
#[test]
fn a_lost_register_is_replaced_only_when_its_votes_have_expired() {
    must_hold(cluster(None), |cluster, [a, b, c]| {
        // `a` cannot vote itself, so nothing of its proposal is on its disk.
        cluster.nodes[a].1.exhaust();
        cluster.hold(a, b);
        cluster.hold(a, c);
        cluster.begin(1, a, create("first"));
        pass_on(cluster, a, b);
        pass_on(cluster, a, c);
        let accept = take(cluster, a, b);
        cluster.deliver(b, accept.clone());
        let late = take(cluster, a, c);
        cluster.nodes[a].1.set_full(false);
        cluster.drop_held(a, b);
        assert!(cluster.nodes[b].1.corrupt(Space::Registers, &place().row_key()));
        cluster.deliver(b, accept);

        // The late accept completes a majority. The commit reaches no home.
        cluster.hold(a, b);
        cluster.nodes[a].1.exhaust();
        cluster.deliver(c, late);
        assert_eq!(cluster.nodes[a].0.rounds().chosen, 1);
        cluster.nodes[a].1.set_full(false);
        cluster.drop_held(a, b);
        cluster.begin(2, a, create("second"));
        !cluster.answers().iter().any(wins)
    });
}

/// `b` has helped to choose the first value, and forgets that with its disk.
#[test]
fn a_home_on_a_new_disk_does_not_vote() {
    must_hold(cluster(None), |cluster, [a, b, c]| {
        cluster.loses_comparisons = true;
        cluster.isolate(c);
        assert!(wins(&cluster.ask_as(1, a, create("first"))));
        cluster.wipe(b, true);
        cluster.isolate(a);
        !wins(&cluster.ask_as(2, c, create("second")))
    });
}

#[test]
fn a_damaged_register_is_copied_from_the_other_homes() {
    let (mut cluster, [a, b, c]) = cluster(None);
    cluster.ask_as(1, a, create("one"));
    assert!(cluster.nodes[b].1.corrupt(Space::Registers, &place().row_key()));
    assert!(wins(&cluster.ask_as(2, a, swap("one", "two"))));
    cluster.pass_ms(MINUTE_MS);
    cluster.part(a, c);
    assert!(wins(&cluster.ask_as(3, a, swap("two", "three"))));
}

#[test]
fn the_scrub_finds_a_damaged_register_that_no_round_meets() {
    let (mut cluster, [a, b, _]) = cluster(None);
    cluster.ask_as(1, a, create("one"));
    assert!(cluster.nodes[b].1.corrupt(Space::Registers, &place().row_key()));
    cluster.pass_ms(SCRUB_EVERY_MS + MINUTE_MS);
    let register = |at: usize| cluster.nodes[at].1.get(Space::Registers, &place().row_key());
    assert_eq!(register(b), register(a));
}

#[test]
fn a_lost_disk_gets_every_register_and_receipt_back() {
    let (mut cluster, [a, b, _]) = cluster(None);
    for number in 0..600 {
        let put = Put {
            key: key(&number.to_string()),
            ..write(object("e"), Some(WriteCondition::absent()))
        };
        assert!(wins(&cluster.ask_as(number, a, Request::Put(put))));
    }
    cluster.wipe(b, true);
    cluster.pass_ms(5 * MINUTE_MS);
    let (node, store) = &cluster.nodes[b];
    assert_eq!(node.trust(), Trust::Sound);
    assert!(
        store
            .rows(Space::Registers)
            .eq(cluster.nodes[a].1.rows(Space::Registers))
    );
    assert_eq!(store.rows(Space::Receipts).count(), 600);
}

#[test]
fn a_home_finishes_the_round_of_a_dead_coordinator() {
    let (mut cluster, [a, b, c]) = cluster(None);
    propose(&mut cluster, [a, b, c], 1, create("one"));
    pass_on(&mut cluster, a, b);
    cluster.part(a, b);
    cluster.part(a, c);
    assert!(read(&mut cluster, c).is_empty());
    cluster.pass_ms(13_000);
    assert_eq!(read(&mut cluster, c), ["one"]);
}

/// A refusal leaves the record with the object accepted at `a` alone, and the round stays
/// unfinished. Then the object is deleted.
#[test]
fn an_unfinished_proposal_does_not_bring_back_what_was_deleted() {
    holds_only_without(Planted::TombstoneBesideRegister, cluster, |cluster, [a, b, c]| {
        cluster.ask_as(1, a, put("deleted"));
        propose(cluster, [a, b, c], 2, create("refused"));
        cluster.loses = |_, _, message| matches!(message, Message::Round { .. });
        cluster.drop_held(a, b);
        cluster.drop_held(a, c);
        assert!(wins(&cluster.ask_as(3, b, delete())));
        cluster.pass_ms(100 * MINUTE_MS);
        cluster.loses = |_, _, _| false;
        cluster.pass_ms(MINUTE_MS);
        !read(cluster, b).contains(&"deleted".to_owned())
    });
}

#[test]
fn the_chunks_of_an_unfinished_proposal_are_no_garbage() {
    let (mut cluster, [a, b, c]) = cluster(None);
    let value = chunked_value();
    propose(
        &mut cluster,
        [a, b, c],
        1,
        Request::Put(write(value, Some(WriteCondition::absent()))),
    );
    let (_, mut question) = take(&mut cluster, a, b).remove(0);
    question.message = Message::GcRequest {
        op: OpId(1),
        ask: GcRequest::Named(vec![(place(), PartId(7)), (place(), PartId(8))]),
    };
    cluster.deliver(a, vec![(NodeId(b as u64 + 1), question)]);
    let named = Message::GcReply {
        op: OpId(1),
        result: Ok(GcReply::Named(vec![PartId(7)])),
    };
    assert_eq!(take(&mut cluster, a, b)[0].1.message, named);
}

#[test]
fn a_retry_gets_its_first_answer_for_a_quarter_of_an_hour() {
    let (mut cluster, [a, b, _]) = cluster(None);
    cluster.pass_ms(10 * MINUTE_MS);
    cluster.ask_as(1, a, create("one"));
    cluster.ask_as(2, a, swap("two", "never"));
    cluster.ask_as(3, a, swap("one", "two"));
    cluster.pass_ms(15 * MINUTE_MS);
    assert!(wins(&cluster.ask_as(1, b, create("one"))));
    assert_eq!(
        fault_of(cluster.ask_as(2, b, swap("two", "never"))),
        Some(WriteFault::Unmet(Unmet::OtherObject))
    );
    assert_eq!(
        fault_of(cluster.ask_as(1, b, create("other"))),
        Some(WriteFault::RequestIdReused)
    );

    cluster.pass_ms(25 * MINUTE_MS);
    assert!(
        cluster
            .nodes
            .iter()
            .all(|(_, store)| store.rows(Space::Receipts).next().is_none())
    );
    assert!(wins(&cluster.ask_as(3, b, swap("one", "two"))), "its sibling lives");
    assert_eq!(read(&mut cluster, a), ["two"]);
}

/// The first deletion after a pause waits for the tick bound, and begins in a later input.
#[test]
fn exhausted_disks_take_deletions_and_nothing_else() {
    let conditional = Request::Put(write(PutValue::Deletion, Some(WriteCondition::matching("one".into()))));
    for deletion in [delete(), conditional] {
        let (mut cluster, [a, _, c]) = cluster(None);
        cluster.ask_as(1, a, put("one"));
        cluster.pass_ms(MINUTE_MS);
        cluster.nodes.iter_mut().for_each(|(_, store)| store.exhaust());
        assert_eq!(fault_of(cluster.ask_as(2, a, put("two"))), Some(WriteFault::DiskFull));
        assert_eq!(
            fault_of(cluster.ask_as(3, a, swap("one", "two"))),
            Some(WriteFault::DiskFull)
        );
        assert!(wins(&cluster.ask_as(4, c, deletion)));
        assert_eq!(read(&mut cluster, a), [""]);
    }
}

/// Both requests find the upload open. Both used to succeed, and the aborted upload became the object.
#[test]
fn an_upload_in_a_strict_bucket_is_completed_or_aborted() {
    let (id, settings) = (
        UploadId(1),
        BucketSettings {
            strict: true,
            sloppy: false,
            ..settings(2)
        },
    );
    let upload = |step| {
        Request::Upload(Upload {
            settings,
            key: key("k"),
            step,
        })
    };
    let abort = upload(UploadStep::Abort { id });
    let complete = upload(UploadStep::Complete {
        id,
        etag: "whole".into(),
        headers: Vec::new(),
        manifest: Manifest { parts: Vec::new() },
        condition: None,
    });
    for (slow, fast, object) in [(&abort, &complete, "whole"), (&complete, &abort, "old")] {
        let (mut cluster, [a, b, c]) = cluster(None);
        cluster.ask_as(5, a, put("old"));
        cluster.ask(
            a,
            upload(UploadStep::Create {
                id,
                headers: Vec::new(),
                initiator: String::new(),
            }),
        );
        cluster.hold(b, a);
        cluster.hold(c, a);
        cluster.begin(2, a, slow.clone());
        assert_eq!(fault_of(cluster.ask_as(3, b, fast.clone())), None);
        cluster.release(b, a);
        assert_eq!(fault_of(cluster.answer()), Some(WriteFault::NoSuchUpload));
        assert_eq!(read(&mut cluster, b), [object]);
    }
}

/// The second home runs a round while it cannot reach the first one. When it can again, it is outbid.
#[test]
fn a_proposer_that_is_outbid_leaves_its_writes_to_the_first_home() {
    let (mut cluster, [first, second, third]) = cluster(None);
    cluster.part(first, second);
    cluster.hold(second, third);
    cluster.begin(1, second, swap("newer", "newest"));
    for (id, write) in (2..).zip([create("old"), swap("old", "new"), swap("new", "newer")]) {
        assert!(wins(&cluster.ask_as(id, first, write)));
    }
    cluster.join(first, second);
    cluster.release(second, third);
    let Answer::Put(outcome) = cluster.answer() else {
        panic!("the write failed")
    };
    assert_eq!(outcome.coordinator, node_at(first));
    assert_eq!(read(&mut cluster, third), ["newest"]);
}

/// A commit found no stand-in for a home that was down. A new layout had one before the client got its answer, but the
/// home counted as hinted already.
#[test]
fn a_commit_leaves_its_hints_again_in_a_new_layout() {
    let (mut cluster, [a, b, c, d]) = four_nodes(None);
    cluster.isolate(c);
    cluster.isolate(d);
    cluster.delay(
        |_, _, message| matches!(message, Message::Round { ask, .. } if matches!(**ask, RoundRequest::Commit(..))),
    );
    cluster.begin(1, a, create("new"));
    cluster.join(a, d);
    cluster.join(b, d);
    cluster.change(a, wait_minutes(30)).expect("chosen");
    cluster.end_delays();
    assert!(wins(&cluster.answer()));
    assert_eq!(cluster.object_rows(d, Space::Hints).count(), 1);
}
