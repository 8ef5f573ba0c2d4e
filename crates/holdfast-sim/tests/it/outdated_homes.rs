//! A home that has missed a write establishes neither *not found* nor an old value (rules Q3, Q6, H4).
//!
//! In every story A, B and C are the homes of the key, and D and E are the other members.

use holdfast_core::layout::{Layout, LayoutEdit, Member};
use holdfast_core::types::bucket::{BucketSettings, Versioning};
use holdfast_core::types::condition::WriteCondition;
use holdfast_core::types::place::Place;
use holdfast_core::types::planted::Planted;
use holdfast_core::types::record::Record;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::message::{Message, WritePurpose};
use holdfast_core::wire::request::{
    Answer, Get, List, Listed, PageEntry, Put, PutValue, ReadFault, Request, WantedBodies,
};
use holdfast_core::wire::round_message::RoundRequest;
use holdfast_sim::rng::{Rng, Stream};

use crate::members::{BUCKET, edits, with_bucket_and_spares};
use crate::one_key::{acknowledged, four_nodes, must_put, place, register_bucket, settled_roles, sloppy_value};
use crate::planted::holds_only_without;
use crate::small_cluster::{PARTITION_BITS, SmallCluster, key, member, must_hold, node_at, put, settings};
use crate::writes::uploads::{complete, create};

const ABSENT: &str = "not found";
const UNAVAILABLE: &str = "unavailable";

pub(crate) fn five_nodes(fault: Option<Planted>) -> (SmallCluster, [usize; 5]) {
    with_roles(SmallCluster::with_fault(5, fault))
}

/// Lets the start become history, and returns the preference list.
fn with_roles(mut cluster: SmallCluster) -> (SmallCluster, [usize; 5]) {
    let roles = settled_roles(&mut cluster);
    (cluster, roles.try_into().expect("five members"))
}

/// Comparisons, repairs and handoffs do not arrive, as if there were many other keys before this one.
pub(crate) fn stall_catching_up(cluster: &mut SmallCluster) {
    cluster.delay(|_, _, message| match message {
        Message::Write(write) => write.purpose != WritePurpose::Commit && write.stands_for.is_empty(),
        other => matches!(
            other,
            Message::Compare { .. } | Message::Pull { .. } | Message::Read { to_merge: true, .. }
        ),
    });
}

/// Starts these nodes beside the running ones, and waits until they no longer abstain (rule S1).
fn start(cluster: &mut SmallCluster, nodes: &[usize], running: &[usize]) {
    nodes.iter().for_each(|node| cluster.restart_alone(*node));
    for (at, node) in nodes.iter().enumerate() {
        (running.iter().chain(&nodes[..at])).for_each(|other| cluster.join(*node, *other));
    }
    if nodes.len() + running.len() < 5 {
        cluster.pass_ms(6_000);
    }
}

fn conditional(text: &str) -> Put {
    Put {
        condition: Some(WriteCondition::absent().into()),
        ..sloppy_value(text, 2)
    }
}

pub(crate) fn get(settings: BucketSettings) -> Request {
    Request::Get(Get {
        settings,
        key: key("k"),
        r: None,
        bodies: WantedBodies::Newest,
        version: None,
    })
}

pub(crate) fn list(settings: BucketSettings) -> Request {
    Request::List(List {
        settings,
        prefix: String::new(),
        delimiter: String::new(),
        after: String::new(),
        count_max: 10,
        what: Listed::Objects,
        scope: Default::default(),
    })
}

/// The ETag of `k` in an answer.
pub(crate) fn shown(answer: Answer) -> String {
    let record = match answer {
        Answer::Got(got) => got.record,
        Answer::Page(page) => match page.entries.first() {
            Some(PageEntry::Object { record, .. }) => record.decode(),
            _ => Record::new(),
        },
        _ => return UNAVAILABLE.to_owned(),
    };
    (record.visible()).map_or(ABSENT.to_owned(), |sibling| sibling.content.etag.clone())
}

