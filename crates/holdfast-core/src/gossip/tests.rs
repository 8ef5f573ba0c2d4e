//! Whole clusters of gossip and nothing else. The network can cut single directions, and time jumps
//! from timer to timer. The simulator does the same with more kinds of faults; here each test plays
//! one situation.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use alloc::{format, vec};
use bytes::Bytes;
use proptest::prelude::{ProptestConfig, any, proptest};
use std::sync::OnceLock;

use crate::config::{
    COLLECTION_PARTS_MAX, COMPARE_EVERY_MS, DEAD_WAIT_MS, LIVES_KEPT, MESSAGE_LIFE_MS, NodeConfig, SCRUB_EVERY_MS,
};
use crate::gossip::{Gossip, PERIOD_US, PeerVerdict};
use crate::layout::{Layout, Member};
use crate::types::announcement::Announcement;
use crate::types::erasure::{BLOCK_BYTES, PieceBody, PieceId, PieceRange};
use crate::types::fingerprint::FingerprintKey;
use crate::types::ids::{ActorId, ChunkId, ClusterId, NodeId, Partition};
use crate::types::member::facts::Trust;
use crate::types::member::state::MemberState;
use crate::types::storage::{
    Batch, ChunkHeader, ChunkToken, ReadError, ScrubRequest, Space, Storage, StoredChunk, Visit, WriteSeq,
};
use crate::types::time::Now;
use crate::wire::effect::Effect;

/// A disk for the few rows that gossip writes.
#[derive(Default)]
struct GossipDisk {
    rows: BTreeMap<Vec<u8>, Bytes>,
    writes: u64,
}

impl Storage for GossipDisk {
    fn get(&self, _: Space, key: &[u8]) -> Result<Option<Bytes>, ReadError> {
        Ok(self.rows.get(key).cloned())
    }
    fn scan(&self, _: Space, _: &[u8], _: &[u8], _: &mut dyn FnMut(&[u8], &[u8]) -> Visit) -> Result<(), ReadError> {
        Ok(())
    }
    fn damaged_row(&self, _: Space, _: &[u8], _: &[u8]) -> Option<Vec<u8>> {
        None
    }
    fn write(&mut self, batch: Batch) -> WriteSeq {
        for (_, key, value) in batch.changes {
            self.rows.insert(key, value.unwrap_or_default());
        }
        self.writes += 1;
        WriteSeq(self.writes)
    }
    fn last_write(&self) -> WriteSeq {
        WriteSeq(self.writes)
    }
    fn is_full(&self) -> bool {
        false
    }
    fn write_chunk(&mut self, _: ChunkToken, _: ChunkHeader, _: Bytes) {}
    fn read_chunk(&mut self, _: ChunkToken, _: Partition, _: ChunkId, _: u32, _: u32) {}
    fn remove_chunks(&mut self, _: ChunkToken, _: Vec<(Partition, ChunkId)>) {}
    fn write_piece(&mut self, _: ChunkToken, _: ChunkHeader, _: PieceBody) {}
    fn read_piece(&mut self, _: ChunkToken, _: PieceRange) {}
    fn scrub_chunks(&mut self, _: ChunkToken, _: ScrubRequest) {}
    fn remove_pieces(&mut self, _: ChunkToken, _: Vec<PieceId>) {}

    fn chunks(&self, _: Partition, _: Option<ChunkId>, _: usize) -> Result<Vec<StoredChunk>, ReadError> {
        Ok(vec![])
    }
}

struct Cluster {
    now_us: u64,
    layout: Arc<Layout>,
    nodes: Vec<Option<Gossip>>,
    disks: Vec<GossipDisk>,
    boots: Vec<u64>,
    /// How far each node's wall clock is ahead.
    ahead_ms: Vec<u64>,
    /// Pairs (from, to) between which datagrams are lost.
    cut: BTreeSet<(usize, usize)>,
    /// Every datagram that was sent.
    sent: Vec<(usize, usize, Bytes)>,
    /// Each node's verdicts, as they changed.
    verdict_changes: Vec<(usize, NodeId, PeerVerdict)>,
    wakes: u64,
}

const LATENCY_US: u64 = 1_000;

