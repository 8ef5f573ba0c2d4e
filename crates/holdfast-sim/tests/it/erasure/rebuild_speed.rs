//! How fast twelve idle hard disks with 6+2 rebuild one of them (rules E5, K5, L5).
//!
//! Chunks, the disks' bandwidth and the throttle are all [`SCALE`] times smaller than real ones, so times are real.

use std::cell::Cell;
use std::rc::Rc;

use holdfast_core::bodies::placement::chunk_partition;
use holdfast_core::layout::LayoutEdit::{Remove, Tune};
use holdfast_core::layout::LayoutSettings;
use holdfast_core::wire::piece_message::PieceRequest;
use holdfast_sim::hard_disk::{DiskCosts, HardDisk};

use super::budget::rack;
use super::one_chunk::{BLOCK_BYTES, edit, first_chunk_of, happens, is_at_rest, piece_request, write_as};
use crate::members::{MINUTE_MS, edits, replace};
use crate::small_cluster::{SmallCluster, node_at};

const SCALE: u64 = (64 << 10) / BLOCK_BYTES as u64;
const CHUNK_BYTES: usize = (4 << 20) / SCALE as usize;
const DEAD: usize = 11;
const SPARE: usize = 12;

#[derive(Debug)]
struct Rebuild {
    mib_per_s: u64,
    pieces: u64,
    syncs: u64,
    read_per_restored_byte: f64,
    survey_questions: u64,
    /// The mean number of disks that complete a piece within a second.
    receivers: f64,
}

/// A machine with so many chunks of 4 MiB.
fn filled(count: u128, tune: fn(LayoutSettings) -> LayoutSettings) -> SmallCluster {
    let (mut cluster, _) = rack::<6, 12, 1, 1>(None);
    for id in (0..count).map(first_chunk_of) {
        let first = cluster
            .layout
            .preference_list(chunk_partition(&cluster.layout, id))
            .next();
        write_as(
            &mut cluster,
            first.expect("a home").0 as usize - 1,
            id,
            vec![7; CHUNK_BYTES].into(),
        );
    }
    let mut settings = tune(cluster.layout.settings());
    settings.move_bytes_per_s /= SCALE;
    edit(&mut cluster, 0, Tune(settings));
    let costs = DiskCosts {
        bytes_per_s: DiskCosts::TYPICAL.bytes_per_s / SCALE,
        ..DiskCosts::TYPICAL
    };
    cluster.hard_disks = (0..=SPARE).map(|at| (at, HardDisk::new(costs))).collect();
    cluster
}

fn made(cluster: &SmallCluster) -> Vec<u64> {
    cluster
        .nodes
        .iter()
        .map(|(node, _)| node.piece_stats().pieces_made)
        .collect()
}

/// Measures from the first piece that is made until as many are made as the dead disk had.
fn measure(mut cluster: SmallCluster, lose_disk: fn(&mut SmallCluster)) -> Rebuild {
    let (pieces, questions) = (cluster.nodes[DEAD].1.pieces().count() as u64, Rc::new(Cell::new(0)));
    let counter = Rc::clone(&questions);
    cluster.delay(move |_, _, message| {
        counter.set(counter.get() + u64::from(matches!(piece_request(message), Some(PieceRequest::Survey { .. }))));
        false
    });
    lose_disk(&mut cluster);
    let has_made = |count| move |cluster: &SmallCluster| made(cluster).iter().sum::<u64>() >= count;
    assert!(happens(&mut cluster, MINUTE_MS, has_made(1)));
    let syncs = |cluster: &SmallCluster| cluster.hard_disks.values().map(|disk| disk.counts.syncs).sum::<u64>();
    let (begun_ms, syncs_before, mut receivers) = (cluster.passed_ms(), syncs(&cluster), Vec::new());
    while !has_made(pieces)(&cluster) {
        let before = made(&cluster);
        happens(&mut cluster, 1_000, has_made(pieces));
        receivers.push(
            made(&cluster)
                .iter()
                .zip(&before)
                .filter(|(now, before)| now > before)
                .count(),
        );
        assert!(receivers.len() < 600, "the rebuild does not end");
    }
    let bytes: u64 = cluster
        .nodes
        .iter()
        .map(|(node, _)| node.piece_stats().bytes_made)
        .sum();
    let read_bytes: u64 = cluster.hard_disks.values().map(|disk| disk.counts.read_bytes).sum();
    let rebuild = Rebuild {
        mib_per_s: (bytes * SCALE * 1_000 / (cluster.passed_ms() - begun_ms)) >> 20,
        pieces,
        syncs: syncs(&cluster) - syncs_before,
        read_per_restored_byte: read_bytes as f64 / bytes as f64,
        survey_questions: questions.get(),
        receivers: receivers.iter().sum::<usize>() as f64 / receivers.len() as f64,
    };
    assert!(happens(&mut cluster, 5 * MINUTE_MS, |cluster| is_at_rest(
        cluster.nodes[0].0.layout()
    )));
    println!("{rebuild:?}");
    rebuild
}

