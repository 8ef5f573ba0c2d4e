//! Homes make the fragments that they have lost (rule E5), and collection removes every piece (rule D10).

use holdfast_core::layout::{LayoutChange, LayoutEdit};
use holdfast_core::types::erasure::Piece;
use holdfast_core::types::member::facts::{PieceFacts, Trust};
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::layout_message::LayoutReply;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::{Put, PutValue};
use holdfast_store::memory::StoreEvent;

use super::one_chunk::{
    PARTITION, coded, commit, comparing, convert, copied, destroy, erase, fragment, happens, holdings, is_in_place,
    is_make, is_read, pieces, wait_for, write,
};
use crate::members::{MINUTE_MS, edits};
use crate::one_key::{must_put, sloppy_value, stored};
use crate::planted::holds_only_without;
use crate::small_cluster::{SCRUB_EVERY_MS, SmallCluster, key, must_hold, node_at};

/// What one node has heard of another's pieces.
fn told(cluster: &SmallCluster, at: usize, of: usize) -> PieceFacts {
    let views = cluster.nodes[at].0.members(cluster.now_at(at));
    let view = views.into_iter().find(|view| view.node == node_at(of));
    view.and_then(|view| view.facts).expect("heard of").pieces
}

/// Wipes a disk, and waits until it answers for its rows again.
fn lose_disk(cluster: &mut SmallCluster, lost: usize) {
    cluster.wipe(lost, true);
    let is_sound = |cluster: &SmallCluster| cluster.nodes[lost].0.trust() == Trust::Sound;
    assert!(happens(cluster, 5 * MINUTE_MS, is_sound));
    cluster.pass_ms(5_000);
}

fn is_refilled(cluster: &mut SmallCluster, at: usize, lost: usize) -> bool {
    happens(cluster, 5 * MINUTE_MS, |cluster| !told(cluster, at, lost).is_refilling)
}

#[test]
fn a_lost_disk_is_refilling_until_it_has_its_fragment_again() {
    let (mut cluster, [a, b, c, d]) = comparing::<2, 2, 4>();
    write(&mut cluster, a);
    for lost in [a, d] {
        cluster.delay(|_, _, message| is_make(message));
        lose_disk(&mut cluster, lost);
        assert!(told(&cluster, b, lost).is_refilling && pieces(&cluster, lost).is_empty());
        cluster.end_delays();
        assert!(is_refilled(&mut cluster, b, lost) && is_in_place(&cluster, b));
    }
    [b, c].into_iter().for_each(|home| destroy(&mut cluster, home));
    assert!(is_read(&mut cluster, a));
}

/// One member's report never arrives, so the step stays open although all members have handed over.
#[test]
fn a_refill_covers_the_step_of_a_conversion() {
    let (mut cluster, [a, b, c, _]) = comparing::<2, 2, 4>();
    write(&mut cluster, a);
    convert(&mut cluster, b, 2, 1);
    cluster.delay(move |from, _, message| match message {
        Message::LayoutReply { result, .. } => from == c && matches!(result, Ok(LayoutReply::Report(_))),
        _ => false,
    });
    wait_for(&mut cluster, |cluster| is_in_place(cluster, b));
    lose_disk(&mut cluster, a);
    assert!(is_refilled(&mut cluster, b, a) && is_in_place(&cluster, b));
    assert!(cluster.nodes[b].0.layout().is_converting_in(PARTITION));
}

/// A dead member may hold the missing fragment. Without a name for the chunk, the others still report their comparisons,
/// and the refill awaits only the dead member's records (rule E8).
#[test]
fn a_chunk_out_of_reach_holds_up_a_report_only_if_an_object_names_it() {
    for is_named in [false, true] {
        let (mut cluster, [a, b, c, d, outsider]) = comparing::<2, 2, 5>();
        write(&mut cluster, a);
        if is_named {
            commit(&mut cluster, a);
        }
        cluster.delay(|_, _, message| is_make(message));
        lose_disk(&mut cluster, a);
        [c, d].into_iter().for_each(|home| erase(&mut cluster, home));
        // This member is outside the stripe, so it has finished its comparison. It may still hold a stray.
        cluster.isolate(outsider);
        cluster.end_delays();
        assert!(!is_refilled(&mut cluster, b, a));
        let has_all_reports = cluster.nodes[a].0.refill_awaits() == Some(node_at(outsider));
        assert_eq!(has_all_reports, !is_named);
        if has_all_reports {
            let removal = LayoutChange {
                gives_up: true,
                ..edits(&[LayoutEdit::Remove(node_at(outsider))])
            };
            cluster.change(b, removal).expect("chosen");
            assert!(is_refilled(&mut cluster, b, a));
        }
    }
}

