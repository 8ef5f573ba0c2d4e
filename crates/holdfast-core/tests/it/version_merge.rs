//! The laws of merging the records of one version (rules V2, V6).

use holdfast_core::types::content::{Content, Revision, SiblingKind};
use holdfast_core::types::ids::{ActorId, Dot, RequestId, Tick, VersionId};
use holdfast_core::types::paxos::round_dot;
use holdfast_core::types::record::{Record, Sibling};

/// An attempt at the put after some amendments of its tags. The third amendment locks it.
fn attempt(tick: u64, number: u32, is_found: bool) -> Record {
    let mut content = Content {
        kind: SiblingKind::Value,
        ..Content::deletion()
    };
    let lock = (number >= 3).then(|| ("holdfast-lock".into(), "hold=on".into()));
    let tags = (number >= 1).then(|| ("holdfast-tags".into(), format!("n={number}")));
    content.revision = Revision {
        number,
        headers: u8::from(tags.is_some()) | u8::from(lock.is_some()) << 2,
        is_found,
    };
    content.headers = lock.into_iter().chain(tags).collect();
    let dot = Dot {
        actor: ActorId(1),
        life: Tick(1),
        tick: Tick(tick),
    };
    record(dot, content)
}

fn record(dot: Dot, content: Content) -> Record {
    let request = RequestId(7);
    Record::of_version(VersionId(1), Sibling { dot, request, content })
}

fn removal(dot: Dot) -> Record {
    record(dot, Content::deletion())
}

fn merged(one: &Record, other: &Record) -> Record {
    let mut merged = one.clone();
    let has_changed = merged.merge(other);
    assert_eq!(has_changed, merged != *one);
    merged
}

#[test]
fn the_merge_of_versions_is_commutative_associative_and_idempotent() {
    let mut all = vec![removal(Dot::default()), removal(round_dot(Tick(9)))];
    for (tick, number) in [1, 2]
        .into_iter()
        .flat_map(|tick| (0..5).map(move |number| (tick, number)))
    {
        all.extend([attempt(tick, number, false), attempt(tick, number, true)]);
    }
    for a in &all {
        assert_eq!(merged(a, a), *a);
        for b in &all {
            assert_eq!(merged(a, b), merged(b, a));
            for c in &all {
                assert_eq!(merged(&merged(a, b), c), merged(a, &merged(b, c)));
            }
        }
    }
}

#[test]
fn a_later_attempt_keeps_the_amendments_and_a_found_version_keeps_its_tick() {
    let lifted = merged(&attempt(1, 2, false), &attempt(2, 0, false));
    assert_eq!(lifted.siblings(), attempt(2, 2, false).siblings());
    let found = merged(&attempt(1, 0, true), &attempt(2, 0, false));
    assert_eq!(found.siblings(), attempt(1, 0, true).siblings());
}

#[test]
fn only_a_round_removes_a_locked_version_and_a_removal_keeps_the_highest_tick() {
    let (plain, locked) = (attempt(2, 0, false), attempt(2, 3, false));
    let removed = merged(&removal(Dot::default()), &plain);
    assert!(removed.is_tombstone());
    assert_eq!(removed.tick_max(), Tick(2));
    assert!(merged(&removal(Dot::default()), &locked).visible().is_some());
    assert!(merged(&removal(round_dot(Tick(9))), &locked).is_tombstone());
}
