//! Several disks return from old copies at once (rule T7).

use holdfast_core::config::MESSAGE_LIFE_MS;
use holdfast_core::layout::LayoutChange;
use holdfast_core::layout::LayoutEdit::Remove;
use holdfast_core::node::{Input, reconcile};
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::ids::SYSTEM_BUCKET;
use holdfast_core::types::member::facts::Trust;
use holdfast_core::types::old_copy::KeptData;
use holdfast_core::types::place::Place;
use holdfast_core::types::planted::Planted;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::effect::Notice;
use holdfast_core::wire::message::{Message, Refusal};
use holdfast_core::wire::request::{Answer, Put, PutValue, Request, WriteChunk};
use holdfast_store::MemoryStore;

use super::one_chunk::{body, chunk, coded, commit, copied, happens, is_at_rest, is_read, pieces, write};
use crate::members::edits;
use crate::one_key::{four_nodes, must_put, place, put_without, read, register_bucket, stored, value};
use crate::planted::holds_only_without;
use crate::small_cluster::{SmallCluster, key, must_hold, node_at, settings};

/// Three message lives, and time to compare.
const REFILL_MS: u64 = 3 * MESSAGE_LIFE_MS + 60_000;
/// Time for garbage to become due, and to pass the gate.
const COLLECTION_MS: u64 = 900_000;

type Snapshots = Vec<(usize, MemoryStore)>;

/// The nodes restart afterwards, by which the others know that the snapshots are old.
fn take_snapshots(cluster: &mut SmallCluster, nodes: &[usize]) -> Snapshots {
    let snapshots = Vec::from_iter(nodes.iter().map(|at| (*at, cluster.nodes[*at].1.clone())));
    nodes.iter().for_each(|at| cluster.restart(*at));
    cluster.pass_ms(10_000);
    snapshots
}

/// Restores all snapshots before any node can copy from another, and does what the runtime does with an old copy.
fn roll_back(cluster: &mut SmallCluster, snapshots: Snapshots) {
    let nodes = Vec::from_iter(snapshots.iter().map(|(at, _)| *at));
    for (at, snapshot) in snapshots {
        cluster.isolate(at);
        cluster.nodes[at].1 = snapshot;
        cluster.restart(at);
        assert!(cluster.put_aside.remove(&at));
    }
    for at in nodes {
        cluster.isolate(at);
        let aside = cluster.nodes[at].1.set_rows_aside(KeptData::of_old_copy(cluster.fault));
        cluster.old_copies.entry(at).or_default().insert(0, aside);
        cluster.restart_as(at, true);
    }
    cluster.loses_comparisons = false;
    cluster.pass_ms(REFILL_MS);
}

fn give_up(cluster: &mut SmallCluster, nodes: &[usize]) {
    for at in nodes {
        cluster.feed(*at, Input::GiveUpRefill);
        assert!(happens(cluster, REFILL_MS, |cluster| cluster.nodes[*at].0.trust()
            == Trust::Sound));
        cluster.pass_ms(20_000);
    }
}

fn is_stuck(cluster: &SmallCluster, at: usize) -> bool {
    cluster.nodes[at].0.refill_status().is_stuck
}

fn delete(cluster: &mut SmallCluster, at: usize) {
    let deletion = Put {
        value: PutValue::Deletion,
        ..value("")
    };
    must_put(cluster, 2, at, deletion);
}

fn is_forgotten(cluster: &SmallCluster) -> bool {
    (0..cluster.nodes.len()).all(|at| stored(cluster, at, "k").is_none())
}

/// Three of six disks took their fragments aside, and every large object became unreadable.
#[test]
fn an_object_outlives_the_rollback_of_all_homes_of_its_key() {
    holds_only_without(Planted::SegmentsMovedAside, coded::<4, 2, 6>, |cluster, _| {
        let homes = cluster.layout.homes(place("k").partition, settings(2).copies());
        let homes = Vec::from_iter(homes.map(|home| home.0 as usize - 1));
        write(cluster, 0);
        commit(cluster, 0);
        let snapshots = take_snapshots(cluster, &homes);
        roll_back(cluster, snapshots);
        assert!(is_forgotten(cluster) && homes.iter().all(|at| is_stuck(cluster, *at)));
        give_up(cluster, &homes);
        assert_eq!(read(cluster, 0, 3), ["large"]);
        is_read(cluster, 0)
    });
}

