//! Remembers which members owe an answer and have been silent since (rule Q2).
//!
//! Gossip needs seconds to hold a member down, and must be slow: once it does, stand-ins write for
//! the member, and hand everything over later. This is a quick guess for the time before, and only
//! changes the order in which members are asked. The member is still sent all that it must store.
//! Any message from it ends this state.

use alloc::collections::BTreeMap;

use crate::types::ids::NodeId;

/// A member that owes an answer for this long, in microseconds, and is silent is unresponsive. This
/// is longer than any round trip between near members, and longer than a busy member takes to send
/// anything.
const UNRESPONSIVE_US: u64 = 150_000;

/// When members were heard, and which of them owe an answer.
#[derive(Debug, Default)]
pub(crate) struct UnresponsivePeers {
    /// When each member was last heard, in monotonic microseconds.
    heard_us: BTreeMap<NodeId, u64>,
    /// When a silent member was asked what it still owes, in monotonic microseconds.
    unanswered_since_us: BTreeMap<NodeId, u64>,
}

impl UnresponsivePeers {
    /// Notes that a member was heard.
    pub(crate) fn received_from(&mut self, node: NodeId, now_us: u64) {
        self.heard_us.insert(node, now_us);
        self.unanswered_since_us.remove(&node);
    }

    /// Notes that a member has not answered a question of that time within the usual time.
    pub(crate) fn did_not_answer(&mut self, node: NodeId, asked_us: u64) {
        if self.heard_us.get(&node).is_none_or(|heard_us| *heard_us <= asked_us) {
            self.unanswered_since_us.entry(node).or_insert(asked_us);
        }
    }

    /// Whether a member should be asked last.
    pub(crate) fn is_unresponsive(&self, node: NodeId, now_us: u64) -> bool {
        let unanswered_since_us = self.unanswered_since_us.get(&node);
        unanswered_since_us.is_some_and(|since_us| now_us >= since_us + UNRESPONSIVE_US)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId(1);

    #[test]
    fn a_member_that_owes_an_answer_is_unresponsive_until_its_next_message() {
        let mut peers = UnresponsivePeers::default();
        peers.received_from(NODE, 1_000);
        peers.did_not_answer(NODE, 2_000);
        peers.did_not_answer(NODE, 50_000);
        assert!(!peers.is_unresponsive(NODE, UNRESPONSIVE_US + 1_999));
        assert!(peers.is_unresponsive(NODE, UNRESPONSIVE_US + 2_000));
        assert!(!peers.is_unresponsive(NodeId(2), UNRESPONSIVE_US + 2_000));
        peers.received_from(NODE, UNRESPONSIVE_US + 3_000);
        assert!(!peers.is_unresponsive(NODE, 10 * UNRESPONSIVE_US));
    }

    #[test]
    fn a_member_that_has_sent_something_since_is_slow_but_not_unresponsive() {
        let mut peers = UnresponsivePeers::default();
        peers.received_from(NODE, 3_000);
        peers.did_not_answer(NODE, 2_000);
        assert!(!peers.is_unresponsive(NODE, 10 * UNRESPONSIVE_US));
    }
}
