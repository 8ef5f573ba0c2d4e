//! Remembers which members owe an answer and have been silent since they were asked (rule Q2).
//!
//! Gossip needs seconds to declare a member down, and must be slow: once it does, stand-ins write for the member, and
//! hand everything over later. *Unresponsive* is a quick guess for the time before, and only changes the order in which
//! members are asked. The member is still sent all that it must store. Any message from it ends this state.

use alloc::collections::BTreeMap;

use crate::types::ids::NodeId;

/// A member that owes an answer and stays silent for this many microseconds is unresponsive. The time is longer than
/// any round trip between near members, and longer than a busy member takes to send anything.
const UNRESPONSIVE_US: u64 = 150_000;

/// When each member was last heard, and which members owe an answer.
#[derive(Debug, Default)]
pub(crate) struct UnresponsivePeers {
    /// When each member was last heard, in monotonic microseconds.
    heard_us: BTreeMap<NodeId, u64>,
    /// For each silent member, when its first unanswered request was sent, in monotonic microseconds.
    unanswered_since_us: BTreeMap<NodeId, u64>,
}

impl UnresponsivePeers {
    /// Records that a message of a member has arrived, so that the member no longer counts as unresponsive.
    pub(crate) fn received_from(&mut self, node: NodeId, now_us: u64) {
        self.heard_us.insert(node, now_us);
        self.unanswered_since_us.remove(&node);
    }

    /// Records that a member has not answered a request sent at `asked_us` within the usual time.
    pub(crate) fn did_not_answer(&mut self, node: NodeId, asked_us: u64) {
        if self.heard_us.get(&node).is_none_or(|heard_us| *heard_us <= asked_us) {
            self.unanswered_since_us.entry(node).or_insert(asked_us);
        }
    }

    /// Whether a member has owed an answer for so long that it should be asked last.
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
