//! Finds out which members are up, by SWIM gossip with suspicion (rules F1 to F5). The crate foca
//! implements SWIM: once per period a node probes another one, and asks others to probe it if it
//! does not answer. If they get no answer either, the node suspects it.
//!
//! This module adds, for members that are known from the layout:
//!
//! - *Each node judges for itself* (`receive.rs`). In SWIM a claimed death is final, so one node
//!   that receives nothing would take the whole cluster down. Here a claimed death is a suspicion,
//!   and each node waits for the refutation itself.
//! - *A node that receives nothing distrusts itself* (`timers.rs`). After [`ISOLATED_AFTER_US`], or
//!   after it was frozen, it judges nobody until it has listened again.
//! - *Suspects are told* that they are suspected: every datagram says what its sender thinks of the
//!   receiver (Lifeguard's buddy system).
//! - *Members that are down are announced to for ever*, at growing intervals.
//! - *Facts*, maintenance marks and clock readings travel in the same datagrams (`facts.rs`,
//!   `maintenance.rs`, `clocks.rs`).
//!
//! **Invariants**: only maintenance marks are written to disk. Gossip never decides who owns what,
//! so a wrong verdict costs a detour and no data.
//!
//! **Weak**: UDP must pass wherever TCP does. The others hold a node down that no datagram reaches,
//! although it could serve.
//!
//! SWIM: Das, Gupta, Motivala, DSN 2002. Lifeguard: Dadgar, Phillips, Currey, 2018.

pub(crate) mod clocks;
pub mod facts;
pub mod maintenance;
pub(crate) mod receive;
pub(crate) mod send;
#[cfg(test)]
mod tests;
pub(crate) mod timers;
pub(crate) mod view;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::num::{NonZeroU8, NonZeroUsize};
use core::time::Duration;
use foca::{Foca, Incarnation, NoCustomBroadcast, PeriodicParams, State as SwimState, TimerToken};

use crate::config::NodeConfig;
pub use crate::gossip::clocks::CLOCK_OFF_MS;
use crate::gossip::clocks::Clocks;
use crate::gossip::facts::FactTable;
use crate::gossip::maintenance::MaintenanceMarks;
use crate::gossip::timers::GossipTimers;
pub use crate::gossip::view::MemberView;
use crate::types::announcement::Announcement;
use crate::types::backoff::Backoff;
use crate::types::event::ClusterEvent;
use crate::types::ids::{NodeId, Partition, Tick};
use crate::types::member::facts::{Hinted, MemberFacts, NodeFacts, PieceFacts, Trust};
use crate::types::member::identity::{Generation, GossipIdentity};
use crate::types::member::maintenance::MaintenanceMark;
use crate::types::member::state::MemberState;
use crate::types::planted::Planted;
use crate::types::random::SeededRandom;
use crate::types::storage::{Batch, ReadError, Storage};
use crate::types::time::Now;
use crate::wire::effect::Effect;
use crate::wire::format::datagram::SWIM_BYTES_MAX;
use crate::wire::format::swim::SwimCodec;

/// The SWIM protocol period: the time between two probes.
pub const PERIOD_US: u64 = 1_000_000;

/// How long a probed member may take to answer before indirect probes are sent. Longer than any round trip on Earth.
const PROBE_TIMEOUT_US: u64 = 400_000;

/// How long a suspected member has to refute the suspicion. Together with the probe, a dead member is considered down
/// after 7 s in a cluster of three. This matters only while it seems connected: a broken connection needs no gossip.
pub const SUSPICION_US: u64 = 5_000_000;

/// A member that this node has not heard of since its start is considered down after this long.
pub(crate) const START_PATIENCE_US: u64 = 10_000_000;

/// A node that has received no gossip for this long assumes that it is isolated. With one member down in a cluster of
/// three, each of the other two receives something in every period, so a few lost datagrams do not matter.
pub const ISOLATED_AFTER_US: u64 = 4_000_000;

pub(crate) type Swim = Foca<GossipIdentity, SwimCodec, SeededRandom, NoCustomBroadcast>;

