//! A change that leaves one copy reads it first, and damage that nobody can mend holds up nothing else (rule U2).

use holdfast_core::layout::LayoutEdit::{self, Add, Copies, Drain, Remove};
use holdfast_core::node::{HandoverStage, Input};
use holdfast_core::types::bucket::{BucketSettings, Versioning};
use holdfast_core::types::condition::WriteCondition;
use holdfast_core::types::context::Context;
use holdfast_core::types::event::ClusterEvent;
use holdfast_core::types::ids::{ChunkId, PartId, SYSTEM_BUCKET};
use holdfast_core::types::old_copy::KeptData;
use holdfast_core::types::paxos::AcceptorState;
use holdfast_core::types::place::Place;
use holdfast_core::types::planted::Planted;
use holdfast_core::types::storage::{Space, Storage};
use holdfast_core::wire::effect::Notice;
use holdfast_core::wire::format::rows::decode;
use holdfast_core::wire::layout_message::LayoutRequest;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::{Answer, Get, Put, PutValue, Request, WantedBodies, WriteChunk};

use crate::members::{
    BUCKET, MINUTE_MS, cluster, edits, exists, members, object, replace, with_bucket_and_spares, write,
};
use crate::planted::{holds_only_without, must_be_caught};
use crate::small_cluster::{
    BEGINNING_MS, COMPARE_EVERY_MS, PARTITION_BITS, SCRUB_EVERY_MS, SmallCluster, chunked_value, collect_soon, key,
    node_at,
};
use crate::versions::requests::removal;
use crate::witness::happens;

const NAMES: [&str; 5] = ["k0", "k1", "k2", "k3", "k4"];
const VERSIONED: BucketSettings = BucketSettings {
    versioning: Versioning::Enabled,
    ..BUCKET
};

fn filled(founders: u64, spares: usize, fault: Option<Planted>) -> SmallCluster {
    let mut cluster = cluster(founders, spares, fault);
    NAMES.iter().for_each(|name| write(&mut cluster, 0, object(name)));
    cluster.pass_ms(5_000);
    cluster
}

fn three(fault: Option<Planted>) -> (SmallCluster, ()) {
    (filled(3, 0, fault), ())
}

fn conditional(name: &str) -> Put {
    Put {
        condition: Some(Box::new(WriteCondition::absent())),
        ..object(name)
    }
}

fn if_match(name: &str) -> Put {
    Put {
        condition: Some(Box::new(WriteCondition::matching(name.into()))),
        ..object(name)
    }
}

fn is_stalled(cluster: &SmallCluster, at: usize) -> bool {
    let node = &cluster.nodes[at].0;
    node.move_progress().1.stalled_in == Some(node.layout().stamp())
}

/// The keys of a node's rows in a keyspace that belong to the chosen places.
fn rows(cluster: &SmallCluster, at: usize, space: Space, is_chosen: impl Fn(&Place) -> bool) -> Vec<Vec<u8>> {
    let keys = cluster.nodes[at].1.rows(space).map(|(key, _)| key.to_vec());
    keys.filter(|key| Place::parse(key).is_some_and(|(place, _)| is_chosen(&place)))
        .collect()
}

fn rot(cluster: &mut SmallCluster, at: usize, space: Space, is_chosen: impl Fn(&Place) -> bool) {
    let keys = rows(cluster, at, space, is_chosen);
    assert!(!keys.is_empty() && keys.iter().all(|key| cluster.nodes[at].1.corrupt(space, key)));
}

fn is_object(place: &Place) -> bool {
    place.bucket == BUCKET.id
}

const fn is_version(place: &Place) -> bool {
    !place.version.is_null()
}

fn is_k0(place: &Place) -> bool {
    place.key == "k0"
}

fn get(cluster: &mut SmallCluster, at: usize, name: &str) -> Answer {
    let get = Get {
        settings: BUCKET,
        key: key(name),
        r: None,
        bodies: WantedBodies::All,
        version: None,
    };
    cluster.ask(at, Request::Get(get))
}

fn are_readable(cluster: &mut SmallCluster, at: usize, names: &[&str]) -> bool {
    let is_readable =
        |name: &&str| matches!(get(cluster, at, name), Answer::Got(got) if got.record.visible().is_some());
    names.iter().all(is_readable)
}

