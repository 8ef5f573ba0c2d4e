//! A stand-in owes each home what it has counted for, until it has delivered that or never can
//! (rules H1, H3).

use holdfast_core::types::fingerprint::Digest;
use holdfast_core::types::planted::Planted;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::layout_message::{LayoutReply, LayoutRequest};
use holdfast_core::wire::message::{ComparisonSubject, Message, OpId, RangeRows};

use crate::members::{MINUTE_MS, is_confirm};
use crate::one_key::{
    chunk, damage_chunk, four_nodes, has_chunk, must_put, place, roles, row_of, sloppy_value, write_chunk,
};
use crate::planted::holds_only_without;
use crate::small_cluster::{SmallCluster, must_hold};

/// A stand-in coordinated a write for one home, and then also counted for a second home that did not
/// answer. Its hint named only the first. After the handoff to that home it removed the hint, and an
/// acknowledged write was left on one disk.
#[test]
fn a_hint_names_every_home_that_it_counts_for() {
    must_hold(four_nodes(None), |cluster, [_, b, c, other]| {
        cluster.loses = |_, _, message| matches!(message, Message::Forward { .. });
        cluster.hold(other, b);
        cluster.hold(other, c);
        must_put(cluster, 1, other, sloppy_value("acknowledged", 2));
        cluster.pass_ms(5_000);
        let has = |at, space| row_of(cluster, at, space, &place("k")).is_some();
        (0..4)
            .filter(|at| has(*at, Space::Rows) || has(*at, Space::Hints))
            .count()
            >= 2
    });
}

/// Riak once gave up handoffs that had timed out.
#[test]
fn a_hint_outlasts_handoffs_that_time_out() {
    holds_only_without(Planted::HintGivenUp, four_nodes, |cluster, [a, _, c, other]| {
        cluster.isolate(c);
        must_put(cluster, 1, a, sloppy_value("owed", 3));
        cluster.loses = |_, _, message| matches!(message, Message::Write(_));
        cluster.join(c, other);
        cluster.pass_ms(90_000);
        cluster.loses = |_, _, _| false;
        cluster.pass_ms(90_000);
        row_of(cluster, c, Space::Rows, &place("k")).is_some()
    });
}

/// A home disconnected and reconnected while the handoff waited for a disk read. The delayed `PeerDown` then ended the
/// handoff, and nothing restarted it.
#[test]
fn a_handoff_continues_if_its_home_returns_while_the_disk_hangs() {
    let (mut cluster, [a, _, c, other]) = four_nodes(None);
    cluster.isolate(c);
    write_chunk(&mut cluster, a);
    cluster.hang_reads(other);
    cluster.join(c, other);
    cluster.pass_ms(2_000);
    cluster.part(c, other);
    cluster.join(c, other);
    assert!(!has_chunk(&cluster, c));
    cluster.release_reads();
    cluster.pass_ms(10_000);
    assert!(has_chunk(&cluster, c));
}

/// A stand-in writes the hint for a chunk before the chunk. A handoff in between did not find the
/// chunk, and dropped the hint. The chunk never reached its home.
#[test]
fn a_chunk_that_is_being_written_stays_owed() {
    holds_only_without(
        Planted::ChunkInWritingStruckOff,
        four_nodes,
        |cluster, [a, _, c, other]| {
            cluster.part(a, c);
            cluster.stall_disk(other);
            write_chunk(cluster, a);
            // A repeated message would renew the hint.
            cluster.loses = |_, _, message| matches!(message, Message::WriteChunk { .. });
            cluster.pass_ms(2_000);
            cluster.resume_disk();
            cluster.pass_ms(10_000);
            has_chunk(cluster, c)
        },
    );
}

/// A stand-in's copy of a chunk rotted. It tried to hand the chunk off for ever, and its hint kept
/// all garbage of the partition from being collected (rule G1).
#[test]
fn a_damaged_chunk_is_owed_no_longer() {
    must_hold(four_nodes(None), |cluster, [a, b, c, other]| {
        cluster.isolate(c);
        write_chunk(cluster, a);
        // With an intact copy anywhere, the stand-in would repair its own and deliver it.
        for at in [a, b, other] {
            damage_chunk(cluster, at);
        }
        assert!(!cluster.nodes[other].0.hints().is_empty());
        cluster.join(c, other);
        cluster.pass_ms(10_000);
        cluster.nodes[other].0.hints().is_empty()
    });
}

/// Four nodes that neither compare nor sweep during a story. A sweep would list a stand-in's copy again.
fn without_sweeps() -> (SmallCluster, [usize; 4]) {
    let mut cluster = SmallCluster::new(4);
    cluster.loses_comparisons = true;
    (cluster, roles())
}

