//! Anti-entropy (rules A1, A2) between a few nodes: it costs little to find a few differences among
//! many keys, and damage on one disk is found and repaired from the others. The simulated clusters
//! are too small to show the cost.

use bytes::Bytes;
use holdfast_core::bodies::placement::chunk_partition;
use holdfast_core::layout::LayoutEdit;
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::comparison::{ComparisonReason, ComparisonState};
use holdfast_core::types::context::Context;
use holdfast_core::types::ids::{BucketId, ChunkId, ObjectKey, PartId};
use holdfast_core::types::place::Place;
use holdfast_core::types::storage::{ChunkHeader, ChunkToken, ReadError, Space, Storage, Visit};
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::{Answer, Put, Request};

use crate::members::edits;
use crate::one_key::{damage, etags, four_nodes, must_put, stored, value};
use crate::small_cluster::{
    COMPARE_EVERY_MS, PARTITION_BITS, SCRUB_EVERY_MS, SmallCluster, is_of_registry, key, must_hold, node_at, put,
    settings,
};

/// The number of keys among which differences are found. The published figure is for 100,000.
fn keys_count() -> u128 {
    std::env::var("HOLDFAST_KEYS").map_or(4_000, |keys| keys.parse().expect("a number"))
}

const fn spread() -> BucketSettings {
    BucketSettings {
        shards: 16,
        ..settings(2)
    }
}

fn put_all(cluster: &mut SmallCluster, keys: impl Iterator<Item = u128>) {
    for number in keys {
        let answer = cluster.ask_as(
            number + 1,
            0,
            put(spread(), key(&format!("photos/2026/{number:08}.jpeg"))),
        );
        assert!(matches!(answer, Answer::Put(_)), "{answer:?}");
    }
}

/// The rows of a space on a node.
fn rows(cluster: &SmallCluster, at: usize, space: Space) -> Vec<(Vec<u8>, Vec<u8>)> {
    cluster
        .object_rows(at, space)
        .map(|(key, row)| (key.to_vec(), row.to_vec()))
        .collect()
}

fn place_of(name: &str) -> Place {
    Place::of_object(&settings(2), &key(name), PARTITION_BITS)
}

fn has_readable(cluster: &SmallCluster, at: usize, space: Space) -> Result<usize, ReadError> {
    let mut count = 0;
    cluster.nodes[at].1.scan(space, &[], &[0xff; 64], &mut |key, _| {
        count += usize::from(!is_of_registry(key));
        Visit::Next
    })?;
    Ok(count)
}

#[test]
fn ten_differences_among_many_keys_cost_some_kilobytes() {
    let mut cluster = SmallCluster::new(3);
    put_all(&mut cluster, 0..keys_count());
    cluster.settle();
    cluster.part(0, 2);
    cluster.part(1, 2);
    put_all(&mut cluster, keys_count()..keys_count() + 10);
    cluster.settle();
    cluster.compared_bytes = 0;
    cluster.join(0, 2);
    cluster.join(1, 2);
    cluster.settle();
    let found = cluster.compared_bytes;
    let differences: u64 = cluster
        .nodes
        .iter()
        .map(|(node, _)| node.disk_health().differences)
        .sum();
    println!(
        "{found} bytes of comparisons for 10 differences among {} keys",
        keys_count()
    );
    assert!(differences >= 10, "it was not the comparison that found them");
    assert_eq!(rows(&cluster, 0, Space::Bodies), rows(&cluster, 2, Space::Bodies));
    // Both nodes of both pairs compare. Each difference takes a handful of replies with 16 pieces
    // or 32 rows.
    assert!(found < 4 * 10 * 16_384, "{found} bytes");
    cluster.compared_bytes = 0;
    cluster.part(0, 2);
    cluster.join(0, 2);
    cluster.settle();
    assert!(
        cluster.compared_bytes < 2_048,
        "{} bytes to find nothing",
        cluster.compared_bytes
    );
}

#[test]
fn a_node_that_lost_its_disk_gets_everything_back() {
    let mut cluster = SmallCluster::new(3);
    put_all(&mut cluster, 0..6_000);
    cluster.settle();
    cluster.wipe(2, true);
    cluster.settle();
    assert_eq!(rows(&cluster, 0, Space::Bodies).len(), 6_000);
    assert_eq!(rows(&cluster, 0, Space::Bodies), rows(&cluster, 2, Space::Bodies));
}

