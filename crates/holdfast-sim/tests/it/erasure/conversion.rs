//! A bucket converts while it serves, and a conversion ends only when every piece is in its place (rule E9).

use holdfast_core::layout::LayoutEdit::{Cancel, CancelConversion, Drain};
use holdfast_core::types::erasure::Piece;
use holdfast_core::wire::layout_message::LayoutRequest;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::{Answer, ReadChunk, Request};

use super::one_chunk::{
    blind_read, body, coded, convert, copied, edit, first_chunk_of, happens, holdings, is_at_rest, is_in_place,
    is_make, is_write, keeps_surviving, survives, wait_for_layout, write, write_as,
};
use crate::small_cluster::{SmallCluster, must_hold, node_at};

const CHUNKS: u128 = 40;

fn pieces_count(cluster: &SmallCluster) -> u128 {
    cluster.nodes.iter().flat_map(|(_, store)| store.pieces()).count() as u128
}

#[test]
fn chunks_are_read_while_they_convert_to_a_code_to_another_and_back() {
    let (mut cluster, _) = copied::<5>(None);
    (0..CHUNKS).for_each(|part| write_as(&mut cluster, 0, first_chunk_of(part), body()));
    write(&mut cluster, 0);
    let chunks_count = pieces_count(&cluster) / 3;
    for (k, m, width) in [(2, 2, 4), (3, 2, 5), (0, 0, 3)] {
        convert(&mut cluster, 0, k, m);
        for reads in 0.. {
            let read = ReadChunk {
                id: first_chunk_of(reads % CHUNKS),
                chunk_length: (reads % 3 > 0).then_some(body().len() as u32),
                ..blind_read()
            };
            let answer = cluster.ask((reads % 7 % 5) as usize, Request::ReadChunk(read));
            assert_eq!(answer, Answer::ChunkRead(body()));
            assert!(survives(&cluster, 2) && reads < 10_000);
            if is_at_rest(cluster.nodes[0].0.layout()) {
                break;
            }
            cluster.pass_to_next_timer();
        }
        assert!(is_in_place(&cluster, 0));
        assert_eq!(pieces_count(&cluster), chunks_count * width);
    }
}

#[test]
fn a_conversion_that_a_full_disk_holds_up_is_cancelled() {
    let (mut cluster, [a, .., d]) = copied::<4>(None);
    write(&mut cluster, a);
    cluster.nodes[d].1.set_full(true);
    convert(&mut cluster, a, 2, 2);
    assert!(keeps_surviving(&mut cluster, 2));
    assert_eq!(pieces_count(&cluster), 6, "three copies and three fragments");
    edit(&mut cluster, a, CancelConversion);
    wait_for_layout(&mut cluster, a, is_at_rest);
    assert_eq!(holdings(&cluster).concat(), [Piece::Copy; 3]);
}

/// Writes in a joint layout reach its new homes, also in partitions that the conversion never comes to.
#[test]
fn a_change_of_members_that_is_cancelled_during_a_step_leaves_no_copies_behind() {
    let (mut cluster, [a, b, ..]) = copied::<5>(None);
    write(&mut cluster, a);
    let is_filling = |message: &Message| matches!(message, Message::Layout { ask, .. } if matches!(**ask, LayoutRequest::Digests(..)));
    cluster.delay(move |_, _, message| is_make(message) || is_filling(message));
    convert(&mut cluster, a, 2, 2);
    edit(&mut cluster, a, Drain(node_at(b)));
    (0..CHUNKS).for_each(|part| write_as(&mut cluster, a, first_chunk_of(1_000 + part), body()));
    edit(&mut cluster, a, Cancel);
    edit(&mut cluster, a, CancelConversion);
    cluster.end_delays();
    wait_for_layout(&mut cluster, a, is_at_rest);
    cluster.pass_ms(30_000);
    assert_eq!(pieces_count(&cluster), 3 * (CHUNKS + 1));
}

/// Lets a slow member go on after a while. Returns whether the chunk is in its place when the conversion has ended.
fn ends_in_place(cluster: &mut SmallCluster, at: usize, go_on: fn(&mut SmallCluster)) -> bool {
    happens(cluster, 20_000, |cluster| is_at_rest(cluster.nodes[at].0.layout()));
    go_on(cluster);
    wait_for_layout(cluster, at, is_at_rest);
    is_in_place(cluster, at)
}

#[test]
fn a_step_waits_for_a_slow_home() {
    must_hold(copied::<4>(None), |cluster, [a, .., d]| {
        write(cluster, a);
        cluster.delay(move |_, to, message| to == d && is_make(message));
        convert(cluster, a, 2, 2);
        ends_in_place(cluster, a, SmallCluster::end_delays)
    });
}

/// A walk cannot see the fragment yet, and no worklist names it, because it was no stray when it was sent.
#[test]
fn a_step_waits_for_a_fragment_that_is_on_its_way_to_a_disk() {
    must_hold(coded::<2, 2, 4>(None), |cluster, [a, .., d]| {
        cluster.stall_chunks(d, is_write);
        write(cluster, a);
        convert(cluster, a, 0, 0);
        ends_in_place(cluster, a, SmallCluster::resume_chunks)
    });
}