/// Whether a get and a listing through each of these nodes show this.
fn all_show(cluster: &mut SmallCluster, nodes: &[usize], expected: &str) -> bool {
    let mut reads = nodes
        .iter()
        .flat_map(|at| [(*at, get(settings(2))), (*at, list(settings(2)))]);
    reads.all(|(at, read)| shown(cluster.ask(at, read)) == expected)
}

/// B dies, A starts, and C stops before A has caught up. At most two nodes are down.
fn leave_only_a(cluster: &mut SmallCluster, [a, b, c, d, e]: [usize; 5]) {
    stall_catching_up(cluster);
    cluster.isolate(b);
    start(cluster, &[a], &[c, d, e]);
    cluster.stop(c);
}

/// A round left no hint, so A and an empty stand-in answered 404 for an acknowledged object.
#[test]
fn a_conditional_put_is_found_beside_the_one_home_that_missed_it() {
    holds_only_without(Planted::MissedWriteNotHinted, five_nodes, |cluster, roles| {
        let [a, b, _, d, e] = roles;
        cluster.isolate(a);
        must_put(cluster, 1, b, conditional("new"));
        leave_only_a(cluster, roles);
        all_show(cluster, &[d, e, a], "new")
    });
}

/// The round that finished a timed-out put left no hint, and the round of the retry had only the put's receipt.
#[test]
fn a_version_is_found_whose_put_was_acknowledged_by_its_receipt() {
    must_hold(five_nodes(None), |cluster, roles| {
        let [a, b, _, d, e] = roles;
        let mut put = conditional("new");
        put.settings.versioning = Versioning::Enabled;
        register_bucket(cluster, "bucket", put.settings);
        cluster.isolate(a);
        cluster.loses = |from, to, message| match message {
            Message::Round { ask, .. } => from != to && matches!(**ask, RoundRequest::Accept(..)),
            _ => false,
        };
        let first = cluster.ask_as(1, b, Request::Put(put.clone()));
        assert!(matches!(first, Answer::WriteFailed(_)), "{first:?}");
        cluster.loses = |_, _, _| false;
        cluster.pass_ms(30_000);
        must_put(cluster, 1, b, put.clone());
        leave_only_a(cluster, roles);
        [d, e, a].map(|at| shown(cluster.ask(at, get(put.settings)))) == ["new"; 3]
    });
}

#[test]
fn a_completed_upload_is_found_beside_the_one_home_that_has_the_old_value() {
    holds_only_without(Planted::MissedWriteNotHinted, five_nodes, |cluster, roles| {
        let [a, b, _, d, e] = roles;
        must_put(cluster, 1, b, sloppy_value("old", 2));
        cluster.isolate(a);
        create(cluster, b, settings(2));
        complete(cluster, b);
        leave_only_a(cluster, roles);
        all_show(cluster, &[d, e, a], "large")
    });
}

/// Only the coordinator knew what the frozen home lacked, and it died before gossip declared that home down.
#[test]
fn a_write_is_found_that_a_briefly_frozen_home_has_missed() {
    for put in [sloppy_value("new", 2), conditional("new")] {
        holds_only_without(Planted::MissedWriteNotHinted, five_nodes, |cluster, [a, b, c, d, e]| {
            stall_catching_up(cluster);
            cluster.freeze(a);
            cluster.pass_ms(1);
            must_put(cluster, 1, b, put.clone());
            cluster.pass_ms(1_000);
            cluster.thaw(a);
            cluster.freeze(b);
            cluster.isolate(b);
            cluster.isolate(c);
            all_show(cluster, &[d, e, a], "new")
        });
    }
}

