//! A full store frees the space of deleted objects within ten minutes, without a command.

use holdfast_core::config::DEAD_WAIT_MS;

use super::objects::{OBJECT_BYTES, delete, holds, put_object, running};
use crate::members::MINUTE_MS;
use crate::one_key::register_bucket;
use crate::small_cluster::{SmallCluster, must_hold, settings};

/// Deletes objects one after the other, as a command does. Returns whether all are gone after six minutes.
fn frees_soon(cluster: &mut SmallCluster, fill: impl FnOnce(&mut SmallCluster)) -> bool {
    (1..=3).for_each(|number| put_object(cluster, 0, &number.to_string(), number));
    fill(cluster);
    cluster.pass_ms(20_000);
    for number in 1..=3 {
        delete(cluster, 0, &number.to_string(), 10 + number);
        cluster.pass_ms(1_500);
    }
    let announced_ms = cluster.nodes[0].0.garbage().freed_in_ms.expect("bodies wait");
    cluster.pass_ms(6 * MINUTE_MS);
    let is_freed = (0..cluster.nodes.len()).all(|at| (1..=3).all(|part| !holds(cluster, at, part)));
    assert_eq!(
        is_freed,
        announced_ms <= 6 * MINUTE_MS,
        "{announced_ms} ms were announced"
    );
    is_freed
}

#[test]
fn a_full_disk_does_not_wait_for_readers() {
    must_hold(running::<1>(None), |cluster, ()| {
        frees_soon(cluster, |cluster| cluster.nodes[0].1.set_full(true))
    });
}

#[test]
fn nor_does_another_member_whose_room_is_smaller_than_the_garbage() {
    let fill =
        |used_bytes| move |cluster: &mut SmallCluster| cluster.nodes[2].0.set_disk(used_bytes, 100 * OBJECT_BYTES);
    assert!(frees_soon(&mut running::<3>(None).0, fill(90 * OBJECT_BYTES)));
    assert!(!frees_soon(&mut running::<3>(None).0, fill(70 * OBJECT_BYTES)));
}

#[test]
fn a_wait_that_the_operator_has_set_stays() {
    let mut cluster = SmallCluster::configured(1, None, |config| config.dead_wait_min_ms = DEAD_WAIT_MS);
    register_bucket(&mut cluster, "bucket", settings(2));
    assert!(!frees_soon(&mut cluster, |cluster| cluster.nodes[0].1.set_full(true)));
}
