//! Races in a change of the members that need more coincidences than seeds bring about. A story with
//! a planted fault runs twice: the promise must hold without the fault, and break with it.

use holdfast_core::layout::LayoutEdit::{Add, Cancel, Copies, Drain};
use holdfast_core::layout::{LayoutChange, LayoutRefusal};
use holdfast_core::node::Input;
use holdfast_core::types::bucket::{BucketSettings, Versioning};
use holdfast_core::types::condition::WriteCondition;
use holdfast_core::types::member::facts::Trust;
use holdfast_core::types::place::{Place, after_key};
use holdfast_core::types::planted::Planted;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::effect::ClientToken;
use holdfast_core::wire::layout_message::LayoutRequest;
use holdfast_core::wire::layout_message::LayoutRequest::{Accept, Adopt, Lacks, Report};
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::{Answer, Get, Put, PutValue, Request, WantedBodies, WriteFault};
use holdfast_core::wire::round_message::RoundRequest;

use crate::members::{
    BUCKET, MINUTE_MS, cluster, edits, exists, members, object, replace, wait_minutes, with_bucket_and_spares, write,
};
use crate::one_key::{must_put, register_bucket, stored_at};
use crate::planted::holds_only_without;
use crate::small_cluster::{COMPARE_EVERY_MS, PARTITION_BITS, SmallCluster, collect_soon, must_hold, node_at};

/// The founders 0 to 2 and the spare 3.
fn with_a_spare(fault: Option<Planted>) -> (SmallCluster, ()) {
    (
        with_bucket_and_spares(SmallCluster::configured(3, fault, collect_soon), 1),
        (),
    )
}

fn asked(message: &Message) -> Option<&LayoutRequest> {
    if let Message::Layout { ask, .. } = message {
        Some(ask)
    } else {
        None
    }
}

fn is_forked(cluster: &SmallCluster, a: usize, b: usize) -> bool {
    let [a, b] = [a, b].map(|at| cluster.nodes[at].0.layout());
    a.stamp() == b.stamp() && a != b
}

fn create() -> Put {
    Put {
        condition: Some(Box::new(WriteCondition::absent())),
        ..object("k")
    }
}

fn is_taken(cluster: &mut SmallCluster, at: usize) -> bool {
    cluster.answers();
    match cluster.ask_as(2, at, Request::Put(create())) {
        Answer::WriteFailed(error) if matches!(error.fault, WriteFault::Unmet(_)) => true,
        Answer::Put(_) => false,
        other => panic!("the round failed: {other:?}"),
    }
}

/// 0 and 1 choose a layout, while 2 keeps asking for votes. Then 1 forgets its vote.
#[test]
fn a_lost_disk_does_not_vote_a_second_time() {
    must_hold(with_a_spare(None), |cluster, ()| {
        cluster.loses = |from, to, _| from > 1 || to > 1;
        cluster.change(0, wait_minutes(1)).expect("chosen");
        cluster.feed(2, Input::ChangeLayout(ClientToken(1), wait_minutes(2)));
        cluster.loses = |from, to, _| from == 0 || to == 0;
        cluster.wipe(1, true);
        cluster.pass_ms(10_000);
        !is_forked(cluster, 0, 2)
    });
}

/// Only 3 learns what 0 and 1 have chosen. 1 loses its disk, and 0 cannot finish the choice.
#[test]
fn a_lost_disk_waits_for_a_choice_that_is_under_way() {
    must_hold(with_a_spare(None), |cluster, ()| {
        cluster.loses = |_, to, message| to == 2 || matches!(asked(message), Some(Adopt(_)));
        cluster.change(3, wait_minutes(1)).expect("chosen");
        cluster.loses = |from, _, message| from == 3 || matches!(asked(message), Some(Accept(..)));
        cluster.wipe(1, true);
        cluster.pass_ms(5 * MINUTE_MS);
        cluster.loses = |from, _, _| from == 3 || from == 0;
        _ = cluster.change(2, wait_minutes(2));
        !is_forked(cluster, 2, 3)
    });
}