/// The tombstone is gone everywhere when these homes of the key are rolled back.
fn deletion_stays(cluster: &mut SmallCluster, rolled_back: &[usize]) -> bool {
    must_put(cluster, 1, 0, value("deleted"));
    let snapshots = take_snapshots(cluster, rolled_back);
    delete(cluster, 0);
    assert!(happens(cluster, COLLECTION_MS, is_forgotten));
    roll_back(cluster, snapshots);
    assert_eq!(is_stuck(cluster, rolled_back[0]), rolled_back.len() > 1);
    give_up(cluster, rolled_back);
    is_forgotten(cluster)
}

#[test]
fn one_old_copy_refills_by_itself_and_brings_nothing_back() {
    holds_only_without(Planted::OldRowsMerged, four_nodes, |cluster, [a, ..]| {
        deletion_stays(cluster, &[a])
    });
}

#[test]
fn giving_up_takes_no_old_record_beside_a_sound_home() {
    must_hold(four_nodes(None), |cluster, [a, b, ..]| deletion_stays(cluster, &[a, b]));
}

/// The first home to give up had missed the write. The others restart before they give up.
#[test]
fn a_home_that_has_given_up_hides_no_old_record_of_the_others() {
    must_hold(four_nodes(None), |cluster, [a, b, c, _]| {
        let mut snapshots = take_snapshots(cluster, &[a]);
        put_without(cluster, a, 1, b, value("acknowledged"));
        snapshots.extend(take_snapshots(cluster, &[b, c]));
        roll_back(cluster, snapshots);
        give_up(cluster, &[a]);
        [b, c].into_iter().for_each(|at| cluster.restart(at));
        give_up(cluster, &[b, c]);
        read(cluster, a, 3) == ["acknowledged"]
    });
}

/// If the refill ended, the sweep would delete what the old records name. A wiped disk once ended it without a word.
#[test]
fn the_only_home_waits_for_an_operator_also_after_a_second_rollback() {
    let (mut cluster, [a, ..]) = four_nodes(None);
    let settings = BucketSettings {
        n: 1,
        r: 1,
        ..settings(1)
    };
    register_bucket(&mut cluster, "bucket", settings);
    must_put(
        &mut cluster,
        1,
        a,
        Put {
            settings,
            ..value("only")
        },
    );
    for _ in 0..2 {
        let snapshots = take_snapshots(&mut cluster, &[a]);
        roll_back(&mut cluster, snapshots);
        assert!(is_stuck(&cluster, a) && cluster.nodes[a].0.refill_status().is_rolled_back);
    }
    give_up(&mut cluster, &[a]);
    assert!(stored(&cluster, a, "k").is_some());
    // A salvage keeps the intact rows, and has reported the others. The status once called that a loss to give up.
    reconcile(&mut cluster.nodes[a].1, &|_| None).expect("intact rows");
    cluster.restart_as(a, true);
    cluster.pass_ms(REFILL_MS);
    assert!(cluster.nodes[a].0.trust() == Trust::Sound && stored(&cluster, a, "k").is_some());
    cluster.wipe(a, true);
    cluster.pass_ms(REFILL_MS);
    assert!(is_stuck(&cluster, a));
    // A salvage of the emptied disk finds no damage, so it must not take the place of the operator's consent.
    reconcile(&mut cluster.nodes[a].1, &|_| None).expect("intact rows");
    cluster.restart_as(a, true);
    cluster.pass_ms(REFILL_MS);
    assert!(is_stuck(&cluster, a));
    give_up(&mut cluster, &[a]);
}