fn drains(cluster: &SmallCluster) -> Vec<LayoutEdit> {
    (1..cluster.nodes.len()).map(|at| Drain(node_at(at))).collect()
}

fn change(cluster: &mut SmallCluster, wanted: &[LayoutEdit]) {
    cluster.change(0, edits(wanted)).expect("chosen");
    cluster.pass_ms(2 * MINUTE_MS);
}

fn drain_to_one(cluster: &mut SmallCluster) {
    let wanted = drains(cluster);
    change(cluster, &wanted);
    assert_eq!(members(cluster, 0), [0]);
}

/// Begins a change, and stops it once it has settled, before any former home has offered its rows.
fn settle_without_handover(cluster: &mut SmallCluster, wanted: &[LayoutEdit]) {
    cluster.loses =
        |_, _, message| matches!(message, Message::Layout { ask, .. } if matches!(**ask, LayoutRequest::Lacks(..)));
    cluster.change(0, edits(wanted)).expect("chosen");
    cluster.pass_ms(20_000);
    assert!(!cluster.nodes[0].0.layout().is_joint());
}

fn hand_over(cluster: &mut SmallCluster) {
    cluster.loses = |_, _, _| false;
    cluster.pass_ms(2 * MINUTE_MS);
}

fn is_reported(cluster: &SmallCluster, name: &str) -> bool {
    cluster.notices.contains(&Notice::BeyondRepair(key(name)))
}

/// The remaining node confirmed the records without reading their bodies, and the others dropped both intact copies.
#[test]
fn a_drain_to_one_node_mends_its_rotten_bodies() {
    holds_only_without(Planted::ConfirmedUnread, three, |cluster, ()| {
        rot(cluster, 0, Space::Bodies, is_object);
        drain_to_one(cluster);
        are_readable(cluster, 0, &NAMES)
    });
}

#[test]
fn the_checkers_notice_a_handover_that_was_confirmed_unread() {
    must_be_caught(Planted::ConfirmedUnread);
}

/// A former home may hand over weeks after the layout has settled, if it was down.
#[test]
fn rot_after_the_layout_has_settled_is_mended_by_the_handover() {
    for space in [Space::Bodies, Space::Rows] {
        let mut cluster = filled(3, 0, None);
        let wanted = drains(&cluster);
        settle_without_handover(&mut cluster, &wanted);
        rot(&mut cluster, 0, space, is_object);
        rot(&mut cluster, 1, Space::Bodies, is_k0);
        hand_over(&mut cluster);
        assert_eq!(members(&cluster, 0), [0]);
        assert!(are_readable(&mut cluster, 0, &NAMES), "{space:?}");
    }
}

#[test]
fn one_copy_instead_of_three_is_read_first() {
    holds_only_without(Planted::ConfirmedUnread, three, |cluster, ()| {
        let layout = cluster.layout.clone();
        for at in 0..3 {
            let stays = |place: &Place| is_object(place) && layout.new_homes(place.partition, 1) == [node_at(at)];
            for key in rows(cluster, at, Space::Bodies, stays) {
                assert!(cluster.nodes[at].1.corrupt(Space::Bodies, &key));
            }
        }
        let (bucket, from) = (BUCKET.id, BUCKET.n);
        change(cluster, &[Copies { bucket, from, to: 1 }]);
        let copies = (0..3).map(|at| rows(cluster, at, Space::Bodies, is_object).len());
        assert_eq!(copies.sum::<usize>(), NAMES.len());
        are_readable(cluster, 0, &NAMES)
    });
}

/// One of two homes needs no filling, so nothing read its records. The drain then waited for ever for their repair.
#[test]
fn a_drain_of_one_node_of_two_mends_rotten_records() {
    let mut cluster = filled(2, 0, None);
    rot(&mut cluster, 0, Space::Rows, is_object);
    drain_to_one(&mut cluster);
    assert!(are_readable(&mut cluster, 0, &NAMES));
    assert_eq!(cluster.notices, []);
}

/// No handover offers the registry. The rot showed only at the next start, which had lost the bucket.
#[test]
fn a_drain_to_one_node_mends_its_registry() {
    holds_only_without(Planted::ConfirmedUnread, three, |cluster, ()| {
        rot(cluster, 0, Space::Bodies, |place| place.bucket == SYSTEM_BUCKET);
        drain_to_one(cluster);
        cluster.restart_alone(0);
        cluster.nodes[0].0.registry().bucket_by_id(BUCKET.id).is_some()
    });
}

