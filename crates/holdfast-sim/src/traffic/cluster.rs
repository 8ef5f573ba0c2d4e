//! Nodes whose messages are counted. The network loses nothing, unless a whole site is cut off.
//!
//! The simulator's `World` does not fit here: its checkers inspect every pair of members each second,
//! and it leaves out the timers of comparisons and garbage collection.

use std::sync::Arc;

use holdfast_core::config::{COLLECTION_PARTS_MAX, COMPARE_EVERY_MS, LIVES_KEPT, NodeConfig, SCRUB_EVERY_MS};
use holdfast_core::layout::{Layout, LayoutChange, LayoutStamp};
use holdfast_core::node::{Input, Node};
use holdfast_core::types::erasure::BLOCK_BYTES;
use holdfast_core::types::fingerprint::FingerprintKey;
use holdfast_core::types::ids::{ActorId, ClusterId, NodeId, Partition, RequestId};
use holdfast_core::types::storage::Storage;
use holdfast_core::types::time::Now;
use holdfast_core::wire::effect::{ClientToken, Effect};
use holdfast_core::wire::message::Envelope;
use holdfast_core::wire::request::{Answer, ClientRequest, Request};
use holdfast_store::MemoryStore;

use super::counts::TrafficCounts;
use crate::hard_disk::input_of;
use crate::rng::{Rng, Stream};
use crate::truth::EPOCH_MS;
use crate::uplinks::{Uplinks, WideArea};
use crate::world::queue::EventQueue;

/// A fifth of the default, so that the gate takes one minute and a measurement sees a whole collection.
const MESSAGE_LIFE_MS: u64 = 12_000;

/// Garbage is due within the warm-up. The first sweep follows after this time, and the next one after the run.
const DEAD_WAIT_MS: u64 = 12_000;

/// The time that a message takes, and an operation of a disk.
const LATENCY_US: u64 = 500;

/// A message up to this size overtakes the queue of an uplink, because connections share a link packet by packet.
const OVERTAKING_BYTES_MAX: usize = 1_000;

pub(super) const SECOND_US: u64 = 1_000_000;

struct Member {
    node: Node,
    store: MemoryStore,
    /// When the next `Timer` input is planned.
    timer_us: Option<u64>,
    /// The time that an operation of its disk takes.
    disk_us: u64,
}

/// The node at index `i` has the id `i + 1`. All clocks show the true time.
pub(super) struct CountedCluster {
    pub(super) layout: Arc<Layout>,
    members: Vec<Member>,
    inputs: EventQueue<(usize, Input)>,
    now_us: u64,
    last_request: u64,
    counts: TrafficCounts,
    /// `None`: the zones are as close as any two members.
    uplinks: Option<Uplinks>,
    /// The members that are cut off from the others.
    away: Vec<usize>,
}

impl CountedCluster {
    /// Starts all members at once. They connect to each other within a second.
    pub(super) fn start(layout: Arc<Layout>) -> Self {
        let (count, mut rng) = (layout.members().len(), Rng::new(0, Stream::World));
        let (mut members, mut inputs) = (Vec::new(), EventQueue::new());
        for at in 0..count {
            let mut store = MemoryStore::new();
            let (node, first_write) = Node::start(config(node_at(at), &layout), &mut store).expect("an empty disk");
            store.sync();
            inputs.push(0, (at, Input::Synced(first_write)));
            for peer in (0..count).filter(|peer| *peer != at) {
                inputs.push(rng.between(LATENCY_US, SECOND_US), (at, Input::PeerUp(node_at(peer))));
            }
            members.push(Member {
                node,
                store,
                timer_us: None,
                disk_us: LATENCY_US,
            });
        }
        Self {
            layout,
            members,
            inputs,
            now_us: 0,
            last_request: 0,
            counts: TrafficCounts::new(count),
            uplinks: None,
            away: Vec::new(),
        }
    }

    /// Returns what is sent and written during a phase.
    pub(super) fn count(&mut self, phase: impl FnOnce(&mut Self)) -> TrafficCounts {
        self.counts = TrafficCounts::new(self.members.len());
        phase(self);
        std::mem::replace(&mut self.counts, TrafficCounts::new(self.members.len()))
    }

    /// Plans a client's request to a node.
    pub(super) fn submit(&mut self, at: usize, after_us: u64, what: Request) -> RequestId {
        self.last_request += 1;
        let request = ClientRequest {
            request: RequestId(self.last_request.into()),
            deadline_ms: 10_000,
            what,
        };
        let input = Input::Client(ClientToken(self.last_request), request);
        self.inputs.push(self.now_us + after_us, (at, input));
        RequestId(self.last_request.into())
    }

