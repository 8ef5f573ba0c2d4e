//! The sums of chunks follow every write and removal, so comparisons read the index only where it differs (rules A1, A2).

use bytes::Bytes;
use holdfast_core::layout::Layout;
use holdfast_core::types::garbage::{ChunkRange, GcRequest};
use holdfast_core::types::ids::{ChunkId, PartId, Partition};
use holdfast_core::types::storage::{ChunkToken, ReadError, Storage};
use holdfast_core::wire::message::{Message, OpId};
use holdfast_core::wire::request::{Answer, Request, WriteChunk};
use holdfast_sim::hard_disk::input_of;
use holdfast_store::memory::StoreEvent;

use super::compare::store_chunks;
use crate::one_key::register_bucket;
use crate::small_cluster::{SmallCluster, key, member, must_hold, settings};

/// Each node compares its chunks with the other within this time.
const COMPARED_MS: u64 = 15_000;

/// Two nodes with one partition, each with the parts below `count` that it `holds`. They have not compared yet.
fn holding(count: u128, holds: fn(usize, u128) -> bool) -> SmallCluster {
    let layout = Layout::new(vec![member(1), member(2)], 0);
    let mut cluster = SmallCluster::founded(layout, None, |config| config.compare_every_ms = 1_000);
    register_bucket(&mut cluster, "bucket", settings(2));
    for at in 0..2 {
        store_chunks(&mut cluster, at, (0..count).filter(|part| holds(at, *part)));
        cluster.restart_alone(at);
    }
    cluster.join(0, 1);
    cluster
}

fn compared() -> (SmallCluster, ()) {
    let mut cluster = holding(10, |_, _| true);
    cluster.pass_ms(COMPARED_MS);
    (cluster, ())
}

const fn id(part: u128, index: u32) -> ChunkId {
    ChunkId {
        part: PartId(part),
        index,
    }
}

fn write(cluster: &mut SmallCluster, w: u8, id: ChunkId) {
    let write = WriteChunk {
        settings: settings(w),
        owner: key("large"),
        id,
        commit_deadline_ms: u64::MAX,
        body: Bytes::from_static(b"x"),
    };
    assert_eq!(cluster.ask(0, Request::WriteChunk(write)), Answer::ChunkWritten);
}

/// Has only the second node remove a chunk, by a request in the envelope of a comparison.
fn remove(cluster: &mut SmallCluster, part: u128) {
    cluster.hold(0, 1);
    cluster.pass_ms(1_500);
    let (from, mut envelope) = cluster.copy_held(0, 1).remove(0);
    let ask = GcRequest::Remove(vec![ChunkRange {
        part: PartId(part),
        from: 0,
        to: 1,
    }]);
    envelope.message = Message::GcRequest {
        op: OpId::default(),
        ask,
    };
    cluster.release(0, 1);
    cluster.deliver(1, vec![(from, envelope)]);
    assert!(!cluster.nodes[1].1.has_chunk(Partition(0), id(part, 0)));
}

fn both_hold(cluster: &mut SmallCluster, count: usize) -> bool {
    (0..2).all(|at| {
        cluster.nodes[at].1.pieces().count() == count
            && cluster.wrong_fingerprints(at) == 0
            && cluster.nodes[at].0.disk_health().fingerprints_wrong == 0
    })
}

#[test]
#[ignore = "a measurement"]
fn hard_disk_figure_of_a_partition_with_100_000_chunks() {
    let mut cluster = holding(100_000, |_, _| true);
    let start = cluster.work_in_ms(COMPARED_MS);
    write(&mut cluster, 2, id(777, 1));
    let equal = cluster.work_in_ms(COMPARED_MS).entries;
    remove(&mut cluster, 54_321);
    let repair = cluster.work_in_ms(COMPARED_MS);
    let step = start.entries_of_step_max.max(repair.entries_of_step_max);
    println!(
        "figure: comparisons | index entries read in one step, among 100,000 chunks | {step} | at most 4096 | {} in all after a start, {} to find one missing chunk",
        start.entries, repair.entries
    );
    println!(
        "figure: comparisons | index entries that equal members read after a write | {equal} | at most 0 | among 100,000 chunks"
    );
    assert!(step <= 4_096 && equal == 0 && both_hold(&mut cluster, 100_001));
}

