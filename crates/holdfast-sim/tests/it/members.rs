//! Changes of the members, played by hand: last resorts, refusals, the autopilot, and what moves.

use holdfast_core::layout::LayoutEdit::{Add, Drain, Remove, Replace, Tune};
use holdfast_core::layout::{LayoutChange, LayoutEdit, LayoutRefusal, LayoutSettings, MemberRole};
use holdfast_core::node::{HandoverStage, Input};
use holdfast_core::registry::{RegistryEntry, bucket_row_key, system_settings};
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::content::StoredBody;
use holdfast_core::types::erasure::PieceId;
use holdfast_core::types::ids::{ChunkId, PartId};
use holdfast_core::types::planted::Planted;
use holdfast_core::types::storage::{Space, Storage};
use holdfast_core::wire::message::Message;
use holdfast_core::wire::piece_message::PieceRequest;
use holdfast_core::wire::registry_change::RegistryRow;
use holdfast_core::wire::request::{Answer, Get, Put, PutValue, Request, WantedBodies, WriteChunk};
use holdfast_store::memory::StoreEvent;
use std::collections::BTreeMap;

use crate::one_key::bucket;
use crate::small_cluster::{SmallCluster, key, node_at, settings};

pub(crate) const MINUTE_MS: u64 = 60_000;
pub(crate) const BUCKET: BucketSettings = BucketSettings {
    shards: 16,
    sloppy: false,
    ..settings(2)
};

/// Founders and spares that know the bucket.
pub(crate) fn cluster(founders: u64, spares: usize, fault: Option<Planted>) -> SmallCluster {
    with_bucket_and_spares(SmallCluster::with_fault(founders, fault), spares)
}

pub(crate) fn with_bucket_and_spares(mut cluster: SmallCluster, spares: usize) -> SmallCluster {
    let system = system_settings(cluster.nodes.len());
    let Answer::Got(got) = cluster.ask(0, Request::Get(RegistryRow::get(system, bucket_row_key("bucket")))) else {
        panic!("the registry cannot be read");
    };
    let (row, entry) = (
        RegistryRow::decode(&got),
        RegistryEntry::Bucket(bucket("bucket", BUCKET)),
    );
    write(&mut cluster, 0, row.expect("a row").replace(system, &entry));
    (0..spares).for_each(|_| cluster.add_spare());
    cluster.pass_ms(10_000);
    cluster
}

pub(crate) fn edits(edits: &[LayoutEdit]) -> LayoutChange {
    LayoutChange {
        edits: edits.to_vec(),
        ..LayoutChange::default()
    }
}

pub(crate) const fn replace(old: usize, new: usize) -> LayoutEdit {
    Replace {
        old: node_at(old),
        new: node_at(new),
    }
}

pub(crate) fn wait_minutes(minutes: u64) -> LayoutChange {
    edits(&[Tune(LayoutSettings {
        replace_after_ms: minutes * MINUTE_MS,
        ..LayoutSettings::default()
    })])
}

pub(crate) fn object(name: &str) -> Put {
    let value = PutValue::Object {
        etag: name.into(),
        headers: Vec::new(),
        body: StoredBody::Inline(vec![7; 16 << 10].into()),
    };
    Put {
        settings: BUCKET,
        key: key(name),
        context: None,
        value,
        w: None,
        wait_all: false,
        condition: None,
    }
}

pub(crate) fn write(cluster: &mut SmallCluster, at: usize, put: Put) {
    // The time is the request id, so it must go on.
    cluster.pass_ms(1_500);
    let answer = cluster.ask_as(cluster.passed_ms().into(), at, Request::Put(put));
    assert!(matches!(answer, Answer::Put(_)), "{answer:?}");
}

pub(crate) fn exists(cluster: &mut SmallCluster, at: usize, name: &str) -> bool {
    match cluster.ask(
        at,
        Request::Get(Get {
            settings: BUCKET,
            key: key(name),
            r: None,
            bodies: WantedBodies::All,
            version: None,
        }),
    ) {
        Answer::Got(got) => got.record.visible().is_some(),
        other => panic!("the read failed: {other:?}"),
    }
}

/// The members by a node's layout, in which no change may be under way.
pub(crate) fn members(cluster: &SmallCluster, at: usize) -> Vec<usize> {
    let layout = cluster.nodes[at].0.layout();
    assert!(!layout.is_changing(), "{:?}", cluster.nodes[at].0.move_progress());
    layout.members().iter().map(|member| member.id.0 as usize - 1).collect()
}

