//! The state of this node's link to each member, from which the status tells a cut link from a dead machine (rule F6).
//! It is derived from the connections and datagrams that exist anyway, so it costs no message.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use holdfast_core::types::ids::NodeId;
use holdfast_core::types::member::state::MemberState;

use crate::clock::unix_ms;
use crate::runtime::RunningNode;

/// How long a link must have been down to count as steady. Members notice a death up to 9 s apart, and their different
/// views in between are no cut.
const STEADY_AFTER: Duration = Duration::from_secs(10);
/// How long a member that has started may take to connect to all others. It exceeds the longest backoff of a dial.
const CONNECTED_WITHIN: Duration = Duration::from_secs(3);

/// What a node knows of its link to another member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LinkState {
    Up,
    /// The link came up, or went down, too recently for all members to agree.
    JustUp,
    JustDown,
    /// The link is down, and nothing arrives from the member.
    Silent,
    /// The member's datagrams arrive, but this node cannot connect to it.
    OnlyInbound,
    /// This node is connected to the member, which cannot connect back.
    OnlyOutbound,
    /// Both connections stand, but the member's datagrams do not arrive, or gossip holds it down.
    WithoutGossip,
}

impl LinkState {
    #[must_use]
    pub const fn is_up(self) -> bool {
        matches!(self, Self::Up | Self::JustUp)
    }

    /// Whether anything arrives from the member, which therefore runs.
    #[must_use]
    pub const fn has_contact(self) -> bool {
        !matches!(self, Self::JustDown | Self::Silent)
    }
}

impl RunningNode {
    /// The link to each other member.
    #[must_use]
    pub fn links(&self) -> BTreeMap<NodeId, LinkState> {
        let gossiped = BTreeMap::from_iter(self.members().into_iter().map(|member| (member.node, member)));
        // A member that starts sends datagrams before the others have connected to it, so a few of them show no cut.
        let is_heard = |node| (self.inner.gossip_socket.get()).is_some_and(|socket| socket.is_heard_steadily(node));
        // Gossip probes one member a second, in turns. It may hold a member up whose datagrams are blocked, because a
        // third member relays the probes, or because a node that hears nobody judges nobody (rule F3).
        let three_turns = STEADY_AFTER.max(Duration::from_secs(3 * gossiped.len() as u64));
        let is_mute = |node| (self.inner.gossip_socket.get()).is_some_and(|at| !at.was_heard_within(node, three_turns));
        let links = self.peers().into_iter().filter_map(|peer| {
            let member = gossiped.get(&peer.id)?;
            let gossiped_for = Duration::from_millis(unix_ms().saturating_sub(member.since_ms));
            let is_steady = peer.unchanged_for >= STEADY_AFTER;
            let state = match member.state {
                // A member that has said goodbye may keep its connections for a while, which is no cut.
                MemberState::Stopped => LinkState::JustDown,
                _ if peer.up && peer.is_one_way => LinkState::OnlyOutbound,
                MemberState::Down if peer.up && is_steady && gossiped_for >= STEADY_AFTER => LinkState::WithoutGossip,
                MemberState::Down if peer.up => LinkState::JustDown,
                _ if peer.up && peer.unchanged_for >= three_turns && is_mute(peer.id) => LinkState::WithoutGossip,
                _ if peer.up && peer.unchanged_for >= CONNECTED_WITHIN => LinkState::Up,
                _ if peer.up => LinkState::JustUp,
                _ if !is_steady => LinkState::JustDown,
                _ if is_heard(peer.id) => LinkState::OnlyInbound,
                _ => LinkState::Silent,
            };
            Some((peer.id, state))
        });
        links.collect()
    }

    /// The members that run twice, each with the addresses of both processes (rule F7).
    #[must_use]
    pub fn twins(&self) -> BTreeMap<NodeId, [SocketAddr; 2]> {
        (self.inner.gossip_socket.get()).map_or_else(BTreeMap::new, |socket| socket.twins(STEADY_AFTER))
    }
}
