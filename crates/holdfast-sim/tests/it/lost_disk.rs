//! Disks that are lost, or restored from an old copy (rules S1, S2). The simulator does this to one
//! machine of a run only, and tells it.

use holdfast_core::config::{COMPARE_EVERY_MS, MESSAGE_LIFE_MS};
use holdfast_core::node::Input;
use holdfast_core::types::ids::UploadId;
use holdfast_core::types::member::facts::Trust;
use holdfast_core::wire::request::{Answer, Get, ReadFault, Request, Upload, UploadStep, WantedBodies};
use holdfast_store::MemoryStore;

use crate::one_key::{four_nodes, must_put, roles, value};
use crate::small_cluster::{self as small, SmallCluster, key, must_hold, node_at, settings};

/// Three message lives, and time to compare.
const FILLED_MS: u64 = 3 * MESSAGE_LIFE_MS + 30_000;
/// Longer than a tick bound lasts, with time for gossip to announce the next one.
const BOUND_MS: u64 = 30_000;

fn put(name: &str) -> Request {
    small::put(settings(2), key(name))
}

fn get(name: &str) -> Request {
    Request::Get(Get {
        settings: settings(2),
        key: key(name),
        r: None,
        bodies: WantedBodies::Newest,
        version: None,
    })
}

fn is_found(answer: &Answer) -> bool {
    matches!(answer, Answer::Got(got) if got.record.visible().is_some())
}

fn soundness(cluster: &SmallCluster, at: usize) -> Trust {
    cluster.nodes[at].0.trust()
}

#[test]
fn a_node_that_lost_its_disk_says_of_nothing_that_it_is_not_there() {
    let mut cluster = SmallCluster::new(3);
    // Written on the first two nodes only.
    cluster.part(0, 2);
    cluster.part(1, 2);
    assert!(matches!(cluster.ask(0, put("photo")), Answer::Put(_)));
    cluster.join(1, 2);
    cluster.join(0, 2);
    cluster.settle();
    cluster.wipe(1, true);
    assert_eq!(soundness(&cluster, 1), Trust::Filling);
    for at in 0..3 {
        assert!(is_found(&cluster.ask(at, get("photo"))), "through node {at}");
    }
    // With one of the others away, the last one is not enough.
    cluster.part(0, 1);
    cluster.part(0, 2);
    let answer = cluster.ask(1, get("photo"));
    assert!(
        matches!(answer, Answer::ReadFailed(ReadFault::Unavailable { .. })),
        "{answer:?}"
    );
    cluster.join(0, 1);
    cluster.join(0, 2);
    cluster.pass_ms(FILLED_MS);
    assert_eq!(soundness(&cluster, 1), Trust::Sound);
    cluster.part(0, 1);
    cluster.part(0, 2);
    assert!(is_found(&cluster.ask(1, get("photo"))), "now it is");
}

/// Of the two homes that can be asked, one has missed the write and the other has lost it.
#[test]
fn an_empty_disk_completes_no_read_quorum() {
    must_hold(four_nodes(None), |cluster, [a, b, c, _]| {
        cluster.isolate(c);
        must_put(cluster, 1, a, value("acknowledged"));
        cluster.wipe(b, true);
        cluster.isolate(a);
        matches!(cluster.ask(c, get("k")), Answer::ReadFailed(_))
    });
}

/// The same with a backup from before the write.
#[test]
fn an_old_copy_completes_no_read_quorum() {
    must_hold(four_nodes(None), |cluster, [a, b, c, _]| {
        let backup = cluster.nodes[b].1.clone();
        cluster.restart(b);
        cluster.isolate(c);
        must_put(cluster, 1, a, value("acknowledged"));
        cluster.nodes[b].1 = backup;
        cluster.restart(b);
        cluster.isolate(a);
        matches!(cluster.ask(c, get("k")), Answer::ReadFailed(_))
    });
}

#[test]
fn writes_go_on_with_a_disk_being_filled_and_another_node_away() {
    let mut cluster = SmallCluster::new(3);
    cluster.wipe(1, true);
    cluster.part(0, 1);
    cluster.part(0, 2);
    for at in [1, 2] {
        let answer = cluster.ask_as(20 + at as u128, at, put("photo"));
        assert!(matches!(answer, Answer::Put(_)), "through node {at}: {answer:?}");
    }
}