#[test]
fn a_scrub_finds_a_body_that_has_rotted_and_heals_it() {
    let mut cluster = SmallCluster::new(3);
    assert!(matches!(cluster.ask(0, put(settings(2), key("k"))), Answer::Put(_)));
    cluster.settle();
    let bodies = rows(&cluster, 1, Space::Bodies);
    assert!(cluster.nodes[1].1.corrupt(Space::Bodies, &bodies[0].0));
    assert_eq!(has_readable(&cluster, 1, Space::Bodies), Err(ReadError::Corrupt));
    cluster.pass_ms(SCRUB_EVERY_MS + 60_000);
    assert_eq!(has_readable(&cluster, 1, Space::Bodies), Ok(1));
    assert_eq!(cluster.nodes[1].0.disk_health().scrub.damaged, 1);
    cluster.pass_ms(SCRUB_EVERY_MS + 60_000);
    assert_eq!(
        cluster.nodes[1].0.disk_health().scrub.damaged,
        0,
        "the last scrub found nothing"
    );
    assert_eq!(
        cluster.nodes[1].0.disk_health().scrub.records,
        2,
        "with the bucket's row"
    );
    assert_eq!(cluster.nodes[1].0.disk_health().fingerprints_wrong, 0);
}

#[test]
fn rows_that_rotted_before_a_start_come_from_the_others() {
    let mut cluster = SmallCluster::new(3);
    for number in 0..20_u128 {
        let put = put(settings(2), key(&format!("k{number}")));
        assert!(matches!(cluster.ask_as(number + 1, 0, put), Answer::Put(_)));
    }
    cluster.settle();
    let sound = rows(&cluster, 0, Space::Rows);
    assert!(cluster.nodes[2].1.corrupt(Space::Rows, &place_of("k3").row_key()));
    assert!(cluster.nodes[2].1.corrupt(Space::Rows, &place_of("k7").row_key()));
    cluster.restart(2);
    cluster.settle();
    assert_eq!(has_readable(&cluster, 2, Space::Rows), Ok(20));
    assert_eq!(
        rows(&cluster, 0, Space::Rows),
        sound,
        "the sound copies are as they were"
    );
}

#[test]
fn a_row_that_rots_is_found_by_a_scrub_and_comes_from_the_others() {
    let mut cluster = SmallCluster::new(3);
    put_all(&mut cluster, 0..40);
    cluster.settle();
    let sound = rows(&cluster, 0, Space::Rows);
    assert!(cluster.nodes[1].1.corrupt(Space::Rows, &sound[7].0));
    cluster.pass_ms(SCRUB_EVERY_MS + 60_000);
    assert_eq!(cluster.nodes[1].0.disk_health().scrub.damaged, 1);
    assert_eq!(has_readable(&cluster, 1, Space::Rows), Ok(40));
    cluster.pass_ms(SCRUB_EVERY_MS);
    let checked = cluster.nodes[1].0.disk_health();
    assert_eq!(
        (checked.scrub.damaged, checked.fingerprints_wrong),
        (0, 0),
        "all is well again"
    );
    assert_eq!(cluster.wrong_fingerprints(1), 0);
}

/// A node with an unreadable row still gives the others what only it has.
#[test]
fn damage_in_one_place_hides_no_difference_in_another() {
    let mut cluster = SmallCluster::new(3);
    put_all(&mut cluster, 0..40);
    cluster.settle();
    cluster.part(0, 1);
    cluster.part(0, 2);
    let alone = Put {
        w: Some(1),
        ..match put(spread(), key("alone")) {
            Request::Put(put) => put,
            _ => unreachable!(),
        }
    };
    assert!(matches!(cluster.ask_as(1_000, 0, Request::Put(alone)), Answer::Put(_)));
    let sound = rows(&cluster, 0, Space::Rows);
    // What no other node has cannot be repaired.
    let only_here = |key: &Vec<u8>| rows(&cluster, 1, Space::Rows).iter().all(|(other, _)| other != key);
    let rotten = sound
        .iter()
        .map(|(key, _)| key)
        .find(|key| !only_here(key))
        .expect("forty")
        .clone();
    assert!(cluster.nodes[0].1.corrupt(Space::Rows, &rotten));
    cluster.restart(0);
    cluster.join(0, 1);
    cluster.join(0, 2);
    cluster.settle();
    for at in 0..3 {
        assert_eq!(has_readable(&cluster, at, Space::Rows), Ok(41), "node {at}");
    }
}