impl Cluster {
    fn new(count: usize) -> Self {
        let members = (1..=count as u64).map(|number| Member {
            id: NodeId(number),
            name: format!("n{number}"),
            zone: String::new(),
            host: String::new(),
            capacity_bytes: 1,
            is_witness: false,
        });
        let mut cluster = Self {
            now_us: 0,
            layout: Arc::new(Layout::new(members.collect(), 0)),
            nodes: (0..count).map(|_| None).collect(),
            disks: (0..count).map(|_| GossipDisk::default()).collect(),
            boots: vec![0; count],
            ahead_ms: vec![0; count],
            cut: BTreeSet::new(),
            sent: vec![],
            verdict_changes: vec![],
            wakes: 0,
        };
        for node in 0..count {
            cluster.start(node);
        }
        cluster
    }

    fn now(&self) -> Now {
        Now {
            wall_ms: 1_000_000 + self.now_us / 1_000,
            mono_us: self.now_us,
        }
    }

    fn start(&mut self, node: usize) {
        self.boots[node] += 1;
        let config = NodeConfig {
            cluster: ClusterId(1),
            node: NodeId(node as u64 + 1),
            layout: self.layout.clone(),
            fresh_actor: ActorId(1),
            started_ms: 0,
            is_disk_lost: false,
            gives_up_lost_data: false,
            kernel: [0; 16],
            message_life_ms: MESSAGE_LIFE_MS,
            dead_wait_ms: DEAD_WAIT_MS,
            dead_wait_min_ms: 0,
            collection_parts_max: COLLECTION_PARTS_MAX,
            probes_hints: true,
            lives_kept: LIVES_KEPT,
            block_bytes: BLOCK_BYTES,
            fingerprint_key: FingerprintKey([7; 32]),
            compare_every_ms: COMPARE_EVERY_MS,
            scrub_every_ms: SCRUB_EVERY_MS,
            addresses: Arc::default(),
            gossip_seed: node as u64,
            planted: None,
        };
        let announcement = Announcement {
            actor: ActorId(node as u64),
            boot: self.boots[node],
            ..Announcement::default()
        };
        let gossip = Gossip::start(&config, &announcement, Trust::Sound, &self.disks[node]);
        self.nodes[node] = Some(gossip.expect("readable"));
        self.input(node, |gossip, now, _, effects| gossip.timer(now, effects));
    }

    fn input(&mut self, node: usize, input: impl FnOnce(&mut Gossip, Now, &mut GossipDisk, &mut Vec<Effect>)) {
        // Datagrams arrive in the order in which they were sent: no test needs another order.
        let mut now = self.now();
        now.wall_ms += self.ahead_ms[node];
        let Some(gossip) = &mut self.nodes[node] else { return };
        let mut effects = vec![];
        input(gossip, now, &mut self.disks[node], &mut effects);
        for (of, verdict) in gossip.take_verdict_changes() {
            self.verdict_changes.push((node, of, verdict));
        }
        for effect in effects {
            if let Effect::Datagram(to, bytes) = effect {
                assert!(bytes.len() <= crate::wire::format::datagram::DATAGRAM_BYTES_MAX);
                self.sent.push((node, to.0 as usize - 1, bytes));
            }
        }
    }

    fn run(&mut self, seconds: u64) {
        let ends_us = self.now_us + seconds * 1_000_000;
        let mut carried = self.sent.len();
        loop {
            while carried < self.sent.len() {
                let (from, to, bytes) = self.sent[carried].clone();
                carried += 1;
                if !self.cut.contains(&(from, to)) {
                    self.now_us += LATENCY_US / 100;
                    self.deliver(from, to, &bytes);
                }
            }
            let due = (0..self.nodes.len()).filter_map(|node| Some((self.nodes[node].as_ref()?.next_us()?, node)));
            let Some((at_us, node)) = due.min().filter(|(at_us, _)| *at_us <= ends_us) else {
                break;
            };
            self.now_us = self.now_us.max(at_us);
            self.wakes += 1;
            self.input(node, |gossip, now, _, effects| gossip.timer(now, effects));
        }
        self.now_us = self.now_us.max(ends_us);
    }

