//! Tracks which members are up (rule F1): connected, and not declared down by gossip. Operations in flight are notified
//! when a member is lost.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::bodies::strays::hurry_after_abstention;
use crate::gossip::{MemberView, PeerVerdict};
use crate::node::{Node, NodeDispatch};
use crate::replica::disk::announce::AnnounceOp;
use crate::replica::parts::Parts;
use crate::replica::step::Step;
use crate::types::ids::{NodeId, Partition};
use crate::types::member::facts::NodeFacts;
use crate::types::member::state::MemberState;
use crate::types::time::Now;
use crate::wire::operation::OperationEvent;

impl Node {
    /// Whether a member is connected, and not declared down by gossip. Always true for this node itself.
    #[must_use]
    pub fn is_up(&self, node: NodeId) -> bool {
        self.membership.is_up(node)
    }

    /// The members whose data may differ from this node's: they are down, or no comparison has succeeded since either
    /// side was away (rule A1). Members that are up come first.
    #[must_use]
    pub fn not_caught_up(&self) -> Vec<NodeId> {
        let members = self.config.layout.members().iter().map(|member| member.id);
        let (mut up, down): (Vec<_>, Vec<_>) = members.partition(|member| self.is_up(*member));
        up.retain(|member| *member != self.config.node && !self.anti_entropy.comparisons.has_caught_up_with(*member));
        [up, down].concat()
    }

    /// Every member of the layout as this node sees it, itself included.
    #[must_use]
    pub fn members(&self, now: Now) -> Vec<MemberView> {
        let members = self.config.layout.members().iter().map(|member| member.id);
        let view = |node| {
            self.membership
                .gossip
                .view(now, node, self.membership.is_connected(node))
        };
        members.map(view).collect()
    }

    /// The running members whose release is too old to connect. This node refuses requests beside them (rule L8).
    #[must_use]
    pub fn older_members(&self) -> &[NodeId] {
        &self.membership.older_members
    }

    /// For tests: gossips the format level of another release.
    pub fn pretend_format_level(&mut self, level: u16) {
        self.membership.gossip.set_format_level(level);
    }

    /// What a member last gossiped about itself. The member may be this node.
    #[must_use]
    pub fn facts_of(&self, node: NodeId) -> Option<&NodeFacts> {
        self.membership.gossip.facts_of(node)
    }

    /// How far this node's clock is ahead of the median of the members' clocks (negative: behind),
    /// in milliseconds. `None` while that is within the limit (rule S4).
    #[must_use]
    pub const fn clock_off_ms(&self) -> Option<i64> {
        self.membership.gossip.clock_off_ms()
    }

    /// A member's state, according to gossip and to this node's connection to it.
    #[must_use]
    pub fn member_state(&self, now: Now, node: NodeId) -> MemberState {
        self.membership
            .gossip
            .state_of(now, node, self.membership.is_connected(node))
    }

    /// When gossip or Chord needs [`crate::node::Input::Timer`] next. `None` in a cluster of one.
    #[must_use]
    pub fn next_gossip_us(&self) -> Option<u64> {
        let due_us = [self.membership.gossip.next_us(), self.membership.chord.next_us()];
        due_us.into_iter().flatten().min()
    }

    /// How many gossip datagrams could not be decoded since the start.
    #[must_use]
    pub const fn junk_datagrams(&self) -> u64 {
        self.membership.gossip.junk_datagrams()
    }

    /// This node's generation in gossip.
    #[must_use]
    pub const fn generation(&self) -> u64 {
        self.membership.gossip.identity().generation.0
    }

    /// Publishes by gossip how full this node's disk is.
    pub fn set_disk(&mut self, used_bytes: u64, total_bytes: u64) {
        self.membership.gossip.set_disk(used_bytes, total_bytes);
    }

    /// Sets the size of this node's store, by which the autopilot estimates what a replacement moves.
    pub const fn set_stored_bytes(&mut self, bytes: u64) {
        self.layout_work.stored_bytes = Some(bytes);
    }

    /// Sets the addresses of the members, which this node reports to gateways.
    pub fn set_addresses(&mut self, addresses: Arc<BTreeMap<NodeId, String>>) {
        self.config.addresses = addresses;
    }