#[test]
fn a_refused_change_changes_nothing() {
    let mut cluster = cluster(3, 1, None);
    let before = cluster.nodes[0].0.layout().clone();
    assert_eq!(
        cluster.change(0, edits(&[Remove(node_at(1))])),
        Err(LayoutRefusal::IsUp(node_at(1)))
    );
    assert_eq!(
        cluster.change(
            0,
            LayoutChange {
                force: Some(1),
                ..wait_minutes(1)
            }
        ),
        Err(LayoutRefusal::HasMajority)
    );
    cluster.isolate(3);
    for edit in [Add(node_at(3)), replace(1, 3)] {
        assert_eq!(
            cluster.change(0, edits(&[edit])),
            Err(LayoutRefusal::IsDown(node_at(3)))
        );
    }
    assert_eq!(cluster.change(3, wait_minutes(1)), Err(LayoutRefusal::NoMajority));
    cluster.freeze(0);
    assert_eq!(cluster.change(0, wait_minutes(1)), Err(LayoutRefusal::NoMajority));
    cluster.thaw(0);
    cluster.pass_ms(MINUTE_MS);
    assert!(cluster.nodes.iter().all(|(node, _)| *node.layout() == before));
}

#[test]
fn the_last_of_three_forces_a_layout_and_grows_again() {
    for is_restarted in [false, true] {
        let mut cluster = cluster(3, 0, None);
        write(&mut cluster, 0, object("k"));
        cluster.isolate(0);
        if is_restarted {
            cluster.restart_alone(0);
        }
        let removal = edits(&[Remove(node_at(1)), Remove(node_at(2))]);
        assert_eq!(cluster.change(0, removal.clone()), Err(LayoutRefusal::NoMajority));
        assert!(
            cluster
                .change(
                    0,
                    LayoutChange {
                        force: Some(9),
                        ..removal
                    }
                )
                .expect("forced")
                .era
                > 1
        );
        cluster.pass_ms(MINUTE_MS);
        assert_eq!(members(&cluster, 0), [0]);
        assert!(exists(&mut cluster, 0, "k"));

        // The two were only cut off. What they have written since must not get in.
        write(&mut cluster, 1, object("other era"));
        cluster.join(0, 1);
        cluster.add_spare();
        cluster.change(0, edits(&[Add(node_at(3))])).expect("chosen");
        cluster.pass_ms(MINUTE_MS);
        assert_eq!(members(&cluster, 0), [0, 3]);
        assert_eq!(cluster.nodes[1].0.layout().role(node_at(1)), None);
        assert!(exists(&mut cluster, 3, "k") && !exists(&mut cluster, 3, "other era"));
    }
}

#[test]
fn two_dead_of_five_are_removed_only_by_giving_up() {
    let mut cluster = cluster(5, 0, None);
    let names: Vec<String> = (0..40).map(|number| format!("k{number}")).collect();
    names.iter().for_each(|name| write(&mut cluster, 0, object(name)));
    cluster.isolate(3);
    cluster.isolate(4);
    let removal = edits(&[Remove(node_at(3)), Remove(node_at(4))]);
    assert!(matches!(
        cluster.change(0, removal.clone()),
        Err(LayoutRefusal::WouldLoseData(_))
    ));
    cluster
        .change(
            0,
            LayoutChange {
                gives_up: true,
                ..removal
            },
        )
        .expect("chosen");
    cluster.pass_ms(MINUTE_MS);
    assert_eq!(members(&cluster, 0), [0, 1, 2]);
    cluster.isolate(0);
    assert!(names.iter().all(|name| exists(&mut cluster, 1, name)));
}

/// Whether the autopilot removes node 1, which dies after `prepare`.
fn is_replaced(founders: u64, spares: usize, prepare: fn(&mut SmallCluster)) -> bool {
    let mut cluster = cluster(founders, spares, None);
    cluster.change(0, wait_minutes(3)).expect("chosen");
    cluster
        .nodes
        .iter_mut()
        .for_each(|(node, _)| node.set_disk(10 << 30, 100 << 30));
    prepare(&mut cluster);
    cluster.pass_ms(10_000);
    cluster.isolate(1);
    cluster.pass_ms(3 * MINUTE_MS - 20_000);
    assert_eq!(
        cluster.nodes[0].0.layout().role(node_at(1)),
        Some(MemberRole::Serving),
        "too early"
    );
    cluster.pass_ms(2 * MINUTE_MS);
    !members(&cluster, 0).contains(&1)
}

