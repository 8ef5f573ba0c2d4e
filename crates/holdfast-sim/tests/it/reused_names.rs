//! What is left of a deleted bucket is repaired and collected, also after a new bucket has taken its name (rules B1, B5,
//! G3).

use holdfast_core::registry::{RegistryEntry, bucket_id, bucket_row_key, system_settings};
use holdfast_core::types::bucket::{BucketSettings, BucketState};
use holdfast_core::types::place::Place;
use holdfast_core::wire::registry_change::RegistryRow;
use holdfast_core::wire::request::{Answer, Put, PutValue, Request};

use crate::members::MINUTE_MS;
use crate::one_key::{bucket, must_put, stored_at, value};
use crate::small_cluster::{PARTITION_BITS, SmallCluster, collect_soon, must_hold};

const NAME: &str = "reused";

/// The first bucket of the name has five copies, and the later ones have three.
fn settings(deletions: u32) -> BucketSettings {
    BucketSettings {
        id: bucket_id(NAME, deletions),
        n: if deletions == 0 { 5 } else { 3 },
        ..value("").settings
    }
}

fn place() -> Place {
    Place::of(&settings(0), "k", PARTITION_BITS)
}

fn write_row(cluster: &mut SmallCluster, at: usize, deletions: u32, state: BucketState) {
    let get = RegistryRow::get(system_settings(5), bucket_row_key(NAME));
    let Answer::Got(got) = cluster.ask(at, Request::Get(get)) else {
        panic!("the registry cannot be read");
    };
    let mut row = bucket(NAME, settings(deletions));
    (row.state, row.deletions) = (state, deletions + u32::from(state == BucketState::Deleted));
    let id = 100 + u128::from(deletions + row.deletions);
    let read = RegistryRow::decode(&got).expect("a row");
    must_put(
        cluster,
        id,
        at,
        read.replace(system_settings(5), &RegistryEntry::Bucket(row)),
    );
}

/// Five nodes with the first bucket, and the first and the last home of its key.
fn five_homes() -> (SmallCluster, [usize; 2]) {
    let mut cluster = SmallCluster::configured(5, None, collect_soon);
    write_row(&mut cluster, 0, 0, BucketState::Live);
    let homes = cluster.layout.new_homes(place().partition, 5);
    let roles = [0, 4].map(|rank| homes[rank].0 as usize - 1);
    (cluster, roles)
}

fn write(cluster: &mut SmallCluster, id: u128, at: usize, what: PutValue) {
    let put = Put {
        settings: settings(0),
        key: place().object_key(),
        value: what,
        ..value("")
    };
    must_put(cluster, id, at, put);
}

fn reuse_name_twice(cluster: &mut SmallCluster, at: usize) {
    for deletions in 0..2 {
        write_row(cluster, at, deletions, BucketState::Deleted);
        write_row(cluster, at, deletions + 1, BucketState::Live);
    }
}

fn is_collected(cluster: &mut SmallCluster) -> bool {
    cluster.pass_ms(30 * MINUTE_MS);
    (0..5).all(|at| stored_at(cluster, at, &place()).is_none())
}

/// Nodes took the old bucket to have three copies. The fifth home kept the deleted object for ever, and showed it as an
/// orphan.
#[test]
fn a_deletion_reaches_the_fifth_home_of_a_bucket_whose_name_was_reused() {
    must_hold(five_homes(), |cluster, [first, last]| {
        write(cluster, 1, first, value("deleted").value);
        cluster.isolate(last);
        write(cluster, 2, first, PutValue::Deletion);
        reuse_name_twice(cluster, first);
        cluster.restart(last);
        cluster.pass_ms(10_000);
        stored_at(cluster, last, &place()).is_some_and(|record| record.is_tombstone()) && is_collected(cluster)
    });
}

/// The deletion of an orphan left a tombstone that no home noted as garbage.
#[test]
fn the_tombstone_of_a_discarded_orphan_is_collected() {
    must_hold(five_homes(), |cluster, [first, _]| {
        write(cluster, 1, first, value("orphan").value);
        reuse_name_twice(cluster, first);
        write(cluster, 2, first, PutValue::Deletion);
        assert!(stored_at(cluster, first, &place()).is_some_and(|record| record.is_tombstone()));
        is_collected(cluster)
    });
}