/// The home still gossiped, so it got no hint before the write's deadline, and a silent stand-in was kept for 5 s.
#[test]
fn a_write_is_found_that_faulty_links_kept_from_a_home_and_its_first_stand_in() {
    for (put, is_home_down) in [
        (sloppy_value("new", 2), false),
        (sloppy_value("new", 2), true),
        (conditional("new"), false),
    ] {
        holds_only_without(Planted::MissedWriteNotHinted, five_nodes, |cluster, [b, c, a, d, e]| {
            cluster.delay(move |_, to, message| {
                [a, d].contains(&to) && matches!(message, Message::Write(_) | Message::Round { .. })
            });
            if is_home_down {
                cluster.lose(b, a);
            }
            cluster.begin(1, b, Request::Put(put.clone()));
            cluster.pass_ms(1_000);
            assert!(matches!(cluster.answer(), Answer::Put(_)));
            cluster.freeze(b);
            cluster.isolate(b);
            cluster.isolate(c);
            all_show(cluster, &[d, e, a], "new")
        });
    }
}

/// The home had never been away, so it vouched for itself, and gossip had not reported the hint yet.
#[test]
fn a_home_is_not_believed_while_a_possible_stand_in_is_down() {
    let mut cluster = SmallCluster::with_fault(7, None);
    cluster.pass_ms(20_000);
    let list = cluster.layout.preference_list(place("k").partition);
    let roles: Vec<usize> = list.map(|node| node.0 as usize - 1).collect();
    let [b, c, a, d, ..] = roles[..] else {
        panic!("seven members")
    };
    cluster.delay(move |_, to, message| to == a && matches!(message, Message::Write(_)));
    cluster.begin(1, b, Request::Put(sloppy_value("new", 2)));
    cluster.pass_ms(400);
    assert!(matches!(cluster.answer(), Answer::Put(_)));
    for node in [b, c, d] {
        cluster.freeze(node);
        cluster.isolate(node);
    }
    assert!(all_show(&mut cluster, &[a], UNAVAILABLE));
}

/// The holders of the write answered with their newer layout, and the read took that for silence.
#[test]
fn homes_that_cannot_store_a_newer_layout_do_not_answer_alone() {
    let (mut cluster, [a, b, c, ..]) = five_nodes(None);
    cluster.stall_disk(a);
    cluster.delay(move |_, to, message| match message {
        Message::Layout { .. } | Message::LayoutReply { .. } => to == b,
        _ => [a, b].contains(&to) && matches!(message, Message::Write(_)),
    });
    let mut tuned = cluster.layout.settings();
    tuned.move_bytes_per_s += 1 << 20;
    cluster
        .change(c, edits(&[LayoutEdit::Tune(tuned)]))
        .expect("a majority chooses it");
    must_put(&mut cluster, 1, c, sloppy_value("new", 2));
    cluster.pass_ms(5_000);
    assert!(all_show(&mut cluster, &[a], UNAVAILABLE));
    cluster.resume_disk();
    assert!(all_show(&mut cluster, &[a], "new"));
}

#[test]
fn a_home_is_not_believed_if_no_member_ran_during_its_absence() {
    holds_only_without(Planted::OutdatedHomeBelieved, five_nodes, |cluster, [a, b, c, d, e]| {
        [a, d, e].into_iter().for_each(|node| cluster.isolate(node));
        must_put(cluster, 1, b, sloppy_value("new", 2));
        cluster.isolate(b);
        start(cluster, &[a, d, e], &[]);
        // The others see this absence, but not the one that matters.
        start(cluster, &[a], &[d, e]);
        let was_refused = all_show(cluster, &[a, d, e], UNAVAILABLE);
        start(cluster, &[c], &[a, d, e]);
        cluster.stop(c);
        was_refused && all_show(cluster, &[a, d, e], "new")
    });
}

/// The comparison finds the key that A lacks, but cannot repair it.
#[test]
fn a_comparison_whose_repair_has_failed_makes_no_observer() {
    must_hold(five_nodes(None), |cluster, [a, b, c, d, e]| {
        [a, d, e].into_iter().for_each(|node| cluster.isolate(node));
        must_put(cluster, 1, b, sloppy_value("new", 2));
        cluster.isolate(b);
        cluster.fails_pulls = true;
        cluster.loses = |_, _, message| matches!(message, Message::Write(_) | Message::Read { to_merge: true, .. });
        start(cluster, &[a, d, e], &[c]);
        cluster.stop(c);
        all_show(cluster, &[a, d, e], UNAVAILABLE)
    });
}

