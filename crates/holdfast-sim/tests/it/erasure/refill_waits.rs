//! A refill waits for the hints whose other copy may have been lost, and names their holder (rule E8).

use holdfast_core::types::comparison::{ComparisonObstacle, ComparisonReason, ComparisonState};
use holdfast_core::types::member::facts::Trust;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::piece_message::PieceRequest;
use holdfast_store::MemoryStore;

use super::one_chunk::{comparing_with, happens, is_in_place, piece_request, survives, wait_for, write, write_copies};
use crate::members::MINUTE_MS;
use crate::one_key::{must_put, roles, sloppy_value, stored};
use crate::small_cluster::{SmallCluster, must_hold, node_at};

fn is_report(message: &Message) -> bool {
    piece_request(message) == Some(&PieceRequest::Compared)
}

/// Whether a message brings a home a chunk, or asks the home to fetch it.
fn is_delivery(message: &Message) -> bool {
    matches!(message, Message::WriteChunk { .. }) || matches!(piece_request(message), Some(PieceRequest::Make(..)))
}

fn awaits_deliveries(cluster: &SmallCluster, at: usize, wiped: usize, holder: usize) -> bool {
    let blocked = ComparisonState::Blocked(ComparisonObstacle::Deliveries(node_at(holder)));
    cluster.comparison(at, wiped, ComparisonReason::MemberRefill) == Some(blocked)
}

fn ends(cluster: &mut SmallCluster, wiped: usize) -> bool {
    happens(cluster, 6 * MINUTE_MS, |cluster| {
        let node = &cluster.nodes[wiped].0;
        node.trust() == Trust::Sound && node.refill_awaits().is_none()
    })
}

/// A refill takes days. Any hint that got stuck meanwhile kept it from ending.
#[test]
fn a_later_hint_holds_up_only_the_refill_after_a_later_loss() {
    must_hold(comparing_with::<0, 0, 4>(), |cluster, [a, b, c, stand_in]| {
        cluster.loses = |_, _, message| is_report(message);
        cluster.wipe(a, true);
        assert!(!ends(cluster, a));
        cluster.part(b, c);
        cluster.part(stand_in, c);
        write(cluster, b);
        cluster.pass_ms(10_000);
        cluster.loses = |_, _, _| false;
        let has_ended = ends(cluster, a);

        cluster.wipe(a, true);
        assert!(!ends(cluster, a));
        assert!(awaits_deliveries(cluster, b, a, stand_in));
        cluster.join(stand_in, c);
        cluster.join(b, c);
        assert!(ends(cluster, a));
        has_ended
    });
}

/// The stand-in is cut off before it can gossip its hint. The refill must not end by the other homes' comparisons,
/// because the chunk reaches them only afterwards.
#[test]
fn a_hint_counts_although_its_holder_was_away_after_the_loss() {
    must_hold(comparing_with::<0, 0, 4>(), |cluster, [a, b, c, stand_in]| {
        cluster.isolate(b);
        cluster.isolate(c);
        write(cluster, a);
        cluster.loses = |_, _, message| is_report(message) || is_delivery(message);
        cluster.isolate(stand_in);
        cluster.nodes[a].1 = MemoryStore::new();
        cluster.start_alone(a, true);
        for (one, other) in [(a, b), (a, c), (b, c)] {
            cluster.join(one, other);
        }
        cluster.pass_ms(3 * MINUTE_MS);
        assert_eq!(cluster.nodes[a].0.refill_awaits(), Some(node_at(stand_in)));
        [a, b, c].into_iter().for_each(|home| cluster.join(stand_in, home));
        cluster.pass_ms(2 * MINUTE_MS);
        assert!(!survives(cluster, 1));
        // The hint has become a row of the worklist, which keeps the stand-in from reporting its comparison.
        cluster.loses = |_, _, message| is_delivery(message);
        assert!(!ends(cluster, a));
        assert_eq!(cluster.nodes[a].0.refill_awaits(), Some(node_at(stand_in)));
        cluster.loses = |_, _, _| false;
        ends(cluster, a) && survives(cluster, 2)
    });
}

