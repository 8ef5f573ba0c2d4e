//! The autopilot replaces a member whose disk has failed, and says what keeps it from a replacement.

use holdfast_core::layout::duty::{DiskDuty, DutyObstacle};
use holdfast_core::layout::{LayoutEdit, LayoutRefusal, Member, MemberRole};
use holdfast_core::node::{AutopilotObstacle, EndCause, Input};
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::effect::Notice;
use holdfast_core::wire::layout_message::{LayoutReply, LayoutRequest};
use holdfast_core::wire::message::Message;

use crate::members::{MINUTE_MS, cluster, edits, exists, members, object, wait_minutes, write};
use crate::planted::must_be_caught;
use crate::small_cluster::{SmallCluster, member, must_hold, node_at};

const GIB: u64 = 1 << 30;

/// Three members on file systems of 100 GiB, two minutes after the disk of the second has failed.
fn after_a_failure(spares: usize, used_gib: u64, stored_gib: u64, fault: Option<Planted>) -> SmallCluster {
    let mut cluster = cluster(3, spares, fault);
    cluster.change(0, wait_minutes(1)).expect("chosen");
    for (node, _) in &mut cluster.nodes {
        node.set_disk(used_gib * GIB, 100 * GIB);
        node.set_stored_bytes(stored_gib * GIB);
    }
    cluster.pass_ms(10_000);
    cluster.end(1, EndCause::Failure);
    cluster.pass_ms(2 * MINUTE_MS);
    cluster
}

fn is_replaced(cluster: &SmallCluster) -> bool {
    cluster.nodes[0].0.layout().role(node_at(1)) != Some(MemberRole::Serving)
}

fn obstacle(cluster: &SmallCluster) -> Option<AutopilotObstacle> {
    Some(cluster.nodes[0].0.move_progress().1.autopilot_blocked?.1)
}

/// A node whose disk had failed said goodbye, so the autopilot took it for stopped on purpose.
#[test]
fn a_failed_disk_is_replaced() {
    assert!(is_replaced(&after_a_failure(1, 10, 10, None)));
    assert!(!is_replaced(&after_a_failure(
        1,
        10,
        10,
        Some(Planted::GoodbyeAfterFailure)
    )));
}

#[test]
fn a_checker_notices_a_goodbye_after_a_failure() {
    must_be_caught(Planted::GoodbyeAfterFailure);
}

/// Regression: the failure budget counted a member as healthy if it returned during the vote on its removal. A disk
/// failure within that budget then needed `--give-up`.
#[test]
fn a_member_that_returns_during_the_vote_on_its_removal_counts_as_lost() {
    let is_prepare: fn(usize, usize, &Message) -> bool =
        |_, _, message| matches!(message, Message::Layout { ask, .. } if matches!(**ask, LayoutRequest::Prepare(_)));
    let is_acceptance: fn(usize, usize, &Message) -> bool = |_, _, message| matches!(message, Message::LayoutReply { result: Ok(LayoutReply::Vote(vote)), .. } if vote.accepted.is_some());
    for (is_delayed, informed_min) in [(is_prepare, 1), (is_acceptance, 2)] {
        let mut cluster = cluster(3, 1, None);
        cluster.change(0, wait_minutes(1)).expect("chosen");
        for (node, _) in &mut cluster.nodes {
            node.set_disk(10 * GIB, 100 * GIB);
        }
        cluster.pass_ms(10_000);
        cluster.delay(is_delayed);
        cluster.end(1, EndCause::Failure);
        let has_begun = (0..120).any(|_| {
            cluster.pass_ms(1_000);
            !cluster.delayed.is_empty()
        });
        assert!(has_begun);
        cluster.restart(1);
        cluster.pass_ms(1_000);
        let voters = [0, 2].map(|at| &cluster.nodes[at].0);
        assert!(voters.iter().all(|node| node.is_up(node_at(1))) && !is_replaced(&cluster));
        let informed = voters.iter().filter(|node| node.budget().durable_disks == 0).count();
        assert!(informed >= informed_min, "{informed} of {informed_min}");
        cluster.end_delays();
        cluster.pass_ms(2 * MINUTE_MS);
        assert!(is_replaced(&cluster));
        assert_eq!(cluster.nodes[0].0.budget().durable_disks, 1);
    }
}

/// The estimate took all that a file system holds for data that would move to the spare.
#[test]
fn data_of_other_programs_do_not_move() {
    let cluster = after_a_failure(1, 71, 1, None);
    assert!(is_replaced(&cluster));
    assert_eq!(obstacle(&cluster), None);
}

