//! A repair on demand: it repairs damaged and missing data before any routine comparison or scrub
//! is due, names what cannot be repaired and who could not be asked, and never reports less
//! progress than before.

use bytes::Bytes;
use holdfast_core::bodies::placement::chunk_position;
use holdfast_core::types::context::Context;
use holdfast_core::types::event::ClusterEvent;
use holdfast_core::types::ids::{ChunkId, NodeId, PartId};
use holdfast_core::types::place::{Place, partition_of};
use holdfast_core::types::repair::{RepairOfMemberState, RepairReport, RepairStage};
use holdfast_core::types::storage::{Batch, Space, Storage, Visit};
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::{Answer, Put, ReadChunk, Request, WriteChunk};
use holdfast_sim::hard_disk::{DiskCosts, HardDisk};
use holdfast_store::memory::StoreEvent;

use crate::one_key::{must_put, value};
use crate::small_cluster::{
    COMPARE_EVERY_MS, PARTITION_BITS, SCRUB_EVERY_MS, SmallCluster, chunked_value, is_of_registry, key, node_at, put,
    settings,
};

/// Every repair here ends before routine work is due.
const SOON_MS: u64 = 120_000;
const _: () = assert!(SOON_MS < SCRUB_EVERY_MS && SOON_MS < COMPARE_EVERY_MS);

fn three_with_keys(count: u128) -> SmallCluster {
    let mut cluster = SmallCluster::new(3);
    for number in 0..count {
        let put = put(settings(2), key(&format!("k{number:03}")));
        assert!(matches!(cluster.ask_as(number + 1, 0, put), Answer::Put(_)));
    }
    cluster.settle();
    cluster
}

const fn chunk(number: u128) -> ChunkId {
    ChunkId {
        part: PartId(number),
        index: 0,
    }
}

fn write_chunk(cluster: &mut SmallCluster, number: u128) {
    write_chunk_of(cluster, "large", number);
}

fn write_chunk_of(cluster: &mut SmallCluster, owner: &str, number: u128) {
    let write = WriteChunk {
        settings: settings(2),
        owner: key(owner),
        id: chunk(number),
        commit_deadline_ms: 1_800_000_000_000,
        body: Bytes::from(vec![7; 4_096]),
    };
    assert_eq!(cluster.ask(0, Request::WriteChunk(write)), Answer::ChunkWritten);
    cluster.settle();
}

fn damage_chunk(cluster: &mut SmallCluster, at: usize, number: u128) {
    let partition = partition_of(chunk_position(chunk(number)), PARTITION_BITS);
    assert!(
        cluster.nodes[at].1.corrupt_chunk(partition, chunk(number)),
        "it has a copy"
    );
}

fn has_chunk(cluster: &SmallCluster, at: usize, number: u128) -> bool {
    let partition = partition_of(chunk_position(chunk(number)), PARTITION_BITS);
    cluster.nodes[at].1.has_chunk(partition, chunk(number))
}

/// The number of readable rows in a space. `None`: one of them cannot be read.
fn readable(cluster: &SmallCluster, at: usize, space: Space) -> Option<usize> {
    let mut count = 0;
    let read = cluster.nodes[at].1.scan(space, &[], &[0xff; 64], &mut |key, _| {
        count += usize::from(!is_of_registry(key));
        Visit::Next
    });
    read.ok().map(|()| count)
}

fn first_row(cluster: &SmallCluster, at: usize, space: Space) -> Vec<u8> {
    let (key, _) = cluster.object_rows(at, space).next().expect("it has some");
    key.to_vec()
}