/// The record lay on the lost disk and in a hint, which reaches another home only after the rows were copied from there.
/// The refill ended without the record, so the budget counted a copy that only the next rotation made.
#[test]
fn a_refill_includes_a_record_that_a_hint_brings_to_another_home() {
    let cluster = SmallCluster::configured(4, None, |config| config.compare_every_ms = 60 * MINUTE_MS);
    must_hold((cluster, roles()), |cluster, [a, b, c, stand_in]| {
        cluster.isolate(b);
        cluster.isolate(c);
        must_put(cluster, 1, a, sloppy_value("acknowledged", 2));
        cluster.nodes[a].1 = MemoryStore::new();
        cluster.start_alone(a, true);
        for (one, other) in [(a, b), (a, c), (b, c), (a, stand_in)] {
            cluster.join(one, other);
        }
        cluster.pass_ms(5 * MINUTE_MS);
        assert_eq!(cluster.nodes[a].0.trust(), Trust::Sound);
        assert!(stored(cluster, a, "k").is_none());
        cluster.join(stand_in, b);
        cluster.join(stand_in, c);
        ends(cluster, a) && stored(cluster, a, "k").is_some()
    });
}

/// A member that failed after its report was skipped, although only it may have a record of the lost disk. The refill
/// ended, so that member could be removed without `--give-up`.
#[test]
fn a_refill_awaits_a_member_that_fails_before_the_last_comparison() {
    must_hold((SmallCluster::new(4), roles()), |cluster, [a, b, c, stand_in]| {
        cluster.loses = |_, _, message| is_report(message);
        cluster.wipe(a, true);
        cluster.pass_ms(5 * MINUTE_MS);
        cluster.delay(move |from, to, message| (from, to) == (a, b) && matches!(message, Message::Compare { .. }));
        cluster.loses = |_, _, _| false;
        assert!(!ends(cluster, a));
        cluster.isolate(b);
        cluster.end_delays();
        let has_waited = !ends(cluster, a) && cluster.nodes[a].0.refill_awaits() == Some(node_at(b));
        [a, c, stand_in].into_iter().for_each(|other| cluster.join(b, other));
        has_waited && ends(cluster, a)
    });
}

/// The last comparison of records must not wait for a member that only lacks room for this node's records.
#[test]
fn a_full_member_that_has_missed_a_write_does_not_prolong_a_refill() {
    must_hold((SmallCluster::new(4), roles()), |cluster, [a, b, c, _]| {
        cluster.loses = |_, _, message| is_report(message);
        cluster.wipe(a, true);
        cluster.pass_ms(5 * MINUTE_MS);
        cluster.nodes[c].1.exhaust();
        must_put(cluster, 1, b, sloppy_value("acknowledged", 2));
        assert!(cluster.nodes[a].0.refill_awaits().is_some());
        cluster.loses = |_, _, _| false;
        ends(cluster, a) && stored(cluster, a, "k").is_some() && stored(cluster, c, "k").is_none()
    });
}

/// A home that abstains confirms nothing, so the pauses between passes grew to a minute. The refill of pieces then
/// waited for the next pass, although the home had long been ready.
#[test]
fn a_listed_chunk_is_offered_as_soon_as_its_home_stops_abstaining() {
    for wait_ms in [5_000, 20_000, 35_000] {
        let (mut cluster, [a, b, _]) = comparing_with::<2, 1, 3>();
        cluster.loses = |_, _, message| matches!(message, Message::Compare { .. });
        cluster.wipe(a, true);
        write_copies(&mut cluster, b);
        cluster.pass_ms(5 * MINUTE_MS + wait_ms);
        assert!(!is_in_place(&cluster, b));
        cluster.loses = |_, _, _| false;
        wait_for(&mut cluster, |cluster| cluster.nodes[a].0.trust() == Trust::Sound);
        assert!(
            happens(&mut cluster, 5_000, |cluster| is_in_place(cluster, b)),
            "{wait_ms}"
        );
    }
}
