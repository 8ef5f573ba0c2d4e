//! Damage counts whichever read has met it, and stops counting when it is gone (rule R5).

use bytes::Bytes;
use holdfast_core::types::bucket::BucketState;
use holdfast_core::types::storage::{Batch, Space, Storage};
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::{Get, Put, Request, WantedBodies};

use crate::one_key::{bucket, damage, four_nodes, must_put, place, read, register, roles, sloppy_value, stored, value};
use crate::outdated_homes::list;
use crate::small_cluster::{SmallCluster, key, settings};

fn is_damaged(cluster: &SmallCluster, at: usize) -> bool {
    cluster.nodes[at].0.disk_health().damage.is_damaged
}

fn with_value() -> (SmallCluster, [usize; 4]) {
    let (mut cluster, roles) = four_nodes(None);
    must_put(&mut cluster, 1, roles[0], value("kept"));
    cluster.pass_ms(10_000);
    (cluster, roles)
}

/// The return of a member has the repairs retried.
fn heals(cluster: &mut SmallCluster, at: usize, returning: usize) -> bool {
    cluster.loses_comparisons = false;
    cluster.restart(returning);
    cluster.pass_ms(20_000);
    !is_damaged(cluster, at) && read(cluster, at, 3) == ["kept"]
}

/// The home answered `Damaged` and noted nothing. A missing body fails no read of the disk, so only that answer shows it.
#[test]
fn damage_that_only_the_repair_of_another_home_meets_counts_until_it_is_repaired() {
    let (mut cluster, [a, b, _, other]) = with_value();
    damage(&mut cluster, a, Space::Rows, &place("k"));
    let mut batch = Batch::default();
    let bodies = cluster.nodes[b].1.rows(Space::Bodies);
    for (row, _) in bodies.filter(|(row, _)| row.starts_with(&place("k").row_key())) {
        batch.remove(Space::Bodies, row.to_vec());
    }
    cluster.nodes[b].1.write(batch);
    cluster.delay(move |_, to, message| to == b && matches!(message, Message::Read { to_merge: false, .. }));
    let get = Get {
        settings: settings(2),
        key: key("k"),
        r: Some(1),
        bodies: WantedBodies::All,
        version: None,
    };
    cluster.ask(a, Request::Get(get));
    cluster.pass_ms(1_000);
    assert!(is_damaged(&cluster, b));
    cluster.delayed.clear();
    cluster.end_delays();
    assert!(heals(&mut cluster, b, other));
}

/// A listing failed at the row, and its member neither counted nor repaired it.
#[test]
fn damage_that_only_a_listing_meets_counts_until_it_is_repaired() {
    let (mut cluster, [a, _, c, _]) = with_value();
    damage(&mut cluster, a, Space::Rows, &place("k"));
    cluster.loses = |_, _, message| matches!(message, Message::Read { .. });
    cluster.ask(a, list(settings(2)));
    assert!(is_damaged(&cluster, a));
    cluster.loses = |_, _, _| false;
    assert!(heals(&mut cluster, a, c));
}

/// The scrub after the restart skipped the range behind the damaged record, and still counted as whole. So the member
/// reported no damage once a comparison had repaired that record.
#[test]
fn a_damaged_body_behind_a_damaged_record_counts_across_a_restart() {
    let (mut cluster, [a, _, c, _]) = with_value();
    let earlier = Put {
        key: key("j"),
        ..value("earlier")
    };
    must_put(&mut cluster, 2, a, earlier);
    cluster.pass_ms(1_000);
    damage(&mut cluster, a, Space::Bodies, &place("k"));
    cluster.loses = |_, _, message| matches!(message, Message::Read { to_merge: true, .. });
    assert_eq!(read(&mut cluster, a, 2), ["kept"]);
    cluster.pass_ms(1_000);
    assert!(is_damaged(&cluster, a));

    damage(&mut cluster, a, Space::Rows, &place("j"));
    cluster.loses_comparisons = true;
    cluster.restart(a);
    cluster.pass_ms(10_000);
    cluster.loses_comparisons = false;
    cluster.loses = |_, _, message| matches!(message, Message::Read { place, to_merge: true, .. } if place.key == "k");
    for _ in 0..2 {
        cluster.restart(c);
        cluster.pass_ms(10_000);
    }
    assert!(stored(&cluster, a, "j").is_some(), "the record is repaired");
    assert!(is_damaged(&cluster, a));
    cluster.loses = |_, _, _| false;
    assert!(heals(&mut cluster, a, c));
}