#[test]
fn an_obstacle_is_named_until_the_member_returns() {
    let no_room = AutopilotObstacle::NoRoom {
        member: node_at(3),
        used_bytes: 71 * GIB,
        incoming_bytes: 16 * GIB,
        total_bytes: 100 * GIB,
    };
    for (spares, expected) in [(1, no_room), (0, AutopilotObstacle::FewerCopies { now: 3, then: 2 })] {
        let mut cluster = after_a_failure(spares, 71, 16, None);
        assert_eq!((is_replaced(&cluster), obstacle(&cluster)), (false, Some(expected)));
        cluster.restart(1);
        cluster.pass_ms(20_000);
        assert_eq!(obstacle(&cluster), None);
    }
}

/// Members whose sites are given as `zone/host`, and an object. Those after the first `serving` are spares.
fn on_sites(serving: usize, sites: &[&str]) -> SmallCluster {
    let mut cluster = cluster(serving as u64, sites.len() - serving, None);
    let members = cluster.nodes[0].0.layout().members().iter().zip(sites);
    let updates = members.map(|(member, site)| {
        let (zone, host) = site.split_once('/').unwrap_or(("", site));
        LayoutEdit::Update(Member {
            zone: zone.into(),
            host: host.into(),
            ..member.clone()
        })
    });
    let change = edits(&updates.collect::<Vec<_>>());
    cluster.change(0, change).expect("chosen");
    cluster.change(0, wait_minutes(1)).expect("chosen");
    for (node, _) in &mut cluster.nodes {
        node.set_disk(10 * GIB, 100 * GIB);
    }
    write(&mut cluster, 0, object("k"));
    cluster.pass_ms(20_000);
    cluster
}

/// The serving members two minutes after the disk of the second has failed. All their data must have moved.
fn serving_after_a_failure(cluster: &mut SmallCluster) -> Vec<usize> {
    cluster.end(1, EndCause::Failure);
    cluster.pass_ms(2 * MINUTE_MS);
    assert!(!cluster.nodes[0].0.layout().is_moving_chunks() && exists(cluster, 0, "k"));
    let mut serving = members(cluster, 0);
    serving.retain(|at| cluster.nodes[0].0.layout().is_serving(node_at(*at)));
    serving
}

#[test]
fn a_spare_of_the_same_host_comes_first_and_then_one_of_the_same_zone() {
    let sites = ["x/a", "y/b", "y/b", "w/d", "y/c", "y/b"];
    for (count, chosen) in [(6, 5), (5, 4), (4, 3)] {
        assert_eq!(
            serving_after_a_failure(&mut on_sites(3, &sites[..count])),
            [0, 2, chosen]
        );
    }
}

#[test]
fn the_copies_never_lie_on_fewer_hosts() {
    let sites = ["a", "b", "c", "c", "a", "c", "a", "d"];
    let mut cluster = on_sites(4, &sites[..5]);
    assert_eq!(serving_after_a_failure(&mut cluster), [0, 1, 2, 3]);
    assert_eq!(
        obstacle(&cluster),
        Some(AutopilotObstacle::FewerHosts { now: 3, then: 2 })
    );
    assert_eq!(serving_after_a_failure(&mut on_sites(4, &sites)), [0, 2, 3, 7]);
}

#[test]
fn three_disks_of_one_machine_share_the_data_of_the_fourth() {
    assert_eq!(serving_after_a_failure(&mut on_sites(4, &["a"; 4])), [0, 2, 3]);
}

/// A disk that died during a reboot had said goodbye with its host, so it was never replaced.
#[test]
fn a_disk_that_does_not_return_with_its_host_is_replaced() {
    for (are_disks, host, expected) in [(true, "a", true), (true, "b", false), (false, "a", false)] {
        let mut cluster = on_sites(4, &["a", host, "c", "d"]);
        if are_disks {
            let change = cluster.nodes[0].0.layout().change_to_disks().expect("not disks yet");
            cluster.change(0, change).expect("chosen");
        }
        cluster.stop(1);
        cluster.pass_ms(2 * MINUTE_MS);
        assert_eq!(is_replaced(&cluster), expected, "{are_disks} {host}");
    }
}

