//! After homes have returned, a read must guess their stand-ins until gossip reports the hints (rule Q3).

use holdfast_core::types::bucket::{BucketSettings, Versioning};
use holdfast_core::types::storage::Space;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::Put;

use crate::hosts::cluster_of;
use crate::one_key::{must_put, place, settled_roles, sloppy_value};
use crate::outdated_homes::{get, list, shown, stall_catching_up};
use crate::small_cluster::{SmallCluster, node_at, settings};

/// The members in `away` miss a write, and then return to the reader.
fn miss_write(cluster: &mut SmallCluster, away: &[usize], writer: usize, reader: usize) {
    away.iter().for_each(|node| cluster.isolate(*node));
    must_put(cluster, 1, writer, sloppy_value("new", 2));
    away.iter().for_each(|node| cluster.join(reader, *node));
    assert_eq!(cluster.nodes[reader].0.hint_holders(place("k").partition), []);
}

/// The usual stand-ins had been away with the homes. A read asked only those, and missed a write that the next ones held.
#[test]
fn a_read_asks_beyond_the_stand_ins_that_have_returned_with_the_homes() {
    for read in [get(settings(2)), list(settings(2))] {
        let mut cluster = SmallCluster::new(11);
        let roles = settled_roles(&mut cluster);
        miss_write(&mut cluster, &roles[..7], roles[7], roles[10]);
        assert_eq!(shown(cluster.ask(roles[10], read)), "new");
    }
}

/// With W=1 only the node that took the put had it, and a read asked only the first members of the preference list.
#[test]
fn a_read_asks_every_member_if_one_copy_acknowledges_a_write() {
    let settings = BucketSettings {
        n: 1,
        r: 1,
        ..settings(1)
    };
    for read in [get(settings), list(settings)] {
        let mut cluster = SmallCluster::new(7);
        let roles = settled_roles(&mut cluster);
        let (home, reader, writer) = (roles[0], roles[5], roles[6]);
        cluster.isolate(home);
        must_put(
            &mut cluster,
            1,
            writer,
            Put {
                settings,
                ..sloppy_value("new", 1)
            },
        );
        cluster.join(reader, home);
        assert_eq!(cluster.nodes[reader].0.hint_holders(place("k").partition), []);
        assert_eq!(shown(cluster.ask(reader, read)), "new");
    }
}

/// A home returned while a get waited for its own disk. The get counted that home, and asked no stand-in.
#[test]
fn a_get_asks_the_stand_ins_of_a_home_that_returns_during_it() {
    let mut cluster = SmallCluster::new(5);
    let roles = settled_roles(&mut cluster);
    let reader = roles[0];
    roles[..2].iter().for_each(|home| cluster.isolate(*home));
    must_put(&mut cluster, 1, roles[2], sloppy_value("new", 2));
    cluster.delay(|_, _, message| matches!(message, Message::Write(_)));
    roles[3..].iter().for_each(|holder| cluster.join(reader, *holder));
    cluster.hang_reads(reader);
    cluster.begin(2, reader, get(settings(2)));
    cluster.join(reader, roles[1]);
    cluster.release_reads();
    assert_eq!(shown(cluster.answer()), "new");
}

/// Only the first two stand-ins could count as absent, so a read gave up on the last holder within milliseconds.
#[test]
fn a_slow_stand_in_is_waited_for_if_the_other_holders_are_down() {
    let mut cluster = SmallCluster::new(9);
    let roles = settled_roles(&mut cluster);
    let (slow, reader) = (roles[7], roles[8]);
    miss_write(&mut cluster, &roles[..5], roles[5], reader);
    roles[5..7].iter().for_each(|holder| cluster.isolate(*holder));
    cluster.hold(slow, reader);
    cluster.begin(2, reader, get(settings(2)));
    cluster.pass_ms(1_000);
    cluster.release(slow, reader);
    assert_eq!(shown(cluster.answer()), "new");
}