/// The only member that knew better dies before anybody has copied its registry.
#[test]
fn the_registry_never_returns_from_an_old_copy() {
    let (mut cluster, [a, b, c, d]) = four_nodes(None);
    let snapshots = take_snapshots(&mut cluster, &[a, b, c]);
    cluster.loses = |_, _, message| matches!(message, Message::Compare { .. });
    roll_back(&mut cluster, snapshots);
    cluster.isolate(d);
    cluster.loses = |_, _, _| false;
    // Giving up once left no bucket without a word (rule U4).
    cluster.feed(a, Input::GiveUpRefill);
    cluster.pass_ms(REFILL_MS);
    assert!(is_stuck(&cluster, a) && cluster.nodes[a].0.refill_status().lacks_registry);
    cluster.feed(a, Input::AcceptEmptyRegistry);
    give_up(&mut cluster, &[a, b, c]);
    assert!(cluster.nodes[a].0.registry().bucket("bucket").is_none());
}

/// The handover waited for the registry to name the bucket of a chunk, so the layout kept changing for ever.
#[test]
fn the_chunks_of_a_lost_bucket_hold_up_no_change() {
    let (mut cluster, [a, b, c, d]) = copied::<4>(None);
    write(&mut cluster, a);
    let snapshots = take_snapshots(&mut cluster, &[a, b, c]);
    cluster.loses = |_, _, message| matches!(message, Message::Compare { .. });
    roll_back(&mut cluster, snapshots);
    cluster.isolate(d);
    cluster.loses = |_, _, _| false;
    cluster.feed(a, Input::AcceptEmptyRegistry);
    give_up(&mut cluster, &[a, b, c]);
    let removal = LayoutChange {
        gives_up: true,
        ..edits(&[Remove(node_at(d))])
    };
    cluster.change(a, removal).expect("chosen");
    assert!(happens(&mut cluster, REFILL_MS, |cluster| is_at_rest(
        cluster.nodes[a].0.layout()
    )));
    assert!(cluster.nodes[a].0.registry().bucket("bucket").is_none() && !pieces(&cluster, a).is_empty());
}

#[test]
fn two_wiped_disks_give_up_without_a_restart() {
    let (mut cluster, [a, b, ..]) = four_nodes(None);
    must_put(&mut cluster, 1, a, value("kept"));
    cluster.loses_comparisons = false;
    [a, b].into_iter().for_each(|at| cluster.wipe(at, true));
    assert!(!is_stuck(&cluster, a));
    cluster.pass_ms(REFILL_MS);
    assert!(is_stuck(&cluster, a) && !cluster.nodes[a].0.refill_status().is_rolled_back);
    give_up(&mut cluster, &[a, b]);
    assert_eq!(read(&mut cluster, a, 3), ["kept"]);
}

/// A body that was rotten on every other home stayed missing, so the refill neither ended nor counted as stuck. The status
/// advised waiting for ever. Unreadable records may be salvaged, so nobody is to give up because of them.
#[test]
fn a_refill_is_stuck_on_a_body_that_no_home_has_intact() {
    for space in [Space::Bodies, Space::Rows] {
        let (mut cluster, [a, b, c, _]) = four_nodes(None);
        must_put(&mut cluster, 1, a, value("rotten"));
        cluster.pass_ms(5_000);
        for at in [b, c] {
            let store = &mut cluster.nodes[at].1;
            let keys = Vec::from_iter(store.rows(space).map(|(key, _)| key.to_vec()));
            let key = keys
                .iter()
                .find(|key| Place::parse(key).is_some_and(|(of, _)| of.bucket != SYSTEM_BUCKET));
            assert!(store.corrupt(space, key.expect("every home has the row")));
        }
        cluster.loses_comparisons = false;
        cluster.wipe(a, true);
        cluster.pass_ms(REFILL_MS);
        assert_eq!(is_stuck(&cluster, a), space == Space::Bodies);
        if space == Space::Bodies {
            give_up(&mut cluster, &[a]);
        }
    }
}

