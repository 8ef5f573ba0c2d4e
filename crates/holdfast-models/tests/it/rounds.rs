//! Rounds keep their promises, and each planted fault breaks one.

use crate::{assert_broken, assert_kept};
use holdfast_models::rounds::Write::{CreateP, CreateQ};
use holdfast_models::rounds::{
    APPLIED_ONCE, CRASHED, LATE_ACCEPT, Loss, ONE_ANSWER, ONE_WINNER, READ_WAITED, READS_GO_ON, REJOINED, RETRIED,
    RoundsFault, RoundsModel, RoundsScope,
};

const RETRY: RoundsScope = RoundsScope::RETRY;
const CRASH: RoundsScope = RoundsScope {
    crashes: 1,
    ..RoundsScope::RACE
};

fn losing(loss: Loss) -> RoundsScope {
    RoundsScope {
        loss: Some(loss),
        repairs: false,
        ..RoundsScope::RACE
    }
}

fn with_reads(scope: RoundsScope) -> RoundsScope {
    RoundsScope { reads: true, ..scope }
}

fn sound(scope: RoundsScope) -> RoundsModel {
    RoundsModel { scope, planted: None }
}

fn planted(fault: RoundsFault, scope: RoundsScope) -> RoundsModel {
    RoundsModel {
        scope,
        planted: Some(fault),
    }
}

#[test]
fn a_race_has_one_winner_through_a_crash() {
    assert_kept(&sound(with_reads(CRASH)), &[RETRIED, REJOINED, LATE_ACCEPT]);
}

#[test]
fn a_race_has_one_winner_whatever_a_home_loses() {
    for loss in [Loss::Disk, Loss::Register, Loss::Record] {
        assert_kept(&sound(with_reads(losing(loss))), &[RETRIED, CRASHED]);
    }
}

#[test]
fn a_retry_gets_the_first_answer() {
    assert_kept(&sound(RETRY), &[CRASHED, REJOINED, LATE_ACCEPT, READ_WAITED]);
}

#[test]
fn a_majority_of_one_makes_two_winners() {
    let model = planted(RoundsFault::MajorityOfOne, RoundsScope::RACE);
    assert_broken(&model, ONE_WINNER, 4);
}

#[test]
fn a_promise_that_is_not_synced_makes_two_winners() {
    let model = planted(RoundsFault::PromiseNotSynced, CRASH);
    assert_broken(&model, ONE_WINNER, 9);
}

#[test]
fn a_reused_ballot_makes_two_winners() {
    let scope = RoundsScope {
        batches: &[&[&[CreateP], &[CreateQ]], &[&[]]],
        ..RoundsScope::RACE
    };
    let model = planted(RoundsFault::BallotReused, scope);
    assert_broken(&model, ONE_WINNER, 12);
}

#[test]
fn ignoring_an_accepted_proposal_makes_two_winners() {
    let model = planted(RoundsFault::ProposalIgnored, RoundsScope::RACE);
    assert_broken(&model, ONE_WINNER, 8);
}

#[test]
fn a_write_refused_without_an_accept_is_applied_later() {
    let model = planted(RoundsFault::RefusalWithoutAccept, RETRY);
    assert_broken(&model, ONE_ANSWER, 9);
}

#[test]
fn a_write_refused_without_a_receipt_is_applied_later() {
    let model = planted(RoundsFault::RefusalWithoutReceipt, RETRY);
    assert_broken(&model, ONE_ANSWER, 11);
}

#[test]
fn dropping_receipts_before_a_majority_has_them_applies_a_write_twice() {
    let model = planted(RoundsFault::ReceiptsDroppedEarly, RETRY);
    assert_broken(&model, APPLIED_ONCE, 12);
}

#[test]
fn a_vote_without_registers_makes_two_winners() {
    let model = planted(RoundsFault::VoteWithoutRegisters, losing(Loss::Disk));
    assert_broken(&model, ONE_WINNER, 9);
}

#[test]
fn a_rejoin_without_the_wait_makes_two_winners() {
    let model = planted(RoundsFault::RejoinWithoutWait, losing(Loss::Register));
    assert_broken(&model, ONE_WINNER, 14);
}

#[test]
fn a_rejoin_from_one_home_makes_two_winners() {
    let model = planted(RoundsFault::RejoinFromOne, losing(Loss::Register));
    assert_broken(&model, ONE_WINNER, 12);
}

#[test]
fn a_read_that_ignores_proposals_goes_back() {
    let model = planted(RoundsFault::ReadIgnoresProposals, with_reads(RoundsScope::RACE));
    assert_broken(&model, READS_GO_ON, 7);
}

#[test]
fn a_read_that_ignores_a_lost_commit_goes_back() {
    let model = planted(RoundsFault::ReadIgnoresLostCommit, with_reads(losing(Loss::Record)));
    assert_broken(&model, READS_GO_ON, 8);
}

/// A rejoin copies a register without its record. A waiting read once took that for the commit.
#[test]
fn a_read_whose_wait_ends_by_the_ballot_alone_goes_back() {
    let model = planted(RoundsFault::WaitEndsByBallotAlone, with_reads(losing(Loss::Register)));
    assert_broken(&model, READS_GO_ON, 17);
}