#[test]
fn equal_members_read_nothing_and_a_grown_segment_is_cut_when_they_differ() {
    let (mut cluster, ()) = compared();
    (10..5_000).for_each(|part| write(&mut cluster, 2, id(part, 0)));
    assert_eq!(cluster.work_in_ms(COMPARED_MS).entries, 0);
    remove(&mut cluster, 4_321);
    assert!(cluster.work_in_ms(COMPARED_MS).entries_of_step_max <= 4_096);
    assert!(both_hold(&mut cluster, 5_000));
}

#[test]
fn one_comparison_finds_all_differences_in_short_steps() {
    let patterns: [fn(usize, u128) -> bool; 3] = [
        |at, _| at == 0,
        |at, part| part % 511 != at as u128,
        |at, part| part / 2_000 != at as u128,
    ];
    for holds in patterns {
        let mut cluster = holding(6_000, holds);
        assert!(cluster.work_in_ms(8_000).entries_of_step_max <= 4_096);
        assert!(both_hold(&mut cluster, 6_000));
    }
}

#[test]
fn a_removed_chunk_leaves_its_sum() {
    must_hold(compared(), |cluster, ()| {
        remove(cluster, 3);
        assert!(!both_hold(cluster, 10));
        cluster.pass_ms(COMPARED_MS);
        both_hold(cluster, 10)
    });
}

/// The real store changes its index on a thread of its own, and reports that later.
#[test]
fn a_sum_that_is_read_before_the_report_of_a_write_counts_it_once() {
    must_hold(compared(), |cluster, ()| {
        cluster.stall_chunks(1, |event| matches!(event, StoreEvent::ChunkWritten(..)));
        write(cluster, 1, id(3, 1));
        let report = cluster.nodes[1].1.chunk_ops().remove(0);
        cluster.resume_chunks();
        cluster.repair(1);
        cluster.pass_ms(COMPARED_MS);
        cluster.feed(1, input_of(report));
        both_hold(cluster, 11)
    });
}

#[test]
fn a_scrub_replaces_and_reports_a_sum_that_hides_a_missing_chunk() {
    let (mut cluster, ()) = compared();
    let store = &mut cluster.nodes[1].1;
    store.remove_chunks(ChunkToken(0), vec![(Partition(0), id(3, 0))]);
    store.chunk_ops();
    assert_eq!(cluster.wrong_fingerprints(1), 1);
    cluster.repair(1);
    cluster.pass_ms(COMPARED_MS);
    assert!(cluster.nodes[1].1.has_chunk(Partition(0), id(3, 0)));
    assert_eq!(cluster.nodes[1].0.disk_health().fingerprints_wrong, 1);
}

#[test]
fn an_entry_that_fails_after_its_sum_was_read_hides_only_its_segment() {
    for error in [ReadError::Corrupt, ReadError::Io] {
        let mut cluster = holding(2_000, |_, _| true);
        cluster.pass_ms(COMPARED_MS);
        cluster.nodes[0].1.unreadable_entry = Some((id(700, 0), error));
        let all = (0..2_000).map(|part| (Partition(0), id(part, 0))).collect();
        cluster.nodes[1].1.remove_chunks(ChunkToken(0), all);
        cluster.restart(1);
        cluster.pass_ms(COMPARED_MS);
        assert!(
            (0..512)
                .chain(1_024..2_000)
                .all(|part| cluster.nodes[1].1.has_chunk(Partition(0), id(part, 0)))
        );
    }
}
