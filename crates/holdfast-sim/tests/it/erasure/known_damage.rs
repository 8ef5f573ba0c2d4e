//! Known damage counts against every removal, and a damaged disk heals by itself when that is safe (rules R3, R5).

use bytes::Bytes;
use holdfast_core::layout::LayoutEdit::{Drain, Remove};
use holdfast_core::layout::duty::{DiskDuty, DutyObstacle};
use holdfast_core::layout::{LayoutChange, LayoutRefusal};
use holdfast_core::node::{AutopilotObstacle, Input};
use holdfast_core::registry::{RegistryEntry, system_settings};
use holdfast_core::types::bucket::BucketSettings;
use holdfast_core::types::damage::{REFILLING_KEY, SCRUB_DUE_KEY};
use holdfast_core::types::erasure::{Piece, PieceId};
use holdfast_core::types::ids::{BucketId, SYSTEM_BUCKET};
use holdfast_core::types::member::facts::Trust;
use holdfast_core::types::old_copy::KeptData;
use holdfast_core::types::place::{Place, after_key};
use holdfast_core::types::planted::Planted;
use holdfast_core::types::storage::{Batch, Space, Storage};
use holdfast_core::wire::effect::Notice;
use holdfast_core::wire::message::{Message, OpId};
use holdfast_core::wire::piece_message::{PieceReply, PieceRequest};
use holdfast_core::wire::registry_change::RegistryRow;
use holdfast_core::wire::request::{Put, PutValue, ReadChunk, Request};

use super::budget::rack;
use super::one_chunk::{
    PARTITION, blind_read, body, chunk, coded, commit, copied, destroy, edit, erase, first_chunk_of, fragment, happens,
    is_at_rest, is_in_place, is_read, piece_request, pieces, survives, wait_for, wait_for_layout, write, write_as,
};
use super::reads::forge;
use crate::members::{MINUTE_MS, edits, replace, wait_minutes};
use crate::one_key::{
    bucket, damage, must_put, place, put_without, register_bucket, row_of, settled_roles, sloppy_value, stored,
    stored_at, value, write_chunk,
};
use crate::planted::holds_only_without;
use crate::small_cluster::{PARTITION_BITS, SCRUB_EVERY_MS, SmallCluster, must_hold, node_at, settings};
use crate::writes::uploads;

fn rot(cluster: &mut SmallCluster, at: usize) {
    let id = PieceId {
        partition: PARTITION,
        chunk: chunk(),
        piece: pieces(cluster, at)[0],
    };
    assert!(cluster.nodes[at].1.corrupt_piece(id));
}

/// Writes a row as the store does before the core starts.
fn mark(cluster: &mut SmallCluster, at: usize, key: &[u8]) {
    let mut batch = Batch::default();
    batch.put(Space::Meta, key.to_vec(), Bytes::new());
    cluster.nodes[at].1.write(batch);
}

fn is_damaged(cluster: &SmallCluster, at: usize) -> bool {
    cluster.nodes[at].0.disk_health().damage.is_damaged
}

fn is_serving(cluster: &SmallCluster, at: usize, member: usize) -> bool {
    cluster.nodes[at].0.layout().is_serving(node_at(member))
}

fn disks_to_lose(cluster: &SmallCluster, at: usize) -> usize {
    cluster.nodes[at].0.budget().durable_disks
}

fn restart_without(cluster: &mut SmallCluster, at: usize, away: &[usize]) {
    cluster.restart_alone(at);
    cluster.nodes[at].0.set_disk(1 << 30, 100 << 30);
    let others = (0..cluster.nodes.len()).filter(|other| *other != at && !away.contains(other));
    others.for_each(|other| cluster.join(at, other));
}

/// Two of six disks drop out with their fragments, and a read then finds that of a third disk damaged.
fn exceed_budget(cluster: &mut SmallCluster, [a, b, c, d, ..]: [usize; 6]) {
    write(cluster, d);
    commit(cluster, d);
    rot(cluster, a);
    [b, c].into_iter().for_each(|at| cluster.isolate(at));
    assert!(!is_read(cluster, d));
}

/// Within 15 s the new disks replaced the two that had the last fragments, and nobody was asked.
#[test]
fn swapped_disks_wait_beside_damage_until_an_old_disk_has_repaired_it() {
    must_hold(rack::<4, 6, 1, 2>(None), |cluster, roles| {
        let [a, b, c, d, ..] = roles;
        cluster.change(0, wait_minutes(60)).expect("chosen");
        exceed_budget(cluster, roles);
        for (old, new) in [(b, 6), (c, 7)] {
            cluster.feed(new, Input::Duty(DiskDuty::Replace(node_at(old))));
        }
        cluster.pass_ms(MINUTE_MS);
        if !is_serving(cluster, d, b) || !is_serving(cluster, d, c) {
            return false;
        }
        let obstacle = DutyObstacle::OtherMemberDamaged(node_at(a));
        assert!((cluster.notices).contains(&Notice::DutyDelayed(DiskDuty::Replace(node_at(c)), obstacle)));
        restart_without(cluster, b, &[c]);
        happens(cluster, 10 * MINUTE_MS, |cluster| {
            !is_serving(cluster, d, c) && is_at_rest(cluster.nodes[d].0.layout())
        }) && is_in_place(cluster, d)
    });
}