/// One rotten row hid the intact rows of its range, among them the key that A lacked, and A answered 404.
#[test]
fn a_comparison_that_has_skipped_a_damaged_range_makes_no_observer() {
    must_hold(five_nodes(None), |cluster, [a, b, c, d, e]| {
        [a, d, e].into_iter().for_each(|node| cluster.isolate(node));
        must_put(cluster, 1, b, sloppy_value("new", 2));
        acknowledged(cluster.ask_as(2, b, put(settings(2), key("l"))));
        cluster.isolate(b);
        assert!(cluster.nodes[c].1.corrupt(Space::Rows, &place("l").row_key()));
        start(cluster, &[a, d, e], &[c]);
        cluster.stop(c);
        all_show(cluster, &[a, d, e], UNAVAILABLE)
    });
}

#[test]
fn a_home_becomes_an_observer_once_the_damage_is_repaired() {
    let cluster = SmallCluster::configured(5, None, |config| config.compare_every_ms = 10_000);
    must_hold(with_roles(cluster), |cluster, [a, b, c, d, e]| {
        must_put(cluster, 1, b, sloppy_value("new", 2));
        acknowledged(cluster.ask_as(2, b, put(settings(2), key("l"))));
        [a, d, e].into_iter().for_each(|node| cluster.isolate(node));
        must_put(cluster, 3, b, sloppy_value("newer", 2));
        cluster.isolate(b);
        assert!(cluster.nodes[c].1.corrupt(Space::Rows, &place("l").row_key()));
        // C repairs its row only after A has caught up with it.
        cluster.delay(move |from, _, message| {
            from == c && matches!(message, Message::Compare { .. } | Message::Read { .. })
        });
        start(cluster, &[a, d, e], &[c]);
        assert!(!cluster.nodes[a].0.not_caught_up().contains(&node_at(c)));
        cluster.end_delays();
        cluster.pass_ms(80_000);
        cluster.stop(c);
        all_show(cluster, &[a, d, e], "newer")
    });
}

#[test]
fn a_minority_reads_only_what_it_has_written() {
    holds_only_without(Planted::OutdatedHomeBelieved, five_nodes, |cluster, [a, b, c, d, e]| {
        must_put(cluster, 1, a, sloppy_value("old", 2));
        for outside in [b, c, e] {
            cluster.part(a, outside);
            cluster.part(d, outside);
        }
        must_put(cluster, 2, b, sloppy_value("of the majority", 2));
        let was_refused = all_show(cluster, &[a, d], UNAVAILABLE);
        must_put(cluster, 3, a, sloppy_value("own", 2));
        was_refused
            && [a, d]
                .iter()
                .all(|at| shown(cluster.ask(*at, get(settings(2)))) == "own")
    });
}

/// A minority answers from a hint without a proof, so its get must not give up on a slow holder with a newer one.
#[test]
fn a_minority_waits_for_every_holder_that_its_survey_has_found() {
    let (mut cluster, [a, b, c, d, e]) = five_nodes(None);
    let settings = BucketSettings { r: 1, ..settings(1) };
    [a, b, c, e].into_iter().for_each(|node| cluster.isolate(node));
    for (id, at, text) in [(1, d, "old"), (2, e, "new")] {
        cluster.pass_whole_ms(10);
        must_put(
            &mut cluster,
            id,
            at,
            Put {
                settings,
                ..sloppy_value(text, 1)
            },
        );
    }
    cluster.join(d, e);
    cluster.delay(move |_, to, message| to == e && matches!(message, Message::Read { .. }));
    cluster.begin(3, d, get(settings));
    cluster.pass_whole_ms(6_000);
    cluster.end_delays();
    assert_eq!(shown(cluster.answer()), "new");
}

