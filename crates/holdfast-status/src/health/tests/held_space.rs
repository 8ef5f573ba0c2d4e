//! Tests of what the status and a refused write say about garbage that waits for a member.

use holdfast_core::types::garbage::{GarbageStats, GcBlocker};
use holdfast_core::types::ids::NodeId;
use holdfast_core::types::member::facts::NodeFacts;
use holdfast_objects::server::conditions::MemberConditions;

use super::{DAY_S, Story, facts};
use crate::health::{FindingKind, raise_garbage_backlog, space_on_its_way};

/// Five GiB of garbage, of which some wait for node-2.
fn held(held_gib: u64, frees_without_all: bool) -> GarbageStats {
    GarbageStats {
        bytes: 5 << 30,
        held: Some((NodeId(2), GcBlocker::Away)),
        held_bytes: held_gib << 30,
        frees_without_all,
        freed_in_ms: Some(290_000),
        ..GarbageStats::default()
    }
}

fn space_held(garbage: GarbageStats, away_s: u64) -> String {
    let mut story = Story::of(3).down(2, away_s);
    story.view.forgetting = garbage;
    story.member(1).facts = Some(NodeFacts {
        disk_used_bytes: 80 << 30,
        disk_total_bytes: 100 << 30,
        ..facts()
    });
    let mut findings = story.judge().findings.into_iter();
    let finding = findings.find(|one| one.kind == FindingKind::SpaceHeld).unwrap();
    assert!(
        finding
            .advice
            .text()
            .starts_with("start node-2, or run `holdfast recover`")
    );
    finding.text
}

#[test]
fn the_status_says_how_much_waits_for_an_absent_member() {
    let tombstones = "The records of deleted keys wait for node-2 (away). They take hardly any space.";
    assert_eq!(space_held(held(0, true), 3 * DAY_S), tombstones);
    let some = "About 2.0 GiB of deleted and overwritten data wait for node-2 (away). The rest is freed as usual.";
    assert_eq!(space_held(held(2, true), 600), some);
    assert!(space_held(held(2, true), 3 * DAY_S).ends_with("fill the disk of node-1 in about 30 days."));
    assert!(space_held(held(0, false), 600).starts_with("Up to 5.0 GiB of deleted and overwritten data cannot"));
}

#[test]
fn what_waits_for_an_absent_member_is_no_backlog() {
    let is_backlog = |overdue_gib: u64| {
        let conditions = MemberConditions::default();
        let garbage = GarbageStats {
            overdue_bodies: 70_000,
            overdue_bytes: overdue_gib << 30,
            ..held(2, true)
        };
        raise_garbage_backlog(&conditions, garbage);
        !conditions.all().is_empty()
    };
    assert_eq!([2, 4].map(is_backlog), [false, true]);
}

#[test]
fn a_refused_write_is_promised_only_space_that_is_not_held() {
    let promise = "About 3.0 GiB of deleted data will be freed, beginning in about 5 minutes.";
    assert_eq!(space_on_its_way(held(2, true)).as_deref(), Some(promise));
    for garbage in [held(5, true), held(0, false), GarbageStats::default()] {
        assert_eq!(space_on_its_way(garbage), None);
    }
}