/// Former homes drop their acceptor states without asking, as soon as the layout has settled.
#[test]
fn a_drain_to_one_node_mends_its_registers() {
    holds_only_without(Planted::ConfirmedUnread, three, |cluster, ()| {
        write(cluster, 0, conditional("won"));
        cluster.pass_ms(5_000);
        let row = Place::of(&BUCKET, "won", PARTITION_BITS).row_key();
        let committed = |cluster: &SmallCluster| {
            let register = cluster.nodes[0].1.get(Space::Registers, &row).ok()??;
            Some(decode::<AcceptorState>("row of a round", &register).ok()?.committed)
        };
        let before = committed(cluster).expect("a round has run");
        rot(cluster, 0, Space::Registers, is_object);
        cluster.change(0, edits(&drains(cluster))).expect("chosen");
        let has_settled = |cluster: &SmallCluster| !cluster.nodes[0].0.layout().is_joint();
        assert!(!has_settled(cluster) && happens(cluster, 2 * MINUTE_MS, has_settled));
        committed(cluster) >= Some(before)
    });
}

/// No copy of the key is whole, so no read repair can mend it.
#[test]
fn a_leaving_member_hands_over_the_intact_body_of_a_damaged_copy() {
    let mut cluster = cluster(2, 0, None);
    for _ in 0..2 {
        let context = Some(Context::new());
        write(
            &mut cluster,
            0,
            Put {
                context,
                ..object("k0")
            },
        );
    }
    for at in 0..2 {
        let bodies = rows(&cluster, at, Space::Bodies, is_k0);
        assert!(bodies.len() == 2 && cluster.nodes[at].1.corrupt(Space::Bodies, &bodies[at]));
    }
    drain_to_one(&mut cluster);
    assert!(are_readable(&mut cluster, 0, &["k0"]));
}

/// A former home could not read one body of a key. It counted the whole row as handed over, and dropped it together with
/// an intact sibling that no home had.
#[test]
fn a_former_home_hands_over_the_sibling_beside_a_rotten_body() {
    let mut cluster = filled(3, 1, None);
    let shared_body = rows(&cluster, 2, Space::Bodies, is_k0).remove(0);
    cluster.isolate(2);
    let concurrent = Put {
        context: Some(Context::new()),
        w: Some(1),
        ..object("k0")
    };
    write(&mut cluster, 2, concurrent);
    assert!(cluster.nodes[2].1.corrupt(Space::Bodies, &shared_body));
    change(&mut cluster, &[replace(2, 3)]);
    // A repair of the key would otherwise be quicker than the handover.
    cluster.loses = |from, _, message| from == 2 && matches!(message, Message::Read { .. });
    [0, 1, 3].into_iter().for_each(|other| cluster.join(2, other));
    cluster.pass_ms(2 * MINUTE_MS);
    assert_eq!(members(&cluster, 0), [0, 1, 3]);
    assert!(matches!(get(&mut cluster, 0, "k0"), Answer::Got(got) if got.bodies.len() == 2));
}

#[test]
fn a_body_that_is_rotten_everywhere_holds_up_no_drain() {
    for is_record_rotten in [false, true] {
        let mut cluster = filled(3, 0, None);
        (0..3).for_each(|at| rot(&mut cluster, at, Space::Bodies, is_k0));
        if is_record_rotten {
            rot(&mut cluster, 0, Space::Rows, is_k0);
        }
        rot(&mut cluster, 0, Space::Bodies, |place| place.key == "k1");
        drain_to_one(&mut cluster);
        assert!(is_reported(&cluster, "k0") && !is_reported(&cluster, "k1"));
        assert!(are_readable(&mut cluster, 0, &NAMES[1..]));
        let row = Place::of(&BUCKET, "k0", PARTITION_BITS).row_key();
        assert!(matches!(cluster.nodes[0].1.get(Space::Rows, &row), Ok(Some(_))));
        assert!(matches!(get(&mut cluster, 0, "k0"), Answer::ReadFailed(_)));
    }
}

