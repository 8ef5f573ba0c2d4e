//! A lock holds and a removal is forgotten safely, and each rule is needed for that.

use crate::{assert_broken, assert_kept};
use holdfast_models::locks::{
    Ask, DELETE_REFUSED, HAS_BODY, LOCK_BEATS_DELETE, LOCK_HOLDS, LOCK_REFUSES, Locks, LocksFault, LocksScope,
    ONLY_REMOVALS_GO, PASSED_ON, PutKind, STAYS_REMOVED,
};
use holdfast_models::search::CONVERGES;

const SLOW_PUT: LocksScope = LocksScope {
    put: PutKind::Locked,
    rounds: &[&[Ask::Remove, Ask::Lock]],
    slow_put: true,
    plain_delete: true,
};

/// The bucket gets its lock after the put.
const LOCKED_LATER: LocksScope = LocksScope {
    put: PutKind::Plain,
    rounds: &[&[Ask::Remove, Ask::Lock], &[Ask::Remove, Ask::Lock]],
    slow_put: false,
    plain_delete: true,
};

const ROUND_IN_BETWEEN: LocksScope = LocksScope {
    put: PutKind::Locked,
    rounds: &[&[Ask::Lock], &[Ask::Other], &[Ask::Remove]],
    slow_put: false,
    plain_delete: false,
};

const MARKER: LocksScope = LocksScope {
    put: PutKind::Marker,
    rounds: &[&[Ask::Remove]],
    ..SLOW_PUT
};

const fn sound(scope: LocksScope) -> Locks {
    Locks { scope, planted: None }
}

#[test]
fn a_locked_put_that_is_under_way_outlasts_every_removal() {
    assert_kept(&sound(SLOW_PUT), &[PASSED_ON]);
}

#[test]
fn a_lock_races_with_removals() {
    assert_kept(&sound(LOCKED_LATER), &[PASSED_ON]);
}

#[test]
fn a_round_for_another_version_buries_no_lock() {
    assert_kept(&sound(ROUND_IN_BETWEEN), &[LOCK_BEATS_DELETE]);
}

#[test]
fn a_marker_goes_only_when_it_is_removed() {
    assert_kept(&sound(MARKER), &[LOCK_REFUSES, LOCK_BEATS_DELETE, PASSED_ON]);
}

#[test]
fn each_fault_breaks_a_promise() {
    for (fault, scope, promise, steps) in [
        (LocksFault::RemovalBeatsLock, SLOW_PUT, LOCK_HOLDS, 2),
        (LocksFault::PlainRemovalConfirmed, SLOW_PUT, DELETE_REFUSED, 4),
        (LocksFault::AmendmentLostInMerge, ROUND_IN_BETWEEN, LOCK_HOLDS, 4),
        (LocksFault::UnreadVersionRemoved, SLOW_PUT, LOCK_HOLDS, 3),
        (LocksFault::PlainRemovalTakenForRead, SLOW_PUT, LOCK_HOLDS, 5),
        (LocksFault::LockJudgedByOwnClock, SLOW_PUT, LOCK_HOLDS, 3),
        (LocksFault::ProposalLeftUnfinished, LOCKED_LATER, STAYS_REMOVED, 4),
        (LocksFault::LastCommitNotPassedOn, ROUND_IN_BETWEEN, LOCK_HOLDS, 10),
        (LocksFault::JudgedRecordNotProposed, LOCKED_LATER, STAYS_REMOVED, 6),
        (LocksFault::MergedAtAccept, LOCKED_LATER, LOCK_HOLDS, 5),
        (LocksFault::CollectedBesideHint, SLOW_PUT, STAYS_REMOVED, 7),
        (LocksFault::CollectedBesideMessage, MARKER, STAYS_REMOVED, 7),
        (
            LocksFault::RemovalCollectedBesideProposal,
            LOCKED_LATER,
            STAYS_REMOVED,
            9,
        ),
        (LocksFault::BodyFreedBesideProposal, LOCKED_LATER, HAS_BODY, 9),
        (LocksFault::MarkerCollected, MARKER, ONLY_REMOVALS_GO, 4),
        (LocksFault::RoundRemovalKept, MARKER, CONVERGES, 2),
    ] {
        let planted = Some(fault);
        assert_broken(&Locks { scope, planted }, promise, steps);
    }
}
