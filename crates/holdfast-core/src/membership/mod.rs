//! Tracks the other members, and which of them can be used now (rules F1, Q2).
//!
//! A member is *up* when this node has a connection to it and gossip does not consider it down. [`unresponsive`]
//! remembers which members owe an answer, so that reads ask them last. [`links`] tracks their round-trip times, and
//! what waits for a slow link. [`chord_node`] finds the way to a key for clients that do not know the layout.

pub(crate) mod chord_node;
pub(crate) mod code_facts;
mod half;
mod levels;
mod links;
mod observer;
mod returned;
pub(crate) mod unresponsive;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::config::NodeConfig;
use crate::gossip::Gossip;
use crate::layout::Layout;
use crate::types::ids::NodeId;
use crate::types::response_times::ResponseTimes;
use crate::types::storage::Storage;
use crate::types::time::Now;
use crate::wire::effect::Effect;
use chord_node::ChordNode;
use half::HalfWatch;
use links::Links;
use observer::{HINT_NEWS_US, Observer};
use unresponsive::UnresponsivePeers;

/// How long a read that has its quorum waits for members that may hold a newer write, in microseconds (rule Q3).
pub(crate) const READ_PATIENCE_US: u64 = 2_000_000;

pub(crate) struct Membership {
    me: NodeId,
    pub(crate) gossip: Gossip,
    pub(crate) chord: ChordNode,
    /// Members that this node has a connection to.
    connected: BTreeSet<NodeId>,
    stored_levels: BTreeMap<NodeId, u64>,
    /// The members that gossip shows as running a release below [`crate::wire::PEER_LEVEL_MIN`].
    pub(crate) older_members: Vec<NodeId>,
    /// See [`crate::layout::CodeFacts::returned`].
    pub(crate) returned: BTreeSet<NodeId>,
    unresponsive: UnresponsivePeers,
    pub(crate) links: Links,
    pub(crate) response_times: ResponseTimes,
    pub(crate) observer: Observer,
    pub(crate) half_watch: HalfWatch,
    /// Whether this host has data directories without a running member, from which this node serves reads (rule R6).
    pub(crate) has_read_only_disks: bool,
}

impl Membership {
    pub(crate) fn new(config: &NodeConfig, gossip: Gossip, storage: &dyn Storage) -> Self {
        let members = config.layout.members().iter().map(|member| member.id);
        Self {
            me: config.node,
            gossip,
            chord: ChordNode::new(config.node, members),
            connected: BTreeSet::new(),
            stored_levels: levels::stored_levels(storage),
            older_members: Vec::new(),
            returned: returned::stored_returned(storage, config.layout.stamp()),
            unresponsive: UnresponsivePeers::default(),
            links: Links::default(),
            response_times: ResponseTimes::default(),
            observer: Observer::default(),
            half_watch: HalfWatch::default(),
            has_read_only_disks: false,
        }
    }

    pub(crate) fn set_members(&mut self, clock: Now, before: &Layout, layout: &Layout, effects: &mut Vec<Effect>) {
        self.gossip.set_members(clock, layout, effects);
        let members = layout.members().iter().map(|member| member.id);
        if layout.role(self.me).is_some() && !before.members().iter().map(|member| member.id).eq(members.clone()) {
            self.chord
                .set_members(self.me, members.filter(|node| !self.gossip.is_down(*node)));
        }
    }

    /// Whether a member is connected, and gossip does not consider it down. This node itself is always up.
    pub(crate) fn is_up(&self, node: NodeId) -> bool {
        node == self.me || (self.connected.contains(&node) && !self.gossip.is_down(node))
    }

    pub(crate) fn is_connected(&self, node: NodeId) -> bool {
        self.connected.contains(&node)
    }

    pub(crate) fn connected(&mut self, node: NodeId) {
        self.connected.insert(node);
        self.gossip.set_connected_run(node, None);
        self.half_watch.check_us = 0;
    }

    pub(crate) fn disconnected(&mut self, node: NodeId) {
        self.connected.remove(&node);
        self.gossip.set_connected_run(node, None);
        self.half_watch.check_us = 0;
    }

    /// Notes that a message or datagram of a member has arrived.
    pub(crate) fn received_from(&mut self, now: Now, node: NodeId) {
        self.unresponsive.received_from(node, now.mono_us);
    }

    /// Whether a member owes an answer and is silent, so that it is asked last.
    pub(crate) fn is_unresponsive(&self, now: Now, node: NodeId) -> bool {
        self.was_unresponsive(node, now.mono_us) && !self.links.is_busy(node, now.mono_us)
    }

    fn was_unresponsive(&self, node: NodeId, at_us: u64) -> bool {
        // The first check is only a shortcut that saves looking up the link's latency for responsive members.
        self.unresponsive.is_unresponsive(node, at_us)
            && (self.unresponsive).is_unresponsive(node, at_us.saturating_sub(self.links.slack_us(node)))
    }

    /// Whether a member has been silent for so long that no read should wait for it unless its quorum needs it.
    pub(crate) fn is_long_silent(&self, now: Now, node: NodeId) -> bool {
        self.was_unresponsive(node, now.mono_us.saturating_sub(READ_PATIENCE_US))
    }

    /// Whether a member was away, or this node frozen, so recently that gossip may not have reported the hints yet.
    /// After its own start, this node sees all other members return.
    pub(crate) fn has_just_returned(&self, now: Now, node: NodeId) -> bool {
        self.observer.has_just_returned(now, node) || self.gossip.was_frozen_within(now, HINT_NEWS_US)
    }

    /// Records that `nodes` have not answered a request sent at `asked_us`. This node itself is left out, because it
    /// only waits for its own disk.
    pub(crate) fn note_unanswered(&mut self, nodes: &[NodeId], asked_us: u64) {
        for node in nodes.iter().filter(|node| **node != self.me) {
            self.unresponsive.did_not_answer(*node, asked_us);
        }
    }
}