    fn state(&self, observer: usize, of: usize) -> MemberState {
        let gossip = self.nodes[observer].as_ref().expect("runs");
        gossip.state_of(self.now(), NodeId(of as u64 + 1), true)
    }

    fn all_see(&self, of: usize, state: MemberState) -> bool {
        let observers = (0..self.nodes.len()).filter(|observer| *observer != of && self.nodes[*observer].is_some());
        observers.into_iter().all(|observer| self.state(observer, of) == state)
    }

    fn all_up(&self) -> bool {
        (0..self.nodes.len()).all(|of| self.all_see(of, MemberState::Up))
    }

    fn deliver(&mut self, from: usize, to: usize, bytes: &[u8]) {
        let from = NodeId(from as u64 + 1);
        self.input(to, |gossip, now, disk, effects| {
            gossip.datagram(now, from, bytes, disk, effects)
        });
    }

    /// Stops a node in order. Its last datagrams arrive unless they are cut off.
    fn stop(&mut self, node: usize) {
        let before = self.sent.len();
        self.input(node, |gossip, now, _, effects| gossip.say_goodbye(now, effects));
        self.nodes[node] = None;
        let last: Vec<_> = self.sent[before..].to_vec();
        for (from, to, bytes) in last {
            if !self.cut.contains(&(from, to)) {
                self.deliver(from, to, &bytes);
            }
        }
    }

    fn isolate(&mut self, node: usize, can_send: bool) {
        for other in (0..self.nodes.len()).filter(|other| *other != node) {
            self.cut.insert((other, node));
            if !can_send {
                self.cut.insert((node, other));
            }
        }
    }
}

#[test]
fn members_find_each_other_at_once() {
    for count in [2, 3, 5, 30] {
        let mut cluster = Cluster::new(count);
        cluster.run(1);
        assert!(cluster.all_up(), "{count}");
        cluster.run(60);
        assert!(cluster.all_up(), "{count}");
        assert_eq!(cluster.verdict_changes, [], "nobody was held down among {count}");
    }
}

#[test]
fn a_dead_member_goes_down_and_its_return_is_noticed_at_once() {
    for count in [3, 5, 10] {
        let mut cluster = Cluster::new(count);
        cluster.run(5);
        cluster.nodes[1] = None;
        cluster.run(4);
        assert!(
            !cluster.all_see(1, MemberState::Down),
            "it has time to refute the suspicion"
        );
        cluster.run(16);
        assert!(cluster.all_see(1, MemberState::Down), "{count}");
        cluster.run(600);
        cluster.start(1);
        cluster.run(1);
        assert!(cluster.all_up(), "{count}");
    }
}

#[test]
fn a_goodbye_takes_a_member_down_at_once_until_it_returns() {
    let mut cluster = Cluster::new(5);
    cluster.run(10);
    cluster.stop(3);
    assert!(cluster.all_see(3, MemberState::Stopped), "the members were told");
    assert_eq!(cluster.verdict_changes.len(), 4, "one change at each other member");
    let goodbyes = cluster.sent.clone();
    cluster.run(30);
    assert!(cluster.all_see(3, MemberState::Stopped));
    cluster.start(3);
    cluster.run(2);
    assert!(cluster.all_up());
    for (from, to, bytes) in goodbyes.into_iter().filter(|(from, ..)| *from == 3) {
        cluster.deliver(from, to, &bytes);
    }
    assert!(cluster.all_up(), "a late goodbye is one of an earlier run");
}

#[test]
fn a_goodbye_spreads_through_other_members() {
    let mut cluster = Cluster::new(5);
    cluster.run(10);
    cluster.cut.extend([(3, 0), (0, 3)]);
    cluster.stop(3);
    assert_eq!(
        cluster.state(0, 3),
        MemberState::Up,
        "the goodbye has not reached it yet"
    );
    cluster.run(3);
    assert!(cluster.all_see(3, MemberState::Stopped));
}

