//! An acknowledged write survives what W copies survive, as fragments or as copies (rule E3).

use holdfast_core::layout::LayoutEdit::Drain;
use holdfast_core::types::erasure::Piece;
use holdfast_core::types::planted::Planted;
use holdfast_core::wire::layout_message::LayoutRequest;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::piece_message::PieceRequest;
use holdfast_core::wire::request::Answer;

use super::one_chunk::{
    BLOCK_BYTES, body, chunk, coded, copied, destroy, edit, holdings, is_in_place, is_make, is_read, on_hosts,
    piece_request, pieces, survives, survives_loss_of, wait_for, wait_for_layout, write, write_as, write_request,
};
use crate::planted::holds_only_without;
use crate::small_cluster::{SmallCluster, must_hold, node_at};

fn is_body(message: &Message) -> bool {
    matches!(message, Message::WriteChunk { .. }) || matches!(piece_request(message), Some(PieceRequest::Write(..)))
}

#[test]
fn a_write_gives_each_home_its_fragment_and_nothing_else() {
    let (mut cluster, [.., outsider]) = coded::<4, 2, 7>(None);
    write(&mut cluster, outsider);
    assert!(is_in_place(&cluster, outsider) && survives(&cluster, 2));
    let stored = cluster.nodes.iter().flat_map(|(_, store)| store.pieces());
    let bytes: usize = stored.map(|stored| stored.body.bytes.len()).sum();
    assert_eq!(bytes, body().len() + 4 * BLOCK_BYTES as usize);
    let stats = cluster.nodes[outsider].0.piece_stats();
    assert_eq!((stats.coded_writes, stats.fallback_writes), (1, 0));
}

/// The homes' five seconds began before the encoding, so a starved CPU made writes fall back to copies.
#[test]
fn the_timeout_of_the_homes_begins_after_the_encoding_and_ends_by_half_of_the_deadline() {
    for (encoding_ms, homes_ms, fallbacks) in [
        (4_000, 4_900, 0),
        (4_000, 5_100, 1),
        (9_000, 0, 0),
        (13_000, 1_900, 0),
        (13_000, 2_500, 1),
        (15_500, 0, 1),
    ] {
        let (mut cluster, [a, _, _, d]) = on_hosts::<2, 2, 4, 2>(None);
        (cluster.deadline_ms, cluster.held_codings) = (30_000, Some(Vec::new()));
        // On two hosts, the quorum needs every fragment.
        cluster.delay(move |_, to, message| to == d && is_body(message));
        cluster.begin(7, a, write_request(chunk(), body()));
        cluster.pass_ms(encoding_ms);
        let encoded = cluster.held_codings.take().unwrap().remove(0);
        cluster.feed(a, encoded);
        // A repair makes the late home send messages. A silent one would be given up much sooner (rule Q2).
        cluster.pass_ms(1);
        cluster.repair(d);
        cluster.pass_ms(homes_ms);
        cluster.end_delays();
        assert_eq!(cluster.answer(), Answer::ChunkWritten);
        let stats = cluster.nodes[a].0.piece_stats();
        assert_eq!(stats.fallback_writes, fallbacks, "{encoding_ms} ms, then {homes_ms} ms");
    }
}

#[test]
fn a_chunk_of_fewer_than_k_blocks_keeps_its_copies() {
    let (mut cluster, [a, b, c, d]) = coded::<2, 2, 4>(None);
    write_as(&mut cluster, d, chunk(), body().slice(..2 * BLOCK_BYTES as usize - 1));
    cluster.pass_ms(10_000);
    assert!([a, b, c].iter().all(|home| pieces(&cluster, *home) == [Piece::Copy]));
    assert_eq!(pieces(&cluster, d), []);
    assert_eq!(cluster.nodes[a].0.piece_stats().strays, 0);
}

#[test]
fn a_home_that_missed_its_fragment_makes_it_when_it_returns() {
    let (mut cluster, [a, b, c, d]) = coded::<2, 2, 4>(None);
    cluster.isolate(b);
    write(&mut cluster, a);
    assert!(!holdings(&cluster).concat().contains(&Piece::Copy));
    cluster.pass_ms(10_000);
    [a, c, d].into_iter().for_each(|other| cluster.join(b, other));
    wait_for(&mut cluster, |cluster| is_in_place(cluster, a));
}

#[test]
fn stand_ins_take_the_copies_that_the_disks_of_homes_fail_to_write() {
    for found in [copied::<5>, coded::<3, 2, 5>] {
        for coordinator_rank in [0, 2, 4] {
            let (mut cluster, ranks) = found(None);
            cluster.failing_chunks = ranks[..2].to_vec();
            write(&mut cluster, ranks[coordinator_rank]);
            assert!(survives(&cluster, 1));
        }
    }
}