    pub(super) fn store(&self, node: NodeId) -> &MemoryStore {
        &self.members[node.0 as usize - 1].store
    }

    /// Puts each zone behind an uplink, and lets the members measure their distances.
    pub(super) fn spread(&mut self, wide_area: WideArea) {
        let members = self.layout.members();
        let first_in = |zone: &String| members.iter().position(|other| other.zone == *zone).unwrap_or(0);
        let uplinks = Uplinks::new(wide_area, members.iter().map(|of| first_in(&of.zone)).collect());
        for (from, to) in pairs(members.len()) {
            let pinged = Input::Pinged(node_at(to), uplinks.round_trip_us(from, to));
            self.inputs.push(self.now_us, (from, pinged));
        }
        self.uplinks = Some(uplinks);
    }

    /// Takes the uplinks away, with all that waits for them, so that clients write quickly.
    pub(super) fn gather(&mut self) {
        self.uplinks = None;
    }

    /// Cuts these members off from the others, and reconnects those that were cut off before.
    pub(super) fn set_away(&mut self, away: &[NodeId]) {
        let before = std::mem::replace(&mut self.away, away.iter().map(|id| id.0 as usize - 1).collect());
        for (from, to) in pairs(self.members.len()) {
            let input = match (before.contains(&from) != before.contains(&to), self.is_cut(from, to)) {
                (false, true) => Input::PeerDown(node_at(to)),
                (true, false) => Input::PeerUp(node_at(to)),
                _ => continue,
            };
            self.inputs.push(self.now_us, (from, input));
        }
    }

    fn is_cut(&self, from: usize, to: usize) -> bool {
        self.away.contains(&from) != self.away.contains(&to)
    }

    /// Gives each member's disk a different latency, evenly spaced up to `longest_us`.
    pub(super) fn spread_disk_times(&mut self, longest_us: u64) {
        let count = self.members.len() as u64;
        for (rank, member) in (1..).zip(&mut self.members) {
            member.disk_us = longest_us * rank / count;
        }
    }

    /// Queues an operator's request to change the layout as the first member's next input.
    pub(super) fn change_layout(&mut self, change: LayoutChange) {
        self.last_request += 1;
        let input = Input::ChangeLayout(ClientToken(self.last_request), change);
        self.inputs.push(self.now_us, (0, input));
    }

    /// The layout that the first member has now.
    pub(super) fn first_layout(&self) -> &Layout {
        self.members[0].node.layout()
    }

    pub(super) fn have_all_left(&self, stamp: LayoutStamp) -> bool {
        self.members.iter().all(|member| member.node.layout().stamp() > stamp)
    }

    /// Lets the member with the highest id gossip that it holds hints for a partition.
    pub(super) fn announce_hints(&mut self, partition: Partition) {
        if let Some(last) = self.members.last_mut() {
            last.node.set_hinted_partitions(&[partition]);
        }
    }

    /// Whether that news has reached all other members.
    pub(super) fn do_all_know_of_hints(&self, partition: Partition) -> bool {
        let mut others = self.members.iter().rev().skip(1);
        others.all(|member| !member.node.hint_holders(partition).is_empty())
    }

    pub(super) fn has_garbage(&self) -> bool {
        self.members.iter().any(|member| member.node.garbage().bytes > 0)
    }

    pub(super) fn run_for_s(&mut self, seconds: u64) {
        self.run_for_us(seconds * SECOND_US);
    }

    pub(super) fn run_for_us(&mut self, time_us: u64) {
        let until_us = self.now_us + time_us;
        loop {
            let uplinks_us = self.uplinks.as_ref().and_then(Uplinks::next_us);
            let next_us = self.inputs.next_at_us().into_iter().chain(uplinks_us).min();
            let Some(at_us) = next_us.filter(|at_us| *at_us < until_us) else {
                break;
            };
            self.now_us = at_us;
            if uplinks_us == Some(at_us) {
                self.advance_uplinks();
            } else if let Some((_, (at, input))) = self.inputs.pop()
                // A timer that an earlier one has replaced stays in the queue.
                && (!matches!(input, Input::Timer) || self.members[at].timer_us.take_if(|us| *us == at_us).is_some())
            {
                self.feed(at, input);
            }
        }
        self.now_us = until_us;
    }