/// Requests a repair of a node, waits for its end, and returns the report.
fn repaired(cluster: &mut SmallCluster, at: usize) -> RepairReport {
    let before = cluster.nodes[at].0.repair().number;
    cluster.repair(at);
    assert!(cluster.nodes[at].0.repair().is_running);
    let mut passed_ms = 0;
    while cluster.nodes[at].0.repair().is_running {
        cluster.pass_ms(100);
        passed_ms += 100;
        assert!(passed_ms < SOON_MS, "{:?}", cluster.nodes[at].0.repair());
    }
    let report = cluster.nodes[at].0.repair().clone();
    assert_eq!((report.number, report.stage), (before + 1, RepairStage::Over));
    assert!(report.ended_ms >= report.begun_ms);
    report
}

#[test]
fn rot_on_one_disk_and_what_another_missed_are_healed_by_one_repair() {
    let mut cluster = three_with_keys(40);
    write_chunk(&mut cluster, 77);
    cluster.hold(0, 2);
    assert!(matches!(
        cluster.ask_as(1_000, 0, put(settings(2), key("missed"))),
        Answer::Put(_)
    ));
    cluster.settle();
    cluster.drop_held(0, 2);
    assert_eq!(readable(&cluster, 2, Space::Rows), Some(40), "the third has missed one");
    let body = first_row(&cluster, 1, Space::Bodies);
    assert!(cluster.nodes[1].1.corrupt(Space::Bodies, &body));
    damage_chunk(&mut cluster, 1, 77);

    let report = repaired(&mut cluster, 1);
    assert_eq!(readable(&cluster, 1, Space::Bodies), Some(41));
    assert!(has_chunk(&cluster, 1, 77));
    assert_eq!(readable(&cluster, 2, Space::Rows), Some(41));
    assert_eq!((report.damaged, report.differences), (2, 1), "{report:?}");
    assert_eq!((report.healed.records, report.healed.chunks), (2, 1), "{report:?}");
    assert_eq!((report.unhealed, report.left_out().count()), (0, 0), "{report:?}");
    assert_eq!(
        (report.records.done, report.records.all),
        (42, 42),
        "with the bucket's row"
    );
    assert_eq!((report.chunks.done, report.bytes.done), (1, 4_096));

    let again = repaired(&mut cluster, 1);
    assert_eq!(
        (again.damaged, again.differences, again.unhealed),
        (0, 0, 0),
        "{again:?}"
    );
    assert_eq!(cluster.nodes[1].0.disk_health().fingerprints_wrong, 0);
}

#[test]
fn a_row_that_cannot_be_read_is_healed_and_what_lies_behind_it_is_read() {
    let mut cluster = three_with_keys(40);
    let row = first_row(&cluster, 1, Space::Rows);
    assert!(cluster.nodes[1].1.corrupt(Space::Rows, &row));
    // Bodies of another key behind that row, which the scrub reaches only after the row is
    // repaired.
    let bodies: Vec<Vec<u8>> = cluster
        .object_rows(1, Space::Bodies)
        .map(|(key, _)| key.to_vec())
        .collect();
    assert!(cluster.nodes[1].1.corrupt(Space::Bodies, bodies.last().expect("forty")));
    let report = repaired(&mut cluster, 1);
    assert_eq!(readable(&cluster, 1, Space::Rows), Some(40));
    assert_eq!(readable(&cluster, 1, Space::Bodies), Some(40));
    assert_eq!((report.damaged, report.unhealed), (2, 0), "{report:?}");
    assert_eq!(cluster.wrong_fingerprints(1), 0);
}