/// A write chose other disks of the homes' hosts, and a read asked the hosts that follow in the preference list.
#[test]
fn a_read_asks_the_other_disks_of_the_returned_homes() {
    let mut cluster = cluster_of("aabbccddee", None);
    let roles = settled_roles(&mut cluster);
    let (neighbour_of_first_home, reader) = (roles[0] ^ 1, roles[3]);
    miss_write(&mut cluster, &roles[..3], neighbour_of_first_home, reader);
    assert_eq!(shown(cluster.ask(reader, get(settings(2)))), "new");
}

/// A listing dropped one silent member at each timeout, and reached its deadline although all homes answered.
#[test]
fn many_silent_stand_ins_do_not_fail_a_listing() {
    let mut cluster = SmallCluster::new(9);
    let roles = settled_roles(&mut cluster);
    let reader = roles[0];
    must_put(&mut cluster, 1, reader, sloppy_value("new", 2));
    for node in &roles[1..7] {
        cluster.part(reader, *node);
        cluster.join(reader, *node);
    }
    roles[3..].iter().for_each(|node| cluster.hold(*node, reader));
    cluster.deadline_ms = 3_000;
    assert_eq!(shown(cluster.ask(reader, list(settings(2)))), "new");
}

/// A listing gave up on the first of two silent holders after one timeout, and the second one never answered.
#[test]
fn a_listing_waits_for_each_of_its_silent_holders() {
    for (slow, silent) in [(3, 4), (4, 3)] {
        let mut cluster = SmallCluster::new(5);
        let roles = settled_roles(&mut cluster);
        let reader = roles[0];
        miss_write(&mut cluster, &roles[..3], roles[3], reader);
        for holder in &roles[3..] {
            cluster.hold(*holder, reader);
            cluster.join(*holder, reader);
        }
        cluster.freeze(roles[silent]);
        cluster.delay(|_, _, message| matches!(message, Message::Write(_)));
        cluster.begin(2, reader, list(settings(2)));
        cluster.pass_ms(1_500);
        cluster.release(roles[slow], reader);
        assert_eq!(shown(cluster.answer()), "new");
    }
}

/// A listing waited for its holders only until its first timeout. A slow home used that up, and a holder was dropped after 1.4 s.
#[test]
fn a_listing_waits_for_its_holders_after_a_home_has_timed_out() {
    for (slow, silent) in [(3, 4), (4, 3)] {
        let mut cluster = SmallCluster::new(6);
        let roles = settled_roles(&mut cluster);
        let reader = roles[5];
        cluster.isolate(reader);
        miss_write(&mut cluster, &roles[..3], roles[3], reader);
        for member in &roles[..5] {
            cluster.hold(*member, reader);
        }
        roles[3..5].iter().for_each(|holder| cluster.join(*holder, reader));
        cluster.freeze(roles[silent]);
        cluster.delay(|_, _, message| matches!(message, Message::Write(_)));
        cluster.begin(2, reader, list(settings(2)));
        cluster.pass_ms(800);
        roles[..3].iter().for_each(|home| cluster.release(*home, reader));
        cluster.pass_ms(1_700);
        cluster.release(roles[slow], reader);
        assert_eq!(shown(cluster.answer()), "new");
    }
}

/// A listing skipped an unresponsive home, did not count it as silent, and dropped the other holder after 0.7 s.
#[test]
fn a_listing_that_skips_a_slow_home_waits_for_the_stand_in() {
    let mut cluster = SmallCluster::new(4);
    let roles = settled_roles(&mut cluster);
    let (reader, slow_home, stand_in) = (roles[0], roles[2], roles[3]);
    miss_write(&mut cluster, &roles[..2], slow_home, reader);
    stall_catching_up(&mut cluster);
    roles[2..].iter().for_each(|holder| cluster.join(*holder, reader));
    cluster.freeze(slow_home);
    // This listing marks the home as unresponsive.
    assert_eq!(shown(cluster.ask(reader, list(settings(2)))), "new");
    cluster.hold(stand_in, reader);
    cluster.begin(2, reader, list(settings(2)));
    cluster.pass_ms(1_500);
    cluster.release(stand_in, reader);
    assert_eq!(shown(cluster.answer()), "new");
}

