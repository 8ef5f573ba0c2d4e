//! A read asks only the homes that it needs, does without m of them, and never returns wrong bytes (rule E4).

use bytes::Bytes;
use holdfast_core::types::erasure::PieceId;
use holdfast_core::types::event::ClusterEvent;
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::request::{Answer, ReadFault, Request};

use super::one_chunk::{
    CHUNK_BYTES, blind_read, body, coded, convert, fragment, happens, is_read, pieces, read_range, wait_for, write,
};
use crate::planted::holds_only_without;
use crate::small_cluster::SmallCluster;

fn bytes_of(cluster: &SmallCluster, at: usize, id: PieceId) -> Bytes {
    cluster.nodes[at].1.piece(id).expect("a piece").body.bytes.clone()
}

/// Makes a piece wrong under valid checksums, and returns its right bytes.
pub(super) fn forge(cluster: &mut SmallCluster, at: usize, id: PieceId) -> Bytes {
    let right = bytes_of(cluster, at, id);
    let wrong = right.iter().map(|byte| !byte).collect();
    assert!(cluster.nodes[at].1.forge_piece(id, wrong));
    right
}

#[test]
fn a_healthy_read_asks_only_the_homes_of_its_range() {
    let (mut cluster, [a, b, c, d, .., reader]) = coded::<4, 2, 7>(None);
    write(&mut cluster, reader);
    for (from, to, homes) in [
        (0, 16, &[a][..]),
        (17, 19, &[b]),
        (31, 33, &[b, c]),
        (60, 61, &[d]),
        (0, 61, &[a, b, c, d]),
    ] {
        cluster.asked_for_pieces.clear();
        let answer = read_range(&mut cluster, reader, from, to - from);
        assert_eq!(answer, Answer::ChunkRead(body().slice(from as usize..to as usize)));
        assert_eq!(cluster.asked_for_pieces, homes, "{from}..{to}");
    }
    assert_eq!(cluster.nodes[reader].0.piece_stats().degraded_reads, 0);
    let answer = cluster.ask(reader, Request::ReadChunk(blind_read()));
    assert_eq!(answer, Answer::ChunkRead(body()));
}

#[test]
fn every_range_is_read_without_any_two_homes() {
    let (mut cluster, [homes @ .., reader]) = coded::<3, 2, 6>(None);
    write(&mut cluster, reader);
    for (first, second) in (0..5).flat_map(|first| (0..first).map(move |second| (first, second))) {
        let away = [homes[first], homes[second]];
        away.into_iter().for_each(|home| cluster.part(reader, home));
        for (from, length) in (0..CHUNK_BYTES)
            .step_by(5)
            .flat_map(|from| [(from, 1), (from, 27), (from, 99)])
        {
            let expected = body().slice(from as usize..CHUNK_BYTES.min(from + length) as usize);
            let answer = read_range(&mut cluster, reader, from, length);
            assert_eq!(answer, Answer::ChunkRead(expected), "without {first} and {second}");
        }
        away.into_iter().for_each(|home| cluster.join(reader, home));
    }
    assert!(cluster.nodes[reader].0.piece_stats().degraded_reads > 0);

    homes[..3].iter().for_each(|home| cluster.part(reader, *home));
    let answer = read_range(&mut cluster, reader, 0, 1);
    let is_unavailable = matches!(&answer, Answer::ReadFailed(ReadFault::Unavailable { down, .. }) if down.len() == 3);
    assert!(is_unavailable, "{answer:?}");
}

#[test]
fn a_silent_home_delays_a_read_by_less_than_a_second() {
    let (mut cluster, [a, .., reader]) = coded::<2, 1, 4>(None);
    write(&mut cluster, reader);
    cluster.freeze(a);
    let begun_ms = cluster.passed_ms();
    assert!(is_read(&mut cluster, reader));
    assert!(cluster.passed_ms() - begun_ms < 1_000);
}

#[test]
fn wrong_parity_is_passed_over_and_made_again() {
    let fault = Planted::RebuiltBlockUnchecked;
    holds_only_without(fault, coded::<2, 2, 5>, |cluster, [a, _, c, _, reader]| {
        write(cluster, reader);
        let parity = fragment(2, 2, 2);
        let right = forge(cluster, c, parity);
        cluster.isolate(a);
        if !is_read(cluster, reader) {
            return false;
        }
        assert_eq!(cluster.nodes[reader].0.piece_stats().mismatches, 1);
        wait_for(cluster, |cluster| bytes_of(cluster, c, parity) == right);
        true
    });
}

#[test]
fn a_read_fails_if_the_only_parity_is_wrong() {
    let (mut cluster, [a, _, c, reader]) = coded::<2, 1, 4>(None);
    write(&mut cluster, reader);
    forge(&mut cluster, c, fragment(2, 1, 2));
    assert!(cluster.nodes[a].1.corrupt_piece(fragment(2, 1, 0)));
    let answer = read_range(&mut cluster, reader, 0, CHUNK_BYTES);
    assert_eq!(answer, Answer::ReadFailed(ReadFault::Damaged));
    cluster.pass_ms(10_000);
    assert_eq!(pieces(&cluster, a), [], "no fragment is made from wrong parity");
}

#[test]
fn fragments_with_different_checksums_are_not_combined() {
    holds_only_without(Planted::ListsCombined, coded::<2, 2, 5>, |cluster, [a, .., reader]| {
        write(cluster, reader);
        forge(cluster, a, fragment(2, 2, 0));
        let is_alarm = |event: &ClusterEvent| matches!(event, ClusterEvent::PiecesDiffer { .. });
        is_read(cluster, reader) && cluster.events.iter().any(is_alarm)
    });
}

/// The fragment that differs may be the right one, so it outlasts a conversion.
#[test]
fn copies_with_other_checksums_do_not_confirm_a_fragment() {
    holds_only_without(Planted::ListsCombined, coded::<2, 2, 4>, |cluster, [a, .., d]| {
        write(cluster, a);
        let differing = fragment(2, 2, 0);
        forge(cluster, a, differing);
        convert(cluster, d, 0, 0);
        !happens(cluster, 10_000, |cluster| !cluster.nodes[a].1.has_piece(differing))
    });
}