#[test]
fn a_stand_in_whose_disk_fails_the_write_is_replaced() {
    let (mut cluster, [a, b, c, d, e, f]) = copied::<6>(None);
    [b, c].into_iter().for_each(|home| cluster.isolate(home));
    cluster.failing_chunks = vec![d, e];
    write(&mut cluster, a);
    assert_eq!(pieces(&cluster, f), [Piece::Copy]);
}

/// The worklist is on disk, so the conversion follows although both holders restart.
#[test]
fn a_minority_writes_copies_that_become_fragments_when_the_homes_return() {
    let (mut cluster, [a, b, c, d, e]) = coded::<3, 2, 5>(None);
    [a, b, c].into_iter().for_each(|home| cluster.isolate(home));
    write(&mut cluster, d);
    assert!(survives(&cluster, 1) && is_read(&mut cluster, e));
    assert_eq!(cluster.nodes[d].0.piece_stats().fallback_writes, 1);
    cluster.pass_ms(10_000);
    for holder in [d, e] {
        assert!(pieces(&cluster, holder).contains(&Piece::Copy));
        assert!(cluster.nodes[holder].0.hints().is_empty());
        assert_eq!(cluster.nodes[holder].0.piece_stats().strays, 1);
    }
    [d, e, a, b, c].into_iter().for_each(|node| cluster.restart(node));
    let has_strays = |cluster: &SmallCluster| cluster.nodes.iter().any(|(node, _)| node.piece_stats().strays > 0);
    wait_for(&mut cluster, |cluster| is_in_place(cluster, a) && !has_strays(cluster));
    [d, e].into_iter().for_each(|holder| destroy(&mut cluster, holder));
    assert!(is_read(&mut cluster, a));
}

/// Two of four homes hear nothing of the write, so exactly k fragments are synced.
#[test]
fn k_fragments_are_no_quorum_and_count_for_no_copies() {
    for fault in [Planted::AckAtK, Planted::FragmentsCountAsCopies] {
        holds_only_without(fault, coded::<2, 2, 4>, |cluster, [a, _, c, d]| {
            cluster.delay(move |_, to, message| [c, d].contains(&to) && is_body(message));
            write(cluster, a);
            survives(cluster, 1)
        });
    }
}

/// The stripe survives the loss of either host, but three of its fragments do not.
#[test]
fn the_counted_fragments_survive_the_loss_of_a_host() {
    let fault = Planted::FragmentsCountedWithoutHosts;
    holds_only_without(fault, on_hosts::<2, 2, 4, 2>, |cluster, [a, .., d]| {
        cluster.delay(move |_, to, message| to == d && is_body(message));
        write(cluster, a);
        (0..2).all(|host| survives_loss_of(cluster, |at| at % 2 == host))
    });
}

/// The coordinator is a spare that has missed a drain. It sends a fragment to the leaving member, which has
/// handed over already and would take the fragment along.
#[test]
fn a_coordinator_with_an_older_layout_writes_to_the_new_homes() {
    must_hold(coded::<2, 1, 4>(None), |cluster, [a, b, ..]| {
        let spare = cluster.nodes.len();
        cluster.add_spare();
        cluster.pass_ms(5_000);
        let is_news = move |to, message: &Message| to == spare && matches!(message, Message::Layout { .. });
        cluster.delay(move |_, to, message| is_news(to, message));
        edit(cluster, a, Drain(node_at(b)));
        wait_for_layout(cluster, a, |layout| layout.is_moving_chunks());

        // The layout without the drained member is not chosen before the write has ended.
        let is_vote = |message: &Message| matches!(message, Message::Layout { ask, .. } if matches!(**ask, LayoutRequest::Prepare(_)));
        cluster.delay(move |_, to, message| is_vote(message) || is_news(to, message));
        wait_for(cluster, |cluster| {
            cluster.delayed.iter().any(|(.., envelope)| is_vote(&envelope.message))
        });
        cluster.delay(move |_, _, message| is_vote(message) || is_make(message));
        write(cluster, spare);
        cluster.delay(|_, _, message| is_make(message));
        wait_for_layout(cluster, a, |layout| layout.role(node_at(b)).is_none());
        destroy(cluster, b);
        survives(cluster, 1)
    });
}

#[test]
fn parity_that_fails_its_test_is_not_stored() {
    holds_only_without(Planted::ParityUntested, coded::<2, 2, 4>, |cluster, [a, b, c, _]| {
        cluster.has_faulty_codec = true;
        write(cluster, a);
        cluster.has_faulty_codec = false;
        wait_for(cluster, |cluster| is_in_place(cluster, a));
        [a, b].into_iter().for_each(|home| destroy(cluster, home));
        is_read(cluster, c)
    });
}
