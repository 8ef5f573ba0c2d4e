//! Rounds among the versions of one key: conditions and amendments (rules V6, V7).

use holdfast_core::types::amendment::Change;
use holdfast_core::types::bucket::Versioning;
use holdfast_core::types::condition::Unmet;
use holdfast_core::types::ids::VersionId;
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::request::{Request, WriteFault};

use crate::one_key::{acknowledged, four_nodes, must_put, put_without, value};
use crate::planted::holds_only_without;
use crate::small_cluster::must_hold;
use crate::versions::requests::{
    LostStep, amendment, break_off, by_id, current, get, header, marker, refusal, removal, under, version,
    version_after, with_versions,
};

const TAGS: &str = "holdfast-tags";

/// The retry goes through a home that has missed the put and the round, and has a higher tick.
#[test]
fn a_late_attempt_at_a_put_does_not_undo_an_amendment() {
    holds_only_without(Planted::AmendmentLostInMerge, with_versions, |cluster, [a, b, c, _]| {
        let id = put_without(cluster, c, 1, a, version("tagged")).version;
        put_without(cluster, c, 2, a, amendment(id, 1, Change::Tags("new".into())));
        cluster.pass_ms(1_000);
        assert_eq!(must_put(cluster, 1, c, version("tagged")).version, id);
        assert_eq!(by_id(cluster, b, 3, id), "tagged");
        header(&get(cluster, b, 3, Some(id)).record, TAGS) == Some("new")
    });
}

#[test]
fn a_late_attempt_does_not_undo_an_amendment_of_an_object_without_versions() {
    let (mut cluster, [a, b, c, _]) = four_nodes(None);
    put_without(&mut cluster, c, 1, a, value("tagged"));
    let tagging = amendment(VersionId::NULL, 1, Change::Tags("new".into()));
    put_without(&mut cluster, c, 2, a, under(Versioning::Off, tagging));
    cluster.pass_ms(1_000);
    must_put(&mut cluster, 1, c, value("tagged"));
    let record = get(&mut cluster, b, 3, Some(VersionId::NULL)).record;
    assert_eq!(header(&record, TAGS), Some("new"));
}

#[test]
fn an_amendment_brings_the_body_to_a_home_that_has_missed_the_put() {
    let (mut cluster, [a, b, c, _]) = with_versions(None);
    let id = put_without(&mut cluster, c, 1, a, version("tagged")).version;
    must_put(&mut cluster, 2, b, version("current"));
    must_put(&mut cluster, 3, a, amendment(id, 1, Change::Tags("new".into())));
    assert_eq!(current(&mut cluster, a), "current");
    cluster.isolate(c);
    assert_eq!(by_id(&mut cluster, c, 1, id), "tagged");
}

/// The commit of a put reaches only `a`. The next round buries the proposal on the other homes, and
/// gives them its receipt. Then `a` is lost.
#[test]
fn a_put_whose_retry_is_told_success_is_on_a_majority() {
    must_hold(with_versions(None), |cluster, [a, b, ..]| {
        let first = must_put(cluster, 1, a, version("first")).version;
        break_off(cluster, 2, a, version_after("first", "second"), LostStep::Commit);
        must_put(cluster, 3, a, amendment(first, 1, Change::Tags("new".into())));
        cluster.isolate(a);
        let second = must_put(cluster, 2, b, version_after("first", "second")).version;
        by_id(cluster, b, 2, second) == "second"
    });
}

#[test]
fn a_later_round_continues_a_proposal_of_another_version() {
    let (mut cluster, [a, b, ..]) = with_versions(None);
    must_put(&mut cluster, 1, a, version("first"));
    break_off(&mut cluster, 2, a, version_after("first", "second"), LostStep::Accept);
    must_put(&mut cluster, 3, a, version_after("second", "third"));
    cluster.isolate(a);
    let second = must_put(&mut cluster, 2, b, version_after("first", "second")).version;
    assert_eq!(by_id(&mut cluster, b, 2, second), "second");
    assert_eq!(current(&mut cluster, b), "third");
}

/// `b` tells the slow put of the round's higher tick, so the put writes once more.
#[test]
fn a_slow_put_stays_below_the_version_that_a_round_has_put_after_it() {
    must_hold(with_versions(None), |cluster, [a, b, c, _]| {
        cluster.hold(a, c);
        cluster.hold(c, b);
        cluster.begin(1, c, Request::Put(version("slow")));
        must_put(cluster, 2, a, version_after("slow", "round"));
        cluster.release(c, b);
        acknowledged(cluster.answer());
        cluster.release(a, c);
        current(cluster, a) == "round" && current(cluster, c) == "round"
    });
}

/// The put has its tick before the round, and reaches `b` between the round's promise and its commit.
#[test]
fn a_version_that_a_round_has_missed_becomes_current() {
    holds_only_without(Planted::RoundHidesMissedPut, with_versions, |cluster, [a, b, c, _]| {
        must_put(cluster, 1, a, version("old"));
        for (from, to) in [(c, a), (c, b), (a, c), (b, a)] {
            cluster.hold(from, to);
        }
        cluster.begin(2, c, Request::Put(version("plain")));
        cluster.pass_whole_ms(5);
        cluster.begin(3, a, Request::Put(version_after("old", "round")));
        cluster.release(c, b);
        cluster.release(b, a);
        cluster.pass_ms(100);
        assert_eq!(cluster.answers().into_iter().map(acknowledged).count(), 2);
        current(cluster, b) == "plain"
    });
}

#[test]
fn each_put_of_one_round_is_a_version_of_its_own() {
    let (mut cluster, [a, b, c, _]) = with_versions(None);
    must_put(&mut cluster, 1, a, version("0"));
    cluster.hold(a, b);
    cluster.hold(a, c);
    for number in 1..=10_u128 {
        let put = version_after(&(number - 1).to_string(), &number.to_string());
        cluster.begin(1 + number, a, Request::Put(put));
    }
    cluster.release(a, b);
    cluster.release(a, c);
    cluster.settle();
    let outcomes: Vec<_> = cluster.answers().into_iter().map(acknowledged).collect();
    assert_eq!(outcomes.len(), 10);
    assert!(cluster.nodes[a].0.rounds().chosen < 10);
    for outcome in outcomes {
        assert_eq!(by_id(&mut cluster, b, 2, outcome.version), outcome.etag);
    }
    assert_eq!(current(&mut cluster, c), "10");
}

/// The proposer has missed every removal, so its newest versions are not the current one.
#[test]
fn a_condition_is_judged_against_the_current_version() {
    let (mut cluster, [a, b, ..]) = with_versions(None);
    must_put(&mut cluster, 1, a, version("kept"));
    for id in [2, 4, 6] {
        let removed = must_put(&mut cluster, id, a, version("removed")).version;
        put_without(&mut cluster, a, id + 1, b, removal(removed));
    }
    assert_eq!(
        refusal(&mut cluster, 10, a, version_after("removed", "never")),
        Some(WriteFault::Unmet(Unmet::OtherObject))
    );
    must_put(&mut cluster, 11, a, version_after("kept", "next"));
    put_without(&mut cluster, a, 12, b, marker());
    assert_eq!(
        refusal(&mut cluster, 13, a, version_after("next", "never")),
        Some(WriteFault::Unmet(Unmet::NoObject))
    );
}
