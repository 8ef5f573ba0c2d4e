//! A stand-in owes each home what it has counted for, until it has delivered that or never can
//! (rules H1, H3).

use holdfast_core::types::planted::Planted;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::message::Message;

use crate::one_key::{damage_chunk, four_nodes, has_chunk, must_put, place, row_of, sloppy_value, write_chunk};
use crate::planted::holds_only_without;
use crate::small_cluster::must_hold;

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
            cluster.hold(a, other);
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