/// No version could be written over its damaged record, because the block hid the other versions of its key. So the
/// drain waited for ever, and the only intact body counted as lost.
#[test]
fn a_version_in_a_damaged_block_holds_up_no_drain() {
    let mut cluster = filled(3, 0, None);
    write(
        &mut cluster,
        0,
        Put {
            settings: VERSIONED,
            ..object("versioned")
        },
    );
    cluster.pass_ms(5_000);
    (1..3).for_each(|at| rot(&mut cluster, at, Space::Bodies, is_version));
    let record = rows(&cluster, 0, Space::Rows, is_version).remove(0);
    let end = [&record[..], &[0]].concat();
    cluster.nodes[0].1.corrupt_block(Space::Rows, record.clone()..end);
    drain_to_one(&mut cluster);
    let body = rows(&cluster, 0, Space::Bodies, is_version).remove(0);
    for (space, key) in [(Space::Rows, record), (Space::Bodies, body)] {
        assert!(matches!(cluster.nodes[0].1.get(space, &key), Ok(Some(_))));
    }
}

/// The member that stays set its rows aside during the drain, and got the records back without their bodies. The drain
/// ended, and nothing named the old rows, which had the only intact bodies.
#[test]
fn a_drain_waits_for_the_salvage_of_old_rows_that_may_have_the_last_bodies() {
    let mut cluster = filled(3, 0, None);
    cluster.loses =
        |_, _, message| matches!(message, Message::Layout { ask, .. } if matches!(**ask, LayoutRequest::Digests(..)));
    cluster.change(0, edits(&drains(&cluster))).expect("chosen");
    (1..3).for_each(|at| rot(&mut cluster, at, Space::Bodies, is_k0));
    cluster.isolate(0);
    cluster.nodes[0].1.set_rows_aside(KeptData::of_old_copy(None));
    cluster.restart_as(0, true);
    cluster.loses = |_, _, _| false;
    let needs_salvage = |cluster: &SmallCluster| cluster.notices.contains(&Notice::OldRowsNeedSalvage);
    assert!(happens(&mut cluster, 5 * MINUTE_MS, needs_salvage));

    let is_settled = |cluster: &SmallCluster| !cluster.nodes[0].0.layout().is_joint();
    for is_unsalvaged in [true, false] {
        cluster.feed(0, Input::UnsalvagedRows(is_unsalvaged));
        assert_eq!(happens(&mut cluster, 5 * MINUTE_MS, is_settled), !is_unsalvaged);
    }
}

/// Each attempt started over and looked like progress, so the status only ever advised waiting.
#[test]
fn a_drain_behind_damaged_blocks_reports_its_stall_and_can_be_cancelled() {
    let mut cluster = filled(3, 0, None);
    let record = rows(&cluster, 0, Space::Rows, is_k0).remove(0);
    for (_, store) in &mut cluster.nodes {
        store.corrupt_block(Space::Rows, record.clone()..[&record[..], &[0]].concat());
    }
    let wanted = drains(&cluster);
    change(&mut cluster, &wanted);
    assert!(!happens(&mut cluster, MINUTE_MS, |cluster| !is_stalled(cluster, 0)));
    change(&mut cluster, &[LayoutEdit::Cancel]);
    assert!(members(&cluster, 0) == [0, 1, 2] && !is_stalled(&cluster, 0));
}

/// A second change began before the handover of the first had ended. A former home then neither dropped nor repaired its
/// rotten record, and spent the budget that a new home with a damaged table needed for that change.
#[test]
fn a_former_home_repairs_a_rotten_record_while_a_joint_layout_pauses_its_handover() {
    let mut cluster = filled(4, 2, None);
    settle_without_handover(&mut cluster, &[Add(node_at(4))]);
    cluster.loses = |_, _, message| {
        matches!(message, Message::Layout { ask, .. }
            if matches!(**ask, LayoutRequest::Lacks(..) | LayoutRequest::Digests(..)))
    };
    change(&mut cluster, &[Add(node_at(5))]);
    let layout = cluster.nodes[0].0.layout().clone();
    let is_left_over = |at, place: &Place| is_object(place) && !layout.is_home(node_at(at), place.partition, 3);
    let has_left_over = |at: &usize| !rows(&cluster, *at, Space::Rows, |place| is_left_over(*at, place)).is_empty();
    let former = (0..4).find(has_left_over).expect("a former home");
    rot(&mut cluster, former, Space::Rows, |place| is_left_over(former, place));
    let is_damaged = |cluster: &SmallCluster| cluster.nodes[former].0.disk_health().damage.is_damaged;
    assert!(happens(&mut cluster, 2 * SCRUB_EVERY_MS, is_damaged));
    // The repaired key range counts as damaged until the next routine comparison has read it again.
    assert!(happens(&mut cluster, 2 * COMPARE_EVERY_MS, |cluster| !is_damaged(
        cluster
    )));
    assert!(cluster.nodes[0].0.layout().is_joint());
    hand_over(&mut cluster);
    assert!(are_readable(&mut cluster, 0, &NAMES));
    assert_eq!(
        rows(&cluster, former, Space::Rows, |place| is_left_over(former, place)).len(),
        0
    );
}