/// This node's gossip state: SWIM, and the members' facts, maintenance marks and clocks.
pub(crate) struct Gossip {
    me: NodeId,
    planted: Option<Planted>,
    swim: Swim,
    /// foca's current timer token. foca ignores timers with an older token.
    token: TimerToken,
    timers: GossipTimers,
    peers: BTreeMap<NodeId, Peer>,
    facts: FactTable,
    marks: MaintenanceMarks,
    clocks: Clocks,
    /// When this node first announced itself to the members, which it does at its first input.
    joined: Option<Now>,
    /// When the last datagram was received, from any member.
    last_heard_us: u64,
    /// After this process was frozen, it declares no member down before this time.
    unreliable_until_us: u64,
    /// The members that went down or came back, and that the running operations have not been notified of yet.
    verdict_changes: Vec<(NodeId, PeerVerdict)>,
    /// The number of gossip datagrams that were malformed or named the wrong nodes.
    junk_datagrams: u64,
}

/// Whether gossip considers a member down. Operations still use a suspected member, and rule Q2 deals with slow ones.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PeerVerdict {
    Down,
    NotDown,
}

/// What gossip knows of another member.
#[derive(Debug)]
struct Peer {
    generation: Generation,
    incarnation: Incarnation,
    state: SwimState,
    /// When the member's state last changed, in Unix milliseconds.
    since_ms: u64,
    /// When the member is declared down, unless it refutes the suspicion first.
    verdict_due_us: Option<u64>,
    /// When this node next announces itself to the member, while one of the two has lost track of the other.
    announce_due_us: Option<u64>,
    announcements: Backoff,
    /// When this node last corrected the member's mistaken view of it, outside the regular probes.
    last_corrected_us: Option<u64>,
    /// The gossip generation in which the member announced a clean stop.
    stopped_in: Option<Generation>,
    /// The run of the member that has answered over the present connection.
    connected_run: Option<u64>,
    /// The generation that the member must pass, because others still spread facts of another of its runs.
    denied_generation: Generation,
}

impl Peer {
    const fn unheard() -> Self {
        Self {
            generation: Generation::UNKNOWN,
            incarnation: 0,
            state: SwimState::Alive,
            since_ms: 0,
            verdict_due_us: None,
            announce_due_us: None,
            announcements: timers::ANNOUNCEMENTS,
            last_corrected_us: None,
            stopped_in: None,
            connected_run: None,
            denied_generation: Generation::UNKNOWN,
        }
    }

    fn state(&self) -> MemberState {
        match self.state {
            SwimState::Down if self.stopped_in == Some(self.generation) => MemberState::Stopped,
            SwimState::Down => MemberState::Down,
            _ if self.generation == Generation::UNKNOWN => MemberState::Unheard,
            SwimState::Suspect => MemberState::Suspect,
            SwimState::Alive => MemberState::Up,
        }
    }
}

impl Gossip {
    /// Creates the gossip state, with the maintenance marks from disk. Nothing is sent before the node's first input.
    pub(crate) fn start(
        config: &NodeConfig,
        announcement: &Announcement,
        trust: Trust,
        storage: &dyn Storage,
    ) -> Result<Self, ReadError> {
        let Announcement {
            actor,
            boot,
            run,
            bound,
            ..
        } = *announcement;
        let me = config.node;
        let generation = Generation::of_boot(boot);
        let random = SeededRandom::new(config.gossip_seed);
        let swim = Foca::new(
            GossipIdentity { node: me, generation },
            swim_config(),
            random,
            SwimCodec,
        );
        let members = config.layout.members().iter().map(|member| member.id);
        let mut facts = FactTable::default();
        facts.learn(MemberFacts {
            node: me,
            generation,
            version: 1,
            facts: NodeFacts {
                actor,
                boot,
                epoch: config.layout.epoch(),
                format_level: crate::wire::FORMAT_LEVEL,
                disk_used_bytes: 0,
                disk_total_bytes: 0,
                hinted: Hinted::Only(Vec::new()),
                run,
                tick_bound: bound,
                trust,
                is_ending: false,
                pieces: PieceFacts::default(),
            },
        });
        let peers: BTreeMap<NodeId, Peer> = members.filter(|id| *id != me).map(|id| (id, Peer::unheard())).collect();
        let mut clocks = Clocks::default();
        clocks.set_hosts(me, &config.layout);
        Ok(Self {
            me,
            planted: config.planted,
            swim,
            token: 0,
            timers: GossipTimers::new(!peers.is_empty()),
            peers,
            facts,
            marks: MaintenanceMarks::read(storage)?,
            clocks,
            joined: None,
            last_heard_us: 0,
            unreliable_until_us: 0,
            verdict_changes: Vec::new(),
            junk_datagrams: 0,
        })
    }