/// A read asked only the first eight holders that gossip named, and missed a write on the ninth and tenth.
#[test]
fn a_read_asks_every_holder_that_gossip_names() {
    for read in [get(settings(2)), list(settings(2))] {
        let mut cluster = SmallCluster::new(14);
        let roles = settled_roles(&mut cluster);
        let reader = roles[13];
        roles[3..13].iter().for_each(|holder| cluster.isolate(*holder));
        stall_catching_up(&mut cluster);
        for (request, pair) in (1..).zip(roles[3..13].chunks(2)) {
            cluster.join(pair[0], pair[1]);
            cluster.pass_whole_ms(100);
            let value = if pair[0] == roles[11] { "new" } else { "old" };
            must_put(&mut cluster, request, pair[0], sloppy_value(value, 2));
        }
        cluster.pass_ms(5_000);
        roles[3..13].iter().for_each(|holder| cluster.join(*holder, reader));
        cluster.pass_ms(20_000);
        assert_eq!(cluster.nodes[reader].0.hint_holders(place("k").partition).len(), 10);
        assert_eq!(shown(cluster.ask(reader, read)), "new");
    }
}

/// The second disk of each host had been away with the home. A read asked only that one, and the third held the write.
#[test]
fn a_read_asks_beyond_the_disks_that_have_returned_with_a_home() {
    let mut cluster = cluster_of("aaabbbcccdddeee", None);
    let roles = settled_roles(&mut cluster);
    let disks_beside = |home: usize| Vec::from_iter(roles.iter().copied().filter(|disk| disk / 3 == home / 3));
    let away = Vec::from_iter(roles[..3].iter().flat_map(|home| [*home, disks_beside(*home)[1]]));
    miss_write(&mut cluster, &away, disks_beside(roles[0])[2], roles[3]);
    assert_eq!(shown(cluster.ask(roles[3], get(settings(2)))), "new");
}

/// The homes answered before the handoff and the stand-ins after it, so a read missed the write that had moved between them.
#[test]
fn a_read_sees_a_write_that_is_handed_off_while_it_runs() {
    for versioning in [Versioning::Off, Versioning::Enabled] {
        let settings = BucketSettings {
            versioning,
            ..settings(2)
        };
        for (read, reader) in [get(settings), list(settings)]
            .into_iter()
            .flat_map(|read| [(read.clone(), 0), (read, 5)])
        {
            let mut cluster = SmallCluster::new(6);
            let roles = settled_roles(&mut cluster);
            let (homes, holders, reader) = (&roles[..3], [roles[3], roles[4]], roles[reader]);
            homes.iter().chain([&roles[5]]).for_each(|node| cluster.isolate(*node));
            must_put(
                &mut cluster,
                1,
                holders[0],
                Put {
                    settings,
                    ..sloppy_value("new", 2)
                },
            );
            let is_read = move |to, message: &Message| {
                holders.contains(&to) && matches!(message, Message::Read { to_merge: false, .. } | Message::List { .. })
            };
            cluster.delay(move |_, to, message| is_read(to, message) || matches!(message, Message::Write(_)));
            for (at, node) in roles.iter().enumerate() {
                roles[..at].iter().for_each(|other| cluster.join(*node, *other));
            }
            cluster.begin(2, reader, read);
            cluster.delay(move |_, to, message| is_read(to, message));
            cluster.deliver_delayed();
            cluster.pass_ms(1_000);
            assert!(
                holders
                    .iter()
                    .all(|holder| cluster.nodes[*holder].1.rows(Space::Hints).next().is_none())
            );
            assert!(cluster.answers().is_empty(), "the read still waits for the stand-ins");
            cluster.end_delays();
            assert_eq!(shown(cluster.answer()), "new");
        }
    }
}

