//! Recent events of this node, for clients that connect later.
//!
//! Events are stored unformatted. Formatting looks up names in the whole cluster, and most events
//! are never read.

use std::collections::VecDeque;

use holdfast_core::types::event::ClusterEvent;
use holdfast_objects::server::EventNotice;

/// How many recent events are kept about nodes, and how many about keys.
const KEPT_MAX: usize = 100;

/// Recent events. Events about single keys are kept separately, because there are many and they
/// would displace those about nodes.
#[derive(Default)]
pub(super) struct EventHistory {
    count: u64,
    of_nodes: VecDeque<(u64, EventNotice)>,
    of_keys: VecDeque<(u64, EventNotice)>,
}

impl EventHistory {
    pub(super) fn keep(&mut self, notice: EventNotice) {
        let kept = if is_of_key(&notice) {
            &mut self.of_keys
        } else {
            &mut self.of_nodes
        };
        if kept.len() == KEPT_MAX {
            kept.pop_front();
        }
        kept.push_back((self.count, notice));
        self.count += 1;
    }

    /// All events, oldest first.
    pub(super) fn all(&self) -> Vec<EventNotice> {
        let mut all: Vec<_> = self.of_nodes.iter().chain(&self.of_keys).collect();
        all.sort_by_key(|(number, _)| *number);
        all.into_iter().map(|(_, notice)| notice.clone()).collect()
    }
}

/// Whether an event is about a single key. There may be thousands of these a second.
const fn is_of_key(notice: &EventNotice) -> bool {
    use ClusterEvent::{
        ChunkShort, CodingMismatch, CopiesLost, HintDelivered, HintStored, Mended, PiecesDiffer, Repaired,
        SiblingsMade, SiblingsResolved,
    };
    matches!(
        notice,
        EventNotice::Happened {
            event: HintStored { .. }
                | HintDelivered { .. }
                | Repaired { .. }
                | Mended { .. }
                | CopiesLost { .. }
                | PiecesDiffer { .. }
                | CodingMismatch { .. }
                | ChunkShort { .. }
                | SiblingsMade { .. }
                | SiblingsResolved { .. },
            ..
        }
    )
}

#[cfg(test)]
mod tests {
    use holdfast_core::types::event::ClusterEvent;
    use holdfast_core::types::ids::{BucketId, NodeId, ObjectKey};

    use super::{EventHistory, KEPT_MAX};
    use holdfast_objects::server::EventNotice;

    fn happened(event: ClusterEvent) -> EventNotice {
        EventNotice::Happened { at_ms: 1, event }
    }

    fn stored(key: usize) -> EventNotice {
        let of = ObjectKey {
            bucket: BucketId(1),
            key: key.to_string(),
        };
        happened(ClusterEvent::HintStored { home: NodeId(2), of })
    }

    #[test]
    fn events_of_keys_do_not_displace_events_of_nodes() {
        let down = happened(ClusterEvent::MemberDown(NodeId(2)));
        let mut past = EventHistory::default();
        past.keep(down.clone());
        for key in 0..KEPT_MAX + 50 {
            past.keep(stored(key));
        }
        past.keep(happened(ClusterEvent::Rejoined));
        let all = past.all();
        assert_eq!(all.len(), KEPT_MAX + 2);
        assert_eq!((&all[0], &all[1]), (&down, &stored(50)));
        assert_eq!(all.last(), Some(&happened(ClusterEvent::Rejoined)));
    }
}