#[test]
fn the_autopilot_and_a_removal_wait_beside_damage_and_giving_up_ends_the_wait() {
    let (mut cluster, roles @ [a, b, c, d, ..]) = rack::<4, 6, 1, 2>(None);
    exceed_budget(&mut cluster, roles);
    cluster.pass_ms(3 * MINUTE_MS);
    let blocked = [a, d, roles[4], roles[5]].map(|at| cluster.nodes[at].0.move_progress().1.autopilot_blocked);
    let obstacles = Vec::from_iter(blocked.into_iter().flatten().map(|(_, obstacle)| obstacle));
    assert_eq!(obstacles, [AutopilotObstacle::MemberDamaged { member: node_at(a) }]);
    assert!(cluster.nodes[d].0.budget().is_exceeded);
    let change = edits(&[Remove(node_at(b)), Remove(node_at(c)), replace(b, 6), replace(c, 7)]);
    let refusal = cluster.change(d, change.clone());
    assert!(matches!(refusal, Err(LayoutRefusal::WouldLoseData(_))), "{refusal:?}");
    let gives_up = true;
    cluster.change(d, LayoutChange { gives_up, ..change }).expect("chosen");
    wait_for_layout(&mut cluster, d, is_at_rest);
}

/// The disk restarts just before the autopilot acts, and its scrub does not get to the fragment.
#[test]
fn a_restart_does_not_forget_damage() {
    must_hold(rack::<4, 6, 1, 2>(None), |cluster, roles| {
        let [a, b, c, d, ..] = roles;
        exceed_budget(cluster, roles);
        cluster.stall_chunks(a, |_| true);
        restart_without(cluster, a, &[b, c]);
        cluster.pass_ms(2 * MINUTE_MS);
        is_serving(cluster, d, b) && is_serving(cluster, d, c)
    });
}

/// A damaged record is repaired only when all its homes have answered, so the dead one must be given up.
#[test]
fn a_damaged_record_keeps_its_dead_home_until_an_operator_gives_up() {
    for space in [Space::Rows, Space::Bodies] {
        let (mut cluster, _) = rack::<0, 4, 1, 0>(None);
        let [a, b, c, _] = settled_roles(&mut cluster)[..] else {
            unreachable!("four disks")
        };
        must_put(&mut cluster, 1, a, value("kept"));
        damage(&mut cluster, a, space, &place("k"));
        cluster.isolate(b);
        cluster.repair(a);
        cluster.pass_ms(3 * MINUTE_MS);
        assert!(is_damaged(&cluster, a) && is_serving(&cluster, c, b), "{space:?}");
        let change = LayoutChange {
            gives_up: true,
            ..edits(&[Remove(node_at(b))])
        };
        cluster.change(c, change).expect("chosen");
        assert!(happens(&mut cluster, 5 * MINUTE_MS, |cluster| disks_to_lose(
            cluster, c
        ) == 1));
        assert_eq!(stored(&cluster, a, "k"), stored(&cluster, c, "k"));
    }
}

fn is_confirmation(message: &Message) -> bool {
    let Message::PieceReply { reply, .. } = message else {
        return false;
    };
    match &**reply {
        PieceReply::Confirmed(digests) => digests.iter().all(Option::is_some),
        other => matches!(other, PieceReply::Made(..)),
    }
}

/// Without codes, no home recorded its damage. The leaving member then dropped the last intact copy.
#[test]
fn a_home_does_not_confirm_a_copy_that_it_knows_to_be_damaged() {
    holds_only_without(Planted::DamagedCopyConfirmed, copied::<4>, |cluster, [a, b, c, d]| {
        write(cluster, a);
        commit(cluster, a);
        // The new home gets its copy, but the leaving member hears no confirmation yet.
        cluster.delay(move |_, to, message| to == c && is_confirmation(message));
        edit(cluster, a, Drain(node_at(c)));
        wait_for(cluster, |cluster| !pieces(cluster, d).is_empty());
        cluster.pass_ms(10_000);
        [a, b, d].into_iter().for_each(|at| rot(cluster, at));
        // All homes find their damage, and their repairs get no answer from the leaving member.
        cluster.loses = |_, _, message| matches!(piece_request(message), Some(PieceRequest::Read(_)));
        [a, b, d].into_iter().for_each(|at| cluster.repair(at));
        cluster.pass_ms(30_000);
        cluster.delayed.clear();
        cluster.end_delays();
        cluster.pass_ms(2 * MINUTE_MS);
        cluster.loses = |_, _, _| false;
        assert!(happens(cluster, 2 * MINUTE_MS, |cluster| pieces(cluster, c).is_empty()));
        survives(cluster, 0)
    });
}

