//! A few nodes that a test drives step by step: it decides who hears whom, and what rots.

mod samples;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use holdfast_core::config::{COLLECTION_PARTS_MAX, DEAD_WAIT_MS, LIVES_KEPT, MESSAGE_LIFE_MS, NodeConfig};
use holdfast_core::layout::{Layout, LayoutChange, LayoutEdit, LayoutRefusal, LayoutStamp, Member};
use holdfast_core::node::{EndCause, Input, Node, OldRecords};
use holdfast_core::types::comparison::{ComparisonReason, ComparisonState};
use holdfast_core::types::erasure::BLOCK_BYTES;
use holdfast_core::types::event::ClusterEvent;
use holdfast_core::types::fingerprint::FingerprintKey;
use holdfast_core::types::ids::{ActorId, ClusterId, NodeId, RequestId};
use holdfast_core::types::planted::Planted;
use holdfast_core::types::storage::{Batch, Space, Storage};
use holdfast_core::types::time::Now;
use holdfast_core::wire::effect::{ClientToken, Effect, Notice};
use holdfast_core::wire::format::message::encode;
use holdfast_core::wire::message::{ComparisonSubject, Envelope, Message};
use holdfast_core::wire::piece_message::PieceRequest;
use holdfast_core::wire::pull_message::PullReply;
use holdfast_core::wire::request::{Answer, ClientRequest, Request};
use holdfast_core::wire::salvage::SalvageOutcome;
use holdfast_sim::hard_disk::{HardDisk, input_of};
use holdfast_sim::uplinks::{Uplinks, WideArea};
use holdfast_store::MemoryStore;
use holdfast_store::memory::{ChunkFault, StoreEvent};

pub(crate) use self::samples::{chunked_value, is_of_registry, key, put, settings};
use crate::one_key::{bucket, put_bucket};
use crate::work::Work;

pub(crate) const CLUSTER: ClusterId = ClusterId(9);
pub(crate) const PARTITION_BITS: u8 = 4;

/// Time between two routine comparisons of a node, in milliseconds.
pub(crate) const COMPARE_EVERY_MS: u64 = 3_600_000;
/// Time between two routine scrubs of a node, in milliseconds.
pub(crate) const SCRUB_EVERY_MS: u64 = 600_000;

/// The time at which every test begins, in Unix milliseconds.
pub(crate) const BEGINNING_MS: u64 = 1_700_000_000_000;

/// Says whether a message from one node to another is delayed.
type Delays = Box<dyn Fn(usize, usize, &Message) -> bool>;

/// Says whether an operation on chunks waits, by the event that would report its failure.
pub(crate) type ChunkOpKind = fn(&StoreEvent) -> bool;