    pub(crate) fn is_in_maintenance(&self, node: NodeId) -> bool {
        self.marks.of(node).is_some()
    }

    pub(crate) fn is_down(&self, node: NodeId) -> bool {
        self.peers.get(&node).is_some_and(|peer| peer.state == SwimState::Down)
    }

    /// This node's time, corrected by the median if its clock is wrong (rule S4).
    pub(crate) fn corrected(&mut self, clock: Now, effects: &mut Vec<Effect>) -> Now {
        if self.clocks.has_jumped(clock) {
            self.judge_clock(clock, effects);
        }
        self.clocks.corrected(clock)
    }

    /// How far a member's clock is ahead of this node's corrected time, in milliseconds, or `None` if it was not heard.
    pub(crate) fn clock_ahead_ms(&self, clock: Now, node: NodeId) -> Option<i64> {
        let off_ms = self.clocks.off_ms().unwrap_or_default();
        Some(self.clocks.ahead_ms(clock, node)?.saturating_add(off_ms))
    }

    /// Whether a member's clock is near the median. True if the clock or the median is unknown.
    pub(crate) fn is_clock_right(&self, now: Now, node: NodeId) -> bool {
        self.clocks.is_right(now, node)
    }

    /// Whether the clocks of other members confirm this node's.
    pub(crate) fn is_clock_confirmed(&self, clock: Now) -> bool {
        self.clocks.is_confirmed(clock)
    }

    fn judge_clock(&mut self, now: Now, effects: &mut Vec<Effect>) {
        if self.clocks.judge(now) {
            effects.push(Effect::Event(match self.clocks.off_ms() {
                Some(ahead_ms) => ClusterEvent::ClockOff { ahead_ms },
                None => ClusterEvent::ClockRight,
            }));
        }
    }

    /// Returns the members that went down or came back since the last call.
    pub(crate) fn take_verdict_changes(&mut self) -> Vec<(NodeId, PeerVerdict)> {
        core::mem::take(&mut self.verdict_changes)
    }

    /// The number of unusable gossip datagrams that this node has received since its start.
    pub(crate) const fn junk_datagrams(&self) -> u64 {
        self.junk_datagrams
    }

    /// Gossips how full this node's disk is.
    pub(crate) fn set_disk(&mut self, used_bytes: u64, total_bytes: u64) {
        self.facts.change(self.me, |facts| {
            facts.disk_used_bytes = used_bytes;
            facts.disk_total_bytes = total_bytes;
        });
    }

    /// Gossips the bound above all ticks that this node has issued (rule S1).
    pub(crate) fn set_tick_bound(&mut self, bound: Tick) {
        if self.facts.of(self.me).is_some_and(|facts| facts.tick_bound != bound) {
            self.facts.change(self.me, |facts| facts.tick_bound = bound);
        }
    }

    pub(crate) fn set_format_level(&mut self, level: u16) {
        self.facts.change(self.me, |facts| facts.format_level = level);
    }

    /// Gossips whether this node's disk can be trusted.
    pub(crate) fn set_trust(&mut self, trust: Trust) {
        self.facts.change(self.me, |facts| facts.trust = trust);
    }

    /// Gossips whether this node holds strays, is refilling or is damaged, which the layout does not show.
    pub(crate) fn set_piece_facts(&mut self, pieces: PieceFacts) {
        if self.facts.of(self.me).is_some_and(|facts| facts.pieces != pieces) {
            self.facts.change(self.me, |facts| facts.pieces = pieces);
        }
    }

    /// The latest facts that a member is known to have gossiped about itself.
    pub(crate) fn facts_of(&self, node: NodeId) -> Option<&NodeFacts> {
        self.facts.of(node)
    }

    /// Gossips for which partitions this node holds hints.
    pub(crate) fn set_hinted_partitions(&mut self, partitions: &[Partition]) {
        self.facts
            .change(self.me, |facts| facts.hinted = Hinted::of(partitions));
    }

    /// Other members that hold hints for any partition.
    pub(crate) fn all_hint_holders(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.facts.all_hint_holders()
    }

