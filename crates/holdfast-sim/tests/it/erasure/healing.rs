//! Every loss within the budget heals without giving anything up (rule T4).

use holdfast_core::layout::LayoutEdit::{Drain, Remove};
use holdfast_core::layout::duty::DiskDuty;
use holdfast_core::layout::{LayoutChange, LayoutRefusal};
use holdfast_core::node::{AutopilotObstacle, Input};
use holdfast_core::types::condition::WriteCondition;
use holdfast_core::types::planted::Planted;
use holdfast_core::types::scrub::RegisterDamage;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::request::{Answer, Put, PutValue, Request, WriteFault};

use super::budget::rack;
use super::one_chunk::{
    commit, destroy, edit, happens, holdings, is_at_rest, is_in_place, is_read, pieces, wait_for, write,
};
use crate::members::{MINUTE_MS, edits, replace, wait_minutes};
use crate::one_key::{damage, must_put, place, sloppy_value};
use crate::planted::holds_only_without;
use crate::small_cluster::{SmallCluster, must_hold, node_at, settings};

fn store_and_lose(cluster: &mut SmallCluster, dead: &[usize]) {
    write(cluster, 0);
    commit(cluster, 0);
    dead.iter().for_each(|at| destroy(cluster, *at));
}

/// Afterwards no member remembers what the dead ones have gossiped.
fn restart_without(cluster: &mut SmallCluster, dead: &[usize]) {
    let living = Vec::from_iter((0..cluster.nodes.len()).filter(|at| !dead.contains(at)));
    living.iter().for_each(|at| cluster.restart_alone(*at));
    for (index, at) in living.iter().enumerate() {
        cluster.nodes[*at].0.set_disk(1 << 30, 100 << 30);
        living[..index].iter().for_each(|other| cluster.join(*at, *other));
    }
}

/// Whether the budget returns to so many disks, with the chunk in place.
fn heals(cluster: &mut SmallCluster, at: usize, disks: usize) -> bool {
    (0..60).any(|_| {
        cluster.pass_ms(5_000);
        let node = &cluster.nodes[at].0;
        assert!(!node.layout().gives_up());
        is_at_rest(node.layout()) && node.budget().disks == disks
    }) && is_in_place(cluster, at)
        && is_read(cluster, at)
}

fn swap(cluster: &mut SmallCluster, old: usize, new: usize) {
    cluster.feed(new, Input::Duty(DiskDuty::Replace(node_at(old))));
}

fn obstacles(cluster: &SmallCluster, living: &[usize]) -> Vec<AutopilotObstacle> {
    let blocked = living
        .iter()
        .filter_map(|at| cluster.nodes[*at].0.move_progress().1.autopilot_blocked);
    blocked.map(|(_, obstacle)| obstacle).collect()
}

#[test]
fn the_autopilot_removes_two_disks_after_a_restart_and_garbage_goes() {
    let (mut cluster, [a, b, c, ..]) = rack::<2, 7, 1, 0>(None);
    store_and_lose(&mut cluster, &[a, b]);
    restart_without(&mut cluster, &[a, b]);
    assert!(heals(&mut cluster, c, 2));
    let value = PutValue::Deletion;
    must_put(
        &mut cluster,
        2,
        c,
        Put {
            value,
            ..sloppy_value("", 2)
        },
    );
    assert!(happens(&mut cluster, 20 * MINUTE_MS, |cluster| holdings(cluster)
        .concat()
        .is_empty()));
}

#[test]
fn a_disk_that_keeps_a_removal_from_settling_is_removed_too() {
    holds_only_without(
        Planted::AutopilotWaitsWhileJoint,
        rack::<2, 7, 1, 0>,
        |cluster, [a, b, c, ..]| {
            store_and_lose(cluster, &[a, b]);
            edit(cluster, c, Remove(node_at(a)));
            heals(cluster, c, 2)
        },
    );
}

#[test]
fn a_disk_that_dies_while_it_leaves_or_joins_is_removed() {
    let (mut cluster, [a, b, c, ..]) = rack::<2, 7, 1, 1>(None);
    store_and_lose(&mut cluster, &[]);
    cluster
        .change(c, edits(&[Drain(node_at(a)), replace(b, 7)]))
        .expect("chosen");
    destroy(&mut cluster, a);
    destroy(&mut cluster, 7);
    assert!(heals(&mut cluster, c, 2));
}