/// Nodes 1 to n at indexes 0 to n − 1. Messages between them arrive in order, and by default at once. Time
/// passes only when a test says so.
pub(crate) struct SmallCluster {
    pub(crate) nodes: Vec<(Node, MemoryStore)>,
    pub(crate) layout: Arc<Layout>,
    now: Now,
    /// Error of each node's wall clock.
    ahead_ms: Vec<i64>,
    answers: Vec<Answer>,
    /// Events that the nodes reported.
    pub(crate) events: Vec<ClusterEvent>,
    pub(crate) notices: Vec<Notice>,
    /// Links that lose everything, as (from, to).
    cut: BTreeSet<(usize, usize)>,
    /// Links that hold back their messages, as (from, to), with those messages.
    held: BTreeMap<(usize, usize), Vec<(NodeId, Envelope)>>,
    /// Requests for a chunk that were delivered.
    pub(crate) chunk_questions: usize,
    /// Bytes of comparisons that were delivered, in both directions.
    pub(crate) compared_bytes: usize,
    pub(crate) work: Work,
    /// Nodes that found their data to be an old copy.
    pub(crate) put_aside: BTreeSet<usize>,
    /// The rows that each node has put aside, the latest first.
    pub(crate) old_copies: BTreeMap<usize, Vec<MemoryStore>>,
    /// Nodes that want to be restarted.
    again: BTreeSet<usize>,
    /// Starts so far. Each is a run of its own.
    pub(crate) starts: u64,
    /// The fault that is planted in each start.
    pub(crate) fault: Option<Planted>,
    /// Keys of `Space::Meta` whose rows are removed before each step, so that no node ever finds them.
    pub(crate) hidden_meta_keys: &'static [&'static [u8]],
    /// Changes the configuration of each start.
    configure: fn(&mut NodeConfig),
    /// The node whose disk syncs nothing.
    stalled: Option<usize>,
    /// The node whose disk hangs, and the completions of its row loads and chunk reads, which are held back.
    hanging: Option<(usize, Vec<Input>)>,
    /// Whether a message from one node to another is lost.
    pub(crate) loses: fn(usize, usize, &Message) -> bool,
    delays: Delays,
    /// The messages that are delayed, as (from, to, message).
    pub(crate) delayed: Vec<(usize, usize, Envelope)>,
    /// The node on whose disk some operations on chunks wait. Its rows are synced as usual.
    stalled_chunks: Option<(usize, ChunkOpKind)>,
    /// The nodes on whose disks every operation on a chunk fails.
    pub(crate) failing_chunks: Vec<usize>,
    /// Whether the codec gets a bit wrong in all that it computes.
    pub(crate) has_faulty_codec: bool,
    /// While this is `Some`, the codec's results are collected here instead of being delivered.
    pub(crate) held_codings: Option<Vec<Input>>,
    /// The nodes that were sent a request to read a piece.
    pub(crate) asked_for_pieces: Vec<usize>,
    /// Whether all requests for a comparison are lost.
    pub(crate) loses_comparisons: bool,
    /// Whether holders answer each fetch without records, so that every pull ends in a read repair (rule A3).
    pub(crate) fails_pulls: bool,
    /// Whether all gossip is lost.
    pub(crate) loses_datagrams: bool,
    /// Bytes of all messages that were delivered. `None`: they are not counted.
    pub(crate) sent_bytes: Option<usize>,
    /// The nodes whose disks take time. All other disks answer at once.
    pub(crate) hard_disks: BTreeMap<usize, HardDisk>,
    /// How long a message or datagram takes from one node to another.
    pub(crate) latency_us: fn(usize, usize) -> u64,
    /// The uplinks between sites, whose distance adds to that time.
    pub(crate) uplinks: Option<Uplinks>,
    /// The deadline of the requests of clients.
    pub(crate) deadline_ms: u32,
    /// What is on its way, by the time of its arrival, with the receiver.
    in_transit: BTreeMap<u64, Vec<(usize, Input)>>,
    /// The layout in which each spare joined.
    joined_in: BTreeMap<u64, Arc<Layout>>,
    layout_answer: Option<Result<LayoutStamp, LayoutRefusal>>,
    /// The answer to the last offer of a salvage.
    pub(crate) salvaged: Option<SalvageOutcome>,
}

/// Plays a scripted story on a cluster whose nodes have roles. The story returns whether its promise held.
#[track_caller]
pub(crate) fn must_hold<Roles>(
    (mut cluster, roles): (SmallCluster, Roles),
    story: impl FnOnce(&mut SmallCluster, Roles) -> bool,
) {
    assert!(story(&mut cluster, roles), "the promise is broken");
}

impl SmallCluster {
    pub(crate) fn new(count: u64) -> Self {
        Self::with_fault(count, None)
    }

    /// A cluster with a planted fault.
    pub(crate) fn with_fault(count: u64, fault: Option<Planted>) -> Self {
        Self::configured(count, fault, |_| {})
    }

    /// The same with other settings. Every simulated minute costs gossip, so a story that waits for
    /// an interval should shorten it.
    pub(crate) fn configured(count: u64, fault: Option<Planted>, configure: fn(&mut NodeConfig)) -> Self {
        let members = (1..=count).map(member);
        let mut cluster = Self::founded(Layout::new(members.collect(), PARTITION_BITS), fault, configure);
        // Nothing of an unknown bucket is repaired (rule B8).
        put_bucket(&mut cluster, u128::MAX / 2, bucket("bucket", settings(2)));
        cluster
    }

    /// The cluster of a founding layout, whose ids begin at 1. It has no bucket yet.
    pub(crate) fn founded(layout: Layout, fault: Option<Planted>, configure: fn(&mut NodeConfig)) -> Self {
        let (count, layout) = (layout.members().len() as u64, Arc::new(layout));
        let mut cluster = Self {
            nodes: Vec::new(),
            layout: Arc::clone(&layout),
            now: Now {
                wall_ms: BEGINNING_MS,
                mono_us: 1_000_000,
            },
            ahead_ms: vec![0; count as usize],
            answers: Vec::new(),
            events: Vec::new(),
            notices: Vec::new(),
            cut: BTreeSet::new(),
            held: BTreeMap::new(),
            chunk_questions: 0,
            compared_bytes: 0,
            work: Work::default(),
            put_aside: BTreeSet::new(),
            old_copies: BTreeMap::new(),
            again: BTreeSet::new(),
            starts: 0,
            stalled: None,
            hanging: None,
            loses: |_, _, _| false,
            delays: Box::new(|_, _, _| false),
            delayed: Vec::new(),
            stalled_chunks: None,
            failing_chunks: Vec::new(),
            has_faulty_codec: false,
            held_codings: None,
            asked_for_pieces: Vec::new(),
            loses_comparisons: false,
            fails_pulls: false,
            loses_datagrams: false,
            sent_bytes: None,
            hard_disks: BTreeMap::new(),
            latency_us: |_, _| 0,
            uplinks: None,
            in_transit: BTreeMap::new(),
            deadline_ms: 10_000,
            joined_in: BTreeMap::new(),
            layout_answer: None,
            salvaged: None,
            fault,
            hidden_meta_keys: &[],
            configure,
        };
        for id in 1..=count {
            let mut store = MemoryStore::new();
            let node = start(cluster.config(id, false), &mut store);
            cluster.nodes.push((node, store));
        }
        for at in 0..cluster.nodes.len() {
            for other in 0..at {
                cluster.join(at, other);
            }
        }
        cluster.settle();
        cluster
    }