/// 3 is filled, the change is cancelled, 0 and 2 take a write, and 3 replaces 2 after all.
#[test]
fn a_home_that_joins_again_is_filled_again() {
    must_hold(with_a_spare(None), |cluster, ()| {
        cluster.loses = |_, _, message| asked(message) == Some(&Report);
        cluster.change(0, edits(&[replace(2, 3)])).expect("chosen");
        cluster.pass_ms(10_000);
        cluster.change(0, edits(&[Cancel])).expect("chosen");
        cluster.loses = |_, to, message| match message {
            Message::Write(_) => to == 1,
            _ => matches!(message, Message::Compare { .. }) || matches!(asked(message), Some(Lacks(..))),
        };
        write(cluster, 0, object("k"));
        cluster.change(0, edits(&[replace(2, 3)])).expect("chosen");
        cluster.pass_ms(10_000);
        cluster.isolate(0);
        exists(cluster, 1, "k")
    });
}

/// `a` and `b` choose a value that only `a` commits. 3 replaces `a`, and runs a round with `c`.
#[test]
fn a_new_home_knows_what_the_old_ones_have_accepted() {
    must_hold(with_a_spare(None), |cluster, ()| {
        let homes = cluster
            .layout
            .new_homes(Place::of(&BUCKET, "k", PARTITION_BITS).partition, 3);
        let [a, b, c] = [0, 1, 2].map(|at| homes[at].0 as usize - 1);
        cluster.part(a, c);
        cluster.loses =
            |_, _, message| matches!(message, Message::Round { ask, .. } if matches!(**ask, RoundRequest::Commit(..)));
        cluster.begin(1, a, Request::Put(create()));
        cluster.isolate(a);
        cluster.loses =
            |_, _, message| matches!(message, Message::Round { ask, .. } if !matches!(**ask, RoundRequest::Copy(_)));
        cluster.change(b, edits(&[replace(a, 3)])).expect("chosen");
        cluster.pass_ms(15_000);
        cluster.isolate(b);
        cluster.loses = |_, _, _| false;
        is_taken(cluster, c)
    });
}

/// Deletes the key, and lets the change go on after two hours. Returns whether the key is still gone.
fn stays_deleted(cluster: &mut SmallCluster) -> bool {
    let deletion = Put {
        value: PutValue::Deletion,
        ..object("k")
    };
    write(cluster, 0, deletion);
    cluster.pass_ms(30 * MINUTE_MS);
    cluster.loses = |_, _, _| false;
    cluster.pass_ms(2 * MINUTE_MS);
    !exists(cluster, 0, "k")
}

/// A former home hands its row over long after the tombstone could have been collected.
#[test]
fn a_former_home_brings_nothing_back() {
    holds_only_without(Planted::CollectedBesideFormerHomes, with_a_spare, |cluster, ()| {
        write(cluster, 0, object("k"));
        cluster.loses = |_, _, message| matches!(asked(message), Some(Lacks(..)));
        cluster.change(0, edits(&[replace(2, 3)])).expect("chosen");
        cluster.pass_ms(10_000);
        let is_gone = stays_deleted(cluster);
        assert_eq!(members(cluster, 0), [0, 1, 3]);
        is_gone
    });
}

/// A damaged block hid an intact row from the handover of a former home, which then opened the gate. The tombstone was
/// collected, and the object returned when that member became a home again.
#[test]
fn a_row_behind_a_damaged_block_brings_nothing_back() {
    for is_restarted in [false, true] {
        let (mut cluster, ()) = with_a_spare(None);
        let (name, former) = key_that_moves_to_the_spare(&cluster);
        let place = Place::of(&BUCKET, &name, PARTITION_BITS);
        write(&mut cluster, 0, object(&name));
        // Without comparisons the damaged member never sets its rows aside (rule R3).
        cluster.loses_comparisons = true;
        let start = place.partition.0.to_be_bytes().to_vec();
        let block = start.clone()..after_key(&start);
        cluster.nodes[former].1.corrupt_block(Space::Rows, block);
        cluster.change(0, edits(&[Add(node_at(3))])).expect("chosen");
        cluster.pass_ms(MINUTE_MS);
        assert_eq!(members(&cluster, former), [0, 1, 2, 3]);
        assert!(stored_at(&cluster, former, &place).is_some());
        if is_restarted {
            cluster.restart(former);
        }

        let deletion = Put {
            value: PutValue::Deletion,
            ..object(&name)
        };
        write(&mut cluster, 3, deletion);
        cluster.pass_ms(30 * MINUTE_MS);
        cluster.change(0, edits(&[Drain(node_at(3))])).expect("chosen");
        cluster.pass_ms(MINUTE_MS);
        assert!(cluster.put_aside.is_empty());
        assert!(!exists(&mut cluster, former, &name));
    }
}