/// In SWIM as published, a node that receives nothing takes all others down.
#[test]
fn a_node_that_hears_nobody_takes_nobody_down() {
    let mut cluster = Cluster::new(5);
    cluster.run(5);
    cluster.isolate(0, true);
    cluster.run(120);
    let held_down = |observer: usize, of: usize| {
        cluster
            .verdict_changes
            .contains(&(observer, NodeId(of as u64 + 1), PeerVerdict::Down))
    };
    for observer in 0..5 {
        for of in 1..5 {
            assert!(!held_down(observer, of), "n{observer} held n{of} down");
        }
    }
    assert!(
        cluster.all_see(0, MemberState::Down),
        "the isolated node itself is of no use"
    );
    cluster.cut.clear();
    cluster.run(20);
    assert!(cluster.all_up());
}

#[test]
fn a_cut_between_two_members_takes_neither_down() {
    let mut cluster = Cluster::new(3);
    cluster.run(5);
    cluster.cut.extend([(0, 1), (1, 0)]);
    cluster.run(120);
    assert_eq!(cluster.verdict_changes, [], "the third member confirms both");
}

/// Each half holds the other down, and rejects what the nodes of the other half say in their
/// current generations.
#[test]
fn a_long_partition_heals() {
    let mut cluster = Cluster::new(6);
    cluster.run(5);
    let sides = (0..6).flat_map(|from| (0..6).map(move |to| (from, to)));
    cluster.cut.extend(sides.filter(|(from, to)| from % 2 != to % 2));
    cluster.run(300);
    assert!((0..6).all(|from| cluster.state(from, (from + 1) % 6) == MemberState::Down));
    assert!((0..6).all(|from| cluster.state(from, (from + 2) % 6) == MemberState::Up));
    cluster.cut.clear();
    cluster.run(17);
    assert!(cluster.all_up(), "after the longest pause between announcements");
}

#[test]
fn a_new_connection_announces_at_once() {
    let mut cluster = Cluster::new(3);
    cluster.run(5);
    cluster.isolate(2, false);
    cluster.run(300);
    cluster.cut.clear();
    let node_3 = NodeId(3);
    cluster.input(0, |gossip, now, _, effects| gossip.peer_up(now, node_3, effects));
    cluster.run(1);
    assert_eq!(
        (cluster.state(0, 2), cluster.state(2, 0)),
        (MemberState::Up, MemberState::Up)
    );
}

/// A wiped disk counts boots from one again, so every generation that the node takes looks old.
#[test]
fn a_node_on_a_wiped_disk_is_heard() {
    let mut cluster = Cluster::new(3);
    for _ in 0..20 {
        cluster.start(1);
        cluster.run(1);
    }
    cluster.nodes[1] = None;
    cluster.run(30);
    cluster.boots[1] = 0;
    cluster.start(1);
    cluster.run(1);
    assert!(cluster.all_up());
    let facts = cluster.nodes[0]
        .as_ref()
        .and_then(|gossip| gossip.facts.of(NodeId(2)).cloned());
    assert_eq!(
        facts.map(|facts| facts.boot),
        Some(1),
        "the present facts, not the earlier ones"
    );
}

/// The facts of an earlier run had the same generation and a higher version, so one member ignored the present ones.
#[test]
fn facts_of_an_earlier_run_in_the_same_generation_give_way() {
    let (mut cluster, node) = (Cluster::new(3), NodeId(2));
    cluster.run(5);
    let facts = &mut cluster.nodes[0].as_mut().unwrap().facts;
    (1..=50).for_each(|run| facts.change(node, |facts| facts.run = run));
    cluster.run(10);
    let mut tables = cluster.nodes.iter().flatten().map(|gossip| &gossip.facts);
    assert!(cluster.all_up() && tables.all(|facts| facts.of(node).unwrap().run == 0));
}

#[test]
fn old_datagrams_change_nothing() {
    let mut cluster = Cluster::new(4);
    cluster.run(5);
    cluster.isolate(3, true);
    cluster.run(30);
    cluster.cut.clear();
    cluster.run(30);
    cluster.nodes[2] = None;
    cluster.run(30);
    let changes_before = cluster.verdict_changes.len();
    for (from, to, bytes) in cluster.sent.clone() {
        cluster.deliver(from, to, &bytes);
    }
    assert!(cluster.all_see(2, MemberState::Down), "old datagrams revive nobody");
    cluster.run(20);
    assert!(cluster.all_see(3, MemberState::Up));
    assert_eq!(
        cluster.verdict_changes.len(),
        changes_before,
        "{:?}",
        &cluster.verdict_changes[changes_before..]
    );
}

