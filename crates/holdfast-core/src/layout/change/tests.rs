//! Changes of members and their refusals, without codes.

use alloc::{format, vec};

use proptest::prelude::proptest;

use super::LayoutEdit::{Add, Cancel, Drain, Join, Remove, Replace, Update};
use super::*;
use crate::layout::N_ALL;

pub(super) fn member(id: u64) -> Member {
    Member {
        id: NodeId(id),
        name: format!("n{id}"),
        zone: String::new(),
        host: format!("h{id}"),
        capacity_bytes: 1_000,
        is_witness: false,
    }
}

pub(super) fn change(edits: &[LayoutEdit]) -> LayoutChange {
    LayoutChange {
        edits: edits.to_vec(),
        ..LayoutChange::default()
    }
}

fn after(layout: &Layout, change: &LayoutChange) -> Result<Layout, LayoutRefusal> {
    layout.changed(change, &[(3, 2), (N_ALL, N_ALL)].into())
}

fn edited(layout: &Layout, edits: &[LayoutEdit]) -> Layout {
    after(layout, &change(edits)).expect("allowed")
}

/// Members 1 to 4 serve, and 5 is a spare.
fn base() -> Layout {
    edited(
        &Layout::new((1..=4).map(member).collect(), 4),
        &[Join(member(5), "h5:1".into())],
    )
}

const REPLACE: LayoutEdit = Replace {
    old: NodeId(1),
    new: NodeId(5),
};

#[test]
fn a_replacement_takes_exactly_the_places_of_the_old_member() {
    let joint = edited(&base(), &[REPLACE]);
    for partition in joint.partitions() {
        let renamed = joint
            .old_homes(partition, 3)
            .map(|home| if home == NodeId(1) { NodeId(5) } else { home });
        assert_eq!(
            renamed.collect::<BTreeSet<_>>(),
            joint.new_homes(partition, 3).iter().copied().collect()
        );
    }
    assert!(joint.voters().eq(base().voters()));
    assert!(joint.may_settle(3, |node| node == NodeId(5)) && !joint.may_settle(3, |node| node != NodeId(5)));
    assert_eq!(joint.settled().role(NodeId(1)), Some(MemberRole::Leaving));
    assert_eq!(joint.settled().after_handover(|node| node != NodeId(1)), None);
    let left = joint.settled().after_handover(|node| node == NodeId(1)).expect("news");
    assert!(!left.is_changing() && left.is_moving_chunks());
}

#[test]
fn a_set_that_shrinks_needs_a_filled_majority() {
    let joint = edited(&base(), &[Drain(NodeId(1)), Drain(NodeId(2))]);
    assert!(joint.may_settle(N_ALL, |node| node.0 > 2) && !joint.may_settle(N_ALL, |node| node.0 > 3));
}

#[test]
fn cancelling_undoes_every_plan_since_the_last_settled_layout() {
    let larger = Member {
        capacity_bytes: 9_000,
        ..member(3)
    };
    let joint = edited(&edited(&base(), &[REPLACE]), &[Remove(NodeId(2)), Update(larger)]);
    assert_eq!(
        Layout {
            stamp: base().stamp,
            ..edited(&joint, &[Cancel])
        },
        base()
    );
}

/// Regression: cancelling the layout change turned a member that still held chunks into a spare. No handover waited for
/// those chunks, and the failure budget ignored the loss of that member.
#[test]
fn a_leaving_member_that_was_added_again_goes_on_leaving_after_a_cancel() {
    let former = NodeId(1);
    let moving = edited(&base(), &[Drain(former)]).settled();
    let recalled = edited(&edited(&moving, &[Add(former)]), &[Add(NodeId(5))]);
    assert!(recalled.chunk_holders().any(|node| node == former));
    assert_eq!(Layout::decode(&recalled.encode()).as_ref(), Ok(&recalled));
    let stamp = moving.stamp;
    assert_eq!(
        Layout {
            stamp,
            ..edited(&recalled, &[Cancel])
        },
        moving
    );
}

#[test]
fn refusals_by_table() {
    use LayoutRefusal::{NameTaken, NoMemberLeft, NoSuchMember, NothingToCancel, Outdated, TooLarge, WrongRole};
    for (edits, refusal) in [
        (vec![Drain(NodeId(9))], NoSuchMember(NodeId(9))),
        (vec![Update(member(9))], NoSuchMember(NodeId(9))),
        (vec![Add(NodeId(1))], WrongRole(NodeId(1), MemberRole::Serving)),
        (vec![REPLACE, REPLACE], WrongRole(NodeId(1), MemberRole::Leaving)),
        (
            vec![Join(
                Member {
                    id: NodeId(9),
                    ..member(1)
                },
                String::new(),
            )],
            NameTaken("n1".into()),
        ),
        (vec![Join(member(9), "a".repeat(256))], TooLarge),
        ((6..=256).map(|id| Join(member(id), String::new())).collect(), TooLarge),
        ((1..=4).map(NodeId).map(Drain).collect(), NoMemberLeft),
        (vec![Cancel], NothingToCancel),
    ] {
        assert_eq!(after(&base(), &change(&edits)), Err(refusal));
    }
    assert_eq!(
        after(
            &base(),
            &LayoutChange {
                based_on: Some(LayoutStamp::FOUNDING),
                ..change(&[])
            }
        ),
        Err(Outdated)
    );
}