#[test]
fn the_autopilot_replaces_a_dead_member_only_where_that_does_no_harm() {
    assert!(is_replaced(4, 0, |_| {}));
    assert!(is_replaced(3, 1, |_| {}));
    assert!(!is_replaced(3, 0, |_| {}), "fewer copies");
    assert!(!is_replaced(5, 0, |cluster| cluster.isolate(2)), "two are down");
    assert!(
        !is_replaced(4, 0, |cluster| cluster.feed(0, Input::Maintain(node_at(1), true))),
        "in maintenance"
    );
    assert!(!is_replaced(4, 0, |cluster| cluster.stop(1)), "stopped in order");
    assert!(
        !is_replaced(4, 0, |cluster| cluster.nodes[2].0.set_disk(70 << 30, 100 << 30)),
        "no room"
    );
    assert!(
        !is_replaced(4, 0, |cluster| _ = cluster.change(0, wait_minutes(0))),
        "turned off"
    );
    let own_zone = |cluster: &mut SmallCluster| {
        let mut member = cluster.layout.members()[1].clone();
        member.zone = "other".into();
        cluster.change(0, edits(&[LayoutEdit::Update(member)])).expect("chosen");
    };
    assert!(!is_replaced(4, 0, own_zone), "fewer zones");
}

/// The length of every body and chunk, by its node and name.
fn holdings(cluster: &SmallCluster) -> BTreeMap<(usize, Vec<u8>), usize> {
    let mut held = BTreeMap::new();
    for (at, (_, store)) in cluster.nodes.iter().enumerate() {
        held.extend(
            store
                .rows(Space::Bodies)
                .map(|(key, body)| ((at, key.to_vec()), body.len())),
        );
        let chunks = cluster
            .layout
            .partitions()
            .flat_map(|partition| store.chunks(partition, None, usize::MAX).expect("readable"))
            .map(|stored| stored.header);
        held.extend(chunks.map(|chunk| ((at, chunk.id.part.0.to_be_bytes().to_vec()), chunk.length as usize)));
    }
    held
}

const BYTES_PER_S: u64 = 100_000;
const CHUNK_BYTES: usize = 64 << 10;

fn write_chunks(cluster: &mut SmallCluster, count: u128) {
    for number in 1..=count {
        let id = ChunkId {
            part: PartId(number),
            index: 0,
        };
        let chunk = WriteChunk {
            settings: BUCKET,
            owner: key("k"),
            id,
            commit_deadline_ms: u64::MAX,
            body: vec![7; CHUNK_BYTES].into(),
        };
        assert_eq!(cluster.ask(0, Request::WriteChunk(chunk)), Answer::ChunkWritten);
    }
}

fn chunk_count(cluster: &SmallCluster) -> usize {
    holdings(cluster)
        .values()
        .filter(|bytes| **bytes == CHUNK_BYTES)
        .count()
}

fn throttle(cluster: &mut SmallCluster, move_bytes_per_s: u64, autopilot_minutes: u64) {
    let settings = LayoutSettings {
        move_bytes_per_s,
        replace_after_ms: autopilot_minutes * MINUTE_MS,
        ..LayoutSettings::default()
    };
    cluster.change(0, edits(&[Tune(settings)])).expect("chosen");
}

/// One node with 200 objects and 200 chunks, five spares, and a throttle.
fn loaded_single_node() -> SmallCluster {
    let mut cluster = cluster(1, 5, None);
    for number in 1..=200 {
        write(&mut cluster, 0, object(&format!("k{number}")));
    }
    write_chunks(&mut cluster, 200);
    throttle(&mut cluster, BYTES_PER_S, 0);
    cluster
}

#[test]
fn many_senders_together_keep_to_the_throttle_of_a_new_member() {
    let mut cluster = cluster(5, 1, None);
    write_chunks(&mut cluster, 400);
    throttle(&mut cluster, BYTES_PER_S, 0);
    cluster.change(0, edits(&[Add(node_at(5))])).expect("chosen");
    cluster.pass_ms(MINUTE_MS);
    let received = holdings(&cluster).into_iter().filter(|((at, _), _)| *at == 5);
    let bytes_per_s = received.map(|(_, bytes)| bytes as u64).sum::<u64>() / 60;
    assert!(
        (BYTES_PER_S * 8 / 10..=BYTES_PER_S * 102 / 100).contains(&bytes_per_s),
        "{bytes_per_s}"
    );
    throttle(&mut cluster, 0, 0);
    cluster.pass_ms(10_000);
    assert_eq!(chunk_count(&cluster), 3 * 400);
}