    /// Other members that may hold hints for a partition.
    pub(crate) fn hint_holders(&self, partition: Partition) -> impl Iterator<Item = NodeId> + '_ {
        self.facts.hint_holders(partition)
    }

    /// Marks a member as in maintenance, or clears the mark.
    pub(crate) fn maintain(
        &mut self,
        now: Now,
        node: NodeId,
        on: bool,
        storage: &mut dyn Storage,
        effects: &mut Vec<Effect>,
    ) {
        if node == self.me || self.peers.contains_key(&node) {
            let mark = self.marks.new_mark(node, on, now.wall_ms, self.me);
            self.learn_marks(&[mark], storage, effects);
        }
    }

    fn learn_marks(&mut self, marks: &[MaintenanceMark], storage: &mut dyn Storage, effects: &mut Vec<Effect>) {
        let mut is_news = false;
        for mark in marks {
            let is_member = mark.node == self.me || self.peers.contains_key(&mark.node);
            let was_on = self.marks.of(mark.node).is_some();
            if is_member && self.marks.learn(*mark) {
                is_news = true;
                if was_on != mark.on {
                    let (node, on) = (mark.node, mark.on);
                    effects.push(Effect::Event(ClusterEvent::Maintenance { node, on }));
                }
            }
        }
        if is_news {
            let mut batch = Batch::default();
            self.marks.write(&mut batch);
            storage.write(batch);
        }
    }

    /// Copies the member states that foca has changed into `peers`. Returns the newly suspected members.
    fn adopt_swim_state(&mut self, now: Now, effects: &mut Vec<Effect>) -> Vec<NodeId> {
        let mut suspects = Vec::new();
        for member in self.swim.iter_membership_state() {
            let node = member.id().node;
            let Some(peer) = self.peers.get_mut(&node) else {
                continue;
            };
            let claim = (member.id().generation, member.incarnation(), member.state());
            if claim == (peer.generation, peer.incarnation, peer.state) {
                continue;
            }
            let was = peer.state();
            (peer.generation, peer.incarnation, peer.state) = claim;
            let is = peer.state();
            peer.verdict_due_us = match is {
                // The timer restarts: a suspicion of a later incarnation is a new one, with the full time to refute it.
                MemberState::Suspect => Some(now.after_us(SUSPICION_US)),
                MemberState::Unheard => peer.verdict_due_us,
                MemberState::Up | MemberState::Down | MemberState::Stopped => None,
            };
            if is == MemberState::Suspect {
                suspects.push(node);
            }
            if was == is {
                continue;
            }
            peer.since_ms = now.wall_ms;
            match is {
                MemberState::Down | MemberState::Stopped => {
                    peer.announcements.reset();
                    peer.announce_due_us = Some(now.after_us(PERIOD_US));
                    self.verdict_changes.push((node, PeerVerdict::Down));
                    effects.push(Effect::Event(match is {
                        MemberState::Stopped => ClusterEvent::MemberStopped(node),
                        _ => ClusterEvent::MemberDown(node),
                    }));
                }
                MemberState::Suspect => effects.push(Effect::Event(ClusterEvent::MemberSuspect(node))),
                MemberState::Up => effects.push(Effect::Event(ClusterEvent::MemberUp { node, was })),
                MemberState::Unheard => {}
            }
            if was.is_down() {
                self.verdict_changes.push((node, PeerVerdict::NotDown));
            }
        }
        suspects
    }
}

/// The settings of the SWIM library foca. Its handling of down members is off, because `timers.rs` does that.
const fn swim_config() -> foca::Config {
    foca::Config {
        probe_period: Duration::from_micros(PERIOD_US),
        probe_rtt: Duration::from_micros(PROBE_TIMEOUT_US),
        num_indirect_probes: NonZeroUsize::new(3).unwrap(),
        // Each membership update is repeated in this many messages: enough for hundreds of members, at a few bytes
        // each.
        max_transmissions: NonZeroU8::new(10).unwrap(),
        suspect_to_down_after: Duration::from_micros(SUSPICION_US),
        remove_down_after: None,
        max_packet_size: NonZeroUsize::new(SWIM_BYTES_MAX).unwrap(),
        notify_down_members: true,
        periodic_announce: None,
        periodic_announce_to_down_members: None,
        // foca gossips only while it has updates, and at the period of the probes, so that it wakes no idle node.
        periodic_gossip: Some(PeriodicParams {
            frequency: Duration::from_micros(PERIOD_US),
            num_members: NonZeroUsize::new(3).unwrap(),
        }),
    }
}
