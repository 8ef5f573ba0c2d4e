//! Three zones of four disks, 30 ms apart. Requests stay as near as they can (rule Q7).

use holdfast_core::layout::{Layout, Member};
use holdfast_core::wire::request::Answer;
use holdfast_sim::hard_disk::{DiskCosts, HardDisk};

use crate::busy_disks::{BUCKET, read, write};
use crate::one_key::register_bucket;
use crate::small_cluster::{PARTITION_BITS, SmallCluster, key, member, put};

const ROUND_TRIP_MS: u64 = 30;

/// The first four nodes are one zone, with two hosts.
fn three_zones() -> SmallCluster {
    let disks = (0..12).map(|at| Member {
        zone: format!("z{}", at / 4),
        host: format!("h{}", at / 2),
        ..member(at + 1)
    });
    let mut cluster = SmallCluster::founded(Layout::of_disks(disks.collect(), PARTITION_BITS), None, |_| {});
    register_bucket(&mut cluster, "bucket", BUCKET);
    cluster.pass_ms(20_000);
    cluster.latency_us = |from, to| u64::from(from / 4 != to / 4) * ROUND_TRIP_MS * 1_000 / 2;
    cluster
}

#[test]
fn hard_disk_figure_reads_stay_in_their_zone() {
    let mut cluster = three_zones();
    (0..100).for_each(|number| assert_eq!(cluster.ask(0, write(number)), Answer::ChunkWritten));
    cluster
        .hard_disks
        .extend((0..12).map(|at| (at, HardDisk::new(DiskCosts::TYPICAL))));
    for number in 0..100 {
        assert!(matches!(
            cluster.ask(number as usize % 4, read(number)),
            Answer::ChunkRead(_)
        ));
    }
    let bytes_from = |first: usize| {
        cluster
            .hard_disks
            .range(first..)
            .map(|(_, disk)| disk.counts.read_bytes)
            .sum::<u64>()
    };
    let (far, all) = (bytes_from(4), bytes_from(0));
    println!(
        "figure: zones | share of the bytes that are read in other zones | {:.2} | at most 0.05 | \
         {far} of {all} bytes",
        far as f64 / all as f64
    );
    assert!(20 * far < all);
}

#[test]
fn hard_disk_figure_a_small_put_takes_one_distant_round_trip() {
    let mut cluster = three_zones();
    let times = (0..60).map(|number: usize| {
        let begun_ms = cluster.passed_ms();
        let answer = cluster.ask_as(number as u128 + 100, number % 12, put(BUCKET, key(&number.to_string())));
        assert!(matches!(answer, Answer::Put(_)), "{answer:?}");
        cluster.passed_ms() - begun_ms
    });
    let slowest_ms = times.max().expect("some puts");
    println!(
        "figure: zones | distant round trips of the slowest small put | {} | at most 1 | \
         {slowest_ms} ms",
        slowest_ms.div_ceil(ROUND_TRIP_MS)
    );
    assert_eq!(slowest_ms, ROUND_TRIP_MS);
}