/// A spare that was down counted as a second dead member, so no failed disk was replaced until it returned.
#[test]
fn a_spare_that_is_of_no_use_is_passed_over() {
    let drain = |cluster: &mut SmallCluster| {
        cluster.stop(4);
        cluster
            .change(0, edits(&[LayoutEdit::Drain(node_at(4))]))
            .expect("chosen");
    };
    let troubles: [fn(&mut SmallCluster); 5] = [
        |cluster| cluster.end(4, EndCause::Failure),
        |cluster| cluster.stop(4),
        drain,
        |cluster| cluster.feed(0, Input::Maintain(node_at(4), true)),
        |cluster| cluster.nodes[4].0.set_disk(0, GIB),
    ];
    for (number, trouble) in troubles.into_iter().enumerate() {
        for (count, expected) in [(5, &[0, 2, 3][..]), (6, &[0, 2, 3, 5])] {
            let mut cluster = on_sites(4, &["a", "b", "c", "b", "b", "c"][..count]);
            trouble(&mut cluster);
            assert_eq!(serving_after_a_failure(&mut cluster), expected, "trouble {number}");
        }
    }
}

/// The drained member waited for the dead home to confirm its rows, and the autopilot for the end of the drain.
#[test]
fn a_disk_that_fails_during_a_drain_is_replaced() {
    let mut cluster = on_sites(5, &["a"; 5]);
    for number in 0..20 {
        write(&mut cluster, 0, object(&format!("k{number}")));
    }
    cluster
        .change(0, edits(&[LayoutEdit::Drain(node_at(4))]))
        .expect("chosen");
    while cluster.nodes[0].0.layout().is_joint() {
        cluster.pass_to_next_timer();
    }
    assert_eq!(cluster.nodes[0].0.layout().role(node_at(4)), Some(MemberRole::Leaving));
    assert_eq!(serving_after_a_failure(&mut cluster), [0, 2, 3]);
    assert!((0..20).all(|number| exists(&mut cluster, 0, &format!("k{number}"))));
}

/// Five members, and a spare on the host of the second.
fn with_empty_disk() -> (SmallCluster, usize) {
    let mut cluster = cluster(5, 1, None);
    let spare = Member {
        host: member(2).host,
        ..member(6)
    };
    cluster.change(0, edits(&[LayoutEdit::Update(spare)])).expect("chosen");
    write(&mut cluster, 0, object("k"));
    (cluster, 5)
}

#[test]
fn a_swapped_disk_replaces_its_predecessor_as_soon_as_no_other_member_is_away() {
    must_hold(with_empty_disk(), |cluster, spare| {
        let duty = DiskDuty::Replace(node_at(1));
        cluster.feed(spare, Input::Duty(duty));
        cluster.pass_ms(5_000);
        assert_eq!(
            cluster.notices,
            [Notice::DutyDelayed(duty, DutyObstacle::PredecessorNotDown)]
        );
        cluster.stop(2);
        cluster.end(1, EndCause::Failure);
        cluster.pass_ms(MINUTE_MS);
        let has_waited = !is_replaced(cluster);
        cluster.restart(2);
        cluster.pass_ms(MINUTE_MS);
        assert_eq!(members(cluster, 0), [0, 2, 3, 4, 5]);
        assert_eq!(cluster.notices.last(), Some(&Notice::DutyDone(duty)));
        has_waited && exists(cluster, spare, "k")
    });
}

#[test]
fn members_become_disks_once_however_many_declare_it() {
    for count in [1, 3] {
        let mut cluster = cluster(count, 0, None);
        let epoch = cluster.nodes[0].0.layout().epoch();
        cluster.delay(|_, _, _| true);
        (0..count as usize).for_each(|at| cluster.feed(at, Input::Duty(DiskDuty::DeclareDisks)));
        cluster.end_delays();
        cluster.pass_ms(20_000);
        let layout = cluster.nodes[0].0.layout();
        assert_eq!((layout.settings().members_are_disks, layout.epoch()), (true, epoch + 1));
    }
}

#[test]
fn a_failed_vote_on_a_duty_is_reported_once() {
    let (mut cluster, duty) = (cluster(3, 1, None), DiskDuty::Replace(node_at(9)));
    cluster.loses = |_, _, message| matches!(message, Message::LayoutReply { .. });
    cluster.feed(3, Input::Duty(duty));
    cluster.pass_ms(MINUTE_MS);
    let obstacle = DutyObstacle::Refused(LayoutRefusal::NoMajority);
    assert_eq!(cluster.notices, [Notice::DutyDelayed(duty, obstacle)]);
}