/// No home could promise without the body, so a strict bucket could neither overwrite nor delete the object.
#[test]
fn a_round_replaces_an_object_whose_body_is_rotten_everywhere() {
    for (founders, versioning) in [
        (1, Versioning::default()),
        (3, Versioning::default()),
        (3, Versioning::Enabled),
    ] {
        let mut cluster = cluster(founders, 0, None);
        let with = |put: Put| Put {
            settings: BucketSettings { versioning, ..BUCKET },
            ..put
        };
        write(&mut cluster, 0, with(conditional("k0")));
        cluster.pass_ms(5_000);
        (0..cluster.nodes.len()).for_each(|at| rot(&mut cluster, at, Space::Bodies, is_k0));

        // The object still exists for conditions.
        let refused = cluster.ask_as(1, 0, Request::Put(with(conditional("k0"))));
        assert!(format!("{refused:?}").contains("Unmet"), "{refused:?}");
        write(&mut cluster, 0, with(if_match("k0")));
        cluster.pass_ms(5_000);
        if versioning.has_versions() {
            assert_eq!(rows(&cluster, 0, Space::Rows, is_version).len(), 2);
        } else {
            assert!(are_readable(&mut cluster, 0, &["k0"]));
        }
    }
}

/// A write that only one home has was never acknowledged. A round that spread it without its body would hide the object.
#[test]
fn a_round_spreads_no_lost_body_to_an_intact_majority() {
    let mut cluster = filled(3, 0, None);
    cluster.loses = |_, _, message| matches!(message, Message::Write(_));
    cluster.ask_as(1, 0, Request::Put(object("k0")));
    rot(&mut cluster, 0, Space::Bodies, is_k0);
    cluster.loses = |_, _, _| false;
    for request in 2..5 {
        cluster.ask_as(request, 0, Request::Put(conditional("k0")));
        cluster.pass_ms(5_000);
    }
    cluster.isolate(0);
    assert!(are_readable(&mut cluster, 1, &["k0"]));
}

/// The new homes asked for the rotten object again and again, and the change stood at 99 %.
#[test]
fn a_single_node_grows_with_a_rotten_body() {
    let mut cluster = filled(1, 2, None);
    rot(&mut cluster, 0, Space::Bodies, is_k0);
    change(&mut cluster, &[Add(node_at(1)), Add(node_at(2))]);
    assert_eq!(members(&cluster, 0), [0, 1, 2]);
    assert!(is_reported(&cluster, "k0"));

    // The new homes have the record, so they do not take the key for absent.
    cluster.isolate(0);
    assert!(are_readable(&mut cluster, 1, &NAMES[1..]));
    assert!(matches!(get(&mut cluster, 1, "k0"), Answer::ReadFailed(_)));
    write(&mut cluster, 1, object("k0"));
    assert!(exists(&mut cluster, 2, "k0"));
}

/// A new home also waits for the record of each commit that a copied register names.
#[test]
fn a_single_node_grows_with_a_rotten_record_of_a_conditional_write() {
    let mut cluster = filled(1, 2, None);
    write(&mut cluster, 0, conditional("won"));
    rot(&mut cluster, 0, Space::Rows, |place| place.key == "won");
    change(&mut cluster, &[Add(node_at(1)), Add(node_at(2))]);
    assert_eq!(members(&cluster, 0), [0, 1, 2]);
    assert!(is_reported(&cluster, "won"));
    cluster.isolate(0);
    assert!(are_readable(&mut cluster, 1, &NAMES));
}

