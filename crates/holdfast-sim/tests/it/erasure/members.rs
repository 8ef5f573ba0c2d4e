//! A change of the members moves only the fragments of vacated slots (rule E2), and loses no chunk (rule E8).

use holdfast_core::layout::LayoutEdit::{Drain, Remove};
use holdfast_core::layout::LayoutRefusal;

use super::one_chunk::{
    body, coded, destroy, edit, first_chunk_of, is_at_rest, is_in_place, is_make, is_read, keeps_surviving, on_hosts,
    survives, wait_for_layout, write, write_as,
};
use crate::members::edits;
use crate::small_cluster::{SmallCluster, must_hold, node_at};

/// Removes dead members. Returns whether that is refused, or the chunk is still there.
fn is_removal_harmless(cluster: &mut SmallCluster, at: usize, dead: &[usize]) -> bool {
    dead.iter().for_each(|dead| destroy(cluster, *dead));
    let removals = Vec::from_iter(dead.iter().map(|dead| Remove(node_at(*dead))));
    match cluster.change(at, edits(&removals)) {
        Ok(_) => survives(cluster, 0),
        Err(LayoutRefusal::WouldLoseData(_)) => true,
        Err(other) => panic!("refused for another reason: {other:?}"),
    }
}

#[test]
fn a_drained_member_leaves_a_whole_stripe_behind() {
    let (mut cluster, [a, b, ..]) = coded::<2, 2, 5>(None);
    write(&mut cluster, a);
    edit(&mut cluster, a, Drain(node_at(b)));
    assert!(keeps_surviving(&mut cluster, 2));
    wait_for_layout(&mut cluster, a, is_at_rest);
    assert_eq!(cluster.nodes[a].0.layout().role(node_at(b)), None);
    assert!(is_in_place(&cluster, a) && is_read(&mut cluster, a));
}

#[test]
fn a_drain_moves_only_the_fragments_of_the_leaving_member() {
    must_hold(coded::<2, 2, 5>(None), |cluster, [a, b, ..]| {
        (0..32).for_each(|part| write_as(cluster, a, first_chunk_of(part), body()));
        let leaving = cluster.nodes[a].1.pieces().count() as u64;
        edit(cluster, b, Drain(node_at(a)));
        wait_for_layout(cluster, b, is_at_rest);
        let made = cluster.nodes.iter().map(|(node, _)| node.piece_stats().pieces_made);
        made.sum::<u64>() == leaving
    });
}

#[test]
fn the_fragment_of_a_removed_member_is_rebuilt() {
    let (mut cluster, [a, b, c, _]) = coded::<2, 1, 4>(None);
    write(&mut cluster, a);
    for dead in [a, b] {
        destroy(&mut cluster, dead);
        edit(&mut cluster, c, Remove(node_at(dead)));
        wait_for_layout(&mut cluster, c, is_at_rest);
        assert!(is_in_place(&cluster, c) && is_read(&mut cluster, c));
    }
}

/// The new home of the first dead member's fragment is slow, and the other homes have nothing to drop.
#[test]
fn a_second_dead_member_stays_while_a_fragment_of_the_first_is_missing() {
    must_hold(coded::<2, 1, 4>(None), |cluster, [a, b, c, _]| {
        write(cluster, a);
        cluster.delay(|_, _, message| is_make(message));
        destroy(cluster, c);
        edit(cluster, a, Remove(node_at(c)));
        cluster.pass_ms(40_000);
        is_removal_harmless(cluster, a, &[b])
    });
}

/// The two members of a host never both hold a copy, but they hold two of the four fragments of 3+1.
#[test]
fn a_removal_counts_the_homes_of_all_fragments() {
    must_hold(on_hosts::<3, 1, 5, 3>(None), |cluster, [a, b, c, d, _]| {
        write(cluster, a);
        let neighbour = [a, b, c].into_iter().find(|home| home % 3 == d % 3);
        // The node at index 2 has a host to itself.
        is_removal_harmless(cluster, 2, &[neighbour.expect("copies lie on all hosts"), d])
    });
}
