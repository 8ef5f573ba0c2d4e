//! The finding about a node that reaches other members, which cannot connect back. Replies travel on the connections
//! that the replier dials, so those members count as down there, although they run.

use holdfast_objects::server::NodeControl;
use holdfast_objects::server::conditions::MemberConditions;

use super::{ClusterHealth, FindingKind, HealthFinding};
use crate::layout_change::member_names;
use crate::wording::join_names;

/// Updates this member's `node_unreachable` condition, which counts and names the peers that cannot connect to it.
pub(crate) fn raise_unreachable(conditions: &MemberConditions, node: &dyn NodeControl) {
    let one_way = node.peers().into_iter().filter(|peer| peer.up && peer.is_one_way);
    let (kind, peers) = (
        FindingKind::NodeUnreachable.name(),
        Vec::from_iter(one_way.map(|peer| peer.id)),
    );
    if peers.is_empty() {
        conditions.clear(kind);
    } else {
        conditions.raise(kind, peers.len() as u64, member_names(&node.layout(), peers));
    }
}

impl ClusterHealth<'_> {
    pub(super) fn unreachable_members(&self) -> Option<HealthFinding> {
        let raised = self.raised(FindingKind::NodeUnreachable);
        let peers = match raised[..] {
            [] => return None,
            [(_, only)] if !only.detail.is_empty() => only.detail.as_str(),
            _ => "Other members",
        };
        let places = Vec::from_iter(
            raised
                .iter()
                .map(|(member, _)| format!("{} at {}", member.name, member.address)),
        );
        Some(FindingKind::NodeUnreachable.says(format!(
            "{peers} cannot connect to {}, although the other direction works: NAT or a firewall blocks the node port.",
            join_names(&Vec::from_iter(places.iter().map(String::as_str)))
        )))
    }

    /// How many members cannot connect to this node. `None` if there are none.
    pub(super) fn one_way_count(&self) -> Option<u64> {
        let mut raised = self.raised(FindingKind::NodeUnreachable).into_iter();
        let (_, own) = raised.find(|(member, _)| member.id == self.view.node)?;
        Some(own.count)
    }
}