    /// The rows of a space on a node, without those of the registry.
    pub(crate) fn object_rows(&self, at: usize, space: Space) -> impl Iterator<Item = (&[u8], &Bytes)> {
        self.nodes[at].1.rows(space).filter(|(key, _)| !is_of_registry(key))
    }

    /// The number of fingerprints that do not match the node's disk.
    pub(crate) fn wrong_fingerprints(&mut self, at: usize) -> u64 {
        let (node, store) = &mut self.nodes[at];
        node.count_wrong_fingerprints(self.now, store).expect("readable")
    }

    /// How far a node's comparison with another has come, if it wants one for this reason. Records come first.
    pub(crate) fn comparison(&self, at: usize, other: usize, reason: ComparisonReason) -> Option<ComparisonState> {
        let mut all = self.nodes[at].0.comparisons(self.now).into_iter();
        let found = all.find(|(wanted, _)| (wanted.member, wanted.reason) == (node_at(other), reason));
        found.map(|(_, state)| state)
    }

    /// Cuts the links between two nodes, and tells both.
    pub(crate) fn part(&mut self, a: usize, b: usize) {
        for (from, to) in [(a, b), (b, a)] {
            self.cut.insert((from, to));
            self.feed(from, Input::PeerDown(node_at(to)));
        }
    }

    /// Cuts all links of a node, and tells everybody.
    pub(crate) fn isolate(&mut self, at: usize) {
        (0..self.nodes.len())
            .filter(|other| *other != at)
            .for_each(|other| self.part(at, other));
    }

    /// A node says goodbye, and is not heard of again.
    pub(crate) fn stop(&mut self, at: usize) {
        self.end(at, EndCause::Operator);
    }

    /// A node ends, and is not heard of again.
    pub(crate) fn end(&mut self, at: usize, cause: EndCause) {
        let ((node, store), mut goodbyes) = (&mut self.nodes[at], Vec::new());
        node.stop(self.now, cause, store, &mut goodbyes);
        self.isolate(at);
        for goodbye in goodbyes {
            if let Effect::Datagram(to, bytes) = goodbye {
                self.feed(to.0 as usize - 1, Input::Datagram(node_at(at), bytes));
            }
        }
    }

    /// Asks a node for a change of the layout, and returns the answer.
    pub(crate) fn change(&mut self, at: usize, change: LayoutChange) -> Result<LayoutStamp, LayoutRefusal> {
        self.feed(at, Input::ChangeLayout(ClientToken(1), change));
        for _ in 0..10_000 {
            if let Some(answer) = self.layout_answer.take() {
                return answer;
            }
            self.pass_to_next_timer();
        }
        panic!("never answered");
    }

    /// The next node joins through the first one.
    pub(crate) fn add_spare(&mut self) {
        self.add_spare_on(&member(node_at(self.nodes.len()).0).host);
    }

    pub(crate) fn add_spare_on(&mut self, host: &str) {
        self.add_spare_through(0, host, false);
    }

    /// The next node joins through the node `entrance`.
    pub(crate) fn add_spare_through(&mut self, entrance: usize, host: &str, is_witness: bool) {
        let (at, mut store) = (self.nodes.len(), MemoryStore::new());
        let id = node_at(at).0;
        self.change(
            entrance,
            LayoutChange {
                edits: vec![LayoutEdit::Join(
                    Member {
                        host: host.into(),
                        is_witness,
                        ..member(id)
                    },
                    String::new(),
                )],
                ..LayoutChange::default()
            },
        )
        .expect("joins");
        let layout = self.nodes[entrance].0.layout().clone();
        self.joined_in.insert(id, layout.clone());
        self.ahead_ms.push(0);
        let node = start(self.config(id, false), &mut store);
        self.nodes.push((node, store));
        (0..at)
            .filter(|other| layout.role(node_at(*other)).is_some())
            .for_each(|other| self.join(at, other));
    }

    /// Connects two nodes.
    pub(crate) fn join(&mut self, a: usize, b: usize) {
        for (from, to) in [(a, b), (b, a)] {
            self.cut.remove(&(from, to));
        }
        for (from, to) in [(a, b), (b, a)] {
            self.feed(from, Input::PeerUp(node_at(to)));
        }
    }