#[test]
fn a_growing_node_keeps_to_its_own_throttle_and_a_cancelled_change_drops_nothing() {
    let mut cluster = cluster(1, 4, None);
    write_chunks(&mut cluster, 200);
    throttle(&mut cluster, BYTES_PER_S, 0);
    cluster
        .change(0, edits(&[1, 2, 3, 4].map(|at| Add(node_at(at)))))
        .expect("chosen");
    cluster.pass_ms(MINUTE_MS);
    let bytes_per_s = ((chunk_count(&cluster) - 200) * CHUNK_BYTES) as u64 / 60;
    assert!(
        (BYTES_PER_S * 8 / 10..=BYTES_PER_S * 102 / 100).contains(&bytes_per_s),
        "{bytes_per_s}"
    );
    assert_eq!(cluster.nodes[0].1.pieces().count(), 200);
    cluster.change(0, edits(&[LayoutEdit::Cancel])).expect("chosen");
    cluster.pass_ms(5 * MINUTE_MS);
    assert_eq!((cluster.nodes[0].1.pieces().count(), chunk_count(&cluster)), (200, 200));
}

#[test]
fn a_growing_node_settles_despite_a_corrupt_chunk() {
    let mut cluster = cluster(1, 2, None);
    write_chunks(&mut cluster, 3);
    let copy = cluster.nodes[0].1.pieces().next().expect("a copy").id();
    assert!(cluster.nodes[0].1.corrupt_piece(copy));
    cluster
        .change(0, edits(&[Add(node_at(1)), Add(node_at(2))]))
        .expect("chosen");
    cluster.pass_ms(MINUTE_MS);
    assert!(!cluster.nodes[0].0.layout().is_joint());
    assert_eq!(chunk_count(&cluster), 1 + 3 * 2);
}

#[test]
fn the_bytes_that_are_left_count_each_chunk_once_and_keep_falling() {
    let mut cluster = cluster(5, 0, None);
    write_chunks(&mut cluster, 400);
    throttle(&mut cluster, BYTES_PER_S, 0);
    let all = (cluster.nodes[4].1.pieces().count() * CHUNK_BYTES) as u64;
    cluster.change(0, edits(&[Drain(node_at(4))])).expect("chosen");
    let mut samples = Vec::new();
    for _ in 0..50 {
        cluster.pass_ms(3_000);
        let left = cluster.nodes.iter().map(|(node, _)| node.move_progress().1.bytes_left);
        samples.extend(Some(left.sum::<u64>()).filter(|bytes| *bytes > 0));
    }
    assert_eq!(members(&cluster, 0), [0, 1, 2, 3]);
    assert!(samples[0].abs_diff(all) <= all / 10, "{all}: {samples:?}");
    assert!(
        samples.len() >= 10 && samples.windows(3).all(|three| three[0] > three[2]),
        "{samples:?}"
    );
}

/// Each removal is harmless by the present homes, but together they would drop chunks.
#[test]
fn a_second_dead_member_stays_while_the_chunks_of_the_first_are_being_copied() {
    let mut cluster = cluster(5, 0, None);
    for (node, _) in &mut cluster.nodes {
        node.set_disk(10 << 30, 100 << 30);
    }
    write_chunks(&mut cluster, 100);
    throttle(&mut cluster, 1_000, 1);
    cluster.isolate(4);
    cluster.pass_ms(2 * MINUTE_MS);
    assert_eq!(members(&cluster, 0), [0, 1, 2, 3]);
    cluster.isolate(3);
    cluster.pass_ms(3 * MINUTE_MS);
    assert_eq!(members(&cluster, 0), [0, 1, 2, 3], "the autopilot waits");
    assert!(matches!(
        cluster.change(0, edits(&[Remove(node_at(3))])),
        Err(LayoutRefusal::WouldLoseData(_))
    ));

    (0..3).for_each(|other| cluster.join(3, other));
    throttle(&mut cluster, 0, 1);
    cluster.pass_ms(MINUTE_MS);
    cluster.isolate(3);
    cluster.pass_ms(2 * MINUTE_MS);
    assert_eq!(members(&cluster, 0), [0, 1, 2]);
    assert_eq!(
        holdings(&cluster)
            .iter()
            .filter(|((at, _), bytes)| *at < 3 && **bytes == CHUNK_BYTES)
            .count(),
        3 * 100
    );
}