/// A hint would keep the garbage of its partition from being collected, which is what a full disk needs (rule G1).
#[test]
fn a_chunk_for_a_full_home_waits_on_the_worklist_and_outlasts_a_power_cut() {
    let (mut cluster, [a, b, c, other]) = without_sweeps();
    cluster.isolate(c);
    write_chunk(&mut cluster, a);
    cluster.nodes[c].1.set_full(true);
    [a, b, other].into_iter().for_each(|at| cluster.join(c, at));
    cluster.pass_ms(MINUTE_MS);
    assert!(cluster.nodes[other].0.hints().is_empty());
    assert_eq!(cluster.nodes[other].0.piece_stats().strays, 1);
    assert_eq!(
        cluster.nodes[c].0.piece_stats().missing,
        0,
        "a full disk is not damaged"
    );

    cluster.cut_power(other);
    cluster.nodes[c].1.set_full(false);
    cluster.pass_ms(2 * MINUTE_MS);
    assert_eq!([c, other].map(|at| has_chunk(&cluster, at)), [true, false]);
    assert_eq!(cluster.nodes[other].0.piece_stats().strays, 0);
}

#[test]
fn the_worklist_asks_nobody_while_it_awaits_only_a_home_that_is_down() {
    let (mut cluster, [a, _, c, other]) = without_sweeps();
    cluster.isolate(c);
    write_chunk(&mut cluster, a);
    cluster.loses = |_, _, message| is_confirm(message);
    cluster.join(c, other);
    cluster.pass_ms(5_000);
    cluster.isolate(c);
    cluster.loses = |_, _, _| false;
    cluster.pass_ms(MINUTE_MS);

    cluster.delay(|_, _, message| is_confirm(message));
    cluster.pass_ms(5 * MINUTE_MS);
    assert!(cluster.delayed.is_empty());
    assert_eq!(cluster.nodes[other].0.piece_stats().strays, 1);
    cluster.end_delays();
    cluster.join(c, other);
    cluster.pass_ms(2_000);
    assert!(has_chunk(&cluster, c));
}

/// Release 0.5.0 asks which chunks a home lacks, books a turn, and sends them.
#[test]
fn a_home_serves_the_handover_of_the_previous_release() {
    let (mut cluster, [a, _, c, _]) = four_nodes(None);
    cluster.hold(a, c);
    cluster.hold(c, a);
    write_chunk(&mut cluster, a);
    let mut write = cluster.copy_held(a, c);
    write.retain(|(_, envelope)| matches!(envelope.message, Message::WriteChunk { .. }));
    let ask = |cluster: &mut SmallCluster, ask: LayoutRequest| {
        let (mut request, op) = (write[0].clone(), OpId(1));
        request.1.message = Message::Layout { op, ask: Box::new(ask) };
        cluster.forget_held(c, a);
        cluster.deliver(c, vec![request]);
        cluster.settle();
        let mut replies = cluster.copy_held(c, a).into_iter();
        replies.find_map(|(_, envelope)| match envelope.message {
            Message::LayoutReply { result, .. } => result.ok(),
            _ => None,
        })
    };
    let (partition, id) = (place("k").partition.0.to_be_bytes(), chunk());
    let key = [&partition[..], &id.part.0.to_be_bytes(), &id.index.to_be_bytes()].concat();
    let lacks = || {
        let (rows, to) = (vec![(key.clone(), Digest::default())], Vec::new());
        LayoutRequest::Lacks(ComparisonSubject::Chunks, RangeRows { rows, to })
    };

    assert_eq!(ask(&mut cluster, lacks()), Some(LayoutReply::Lacking(vec![true])));
    assert_eq!(ask(&mut cluster, LayoutRequest::Turn(7)), Some(LayoutReply::Wait(0)));
    cluster.deliver(c, write.clone());
    cluster.settle();
    assert_eq!(ask(&mut cluster, lacks()), Some(LayoutReply::Lacking(vec![false])));

    damage_chunk(&mut cluster, c);
    cluster.loses = |_, _, message| matches!(message, Message::PieceReply { .. });
    cluster.repair(c);
    cluster.pass_ms(10_000);
    assert_eq!(ask(&mut cluster, lacks()), Some(LayoutReply::Lacking(vec![true])));
}

/// A restarted home took the hint, but abstained from reads. A listing that reached no other copy missed the write.
#[test]
fn a_hint_stays_until_its_home_is_confirmed() {
    let (mut cluster, [a, _, c, other]) = four_nodes(None);
    cluster.isolate(c);
    must_put(&mut cluster, 1, a, sloppy_value("owed", 3));
    cluster.loses = |_, to, message| to == roles()[2] && matches!(message, Message::Announced { .. });
    cluster.restart(c);
    cluster.pass_ms(5_000);
    assert!(row_of(&cluster, other, Space::Hints, &place("k")).is_some());
    cluster.loses = |_, _, _| false;
    cluster.pass_ms(MINUTE_MS);
    assert!(row_of(&cluster, other, Space::Hints, &place("k")).is_none());
    assert!(row_of(&cluster, c, Space::Rows, &place("k")).is_some());
}