/// A key of which the spare 3 becomes a home when it is added, and the founder whose place it takes.
fn key_that_moves_to_the_spare(cluster: &SmallCluster) -> (String, usize) {
    let quorums = [(BUCKET.n, BUCKET.w)].into();
    let grown = cluster.nodes[0]
        .0
        .layout()
        .changed(&edits(&[Add(node_at(3))]), &quorums);
    let grown = grown.expect("valid");
    let moved = (0..100).map(|number| format!("k{number}")).find_map(|name| {
        let homes = grown.new_homes(Place::of(&BUCKET, &name, PARTITION_BITS).partition, BUCKET.n);
        Some((name, (0..3).find(|at| !homes.contains(&node_at(*at)))?))
    });
    moved.expect("the spare becomes a home")
}

/// Each repetition of a command began its own vote, and outbid the earlier ones before distant voters had answered.
#[test]
fn a_repeated_command_does_not_outbid_itself() {
    let mut cluster = cluster(3, 0, None);
    cluster.latency_us = |from, to| if from == to { 0 } else { 150_000 };
    let before = cluster.nodes[0].0.layout().stamp();
    let repeat_for_ms = |cluster: &mut SmallCluster, time_ms: u64| {
        for _ in 0..time_ms / 200 {
            let change = LayoutChange {
                based_on: Some(before),
                ..wait_minutes(1)
            };
            cluster.feed(0, Input::ChangeLayout(ClientToken(1), change));
            cluster.pass_whole_ms(200);
        }
        cluster.nodes[0].0.layout().stamp()
    };
    // The commands pile up while no majority votes, so the oldest ones are always about to time out.
    cluster.loses = |_, _, message| matches!(asked(message), Some(LayoutRequest::Prepare(_)));
    assert_eq!(repeat_for_ms(&mut cluster, 20_000), before);
    cluster.loses = |_, _, _| false;
    assert!(repeat_for_ms(&mut cluster, 5_000) > before);
}

/// The fifth home is filled, but then the operator asks for four copies only. It keeps its row for as
/// long as the layout is joint, although it has sent all its chunks.
#[test]
fn a_home_of_an_abandoned_plan_brings_nothing_back() {
    for planted in [None, Some(Planted::CollectedBesideFormerHomes)] {
        let mut cluster = with_bucket_and_spares(SmallCluster::configured(5, planted, collect_soon), 0);
        write(&mut cluster, 0, object("k"));
        cluster.loses = |_, _, message| asked(message) == Some(&Report);
        for to in [5, 4] {
            let (bucket, from) = (BUCKET.id, BUCKET.n);
            cluster
                .change(0, edits(&[Copies { bucket, from, to }]))
                .expect("chosen");
            cluster.pass_ms(10_000);
        }
        assert_eq!(stays_deleted(&mut cluster), planted.is_none(), "with {planted:?}");
    }
}

#[test]
fn a_damaged_register_does_not_spread_to_the_new_homes() {
    let mut cluster = cluster(3, 2, None);
    write(&mut cluster, 0, create());
    assert!(
        cluster.nodes[0]
            .1
            .corrupt(Space::Registers, &Place::of(&BUCKET, "k", PARTITION_BITS).row_key())
    );
    cluster
        .change(0, edits(&[replace(1, 3), replace(2, 4)]))
        .expect("chosen");
    cluster.pass_ms(2 * MINUTE_MS);
    assert_eq!(members(&cluster, 0), [0, 3, 4]);
    assert!(is_taken(&mut cluster, 3));
}