#[test]
fn a_node_has_not_caught_up_before_it_holds_what_it_missed() {
    let mut cluster = SmallCluster::new(3);
    cluster.part(0, 2);
    cluster.part(1, 2);
    put_all(&mut cluster, 0..10);
    cluster.pass_ms(30_000);
    // The comparison of the first node with the third ends, but its repairs wait for the second.
    cluster.fails_pulls = true;
    cluster.hold(1, 0);
    cluster.join(0, 2);
    assert_eq!(cluster.nodes[0].0.not_caught_up(), [node_at(2)]);
    // The read repairs time out after 3 s, so the nodes have still not caught up. The comparison is retried 2 s later.
    cluster.pass_ms(4_000);
    assert_eq!(cluster.nodes[0].0.not_caught_up(), [node_at(2)]);
    cluster.release(1, 0);
    cluster.join(1, 2);
    cluster.pass_ms(2 * COMPARE_EVERY_MS);
    assert!(cluster.nodes.iter().all(|(node, _)| node.not_caught_up().is_empty()));
    assert_eq!(rows(&cluster, 2, Space::Rows).len(), 10);
}

/// Regression: after one failed read repair, two nodes counted as "catching up" until their next periodic comparison.
#[test]
fn a_failed_catch_up_is_retried_before_the_periodic_comparison() {
    let mut cluster = SmallCluster::configured(3, None, |config| config.compare_every_ms = 3_600_000);
    cluster.isolate(2);
    put_all(&mut cluster, 0..10);
    cluster.pass_ms(30_000);
    cluster.fails_pulls = true;
    cluster.loses = |_, _, message| matches!(message, Message::Read { .. } | Message::Write(_));
    cluster.join(0, 2);
    cluster.join(1, 2);
    cluster.pass_ms(10_000);
    assert_eq!(cluster.nodes[0].0.not_caught_up(), [node_at(2)]);
    let retry = cluster.comparison(0, 2, ComparisonReason::CatchUp);
    assert!(
        matches!(retry, Some(ComparisonState::Due { in_ms: 1..=4_000 })),
        "{retry:?}"
    );
    cluster.loses = |_, _, _| false;
    cluster.pass_ms(30_000);
    assert_eq!(cluster.nodes[0].0.comparisons(cluster.now_at(0)), []);
    assert!(cluster.nodes.iter().all(|(node, _)| node.not_caught_up().is_empty()));
    assert_eq!(rows(&cluster, 2, Space::Rows).len(), 10);
}

#[test]
fn a_node_catches_up_when_its_disk_has_room_again() {
    let mut cluster = SmallCluster::new(3);
    cluster.nodes[2].1.exhaust();
    put_all(&mut cluster, 0..10);
    cluster.pass_ms(30_000);
    assert_eq!(rows(&cluster, 2, Space::Rows).len(), 0);
    cluster.nodes[2].1.set_full(false);
    cluster.pass_ms(5_000);
    assert_eq!(rows(&cluster, 2, Space::Rows).len(), 10);
}

/// Puts a key that only its first home gets, and returns the indexes of its homes.
fn put_on_one_home(cluster: &mut SmallCluster, name: &str) -> Vec<usize> {
    let place = Place::of_object(&spread(), &key(name), PARTITION_BITS);
    let homes = cluster.layout.homes(place.partition, spread().n);
    let homes: Vec<usize> = homes.map(|home| home.0 as usize - 1).collect();
    cluster.loses = |_, _, message| matches!(message, Message::Write(_));
    let answer = cluster.ask_as(1_000, homes[0], put(BucketSettings { w: 1, ..spread() }, key(name)));
    assert!(matches!(answer, Answer::Put(_)), "{answer:?}");
    cluster.settle();
    cluster.loses = |_, _, _| false;
    homes
}

