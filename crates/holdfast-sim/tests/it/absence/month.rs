//! A month with as many members away as the budget allows, at the usual timings (promise P13).
//!
//! The data take 70 % of what the other members can hold, and each night a tenth is replaced: half by overwriting, and half by
//! a new key and a deletion. A member refuses writes once its pieces fill its disk.

use std::collections::BTreeMap;

use holdfast_core::layout::{Layout, Member};
use holdfast_core::types::erasure::Code;
use holdfast_core::types::storage::Space;

use super::objects::{OBJECT_BYTES, SPAN_MS, delete, held_parts, join_all, named_parts, put_object, rare_scrubs};
use crate::members::MINUTE_MS;
use crate::one_key::register_bucket;
use crate::small_cluster::{PARTITION_BITS, SmallCluster, member, settings};

const OBJECTS: u128 = 40;
const DAY_MS: u64 = 24 * 60 * MINUTE_MS;

fn used_bytes(cluster: &SmallCluster, at: usize) -> u64 {
    held_parts(cluster, at).iter().map(|(_, bytes)| bytes).sum()
}

/// The first `present` members stay. Once all objects are replaced, they hold `copies` times the size of each.
fn live_through_a_month(layout: Layout, present: usize, copies: u64) {
    let mut cluster = SmallCluster::founded(layout, None, rare_scrubs);
    let members = cluster.nodes.len();
    register_bucket(&mut cluster, "bucket", settings(2));
    let capacity_bytes = OBJECTS as u64 * OBJECT_BYTES * copies * 10 / (7 * present as u64);
    let mut live = BTreeMap::from_iter((1..=OBJECTS).map(|number| (format!("{number:04}"), number)));
    live.iter()
        .for_each(|(name, number)| put_object(&mut cluster, 0, name, *number));
    cluster.pass_ms(SPAN_MS);
    (present..members).for_each(|at| cluster.isolate(at));
    cluster.pass_ms(SPAN_MS);

    let (mut deleted, mut in_flight) = (Vec::new(), Vec::new());
    for number in OBJECTS + 1..=4 * OBJECTS {
        let at = number as usize % present;
        let mut name = live
            .iter()
            .min_by_key(|(_, number)| **number)
            .expect("objects")
            .0
            .clone();
        if number % 2 == 0 {
            delete(&mut cluster, at, &name, 1_000 + number);
            live.remove(&name);
            deleted.push(std::mem::replace(&mut name, format!("{number:04}")));
        }
        put_object(&mut cluster, at, &name, number);
        live.insert(name, number);
        for at in 0..present {
            let is_full = used_bytes(&cluster, at) >= capacity_bytes;
            cluster.nodes[at].1.set_full(is_full);
        }
        if number % (OBJECTS / 10) == 0 {
            cluster.pass_without_gossip_ms(DAY_MS);
            cluster.pass_ms(20_000);
            let waiting = (0..present).map(|at| cluster.nodes[at].0.garbage().bytes);
            assert_eq!(waiting.sum::<u64>(), 0, "after write {number}");
            in_flight.push(
                (0..present)
                    .map(|at| cluster.nodes[at].0.load().in_flight)
                    .sum::<usize>(),
            );
        }
    }
    assert!(
        in_flight.len() == 30 && in_flight.iter().all(|count| *count <= 2 * present),
        "{in_flight:?}"
    );

    (0..members).for_each(|at| cluster.nodes[at].1.set_full(false));
    join_all(&mut cluster);
    cluster.pass_ms(10 * MINUTE_MS);
    let are_only_live = |cluster: &SmallCluster| {
        let is_live = |(part, _): &(u128, u64)| live.values().any(|number| number == part);
        (0..members).all(|at| held_parts(cluster, at).iter().all(is_live))
    };
    assert!(
        are_only_live(&cluster),
        "the space of the members that were away has returned"
    );
    cluster.pass_without_gossip_ms(DAY_MS);
    cluster.pass_ms(20_000);
    for (name, number) in &live {
        assert_eq!(named_parts(&mut cluster, members - 1, name), [*number]);
        let pieces = (0..members).flat_map(|at| held_parts(&cluster, at));
        let bytes: u64 = pieces.filter(|(part, _)| part == number).map(|(_, bytes)| bytes).sum();
        assert!(bytes >= OBJECT_BYTES * 3 / 2, "{name} has {bytes} bytes");
    }
    for name in &deleted {
        assert_eq!(named_parts(&mut cluster, members - 1, name), []);
    }
    assert!(
        cluster
            .nodes
            .iter()
            .all(|(_, store)| store.rows(Space::Dead).count() == 0)
    );
}

#[test]
fn two_of_three_nodes_live_through_a_month() {
    live_through_a_month(Layout::new((1..=3).map(member).collect(), PARTITION_BITS), 2, 2);
}

/// A write then falls back to three copies, beside the four fragments.
#[test]
fn four_of_six_disks_live_through_a_month() {
    let disks = (1..=6).map(|id| Member {
        host: "host".into(),
        ..member(id)
    });
    let layout = Layout::of_disks(disks.collect(), PARTITION_BITS);
    let layout = layout
        .with_default_code(Code::new(4, 2).expect("a code"))
        .expect("fits");
    live_through_a_month(layout.with_raised_default(), 4, 4);
}