    /// Freezes a process. The others are not told: they lose what they send to it, and hear
    /// nothing.
    pub(crate) fn freeze(&mut self, at: usize) {
        for other in (0..self.nodes.len()).filter(|other| *other != at) {
            self.cut.extend([(at, other), (other, at)]);
        }
    }

    pub(crate) fn thaw(&mut self, at: usize) {
        self.cut.retain(|(from, to)| *from != at && *to != at);
    }

    pub(crate) fn set_clock(&mut self, at: usize, ahead_ms: i64) {
        self.ahead_ms[at] = ahead_ms;
    }

    /// The time that a node's clocks show.
    pub(crate) fn now_at(&self, at: usize) -> Now {
        let Now { wall_ms, mono_us } = self.now;
        Now {
            wall_ms: wall_ms.saturating_add_signed(self.ahead_ms[at]),
            mono_us,
        }
    }

    pub(crate) const fn passed_ms(&self) -> u64 {
        self.now.mono_us / 1_000
    }

    /// Holds back what one node sends to another. Neither knows.
    pub(crate) fn hold(&mut self, from: usize, to: usize) {
        self.held.insert((from, to), Vec::new());
    }

    /// A copy of the messages that are held back, as a network makes it that delivers twice.
    pub(crate) fn copy_held(&self, from: usize, to: usize) -> Vec<(NodeId, Envelope)> {
        self.held.get(&(from, to)).cloned().unwrap_or_default()
    }

    /// Delivers messages to a node, however late.
    pub(crate) fn deliver(&mut self, to: usize, kept: Vec<(NodeId, Envelope)>) {
        for (sender, envelope) in kept {
            self.feed(to, Input::Peer(sender, envelope));
        }
    }

    /// Loses the messages that are held back, and goes on holding.
    pub(crate) fn forget_held(&mut self, from: usize, to: usize) {
        if let Some(held) = self.held.get_mut(&(from, to)) {
            held.clear();
        }
    }

    /// Delivers the messages that are held back, and stops holding.
    pub(crate) fn release(&mut self, from: usize, to: usize) {
        let held = self.held.remove(&(from, to)).unwrap_or_default();
        self.deliver(to, held);
    }

    /// Loses the messages that are held back, and stops holding.
    pub(crate) fn drop_held(&mut self, from: usize, to: usize) {
        self.held.remove(&(from, to));
    }

    /// Only a handover can then restore a chunk's copies.
    pub(crate) fn lose_comparisons_of_chunks(&mut self) {
        self.loses =
            |_, _, message| matches!(message, Message::Compare { what, .. } if *what == ComparisonSubject::Chunks);
    }

    /// Delays these messages from now on, instead of those that were chosen before. Neither side knows.
    pub(crate) fn delay(&mut self, delays: impl Fn(usize, usize, &Message) -> bool + 'static) {
        self.delays = Box::new(delays);
    }

    /// Delivers the delayed messages that would no longer be delayed.
    pub(crate) fn deliver_delayed(&mut self) {
        for (from, to, envelope) in std::mem::take(&mut self.delayed) {
            if (self.delays)(from, to, &envelope.message) {
                self.delayed.push((from, to, envelope));
            } else {
                self.feed(to, Input::Peer(node_at(from), envelope));
            }
        }
    }

    /// Delays no further message, and delivers those that were.
    pub(crate) fn end_delays(&mut self) {
        self.delay(|_, _, _| false);
        self.deliver_delayed();
    }

    /// A node's disk finishes no such operation until [`Self::resume_chunks`].
    pub(crate) fn stall_chunks(&mut self, at: usize, kind: ChunkOpKind) {
        self.stalled_chunks = Some((at, kind));
    }

    pub(crate) fn resume_chunks(&mut self) {
        let (at, _) = self.stalled_chunks.take().expect("stalled chunks");
        self.feed(at, Input::Timer);
    }

    /// Has a node's disk finish all that is not stalled.
    fn take_events(&mut self, at: usize) -> Vec<StoreEvent> {
        let store = &mut self.nodes[at].1;
        if self.stalled == Some(at) {
            return Vec::new();
        }
        if let Some(disk) = self.hard_disks.get_mut(&at) {
            disk.accept(self.now.mono_us, store);
            return Vec::new();
        }
        if self.failing_chunks.contains(&at) {
            let tokens = Vec::from_iter(store.chunk_ops_pending()).into_iter();
            let mut events = Vec::from_iter(tokens.filter_map(|token| store.complete_chunk_op(token, ChunkFault::Io)));
            events.extend(store.take_events());
            return events;
        }
        let Some((_, waits)) = self.stalled_chunks.filter(|(stalled, _)| *stalled == at) else {
            return store.take_events();
        };
        let mut events = Vec::from_iter(store.sync().map(StoreEvent::Synced));
        for token in Vec::from_iter(store.chunk_ops_pending()) {
            let failure = store.clone().complete_chunk_op(token, ChunkFault::Io);
            if !failure.as_ref().is_some_and(waits) {
                events.extend(store.complete_chunk_op(token, ChunkFault::None));
            }
        }
        events
    }