/// Clients got 500, and were told that the stored copy is damaged.
#[test]
fn a_home_that_abstains_is_reported_as_unavailable() {
    let mut cluster = SmallCluster::new(3);
    cluster.wipe(1, true);
    cluster.part(0, 1);
    cluster.part(0, 2);
    let read = Request::Upload(Upload {
        settings: settings(2),
        key: key("photo"),
        step: UploadStep::Read { id: UploadId(1) },
    });
    let answer = cluster.ask(2, read);
    assert!(
        matches!(answer, Answer::ReadFailed(ReadFault::Unavailable { reached: 1, .. })),
        "{answer:?}"
    );
}

#[test]
fn what_the_note_of_a_lost_disk_would_have_said_the_others_say() {
    let mut cluster = SmallCluster::new(3);
    cluster.wipe(2, false);
    assert_eq!(soundness(&cluster, 2), Trust::Filling);
    // Each restart before the disk is refilled begins anew.
    cluster.restart(2);
    assert_eq!(soundness(&cluster, 2), Trust::Filling);
    cluster.pass_ms(FILLED_MS);
    cluster.restart(2);
    assert_eq!(soundness(&cluster, 2), Trust::Sound, "once it is whole, it stays so");
}

#[test]
fn two_that_lost_their_disks_do_not_take_each_other_for_whole() {
    let mut cluster = SmallCluster::new(3);
    cluster.wipe(1, true);
    cluster.wipe(2, true);
    cluster.pass_ms(4 * FILLED_MS);
    assert_eq!(
        (soundness(&cluster, 1), soundness(&cluster, 2)),
        (Trust::Filling, Trust::Filling)
    );
}

/// Three nodes, and an old copy of the second one's disk: it lacks a write that the others have
/// heard of.
fn with_an_old_copy() -> (SmallCluster, MemoryStore) {
    let mut cluster = SmallCluster::new(3);
    cluster.ask(1, put("photo"));
    cluster.settle();
    let copy = cluster.nodes[1].1.clone();
    cluster.pass_ms(BOUND_MS);
    assert!(matches!(cluster.ask_as(8, 1, put("photo")), Answer::Put(_)));
    cluster.pass_ms(BOUND_MS);
    (cluster, copy)
}

#[test]
fn an_old_copy_of_a_disk_is_condemned_and_none_but_that() {
    let (mut cluster, copy) = with_an_old_copy();
    cluster.restart(1);
    assert!(cluster.put_aside.is_empty(), "its own disk");
    assert_eq!(soundness(&cluster, 1), Trust::Sound);
    let disk = std::mem::replace(&mut cluster.nodes[1].1, copy);
    cluster.restart(1);
    assert!(cluster.put_aside.contains(&1), "an old copy");
    assert_eq!(soundness(&cluster, 1), Trust::Unconfirmed);
    // Nor after a long time alone.
    cluster.part(0, 1);
    cluster.part(1, 2);
    cluster.pass_ms(BOUND_MS);
    cluster.restart(1);
    assert_eq!(
        soundness(&cluster, 1),
        Trust::Unconfirmed,
        "it knows without being told again"
    );
    drop(disk);
}

/// The others stored a member's tick bound only once a minute, so a restart made them forget its last writes.
#[test]
fn an_old_copy_is_condemned_also_by_members_that_have_restarted() {
    let (mut cluster, copy) = with_an_old_copy();
    cluster.isolate(1);
    for other in [0, 2] {
        cluster.restart_alone(other);
    }
    cluster.join(0, 2);
    cluster.nodes[1].1 = copy;
    cluster.restart(1);
    assert_eq!(Vec::from_iter(cluster.put_aside), [1]);
}

/// A node whose clock is behind its disk continues as another actor (rule S4). That must not hide
/// an old copy.
#[test]
fn an_old_copy_is_condemned_also_when_the_clock_is_not_set_yet() {
    const DAY_MS: u64 = 86_400_000;
    let (mut cluster, copy) = with_an_old_copy();
    cluster.set_clock(1, -(DAY_MS as i64));
    cluster.restart(1);
    assert!(cluster.put_aside.is_empty(), "its own disk");
    assert_eq!(soundness(&cluster, 1), Trust::Sound);
    cluster.nodes[1].1 = copy;
    cluster.restart(1);
    assert!(cluster.put_aside.contains(&1), "an old copy");
}