/// A damaged copy is no source for another one. Otherwise two nodes would wait for each other for
/// ever, and refuse writes.
#[test]
fn two_damaged_copies_are_healed_from_the_third_and_it_is_told() {
    let mut cluster = three_with_keys(10);
    let row = first_row(&cluster, 0, Space::Rows);
    for at in 0..2 {
        assert!(cluster.nodes[at].1.corrupt(Space::Rows, &row));
    }
    let report = repaired(&mut cluster, 0);
    assert_eq!((report.damaged, report.unhealed), (1, 0), "{report:?}");
    let lost = |cluster: &SmallCluster, other: usize| {
        let told = cluster.events.iter().filter_map(|event| match event {
            ClusterEvent::CopiesLost { nodes, .. } => Some(nodes.as_slice()),
            _ => None,
        });
        told.filter(|nodes| *nodes == [node_at(other)]).count()
    };
    assert_eq!(lost(&cluster, 1), 1, "the second was damaged at that moment");
    let report = repaired(&mut cluster, 1);
    assert_eq!(report.unhealed, 0, "{report:?}");
    assert_eq!(lost(&cluster, 0), 0, "the first was healed already");
    let counted = [0, 1].map(|at| cluster.nodes[at].0.disk_health().copies_lost);
    assert_eq!(counted, [1, 0], "and an operator can alarm on it");
    for at in 0..3 {
        assert_eq!(readable(&cluster, at, Space::Rows), Some(10));
    }
    let put = put(settings(3), key("k000"));
    assert!(
        matches!(cluster.ask_as(99, 0, put), Answer::Put(_)),
        "it takes all three"
    );
}

#[test]
fn a_member_that_is_away_is_named_and_not_waited_for() {
    let mut cluster = three_with_keys(5);
    cluster.part(0, 2);
    let report = repaired(&mut cluster, 0);
    assert_eq!(report.left_out().collect::<Vec<_>>(), [node_at(2)]);
    let state_of = |node: NodeId| {
        report
            .members
            .iter()
            .find(|member| member.node == node)
            .map(|member| member.state)
    };
    assert_eq!(state_of(node_at(1)), Some(RepairOfMemberState::Compared));
    assert_eq!(state_of(node_at(2)), Some(RepairOfMemberState::Down));
    assert!(report.ended_ms - report.begun_ms < 20_000, "{report:?}");
}

/// Records that a full disk refused counted as damage, so the status said that data may be lost. The chunks that it
/// refused were not named at all.
#[test]
fn what_a_full_disk_lacks_is_named_and_is_no_loss() {
    let mut cluster = three_with_keys(5);
    write_chunk(&mut cluster, 77);
    cluster.nodes[2].1.exhaust();
    write_chunk_of(&mut cluster, "first", 78);
    write_chunk_of(&mut cluster, "second", 79);
    assert!(matches!(
        cluster.ask_as(1_000, 0, put(settings(2), key("small"))),
        Answer::Put(_)
    ));
    cluster.settle();
    let report = repaired(&mut cluster, 0);
    assert_eq!((report.unhealed, report.possibly_lost()), (1, 0), "{report:?}");
    assert_eq!(
        Vec::from_iter(report.degraded_keys.iter().map(|of| of.key.as_str())),
        ["first", "second", "small"]
    );
    cluster.nodes[2].1.set_full(false);
    assert!(repaired(&mut cluster, 0).degraded_keys.is_empty());
    assert!(has_chunk(&cluster, 2, 78) && has_chunk(&cluster, 2, 79));
}

#[test]
fn what_no_node_has_is_counted_and_named() {
    let mut cluster = three_with_keys(5);
    write_chunk(&mut cluster, 7);
    write_chunk(&mut cluster, 78);
    // Damage to a chunk that no object names is no loss.
    let large = Put {
        key: key("large"),
        value: chunked_value(),
        ..value("")
    };
    must_put(&mut cluster, 100, 0, large);
    for at in 0..3 {
        damage_chunk(&mut cluster, at, 7);
    }
    damage_chunk(&mut cluster, 0, 78);
    let report = repaired(&mut cluster, 0);
    assert_eq!(
        (report.damaged, report.unhealed, report.healed.chunks),
        (2, 1, 1),
        "{report:?}"
    );
    assert_eq!(report.unhealed_keys, [key("large")]);
    assert!(has_chunk(&cluster, 0, 78) && !has_chunk(&cluster, 0, 7));
}