/// The lost disk waits for the choice, and the choice needs the vote of the lost disk.
#[test]
fn two_voters_finish_a_choice_although_one_loses_its_disk() {
    let mut cluster = cluster(2, 1, None);
    write(&mut cluster, 0, object("k"));
    cluster.loses = |_, _, message| matches!(asked(message), Some(Accept(..)));
    assert_eq!(
        cluster.change(0, edits(&[Add(node_at(2))])),
        Err(LayoutRefusal::Undecided)
    );
    cluster.wipe(1, true);
    cluster.loses = |_, _, _| false;
    cluster.pass_ms(5 * MINUTE_MS);
    assert_eq!(members(&cluster, 1), [0, 1, 2]);
    cluster.isolate(0);
    assert!(exists(&mut cluster, 1, "k"));
}

/// It starts with the founding layout, in which nobody could tell it of its loss.
#[test]
fn the_only_founder_refills_a_disk_that_it_loses_after_the_cluster_has_grown() {
    let mut cluster = cluster(1, 2, None);
    cluster
        .change(0, edits(&[Add(node_at(1)), Add(node_at(2))]))
        .expect("chosen");
    cluster.pass_ms(10_000);
    cluster.wipe(0, true);
    cluster.pass_ms(10_000);
    assert_eq!(cluster.nodes[0].0.trust(), Trust::Filling);
    cluster.pass_ms(COMPARE_EVERY_MS + MINUTE_MS);
    assert_eq!(cluster.nodes[0].0.trust(), Trust::Sound);
}

#[test]
fn a_drained_node_that_takes_all_for_dead_still_learns_that_it_has_left() {
    let mut cluster = cluster(4, 0, None);
    cluster.loses =
        |_, to, message| matches!(asked(message), Some(Adopt(layout)) if layout.role(node_at(to)).is_none());
    cluster.change(0, edits(&[Drain(node_at(3))])).expect("chosen");
    cluster.pass_ms(2 * MINUTE_MS);
    cluster.loses = |_, _, _| false;
    cluster.pass_ms(MINUTE_MS);
    assert_eq!(members(&cluster, 3), [0, 1, 2]);
}

/// The new node waits for the word of a spare that it cannot reach. It would be one of two homes.
#[test]
fn a_spare_that_is_starting_becomes_a_home_when_it_can_answer() {
    let mut cluster = cluster(2, 1, None);
    write(&mut cluster, 0, object("k"));
    cluster.loses = |from, to, _| (from, to) == (2, 3);
    cluster.add_spare();
    cluster.change(0, edits(&[replace(1, 3)])).expect("chosen");
    assert!(exists(&mut cluster, 0, "k"));
}

/// Otherwise the two new homes, and an old one that missed a write, would be a read quorum.
#[test]
fn more_copies_count_only_once_their_homes_are_filled() {
    must_hold((cluster(5, 0, None), ()), |cluster, ()| {
        write(cluster, 0, object("k"));
        cluster.loses_comparisons = true;
        let (bucket, from) = (BUCKET.id, BUCKET.n);
        cluster
            .change(0, edits(&[Copies { bucket, from, to: 5 }]))
            .expect("chosen");
        cluster.pass_ms(MINUTE_MS);
        assert!(!cluster.nodes[0].0.layout().is_joint());
        (0..5).all(|at| stored_at(cluster, at, &Place::of(&BUCKET, "k", PARTITION_BITS)).is_some())
    });
}