/// The handover paused for a multiple of its last scan's duration, which included the hang.
#[test]
fn a_handover_goes_on_soon_after_a_hang() {
    let (mut cluster, [a, _, c, d]) = copied::<4>(None);
    write(&mut cluster, a);
    commit(&mut cluster, a);
    cluster.delay(move |_, to, message| to == c && is_confirmation(message));
    edit(&mut cluster, a, Drain(node_at(c)));
    wait_for(&mut cluster, |cluster| !pieces(cluster, d).is_empty());
    cluster.pass_ms(20_000);
    cluster.delayed.clear();
    wait_for(&mut cluster, |cluster| !cluster.delayed.is_empty());
    cluster.hang_ms(20 * MINUTE_MS);
    cluster.pass_ms(30_000);
    assert!(!pieces(&cluster, c).is_empty());
    cluster.delayed.clear();
    cluster.end_delays();
    assert!(happens(&mut cluster, 3 * MINUTE_MS, |cluster| pieces(cluster, c).is_empty()));
}

#[test]
fn a_change_ends_although_every_copy_of_a_chunk_is_damaged() {
    let (mut cluster, [a, b, c, d]) = copied::<4>(None);
    write(&mut cluster, a);
    commit(&mut cluster, a);
    [a, b, c].into_iter().for_each(|at| rot(&mut cluster, at));
    assert!(!is_read(&mut cluster, a));
    assert_eq!(cluster.nodes[a].0.piece_stats().missing, 1);
    edit(&mut cluster, a, Drain(node_at(d)));
    wait_for_layout(&mut cluster, a, is_at_rest);
}

/// The chunks of a deleted object stay for an hour. For that long, the status advised restoring the object from a backup.
#[test]
fn a_chunk_without_an_intact_copy_counts_until_its_object_is_deleted() {
    let (mut cluster, [a, b, c]) = copied::<3>(None);
    write(&mut cluster, a);
    commit(&mut cluster, a);
    [a, b, c].into_iter().for_each(|at| rot(&mut cluster, at));
    let unhealed_count = |cluster: &mut SmallCluster| {
        cluster.repair(a);
        cluster.pass_ms(MINUTE_MS);
        cluster.nodes[a].0.repair().unhealed
    };
    assert!(unhealed_count(&mut cluster) == 1 && is_damaged(&cluster, a));
    let deletion = Put {
        value: PutValue::Deletion,
        ..value("")
    };
    must_put(&mut cluster, 2, b, deletion);
    assert_eq!(unhealed_count(&mut cluster), 0);
    assert_eq!(cluster.nodes[a].0.repair().damaged, 0);
    assert!(!is_damaged(&cluster, a) && cluster.nodes[a].0.piece_stats().missing == 0);
    assert_eq!(cluster.nodes[a].1.pieces().count(), 1, "only the collector deletes it");
}

/// After giving up, the last member advised a restore for a chunk that no object named, until its next retry.
#[test]
fn a_damaged_chunk_is_judged_anew_when_the_silent_homes_are_given_up() {
    let (mut cluster, [a, b, c]) = copied::<3>(None);
    write(&mut cluster, a);
    rot(&mut cluster, a);
    cluster.isolate(a);
    cluster.pass_ms(MINUTE_MS);
    cluster.repair(a);
    cluster.pass_ms(10_000);
    assert!(is_damaged(&cluster, a));
    let removal = LayoutChange {
        edits: vec![Remove(node_at(b)), Remove(node_at(c))],
        gives_up: true,
        force: Some(9),
        ..LayoutChange::default()
    };
    cluster.change(a, removal).expect("forced");
    cluster.pass_whole_ms(3_000);
    assert!(!is_damaged(&cluster, a));
}

/// A fragment on a bad sector was never repaired. The status said "Can lose 2 disks", but its chunk could lose only one.
#[test]
fn a_piece_with_an_io_error_counts_as_damaged_until_it_is_written_again() {
    let (mut cluster, [a, b, ..]) = rack::<4, 6, 1, 0>(None);
    write(&mut cluster, b);
    commit(&mut cluster, b);
    cluster.failing_chunks = vec![a];
    assert!(is_read(&mut cluster, b));
    cluster.pass_ms(10_000);
    assert_eq!(disks_to_lose(&cluster, b), 1);
    cluster.failing_chunks.clear();
    cluster.pass_ms(30_000);
    cluster.restart(b);
    assert!(happens(&mut cluster, MINUTE_MS, |cluster| disks_to_lose(cluster, b) == 2));
}

