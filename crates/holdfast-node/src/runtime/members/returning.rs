//! Nodes that return with an empty disk, and wait for an operator to admit them (rule L7, decision 14).
//!
//! Such a node has lost its key, so it can prove only the cluster secret. That alone admits nobody after the founding.
//!
//! **Invariant**: an approval names a node's id, which is a hash of its public key, so it admits no other node.
//!
//! **Weak**: the address by which a node is matched with a member is its own claim.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use holdfast_core::layout::MEMBERS_MAX;
use holdfast_core::types::ids::NodeId;

use crate::runtime::RunningNode;

/// How long a returning node's request stays listed. It asks every 3 s, and the remainder lets an admitted one start.
const REQUEST_VALID_FOR: Duration = Duration::from_secs(30);
/// An operator's approval stays valid for several join attempts, because our reply to the joining node may be lost.
const APPROVAL_VALID_FOR: Duration = Duration::from_secs(120);

/// A node that has proved the cluster secret, and has the address of a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReturningNode {
    /// The member that the node would replace, because it has come back with that member's address and an empty disk.
    pub former: NodeId,
    /// The id under which the node would join.
    pub id: NodeId,
    /// Whether an operator has admitted the node.
    pub is_approved: bool,
}

#[derive(Default)]
pub(in crate::runtime) struct ReturningNodes {
    /// For the id of each returning node: its former member, and when it last asked.
    requests: BTreeMap<NodeId, (NodeId, Instant)>,
    approvals: BTreeMap<NodeId, Instant>,
}

impl ReturningNodes {
    pub(super) fn note_request(&mut self, id: NodeId, former: NodeId, now: Instant) {
        self.expire(now);
        if self.requests.len() < MEMBERS_MAX || self.requests.contains_key(&id) {
            self.requests.insert(id, (former, now));
        }
    }

    pub(super) fn is_approved(&mut self, id: NodeId, now: Instant) -> bool {
        self.expire(now);
        self.approvals.contains_key(&id)
    }

    fn list(&mut self, now: Instant) -> Vec<ReturningNode> {
        self.expire(now);
        let describe = |(id, (former, _)): (&NodeId, &(NodeId, Instant))| ReturningNode {
            former: *former,
            id: *id,
            is_approved: self.approvals.contains_key(id),
        };
        self.requests.iter().map(describe).collect()
    }

    fn expire(&mut self, now: Instant) {
        self.requests.retain(|_, (_, at)| now - *at < REQUEST_VALID_FOR);
        self.approvals.retain(|_, at| now - *at < APPROVAL_VALID_FOR);
    }
}

impl RunningNode {
    /// The nodes that have lately asked this member to replace a member whose address they have.
    #[must_use]
    pub fn returning_nodes(&self) -> Vec<ReturningNode> {
        self.inner.returning.lock().list(Instant::now())
    }

    /// Lets the returning node `id` join as a spare when it next proves the cluster secret.
    pub fn approve_return(&self, id: NodeId) {
        self.inner.returning.lock().approvals.insert(id, Instant::now());
    }
}