/// A restarted member hides its rows and hints until a majority has confirmed its disk, and they may be the newest.
#[test]
fn a_minority_serves_no_hint_beside_a_member_that_abstains() {
    for is_home in [true, false] {
        let (mut cluster, [a, b, c, d, e]) = five_nodes(None);
        let restarted = if is_home { a } else { e };
        let settings = BucketSettings { r: 1, ..settings(1) };
        [a, b, c, e].into_iter().for_each(|node| cluster.isolate(node));
        for (id, at, text) in [(1, d, "old"), (2, restarted, "new")] {
            cluster.pass_whole_ms(10);
            let put = Put {
                settings,
                ..sloppy_value(text, 1)
            };
            must_put(&mut cluster, id, at, put);
        }
        start(&mut cluster, &[restarted], &[d]);
        for at in [restarted, d] {
            assert_eq!(shown(cluster.ask(at, get(settings))), UNAVAILABLE);
        }
        [b, c].into_iter().for_each(|node| cluster.join(restarted, node));
        cluster.pass_ms(6_000);
        assert_eq!(shown(cluster.ask(restarted, get(settings))), "new");
    }
}

/// The stand-in no longer counted as one, so the get lacked a second answer for the old homes.
#[test]
fn a_minority_reads_its_write_from_a_stand_in_that_has_become_a_new_home() {
    for (versioning, is_hinted) in [
        (Versioning::Off, true),
        (Versioning::Enabled, true),
        (Versioning::Off, false),
    ] {
        let settings = BucketSettings {
            sloppy: true,
            versioning,
            ..BUCKET
        };
        let mut cluster = with_bucket_and_spares(SmallCluster::new(5), 0);
        let partition = Place::of(&settings, "k", PARTITION_BITS).partition;
        let list = Vec::from_iter(
            cluster
                .layout
                .preference_list(partition)
                .map(|node| node.0 as usize - 1),
        );
        let (a, c) = (list[0], list[2]);
        let change = edits(&[LayoutEdit::Drain(node_at(c))]);
        let joint = cluster.nodes[a].0.preview(&change).expect("valid");
        let d = joint.homes(partition, 3).nth(3).expect("a new home").0 as usize - 1;
        let put = |text| Put {
            settings,
            ..sloppy_value(text, 2)
        };
        must_put(&mut cluster, 1, a, put("old"));
        // The majority chooses the layout, and the news is all that crosses the partition.
        let majority = Vec::from_iter((0..5).filter(|node| ![a, d].contains(node)));
        majority
            .iter()
            .for_each(|outside| [a, d].into_iter().for_each(|inside| cluster.part(inside, *outside)));
        if is_hinted {
            must_put(&mut cluster, 2, a, put("own"));
        }
        cluster.loses = |_, _, message| !matches!(message, Message::Layout { .. } | Message::LayoutReply { .. });
        [a, d].into_iter().for_each(|inside| cluster.join(inside, c));
        cluster.change(c, change).expect("chosen");
        [a, d].into_iter().for_each(|inside| cluster.part(inside, c));
        cluster.loses = |_, _, _| false;
        cluster.pass_ms(1_000);
        for at in [a, d] {
            assert!(cluster.nodes[at].0.layout().is_joint());
            assert_eq!(
                shown(cluster.ask(at, get(settings))),
                if is_hinted { "own" } else { UNAVAILABLE }
            );
        }
    }
}

#[test]
fn a_hint_from_an_earlier_outage_is_not_served_without_a_home() {
    holds_only_without(Planted::OutdatedHomeBelieved, five_nodes, |cluster, [a, b, c, d, e]| {
        cluster.isolate(c);
        must_put(cluster, 1, a, sloppy_value("old", 2));
        cluster.isolate(d);
        start(cluster, &[c], &[a, b, e]);
        must_put(cluster, 2, a, sloppy_value("new", 2));
        cluster.isolate(e);
        cluster.join(d, e);
        all_show(cluster, &[d, e], UNAVAILABLE)
    });
}