/// The repair lacked a fourth fragment, so the sound piece counted as damaged for ever, and the autopilot waited.
#[test]
fn a_transient_io_error_beside_two_dead_disks_does_not_stop_their_rebuild() {
    let (mut cluster, [a, b, c, d, e, _]) = rack::<4, 6, 1, 0>(None);
    write(&mut cluster, d);
    commit(&mut cluster, d);
    [b, c].into_iter().for_each(|at| cluster.isolate(at));
    cluster.failing_chunks = vec![a];
    assert!(!is_read(&mut cluster, d) && is_damaged(&cluster, a));
    cluster.failing_chunks.clear();
    cluster.pass_ms(MINUTE_MS);
    restart_without(&mut cluster, e, &[b, c]);
    assert!(happens(&mut cluster, MINUTE_MS, |cluster| !is_damaged(cluster, a)));
}

/// The rebuild failed for wrong parity, and the sound piece was read again only after five minutes. A change waited for that.
#[test]
fn a_piece_with_a_transient_io_error_is_read_again_when_its_rebuild_fails() {
    let (mut cluster, [a, _, c, d]) = coded::<2, 1, 4>(None);
    write(&mut cluster, d);
    commit(&mut cluster, d);
    forge(&mut cluster, c, fragment(2, 1, 2));
    cluster.failing_chunks = vec![a];
    assert!(!is_read(&mut cluster, d));
    cluster.pass_ms(10_000);
    assert!(is_damaged(&cluster, a));
    cluster.failing_chunks.clear();
    edit(&mut cluster, a, Drain(node_at(d)));
    wait_for_layout(&mut cluster, a, is_at_rest);
    assert!(!is_damaged(&cluster, a));
}

/// After a loose cable, only four pieces were read again at each comparison. So the disk counted as damaged for hours.
/// Later, the first retry still waited for a comparison or a returning member, and with it the replacement of a dead one.
#[test]
fn one_retry_clears_all_pieces_whose_io_errors_were_transient() {
    let (mut cluster, [a, b, c]) = copied::<3>(None);
    let chunks = Vec::from_iter((1..=40).map(first_chunk_of));
    chunks.iter().for_each(|id| write_as(&mut cluster, a, *id, body()));
    [b, c].into_iter().for_each(|at| cluster.isolate(at));
    cluster.failing_chunks = vec![a];
    for id in chunks {
        cluster.ask(a, Request::ReadChunk(ReadChunk { id, ..blind_read() }));
    }
    cluster.failing_chunks.clear();
    assert!(is_damaged(&cluster, a));
    assert!(happens(&mut cluster, MINUTE_MS, |cluster| !is_damaged(cluster, a)));
}

#[test]
fn a_scrub_that_is_due_follows_the_start_once() {
    let (mut cluster, [a, ..]) = copied::<3>(None);
    write(&mut cluster, a);
    rot(&mut cluster, a);
    mark(&mut cluster, a, SCRUB_DUE_KEY);
    cluster.restart(a);
    cluster.pass_ms(10_000);
    assert_eq!(pieces(&cluster, a), [Piece::Copy]);
    assert_eq!(cluster.nodes[a].1.get(Space::Meta, SCRUB_DUE_KEY), Ok(None));
    assert!(!is_damaged(&cluster, a));
    cluster.restart(a);
    cluster.pass_ms(10_000);
    assert_eq!(cluster.nodes[a].0.disk_health().scrub.ended_ms, 0);
}

#[test]
fn a_single_node_keeps_reporting_what_its_scrub_cannot_repair() {
    let (mut cluster, [a]) = copied::<1>(None);
    write(&mut cluster, a);
    commit(&mut cluster, a);
    rot(&mut cluster, a);
    mark(&mut cluster, a, SCRUB_DUE_KEY);
    for _ in 0..2 {
        cluster.restart(a);
        cluster.feed(a, Input::Timer);
        cluster.pass_ms(10_000);
        let (node, _) = &cluster.nodes[a];
        assert!(is_damaged(&cluster, a) && !node.disk_health().damage.is_unverified);
        assert_eq!(node.piece_stats().missing, 1);
    }
}

/// The comparisons at the member's return fail, and the periodic ones are an hour away.
fn refills_pieces_promptly(cluster: &mut SmallCluster, [a, b]: [usize; 2], disks: usize) {
    write(cluster, a);
    commit(cluster, a);
    erase(cluster, a);
    mark(cluster, a, REFILLING_KEY);
    cluster.loses_comparisons = true;
    cluster.restart(a);
    cluster.pass_ms(150_000);
    assert_eq!(cluster.nodes[a].0.trust(), Trust::Sound);
    assert_eq!(disks_to_lose(cluster, b), disks - 1);
    cluster.loses_comparisons = false;
    assert!(happens(cluster, MINUTE_MS, |cluster| disks_to_lose(cluster, b) == disks));
    assert!(is_in_place(cluster, b) && survives(cluster, disks as u32));
}

#[test]
fn a_member_with_sound_rows_gets_its_copies_and_fragments_back() {
    let (mut cluster, [a, b, _]) = rack::<0, 3, 1, 0>(None);
    refills_pieces_promptly(&mut cluster, [a, b], 1);
    let (mut cluster, [a, b, ..]) = rack::<4, 6, 1, 0>(None);
    refills_pieces_promptly(&mut cluster, [a, b], 2);
}