    fn advance_uplinks(&mut self) {
        let now_us = self.now_us;
        while let Some(sent) = self.uplinks.as_mut().and_then(|uplinks| uplinks.take_sent(now_us)) {
            self.deliver(sent.from, sent.to, Input::Peer(node_at(sent.from), sent.envelope));
        }
        let reports = self.uplinks.as_mut().map(|uplinks| uplinks.take_reports(now_us));
        for ((from, to), report) in reports.into_iter().flatten() {
            self.inputs.push(now_us, (from, Input::Link(node_at(to), report)));
        }
    }

    fn send(&mut self, from: usize, to: usize, envelope: Envelope) {
        if self.is_cut(from, to) {
            return;
        }
        let bytes = self.counts.add_message(self.now_us, from, &envelope);
        if let Some(uplinks) = self.uplinks.as_mut().filter(|uplinks| uplinks.are_apart(from, to)) {
            self.counts.crossed_bytes += bytes as u64;
            if bytes > OVERTAKING_BYTES_MAX {
                return uplinks.push(self.now_us, from, to, envelope);
            }
        }
        self.deliver(from, to, Input::Peer(node_at(from), envelope));
    }

    fn deliver(&mut self, from: usize, to: usize, input: Input) {
        if !self.is_cut(from, to) {
            let distance_us = self.uplinks.as_ref().map_or(0, |it| it.round_trip_us(from, to) / 2);
            self.inputs.push(self.now_us + LATENCY_US + distance_us, (to, input));
        }
    }

    fn feed(&mut self, at: usize, input: Input) {
        let Member {
            node,
            store,
            timer_us,
            disk_us,
        } = &mut self.members[at];
        let now = Now {
            wall_ms: EPOCH_MS + self.now_us / 1_000,
            mono_us: self.now_us,
        };
        let (mut effects, written) = (Vec::new(), store.last_write());
        node.handle(now, input, store, &mut effects);
        self.counts.batches += store.last_write().0 - written.0;
        for event in store.take_events() {
            self.inputs.push(self.now_us + *disk_us, (at, input_of(event)));
        }
        if let Some(wanted_us) = node.next_timer_us().map(|wanted_us| wanted_us.max(now.mono_us + 1))
            && timer_us.is_none_or(|planned_us| wanted_us < planned_us)
        {
            *timer_us = Some(wanted_us);
            self.inputs.push(wanted_us, (at, Input::Timer));
        }
        for effect in effects {
            self.carry_out(at, effect);
        }
    }

    fn carry_out(&mut self, at: usize, effect: Effect) {
        match effect {
            Effect::Send(to, envelope) => self.send(at, to.0 as usize - 1, envelope),
            Effect::Withdraw { to, op, .. } => {
                if let Some(uplinks) = &mut self.uplinks {
                    uplinks.withdraw(at, to.0 as usize - 1, op);
                }
            }
            Effect::Datagram(to, datagram) => {
                self.counts.add_datagram(at, &datagram);
                self.deliver(at, to.0 as usize - 1, Input::Datagram(node_at(at), datagram));
            }
            Effect::Load(token, _) => self.inputs.push(self.now_us, (at, Input::Loaded(token, Ok(())))),
            Effect::Code(op, job) => {
                let coded = Input::Coded(op, holdfast_erasure::run(&job));
                self.inputs.push(self.now_us, (at, coded));
            }
            Effect::Answer(_, Answer::WriteFailed(_) | Answer::ReadFailed(_))
            | Effect::Notice(_)
            | Effect::PutDataAside
            | Effect::PutDamagedRowsAside
            | Effect::ReadOldRecords(_)
            | Effect::Salvaged(..)
            | Effect::AskReadOnlyDisks(..)
            | Effect::StartAgain => panic!("n{at} has no fault, but says {effect:?}"),
            Effect::Answer(..)
            | Effect::Found(..)
            | Effect::RegistryChanged(_)
            | Effect::LayoutChanged(_)
            | Effect::LayoutAnswer(..)
            | Effect::Event(_) => {}
        }
    }
}

/// All ordered pairs of different members.
fn pairs(members: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..members).flat_map(move |from| (0..members).filter(move |to| *to != from).map(move |to| (from, to)))
}

const fn node_at(at: usize) -> NodeId {
    NodeId(at as u64 + 1)
}

fn config(node: NodeId, layout: &Arc<Layout>) -> NodeConfig {
    NodeConfig {
        cluster: ClusterId(1),
        node,
        layout: Arc::clone(layout),
        fresh_actor: ActorId(node.0),
        started_ms: EPOCH_MS,
        is_disk_lost: false,
        gives_up_lost_data: false,
        kernel: [1; 16],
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
        gossip_seed: node.0,
        planted: None,
    }
}