/// The node took writes of the others before they could say what they know. That raises its bound,
/// which must prove nothing at the next start.
#[test]
fn an_old_copy_is_condemned_also_after_a_start_in_which_it_heard_nobody() {
    let (mut cluster, copy) = with_an_old_copy();
    cluster.nodes[1].1 = copy;
    cluster.hold(1, 0);
    cluster.hold(1, 2);
    cluster.restart(1);
    assert_eq!(soundness(&cluster, 1), Trust::Unconfirmed);
    for (number, name) in (30..).zip(["photo", "film"]) {
        assert!(matches!(cluster.ask_as(number, 0, put(name)), Answer::Put(_)));
    }
    cluster.pass_ms(100);
    cluster.drop_held(1, 0);
    cluster.drop_held(1, 2);
    cluster.restart(1);
    assert!(cluster.put_aside.contains(&1));
}

/// The comparison that the confirmed disk had planned stayed due, so the timer of a real node fired without end.
#[test]
fn no_timer_stays_due_on_an_old_copy_that_was_confirmed_at_first() {
    let mut cluster = SmallCluster::new(3);
    cluster.ask(1, put("photo"));
    cluster.settle();
    let copies = [1, 2].map(|at| (at, cluster.nodes[at].1.clone()));
    (0..4).for_each(|round| cluster.restart(1 + round % 2));
    cluster.pass_ms(BOUND_MS);
    for (at, copy) in copies {
        cluster.nodes[at].1 = copy;
        cluster.restart_alone(at);
    }
    cluster.join(1, 2);
    cluster.pass_ms(10_000);
    assert_eq!(soundness(&cluster, 1), Trust::Sound);
    cluster.join(0, 1);
    assert!(cluster.put_aside.contains(&1));
    cluster.hang_ms(COMPARE_EVERY_MS);
    cluster.feed(1, Input::Timer);
    assert!(cluster.nodes[1].0.next_timer_us() > Some(cluster.now_at(1).mono_us));
}

/// The node's own writes raise its bound, too, even if nobody takes them. That must prove nothing
/// at the next start.
#[test]
fn an_old_copy_is_condemned_also_after_a_start_in_which_it_wrote_alone() {
    let (mut cluster, copy) = with_an_old_copy();
    cluster.nodes[1].1 = copy;
    cluster.restart_alone(1);
    cluster.ask_as(30, 1, put("photo"));
    cluster.pass_ms(BOUND_MS);
    cluster.restart(1);
    assert!(cluster.put_aside.contains(&1));
}

/// The run that the copy lacks wrote too little to need a higher bound, and the copy was started as
/// often as the disk.
#[test]
fn an_old_copy_is_condemned_however_often_it_is_started() {
    let mut cluster = SmallCluster::new(3);
    cluster.ask(1, put("photo"));
    cluster.pass_ms(1_000);
    let copy = cluster.nodes[1].1.clone();
    cluster.restart(1);
    assert!(matches!(cluster.ask_as(8, 1, put("photo")), Answer::Put(_)));
    cluster.pass_ms(1_000);
    cluster.nodes[1].1 = copy;
    cluster.restart_alone(1);
    cluster.restart_alone(1);
    cluster.restart(1);
    assert!(cluster.put_aside.contains(&1));
}

/// A healthy disk is restarted again and again while it reaches some members or none, and takes
/// writes meanwhile.
#[test]
fn a_disk_is_taken_for_itself_however_often_it_was_started_alone() {
    let mut cluster = SmallCluster::new(3);
    for round in 0..3 {
        cluster.restart_alone(1);
        cluster.ask_as(40 + round, 1, put("photo"));
        cluster.pass_ms(BOUND_MS);
        cluster.hold(2, 1);
        cluster.restart(1);
        cluster.ask_as(50 + round, 1, put("photo"));
        cluster.pass_ms(BOUND_MS);
        cluster.drop_held(2, 1);
    }
    cluster.restart(1);
    assert!(cluster.put_aside.is_empty());
    assert_eq!(soundness(&cluster, 1), Trust::Sound);
}