/// Rolls one member back to a snapshot that holds a piece of an object which was deleted and collected since.
/// Returns the cluster and that member's index.
fn with_a_revived_piece(is_rotten: bool) -> (SmallCluster, usize) {
    let (mut cluster, [a, ..]) = coded::<2, 1, 3>(None);
    let write = WriteChunk {
        settings: settings(2),
        owner: key("k"),
        id: chunk(),
        commit_deadline_ms: cluster.now_at(a).wall_ms + 60_000,
        body: body(),
    };
    assert_eq!(cluster.ask(a, Request::WriteChunk(write)), Answer::ChunkWritten);
    commit(&mut cluster, a);
    let mut snapshots = take_snapshots(&mut cluster, &[a]);
    if is_rotten {
        let piece = snapshots[0].1.pieces().next().expect("the member is a home").id();
        assert!(snapshots[0].1.corrupt_piece(piece));
    }
    delete(&mut cluster, a);
    assert!(happens(&mut cluster, COLLECTION_MS, is_collected));
    roll_back(&mut cluster, snapshots);
    assert!(!is_collected(&cluster));
    (cluster, a)
}

fn is_collected(cluster: &SmallCluster) -> bool {
    cluster.nodes.iter().all(|node| node.1.pieces().next().is_none())
}

#[test]
fn the_sweep_removes_the_kept_piece_of_a_deleted_object() {
    let (mut cluster, _) = with_a_revived_piece(false);
    assert!(happens(&mut cluster, 3 * COLLECTION_MS, is_collected));
}

/// After giving up, the sweep deleted the pieces that only the old rows named (rule U3).
#[test]
fn no_member_sweeps_while_one_has_unsalvaged_rows() {
    let (mut cluster, a) = with_a_revived_piece(false);
    let other = (a + 1) % cluster.nodes.len();
    cluster.feed(other, Input::UnsalvagedRows(true));
    assert!(!happens(&mut cluster, 3 * COLLECTION_MS, is_collected));
    cluster.feed(other, Input::UnsalvagedRows(false));
    assert!(happens(&mut cluster, 3 * COLLECTION_MS, is_collected));
}

/// Only the wiped disk gives up, and the rolled-back one then refills from it, although it alone had the last write.
#[test]
fn old_rows_need_a_salvage_if_the_refill_has_ended_only_because_another_member_gave_up() {
    for is_beside_wiped_disk in [false, true] {
        let (mut cluster, [a, b, ..]) = four_nodes(None);
        let snapshots = take_snapshots(&mut cluster, &[a]);
        if is_beside_wiped_disk {
            cluster.loses = |_, _, message| matches!(message, Message::Compare { .. });
        }
        roll_back(&mut cluster, snapshots);
        if is_beside_wiped_disk {
            cluster.wipe(b, true);
            cluster.loses = |_, _, _| false;
            cluster.pass_ms(REFILL_MS);
            give_up(&mut cluster, &[b]);
        }
        let is_sound = |cluster: &SmallCluster| cluster.nodes[a].0.trust() == Trust::Sound;
        assert!(happens(&mut cluster, REFILL_MS, is_sound));
        assert_eq!(
            cluster.notices.contains(&Notice::OldRowsNeedSalvage),
            is_beside_wiped_disk
        );
    }
}

/// A member that set its rows aside later has refilled from those that gave up, although it had more than they.
#[test]
fn old_rows_need_a_salvage_only_if_they_are_older_than_a_giving_up() {
    let (mut cluster, [a, b, c, d]) = four_nodes(None);
    let snapshots = take_snapshots(&mut cluster, &[a, b, c]);
    roll_back(&mut cluster, snapshots);
    give_up(&mut cluster, &[a, b, c]);
    for is_older in [true, false] {
        cluster.notices.clear();
        let snapshots = take_snapshots(&mut cluster, &[d]);
        roll_back(&mut cluster, snapshots);
        assert_eq!(cluster.nodes[d].0.trust(), Trust::Sound);
        assert_eq!(cluster.notices.contains(&Notice::OldRowsNeedSalvage), is_older);
        cluster.feed(d, Input::OldRowsMarked);
    }
}