fn add_damaged_row(cluster: &mut SmallCluster, at: usize, space: Space, row: &[u8]) {
    let mut batch = Batch::default();
    batch.put(space, row.to_vec(), Bytes::new());
    let store = &mut cluster.nodes[at].1;
    store.write(batch);
    assert!(store.corrupt(space, row));
}

/// A salvage can leave a body without its record. No repair would ever write that row again.
#[test]
fn a_damaged_body_that_no_record_names_does_not_count_for_ever() {
    for space in [Space::Bodies, Space::HintBodies] {
        let (mut cluster, [a, _, c, _]) = with_value();
        damage(&mut cluster, a, Space::Bodies, &place("k"));
        cluster.loses = |_, _, message| matches!(message, Message::Read { to_merge: true, .. });
        assert_eq!(read(&mut cluster, a, 2), ["kept"]);
        cluster.pass_ms(1_000);
        let orphan = [place("l").row_key(), vec![7; 24]].concat();
        add_damaged_row(&mut cluster, a, space, &orphan);
        cluster.restart(a);
        cluster.pass_ms(10_000);
        cluster.loses = |_, _, _| false;
        assert!(heals(&mut cluster, a, c), "{space:?}");
    }
}

/// The expiry met the receipt, and the member counted as damaged until the next expiry, 15 minutes later.
#[test]
fn a_damaged_receipt_does_not_count() {
    let (mut cluster, [a, ..]) = with_value();
    let receipt = [place("k").row_key(), vec![7; 16]].concat();
    add_damaged_row(&mut cluster, a, Space::Receipts, &receipt);
    let has_receipt = |cluster: &SmallCluster| cluster.nodes[a].1.get(Space::Receipts, &receipt) != Ok(None);
    cluster.pass_ms(16 * 60_000);
    assert!(has_receipt(&cluster) && !is_damaged(&cluster, a));
    cluster.pass_ms(15 * 60_000);
    assert!(!has_receipt(&cluster));
}

/// Four nodes that compare every ten seconds.
fn comparing_often() -> (SmallCluster, [usize; 4]) {
    let cluster = SmallCluster::configured(4, None, |config| config.compare_every_ms = 10_000);
    (cluster, roles())
}

/// Makes orphans of all objects.
fn mark_bucket_deleted(cluster: &mut SmallCluster) {
    let mut row = bucket("bucket", settings(2));
    (row.state, row.deletions) = (BucketState::Deleted, 1);
    register(cluster, 100, row);
    assert!((cluster.nodes.iter()).all(|(node, _)| node.registry().is_deleted(settings(2).id)));
}

/// A home and a stand-in had acknowledged an orphan. The home did not count its unreadable record, so the budget
/// allowed the loss of the last intact copy.
#[test]
fn a_damaged_orphan_counts_until_it_is_repaired() {
    let (mut cluster, [a, b, c, _]) = comparing_often();
    cluster.loses_comparisons = true;
    cluster.loses = |_, to, message| match message {
        Message::Write(write) => write.place.key == "k" && to != roles()[3],
        _ => matches!(message, Message::Read { place, .. } if place.key == "k"),
    };
    cluster.part(a, b);
    cluster.part(a, c);
    must_put(&mut cluster, 1, a, sloppy_value("orphan", 2));
    cluster.join(a, b);
    cluster.join(a, c);
    mark_bucket_deleted(&mut cluster);
    damage(&mut cluster, a, Space::Rows, &place("k"));
    cluster.ask(a, list(settings(2)));
    cluster.pass_ms(30_000);
    assert!(is_damaged(&cluster, a));
    assert!(stored(&cluster, b, "k").is_none() && stored(&cluster, c, "k").is_none());

    cluster.loses = |_, _, _| false;
    cluster.loses_comparisons = false;
    cluster.pass_ms(90_000);
    assert!(!is_damaged(&cluster, a));
    assert!([a, b, c].iter().all(|home| stored(&cluster, *home, "k").is_some()));
}