/// Nodes once compared with all members in turn. In a large cluster few of those share a partition
/// with a node, so a missed write stayed missing for hours.
#[test]
fn comparisons_prefer_members_that_share_a_partition() {
    let mut cluster = SmallCluster::configured(24, None, |config| config.compare_every_ms = 20_000);
    let homes = put_on_one_home(&mut cluster, "missed");
    let is_on_all_homes = |cluster: &SmallCluster| homes.iter().all(|at| rows(cluster, *at, Space::Rows).len() == 1);
    assert!(!is_on_all_homes(&cluster));
    // Each node is a home of two partitions, so it takes turns with at most four other homes.
    cluster.pass_ms(5 * 20_000);
    assert!(is_on_all_homes(&cluster));
    for (at, (node, _)) in cluster.nodes.iter().enumerate() {
        assert_eq!(node.not_caught_up(), [], "node {at}");
    }
}

/// To list the few rows that it shared with a member, a node once read all rows between them: its
/// whole disk, if they shared only the registry. Here the rows that it must skip cannot be read.
#[test]
fn a_comparison_skips_the_rows_that_two_members_do_not_share() {
    let mut cluster = SmallCluster::new(6);
    put_all(&mut cluster, 0..48);
    cluster.settle();
    let homes = put_on_one_home(&mut cluster, "missed");
    let (holder, other) = (homes[0], homes[1]);
    let (own, others) = (rows(&cluster, holder, Space::Rows), rows(&cluster, other, Space::Rows));
    let is_in_one_partition = |one: &[u8], another: &[u8]| one[..2] == another[..2];
    let missed = Place::of_object(&spread(), &key("missed"), PARTITION_BITS).row_key();
    // The first row of a partition is read, to learn that the partition is not shared.
    let skipped = own.windows(2).find(|pair| {
        let mut shared = others.iter().map(|(key, _)| key).chain([&missed]);
        is_in_one_partition(&pair[0].0, &pair[1].0) && !shared.any(|key| is_in_one_partition(key, &pair[0].0))
    });
    let skipped = &skipped.expect("an unshared partition with two rows")[1].0;
    assert!(cluster.nodes[holder].1.corrupt(Space::Rows, skipped));
    cluster.part(holder, other);
    cluster.join(holder, other);
    cluster.settle();
    assert_eq!(rows(&cluster, other, Space::Rows).len(), others.len() + 1);
}

/// After a start, a node once paused 3 ms for each bucket in each partition, however few rows that had.
#[test]
fn many_small_buckets_do_not_delay_the_first_comparison() {
    let mut cluster = SmallCluster::new(3);
    for number in 1..=400 {
        let bucket = BucketId(number);
        let put = put(
            BucketSettings { id: bucket, ..spread() },
            ObjectKey { bucket, ..key("k") },
        );
        assert!(matches!(cluster.ask_as(number.into(), 0, put), Answer::Put(_)));
    }
    cluster.settle();
    cluster.restart(2);
    assert!(!cluster.nodes[2].0.disk_health().is_read);
    cluster.pass_ms(100);
    assert!(cluster.nodes[2].0.disk_health().is_read);
    assert_eq!(cluster.wrong_fingerprints(2), 0);
}

/// Writes chunks of one byte straight to a node's disk. The node must restart to see them.
pub(super) fn store_chunks(cluster: &mut SmallCluster, at: usize, parts: impl Iterator<Item = u128>) {
    for part in parts {
        let id = ChunkId {
            part: PartId(part),
            index: 0,
        };
        let header = ChunkHeader {
            id,
            partition: chunk_partition(&cluster.layout, id),
            owner: key("large"),
            length: 1,
            commit_deadline_ms: u64::MAX,
        };
        cluster.nodes[at]
            .1
            .write_chunk(ChunkToken(0), header, Bytes::from_static(b"x"));
    }
    cluster.nodes[at].1.chunk_ops();
}