    /// Requests a repair of everything on a node.
    pub(crate) fn repair(&mut self, at: usize) {
        self.feed(at, Input::Repair);
    }

    /// An operator asks a node for the space of deleted bodies.
    pub(crate) fn free_space(&mut self, at: usize) {
        self.nodes[at].0.free_space(self.now);
    }

    /// A node notices that it cannot reach another.
    pub(crate) fn lose(&mut self, at: usize, other: usize) {
        self.feed(at, Input::PeerDown(node_at(other)));
    }

    /// A node loses its disk and starts on an empty one. `is_known` says whether it is told.
    pub(crate) fn wipe(&mut self, at: usize, is_known: bool) {
        self.nodes[at].1 = MemoryStore::new();
        self.restart_as(at, is_known);
    }

    /// Restarts a node on its disk. The others notice.
    pub(crate) fn restart(&mut self, at: usize) {
        self.restart_as(at, false);
    }

    /// The node's disk syncs nothing until [`Self::resume_disk`] or [`Self::cut_power`].
    pub(crate) const fn stall_disk(&mut self, at: usize) {
        self.stalled = Some(at);
    }

    pub(crate) fn resume_disk(&mut self) {
        let at = self.stalled.take().expect("a stalled disk");
        self.feed(at, Input::Timer);
    }

    /// The node loses what it has not synced, and is back before the others notice.
    pub(crate) fn cut_power(&mut self, at: usize) {
        let config = NodeConfig {
            kernel: [2; 16],
            ..self.config(at as u64 + 1, false)
        };
        let (node, store) = &mut self.nodes[at];
        store.crash();
        *node = start(config, store);
        self.stalled = None;
        (0..self.nodes.len()).for_each(|other| self.feed(at, Input::PeerUp(node_at(other))));
    }

    pub(crate) fn restart_as(&mut self, at: usize, is_disk_lost: bool) {
        self.start_alone(at, is_disk_lost);
        (0..self.nodes.len())
            .filter(|other| *other != at)
            .for_each(|other| self.join(at, other));
    }

    /// Restarts a node that can reach nobody.
    pub(crate) fn restart_alone(&mut self, at: usize) {
        self.start_alone(at, false);
    }

    pub(crate) fn start_alone(&mut self, at: usize, is_disk_lost: bool) {
        self.isolate(at);
        let config = self.config(at as u64 + 1, is_disk_lost);
        let (_, store) = &mut self.nodes[at];
        store.sync();
        store.take_events();
        self.nodes[at].0 = start(config, store);
        self.again.remove(&at);
    }

    fn config(&mut self, id: u64, is_disk_lost: bool) -> NodeConfig {
        self.starts += 1;
        if let Some(disk) = self.hard_disks.get_mut(&(id as usize - 1)) {
            *disk = HardDisk::new(disk.costs);
        }
        let mut config = NodeConfig {
            cluster: CLUSTER,
            node: NodeId(id),
            layout: Arc::clone(self.joined_in.get(&id).unwrap_or(&self.layout)),
            fresh_actor: ActorId(1_000 * self.starts + id),
            started_ms: self.now_at(id as usize - 1).wall_ms,
            is_disk_lost,
            gives_up_lost_data: false,
            kernel: [1; 16],
            planted: self.fault,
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
            gossip_seed: id,
        };
        (self.configure)(&mut config);
        config
    }

    /// Blocks a node's row loads and chunk reads until [`Self::release_reads`] is called.
    pub(crate) fn hang_reads(&mut self, at: usize) {
        self.hanging = Some((at, Vec::new()));
    }

    /// Completes the blocked reads, in reverse order.
    pub(crate) fn release_reads(&mut self) {
        let (at, waiting) = self.hanging.take().expect("reads hang");
        waiting.into_iter().rev().for_each(|loaded| self.feed(at, loaded));
    }

    fn fail_pull(&self, message: &mut Message) {
        if let Message::PullReply { reply, .. } = message
            && let PullReply::Records(fetched) = &mut **reply
            && self.fails_pulls
        {
            fetched.records.clear();
        }
    }

