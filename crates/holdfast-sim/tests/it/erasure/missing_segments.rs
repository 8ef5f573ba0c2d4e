//! A member whose start finds a segment missing keeps its rows, and refills its pieces (rules R2, E8).

use holdfast_core::types::member::facts::Trust;
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::layout_message::LayoutReply;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::Answer;
use holdfast_sim::damaged_store::lose_pieces;
use holdfast_store::memory::MemoryPiece;

use super::budget::rack;
use super::one_chunk::{
    PARTITION, body, chunk, coded, commit, convert, copied, happens, is_in_place, is_make, is_write, survives,
    wait_for, write, write_request,
};
use crate::members::MINUTE_MS;
use crate::planted::holds_only_without;
use crate::small_cluster::SmallCluster;

fn restart_without_pieces(cluster: &mut SmallCluster, at: usize) {
    cluster.stop(at);
    let store = &mut cluster.nodes[at].1;
    let lost = Vec::from_iter(store.pieces().map(MemoryPiece::id));
    lose_pieces(store, &lost, cluster.fault);
    cluster.restart(at);
}

fn disks_to_lose(cluster: &SmallCluster, at: usize) -> usize {
    cluster.nodes[at].0.budget().durable_disks
}

/// One of six disks with 4+2 lost its segment file. The status still said "Can lose 2 disks", and that loss took every object.
#[test]
fn a_missing_segment_lowers_the_budget_until_its_pieces_are_back() {
    let setting = rack::<4, 6, 1, 0>;
    holds_only_without(Planted::MissingSegmentUnnoticed, setting, |cluster, [a, b, ..]| {
        write(cluster, a);
        commit(cluster, a);
        cluster.delay(|_, _, message| is_make(message));
        restart_without_pieces(cluster, a);
        cluster.pass_ms(10_000);
        assert_eq!(cluster.nodes[a].0.trust(), Trust::Sound);
        let is_lowered = [a, b].map(|at| disks_to_lose(cluster, at)) == [1, 1];
        cluster.end_delays();
        is_lowered && happens(cluster, 3 * MINUTE_MS, |cluster| disks_to_lose(cluster, b) == 2) && survives(cluster, 2)
    });
}

/// The refill ended while the write's other copy was still on its way to a disk. The write then counted the lost copy.
#[test]
fn a_refill_waits_for_a_write_that_the_lost_segment_has_confirmed() {
    let (mut cluster, [a, b, c]) = copied::<3>(None);
    cluster.delay(move |_, to, message| to == c && matches!(message, Message::WriteChunk { .. }));
    cluster.stall_chunks(a, is_write);
    cluster.begin(1, a, write_request(chunk(), body()));
    restart_without_pieces(&mut cluster, b);
    cluster.pass_ms(8_000);
    cluster.resume_chunks();
    assert_eq!(cluster.answer(), Answer::ChunkWritten);
    assert!(!survives(&cluster, 1) && disks_to_lose(&cluster, a) == 0);
    assert!(happens(&mut cluster, 5 * MINUTE_MS, |cluster| disks_to_lose(
        cluster, a
    ) == 1));
    assert!(survives(&cluster, 1));
}

/// The members compare at once when the disk returns, before gossip says that it is refilling. Such comparisons skip
/// the step of a conversion.
#[test]
fn a_comparison_that_skips_the_step_of_a_conversion_ends_no_refill() {
    let (mut cluster, [a, b, c, _]) = coded::<2, 2, 4>(None);
    write(&mut cluster, a);
    convert(&mut cluster, b, 2, 1);
    // One member's report never arrives, so the step stays open although all members have handed over.
    cluster.delay(move |from, _, message| match message {
        Message::LayoutReply { result, .. } => from == c && matches!(result, Ok(LayoutReply::Report(_))),
        _ => false,
    });
    wait_for(&mut cluster, |cluster| is_in_place(cluster, b));
    cluster.pass_ms(10_000);
    restart_without_pieces(&mut cluster, a);
    cluster.pass_ms(3 * MINUTE_MS);
    assert!(cluster.nodes[b].0.layout().is_converting_in(PARTITION));
    assert!(is_in_place(&cluster, b));
    assert_eq!(disks_to_lose(&cluster, b), 1);
}
