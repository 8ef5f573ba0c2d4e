//! A change of members keeps every write and one layout for each epoch, and needs each rule for that.

use crate::{assert_broken, assert_kept};
use holdfast_models::joint::{DROPPED, Joint, JointFault, JointScope, MOVED, ONE_LAYOUT, READ, RECOVERED};
use holdfast_models::search::CONVERGES;

const REPLACE_ONE: JointScope = JointScope::change(0b1, &[0b10]);
const REPLACE_OF_TWO: JointScope = JointScope::change(0b11, &[0b101]);
const REPLACE_OF_THREE: JointScope = JointScope::change(0b111, &[0b1011]);
const ONE_TO_THREE: JointScope = JointScope::change(0b1, &[0b111]);
const TWO_TO_THREE: JointScope = JointScope::change(0b11, &[0b111]);
const THREE_TO_ONE: JointScope = JointScope::change(0b111, &[0b1]);
const TWO_VOTERS: JointScope = JointScope::change(0b11, &[0b101, 0b111]).contested();
const THREE_VOTERS: JointScope = JointScope::change(0b111, &[0b11, 0b101]).contested();

fn sound(scope: JointScope) -> Joint {
    Joint { scope, planted: None }
}

fn planted(scope: JointScope, fault: JointFault) -> Joint {
    let planted = Some(fault);
    Joint { scope, planted }
}

#[test]
fn a_write_outlives_changes_that_end_or_are_given_up() {
    let changing_goals = JointScope::change(0b11, &[0b101, 0b110]).until(4);
    for scope in [
        REPLACE_ONE.until(4),
        REPLACE_OF_THREE,
        ONE_TO_THREE,
        THREE_TO_ONE,
        changing_goals,
    ] {
        assert_kept(&sound(scope), &[RECOVERED]);
    }
}

#[test]
fn also_with_lost_disks() {
    assert_kept(&sound(REPLACE_OF_TWO.losing(2)), &[]);
    assert_kept(&sound(TWO_TO_THREE.losing(2)), &[]);
}

#[test]
fn two_ballots_choose_one_layout_although_disks_are_lost() {
    assert_kept(&sound(TWO_VOTERS.losing(2)), &[MOVED, DROPPED]);
    assert_kept(&sound(THREE_VOTERS.losing(1)), &[MOVED, DROPPED]);
}

#[test]
fn faults_in_a_change_lose_a_write() {
    for (scope, fault, steps) in [
        (REPLACE_OF_THREE, JointFault::OlderStampServed, 11),
        (REPLACE_OF_THREE, JointFault::OnlyOldQuorum, 11),
        (REPLACE_OF_THREE, JointFault::OnlyNewQuorum, 5),
        (REPLACE_OF_THREE, JointFault::PassTooShort, 10),
        (REPLACE_OF_THREE, JointFault::SettledWithoutReports, 8),
        (THREE_TO_ONE.until(4), JointFault::PassKeptAcrossEpochs, 15),
        (THREE_TO_ONE, JointFault::ShrunkWithoutMajority, 7),
        (REPLACE_ONE, JointFault::DroppedWhileJoint, 8),
        (REPLACE_OF_THREE.until(0).losing(1), JointFault::NoWait, 8),
        (REPLACE_OF_TWO.losing(2), JointFault::UnsoundSource, 20),
        (REPLACE_OF_TWO.losing(2), JointFault::JoiningHomeNotRefilled, 20),
    ] {
        assert_broken(&planted(scope, fault), READ, steps);
    }
}

#[test]
fn faults_after_a_lost_disk_fork_the_cluster() {
    for (fault, steps) in [
        (JointFault::UnsoundVoter, 11),
        (JointFault::TooFewVotersAsked, 16),
        (JointFault::ProposalIgnored, 17),
        (JointFault::PromisesNotCopied, 17),
    ] {
        assert_broken(&planted(THREE_VOTERS.losing(1), fault), ONE_LAYOUT, steps);
    }
}

/// One voter accepts a proposal, and the other loses its disk. Each then waits for the other.
#[test]
fn one_of_two_voters_that_abstains_never_becomes_sound() {
    assert_broken(
        &planted(TWO_VOTERS.losing(1), JointFault::OneOfTwoAbstains),
        CONVERGES,
        5,
    );
}