    /// Gives a node an input, and delivers messages until there are none left.
    pub(crate) fn feed(&mut self, at: usize, input: Input) {
        let mut inputs = VecDeque::from([(at, input)]);
        let mut steps = 0;
        while let Some((at, input)) = inputs.pop_back() {
            steps += 1;
            assert!(steps < 100_000, "they never come to rest");
            let now = self.now_at(at);
            let (node, store) = &mut self.nodes[at];
            for key in self.hidden_meta_keys {
                if store.get(Space::Meta, key) != Ok(None) {
                    let changes = vec![(Space::Meta, key.to_vec(), None)];
                    store.write(Batch { changes });
                }
            }
            let mut effects = Vec::new();
            let reads = store.reads();
            node.handle(now, input, store, &mut effects);
            self.work.add_step(reads, store.reads());
            for event in self.take_events(at) {
                match (&mut self.hanging, &event) {
                    (Some((node, waiting)), StoreEvent::ChunkRead(..) | StoreEvent::PieceRead(..)) if *node == at => {
                        waiting.push(input_of(event))
                    }
                    _ => inputs.push_back((at, input_of(event))),
                }
            }
            for effect in effects {
                let (to, carried) = match effect {
                    Effect::Send(
                        _,
                        Envelope {
                            message: Message::Compare { .. },
                            ..
                        },
                    ) if self.loses_comparisons => continue,
                    Effect::Send(to, envelope) if (self.loses)(at, to.0 as usize - 1, &envelope.message) => continue,
                    Effect::Send(to, envelope) if (self.delays)(at, to.0 as usize - 1, &envelope.message) => {
                        self.delayed.push((at, to.0 as usize - 1, envelope));
                        continue;
                    }
                    Effect::Send(to, mut envelope) => {
                        self.fail_pull(&mut envelope.message);
                        if let Some(held) = self.held.get_mut(&(at, to.0 as usize - 1)) {
                            held.push((node_at(at), envelope));
                            continue;
                        }
                        self.count(at, to.0 as usize - 1, &envelope);
                        let Some(envelope) = self.queue_for_uplink(at, to.0 as usize - 1, envelope) else {
                            continue;
                        };
                        (to, Input::Peer(node_at(at), envelope))
                    }
                    Effect::Load(token, _) => {
                        let loaded = Input::Loaded(token, Ok(()));
                        match (&mut self.hanging, self.hard_disks.get_mut(&at)) {
                            (Some((node, waiting)), _) if *node == at => waiting.push(loaded),
                            (_, Some(disk)) if disk.costs.has_cold_rows => disk.accept_load(now.mono_us, token),
                            _ => inputs.push_back((at, loaded)),
                        }
                        continue;
                    }
                    Effect::Code(op, job) => {
                        let mut fault = |bytes: &mut [u8]| bytes[0] ^= u8::from(self.has_faulty_codec);
                        let result = holdfast_erasure::run_with_fault(&job, &mut fault);
                        match &mut self.held_codings {
                            Some(held) => held.push(Input::Coded(op, result)),
                            None => inputs.push_back((at, Input::Coded(op, result))),
                        }
                        continue;
                    }
                    Effect::ReadOldRecords(cursor) => {
                        let page = OldRecords::read(&self.old_copies[&at][cursor.copy_index], &cursor);
                        (node_at(at), Input::OldRecords(page.ok().map(Box::new)))
                    }
                    Effect::Datagram(..) if self.loses_datagrams => continue,
                    Effect::Datagram(to, bytes) => (to, Input::Datagram(node_at(at), bytes)),
                    Effect::Answer(_, answer) => {
                        self.answers.push(answer);
                        continue;
                    }
                    other => {
                        self.note_effect(at, other);
                        continue;
                    }
                };
                let to = to.0 as usize - 1;
                if to < self.nodes.len() && !self.cut.contains(&(at, to)) {
                    match self.latency_between_us(at, to) {
                        0 => inputs.push_front((to, carried)),
                        latency_us => self
                            .in_transit
                            .entry(now.mono_us + latency_us)
                            .or_default()
                            .push((to, carried)),
                    }
                }
            }
        }
    }

    /// Moves the zones apart, and lets all nodes measure their distances.
    pub(crate) fn spread(&mut self, wide_area: WideArea) {
        let members = self.layout.members();
        let site = |of: &Member| members.iter().position(|other| other.zone == of.zone).unwrap_or(0);
        self.uplinks = Some(Uplinks::new(wide_area, members.iter().map(site).collect()));
        for (from, to) in (0..self.nodes.len().pow(2))
            .map(|pair| (pair / self.nodes.len(), pair % self.nodes.len()))
            .collect::<Vec<_>>()
        {
            self.feed(from, Input::Pinged(node_at(to), 2 * self.latency_between_us(from, to)));
        }
    }

    fn latency_between_us(&self, from: usize, to: usize) -> u64 {
        (self.latency_us)(from, to) + self.uplinks.as_ref().map_or(0, |it| it.round_trip_us(from, to) / 2)
    }