/// A round kept the quorum of the layout in which its write had arrived, so a majority acknowledged a write with W=3.
#[test]
fn a_round_waits_for_w_homes_once_a_change_of_the_copies_is_cancelled() {
    let settings = BucketSettings {
        n: 5,
        r: 3,
        w: 3,
        ..BUCKET
    };
    let mut cluster = SmallCluster::new(3);
    register_bucket(&mut cluster, "b", settings);
    cluster.pass_ms(10_000);
    let partition = Place::of(&settings, "k", PARTITION_BITS).partition;
    let homes = Vec::from_iter(cluster.layout.preference_list(partition));
    let [first, last] = [homes[0], homes[2]].map(|home| home.0 as usize - 1);
    cluster.loses = |_, _, message| asked(message) == Some(&Report);
    let (bucket, from) = (settings.id, settings.n);
    cluster
        .change(first, edits(&[Copies { bucket, from, to: 3 }]))
        .expect("chosen");

    cluster.delay(|_, _, message| matches!(message, Message::Round { .. }));
    cluster.begin(1, first, Request::Put(Put { settings, ..create() }));
    cluster.change(first, edits(&[Cancel])).expect("chosen");
    cluster.delay(move |_, to, message| to == last && matches!(message, Message::Round { .. }));
    cluster.deliver_delayed();
    cluster.pass_ms(1_000);
    assert_eq!(cluster.answers(), [], "only two homes have the commit");
    cluster.end_delays();
    assert!(matches!(cluster.answer(), Answer::Put(_)));
}

/// The former home held hints for another key, so its outdated row passed for something that the minority had written.
/// Beside a former home, a minority does not serve even its own write.
#[test]
fn a_minority_does_not_serve_the_row_of_a_former_home() {
    must_hold((cluster(5, 0, None), ()), |cluster, ()| {
        let partition_of = |name: &str| Place::of(&BUCKET, name, PARTITION_BITS).partition;
        write(cluster, 0, object("k"));
        for to in [5, 3] {
            if to == 3 {
                cluster.loses = |_, _, message| matches!(asked(message), Some(Lacks(..)));
            }
            let (bucket, from) = (BUCKET.id, BUCKET.n);
            cluster
                .change(0, edits(&[Copies { bucket, from, to }]))
                .expect("chosen");
            cluster.pass_ms(20_000);
        }
        let list = Vec::from_iter(cluster.nodes[0].0.layout().preference_list(partition_of("k")));
        let [a, b, c, d, e] = [0, 1, 2, 3, 4].map(|rank| list[rank].0 as usize - 1);
        for outside in [b, c, e] {
            cluster.part(a, outside);
            cluster.part(d, outside);
        }
        let mut names = (0..1_000).map(|number| number.to_string());
        let mut hinted = object(
            &names
                .find(|name| partition_of(name) == partition_of("k"))
                .expect("a neighbour"),
        );
        hinted.settings.sloppy = true;
        let get = Get {
            settings: hinted.settings,
            key: object("k").key,
            r: None,
            bodies: WantedBodies::None,
            version: None,
        };
        let own = Get {
            key: hinted.key.clone(),
            ..get.clone()
        };
        write(cluster, a, hinted);
        for at in [a, d] {
            let answer = cluster.ask(at, Request::Get(own.clone()));
            assert!(matches!(answer, Answer::ReadFailed(_)), "{answer:?}");
        }
        write(cluster, b, object("k"));
        matches!(cluster.ask(a, Request::Get(get)), Answer::ReadFailed(_))
    });
}