fn asks_to_set_rows_aside(cluster: &mut SmallCluster) -> bool {
    happens(cluster, 2 * MINUTE_MS, |cluster| !cluster.put_aside.is_empty())
}

/// Does what the runtime does when a member asks for it.
fn set_rows_aside(cluster: &mut SmallCluster, at: usize) {
    cluster.isolate(at);
    cluster.nodes[at].1.set_rows_aside(KeptData::of_old_copy(None));
    cluster.restart_as(at, true);
    cluster.put_aside.remove(&at);
}

/// Damages the block that holds the record of `k`, and lets the member's scrub meet it.
fn damage_table(cluster: &mut SmallCluster, at: usize) {
    let key = place("k").row_key();
    cluster.nodes[at]
        .1
        .corrupt_block(Space::Rows, key.clone()..after_key(&key));
    cluster.repair(at);
}

/// Lets members set their rows aside until the cluster can lose so many disks. Returns how often they did.
fn heal_tables(cluster: &mut SmallCluster, disks: usize) -> usize {
    let is_healed = |cluster: &SmallCluster| {
        let is_whole = |at: usize| !cluster.nodes[at].1.has_damaged_table && disks_to_lose(cluster, at) == disks;
        (0..cluster.nodes.len()).all(is_whole)
    };
    for count in 0.. {
        let is_due = |cluster: &SmallCluster| is_healed(cluster) || !cluster.put_aside.is_empty();
        assert!(happens(cluster, 20 * MINUTE_MS, is_due), "stuck after {count}");
        let Some(at) = cluster.put_aside.first().copied() else {
            return count;
        };
        set_rows_aside(cluster, at);
        cluster.pass_ms(10_000);
    }
    unreachable!("the range has no end")
}

/// Each waited until the other was undamaged, although the budget covered both.
#[test]
fn two_damaged_tables_heal_within_a_budget_of_two() {
    let (mut cluster, _) = rack::<4, 6, 1, 0>(None);
    let [a, b, ..] = settled_roles(&mut cluster)[..] else {
        unreachable!("six disks")
    };
    write(&mut cluster, a);
    must_put(&mut cluster, 1, a, value("kept"));
    let record = stored(&cluster, a, "k");
    [a, b].into_iter().for_each(|at| damage_table(&mut cluster, at));
    assert_eq!(heal_tables(&mut cluster, 2), 2);
    assert!(record.is_some() && [a, b].iter().all(|at| stored(&cluster, *at, "k") == record));
    assert!(survives(&cluster, 2));
}

/// The scrub only marked the range of a damaged row. One turn of the rotation repaired the row, and another cleared the
/// mark. Until then that member spent the budget, which the member with the damaged table needed.
#[test]
fn a_damaged_table_waits_for_no_rotation_that_repairs_another_member() {
    let (mut cluster, [a, b, _]) = copied::<3>(None);
    uploads::create(&mut cluster, a, settings(2));
    cluster.pass_ms(10_000);
    let row = row_of(&cluster, b, Space::Uploads, &place("k")).expect("created");
    damage(&mut cluster, b, Space::Uploads, &place("k"));
    let is_found = |cluster: &SmallCluster| cluster.nodes[b].0.disk_health().scrub.damaged > 0;
    assert!(happens(&mut cluster, 2 * SCRUB_EVERY_MS, is_found) && is_damaged(&cluster, b));
    cluster.nodes[a].1.has_damaged_table = true;
    assert!(asks_to_set_rows_aside(&mut cluster));
    assert!(!is_damaged(&cluster, b) && matches!(cluster.nodes[b].1.get(Space::Uploads, &row), Ok(Some(_))));
}

/// The removed member may have held the second copy of a record, as a hint.
#[test]
fn a_damaged_table_stays_until_the_chunks_of_a_removed_member_have_moved() {
    let (mut cluster, [a, _, c]) = copied::<3>(None);
    write(&mut cluster, a);
    commit(&mut cluster, a);
    cluster.add_spare();
    cluster.loses = |_, _, message| matches!(message, Message::Piece { .. } | Message::WriteChunk { .. });
    destroy(&mut cluster, c);
    let replacement = edits(&[Remove(node_at(c)), replace(c, 3)]);
    cluster.change(a, replacement).expect("chosen");
    wait_for_layout(&mut cluster, a, |layout| !layout.is_joint());
    damage_table(&mut cluster, a);
    assert!(!asks_to_set_rows_aside(&mut cluster));
    cluster.loses = |_, _, _| false;
    assert!(asks_to_set_rows_aside(&mut cluster) && is_at_rest(cluster.nodes[a].0.layout()));
}