/// A read finds the damage while no other node can help. The chunk is then left alone for five
/// minutes, but a repair on demand does not wait.
#[test]
fn what_was_tried_in_vain_a_moment_ago_is_tried_again() {
    let mut cluster = three_with_keys(1);
    write_chunk(&mut cluster, 77);
    damage_chunk(&mut cluster, 0, 77);
    cluster.part(0, 1);
    cluster.part(0, 2);
    let read = ReadChunk {
        settings: settings(2),
        id: chunk(77),
        from: 0,
        length: 1,
        chunk_length: None,
    };
    assert!(matches!(
        cluster.ask(0, Request::ReadChunk(read)),
        Answer::ReadFailed(_)
    ));
    cluster.settle();
    cluster.join(0, 1);
    cluster.join(0, 2);
    cluster.settle();
    assert!(!has_chunk(&cluster, 0, 77));
    let report = repaired(&mut cluster, 0);
    assert_eq!((report.healed.chunks, report.unhealed), (1, 0), "{report:?}");
    assert!(has_chunk(&cluster, 0, 77));
}

#[test]
fn the_share_that_is_done_never_goes_back_and_asking_twice_joins() {
    let mut cluster = three_with_keys(60);
    for number in 0..20 {
        write_chunk(&mut cluster, 100 + number);
    }
    cluster.repair(0);
    let mut shares = vec![cluster.nodes[0].0.repair().permille()];
    while cluster.nodes[0].0.repair().is_running {
        cluster.pass_to_next_timer();
        shares.push(cluster.nodes[0].0.repair().permille());
        if shares.len() == 10 {
            cluster.repair(0);
        }
        assert!(shares.len() < 10_000, "it does not end");
    }
    assert!(shares.is_sorted(), "{shares:?}");
    assert_eq!((shares.first(), shares.last()), (Some(&0), Some(&1_000)));
    assert!(shares.iter().any(|share| (1..900).contains(share)), "{shares:?}");
    assert_eq!(
        cluster.nodes[0].0.repair().number,
        1,
        "the second question joined the first"
    );
}

/// A repair on demand restarts a routine scrub that is under way, because what that has read may be
/// damaged by now.
#[test]
fn a_scrub_that_is_under_way_begins_anew() {
    let mut cluster = three_with_keys(40);
    for number in 0..40 {
        write_chunk(&mut cluster, 100 + number);
    }
    cluster.pass_ms(SCRUB_EVERY_MS - 60_000);
    while cluster.nodes[0].0.disk_health().scrub.chunks < 20 || !cluster.nodes[0].0.disk_health().scrub.is_running {
        cluster.pass_to_next_timer();
    }
    let body = first_row(&cluster, 0, Space::Bodies);
    assert!(cluster.nodes[0].1.corrupt(Space::Bodies, &body));
    let report = repaired(&mut cluster, 0);
    assert_eq!((report.damaged, report.unhealed), (1, 0), "{report:?}");
    assert_eq!(readable(&cluster, 0, Space::Bodies), Some(40));
}

#[test]
fn a_scrub_continues_after_a_restart_and_repairs_what_lay_ahead() {
    let mut cluster = three_with_keys(1);
    (100..140).for_each(|number| write_chunk(&mut cluster, number));
    let last = cluster.nodes[0].1.pieces().last().expect("it has some").id();
    assert!(cluster.nodes[0].1.corrupt_piece(last));
    let scrub = |cluster: &SmallCluster| cluster.nodes[0].0.disk_health().scrub;
    while scrub(&cluster).chunks < 20 {
        cluster.pass_to_next_timer();
    }
    cluster.restart(0);
    cluster.pass_ms(SOON_MS);
    let report = scrub(&cluster);
    assert!(
        report.chunks < 40 && report.damaged == 1 && !report.is_running,
        "{report:?}"
    );
    assert!(cluster.nodes[0].1.has_piece(last));
}