/// A delayed datagram carried a member's goodbye from before its disk was wiped, and showed it as stopped. The whole
/// cluster had restarted, so no peer had made the member raise its generation above that of the goodbye.
#[test]
fn a_late_datagram_of_an_earlier_run_takes_no_wiped_member_down() {
    let mut cluster = Cluster::new(3);
    (0..20).for_each(|_| cluster.start(1));
    cluster.run(5);
    cluster.stop(1);
    let before = cluster.sent.len();
    cluster.run(3);
    let late = cluster.sent.split_off(before);
    (cluster.boots[1], cluster.nodes[0], cluster.nodes[2]) = (0, None, None);
    (0..3).for_each(|node| cluster.start(node));
    cluster.run(15);
    assert!(cluster.all_up());
    for (from, to, bytes) in late.iter().filter(|(_, to, _)| *to != 1) {
        cluster.deliver(*from, *to, bytes);
    }
    assert!((0..3).all(|observer| observer == 1 || !cluster.state(observer, 1).is_down()));
}

/// A member's clock may have been wrong before its restart.
#[test]
fn datagrams_of_an_earlier_run_say_nothing_about_the_clock() {
    let mut cluster = Cluster::new(3);
    cluster.ahead_ms[1] = 1_000_000;
    cluster.run(5);
    let old_datagrams = cluster.sent.clone();
    cluster.ahead_ms[1] = 0;
    cluster.start(1);
    cluster.run(15);
    for (from, to, bytes) in old_datagrams.iter().filter(|(from, ..)| *from == 1) {
        cluster.deliver(*from, *to, bytes);
    }
    let gossip = cluster.nodes[0].as_ref().expect("runs");
    let ahead_ms = gossip.clock_ahead_ms(cluster.now(), NodeId(2)).expect("heard");
    assert!(ahead_ms.abs() < 1_000, "{ahead_ms} ms");
}

/// A process that was frozen finds its timers overdue and the answers to its probes unread.
#[test]
fn a_node_that_was_frozen_judges_nobody_before_it_has_listened() {
    let mut cluster = Cluster::new(3);
    cluster.run(5);
    let mut frozen = cluster.nodes[0].take();
    cluster.run(40);
    assert!(cluster.all_see(0, MemberState::Down));
    cluster.verdict_changes.clear();
    core::mem::swap(&mut cluster.nodes[0], &mut frozen);
    cluster.run(20);
    assert!(cluster.all_up());
    assert!(
        cluster
            .verdict_changes
            .iter()
            .all(|(_, _, verdict)| *verdict == PeerVerdict::NotDown),
        "{:?}",
        cluster.verdict_changes
    );
}

#[test]
fn facts_and_maintenance_marks_reach_all_members_and_outlive_absence() {
    let mut cluster = Cluster::new(12);
    cluster.run(2);
    let node_3 = NodeId(3);
    cluster.input(7, |gossip, now, disk, effects| {
        gossip.maintain(now, node_3, true, disk, effects)
    });
    cluster.input(4, |gossip, _, _, _| {
        gossip.set_disk(70, 100);
        gossip.set_hinted_partitions(&[Partition(9)]);
    });
    cluster.nodes[2] = None;
    cluster.run(30);
    for node in [0, 5, 11] {
        let gossip = cluster.nodes[node].as_ref().expect("runs");
        assert!(gossip.marks.of(node_3).is_some_and(|mark| mark.by == NodeId(8)));
        assert_eq!(gossip.facts.of(NodeId(5)).map(|facts| facts.disk_used_bytes), Some(70));
        assert_eq!(gossip.hint_holders(Partition(9)).collect::<Vec<_>>(), [NodeId(5)]);
    }
    for node in 0..12 {
        cluster.start(node);
    }
    cluster.run(1);
    let gossip = cluster.nodes[0].as_ref().expect("runs");
    assert!(gossip.marks.of(node_3).is_some(), "kept on disk");
    cluster.input(0, |gossip, now, disk, effects| {
        gossip.maintain(now, node_3, false, disk, effects)
    });
    cluster.run(30);
    assert!(
        cluster
            .nodes
            .iter()
            .flatten()
            .all(|gossip| gossip.marks.of(node_3).is_none())
    );
}