fn swap(cluster: &mut SmallCluster) {
    cluster.isolate(DEAD);
    let change = edits(&[Remove(node_at(DEAD)), replace(DEAD, SPARE)]);
    cluster.change(0, change).expect("chosen");
}

fn remove(cluster: &mut SmallCluster) {
    cluster.isolate(DEAD);
    edit(cluster, 0, Remove(node_at(DEAD)));
}

#[test]
fn hard_disk_figure_of_a_swapped_disk() {
    let now = measure(filled(400, |same| same), swap);
    println!(
        "figure: rebuild | MiB/s at which a swapped disk fills, 6+2 | {} | at least 40 | {} pieces, {} syncs",
        now.mib_per_s, now.pieces, now.syncs
    );
    assert!((40..=64).contains(&now.mib_per_s), "{now:?}");
    assert!(now.survey_questions == 0 && 2 * now.syncs < now.pieces, "{now:?}");
}

#[test]
fn hard_disk_figure_of_a_wiped_disk() {
    let now = measure(filled(400, |same| same), |cluster| cluster.wipe(DEAD, true));
    println!(
        "figure: rebuild | MiB/s at which a wiped disk refills, 6+2 | {} | at least 40 | {} pieces, {} syncs",
        now.mib_per_s, now.pieces, now.syncs
    );
    assert!(now.mib_per_s >= 40, "{now:?}");
}

#[test]
fn hard_disk_figure_of_a_removed_disk() {
    let now = measure(filled(2_400, |same| same), remove);
    println!(
        "figure: rebuild | MiB/s at which eleven disks rebuild a twelfth, 6+2 | {} | at least 40 | {} pieces, {:.1} receivers at once",
        now.mib_per_s, now.pieces, now.receivers
    );
    // When all members walked the partitions in the same order, 3.8 disks received pieces at once, at 53 MiB/s.
    assert!(now.mib_per_s >= 53 && now.receivers >= 1.5 * 3.8, "{now:?}");
}

/// Beside clients, a rebuild gets a fifth of each disk. Its long queues must not make it read anything twice.
#[test]
fn a_rebuild_on_slow_disks_repeats_few_reads() {
    let mut cluster = filled(600, |same| same);
    for HardDisk { costs, .. } in cluster.hard_disks.values_mut() {
        (costs.seek_us, costs.sync_us, costs.bytes_per_s) =
            (5 * costs.seek_us, 5 * costs.sync_us, costs.bytes_per_s / 5);
    }
    let rebuild = measure(cluster, remove);
    assert!(
        rebuild.mib_per_s >= 40 / 5 && rebuild.read_per_restored_byte < 6.5,
        "{rebuild:?}"
    );
}

#[test]
fn requests_that_wait_under_a_low_throttle_do_not_outlast_it() {
    let rebuild = measure(filled(200, |settings| settings.with_throttle(16 << 20)), |cluster| {
        swap(cluster);
        assert!(happens(cluster, MINUTE_MS, |cluster| made(cluster)[SPARE] > 1));
        edit(cluster, 0, Tune(cluster.layout.settings().with_throttle(0)));
    });
    assert!(rebuild.mib_per_s >= 20, "{rebuild:?}");
}

/// The twelve disks share the host's throttle, and each reads six bytes for one that it restores.
#[test]
fn an_operators_throttle_counts_the_bytes_that_are_read() {
    let rebuild = measure(filled(100, |settings| settings.with_throttle((12 * 60) << 20)), swap);
    assert!((8..=10).contains(&rebuild.mib_per_s), "{rebuild:?}");
}