/// A lost segment makes many suspects at once. The scrub read them faster than they were repaired, and most of them
/// found no room for their repair.
#[test]
fn one_scrub_repairs_a_burst_of_damage_from_slow_sources() {
    let mut cluster = three_with_keys(1);
    for number in 100..120 {
        write_chunk(&mut cluster, number);
        damage_chunk(&mut cluster, 0, number);
    }
    for at in [1, 2] {
        cluster.hard_disks.insert(at, HardDisk::new(DiskCosts::TYPICAL));
    }
    cluster.pass_ms(SCRUB_EVERY_MS + SOON_MS);
    assert!((100..120).all(|number| has_chunk(&cluster, 0, number)));
}

/// All three nodes at once, as the command line requests it. Each has something that another one
/// lacks.
#[test]
fn all_members_may_repair_at_the_same_time() {
    let mut cluster = three_with_keys(30);
    for number in 0..3 {
        write_chunk(&mut cluster, 77 + number as u128);
        damage_chunk(&mut cluster, number, 77 + number as u128);
        let place = Place::of_object(&settings(2), &key(&format!("k{number:03}")), PARTITION_BITS);
        assert!(cluster.nodes[number].1.corrupt(Space::Rows, &place.row_key()));
    }
    for at in 0..3 {
        cluster.repair(at);
    }
    cluster.pass_ms(SOON_MS);
    for at in 0..3 {
        let report = cluster.nodes[at].0.repair().clone();
        assert!(!report.is_running, "{report:?}");
        assert_eq!((report.damaged, report.unhealed), (2, 0), "{report:?}");
        assert_eq!(report.left_out().count(), 0, "{report:?}");
        assert_eq!(readable(&cluster, at, Space::Rows), Some(30), "node {at}");
        assert!(has_chunk(&cluster, at, 77 + at as u128));
    }
}

/// Earlier releases kept no count of siblings.
#[test]
fn a_repair_counts_the_siblings_that_an_earlier_release_stored() {
    let mut cluster = SmallCluster::new(3);
    for request in 1..=3 {
        let Request::Put(mut write) = put(settings(3), key("k")) else {
            unreachable!("it is a put");
        };
        write.context = Some(Context::new());
        assert!(matches!(
            cluster.ask_as(request, 0, Request::Put(write)),
            Answer::Put(_)
        ));
    }
    let counted = |cluster: &mut SmallCluster| match cluster.ask(0, Request::Count(settings(2))) {
        Answer::Counted(count) => (count.objects, count.bytes / "what was written".len() as u64),
        other => panic!("{other:?}"),
    };
    assert_eq!(counted(&mut cluster), (1, 3));

    for at in 0..3 {
        let mut batch = Batch::default();
        batch.remove(Space::Counts, first_row(&cluster, at, Space::Rows));
        cluster.nodes[at].1.write(batch);
        cluster.nodes[at].1.sync();
        cluster.restart(at);
        cluster.pass_ms(5_000);
    }
    assert_eq!(counted(&mut cluster), (1, 1));
    repaired(&mut cluster, 0);
    assert_eq!(counted(&mut cluster), (1, 3));

    assert!(matches!(
        cluster.ask_as(4, 0, put(settings(3), key("k"))),
        Answer::Put(_)
    ));
    assert_eq!(counted(&mut cluster), (1, 1));
}

/// A member whose disk hangs still answers that it is making its piece.
#[test]
fn a_repair_ends_as_incomplete_beside_a_hung_disk() {
    let mut cluster = three_with_keys(0);
    cluster.loses = |_, to, message| to == 2 && matches!(message, Message::WriteChunk { .. });
    write_chunk(&mut cluster, 77);
    cluster.stall_chunks(2, |event| matches!(event, StoreEvent::ChunkWritten(..)));
    cluster.repair(0);
    // Each of two comparisons waits for ten minutes.
    cluster.pass_without_gossip_ms(21 * 60_000);
    let report = cluster.nodes[0].0.repair();
    assert!(!report.is_running && report.left_out().count() == 1, "{report:?}");
}