/// Two homes miss a write, which the third home and one stand-in hold. Returns the reader, that home and the stand-in.
fn with_two_holders() -> (SmallCluster, [usize; 3]) {
    let mut cluster = SmallCluster::new(4);
    let [a, b, c, d] = settled_roles(&mut cluster).try_into().expect("four members");
    miss_write(&mut cluster, &[a, b], c, a);
    stall_catching_up(&mut cluster);
    [(a, c), (a, d), (b, c), (b, d)]
        .into_iter()
        .for_each(|(one, other)| cluster.join(one, other));
    cluster.pass_ms(3_000);
    assert_eq!(cluster.nodes[a].0.hint_holders(place("k").partition), [node_at(d)]);
    (cluster, [a, c, d])
}

/// One slow holder cannot hide a write by itself. But a read that went on without it would find the third home silent
/// too, and the holder would hand the write off behind the backs of the other homes.
#[test]
fn a_read_waits_for_a_single_slow_holder_before_it_asks_the_homes() {
    for read in [get(settings(2)), list(settings(2))] {
        let (mut cluster, [reader, home, holder]) = with_two_holders();
        cluster.freeze(home);
        let is_to_holder = move |to, message: &Message| {
            to == holder && matches!(message, Message::Read { to_merge: false, .. } | Message::List { .. })
        };
        cluster.delay(move |_, to, message| is_to_holder(to, message) || matches!(message, Message::Write(_)));
        cluster.begin(2, reader, read);
        cluster.pass_whole_ms(900);
        cluster.delay(move |_, to, message| is_to_holder(to, message));
        cluster.deliver_delayed();
        cluster.pass_whole_ms(500);
        cluster.end_delays();
        assert_eq!(shown(cluster.answer()), "new");
    }
}

/// A read does not wait for a holder that has long been silent. It must still ask that holder, if it returns while the
/// read waits for a home.
#[test]
fn a_read_asks_a_long_silent_holder_that_returns_during_it() {
    for read in [get(settings(2)), list(settings(2))] {
        let (mut cluster, [reader, home, holder]) = with_two_holders();
        cluster.hold(holder, reader);
        assert_eq!(shown(cluster.ask(reader, get(settings(2)))), "new");
        cluster.pass_whole_ms(2_500);
        cluster.freeze(home);
        cluster.begin(2, reader, read);
        cluster.pass_whole_ms(1_000);
        assert!(cluster.answers().is_empty(), "the read still waits for the home");
        cluster.drop_held(holder, reader);
        assert_eq!(shown(cluster.answer()), "new");
    }
}

/// The holder answers "absent" after the first stage, because it has handed the write to homes that have answered already.
#[test]
fn a_get_reads_the_homes_again_after_a_late_holder() {
    let (mut cluster, [reader, home, holder]) = with_two_holders();
    cluster.isolate(home);
    let is_to_holder = move |to, message: &Message| to == holder && matches!(message, Message::Read { .. });
    let is_from_home = move |from, message: &Message| from != holder && matches!(message, Message::ReadReply { .. });
    cluster.delay(move |from, to, message| {
        is_to_holder(to, message) || is_from_home(from, message) || matches!(message, Message::Write(_))
    });
    cluster.begin(2, reader, get(settings(2)));
    cluster.pass_whole_ms(2_500);
    cluster.delay(move |from, to, message| is_to_holder(to, message) || is_from_home(from, message));
    cluster.deliver_delayed();
    cluster.pass_whole_ms(4_000);
    assert!(cluster.nodes[holder].0.hints().is_empty());
    cluster.delay(move |from, _, message| is_from_home(from, message));
    cluster.deliver_delayed();
    cluster.end_delays();
    assert_eq!(shown(cluster.answer()), "new");
}