#[test]
fn a_swapped_disk_gets_its_fragment_while_another_home_is_dead() {
    let (mut cluster, [a, b, c, ..]) = rack::<4, 6, 1, 2>(None);
    cluster.change(0, wait_minutes(60)).expect("chosen");
    store_and_lose(&mut cluster, &[a, b]);
    swap(&mut cluster, a, 6);
    wait_for(&mut cluster, |cluster| !pieces(cluster, 6).is_empty());
    restart_without(&mut cluster, &[a, b]);
    swap(&mut cluster, b, 7);
    assert!(heals(&mut cluster, c, 2));
}

#[test]
fn one_spare_replaces_one_of_two_disks_and_no_slot_is_left_empty() {
    let (mut cluster, [a, b, c, d, e, f]) = rack::<4, 6, 1, 1>(None);
    store_and_lose(&mut cluster, &[a, b]);
    cluster.pass_ms(3 * MINUTE_MS);
    assert_eq!(pieces(&cluster, 6).len(), 1);
    assert!(matches!(
        obstacles(&cluster, &[c, d, e, f, 6])[..],
        [AutopilotObstacle::EmptySlot { .. }]
    ));
}

/// With three copies, the second disk is within the budget only as long as the chunks of the first do not move.
#[test]
fn two_swapped_disks_of_one_host_take_over_together() {
    must_hold(rack::<0, 6, 3, 2>(None), |cluster, [a, b, ..]| {
        cluster.change(0, wait_minutes(60)).expect("chosen");
        let neighbour = (a + 3) % 6;
        store_and_lose(cluster, &[a, neighbour]);
        swap(cluster, a, 6);
        cluster.pass_ms(MINUTE_MS);
        swap(cluster, neighbour, 7);
        heals(cluster, b, 1)
    });
}

#[test]
fn a_silent_host_waits_for_the_operator_who_gives_nothing_up() {
    let ((mut cluster, _), host) = (rack::<4, 9, 3, 0>(None), [1, 4, 7]);
    store_and_lose(&mut cluster, &host);
    restart_without(&mut cluster, &host);
    cluster.pass_ms(2 * MINUTE_MS);
    assert_eq!(cluster.nodes[0].0.layout().serving().count(), 9);
    assert_eq!(obstacles(&cluster, &[0, 2, 3, 5, 6, 8]), []);
    cluster
        .change(0, edits(&host.map(node_at).map(Remove)))
        .expect("covered");
    assert!(heals(&mut cluster, 0, 2));
}

#[test]
fn beyond_the_budget_nothing_is_removed_and_a_return_begins_the_wait_again() {
    let (mut cluster, [a, b, c, living @ ..]) = rack::<2, 8, 1, 0>(None);
    [a, b, c].into_iter().for_each(|at| cluster.isolate(at));
    cluster.pass_ms(2 * MINUTE_MS);
    assert_eq!(obstacles(&cluster, &living), [AutopilotObstacle::OnlyCopies]);
    let removal = cluster.change(living[0], edits(&[a, b, c].map(node_at).map(Remove)));
    assert!(matches!(removal, Err(LayoutRefusal::WouldLoseData(_))));
    living.into_iter().for_each(|at| cluster.join(a, at));
    cluster.pass_ms(MINUTE_MS / 2);
    assert_eq!(cluster.nodes[living[0]].0.layout().serving().count(), 8);
}

#[test]
fn two_wiped_disks_refill_from_the_other_homes() {
    let (mut cluster, [a, b, c, ..]) = rack::<4, 6, 1, 0>(None);
    store_and_lose(&mut cluster, &[a, b]);
    cluster.wipe(a, true);
    cluster.wipe(b, true);
    cluster.pass_ms(10_000);
    assert_eq!(cluster.nodes[c].0.budget().disks, 0);
    assert!(heals(&mut cluster, c, 2));
}

#[test]
fn a_wiped_disk_and_a_dead_one_do_not_wait_for_each_other() {
    let (mut cluster, [a, b, c, ..]) = rack::<4, 6, 1, 1>(None);
    store_and_lose(&mut cluster, &[]);
    cluster.wipe(a, true);
    destroy(&mut cluster, b);
    assert!(heals(&mut cluster, c, 2));
}