#[test]
fn a_chunk_that_reaches_a_former_home_late_is_handed_over_too() {
    let mut cluster = cluster(3, 1, None);
    cluster.hold(0, 2);
    write_chunks(&mut cluster, 30);
    let mut late = cluster.copy_held(0, 2);
    assert!(!late.is_empty());
    cluster.release(0, 2);
    cluster.change(0, edits(&[Add(node_at(3))])).expect("chosen");
    cluster.pass_ms(20_000);
    assert_eq!(chunk_count(&cluster), 3 * 30);
    // The new stamp stands for a disk that was this slow to finish the writes.
    for (_, envelope) in &mut late {
        envelope.header.epoch = cluster.nodes[2].0.layout().epoch();
    }
    cluster.deliver(2, late);
    cluster.pass_ms(MINUTE_MS);
    assert_eq!(chunk_count(&cluster), 3 * 30);
}

/// 0 and 1 hold a chunk, and 3 replaces 0, which sends nothing. The handover of 1 has skipped its damaged copy and ended.
fn with_a_skipped_copy() -> (SmallCluster, PieceId) {
    let mut cluster = cluster(3, 1, None);
    cluster.loses_comparisons = true;
    cluster.loses = |from, to, message| from == 0 && to != 1 && matches!(message, Message::WriteChunk { .. });
    write_chunks(&mut cluster, 1);
    let copy = cluster.nodes[1].1.pieces().next().expect("a copy").id();
    assert!(cluster.nodes[1].1.corrupt_piece(copy));
    cluster.loses =
        |from, _, message| is_request_of_0(from, message) || from == 0 && matches!(message, Message::PieceReply { .. });
    cluster.change(0, edits(&[replace(0, 3)])).expect("chosen");
    cluster.pass_ms(MINUTE_MS);
    assert_eq!(cluster.nodes[1].0.move_progress().0, HandoverStage::Done);
    (cluster, copy)
}

/// Whether 1, 2 and 3 hold an intact copy.
fn holders(cluster: &SmallCluster, copy: PieceId) -> [bool; 3] {
    [1, 2, 3].map(|at| cluster.nodes[at].1.has_chunk(copy.partition, copy.chunk))
}

const fn is_request_of_0(from: usize, message: &Message) -> bool {
    from == 0 && matches!(message, Message::WriteChunk { .. } | Message::Piece { .. })
}

pub(crate) fn is_confirm(message: &Message) -> bool {
    matches!(message, Message::Piece { ask, .. } if matches!(**ask, PieceRequest::Confirm(_)))
}

/// After the repair 1 no longer counted as a loss, so removing 0 left one copy under a budget of one.
#[test]
fn the_repair_of_a_skipped_copy_restarts_the_handover() {
    // A power cut comes before the repair, after it, or never.
    for cut_when_repaired in [Some(false), Some(true), None] {
        let (mut cluster, copy) = with_a_skipped_copy();
        if cut_when_repaired == Some(false) {
            cluster.cut_power(1);
        }
        cluster.loses = |from, _, message| is_request_of_0(from, message) || is_confirm(message);
        let is_repaired = (0..600).any(|_| {
            cluster.pass_ms(1_000);
            holders(&cluster, copy)[0]
        });
        assert!(is_repaired, "{cut_when_repaired:?}");
        if cut_when_repaired == Some(true) {
            assert_eq!(holders(&cluster, copy), [true, false, false]);
            cluster.cut_power(1);
        }
        assert_ne!(cluster.nodes[1].0.move_progress().0, HandoverStage::Done);
        cluster.loses = |from, _, message| is_request_of_0(from, message);
        cluster.pass_ms(MINUTE_MS);
        assert_eq!(cluster.nodes[1].0.move_progress().0, HandoverStage::Done);
        assert_eq!(holders(&cluster, copy), [true; 3], "{cut_when_repaired:?}");
    }
}

/// A restarted node cannot tell whether a copy that its handover skipped was repaired just before the power cut.
#[test]
fn a_handover_that_skipped_a_copy_repeats_after_a_power_cut() {
    let (mut cluster, _) = with_a_skipped_copy();
    for (at, has_skipped) in [(2, false), (1, true)] {
        cluster.cut_power(at);
        let stage = cluster.nodes[at].0.move_progress().0;
        assert_eq!(stage != HandoverStage::Done, has_skipped, "{at} is at {stage:?}");
    }
}