/// The member waited for the end of its refill, which the damage prevented.
#[test]
fn a_table_that_is_damaged_during_a_refill_goes_aside() {
    let (mut cluster, [a, b, _]) = copied::<3>(None);
    must_put(&mut cluster, 1, a, value("kept"));
    set_rows_aside(&mut cluster, a);
    cluster.pass_ms(10_000);
    damage_table(&mut cluster, a);
    assert!(asks_to_set_rows_aside(&mut cluster));
    assert_eq!(cluster.nodes[a].0.trust(), Trust::Filling);
    assert_eq!(heal_tables(&mut cluster, 1), 1);
    assert_eq!(stored(&cluster, a, "k"), stored(&cluster, b, "k"));
}

/// The peer's refill of its pieces waited for this member's rows, and this member waited for that refill.
#[test]
fn a_table_that_is_damaged_during_a_refill_goes_aside_while_a_peer_refills_its_pieces() {
    let (mut cluster, [a, b, c]) = copied::<3>(None);
    write(&mut cluster, a);
    commit(&mut cluster, a);
    set_rows_aside(&mut cluster, a);
    erase(&mut cluster, b);
    mark(&mut cluster, b, REFILLING_KEY);
    cluster.restart(b);
    cluster.pass_ms(10_000);
    damage_table(&mut cluster, a);
    assert_eq!(heal_tables(&mut cluster, 1), 1);
    assert_eq!(stored(&cluster, a, "k"), stored(&cluster, c, "k"));
    assert!(is_in_place(&cluster, c));
}

/// The block hid a hint, so the member waited for ever for its delivery.
#[test]
fn a_table_goes_aside_although_its_damage_hides_a_hint() {
    let (mut cluster, _) = copied::<4>(None);
    let [a, b, c, d] = settled_roles(&mut cluster)[..] else {
        unreachable!("four nodes")
    };
    cluster.isolate(c);
    must_put(&mut cluster, 1, a, sloppy_value("kept", 2));
    cluster.pass_ms(2_000);
    let key = place("k").row_key();
    assert!(matches!(cluster.nodes[d].1.get(Space::Hints, &key), Ok(Some(_))));
    cluster.nodes[d]
        .1
        .corrupt_block(Space::Hints, key.clone()..after_key(&key));
    cluster.restart(c);
    assert_eq!(heal_tables(&mut cluster, 1), 1);
    assert_eq!(stored(&cluster, c, "k"), stored(&cluster, b, "k"));
}

/// Regression: a stand-in may delete a delivered hint only after it has redirected it to the present homes (rule H2).
/// Without the bucket's settings it could not compute those, so it kept the hint and never replaced its damaged table.
#[test]
fn a_table_goes_aside_although_a_confirmed_hint_cannot_be_redirected() {
    set_table_aside_beside_hint(true);
}

/// The same happened if the hint's member refused it, because that member was no home any more.
#[test]
fn a_table_goes_aside_although_a_refused_hint_cannot_be_redirected() {
    set_table_aside_beside_hint(false);
}

fn set_table_aside_beside_hint(is_still_home: bool) {
    let brings_row = |message: &Message| {
        matches!(
            message,
            Message::Write(_) | Message::ReadReply { .. } | Message::Round { .. }
        )
    };
    let (mut cluster, _) = copied::<4>(None);
    // The founding layout has no handover.
    cluster.change(0, wait_minutes(60)).expect("chosen");
    cluster.pass_ms(20_000);
    let settings = BucketSettings {
        id: BucketId(6),
        ..settings(2)
    };
    let place = Place::of(&settings, "k", PARTITION_BITS);
    let list = Vec::from_iter(cluster.layout.preference_list(place.partition));
    let [a, b, c, d] = [0, 1, 2, 3].map(|rank| list[rank].0 as usize - 1);
    let mut put = Put {
        settings,
        ..value("kept")
    };
    put.key.bucket = settings.id;
    cluster.isolate(c);
    must_put(&mut cluster, 1, a, put);
    cluster.pass_ms(2_000);
    // Without this row the handover begins anew, as after a loss of the rows.
    let mut batch = Batch::default();
    batch.remove(Space::Meta, b"handed-over".to_vec());
    cluster.nodes[d].1.write(batch);
    restart_without(&mut cluster, d, &[c]);
    // All members but the stand-in learn how many homes the bucket has.
    cluster.delay(move |_, to, message| to == d && brings_row(message));
    [a, b].into_iter().for_each(|at| cluster.join(at, c));
    let n = if is_still_home { 3 } else { 2 };
    let entry = RegistryEntry::Bucket(bucket("new", BucketSettings { n, ..settings }));
    must_put(
        &mut cluster,
        2,
        a,
        RegistryRow::default().replace(system_settings(4), &entry),
    );
    cluster.pass_ms(2_000);
    cluster.restart(c);
    cluster.pass_ms(20_000);
    assert!(!is_still_home || stored_at(&cluster, c, &place).is_some());
    let hint = cluster.nodes[d].1.get(Space::Hints, &place.row_key());
    assert!(matches!(hint, Ok(Some(_))));
    cluster.nodes[d].1.has_damaged_table = true;
    if !is_still_home {
        // The hint might be the write's only copy, so the rows stay until a present home has confirmed it.
        cluster.delay(move |from, to, message| (to == d || (from, to) == (d, a)) && brings_row(message));
        assert!(!asks_to_set_rows_aside(&mut cluster));
        cluster.delay(move |_, to, message| to == d && brings_row(message));
    }
    assert!(asks_to_set_rows_aside(&mut cluster));
    assert_eq!(cluster.put_aside, [d].into());
    let holder = if is_still_home { c } else { a };
    assert_eq!(stored_at(&cluster, holder, &place), stored_at(&cluster, b, &place));
}

