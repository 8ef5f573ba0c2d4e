//! Within the budget a damaged member loses no write and heals, and it needs nearly every condition of rule R3.

use crate::{STATES_MAX, assert_broken};
use holdfast_models::damage::Block::{self, Hints, Registry, Rows};
use holdfast_models::damage::DamageFault::{
    self, AcceptSingleCopies, DamageTable, FillUp, Leave, LoseDisk, LosePieces, Move, Remove, Restart, Shrink,
    WriteAlone,
};
use holdfast_models::damage::{Condition, DamageModel, DamageScope, KEPT, SERVED, STRUCK};
use holdfast_models::search::{CONVERGES, search};

const BLOCKS: [Block; 3] = [Rows, Hints, Registry];

const fn one(faults: &[DamageFault]) -> DamageScope<'_> {
    DamageScope::budget_of_one(faults)
}

const fn two(faults: &[DamageFault]) -> DamageScope<'_> {
    DamageScope::budget_of_two(faults)
}

/// The client has asked for W=1, which no budget covers.
const fn weak_write(faults: &[DamageFault]) -> DamageScope<'_> {
    DamageScope {
        client_w: 1,
        ..one(faults)
    }
}

/// The key's bucket has N=1, so its home must never set its rows aside.
const fn weak_bucket(default_w: u32, faults: &[DamageFault]) -> DamageScope<'_> {
    DamageScope {
        homes: 1,
        default_w,
        ..weak_write(faults).may_wait()
    }
}