/// A refilling member got a row as a new home, and the change was cancelled. It refused the survey, so its outdated row
/// passed for a hint.
#[test]
fn a_minority_does_not_serve_the_row_of_a_former_home_that_refills() {
    must_hold((cluster(5, 0, None), ()), |cluster, ()| {
        let place = Place::of(&BUCKET, "k", PARTITION_BITS);
        let list = Vec::from_iter(cluster.nodes[0].0.layout().preference_list(place.partition));
        let [a, b, c, d, e] = [0, 1, 2, 3, 4].map(|rank| list[rank].0 as usize - 1);
        // Only this member's refill and handover stall. Another member that testified as a former home would fail the get.
        cluster.delay(move |from, _, message| from == d && matches!(asked(message), Some(Report | Lacks(..))));
        cluster.wipe(d, true);
        cluster.pass_ms(10_000);
        cluster.loses = |_, _, message| asked(message) == Some(&Report);
        let (bucket, from, to) = (BUCKET.id, BUCKET.n, 4);
        cluster
            .change(a, edits(&[Copies { bucket, from, to }]))
            .expect("chosen");
        write(cluster, a, object("k"));
        cluster.change(a, edits(&[Cancel])).expect("chosen");
        cluster.loses = |_, _, _| false;
        cluster.pass_ms(20_000);
        for home in [a, b, c] {
            cluster.part(d, home);
            cluster.part(e, home);
        }
        write(cluster, a, object("k"));
        assert_eq!(cluster.nodes[d].0.trust(), Trust::Filling);
        let kept = stored_at(cluster, d, &place).expect("the row of a former home");
        assert_ne!(kept, stored_at(cluster, a, &place).expect("the current row"));
        let get = Get {
            settings: BucketSettings { sloppy: true, ..BUCKET },
            key: object("k").key,
            r: None,
            bodies: WantedBodies::None,
            version: None,
        };
        let [by_other, by_itself] = [e, d].map(|at| cluster.ask(at, Request::Get(get.clone())));
        cluster.isolate(d);
        let alone = cluster.ask(d, Request::Get(Get { r: Some(1), ..get }));
        [by_other, by_itself, alone]
            .iter()
            .all(|answer| matches!(answer, Answer::ReadFailed(_)))
    });
}

/// All homes were away. A stand-in served its undelivered version, while a former home with a later version, or with the
/// removal of that one, answered that it had no hint. A former home that could not read its rows did the same.
#[test]
fn a_hint_is_not_served_beside_the_newer_row_of_a_former_home() {
    let settings = BucketSettings {
        versioning: Versioning::Enabled,
        sloppy: true,
        ..BUCKET
    };
    for (is_removed, is_damaged) in [(false, false), (true, false), (true, true)] {
        must_hold((cluster(6, 0, None), ()), |cluster, ()| {
            let partition = Place::of(&BUCKET, "k", PARTITION_BITS).partition;
            let list = Vec::from_iter(cluster.nodes[0].0.layout().preference_list(partition));
            let [a, b, c, d, e, f] = [0, 1, 2, 3, 4, 5].map(|rank| list[rank].0 as usize - 1);
            let change_copies = |cluster: &mut SmallCluster, to| {
                let (bucket, from) = (BUCKET.id, BUCKET.n);
                let change = edits(&[Copies { bucket, from, to }]);
                cluster.change(0, change).expect("chosen");
                cluster.pass_ms(20_000);
            };
            // The homes store the hint, but its holder never hears of that. The former homes keep their rows.
            cluster.delay(move |_, to, message| {
                to == f && matches!(message, Message::WriteReply { .. }) || matches!(asked(message), Some(Lacks(..)))
            });
            cluster.isolate(f);
            let mut put = Put {
                settings,
                ..object("k")
            };
            let version = must_put(
                cluster,
                1,
                f,
                Put {
                    w: Some(1),
                    ..put.clone()
                },
            )
            .version;
            [a, b, c, d, e].into_iter().for_each(|other| cluster.join(f, other));
            cluster.pass_ms(5_000);
            change_copies(cluster, 5);
            if is_removed {
                put.value = PutValue::Removal {
                    version,
                    bypasses_governance: false,
                    by_import: false,
                };
            }
            write(cluster, a, put);
            change_copies(cluster, 3);
            [a, b, c].into_iter().for_each(|home| cluster.isolate(home));
            for former_home in [d, e].into_iter().filter(|_| is_damaged) {
                let disk = &mut cluster.nodes[former_home].1;
                let keys = Vec::from_iter(disk.rows(Space::Rows).map(|(key, _)| key.to_vec()));
                let mut of_key = keys.iter().filter(|key| key.starts_with(&partition.0.to_be_bytes()));
                assert!(of_key.all(|key| disk.corrupt(Space::Rows, key)));
            }
            let mut is_served = |version| {
                let get = Get {
                    settings,
                    key: object("k").key,
                    r: None,
                    bodies: WantedBodies::None,
                    version,
                };
                matches!(cluster.ask(f, Request::Get(get)), Answer::Got(got) if got.record.visible().is_some())
            };
            !is_served(None) && !is_served(Some(version))
        });
    }
}