#[test]
fn the_last_home_serves_on_while_two_are_dead_also_after_its_restart() {
    let (mut cluster, [a, b, c, d, e]) = five_nodes(None);
    must_put(&mut cluster, 1, a, sloppy_value("kept", 2));
    cluster.isolate(b);
    cluster.isolate(c);
    assert!(all_show(&mut cluster, &[a, d, e], "kept"));
    start(&mut cluster, &[a], &[d, e]);
    assert!(all_show(&mut cluster, &[a, d, e], "kept"));
    // After a restart of all three, only a client that asks for one answer gets it.
    start(&mut cluster, &[a, d, e], &[]);
    assert!(all_show(&mut cluster, &[a, d, e], UNAVAILABLE));
    let one_answer = BucketSettings { r: 1, ..settings(2) };
    assert_eq!(shown(cluster.ask(d, get(one_answer))), "kept");
}

#[test]
fn a_machine_that_boots_without_two_disks_serves_its_objects() {
    let disk = |id| Member {
        host: "nas".into(),
        ..member(id)
    };
    let layout = Layout::of_disks((1..=5).map(disk).collect(), PARTITION_BITS);
    let (mut cluster, [a, b, _, d, e]) = with_roles(SmallCluster::founded(layout, None, |_| {}));
    must_put(&mut cluster, 1, b, sloppy_value("kept", 2));
    start(&mut cluster, &[a, d, e], &[]);
    assert!(all_show(&mut cluster, &[a, d, e], "kept"));
}

/// The two homes formed a quorum before gossip had told them of the hints, or while the holders were slow.
#[test]
fn two_homes_that_return_wait_for_those_that_have_the_write() {
    for read in [get(settings(2)), list(settings(2))] {
        holds_only_without(Planted::ReturnedHomesSuffice, five_nodes, |cluster, [a, b, c, d, e]| {
            cluster.isolate(a);
            cluster.isolate(b);
            must_put(cluster, 1, c, sloppy_value("new", 2));
            stall_catching_up(cluster);
            start(cluster, &[a, b], &[c, d, e]);
            [c, d, e].into_iter().for_each(|slow| cluster.hold(slow, a));
            cluster.begin(2, a, read.clone());
            cluster.pass_ms(500);
            cluster.release(c, a);
            cluster.pass_ms(4_000);
            shown(cluster.answer()) == "new"
        });
    }
}

/// A stand-in that had just restarted left out its own hint (rule S1), and gave up on the only other holder within milliseconds.
#[test]
fn a_slow_home_is_waited_for_by_a_stand_in_that_abstains() {
    must_hold(five_nodes(None), |cluster, [a, b, c, d, e]| {
        [a, b, e].into_iter().for_each(|away| cluster.isolate(away));
        must_put(cluster, 1, c, sloppy_value("new", 2));
        stall_catching_up(cluster);
        start(cluster, &[a, b, e], &[c, d]);
        cluster.restart_alone(d);
        cluster.hold(c, d);
        [a, b, c, e].into_iter().for_each(|other| cluster.join(d, other));
        cluster.begin(2, d, get(settings(2)));
        cluster.pass_ms(1_000);
        cluster.release(c, d);
        shown(cluster.answer()) == "new"
    });
}

/// Stand-ins that were down did not count as silent, so the read gave up on the only other holder within milliseconds.
#[test]
fn a_slow_home_is_waited_for_if_the_stand_ins_are_down() {
    for read in [get(settings(2)), list(settings(2))] {
        must_hold(five_nodes(None), |cluster, [a, b, c, d, e]| {
            cluster.isolate(a);
            cluster.isolate(b);
            must_put(cluster, 1, c, sloppy_value("new", 2));
            stall_catching_up(cluster);
            start(cluster, &[a, b], &[c, d, e]);
            cluster.isolate(d);
            cluster.isolate(e);
            cluster.hold(c, a);
            cluster.begin(2, a, read.clone());
            cluster.pass_ms(1_500);
            cluster.release(c, a);
            shown(cluster.answer()) == "new"
        });
    }
}