/// A member with few chunks once made another hash all chunks of up to 256 partitions in one step, and
/// list them in pages, each of which read the rest of the range again.
#[test]
fn a_question_about_few_chunks_does_not_make_the_member_read_all_of_its_own() {
    const MANY: u128 = 20_000;
    let mut cluster = SmallCluster::new(2);
    store_chunks(&mut cluster, 0, 0..MANY);
    store_chunks(&mut cluster, 1, MANY..MANY + 40);
    cluster.restart(0);
    cluster.restart(1);
    // Only the second node compares, so it goes on lacking the first one's chunks.
    cluster.loses = |from, _, message| from == 0 && matches!(message, Message::Compare { .. });
    cluster.compared_bytes = 0;
    cluster.pass_ms(10_000);
    for part in MANY..MANY + 40 {
        let id = ChunkId {
            part: PartId(part),
            index: 0,
        };
        let partition = chunk_partition(&cluster.layout, id);
        assert!(cluster.nodes[0].1.has_chunk(partition, id), "part {part}");
    }
    assert!(cluster.work.entries_of_step_max <= 4_096, "{:?}", cluster.work);
    // A list of all chunks would take 800 kB.
    assert!(cluster.compared_bytes < 300_000, "{} bytes", cluster.compared_bytes);
}

/// All homes have the same newest sibling, and one lacks a concurrent one.
#[test]
fn a_comparison_finds_a_missing_older_sibling() {
    must_hold(four_nodes(None), |cluster, [a, _, c, _]| {
        cluster.delay(move |_, to, message| to == c && matches!(message, Message::Write(_)));
        must_put(cluster, 1, a, value("older"));
        cluster.pass_ms(2_000);
        let context = Some(Context::default());
        must_put(
            cluster,
            2,
            c,
            Put {
                context,
                ..value("newer")
            },
        );
        cluster.pass_ms(30_000);
        cluster.delayed.clear();
        cluster.end_delays();
        assert_eq!(etags(&stored(cluster, c, "k").expect("written")), ["newer"]);
        cluster.loses_comparisons = false;
        cluster.repair(c);
        cluster.pass_ms(30_000);
        stored(cluster, c, "k").is_some_and(|record| etags(&record) == ["older", "newer"])
    });
}

/// Node 0 compares with node 2, which has missed some keys, and `interrupt` runs while node 0 waits for its disk.
fn assert_catches_up_after(interrupt: impl Fn(&mut SmallCluster)) {
    let mut cluster = SmallCluster::new(3);
    cluster.isolate(2);
    put_all(&mut cluster, 0..10);
    cluster.pass_ms(30_000);
    cluster.hang_reads(0);
    cluster.join(0, 2);
    cluster.join(1, 2);
    cluster.pass_ms(2_000);
    assert_eq!(cluster.nodes[0].0.not_caught_up(), [node_at(2)]);
    interrupt(&mut cluster);
    cluster.release_reads();
    cluster.pass_ms(30_000);
    assert_eq!(cluster.nodes[0].0.not_caught_up(), []);
}

/// A reconnect started no new comparison while the old one was suspended. The queued `PeerDown` then ended the old one.
#[test]
fn a_comparison_restarts_if_its_member_returns_while_the_disk_hangs() {
    assert_catches_up_after(|cluster| {
        cluster.part(0, 2);
        cluster.join(0, 2);
    });
}

#[test]
fn a_comparison_restarts_if_the_layout_changes_while_the_disk_hangs() {
    assert_catches_up_after(|cluster| {
        let mut tuned = cluster.layout.settings();
        tuned.move_bytes_per_s += 1 << 20;
        let change = edits(&[LayoutEdit::Tune(tuned)]);
        cluster.change(1, change).expect("a majority chooses it");
    });
}

/// A rotten row made a node's own list fail. The node took the list for empty, offered nothing, and counted the member
/// as caught up.
#[test]
fn a_comparison_that_cannot_list_its_own_rows_is_incomplete() {
    let mut cluster = SmallCluster::new(3);
    cluster.isolate(2);
    must_put(
        &mut cluster,
        1,
        0,
        Put {
            key: key("rotten"),
            ..value("old")
        },
    );
    must_put(&mut cluster, 2, 0, value("missed"));
    cluster.pass_ms(5_000);
    cluster.part(0, 1);
    damage(&mut cluster, 0, Space::Rows, &place_of("rotten"));
    cluster.loses = |from, _, message| from == 2 && matches!(message, Message::Compare { .. });
    cluster.join(0, 2);
    cluster.pass_ms(10_000);
    assert!(cluster.nodes[0].0.not_caught_up().contains(&node_at(2)) || stored(&cluster, 2, "k").is_some());
    cluster.join(0, 1);
    cluster.pass_ms(60_000);
    assert_eq!(cluster.nodes[0].0.not_caught_up(), []);
    assert!(stored(&cluster, 2, "k").is_some());
}