/// The first late holder has nothing, and makes the get discard the replies that are on their way. The second one has the
/// write, or hands it to homes that have answered for the second time.
#[test]
fn a_get_hears_the_second_of_two_late_holders() {
    for hands_off in [false, true] {
        let mut cluster = SmallCluster::new(5);
        let [reader, slow_home, writer, empty, holder] = settled_roles(&mut cluster).try_into().expect("five members");
        miss_write(&mut cluster, &[reader, slow_home, empty], writer, reader);
        cluster.isolate(writer);
        let delay = |cluster: &mut SmallCluster, late: Vec<usize>, delays_handoff: bool| {
            cluster.delay(move |from, to, message| match message {
                Message::Read { .. } => late.contains(&to),
                Message::ReadReply { .. } => from == slow_home,
                other => delays_handoff && matches!(other, Message::Write(_)),
            });
            cluster.deliver_delayed();
        };
        delay(&mut cluster, vec![empty, holder], true);
        cluster.loses_datagrams = true;
        [reader, slow_home]
            .into_iter()
            .for_each(|home| cluster.join(home, holder));
        cluster.begin(2, reader, get(settings(2)));
        cluster.pass_whole_ms(2_500);
        delay(&mut cluster, vec![holder], true);
        delay(&mut cluster, vec![holder], !hands_off);
        cluster.pass_whole_ms(1_000);
        assert_eq!(cluster.nodes[holder].0.hints().is_empty(), hands_off);
        assert!(cluster.answers().is_empty(), "the get still waits for a home");
        delay(&mut cluster, Vec::new(), !hands_off);
        cluster.end_delays();
        assert_eq!(shown(cluster.answer()), "new");
    }
}

/// An earlier get has found the holder silent, so this one gives it up before its own two seconds are over.
#[test]
fn a_get_asks_a_holder_again_that_became_long_silent_during_it() {
    let (mut cluster, [reader, home, holder]) = with_two_holders();
    cluster.hold(holder, reader);
    cluster.begin(2, reader, get(settings(2)));
    cluster.pass_whole_ms(1_500);
    cluster.begin(3, reader, get(settings(2)));
    cluster.pass_whole_ms(550);
    assert_eq!(shown(cluster.answer()), "new");
    cluster.freeze(home);
    cluster.pass_whole_ms(1_200);
    cluster.drop_held(holder, reader);
    assert_eq!(shown(cluster.answer()), "new");
}

/// A second home returned during the survey, which the holder did not answer. The two homes then made a quorum, and the
/// get neither asked nor named that holder, although gossip had reported its hint.
#[test]
fn a_get_asks_a_holder_that_its_survey_has_not_heard() {
    let mut cluster = SmallCluster::new(5);
    let [reader, returning, writer, empty, holder] = settled_roles(&mut cluster).try_into().expect("five members");
    let is_stalled = move |to, message: &Message| match message {
        Message::GcRequest { .. } => to == holder,
        Message::Write(_) | Message::Compare { .. } | Message::Pull { .. } => true,
        other => matches!(other, Message::Read { to_merge: true, .. }),
    };
    miss_write(&mut cluster, &[returning, empty, reader], writer, reader);
    cluster.isolate(writer);
    cluster.isolate(returning);
    cluster.delay(move |_, to, message| {
        is_stalled(to, message) || to == holder && matches!(message, Message::Read { .. })
    });
    cluster.join(reader, holder);
    cluster.pass_whole_ms(3_000);
    let known = cluster.nodes[reader].0.hint_holders(place("k").partition);
    assert_eq!(known, [node_at(holder)]);
    cluster.begin(2, reader, get(settings(2)));
    cluster.pass_whole_ms(3_000);
    assert!(cluster.answers().is_empty(), "the survey still waits for the holder");
    cluster.delay(move |_, to, message| is_stalled(to, message));
    cluster.join(reader, returning);
    cluster.pass_whole_ms(10_000);
    assert_eq!(shown(cluster.answer()), "new");
}

/// A get saw the write without its body and began again. The only holder then fell silent, and the get said "not found".
#[test]
fn a_get_that_begins_again_does_not_forget_a_write_that_it_has_seen() {
    let (mut cluster, [reader, home, holder]) = with_two_holders();
    cluster.isolate(holder);
    cluster.hold(home, reader);
    cluster.begin(2, reader, get(settings(2)));
    let first_reply = cluster.copy_held(home, reader);
    cluster.deliver(reader, first_reply);
    assert!(cluster.answers().is_empty(), "the get asks again for the body");
    assert_eq!(shown(cluster.answer()), "unavailable");
}