#[test]
fn an_idle_cluster_says_little_and_writes_nothing() {
    let mut cluster = Cluster::new(5);
    cluster.run(20);
    let (sent, wakes) = (cluster.sent.len(), cluster.wakes);
    cluster.run(100);
    let datagrams = cluster.sent.len() - sent;
    let bytes: usize = cluster.sent[sent..].iter().map(|(_, _, bytes)| bytes.len()).sum();
    // Per second and node: a probe and its answer, and two timers.
    assert!(datagrams <= 2 * 5 * 101, "{datagrams}");
    assert!(cluster.wakes - wakes <= 2 * 5 * 101, "{}", cluster.wakes - wakes);
    assert!(bytes / datagrams <= 250, "{}", bytes / datagrams);
    assert!(cluster.disks.iter().all(|disk| disk.writes == 0));
    // With a member down, each node also tries to contact it now and then.
    cluster.nodes[0] = None;
    cluster.run(100);
    let sent = cluster.sent.len();
    cluster.run(160);
    assert!(
        cluster.sent.len() - sent <= 4 * (2 * 161 + 12),
        "{}",
        cluster.sent.len() - sent
    );
}

#[test]
fn a_cluster_of_one_sets_no_timer() {
    let cluster = Cluster::new(1);
    assert_eq!(cluster.nodes[0].as_ref().and_then(Gossip::next_us), None);
}

/// With two members nobody can tell whether the other is dead or this node is cut off.
#[test]
fn in_a_cluster_of_two_only_the_connection_decides() {
    let mut cluster = Cluster::new(2);
    cluster.run(5);
    cluster.nodes[1] = None;
    cluster.run(60);
    assert_eq!(cluster.verdict_changes, []);
    let gossip = cluster.nodes[0].as_ref().expect("runs");
    assert_eq!(gossip.state_of(cluster.now(), NodeId(2), false), MemberState::Down);
    assert_ne!(gossip.state_of(cluster.now(), NodeId(2), true), MemberState::Down);
    assert_eq!(PERIOD_US, 1_000_000);
}

fn recorded_datagrams() -> &'static [(usize, usize, Bytes)] {
    static RECORDED: OnceLock<Vec<(usize, usize, Bytes)>> = OnceLock::new();
    RECORDED.get_or_init(record_datagrams)
}

/// The datagrams of three nodes while one of them dies and returns.
fn record_datagrams() -> Vec<(usize, usize, Bytes)> {
    let mut cluster = Cluster::new(3);
    cluster.run(3);
    cluster.nodes[1] = None;
    cluster.run(10);
    cluster.start(1);
    cluster.run(3);
    cluster.sent
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn no_datagram_makes_a_node_panic_or_hang(
        noise in proptest::collection::vec(any::<u8>(), 0..200),
        which in any::<proptest::sample::Index>(),
        at in any::<proptest::sample::Index>(),
        flips in any::<u8>(),
    ) {
        let datagrams = recorded_datagrams();
        let mut cluster = Cluster::new(3);
        cluster.run(1);
        for (from, to, bytes) in datagrams.iter().skip(which.index(datagrams.len())).take(40) {
            let mut bytes = bytes.to_vec();
            let at = at.index(bytes.len());
            bytes[at] ^= flips;
            let from = NodeId(*from as u64 + 1);
            cluster.input(*to, |gossip, now, disk, effects| gossip.datagram(now, from, &bytes, disk, effects));
            cluster.input(*to, |gossip, now, disk, effects| gossip.datagram(now, from, &noise, disk, effects));
            cluster.input(*to, |gossip, now, disk, effects| gossip.datagram(now, NodeId(77), &bytes, disk, effects));
        }
        let sent = cluster.sent.len();
        cluster.run(20);
        proptest::prop_assert!(cluster.sent.len() - sent < 5_000, "a storm of {}", cluster.sent.len() - sent);
    }
}
