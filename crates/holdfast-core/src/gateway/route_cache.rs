//! A gateway's cache of which nodes hold which partitions.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::layout::{COPIES_BESIDE_WITNESS, LayoutStamp};
use crate::types::ids::{NodeId, Partition, Position};
use crate::types::place::{PARTITION_BITS_MAX, partition_of};
use crate::types::time::Now;
use crate::wire::message::MessageHeader;
use crate::wire::route_reply::KeyRoute;

/// How long a gateway caches a route. An outdated route costs only a detour, since a node that is not a home forwards
/// the request (rule L6).
const ROUTE_LIFE_US: u64 = 60_000_000;

/// The most routes that a gateway caches, however many partitions there are. A bucket's records lie in 16 partitions
/// (in clusters of up to eight nodes), so the routes of a dozen busy buckets fit. Chunks lie anywhere, and most of them
/// need a lookup of one or two hops.
const ROUTES_MAX: usize = 256;

/// Fewer routes often share their third node by chance, also in a cluster without a witness.
const WITNESS_ROUTES_MIN: usize = 4;

/// Recent routes by partition, each with the time at which it expires.
#[derive(Debug, Default)]
pub(crate) struct RouteCache {
    /// log₂ of the number of partitions. 0 while that is unknown.
    partition_bits: u8,
    members: u32,
    /// The era and epoch of the newest layout that any node's message has carried.
    stamp: (u32, u64),
    routes: BTreeMap<Partition, (u64, Vec<NodeId>)>,
}

impl RouteCache {
    /// The cached nodes for a ring position, best first. `None` if the route is unknown or has expired.
    pub(super) fn nodes_of(&self, now: Now, position: Position) -> Option<&[NodeId]> {
        let (until_us, nodes) = self.routes.get(&partition_of(position, self.partition_bits))?;
        (*until_us > now.mono_us).then_some(nodes)
    }

    /// Whether all cached routes have the same third node, as they do beside a witness (rule W1). Routes do not name the
    /// witness. A wrong guess only leaves one home out of the turns.
    pub(super) fn suggests_witness(&self) -> bool {
        let mut thirds = self.routes.values().map(|(_, nodes)| nodes.get(COPIES_BESIDE_WITNESS));
        let first = thirds.next().flatten();
        self.routes.len() >= WITNESS_ROUTES_MIN && first.is_some() && thirds.all(|third| third == first)
    }

    pub(super) fn partition_of(&self, position: Position) -> Partition {
        partition_of(position, self.partition_bits)
    }

    /// Caches a route, and evicts the oldest one if the cache is full.
    pub(super) fn learn(&mut self, now: Now, key_route: KeyRoute) {
        if key_route.partition_bits > PARTITION_BITS_MAX || key_route.nodes.is_empty() {
            return;
        }
        if key_route.partition_bits != self.partition_bits {
            self.routes.clear();
        }
        (self.partition_bits, self.members) = (key_route.partition_bits, key_route.members);
        if self.routes.len() >= ROUTES_MAX {
            let oldest = self.routes.iter().min_by_key(|(_, (until_us, _))| *until_us);
            if let Some(oldest) = oldest.map(|(partition, _)| *partition) {
                self.routes.remove(&oldest);
            }
        }
        let until_us = now.after_us(ROUTE_LIFE_US);
        self.routes.insert(key_route.partition, (until_us, key_route.nodes));
    }

    /// Clears the route cache if a message's header shows a newer layout.
    pub(super) fn note_stamp(&mut self, header: &MessageHeader) {
        if (header.era, header.epoch) > self.stamp {
            self.stamp = (header.era, header.epoch);
            self.routes.clear();
        }
    }

    /// Whether the gateway knows that the layout has changed since the cluster was created.
    pub(super) const fn has_layout_changed(&self) -> bool {
        self.stamp.1 > LayoutStamp::FOUNDING.epoch
    }

    /// Removes a route that has proved wrong.
    pub(super) fn forget(&mut self, position: Position) {
        self.routes.remove(&partition_of(position, self.partition_bits));
    }

    /// The cluster's numbers of members and of partitions, once a node has reported them.
    pub(super) fn sizes(&self) -> Option<(u32, usize)> {
        (self.members > 0).then_some((self.members, 1 << self.partition_bits))
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;

    const fn at(mono_us: u64) -> Now {
        Now { wall_ms: 0, mono_us }
    }

    fn key_route(partition: u16, node: u64) -> KeyRoute {
        KeyRoute {
            partition_bits: 10,
            partition: Partition(partition),
            members: 5,
            nodes: vec![NodeId(node)],
        }
    }

    #[test]
    fn a_route_is_used_for_a_minute_and_for_its_partition_only() {
        let mut routes = RouteCache::default();
        let position = Position(3 << 54);
        assert_eq!((routes.nodes_of(at(0), position), routes.sizes()), (None, None));
        routes.learn(at(0), key_route(3, 7));
        assert_eq!(routes.nodes_of(at(1), position), Some(&[NodeId(7)][..]));
        assert_eq!(routes.nodes_of(at(1), Position(4 << 54)), None);
        assert_eq!(routes.nodes_of(at(ROUTE_LIFE_US), position), None, "expired");
        assert_eq!(routes.sizes(), Some((5, 1024)));
        routes.learn(at(0), key_route(3, 7));
        routes.forget(position);
        assert_eq!(routes.nodes_of(at(1), position), None);
    }

    #[test]
    fn only_a_third_node_that_all_routes_share_suggests_a_witness() {
        let mut routes = RouteCache::default();
        assert!(!routes.suggests_witness());
        for (partition, nodes, suggests) in [
            (0, [1, 2, 3], false),
            (1, [2, 1, 3], false),
            (2, [1, 2, 3], false),
            (3, [2, 1, 3], true),
            (4, [3, 1, 2], false),
        ] {
            let nodes = nodes.map(NodeId).into();
            routes.learn(
                at(0),
                KeyRoute {
                    nodes,
                    ..key_route(partition, 1)
                },
            );
            assert_eq!(routes.suggests_witness(), suggests);
        }
    }

    #[test]
    fn the_number_of_routes_is_bounded_and_impossible_ones_are_ignored() {
        let mut routes = RouteCache::default();
        for partition in 0..=ROUTES_MAX as u16 {
            routes.learn(
                at(u64::from(partition)),
                KeyRoute {
                    partition_bits: 16,
                    ..key_route(partition, 1)
                },
            );
        }
        assert_eq!(routes.routes.len(), ROUTES_MAX);
        assert!(!routes.routes.contains_key(&Partition(0)), "the oldest made room");
        routes.learn(
            at(0),
            KeyRoute {
                partition_bits: 40,
                ..key_route(1, 1)
            },
        );
        assert_eq!(routes.routes.len(), ROUTES_MAX);
    }
}
