//! The members as gossip sees them, for display: each one's state, since when it has held, and its gossiped facts.

use crate::gossip::Gossip;
use crate::types::ids::NodeId;
use crate::types::member::facts::NodeFacts;
use crate::types::member::identity::GossipIdentity;
use crate::types::member::maintenance::MaintenanceMark;
use crate::types::member::state::MemberState;
use crate::types::time::Now;

/// A member as this node sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberView {
    pub node: NodeId,
    /// Whether the member is up, suspected, down or stopped.
    pub state: MemberState,
    /// When the member's state last changed, in Unix milliseconds of this node's clock.
    pub since_ms: u64,
    /// Set while the member is down on purpose, and must cause no alarm.
    pub maintenance: Option<MaintenanceMark>,
    /// How far the member's clock is ahead of this node's (negative: behind), in milliseconds. `None` if the member was
    /// not heard lately.
    pub clock_ahead_ms: Option<i64>,
    /// What the member last gossiped about itself, perhaps before it went down.
    pub facts: Option<NodeFacts>,
}

impl Gossip {
    /// The state of a member. `has_session` says whether this node has a connection to the member.
    pub(crate) fn state_of(&self, now: Now, node: NodeId, has_session: bool) -> MemberState {
        let Some(peer) = self.peers.get(&node) else {
            return MemberState::Up;
        };
        // An isolated node gossips no verdicts, so that it misleads no other member. But it shows a member as down that
        // it neither hears nor is connected to, because that member is useless to it whichever is cut off.
        if self.joined.is_some() && self.is_isolated(now) && !has_session {
            return MemberState::Down;
        }
        peer.state()
    }

    /// A member as this node sees it. The member may be this node itself.
    pub(crate) fn view(&self, now: Now, node: NodeId, has_session: bool) -> MemberView {
        let started_ms = self.joined.map_or(now.wall_ms, |joined| joined.wall_ms);
        MemberView {
            node,
            state: self.state_of(now, node, has_session),
            since_ms: self.peers.get(&node).map_or(started_ms, |peer| peer.since_ms),
            maintenance: self.marks.of(node),
            clock_ahead_ms: self.clocks.ahead_ms(now, node),
            facts: self.facts.of(node).cloned(),
        }
    }

    /// How far this node's clock is ahead of the median of the members' clocks (negative: behind), in milliseconds.
    /// `None` while the difference is within the limit (rule S4).
    pub(crate) const fn clock_off_ms(&self) -> Option<i64> {
        self.clocks.off_ms()
    }

    /// This node's id and gossip generation.
    pub(crate) const fn identity(&self) -> &GossipIdentity {
        self.swim.identity()
    }
}