#[test]
fn a_repaired_copy_is_offered_to_the_other_homes() {
    let mut cluster = cluster(3, 0, None);
    cluster.loses_comparisons = true;
    cluster.loses = |_, to, message| to == 2 && matches!(message, Message::WriteChunk { .. });
    write_chunks(&mut cluster, 1);
    cluster.pass_ms(MINUTE_MS);
    assert_eq!(chunk_count(&cluster), 2);
    let copy = cluster.nodes[1].1.pieces().next().expect("a copy").id();
    assert!(cluster.nodes[1].1.corrupt_piece(copy));
    cluster.repair(1);
    cluster.pass_ms(MINUTE_MS);
    assert!(cluster.nodes[2].1.has_chunk(copy.partition, copy.chunk));
    assert_eq!(cluster.nodes[1].0.piece_stats().strays, 0);
}

/// Only copies that other members had sent restarted the handover, so a coordinator kept its own.
#[test]
fn a_coordinator_hands_over_the_copy_that_its_disk_finishes_late() {
    let mut cluster = cluster(3, 1, None);
    cluster.loses_comparisons = true;
    // The writes of clients have even tokens.
    cluster.stall_chunks(
        0,
        |event| matches!(event, StoreEvent::ChunkWritten(token, _) if token.0 % 2 == 0),
    );
    write_chunks(&mut cluster, 30);
    cluster.change(0, edits(&[Add(node_at(3))])).expect("chosen");
    cluster.pass_ms(MINUTE_MS);
    assert_ne!(cluster.nodes[0].0.move_progress().0, HandoverStage::Done);
    cluster.resume_chunks();
    cluster.pass_ms(MINUTE_MS);
    assert_eq!(chunk_count(&cluster), 3 * 30);
}

/// The layout was settled while most chunks still lay on the first node alone. When that node was
/// away for an hour, the autopilot removed it, and the chunks with it.
#[test]
fn a_single_node_that_is_cut_off_while_it_grows_keeps_its_chunks() {
    let mut cluster = loaded_single_node();
    cluster
        .change(0, edits(&[Add(node_at(1)), Add(node_at(2))]))
        .expect("chosen");
    cluster.pass_ms(2 * MINUTE_MS);
    assert!(
        (201..600).contains(&chunk_count(&cluster)),
        "the chunks are on their way"
    );
    cluster.isolate(0);
    assert_eq!(
        cluster.change(1, edits(&[Remove(node_at(0))])),
        Err(LayoutRefusal::NoMajority)
    );
    (1..6).for_each(|other| cluster.join(0, other));
    cluster.pass_ms(7 * MINUTE_MS);
    assert!(chunk_count(&cluster) == 600 && !cluster.nodes[0].0.layout().is_joint());
}

#[test]
fn all_messages_of_a_change_are_at_most_a_tenth_more_than_what_must_move() {
    let mut cluster = loaded_single_node();
    let add = |at| Add(node_at(at));
    for change in [
        vec![add(1), add(2)],
        vec![add(3), add(4)],
        vec![replace(1, 5)],
        vec![Drain(node_at(2))],
        vec![Remove(node_at(3))],
    ] {
        if change == [Remove(node_at(3))] {
            cluster.isolate(3);
        }
        let before = holdings(&cluster);
        cluster.sent_bytes = Some(0);
        cluster.change(0, edits(&change)).expect("chosen");
        cluster.pass_ms(5_000);
        assert!(
            cluster.sent_bytes < Some(6 * 6 * BYTES_PER_S as usize),
            "{change:?} is not throttled"
        );
        cluster.pass_ms(7 * MINUTE_MS);
        let (after, members) = (holdings(&cluster), members(&cluster, 0));
        let copies = after
            .iter()
            .filter(|((at, _), bytes)| members.contains(at) && **bytes >= 16 << 10)
            .count();
        assert_eq!(copies, 3 * 400, "{change:?}");
        let needed: usize = after
            .iter()
            .filter(|(name, _)| !before.contains_key(name))
            .map(|(_, bytes)| bytes)
            .sum();
        let sent = cluster.sent_bytes.unwrap_or(0);
        println!("{change:?}: sent {sent} bytes for {needed}");
        assert!(sent * 10 <= needed * 11);
    }
}