/// No promise is broken in any state, and all faults have struck. Returns the situations that were not met.
#[track_caller]
fn assert_safe(scope: DamageScope<'_>, dropped: &[Condition]) -> Vec<&'static str> {
    let result = search(&DamageModel { scope, dropped }, STATES_MAX);
    assert!(
        result.complete && result.counter_example.is_none(),
        "{scope:?}: {result:#?}"
    );
    assert!(!result.unmet.contains(&STRUCK), "{scope:?}");
    result.unmet
}

/// The scope keeps all promises with the condition, and breaks this one in so many steps without it.
#[track_caller]
fn assert_needed(condition: Condition, scope: DamageScope<'_>, promise: &str, steps: usize) {
    println!("{condition:?}");
    assert_safe(scope, &[]);
    let dropped = &[condition];
    assert_broken(&DamageModel { scope, dropped }, promise, steps);
}

#[test]
fn one_member_heals_whatever_else_it_loses() {
    for (member, block) in (0..4).flat_map(|member| BLOCKS.map(|block| (member, block))) {
        let own = [LoseDisk(member), LosePieces(member), DamageTable(member, Rows)];
        let harmless = (0..4).flat_map(|any| [Leave(any), Restart(any)]);
        for other in harmless.chain(own).chain([Move, AcceptSingleCopies]) {
            let damage = DamageTable(member, block);
            for faults in [[damage, other], [other, damage]] {
                assert_eq!(assert_safe(one(&faults), &[]), [""; 0]);
            }
        }
    }
}

#[test]
fn a_home_and_the_stand_in_heal_beside_a_second_loss_within_a_budget_of_two() {
    for (member, second) in [(0, 4), (0, 5), (5, 0), (5, 4)] {
        let tables = BLOCKS.map(|block| DamageTable(second, block));
        for other in [LoseDisk(second), LosePieces(second), Remove(second)]
            .into_iter()
            .chain(tables)
        {
            for block in BLOCKS {
                assert_eq!(assert_safe(two(&[other, DamageTable(member, block)]), &[]), [""; 0]);
            }
        }
    }
}

#[test]
fn a_write_with_one_copy_needs_each_delivery() {
    let late_write = one(&[DamageTable(0, Hints), WriteAlone(0)]);
    for (condition, scope, steps) in [
        (Condition::Uncompared, weak_write(&[DamageTable(0, Hints)]), 3),
        (Condition::AwaitsHandoff, weak_write(&[DamageTable(3, Rows)]), 6),
        (Condition::MemberReturned, late_write, 7),
    ] {
        assert_needed(condition, scope, KEPT, steps);
    }
}

#[test]
fn a_bucket_with_one_copy_needs_each_check_of_n() {
    let two_registries = [DamageTable(1, Registry), DamageTable(0, Registry)];
    for (condition, scope, steps) in [
        (
            Condition::ReportedCopies,
            weak_bucket(2, &[DamageTable(0, Registry)]),
            5,
        ),
        (Condition::IsSound, weak_bucket(3, &two_registries), 8),
        (
            Condition::QuorumsAboveOne,
            weak_bucket(2, &[LosePieces(0), DamageTable(0, Rows)]),
            7,
        ),
    ] {
        assert_needed(condition, scope, KEPT, steps);
    }
}

#[test]
fn beyond_the_budget_each_of_these_conditions_keeps_a_last_copy() {
    let two_tables = [DamageTable(1, Rows), DamageTable(0, Rows)];
    let hidden_hint = [LoseDisk(0), DamageTable(3, Hints)];
    let refill_beside_table = [DamageTable(1, Rows), LosePieces(0), DamageTable(0, Rows)];
    let hint_for_removed = [DamageTable(3, Registry), LosePieces(3), Remove(2)];
    for (condition, scope, steps) in [
        (Condition::CoversRows, one(&two_tables), 13),
        (
            Condition::WaitMs,
            one(&[DamageTable(1, Rows), DamageTable(3, Hints)]),
            16,
        ),
        (Condition::UnsoundMembers, one(&hidden_hint), 10),
        (Condition::RefillingContainsMe, one(&hidden_hint), 10),
        (Condition::MovingRemoved, one(&[DamageTable(0, Registry), Remove(3)]), 7),
        (Condition::HasRows, one(&refill_beside_table), 14),
        (Condition::NoneIsGone, weak_write(&hint_for_removed), 7),
    ] {
        assert_needed(condition, scope.may_wait(), KEPT, steps);
    }
}

#[test]
fn a_member_waits_for_one_that_is_down() {
    assert_needed(Condition::IsUp, one(&[DamageTable(0, Rows), Leave(1)]), SERVED, 8);
}

/// Without the wait, the model stands for gossip that takes longer than the wait.
#[test]
fn a_lost_disk_is_noticed_however_late_gossip_is() {
    let scope = one(&[DamageTable(0, Rows), LoseDisk(1)]).may_wait();
    assert_safe(scope, &[Condition::WaitMs]);
    let dropped = &[Condition::WaitMs, Condition::IsPresent];
    assert_broken(&DamageModel { scope, dropped }, KEPT, 7);
}

#[test]
fn within_the_budget_healing_needs_each_of_these_conditions() {
    let two_refills = [LoseDisk(0), LoseDisk(1), DamageTable(0, Rows), DamageTable(1, Rows)];
    for (condition, scope, steps) in [
        (Condition::RowsCompared, one(&[DamageTable(0, Rows)]), 1),
        (Condition::StuckCount, one(&[DamageTable(3, Hints)]), 1),
        (Condition::NotHome, one(&[Move, DamageTable(3, Registry)]), 3),
        (Condition::IsAwaited, two(&[Remove(4), DamageTable(5, Registry)]), 2),
        (Condition::IsFull, one(&[FillUp(0), DamageTable(0, Rows)]), 7),
        (
            Condition::FillingIsConfirmed,
            one(&[LoseDisk(0), DamageTable(0, Rows)]),
            2,
        ),
        (Condition::FillingIsPresent, two(&two_refills), 4),
        (
            Condition::MovingAreRowsWhole,
            one(&[AcceptSingleCopies, DamageTable(0, Registry)]),
            2,
        ),
        (
            Condition::PreparesToPutRowsAside,
            one(&[DamageTable(0, Rows), Shrink]),
            3,
        ),
    ] {
        assert_needed(condition, scope, CONVERGES, steps);
    }
}

#[test]
fn beyond_the_budget_each_of_these_conditions_ends_a_wait() {
    let new_home = [Remove(1), LoseDisk(3), DamageTable(3, Rows)];
    let two_refills = [DamageTable(0, Hints), LosePieces(0), LosePieces(1)];
    for (condition, scope, steps) in [
        (Condition::HiddenRowsSkip, one(&[Remove(1), DamageTable(0, Hints)]), 2),
        (
            Condition::HasLastingDamage,
            one(&[LosePieces(1), DamageTable(0, Registry)]),
            2,
        ),
        (Condition::IsFilling, one(&new_home), 3),
        (Condition::AreRowsWhole, one(&two_refills), 3),
    ] {
        assert_needed(condition, scope, CONVERGES, steps);
    }
}

/// An unconfirmed disk compares with nobody. The core keeps this check for a disk that proves to be an old copy after
/// its comparisons, which the model lacks.
#[test]
fn the_comparisons_imply_that_the_own_disk_was_confirmed() {
    let scope = weak_write(&[DamageTable(0, Hints), Restart(0)]);
    assert_eq!(assert_safe(scope, &[Condition::IsConfirmed]), [""; 0]);
}

/// These are the limits that rule R3 states.
#[test]
fn a_second_loss_can_cost_a_hidden_copy_or_need_an_operator() {
    let refills = [LoseDisk(0), LosePieces(3), DamageTable(3, Hints)];
    let four_homes = DamageScope {
        members: 5,
        homes: 4,
        ..two(&[LoseDisk(1), DamageTable(0, Rows)])
    };
    for (scope, promise, steps) in [
        (one(&[LoseDisk(3), DamageTable(0, Rows)]), KEPT, 11),
        (one(&[Remove(1), DamageTable(3, Hints)]), KEPT, 8),
        (one(&refills), KEPT, 11),
        (one(&[LosePieces(1), DamageTable(0, Hints)]), CONVERGES, 2),
        (four_homes, SERVED, 9),
    ] {
        assert_broken(&DamageModel { scope, dropped: &[] }, promise, steps);
    }
}