/// The replacement needs only its newcomer. It settled beside the dead host, whose removal was then refused.
#[test]
fn a_host_that_dies_during_another_change_is_removed() {
    must_hold(rack::<0, 6, 3, 1>(None), |cluster, [a, b, c, ..]| {
        let host = [b, (b + 3) % 6];
        store_and_lose(cluster, &host);
        edit(cluster, c, replace(a, 6));
        cluster.pass_ms(MINUTE_MS / 2);
        cluster.change(c, edits(&host.map(node_at).map(Remove))).is_ok() && heals(cluster, c, 1)
    });
}

/// The removal waited for the refill, the refill for a hint, and the hint for the end of the removal.
#[test]
fn a_removal_settles_while_another_disk_of_its_host_refills() {
    must_hold(rack::<0, 6, 3, 0>(None), |cluster, [a, b, ..]| {
        let neighbour = (a + 3) % 6;
        destroy(cluster, a);
        destroy(cluster, neighbour);
        write(cluster, b);
        commit(cluster, b);
        cluster.wipe(neighbour, true);
        cluster.isolate(a);
        cluster.pass_ms(10_000);
        edit(cluster, b, Remove(node_at(a)));
        cluster.pass_ms(2 * MINUTE_MS);
        heals(cluster, b, 1)
    });
}

fn create() -> Put {
    Put {
        condition: Some(Box::new(WriteCondition::absent())),
        ..sloppy_value("first", 2)
    }
}

/// Whether a round on the key succeeds, and finds the object.
fn is_taken(cluster: &mut SmallCluster, at: usize) -> bool {
    let answer = cluster.ask_as(cluster.passed_ms().into(), at, Request::Put(create()));
    matches!(answer, Answer::WriteFailed(error) if matches!(error.fault, WriteFault::Unmet(_)))
}

/// Seven disks, and the five homes of a key. The register of the key is damaged on the first `count` of them.
fn with_damaged_registers(count: usize) -> (SmallCluster, [usize; 5]) {
    let (mut cluster, _) = rack::<2, 7, 1, 0>(None);
    let homes = cluster.layout.homes(place("k").partition, settings(2).copies());
    let homes = Vec::from_iter(homes.map(|home| home.0 as usize - 1));
    must_put(&mut cluster, 1, 0, create());
    for home in &homes[..count] {
        damage(&mut cluster, *home, Space::Registers, &place("k"));
    }
    (cluster, homes.try_into().expect("five homes"))
}

fn register_damage(cluster: &SmallCluster, at: usize) -> Option<RegisterDamage> {
    cluster.nodes[at].0.disk_health().registers
}

/// The removal waited for ever, and nothing said why. Giving up then spread the damage to a majority of the new homes.
#[test]
fn a_damaged_register_beside_two_lost_disks_is_reported_and_giving_up_heals_it() {
    let (mut cluster, [a, b, c, d, _]) = with_damaged_registers(1);
    [b, c].into_iter().for_each(|at| cluster.isolate(at));
    cluster.pass_ms(3 * MINUTE_MS);
    assert!(cluster.nodes[d].0.layout().is_joint());
    assert_eq!(register_damage(&cluster, a), Some(RegisterDamage::NeedsRemovedHomes));
    let change = LayoutChange {
        gives_up: true,
        ..edits(&[b, c].map(node_at).map(Remove))
    };
    cluster.change(d, change).expect("chosen");
    cluster.pass_ms(3 * MINUTE_MS);
    assert_eq!(register_damage(&cluster, a), None);
    assert_eq!(cluster.nodes[d].0.budget().disks, 2);
    assert!(is_taken(&mut cluster, d));
}

#[test]
fn the_repair_of_a_register_is_retried_when_its_homes_were_only_away() {
    let (mut cluster, [a, b, c, d, _]) = with_damaged_registers(1);
    cluster.change(0, wait_minutes(60)).expect("chosen");
    assert!(is_taken(&mut cluster, d));
    [b, c].into_iter().for_each(|at| cluster.isolate(at));
    cluster.pass_ms(MINUTE_MS);
    assert_eq!(register_damage(&cluster, a), Some(RegisterDamage::Repairing));
    cluster.restart(b);
    cluster.pass_ms(2 * MINUTE_MS);
    assert_eq!(register_damage(&cluster, a), None);
}

#[test]
fn a_register_that_is_damaged_on_a_majority_is_reported_as_lost() {
    let (mut cluster, [a, .., e]) = with_damaged_registers(3);
    assert!(!is_taken(&mut cluster, e));
    cluster.pass_ms(MINUTE_MS);
    assert_eq!(register_damage(&cluster, a), Some(RegisterDamage::Lost));
}
