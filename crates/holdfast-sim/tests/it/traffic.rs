//! What a node sends must not grow with the number of members, unless its work does.

use holdfast_sim::checkers::healing_cost::crossed_bytes_max;
use holdfast_sim::traffic::catch_up::Sites;
use holdfast_sim::traffic::chores::{Chores, layouts_sent_for_a_change};
use holdfast_sim::traffic::counts::TrafficKind::{
    Chord, Chunks, Comparisons, GarbageCollection, Gets, Gossip, Listings, Other, Writes,
};
use holdfast_sim::traffic::counts::{TrafficCounts, TrafficKind};
use holdfast_sim::traffic::replacement::Replacement;
use holdfast_sim::traffic::{Traffic, layout_of_disks, layout_of_nodes};

const FEW: u64 = 8;
const FACTOR: u64 = 4;

/// The messages of one node in the larger cluster, in percent of those in the smaller one.
fn growth_percent(few: &TrafficCounts, many: &TrafficCounts, kinds: &[TrafficKind]) -> u64 {
    let [few, many] = [few, many].map(|counts| counts.total(kinds).messages);
    assert!(few > 0 && many > 0, "no messages of {kinds:?}");
    100 * many / (FACTOR * few)
}

#[test]
fn a_node_sends_about_as_much_among_four_times_the_members() {
    let [few, many] = [FEW, FACTOR * FEW].map(|members| Traffic::measure(layout_of_nodes(members as usize)));
    let idle = growth_percent(&few.idle, &many.idle, &TrafficKind::ALL);
    assert!(idle <= 110, "idle: {idle} %");
    assert_eq!(many.idle.batches, 0, "an idle node writes nothing");
    // In a larger cluster a node is less often a home of its client's key, which costs some more messages.
    for kinds in [&[Gossip, Chord, Comparisons, Other][..], &[Writes], &[Gets], &[Chunks]] {
        let growth = growth_percent(&few.loaded, &many.loaded, kinds);
        assert!(growth <= 130, "{kinds:?}: {growth} %");
    }
    // A listing and the gate must ask every member, and so must a node that starts.
    for growth in [
        growth_percent(&few.loaded, &many.loaded, &[Listings]),
        growth_percent(&few.loaded, &many.loaded, &[GarbageCollection]),
        growth_percent(&few.start, &many.start, &TrafficKind::ALL),
    ] {
        assert!(growth <= 130 * FACTOR, "{growth} %");
    }
    // Members that started together once all compared with the same member at the same time.
    let mean = many.idle.total(&[Comparisons]).messages / (FACTOR * FEW);
    let busiest = many.idle.busiest(&[Comparisons]).messages;
    assert!(busiest <= 4 * mean, "{busiest} against {mean}");
    assert!(many.news_s.is_some_and(|seconds| seconds <= 10), "{:?}", many.news_s);
}

/// A collector asks all members at once, so its time does not grow with them.
#[test]
fn a_collection_takes_as_many_round_trips_among_four_times_the_disks() {
    let [few, many] = [12, 48].map(|disks| Chores::measure(layout_of_disks(disks)));
    assert!(
        many.collection.messages > 3 * few.collection.messages,
        "{few:?} {many:?}"
    );
    assert_eq!(many.collection_round_trips, few.collection_round_trips);
}

/// The transfers of a new layout must grow linearly with the members, also if some disks sync it slowly.
#[test]
fn a_member_gets_a_new_layout_only_a_few_times() {
    let sent = layouts_sent_for_a_change(layout_of_disks(48));
    assert!((47..=5 * 48).contains(&sent), "{sent}");
}

fn assert_each_byte_crosses_once(sites: Sites, are_old_dead: bool) {
    let replacement = Replacement { sites, are_old_dead };
    let cost = replacement.measure();
    // The two runs send slightly different numbers of layouts, so the difference can be below the bytes of the bodies.
    let allowed = cost.missed_bytes * 9 / 10..=crossed_bytes_max(cost.objects, cost.missed_bytes);
    assert!(allowed.contains(&cost.crossed_bytes), "{cost:?}");
}

/// Comparisons leave a new home alone until it is filled, and its second source sends only what differs (rule L5).
#[test]
fn a_dead_witness_is_replaced_with_each_byte_crossing_once() {
    assert_each_byte_crosses_once(Sites::ServersAndWitness, true);
}

#[test]
fn a_drained_site_is_replaced_with_each_byte_crossing_once() {
    assert_each_byte_crosses_once(Sites::ThreeDisksEach, false);
}