    fn queue_for_uplink(&mut self, from: usize, to: usize, envelope: Envelope) -> Option<Envelope> {
        match self.uplinks.as_mut().filter(|_| !self.cut.contains(&(from, to))) {
            Some(uplinks) => uplinks.queue(self.now.mono_us, from, to, envelope),
            None => Some(envelope),
        }
    }

    /// Puts the transfers that have left their sites on their way, and returns the reports that are due.
    fn advance_uplinks(&mut self) -> Vec<(usize, Input)> {
        let now_us = self.now.mono_us;
        while let Some(sent) = self.uplinks.as_mut().and_then(|uplinks| uplinks.take_sent(now_us)) {
            if !self.cut.contains(&(sent.from, sent.to)) {
                let arrival_us = now_us + self.latency_between_us(sent.from, sent.to);
                let arrival = (sent.to, Input::Peer(node_at(sent.from), sent.envelope));
                self.in_transit.entry(arrival_us).or_default().push(arrival);
            }
        }
        let reports = self.uplinks.as_mut().map(|uplinks| uplinks.take_reports(now_us));
        let moving = reports
            .into_iter()
            .flatten()
            .filter(|(link, _)| !self.cut.contains(link));
        moving
            .map(|((from, to), report)| (from, Input::Link(node_at(to), report)))
            .collect()
    }

    /// Notes an effect that leads to no further input.
    fn note_effect(&mut self, at: usize, effect: Effect) {
        match effect {
            Effect::Withdraw { to, op, .. } => {
                self.uplinks
                    .iter_mut()
                    .for_each(|it| it.withdraw(at, to.0 as usize - 1, op));
            }
            Effect::LayoutAnswer(_, answer) => self.layout_answer = Some(answer),
            Effect::Salvaged(_, outcome) => self.salvaged = Some(outcome),
            Effect::LayoutChanged(layout) if layout.role(node_at(at)).is_none() => self.freeze(at),
            Effect::PutDataAside | Effect::PutDamagedRowsAside => self.put_aside.extend([at]),
            Effect::StartAgain => self.again.extend([at]),
            Effect::Event(event) => self.events.push(event),
            Effect::Notice(notice @ Notice::DeletionRefused { .. }) if self.fault.is_none() => panic!("{notice:?}"),
            Effect::Notice(notice) => self.notices.push(notice),
            _ => {}
        }
    }

    /// Counts a message that is neither lost nor held back.
    fn count(&mut self, from: usize, to: usize, envelope: &Envelope) {
        self.work.add_message(&envelope.message);
        match &envelope.message {
            Message::Compare { .. } | Message::CompareReply { .. } => self.compared_bytes += encode(envelope).0.len(),
            Message::ReadChunk { .. } => self.chunk_questions += 1,
            Message::Piece { ask, .. } if matches!(**ask, PieceRequest::Read(_)) => self.asked_for_pieces.push(to),
            _ => {}
        }
        if let Some(sent_bytes) = &mut self.sent_bytes
            && !self.cut.contains(&(from, to))
        {
            let (head, payload) = encode(envelope);
            *sent_bytes += head.len() + payload.len();
        }
    }

    /// Completes the next job of a hard disk, or delivers the next messages in transit, if that is due by then.
    fn step_hardware_until(&mut self, until_us: u64) -> bool {
        let disks = self.hard_disks.iter().filter(|(at, _)| self.stalled != Some(**at));
        let disks = disks.filter_map(|(at, disk)| Some((disk.due_us()?, Some(*at))));
        let departure_us = self.uplinks.as_ref().and_then(Uplinks::next_us);
        let arrival = self
            .in_transit
            .keys()
            .next()
            .copied()
            .into_iter()
            .chain(departure_us)
            .map(|due_us| (due_us, None));
        let Some((due_us, disk)) = disks.chain(arrival).min().filter(|(due_us, _)| *due_us <= until_us) else {
            return false;
        };
        let now_us = self.now.mono_us.max(due_us);
        self.now.wall_ms += now_us / 1_000 - self.now.mono_us / 1_000;
        self.now.mono_us = now_us;
        let inputs = match disk {
            Some(at) => {
                let disk = self.hard_disks.get_mut(&at).expect("a hard disk");
                let inputs = disk.complete(now_us, &mut self.nodes[at].1);
                inputs.into_iter().map(|input| (at, input)).collect()
            }
            None => self
                .in_transit
                .remove(&due_us)
                .unwrap_or_else(|| self.advance_uplinks()),
        };
        inputs.into_iter().for_each(|(at, input)| self.feed(at, input));
        true
    }