/// A stand-in that had lost its rows knew of no hint, so it gave up on the only other holder within milliseconds.
#[test]
fn a_slow_home_is_waited_for_by_a_stand_in_that_has_lost_its_hint() {
    must_hold(five_nodes(None), |cluster, [a, b, c, d, e]| {
        [a, b, e].into_iter().for_each(|away| cluster.isolate(away));
        must_put(cluster, 1, c, sloppy_value("new", 2));
        stall_catching_up(cluster);
        start(cluster, &[a, b, e], &[c, d]);
        cluster.wipe(d, true);
        cluster.pass_ms(3_000);
        cluster.hold(c, d);
        cluster.begin(2, d, get(settings(2)));
        cluster.pass_ms(1_000);
        cluster.release(c, d);
        shown(cluster.answer()) == "new"
    });
}

/// A spare kept its copy as a stray row. When the counted stand-in failed, gets served an older hint beside it.
#[test]
fn a_get_finds_the_write_that_a_spare_has_coordinated() {
    let setting = || {
        let (cluster, roles) = five_nodes(None);
        (with_bucket_and_spares(cluster, 1), roles)
    };
    // The new version is a record of its own, for which no counted stand-in answers.
    for (versioning, expected) in [(Versioning::Off, "new"), (Versioning::Enabled, UNAVAILABLE)] {
        must_hold(setting(), |cluster, [a, b, c, d, e]| {
            let spare = 5;
            let settings = BucketSettings {
                versioning,
                r: 1,
                ..settings(1)
            };
            let value = |text| Put {
                settings,
                ..sloppy_value(text, 1)
            };
            [a, b, c, e].into_iter().for_each(|node| cluster.isolate(node));
            must_put(cluster, 1, d, value("old"));
            cluster.part(d, spare);
            cluster.join(e, spare);
            cluster.pass_ms(10);
            must_put(cluster, 2, spare, value("new"));
            cluster.part(e, spare);
            cluster.join(d, spare);
            [spare, d].map(|at| shown(cluster.ask(at, get(settings)))) == [expected; 2]
        });
    }
}

/// Kills and starts nodes, never more than two at once, and returns how often a read was answered and how often wrongly.
fn reads_through_outages(seed: u64, fault: Option<Planted>) -> (usize, usize) {
    let (mut rng, (mut cluster, roles)) = (Rng::new(seed, Stream::Faults), five_nodes(fault));
    let settings = BucketSettings {
        versioning: [Versioning::Off, Versioning::Enabled][seed as usize % 2],
        ..settings(2)
    };
    let (mut up, mut latest, mut counts) = (roles.to_vec(), ABSENT.to_owned(), (0, 0));
    stall_catching_up(&mut cluster);
    for id in 1..30 {
        let mut choices = [&roles[..], &roles[..3], &roles[..3]].concat();
        choices.retain(|node| up.len() > 3 || !up.contains(node));
        let node = *rng.pick(&choices);
        if !up.contains(&node) {
            start(&mut cluster, &[node], &up);
            up.push(node);
        } else {
            cluster.isolate(node);
            up.retain(|other| *other != node);
        }
        cluster.pass_ms(10);
        if rng.below(6) == 0 {
            cluster.end_delays();
            cluster.pass_ms(3_000);
            stall_catching_up(&mut cluster);
        }
        let at = up[rng.below(up.len() as u64) as usize];
        if rng.below(3) == 0 {
            let can_vote = roles[..3].iter().filter(|home| up.contains(home)).count() >= 2;
            let mut text = id.to_string();
            let mut put = Put {
                settings,
                ..sloppy_value(&text, 2)
            };
            if latest != ABSENT {
                (put.value, text) = (PutValue::Deletion, ABSENT.to_owned());
            }
            if can_vote && rng.below(4) > 0 {
                let condition = if latest == ABSENT {
                    WriteCondition::absent()
                } else {
                    WriteCondition::matching(latest.clone())
                };
                put.condition = Some(condition.into());
            }
            if matches!(cluster.ask_as(id, at, Request::Put(put)), Answer::Put(_)) {
                latest = text;
            }
        }
        for read in [get(settings), list(settings)] {
            let answer = shown(cluster.ask(at, read));
            counts.0 += usize::from(answer != UNAVAILABLE);
            counts.1 += usize::from(answer != UNAVAILABLE && answer != latest);
        }
    }
    counts
}