/// The index of versions names the parts of each manifest.
#[test]
fn a_version_moves_without_its_rotten_manifest() {
    let mut cluster = filled(1, 1, None);
    write_large(&mut cluster, VERSIONED);
    rot(&mut cluster, 0, Space::Bodies, is_version);
    change(&mut cluster, &[replace(0, 1)]);
    assert_eq!(members(&cluster, 1), [1]);
    assert_eq!(rows(&cluster, 1, Space::Rows, is_version).len(), 1);
    assert!(is_reported(&cluster, "large") && are_readable(&mut cluster, 1, &NAMES));
}

/// The new homes have the record without its body. They have redundancy, and would confirm it by its digest.
#[test]
fn a_late_former_home_mends_a_body_that_has_moved_without_it() {
    let mut cluster = filled(2, 2, None);
    settle_without_handover(&mut cluster, &[Drain(node_at(1))]);
    rot(&mut cluster, 0, Space::Bodies, is_k0);
    settle_without_handover(&mut cluster, &[Add(node_at(2)), Add(node_at(3))]);
    assert!(is_reported(&cluster, "k0"));
    hand_over(&mut cluster);
    assert_eq!(members(&cluster, 0), [0, 2, 3]);
    assert!(are_readable(&mut cluster, 2, &NAMES));
}

/// A dead member drops nothing, so its removal does not wait for the repair of a register, which takes 30 s.
#[test]
fn the_removal_of_dead_members_waits_for_no_read() {
    let mut cluster = filled(2, 0, None);
    write(&mut cluster, 0, conditional("won"));
    rot(&mut cluster, 0, Space::Registers, is_object);
    rot(&mut cluster, 0, Space::Bodies, is_k0);
    cluster.isolate(0);
    let mut removal = edits(&[Remove(node_at(1))]);
    removal.force = Some(9);
    cluster.change(0, removal).expect("forced");
    cluster.pass_ms(10_000);
    assert_eq!(members(&cluster, 0), [0]);
    assert_eq!(cluster.notices, []);
}

/// The other homes repair what a scrub finds later, so reading every body would only slow the drain down.
#[test]
fn a_drain_that_leaves_redundancy_reads_no_body_that_stays() {
    let mut cluster = filled(4, 0, None);
    let at = (0..3).max_by_key(|at| rows(&cluster, *at, Space::Bodies, is_object).len());
    let at = at.expect("three nodes");
    rot(&mut cluster, at, Space::Bodies, is_object);
    let rotten = rows(&cluster, at, Space::Bodies, is_object);
    // A source reads the bodies that it sends, so this node must be none.
    cluster.delay(move |_, to, message| {
        to == at && matches!(message, Message::Layout { ask, .. } if matches!(**ask, LayoutRequest::Digests(..)))
    });
    change(&mut cluster, &[Drain(node_at(3))]);
    assert_eq!(members(&cluster, 0), [0, 1, 2]);
    assert!(
        rotten
            .iter()
            .all(|key| cluster.nodes[at].1.get(Space::Bodies, key).is_err())
    );
}

/// Writes the only chunk of the object `large`, and then the object.
fn write_large(cluster: &mut SmallCluster, settings: BucketSettings) {
    let chunk = WriteChunk {
        settings: BUCKET,
        owner: key("large"),
        id: ChunkId {
            part: PartId(7),
            index: 0,
        },
        commit_deadline_ms: BEGINNING_MS + cluster.passed_ms() + MINUTE_MS,
        body: vec![7].into(),
    };
    assert_eq!(cluster.ask(0, Request::WriteChunk(chunk)), Answer::ChunkWritten);
    let value = chunked_value();
    write(
        cluster,
        0,
        Put {
            settings,
            value,
            ..object("large")
        },
    );
}

/// Writes an object of one chunk, and lets all copies of that chunk rot.
fn lose_a_chunk(cluster: &mut SmallCluster) {
    write_large(cluster, BUCKET);
    for (_, store) in &mut cluster.nodes {
        for copy in Vec::from_iter(store.pieces().map(|piece| piece.id())) {
            assert!(store.corrupt_piece(copy));
        }
    }
}

/// A leaving member waited for ever for a home to confirm the copy that it could not send.
#[test]
fn a_chunk_that_is_rotten_everywhere_holds_up_no_drain() {
    for founders in [3, 4] {
        let mut cluster = filled(founders, 0, None);
        lose_a_chunk(&mut cluster);
        let holders = (0..cluster.nodes.len()).filter(|at| cluster.nodes[*at].1.pieces().next().is_some());
        let holders = Vec::from_iter(holders);
        let leaving = &holders[if founders == 3 { 1 } else { 2 }..];
        change(
            &mut cluster,
            &Vec::from_iter(leaving.iter().map(|at| Drain(node_at(*at)))),
        );
        assert_eq!(members(&cluster, holders[0]).len(), cluster.nodes.len() - leaving.len());
        assert!(cluster.events.contains(&ClusterEvent::ChunkShort { of: key("large") }));
        assert!(are_readable(&mut cluster, holders[0], &NAMES));
    }
}