    /// Publishes by gossip the partitions for which this node holds hints.
    pub fn set_hinted_partitions(&mut self, partitions: &[Partition]) {
        self.membership.gossip.set_hinted_partitions(partitions);
    }

    /// Other members that hold hints for a partition, according to gossip.
    #[must_use]
    pub fn hint_holders(&self, partition: Partition) -> Vec<NodeId> {
        self.membership.gossip.hint_holders(partition).collect()
    }
}

impl NodeDispatch<'_> {
    pub(super) fn peer_up(&mut self, node: NodeId) {
        if node == self.step.me() {
            return;
        }
        let io = self.step.io_mut();
        io.membership.connected(node);
        io.membership.received_from(io.now, node);
        io.membership.gossip.peer_up(io.clock, node, io.effects);
        io.membership.chord_peer_changed(io.now, io.effects, node, false);
        AnnounceOp::spawn(self.step.replica_mut(), node);
        self.step.anti_entropy_mut().gc_mut().member_connected(node);
        if self.step.is_up(node) {
            self.member_returned(node);
        }
        self.apply_gossip_verdicts();
    }

    pub(super) fn peer_down(&mut self, node: NodeId) {
        if self.step.membership().is_connected(node) {
            self.step.garbage_mut().member_heard(node);
        }
        self.step.io_mut().membership.disconnected(node);
        self.notify_peer_down(node);
    }

    pub(super) fn chord_datagram(&mut self, from: NodeId, bytes: &[u8]) {
        let io = self.step.io_mut();
        if io.config.layout.members().iter().any(|member| member.id == from) {
            io.membership.chord_datagram(io.now, io.effects, from, bytes);
        }
    }

    pub(super) fn gossip_datagram(&mut self, from: NodeId, bytes: &[u8]) {
        let io = self.step.io_mut();
        io.membership.received_from(io.now, from);
        io.pass_to_gossip(from, bytes);
        io.membership.judge_older_members(io.now, &io.config.layout, io.effects);
        self.step.anti_entropy_mut().gc_mut().member_heard(from);
        self.step.disk_mut().note_bounds();
        self.send_layout_if_behind(from);
        self.follow_gossip();
    }

    pub(super) fn timer(&mut self) {
        self.wake_due();
        self.step.anti_entropy_mut().catch_up_after_full_disk();
        let io = self.step.io_mut();
        io.membership.gossip.timer(io.clock, io.effects);
        if !io.membership.older_members.is_empty() {
            io.membership.judge_older_members(io.now, &io.config.layout, io.effects);
        }
        self.follow_gossip();
        let io = self.step.io_mut();
        io.membership.chord_timer(io.now, io.effects);
    }

    /// Reacts to what gossip has learned about other members: whether they are up, and whether they abstain.
    fn follow_gossip(&mut self) {
        self.apply_gossip_verdicts();
        hurry_after_abstention(self.step.replica_mut());
    }

    /// Reacts to members that gossip has newly declared down or up. Operations are notified only of connected members,
    /// because they do not use disconnected ones anyway.
    fn apply_gossip_verdicts(&mut self) {
        for (node, verdict) in self.step.io_mut().membership.gossip.take_verdict_changes() {
            let io = self.step.io_mut();
            let is_down = verdict == PeerVerdict::Down;
            io.membership.chord_peer_changed(io.now, io.effects, node, is_down);
            if is_down {
                self.step.garbage_mut().member_left(node);
            }
            if !self.step.membership().is_connected(node) {
                continue;
            }
            if is_down {
                self.notify_peer_down(node);
            } else {
                AnnounceOp::spawn(self.step.replica_mut(), node);
                self.member_returned(node);
            }
        }
    }

    fn member_returned(&mut self, node: NodeId) {
        let io = self.step.io_mut();
        io.membership.observer.member_returned(io.now, node);
        self.step.anti_entropy_mut().catch_up_with(node);
    }

    /// Notifies every operation in flight that a member is down.
    fn notify_peer_down(&mut self, node: NodeId) {
        self.step.io_mut().membership.observer.member_left(node);
        for id in self.operations.ids() {
            self.wake(id, OperationEvent::PeerDown(node));
        }
    }
}