/// The spare's refill waited for the dead member. With a hint it counted as a second loss, so no disk replaced that member.
#[test]
fn a_refilling_spare_replaces_a_dead_member() {
    let (mut cluster, [a, b, ..]) = rack::<4, 6, 1, 1>(None);
    let spare = 6;
    cluster.change(a, wait_minutes(60)).expect("chosen");
    cluster.isolate(b);
    cluster.isolate(spare);
    cluster.nodes[spare].1.set_rows_aside(KeptData::of_old_copy(None));
    cluster.start_alone(spare, true);
    (0..spare).filter(|at| *at != b).for_each(|at| cluster.join(spare, at));
    let is_refilling = |cluster: &SmallCluster| cluster.nodes[a].0.code_facts().refilling.contains(&node_at(spare));
    assert!(happens(&mut cluster, MINUTE_MS, is_refilling));
    cluster.pass_ms(10 * MINUTE_MS);
    assert!(is_refilling(&cluster) && !cluster.nodes[a].0.budget().is_exceeded);
    cluster.nodes[spare].0.set_disk(1 << 30, 100 << 30);
    cluster.change(a, wait_minutes(1)).expect("chosen");
    let is_healed = |cluster: &SmallCluster| {
        let node = &cluster.nodes[a].0;
        assert!(!node.budget().is_exceeded);
        node.layout().is_serving(node_at(spare)) && node.budget().durable_disks == 2
    };
    assert!(happens(&mut cluster, 10 * MINUTE_MS, is_healed));
}

/// Two wiped members did not know the bucket's N=2, and assumed the default of 3. A read repair by one of them then
/// wrote the record to the other, which is no home and never removed it.
#[test]
fn a_refill_leaves_no_record_on_a_member_that_is_no_home() {
    let (mut cluster, _) = copied::<5>(None);
    let settings = BucketSettings {
        id: BucketId(6),
        n: 2,
        ..settings(2)
    };
    register_bucket(&mut cluster, "two", settings);
    cluster.pass_ms(20_000);
    let place = Place::of(&settings, "k", PARTITION_BITS);
    let list = Vec::from_iter(cluster.layout.preference_list(place.partition));
    let [a, b, c] = [0, 1, 2].map(|rank| list[rank].0 as usize - 1);
    let mut put = Put {
        settings,
        ..value("kept")
    };
    put.key.bucket = settings.id;
    must_put(&mut cluster, 1, a, put);
    cluster.loses = |_, _, message| match message {
        Message::Read { place, .. } => place.bucket == SYSTEM_BUCKET,
        _ => false,
    };
    [a, c].into_iter().for_each(|at| cluster.wipe(at, true));
    cluster.pass_ms(8_000);
    cluster.loses = |_, _, _| false;
    cluster.pass_ms(3 * MINUTE_MS);
    let holds = [a, b, c].map(|at| stored_at(&cluster, at, &place).is_some());
    assert_eq!(holds, [true, true, false]);
}

/// The other homes have nothing of the key, as after they were given up, so no repair can end the damage.
#[test]
fn a_damaged_body_without_another_copy_counts_until_its_key_is_deleted() {
    let (mut cluster, [a, b, c]) = copied::<3>(None);
    must_put(&mut cluster, 1, a, value("lost"));
    damage(&mut cluster, a, Space::Bodies, &place("k"));
    for at in [b, c] {
        let mut batch = Batch::default();
        batch.remove(Space::Rows, place("k").row_key());
        cluster.nodes[at].1.write(batch);
    }
    [b, c].into_iter().for_each(|at| cluster.restart(at));
    cluster.repair(a);
    cluster.pass_ms(3 * MINUTE_MS);
    assert!(is_damaged(&cluster, a));
    let deletion = Put {
        value: PutValue::Deletion,
        ..value("")
    };
    must_put(&mut cluster, 2, b, deletion);
    // The return of a member has the repair retried.
    cluster.restart(c);
    assert!(happens(&mut cluster, MINUTE_MS, |cluster| !is_damaged(cluster, a)));
    cluster.repair(a);
    cluster.pass_ms(MINUTE_MS);
    assert!(!is_damaged(&cluster, a));
}

