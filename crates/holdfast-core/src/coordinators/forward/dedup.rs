//! Detects forwarded writes that are delivered twice, so that none is executed twice (rule D7). Refused writes are
//! remembered too, because the forwarding node has already reported the refusal to its client.

use alloc::collections::{BTreeSet, VecDeque};

use crate::types::ids::NodeId;
use crate::wire::message::OpId;

/// How many forwarded writes are remembered. Nodes are connected by TCP, so a duplicate would arrive soon.
const REMEMBERED_MAX: usize = 1_024;

/// The ids of the writes that were most recently forwarded to this node, to detect duplicates.
#[derive(Debug, Default)]
pub(crate) struct ForwardDedup {
    seen: BTreeSet<(NodeId, OpId)>,
    order: VecDeque<(NodeId, OpId)>,
}

impl ForwardDedup {
    /// Remembers a forwarded write, and returns whether this is its first delivery.
    pub(crate) fn is_new(&mut self, from: NodeId, op: OpId) -> bool {
        if !self.seen.insert((from, op)) {
            return false;
        }
        self.order.push_back((from, op));
        if self.order.len() > REMEMBERED_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.seen.remove(&oldest);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_forward_is_recognised_until_it_is_old() {
        let mut dedup = ForwardDedup::default();
        assert!(dedup.is_new(NodeId(1), OpId(7)));
        assert!(!dedup.is_new(NodeId(1), OpId(7)));
        assert!(dedup.is_new(NodeId(2), OpId(7)));
        for op in 0..REMEMBERED_MAX as u64 {
            dedup.is_new(NodeId(3), OpId(op));
        }
        assert!(dedup.is_new(NodeId(1), OpId(7)));
    }
}
