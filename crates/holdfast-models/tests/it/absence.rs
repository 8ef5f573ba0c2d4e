//! A body that is freed while members are absent is never shown again, and the conditions are needed for that.

use crate::{assert_broken, assert_kept};
use holdfast_models::absence::AbsenceFault as Fault;
use holdfast_models::absence::{
    Absence, AbsenceScope, FREED_AFTER_LOSS, FREED_NEW, FREED_OLD, FREED_TWIN, HAS_BODY, TwinSource,
};

const RETRY: AbsenceScope = AbsenceScope::of(TwinSource::Retry);
const COMPLETION: AbsenceScope = AbsenceScope::of(TwinSource::Completion).without_hints();
const PLAIN: AbsenceScope = AbsenceScope {
    proposals: false,
    ..RETRY
};

/// Only the collector replaces, and only the stand-in leaves.
const STAND_IN_AWAY: AbsenceScope = AbsenceScope {
    leavers: 0b1000,
    replacers: 1,
    ..PLAIN
};
const HINT_AND_LOSS: AbsenceScope = AbsenceScope { replacers: 1, ..PLAIN }.losing_a_disk();
const TWO_HOMES_AWAY: AbsenceScope = PLAIN.without_hints().two_of(0b110);

/// A home and the stand-in are a zone that takes writes alone.
const ZONE: AbsenceScope = PLAIN.without_hints().two_of(0b1100);
const TWO_WITHIN_BUDGET: AbsenceScope = AbsenceScope { budget: 2, ..ZONE };
/// The stand-in can take the twin to the absent home, and then lose its disk.
const COURIER: AbsenceScope = AbsenceScope {
    hints: true,
    writers: 0b1001,
    replacers: 1,
    losers: 0b1000,
    ..TWO_WITHIN_BUDGET
};
const ALL_HOMES_WRITE: AbsenceScope = AbsenceScope { w: 3, ..PLAIN }.without_hints().losing_a_disk();

const fn sound(scope: AbsenceScope) -> Absence {
    Absence { scope, planted: &[] }
}

/// The shortest way to a sibling without its body has so many steps.
#[track_caller]
fn assert_needed(planted: &'static [Fault], scope: AbsenceScope, steps: usize) {
    assert_broken(&Absence { scope, planted }, HAS_BODY, steps);
}

#[test]
fn old_and_new_bodies_are_freed_whatever_writes_the_twin() {
    for scope in [RETRY, COMPLETION] {
        assert_kept(&sound(scope), &[FREED_AFTER_LOSS]);
    }
}

#[test]
fn two_members_may_be_absent() {
    for scope in [ZONE, TWO_WITHIN_BUDGET, TWO_HOMES_AWAY] {
        assert_kept(&sound(scope), &[FREED_AFTER_LOSS]);
    }
}

#[test]
fn a_disk_may_be_lost() {
    assert_kept(&sound(COMPLETION.losing_a_disk()), &[]);
    assert_kept(&sound(HINT_AND_LOSS), &[]);
    assert_kept(&sound(COURIER), &[]);
    // A stand-in for which the body is old has left without a hint, so it names nothing.
    assert_kept(&sound(STAND_IN_AWAY.losing_a_disk()), &[FREED_OLD, FREED_TWIN]);
}

#[test]
fn nothing_is_freed_without_a_home_if_writes_need_all() {
    assert_kept(
        &sound(ALL_HOMES_WRITE),
        &[FREED_OLD, FREED_NEW, FREED_TWIN, FREED_AFTER_LOSS],
    );
}

#[test]
fn a_quorum_must_replace_the_sibling_and_nobody_may_name_the_body() {
    assert_needed(&[Fault::QuorumLeftOut], TWO_HOMES_AWAY, 8);
    assert_needed(&[Fault::OneHomeReplaces], RETRY, 7);
    assert_needed(&[Fault::QuorumBelowW], ALL_HOMES_WRITE, 10);
    assert_needed(&[Fault::ContextsDiffer], RETRY, 9);
    assert_needed(&[Fault::HintsUnasked], RETRY, 6);
    assert_needed(&[Fault::ProposalsUnasked], RETRY, 7);
    assert_needed(&[Fault::StretchLeftOut], RETRY, 5);
}

#[test]
fn each_condition_of_an_old_body_is_needed() {
    assert_needed(&[Fault::ComparedWithinSpan], RETRY, 8);
    assert_needed(&[Fault::ComparedBesideHint], STAND_IN_AWAY, 11);
    assert_needed(&[Fault::ComparedBesideHint], HINT_AND_LOSS, 10);
    assert_needed(&[Fault::ComparedBesideProposal], RETRY, 9);
    assert_needed(&[Fault::OneHomeCompares], COMPLETION, 10);
    assert_needed(&[Fault::NothingWithdrawn], COMPLETION, 10);
    assert_needed(&[Fault::ComparedAfterWithdrawal], COMPLETION, 10);
}

#[test]
fn each_condition_of_a_new_body_is_needed() {
    assert_needed(&[Fault::NewBySibling], RETRY, 7);
    assert_needed(&[Fault::NewBySibling], COMPLETION, 8);
    assert_needed(&[Fault::OneMemberLooks], COURIER, 10);
    assert_needed(&[Fault::BudgetIgnored], ZONE, 6);
    assert_needed(&[Fault::CutOffHomeWrites], RETRY, 6);
}

/// An unacknowledged completion may lie on the one home that the next completion does not read.
#[test]
fn a_completion_must_tell_the_homes_even_if_the_upload_looks_open() {
    assert_needed(&[Fault::OpenUploadUntold], COMPLETION, 10);
}

#[test]
fn a_body_must_be_old_for_all_absent_members_or_new_for_all() {
    assert_needed(&[Fault::OldAndNewMixed], COURIER, 13);
}

#[test]
fn a_replaced_disk_must_object_to_what_it_cannot_know() {
    assert_needed(&[Fault::LostDiskAgrees], COMPLETION.losing_a_disk(), 11);
    assert_needed(&[Fault::ComparedAfterStart], COMPLETION.losing_a_disk(), 12);
    assert_needed(&[Fault::LostDiskSawNobody], COURIER, 10);
}

/// With three homes a refill reads both others, so it brings the replacement along.
#[test]
fn three_homes_need_not_wait_for_a_refill() {
    let (scope, planted) = (COMPLETION.losing_a_disk(), &[Fault::RefillingPassedOver]);
    assert_kept(&Absence { scope, planted }, &[]);
}

/// Only completions make a home withdraw what the collector still believes.
#[test]
fn the_collectors_comparison_suffices_for_a_plain_put() {
    let (scope, planted) = (RETRY, &[Fault::OneHomeCompares]);
    assert_kept(&Absence { scope, planted }, &[FREED_AFTER_LOSS]);
}
