//! A hint rots on the stand-in before its home returns (rule H3). Nothing behind the damage is
//! forgotten, the node starts, and at the end it owes nothing and the home has everything.

use std::collections::BTreeSet;

use holdfast_core::types::place::Place;
use holdfast_core::types::storage::Space;
use holdfast_core::wire::message::Message;
use holdfast_core::wire::request::{Answer, Request, WriteChunk};

use crate::small_cluster::{PARTITION_BITS, SmallCluster, key, put, settings};

const KEYS: u128 = 6;
const COMPARE_EVERY_MS: u64 = 120_000;

fn name(number: u128) -> String {
    format!("k{number}")
}

/// Five nodes with keys and chunks that were written while one node was away, and that node.
fn with_hints() -> (SmallCluster, usize) {
    let mut cluster = SmallCluster::configured(5, None, |config| config.compare_every_ms = COMPARE_EVERY_MS);
    let place = Place::of_object(&settings(2), &key(&name(0)), PARTITION_BITS);
    let home = cluster
        .layout
        .preference_list(place.partition)
        .next()
        .expect("has homes");
    let away = home.0 as usize - 1;
    cluster.pass_ms(10_000);
    cut_off(&mut cluster, away);
    let through = (away + 1) % 5;
    for number in 0..KEYS {
        let answer = cluster.ask_as(number + 1, through, put(settings(2), key(&name(number))));
        assert!(matches!(answer, Answer::Put(_)));
        let write = WriteChunk {
            settings: settings(2),
            owner: key(&name(number)),
            id: holdfast_core::types::ids::ChunkId {
                part: holdfast_core::types::ids::PartId(number),
                index: 0,
            },
            commit_deadline_ms: 1_800_000_000_000,
            body: bytes::Bytes::from(vec![7; 4_096]),
        };
        assert_eq!(cluster.ask(through, Request::WriteChunk(write)), Answer::ChunkWritten);
    }
    cluster.settle();
    (cluster, away)
}

fn cut_off(cluster: &mut SmallCluster, away: usize) {
    (0..5)
        .filter(|other| *other != away)
        .for_each(|other| cluster.part(away, other));
}

fn come_back(cluster: &mut SmallCluster, away: usize) {
    (0..5)
        .filter(|other| *other != away)
        .for_each(|other| cluster.join(away, other));
}

/// The rows of a space on any node, as node and key.
fn rows(cluster: &SmallCluster, space: Space) -> Vec<(usize, Vec<u8>)> {
    let nodes = cluster.nodes.iter().enumerate();
    nodes
        .flat_map(|(at, (_, store))| store.rows(space).map(move |(key, _)| (at, key.to_vec())))
        .collect()
}

/// Damages the first row of a space, and returns its node.
fn rot_first(cluster: &mut SmallCluster, space: Space) -> usize {
    let (holder, first) = rows(cluster, space).swap_remove(0);
    assert!(cluster.nodes[holder].1.corrupt(space, &first));
    holder
}

fn hints_are_gone_once_the_home_is_back(rotten: Space) {
    let (mut cluster, away) = with_hints();
    let hints = rows(&cluster, Space::Hints);
    assert!(hints.len() > 1 && !rows(&cluster, Space::ChunkHints).is_empty());
    let holder = rot_first(&mut cluster, rotten);
    // The node starts on the damaged disk. For a moment it can reach all others, long enough to
    // hand off one key.
    cluster.restart(holder);
    cut_off(&mut cluster, away);
    let left = rows(&cluster, Space::Hints);
    rot_first(&mut cluster, rotten);
    cluster.pass_ms(3 * COMPARE_EVERY_MS);
    assert_eq!(rows(&cluster, Space::Hints), left, "nothing goes while a home is away");

    come_back(&mut cluster, away);
    cluster.pass_ms(3 * COMPARE_EVERY_MS);
    for space in [Space::Hints, Space::HintBodies, Space::ChunkHints] {
        assert_eq!(rows(&cluster, space), [], "{space:?}");
    }
    let (node, store) = &cluster.nodes[away];
    let has: BTreeSet<String> = store
        .rows(Space::Rows)
        .filter_map(|(row, _)| Place::parse(row).map(|(place, _)| place.key))
        .collect();
    assert!(
        hints
            .iter()
            .all(|(_, row)| Place::parse(row).is_some_and(|(place, _)| has.contains(&place.key)))
    );
    assert_eq!(node.hints(), []);
}

#[test]
fn a_damaged_hint_hides_none_behind_it_and_goes_once_all_homes_are_equal() {
    hints_are_gone_once_the_home_is_back(Space::Hints);
}

#[test]
fn a_hint_whose_body_is_damaged_goes_as_well() {
    hints_are_gone_once_the_home_is_back(Space::HintBodies);
}

#[test]
fn a_chunk_of_which_it_cannot_be_read_to_whom_it_is_owed_goes_to_all_its_homes() {
    hints_are_gone_once_the_home_is_back(Space::ChunkHints);
}

/// A stand-in with an unreadable hint reported no damage, so the budget promised a copy that did not exist (rule R5).
#[test]
fn a_damaged_hint_counts_until_it_is_gone() {
    for space in [Space::Hints, Space::HintBodies] {
        let (mut cluster, away) = with_hints();
        let holder = rot_first(&mut cluster, space);
        let is_damaged = |cluster: &SmallCluster| cluster.nodes[holder].0.disk_health().damage.is_damaged;
        // The handoff meets the damage, and no repair can read the homes.
        cluster.loses = |_, _, message| matches!(message, Message::Read { to_merge: true, .. });
        come_back(&mut cluster, away);
        cluster.pass_ms(2 * COMPARE_EVERY_MS);
        assert!(is_damaged(&cluster), "{space:?}");
        cluster.loses = |_, _, _| false;
        cluster.pass_ms(2 * COMPARE_EVERY_MS);
        assert!(!is_damaged(&cluster), "{space:?}");
    }
}

/// The start counted the hints and met the damaged one, but did not report it until a repair had read it again.
#[test]
fn a_damaged_hint_that_a_start_meets_counts() {
    let (mut cluster, _) = with_hints();
    let holder = rot_first(&mut cluster, Space::Hints);
    cluster.loses = |_, _, _| true;
    cluster.restart(holder);
    cluster.pass_ms(1_000);
    assert!(cluster.nodes[holder].0.disk_health().damage.is_damaged);
}

/// The scrub after the restart read no hints, so its end cleared damage that was still there (rule R5).
#[test]
fn the_damaged_body_of_a_hint_counts_across_a_restart() {
    let (mut cluster, away) = with_hints();
    let holder = rot_first(&mut cluster, Space::HintBodies);
    let is_damaged = |cluster: &SmallCluster| cluster.nodes[holder].0.disk_health().damage.is_damaged;
    cluster.loses = |_, _, message| matches!(message, Message::Read { to_merge: true, .. });
    come_back(&mut cluster, away);
    cluster.pass_ms(10_000);
    assert!(is_damaged(&cluster));

    // The home is away again, so no handoff reads the body.
    cut_off(&mut cluster, away);
    cluster.restart_alone(holder);
    (0..5)
        .filter(|other| ![away, holder].contains(other))
        .for_each(|other| cluster.join(holder, other));
    cluster.pass_ms(10_000);
    assert!(is_damaged(&cluster));
}