    /// Fires the next timer, or the next event of the hardware, if it is due by then.
    fn step_until(&mut self, until_us: u64, wake_us: impl Fn(&Node) -> Option<u64>) -> bool {
        let due = (0..self.nodes.len()).filter_map(|at| Some((wake_us(&self.nodes[at].0)?, at)));
        let due = due.min().filter(|(due_us, _)| *due_us <= until_us);
        if self.step_hardware_until(due.map_or(until_us, |(due_us, _)| due_us)) {
            return true;
        }
        let Some((due_us, at)) = due else {
            return false;
        };
        let passed_us = due_us.saturating_sub(self.now.mono_us);
        self.now.mono_us += passed_us;
        self.now.wall_ms += passed_us / 1_000;
        self.feed(at, Input::Timer);
        for at in std::mem::take(&mut self.again) {
            self.restart(at);
        }
        true
    }

    /// Lets time pass until no operation waits.
    pub(crate) fn settle(&mut self) {
        for _ in 0..10_000 {
            if !self.step_until(u64::MAX, Node::next_operation_us) {
                return;
            }
        }
        panic!("a timer stays");
    }

    pub(crate) fn pass_to_next_timer(&mut self) {
        self.step_until(u64::MAX, Node::next_timer_us);
    }

    /// Lets time pass, gossip included.
    pub(crate) fn pass_ms(&mut self, time_ms: u64) {
        let until_us = self.now.after_ms(time_ms);
        while self.step_until(until_us, Node::next_timer_us) {}
    }

    /// Lets days pass quickly. Gossip gets a turn only when other work wakes a node, so its verdicts stay as they are.
    pub(crate) fn pass_without_gossip_ms(&mut self, time_ms: u64) {
        let next_us = |node: &Node| {
            let rare = [
                node.next_collection_us(),
                node.next_sweep_us(),
                node.next_compare_us(),
                node.next_strays_us(),
            ];
            rare.into_iter().chain([node.next_operation_us()]).flatten().min()
        };
        let (mono_us, wall_ms) = (self.now.after_ms(time_ms), self.now.wall_ms + time_ms);
        while self.step_until(mono_us, next_us) {}
        (self.now.mono_us, self.now.wall_ms) = (mono_us, wall_ms);
    }

    /// Lets time pass while no node runs, as when their machine hangs.
    pub(crate) const fn hang_ms(&mut self, time_ms: u64) {
        (self.now.mono_us, self.now.wall_ms) = (self.now.after_ms(time_ms), self.now.wall_ms + time_ms);
    }

    /// Lets time pass, and returns what the nodes did meanwhile.
    pub(crate) fn work_in_ms(&mut self, time_ms: u64) -> Work {
        self.work = Work::default();
        self.pass_ms(time_ms);
        self.work
    }

    /// Like [`Self::pass_ms`], but the clock also runs on after the last timer.
    pub(crate) fn pass_whole_ms(&mut self, time_ms: u64) {
        let (mono_us, wall_ms) = (self.now.after_ms(time_ms), self.now.wall_ms + time_ms);
        self.pass_ms(time_ms);
        (self.now.mono_us, self.now.wall_ms) = (mono_us, wall_ms);
    }

    /// Makes a client's request and returns the answer.
    pub(crate) fn ask(&mut self, at: usize, what: Request) -> Answer {
        self.ask_as(7, at, what)
    }

    /// The same with a given request id.
    pub(crate) fn ask_as(&mut self, id: u128, at: usize, what: Request) -> Answer {
        self.begin(id, at, what);
        self.answer()
    }

    /// Begins a client's request without letting time pass.
    pub(crate) fn begin(&mut self, id: u128, at: usize, what: Request) {
        let request = ClientRequest {
            request: RequestId(id),
            deadline_ms: self.deadline_ms,
            what,
        };
        self.feed(at, Input::Client(ClientToken(1), request));
    }

    /// Answers since the last call.
    pub(crate) fn answers(&mut self) -> Vec<Answer> {
        std::mem::take(&mut self.answers)
    }

    /// The one answer since the last call.
    pub(crate) fn answer(&mut self) -> Answer {
        for _ in 0..10_000 {
            if let Some(answer) = self.answers.pop() {
                return answer;
            }
            self.step_until(u64::MAX, Node::next_timer_us);
        }
        panic!("never answered");
    }
}

/// Garbage is due after a minute instead of an hour. Its first home has removed it within eight.
pub(crate) const fn collect_soon(config: &mut NodeConfig) {
    config.dead_wait_ms = 60_000;
}

pub(crate) fn member(id: u64) -> Member {
    Member {
        id: NodeId(id),
        name: format!("n{id}"),
        zone: String::new(),
        host: format!("h{id}"),
        capacity_bytes: 1,
        is_witness: false,
    }
}

pub(crate) const fn node_at(at: usize) -> NodeId {
    NodeId(at as u64 + 1)
}

fn start(config: NodeConfig, store: &mut MemoryStore) -> Node {
    store.set_block_bytes(config.block_bytes);
    Node::start(config, store).expect("starts").0
}