#[test]
fn no_read_is_outdated_while_at_most_two_of_five_nodes_are_down() {
    const SEEDS: u64 = 40;
    let mut answered = 0;
    for seed in 0..SEEDS {
        let (count, wrong) = reads_through_outages(seed, None);
        assert_eq!(wrong, 0, "seed {seed}");
        answered += count as u64;
    }
    assert!(answered > SEEDS * 50, "only {answered} reads were answered");
    assert!((0..SEEDS).any(|seed| reads_through_outages(seed, Some(Planted::MissedWriteNotHinted)).1 > 0));
}

/// Two stand-ins that abstained took each other's seat, and were asked in turn until the deadline.
#[test]
fn a_get_fails_at_once_when_all_stand_ins_refuse() {
    let (mut cluster, [a, b, c, d, e]) = five_nodes(None);
    cluster.isolate(b);
    cluster.isolate(c);
    for unconfirmed in [d, e] {
        cluster.restart_alone(unconfirmed);
        cluster.join(a, unconfirmed);
    }
    cluster.begin(1, a, get(sloppy_value("", 2).settings));
    assert!(matches!(cluster.answers()[..], [Answer::ReadFailed(_)]));
}

/// With half of the clocks wrong, no node can correct its own. The other half drops the write as expired (rule G2).
#[test]
fn a_get_fails_if_the_hint_of_a_stand_in_arrives_expired() {
    let (mut cluster, [a, b, _, d]) = four_nodes(None);
    [a, d].into_iter().for_each(|at| cluster.set_clock(at, -600_000));
    cluster.pass_ms(60_000);
    cluster.begin(1, a, Request::Put(sloppy_value("behind", 2)));
    cluster.pass_ms(10_000);
    assert!(matches!(cluster.answer(), Answer::Put(_)));
    cluster.begin(2, b, get(settings(2)));
    cluster.pass_ms(500);
    let answer = cluster.answer();
    assert!(
        matches!(answer, Answer::ReadFailed(ReadFault::TimedOut { .. })),
        "{answer:?}"
    );
}

/// A get saw a write on a stand-in, which delivered it to a refilling home during the survey. The get then answered without it.
#[test]
fn a_get_fails_if_a_write_that_it_has_seen_moves_to_a_home_that_abstains() {
    let (mut cluster, [a, b, c, d, e]) = five_nodes(None);
    must_put(&mut cluster, 1, c, sloppy_value("old", 2));
    cluster.delay(|_, _, message| matches!(message, Message::Compare { .. } | Message::Read { to_merge: true, .. }));
    cluster.wipe(a, true);
    cluster.pass_ms(20_000);
    [b, e].into_iter().for_each(|at| cluster.hold(c, at));
    must_put(&mut cluster, 2, c, sloppy_value("new", 2));
    [b, e].into_iter().for_each(|at| cluster.forget_held(c, at));
    cluster.isolate(c);
    cluster.delay(|_, _, message| {
        matches!(
            message,
            Message::Compare { .. } | Message::Read { to_merge: true, .. } | Message::GcRequest { .. }
        )
    });
    cluster.begin(3, d, get(settings(2)));
    cluster.pass_whole_ms(1_200);
    cluster.delay(|_, _, message| matches!(message, Message::Compare { .. } | Message::Read { to_merge: true, .. }));
    cluster.deliver_delayed();
    cluster.pass_ms(5_000);
    assert_eq!(shown(cluster.answer()), UNAVAILABLE);
}