/// The refill ended before the runtime had marked the old rows, so a crash between the two left them unnamed.
#[test]
fn a_restart_repeats_the_request_for_a_mark_until_it_is_answered() {
    let (mut cluster, [a, b, c, d]) = four_nodes(None);
    let snapshots = take_snapshots(&mut cluster, &[a, b, c]);
    roll_back(&mut cluster, snapshots);
    give_up(&mut cluster, &[a, b, c]);
    let snapshots = take_snapshots(&mut cluster, &[d]);
    roll_back(&mut cluster, snapshots);
    for is_repeated in [true, false] {
        cluster.notices.clear();
        cluster.restart(d);
        cluster.pass_ms(10_000);
        assert_eq!(cluster.notices.contains(&Notice::OldRowsNeedSalvage), is_repeated);
        cluster.feed(d, Input::OldRowsMarked);
    }
}

/// Only giving up a refill was recorded, although the removed member may have had the other copy of a write.
#[test]
fn old_rows_need_a_salvage_if_they_are_older_than_a_removal_that_gave_up() {
    for gives_up in [false, true] {
        let (mut cluster, [a, b, c, _]) = four_nodes(None);
        cluster.isolate(b);
        cluster.pass_ms(30_000);
        let change = LayoutChange {
            gives_up,
            ..edits(&[Remove(node_at(b))])
        };
        cluster.change(c, change).expect("chosen");
        cluster.pass_ms(120_000);
        assert!(!cluster.nodes[a].0.layout().gives_up());
        cluster.nodes[a].1.set_rows_aside(KeptData::of_old_copy(None));
        cluster.restart_as(a, true);
        cluster.loses_comparisons = false;
        cluster.pass_ms(REFILL_MS);
        assert_eq!(cluster.nodes[a].0.trust(), Trust::Sound);
        assert_eq!(cluster.notices.contains(&Notice::OldRowsNeedSalvage), gives_up);
    }
}

/// The member forgot the later start with its damaged rows, and then refilled from the snapshot (rule S1).
#[test]
fn a_member_that_sets_damaged_rows_aside_still_exposes_a_snapshot() {
    let (mut cluster, [a, b, c, d]) = four_nodes(None);
    let (_, snapshot) = take_snapshots(&mut cluster, &[a]).remove(0);
    cluster.wipe(c, true);
    cluster.wipe(d, true);
    cluster.nodes[b].1.set_rows_aside(KeptData::of_old_copy(None));
    cluster.isolate(a);
    cluster.restart_as(b, true);
    cluster.nodes[a].1 = snapshot;
    cluster.restart(a);
    assert!(cluster.put_aside.contains(&a));
}

/// No member can repair that piece (rule R5).
#[test]
fn the_sweep_ends_the_damage_of_a_rotten_piece_of_a_deleted_object() {
    let (mut cluster, a) = with_a_revived_piece(true);
    let is_damaged = |cluster: &SmallCluster| cluster.nodes[a].0.disk_health().damage.is_damaged;
    let has_budget = |cluster: &SmallCluster| cluster.nodes.iter().all(|node| node.0.budget().durable_disks == 1);
    assert!(happens(&mut cluster, MESSAGE_LIFE_MS, is_damaged) && !has_budget(&cluster));
    assert!(happens(&mut cluster, 3 * COLLECTION_MS, is_collected));
    assert!(happens(&mut cluster, COLLECTION_MS, has_budget) && !is_damaged(&cluster));
}

/// A full disk retried the merge of its old records in silence, so giving up seemed to do nothing.
#[test]
fn a_full_disk_reports_once_that_it_cannot_store_its_old_records() {
    let (mut cluster, [a, b, c, _]) = four_nodes(None);
    must_put(&mut cluster, 1, a, value("old"));
    let snapshots = take_snapshots(&mut cluster, &[a, b, c]);
    roll_back(&mut cluster, snapshots);
    cluster.nodes[a].1.exhaust();
    cluster.feed(a, Input::GiveUpRefill);
    cluster.pass_ms(20_000);
    assert_eq!(cluster.notices, [Notice::OldRecordsDelayed(Refusal::DiskFull)]);
    cluster.nodes[a].1.set_full(false);
    cluster.pass_ms(20_000);
    assert!(stored(&cluster, a, "k").is_some());
}