#[test]
fn a_layout_that_no_message_could_carry_is_refused() {
    let mut layout = Layout::new((1..=70).map(member).collect(), 0);
    (layout.partition_bits, layout.lists) = (16, vec![layout.lists[0].clone(); 1 << 16]);
    assert_eq!(after(&layout, &change(&[])).err(), Some(LayoutRefusal::TooLarge));
}

#[test]
fn a_second_home_of_a_partition_is_removed_only_by_giving_up() {
    let (first, second) = (edited(&base(), &[Remove(NodeId(1))]), change(&[Remove(NodeId(2))]));
    let shared = first
        .partitions()
        .filter(|at| first.old_homes(*at, 3).filter(|home| home.0 <= 2).count() == 2);
    assert_eq!(
        after(&first, &second),
        Err(LayoutRefusal::WouldLoseData(shared.collect()))
    );
    let given_up = after(
        &first,
        &LayoutChange {
            gives_up: true,
            ..second
        },
    )
    .expect("allowed");
    assert_eq!(given_up.voters().count(), 2);
    assert_eq!(
        after(&given_up, &change(&[Cancel])),
        Err(LayoutRefusal::NothingToCancel)
    );
    assert_eq!(given_up.settled().members().len(), 3);
}

#[test]
fn a_member_counts_as_lost_until_its_chunks_are_copied() {
    let remove = |layout: &Layout, id| after(layout, &change(&[Remove(NodeId(id))]));
    let is_refused = |result| matches!(result, Err(LayoutRefusal::WouldLoseData(_)));
    let without_1 = edited(&base(), &[Remove(NodeId(1))]).settled();
    assert!(is_refused(remove(&without_1, 2)));
    assert!(remove(&without_1, 5).is_ok(), "a spare holds nothing");
    assert_eq!(without_1.after_handover(|node| node != NodeId(2)), None);
    let copied = without_1.after_handover(|node| node != NodeId(5)).expect("news");
    assert!(remove(&copied, 2).is_ok());

    // One death during the move of another change loses nothing. A second one may.
    let drained = edited(&base(), &[Drain(NodeId(1))]).settled();
    assert!(remove(&drained, 2).is_ok());
    assert!(is_refused(remove(&remove(&drained, 1).expect("allowed"), 2)));
}

#[test]
fn two_members_that_share_no_partition_may_have_shared_one_before() {
    let in_zone = |id: u64| Member {
        zone: format!("z{}", id % 3),
        ..member(id)
    };
    let rezoned: Vec<_> = (1..=6).map(in_zone).map(Update).collect();
    let moving = edited(&Layout::new((1..=6).map(member).collect(), 6), &rezoned).settled();
    let whole_zone = change(&[Remove(NodeId(1)), Remove(NodeId(4))]);
    assert!(matches!(
        after(&moving, &whole_zone),
        Err(LayoutRefusal::WouldLoseData(_))
    ));
    assert!(after(&moving.after_handover(|_| true).expect("news"), &whole_zone).is_ok());
}

#[test]
fn forced_layouts_differ_and_outrank_all_before() {
    let force = |layout: &Layout, random| {
        after(
            layout,
            &LayoutChange {
                force: Some(random),
                ..change(&[])
            },
        )
        .expect("allowed")
    };
    let (low, high) = (force(&base(), 0), force(&base(), u16::MAX));
    assert!(base().era() < low.era() && low.era() < high.era() && high.era() < force(&high, 0).era());
}

proptest! {
    #[test]
    fn any_history_keeps_the_old_homes_and_survives_encoding(
        steps in proptest::collection::vec((0..8_usize, 1..8_u64, 1..8_u64), 0..24),
    ) {
        steps.into_iter().fold(base(), checked_step);
    }
}

fn checked_step(layout: Layout, (kind, a, b): (usize, u64, u64)) -> Layout {
    let (old, new) = (NodeId(a), NodeId(b));
    let moved = Member {
        zone: format!("z{b}"),
        capacity_bytes: 500 * (b - 1),
        ..member(a)
    };
    let edits = [
        Join(member(a), "h:1".into()),
        Add(old),
        Drain(old),
        Remove(old),
        Replace { old, new },
        Update(moved),
        Cancel,
    ];
    let Some(edits) = edits.get(kind..=kind) else {
        return layout.settled();
    };
    let Ok(next) = after(&layout, &change(edits)) else {
        return layout;
    };
    assert_eq!(next.epoch(), layout.epoch() + 1);
    assert!(
        next.partitions()
            .all(|at| next.old_list(at, N_ALL) == layout.old_list(at, N_ALL))
    );
    assert_eq!(Layout::decode(&next.encode()).as_ref(), Ok(&next));
    next
}

#[test]
fn renaming_a_host_moves_nothing_and_merges_no_hosts() {
    let rename = |new: &str| {
        [LayoutEdit::RenameHost {
            old: "h2".into(),
            new: new.into(),
        }]
    };
    for before in [base(), edited(&base(), &[Add(NodeId(5))])] {
        let renamed = edited(&before, &rename("a"));
        assert_eq!((&renamed.lists, renamed.is_joint()), (&before.lists, before.is_joint()));
        let last = if renamed.is_joint() {
            edited(&renamed, &[Cancel])
        } else {
            renamed
        };
        assert_eq!(last.member(NodeId(2)).expect("a member").host, "a");
        assert_eq!(
            after(&before, &change(&rename("h3"))),
            Err(LayoutRefusal::NameTaken("h3".into()))
        );
    }
}