/// A node on a new disk counted its starts, and so its operation ids, from the beginning. A home
/// took a forwarded write for one that it had received before, and ignored it.
#[test]
fn a_node_on_a_new_disk_has_new_operation_ids() {
    must_hold(four_nodes(None), |cluster, [a, .., other]| {
        for id in 1..=200 {
            must_put(cluster, id, other, value("from the old disk"));
        }
        cluster.wipe(other, true);
        (201..=400).all(|id| must_put(cluster, id, other, value("from the new disk")).coordinator == node_at(a))
    });
}

/// Wipes a node's disk, and returns whether another node believes its new facts ten seconds later.
fn is_believed_after_a_wipe(cluster: &mut SmallCluster, wiped: usize, by: usize) -> bool {
    cluster.wipe(wiped, true);
    cluster.pass_ms(10_000);
    let views = cluster.nodes[by].0.members(cluster.now_at(by));
    let view = views.into_iter().find(|view| view.node == node_at(wiped));
    view.and_then(|view| view.facts).expect("has heard of it").actor == cluster.nodes[wiped].0.actor()
}

/// A node on a new disk began gossip with its first generation. The others knew that generation from
/// the old disk, and kept the facts of that disk, which had changed more often.
#[test]
fn the_facts_of_a_lost_disk_are_superseded() {
    must_hold(four_nodes(None), |cluster, [a, b, ..]| {
        for used_bytes in 0..50 {
            cluster.nodes[b].0.set_disk(used_bytes, 100);
        }
        cluster.pass_ms(10_000);
        is_believed_after_a_wipe(cluster, b, a)
    });
}

/// The others had restarted, too, and knew the old disk only from facts that they had passed on to
/// each other. No claim of gossip told the node how high its generation had been.
#[test]
fn facts_of_a_lost_disk_that_others_pass_on_are_superseded() {
    must_hold(four_nodes(None), |cluster, [a, b, c, other]| {
        for _ in 0..5 {
            cluster.restart(b);
            cluster.pass_ms(2_000);
        }
        cluster.isolate(b);
        cluster.pass_ms(60_000);
        for [at, first, second] in [[a, c, other], [c, a, other], [other, a, c]] {
            cluster.restart_alone(at);
            cluster.join(at, first);
            cluster.join(at, second);
            cluster.pass_ms(30_000);
        }
        is_believed_after_a_wipe(cluster, b, a)
    });
}

/// Each new disk begins with the same boot number, and here the ids of the runs agree in their low bits too. A home
/// ignores a forwarded write if it remembers the id of its operation.
#[test]
fn a_node_on_a_new_disk_repeats_no_id_of_an_operation() {
    let mut cluster = SmallCluster::configured(4, None, |config| config.fresh_actor.0 <<= 32);
    let [.., outsider] = roles();
    for disk in 0..2 {
        cluster.wipe(outsider, true);
        cluster.pass_ms(FILLED_MS);
        for write in 0..20 {
            let began_ms = cluster.passed_ms();
            let answer = cluster.ask_as(100 * disk + write + 1, outsider, put("k"));
            assert!(matches!(answer, Answer::Put(_)), "disk {disk}: {answer:?}");
            assert_eq!(cluster.passed_ms(), began_ms, "disk {disk}: the first home answers");
        }
    }
}

/// A member from beyond a partition brought the facts of a lost disk, whose generation was higher (rule F4).
#[test]
fn hearsay_of_a_lost_disk_hides_no_connected_member() {
    let (mut cluster, [near, wiped, far]) = (SmallCluster::new(3), [0, 1, 2]);
    let run_at = |cluster: &SmallCluster, at: usize| cluster.nodes[at].0.facts_of(node_at(wiped)).map(|it| it.run);
    (0..5).for_each(|_| cluster.restart(wiped));
    cluster.pass_ms(10_000);
    cluster.isolate(far);
    cluster.nodes[wiped].1 = MemoryStore::new();
    cluster.start_alone(wiped, true);
    cluster.restart_alone(near);
    cluster.join(near, wiped);
    cluster.pass_ms(30_000);
    let present = run_at(&cluster, wiped);
    assert_ne!(run_at(&cluster, far), present);
    // Without latency, the error could be corrected within one step.
    cluster.latency_us = |_, _| 100_000;
    cluster.join(near, far);
    for _ in 0..1_000 {
        assert_eq!(run_at(&cluster, near), present);
        cluster.pass_whole_ms(20);
    }
    assert_eq!(run_at(&cluster, far), present, "also without a link of its own");
}
