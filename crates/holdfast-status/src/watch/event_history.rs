//! Recent events of this node, for clients that connect later.
//!
//! Events are stored unformatted. Formatting looks up names in the whole cluster, and most events
//! are never read.

use std::collections::{HashMap, VecDeque};
use std::mem::{Discriminant, discriminant};

use holdfast_core::types::event::ClusterEvent;
use holdfast_objects::server::EventNotice;

/// How many recent events of each kind are kept.
const KEPT_MAX: usize = 100;

/// The variant of a `ClusterEvent`, or `None` for `EventNotice::Missed`.
type Kind = Option<Discriminant<ClusterEvent>>;

/// Recent events, each with its sequence number. Every kind has its own limit, because thousands of read repairs
/// would otherwise displace a rare event, such as a lost copy.
#[derive(Default)]
pub(super) struct EventHistory {
    count: u64,
    by_kind: HashMap<Kind, VecDeque<(u64, EventNotice)>>,
}

impl EventHistory {
    pub(super) fn keep(&mut self, notice: EventNotice) {
        let kind = match &notice {
            EventNotice::Happened { event, .. } => Some(discriminant(event)),
            EventNotice::Missed(_) => None,
        };
        let kept = self.by_kind.entry(kind).or_default();
        if kept.len() == KEPT_MAX {
            kept.pop_front();
        }
        kept.push_back((self.count, notice));
        self.count += 1;
    }

    /// All events, oldest first.
    pub(super) fn all(&self) -> Vec<EventNotice> {
        let mut all: Vec<_> = self.by_kind.values().flatten().collect();
        all.sort_by_key(|(number, _)| *number);
        all.into_iter().map(|(_, notice)| notice.clone()).collect()
    }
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

    fn object(key: usize) -> ObjectKey {
        ObjectKey {
            bucket: BucketId(1),
            key: key.to_string(),
        }
    }

    fn stored(key: usize) -> EventNotice {
        let (home, of) = (NodeId(2), object(key));
        happened(ClusterEvent::HintStored { home, of })
    }

    #[test]
    fn frequent_events_displace_only_their_own_kind() {
        let down = happened(ClusterEvent::MemberDown(NodeId(2)));
        let (home, of) = (NodeId(2), object(0));
        let delivered = happened(ClusterEvent::HintDelivered { home, of });
        let mut past = EventHistory::default();
        past.keep(down.clone());
        past.keep(delivered.clone());
        for key in 0..KEPT_MAX + 50 {
            past.keep(stored(key));
        }
        past.keep(happened(ClusterEvent::Rejoined));
        let all = past.all();
        assert_eq!(all.len(), KEPT_MAX + 3);
        assert_eq!(all[..3], [down, delivered, stored(50)]);
        assert_eq!(all.last(), Some(&happened(ClusterEvent::Rejoined)));
    }
}