#[test]
fn a_damaged_table_goes_aside_once_the_others_are_up_and_have_its_writes() {
    let (mut cluster, [a, b, c]) = copied::<3>(None);
    write(&mut cluster, a);
    cluster.isolate(c);
    cluster.nodes[a].1.has_damaged_table = true;
    assert!(!asks_to_set_rows_aside(&mut cluster));
    cluster.loses = |_, _, message| matches!(message, Message::Compare { .. });
    cluster.restart(c);
    put_without(&mut cluster, c, 1, a, value("kept"));
    assert!(!asks_to_set_rows_aside(&mut cluster));
    cluster.loses = |_, _, _| false;
    assert!(asks_to_set_rows_aside(&mut cluster));
    assert_eq!(std::mem::take(&mut cluster.put_aside), [a].into());
    assert_eq!(stored(&cluster, c, "k"), stored(&cluster, a, "k"));

    set_rows_aside(&mut cluster, a);
    cluster.pass_ms(10_000);
    assert!(happens(&mut cluster, 10 * MINUTE_MS, |cluster| disks_to_lose(
        cluster, b
    ) == 1));
    assert!(stored(&cluster, a, "k").is_some() && survives(&cluster, 1));
}

#[test]
fn a_damaged_table_stays_without_peers_beyond_the_budget_and_under_a_weak_bucket() {
    let (mut alone, [a]) = copied::<1>(None);
    alone.nodes[a].1.has_damaged_table = true;
    assert!(!asks_to_set_rows_aside(&mut alone));

    let (mut two, [a, b, ..]) = rack::<0, 4, 1, 0>(None);
    two.nodes[a].1.has_damaged_table = true;
    two.pass_ms(15_000);
    two.nodes[b].1.has_damaged_table = true;
    assert!(!asks_to_set_rows_aside(&mut two));

    for (n, r) in [(1, 1), (3, 3)] {
        let (mut cluster, [a, ..]) = copied::<3>(None);
        let id = BucketId(6);
        register_bucket(
            &mut cluster,
            "weak",
            BucketSettings {
                id,
                n,
                r,
                ..settings(1)
            },
        );
        cluster.nodes[a].1.has_damaged_table = true;
        assert!(!asks_to_set_rows_aside(&mut cluster), "N={n}");
    }
}

/// The first report delayed the next repair by five minutes, and the second one counted as damage until then.
#[test]
fn reports_about_an_absent_piece_are_no_damage() {
    let mut cluster = SmallCluster::new(3);
    cluster.hold(0, 1);
    write_chunk(&mut cluster, 0);
    let (sender, mut report) = cluster.copy_held(0, 1).pop().expect("a write");
    cluster.drop_held(0, 1);
    let mut absent = PieceId::of_copy(PARTITION, chunk());
    absent.chunk.index += 1;
    report.message = Message::Piece {
        op: OpId(1),
        ask: Box::new(PieceRequest::Suspect(absent)),
    };
    for _ in 0..2 {
        cluster.deliver(1, vec![(sender, report.clone())]);
        cluster.pass_ms(1_000);
        assert!(!is_damaged(&cluster, 1));
    }
}

/// One bad sector must not prolong a refill for ever (rule E8).
#[test]
fn a_refill_ends_beside_a_lasting_io_error_on_the_only_source() {
    let (mut cluster, [a, b, c]) = copied::<3>(None);
    write(&mut cluster, a);
    commit(&mut cluster, a);
    erase(&mut cluster, c);
    cluster.failing_chunks = vec![a];
    cluster.wipe(b, true);
    let is_refilling = |cluster: &SmallCluster| cluster.nodes[b].1.get(Space::Meta, REFILLING_KEY) != Ok(None);
    wait_for(&mut cluster, is_refilling);
    assert!(happens(&mut cluster, 10 * MINUTE_MS, |cluster| !is_refilling(cluster)));
    assert!(is_damaged(&cluster, a) && pieces(&cluster, b).is_empty());
}

/// The request to repair a copy after an I/O error waited for its rows, while an earlier repair rewrote that copy. The
/// sound copy then counted as corrupt, so it was no longer offered to the homes that had lost theirs.
#[test]
fn a_late_suspicion_makes_no_sound_copy_corrupt() {
    let (mut cluster, [a, b, _]) = copied::<3>(None);
    cluster.hold(b, a);
    write(&mut cluster, b);
    let (sender, mut late) = cluster.copy_held(b, a).remove(0);
    cluster.release(b, a);
    late.message = Message::Piece {
        op: OpId(1),
        ask: Box::new(PieceRequest::Suspect(PieceId::of_copy(PARTITION, chunk()))),
    };
    // A repair would have no source, so a wrong verdict would last.
    cluster.loses = |_, _, message| piece_request(message).is_some();
    cluster.deliver(a, vec![(sender, late)]);
    assert!(!is_damaged(&cluster, a));
}