/// A damaged copy cannot move, but may still serve some ranges. Without it, no member would know of the loss either.
#[test]
fn the_last_remains_of_a_chunk_keep_their_holder_until_the_object_is_deleted() {
    let mut cluster = filled(1, 1, None);
    lose_a_chunk(&mut cluster);
    change(&mut cluster, &[replace(0, 1)]);
    assert_eq!(cluster.nodes[0].0.move_progress().0, HandoverStage::Chunks);
    assert!(cluster.events.contains(&ClusterEvent::ChunkShort { of: key("large") }));
    assert!(is_stalled(&cluster, 0) && !is_stalled(&cluster, 1));

    let value = PutValue::Deletion;
    write(
        &mut cluster,
        1,
        Put {
            value,
            ..object("large")
        },
    );
    cluster.pass_ms(MINUTE_MS);
    assert_eq!(members(&cluster, 1), [1]);
}

/// A get that failed for damage began no repair. So it kept failing beside an intact copy, and the status stayed green.
#[test]
fn a_get_that_fails_for_damage_has_the_homes_repair_their_copies() {
    let mut cluster = filled(3, 0, None);
    (0..2).for_each(|at| rot(&mut cluster, at, Space::Bodies, is_k0));
    assert!(!are_readable(&mut cluster, 0, &["k0"]));
    cluster.pass_ms(1_000);
    assert!((0..3).all(|at| are_readable(&mut cluster, at, &["k0"])));
    let is_loss = |event: &ClusterEvent| matches!(event, ClusterEvent::CopiesLost { .. });
    assert!(!cluster.events.iter().any(is_loss));
}

/// The other homes had lost only bodies, but counted as having lost their records. So the status reported a loss until
/// the next restart, although every object was whole.
#[test]
fn damaged_bodies_that_an_intact_copy_mends_are_no_loss() {
    let mut cluster = filled(3, 0, None);
    rot(&mut cluster, 0, Space::Rows, is_k0);
    rot(&mut cluster, 1, Space::Bodies, is_k0);
    are_readable(&mut cluster, 0, &["k0"]);
    cluster.pass_ms(1_000);
    assert!((0..3).all(|at| are_readable(&mut cluster, at, &["k0"])));
    let is_loss = |event: &ClusterEvent| matches!(event, ClusterEvent::CopiesLost { .. });
    assert!(!cluster.events.iter().any(is_loss));
}

/// Behind a damaged block, a handover scanned each of the 65,536 possible partitions in one step. Its member missed
/// gossip meanwhile, and passed for dead.
#[test]
fn a_handover_passes_a_damaged_block_in_few_scans() {
    let mut cluster = filled(3, 1, None);
    let key = rows(&cluster, 0, Space::Rows, is_k0).remove(0);
    let end = [key.as_slice(), &[0]].concat();
    cluster.nodes[0].1.corrupt_block(Space::Rows, key..end);
    let before = cluster.nodes[0].1.scan_count();
    cluster.change(1, edits(&[replace(0, 3)])).expect("chosen");
    cluster.pass_ms(10_000);
    let scans = cluster.nodes[0].1.scan_count() - before;
    assert!(scans < 60_000, "{scans}");
}

/// The new home's index had no references to the version's parts, so the sweep took its intact chunks for garbage.
#[test]
fn the_chunks_of_a_version_without_its_manifest_stay_until_it_is_removed() {
    let mut cluster = with_bucket_and_spares(SmallCluster::configured(1, None, collect_soon), 1);
    write_large(&mut cluster, VERSIONED);
    rot(&mut cluster, 0, Space::Bodies, is_version);
    change(&mut cluster, &[replace(0, 1)]);
    assert_eq!(members(&cluster, 1), [1]);
    let is_swept = |cluster: &SmallCluster| cluster.nodes[1].1.pieces().next().is_none();
    assert!(!happens(&mut cluster, 120 * MINUTE_MS, is_swept));

    let records = rows(&cluster, 1, Space::Rows, is_version);
    let (place, _) = Place::parse(&records[0]).expect("a row key");
    let removal = Put {
        settings: VERSIONED,
        key: key("large"),
        ..removal(place.version)
    };
    write(&mut cluster, 1, removal);
    assert!(happens(&mut cluster, 120 * MINUTE_MS, is_swept));
}

