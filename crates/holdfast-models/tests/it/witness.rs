//! Two servers and a witness can lose a host whenever the budget says so, and each rule is needed for that.

use crate::{assert_broken, assert_kept};
use holdfast_models::witness::WitnessFault as Fault;
use holdfast_models::witness::vote::{HAS_MAJORITY, ONE_MAJORITY, VoteFault, WitnessVote};
use holdfast_models::witness::{
    CAN_LOSE_HOST, IN_TWO_SITES, NEIGHBOUR_COUNTED, RELAYED, STAYS_WHOLE, Witness, WitnessScope,
};

/// The shortest way to break this promise with this fault has so many steps.
#[track_caller]
fn assert_needed(fault: Fault, promise: &str, steps: usize) {
    let (scope, planted) = (WitnessScope::LINKS, Some(fault));
    assert_broken(&Witness { scope, planted }, promise, steps);
}

/// Four layouts are one whole change of the voters, and the beginning of the next.
const fn vote(planted: Option<VoteFault>) -> WitnessVote {
    WitnessVote {
        layouts_max: 4,
        planted,
    }
}

#[test]
fn the_budget_is_true_whichever_links_are_cut() {
    let scope = WitnessScope::LINKS;
    assert_kept(&Witness { scope, planted: None }, &[NEIGHBOUR_COUNTED]);
}

#[test]
fn the_budget_is_true_with_unequal_numbers_of_disks() {
    let scope = WitnessScope::DISKS;
    assert_kept(&Witness { scope, planted: None }, &[RELAYED]);
}

#[test]
fn only_an_operator_lets_a_write_stay_in_one_site() {
    assert_needed(Fault::FullWitnessSkipped, IN_TWO_SITES, 3);
    let (scope, planted) = (WitnessScope::DISKS, Some(Fault::StandInOnCountedHost));
    assert_broken(&Witness { scope, planted }, IN_TWO_SITES, 3);
}

#[test]
fn a_stray_stays_until_the_present_disks_of_both_servers_have_confirmed_it() {
    assert_needed(Fault::DroppedAfterOneServer, CAN_LOSE_HOST, 4);
    assert_needed(Fault::ConfirmationOutlivesDisk, CAN_LOSE_HOST, 9);
}

#[test]
fn a_refill_waits_for_the_servers_the_strays_and_the_running_writes() {
    assert_needed(Fault::RefillSkipsServers, CAN_LOSE_HOST, 7);
    assert_needed(Fault::RefillSkipsStrays, CAN_LOSE_HOST, 7);
    assert_needed(Fault::RefillSkipsWrites, CAN_LOSE_HOST, 7);
}

#[test]
fn single_copies_spend_the_budget_until_a_handover_has_ended() {
    assert_needed(Fault::UncoveredNotLost, CAN_LOSE_HOST, 4);
    assert_needed(Fault::ReturnWithoutHandover, CAN_LOSE_HOST, 5);
}

#[test]
fn a_single_copy_never_lies_on_the_server_that_counts_as_lost() {
    assert_needed(Fault::SingleCopyOnUncoveredServer, STAYS_WHOLE, 6);
}

#[test]
fn a_new_witness_needs_a_handover_too() {
    assert_needed(Fault::WitnessReplacedWithoutHandover, CAN_LOSE_HOST, 5);
}

#[test]
fn there_is_exactly_one_majority_through_every_change_of_the_voters() {
    assert_kept(&vote(None), &[]);
}

#[test]
fn a_server_with_half_of_the_disks_would_take_the_majority_with_it() {
    assert_broken(&vote(Some(VoteFault::DisksCounted)), HAS_MAJORITY, 0);
}

#[test]
fn voters_change_only_through_a_joint_layout_that_the_old_ones_end() {
    assert_broken(&vote(Some(VoteFault::VotersMovedAtOnce)), ONE_MAJORITY, 1);
    assert_broken(&vote(Some(VoteFault::NewVotersChoose)), ONE_MAJORITY, 4);
}
