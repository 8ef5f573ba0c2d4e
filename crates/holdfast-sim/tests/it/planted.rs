//! Planted faults show that a test would notice its bug. A scripted story that has a planted fault uses
//! [`holds_only_without`]. The checkers get a few faults here, and all of theirs from `cargo xtask sim --planted`.

use holdfast_core::types::invariant::DeletionCheck;
use holdfast_core::types::planted::Planted;
use holdfast_sim::many_seeds::FaultHunt;
use holdfast_sim::recorded_seeds::recorded_seed;

use crate::small_cluster::SmallCluster;

const SEEDS_MAX: u64 = 200;

/// Plays a story twice, each time on a new cluster from `setting`. The story returns whether its
/// promise held. The promise must hold without the fault, and break with it.
#[track_caller]
pub(crate) fn holds_only_without<Roles>(
    fault: Planted,
    setting: fn(Option<Planted>) -> (SmallCluster, Roles),
    story: impl Fn(&mut SmallCluster, Roles) -> bool,
) {
    let holds = |planted| {
        let (mut cluster, roles) = setting(planted);
        story(&mut cluster, roles)
    };
    assert!(holds(None), "the promise is broken without any planted fault");
    assert!(!holds(Some(fault)), "the story does not notice {fault:?}");
}

/// Like [`holds_only_without`], and plays the story a third time: with the fault, and with the checks of a release. They
/// must refuse a deletion, and so keep the promise.
#[track_caller]
pub(crate) fn is_saved_by<Roles>(
    check: DeletionCheck,
    fault: Planted,
    setting: fn(Option<Planted>) -> (SmallCluster, Roles),
    story: impl Fn(&mut SmallCluster, Roles) -> bool,
) {
    holds_only_without(fault, setting, &story);
    let (mut cluster, roles) = setting(Some(fault));
    cluster
        .nodes
        .iter_mut()
        .for_each(|(node, _)| node.check_despite_planted_fault());
    assert!(story(&mut cluster, roles), "the checks let {fault:?} destroy data");
    let has_refused = cluster
        .nodes
        .iter()
        .any(|(node, _)| node.garbage().refused.last == Some(check));
    assert!(has_refused, "{check:?} is not reported");
}

#[track_caller]
pub(crate) fn must_be_caught(fault: Planted) {
    let caught = FaultHunt::recorded_first(fault).run(SEEDS_MAX, false);
    assert!(caught.by_any.is_some(), "{fault:?} is not noticed in {SEEDS_MAX} seeds");
}

#[test]
fn a_hunt_searches_when_its_recorded_seed_catches_nothing() {
    let fault = Planted::DotsWithoutContexts;
    let catches = |seed: &u64| FaultHunt::starting_at(fault, *seed).run(1, false).by_any.is_some();
    let stale = (0..SEEDS_MAX).find(|seed| !catches(seed)).expect("some seed misses it");
    let hunt = FaultHunt {
        fault,
        recorded: Some(stale),
        from: recorded_seed(fault).expect("recorded"),
    };
    assert!(hunt.run(SEEDS_MAX, false).by_any.is_some());
}

#[test]
fn lives_left_out_is_noticed() {
    must_be_caught(Planted::LivesLeftOut);
}

#[test]
fn the_second_fan_out_left_out_is_noticed() {
    must_be_caught(Planted::SecondFanOutLeftOut);
}

#[test]
fn an_answer_before_the_coordinators_own_sync_is_noticed() {
    must_be_caught(Planted::AnswerBeforeOwnSync);
}

#[test]
fn dots_without_their_contexts_are_noticed() {
    must_be_caught(Planted::DotsWithoutContexts);
}

#[test]
fn a_request_id_ignored_is_noticed() {
    must_be_caught(Planted::RequestIdIgnored);
}

#[test]
fn refutation_left_out_is_noticed() {
    must_be_caught(Planted::RefutationLeftOut);
}