/// The fill skipped the rotten record. So the version before it became current, and a deleted object returned.
#[test]
fn the_rotten_record_of_a_version_moves_from_the_index() {
    for value in [PutValue::Deletion, object("newer").value] {
        let mut cluster = filled(1, 1, None);
        let put = |value| Put {
            settings: VERSIONED,
            value,
            ..object("versioned")
        };
        write(&mut cluster, 0, put(object("older").value));
        let older = rows(&cluster, 0, Space::Rows, is_version);
        write(&mut cluster, 0, put(value));
        let held =
            |cluster: &SmallCluster, at| [Space::Rows, Space::Bodies].map(|space| rows(cluster, at, space, is_version));
        let before = held(&cluster, 0);
        rot(&mut cluster, 0, Space::Rows, |place| {
            is_version(place) && place.row_key() != older[0]
        });
        change(&mut cluster, &[replace(0, 1)]);
        assert_eq!(members(&cluster, 1), [1]);
        assert_eq!(held(&cluster, 1), before);
        assert_eq!(cluster.notices, []);
    }
}

/// The former home dropped the rotten record. The key then seemed absent, and no member knew of the loss.
#[test]
fn the_last_trace_of_a_record_keeps_its_holder_until_the_key_is_written() {
    for value in [PutValue::Deletion, object("k0").value] {
        let mut cluster = filled(1, 1, None);
        rot(&mut cluster, 0, Space::Rows, is_k0);
        change(&mut cluster, &[replace(0, 1)]);
        assert_eq!(cluster.nodes[0].0.move_progress().0, HandoverStage::Rows);
        assert_eq!(rows(&cluster, 0, Space::Rows, is_object).len(), 1);
        assert!(is_stalled(&cluster, 0) && is_reported(&cluster, "k0") && are_readable(&mut cluster, 1, &NAMES[1..]));

        write(&mut cluster, 1, Put { value, ..object("k0") });
        cluster.pass_ms(MINUTE_MS);
        assert_eq!(members(&cluster, 1), [1]);
    }
}

#[test]
fn a_record_that_is_rotten_everywhere_holds_up_no_drain() {
    let mut cluster = filled(3, 0, None);
    (0..3).for_each(|at| rot(&mut cluster, at, Space::Rows, is_k0));
    drain_to_one(&mut cluster);
    assert!(cluster.nodes[0].0.disk_health().damage.is_damaged);
    assert!(matches!(get(&mut cluster, 0, "k0"), Answer::ReadFailed(_)));
}

/// The leaving member dropped its unreadable record without an offer, and the last intact body with it.
#[test]
fn a_leaving_member_hands_over_the_body_of_its_rotten_record() {
    let mut cluster = filled(2, 0, None);
    rot(&mut cluster, 0, Space::Bodies, is_k0);
    rot(&mut cluster, 1, Space::Rows, is_k0);
    drain_to_one(&mut cluster);
    assert!(are_readable(&mut cluster, 0, &NAMES));
}

/// A drain from three nodes to two dropped the only intact copies of objects that had rotted on both others.
#[test]
fn a_drain_to_two_nodes_mends_what_has_rotted_on_both() {
    let mut cluster = filled(3, 0, None);
    write_large(&mut cluster, BUCKET);
    cluster.pass_ms(5_000);
    for at in 0..2 {
        rot(&mut cluster, at, Space::Bodies, is_k0);
        let store = &mut cluster.nodes[at].1;
        let copy = store.pieces().map(|piece| piece.id()).next();
        assert!(store.corrupt_piece(copy.expect("every node has a copy")));
    }
    change(&mut cluster, &[Drain(node_at(2))]);
    assert_eq!(members(&cluster, 0), [0, 1]);
    assert!(are_readable(&mut cluster, 0, &NAMES));
    let is_intact = |at: usize| cluster.nodes[at].1.pieces().any(|piece| !piece.is_damaged);
    assert!(is_intact(0) || is_intact(1));
}