#[test]
fn a_repair_that_has_failed_is_retried_without_another_read() {
    let (mut cluster, [a, b, c, reader]) = comparing::<2, 1, 4>();
    write(&mut cluster, a);
    assert!(cluster.nodes[a].1.corrupt_piece(fragment(2, 1, 0)));
    cluster.isolate(b);
    assert!(!is_read(&mut cluster, reader));
    cluster.pass_ms(5_000);
    [a, c, reader].into_iter().for_each(|other| cluster.join(b, other));
    assert!(happens(&mut cluster, 3 * MINUTE_MS, |cluster| is_in_place(cluster, a)));
}

#[test]
fn a_scrub_repairs_data_and_parity() {
    let (mut cluster, [a, b, c, d]) = coded::<2, 2, 4>(None);
    write(&mut cluster, a);
    assert!(cluster.nodes[b].1.corrupt_piece(fragment(2, 2, 1)));
    assert!(cluster.nodes[d].1.corrupt_piece(fragment(2, 2, 3)));
    assert!(happens(&mut cluster, 2 * SCRUB_EVERY_MS, |cluster| is_in_place(
        cluster, a
    )));
    [a, c].into_iter().for_each(|home| destroy(&mut cluster, home));
    assert!(is_read(&mut cluster, b));
}

#[test]
fn a_read_has_a_damaged_fragment_repaired() {
    let (mut cluster, [a, .., reader]) = coded::<2, 1, 4>(None);
    write(&mut cluster, a);
    assert!(cluster.nodes[a].1.corrupt_piece(fragment(2, 1, 0)));
    assert!(is_read(&mut cluster, reader));
    assert!(happens(&mut cluster, 1_000, |cluster| is_in_place(cluster, a)));
    assert_eq!(cluster.nodes[a].0.piece_stats().missing, 0);
}

/// One home stays away, so the copies of a fallback stay. They must not spread to the home that returns.
#[test]
fn comparisons_do_not_restore_stray_copies() {
    must_hold(coded::<2, 2, 4>(None), |cluster, [a, b, c, d]| {
        [c, d].into_iter().for_each(|home| cluster.isolate(home));
        write(cluster, a);
        cluster.pass_ms(5_000);
        cluster.delay(|_, _, message| is_make(message));
        [a, b].into_iter().for_each(|holder| cluster.join(c, holder));
        assert!(pieces(cluster, a).contains(&Piece::Copy));
        cluster.repair(a);
        !happens(cluster, 20_000, |cluster| pieces(cluster, c).contains(&Piece::Copy))
    });
}

/// One home is full, so the write falls back and its copies stay beside the other homes' fragments.
fn leave_strays(cluster: &mut SmallCluster, [a, b, c]: [usize; 3]) {
    cluster.nodes[c].1.set_full(true);
    write(cluster, a);
    commit(cluster, a);
    wait_for(cluster, |cluster| {
        pieces(cluster, a).len() == 2 && told(cluster, b, a).holds_strays
    });
}

fn deletion_of(name: &str) -> Put {
    Put {
        key: key(name),
        value: PutValue::Deletion,
        ..sloppy_value("", 2)
    }
}

#[test]
fn a_deleted_body_is_collected_with_all_its_strays() {
    holds_only_without(Planted::CollectsWantedOnly, coded::<2, 1, 3>, |cluster, [a, b, c]| {
        leave_strays(cluster, [a, b, c]);
        must_put(cluster, 2, a, deletion_of("k"));
        happens(cluster, 10 * MINUTE_MS, |cluster| {
            holdings(cluster).concat().is_empty() && !told(cluster, b, a).holds_strays
        })
    });
}

/// A member compared its chunks while its slow disk was still removing one, and the others fetched that chunk again.
#[test]
fn a_comparison_offers_no_chunk_that_is_being_collected() {
    let (mut cluster, [a, b, c]) = copied::<3>(None);
    write(&mut cluster, a);
    commit(&mut cluster, a);
    cluster.stall_chunks(a, |event| matches!(event, StoreEvent::ChunksRemoved(..)));
    must_put(&mut cluster, 2, a, deletion_of("k"));
    let is_collected = |cluster: &SmallCluster| [b, c].iter().all(|at| pieces(cluster, *at).is_empty());
    assert!(happens(&mut cluster, 10 * MINUTE_MS, is_collected));
    assert_eq!(pieces(&cluster, a), [Piece::Copy]);
    cluster.repair(a);
    assert!(!happens(&mut cluster, 10_000, |cluster| !is_collected(cluster)));
}

#[test]
fn strays_keep_no_tombstone_from_being_collected() {
    must_hold(coded::<2, 1, 3>(None), |cluster, [a, b, c]| {
        leave_strays(cluster, [a, b, c]);
        must_put(cluster, 2, a, deletion_of("other"));
        assert!(stored(cluster, a, "other").is_some());
        happens(cluster, 10 * MINUTE_MS, |cluster| stored(cluster, a, "other").is_none())
    });
}
