//! Tracks the gateways that hold a lease from this node, and when each lease ends.

use std::collections::BTreeMap;
use std::time::Instant;

use holdfast_core::types::ids::NodeId;

use crate::cluster::LEASE;

#[derive(Default)]
pub(in crate::runtime) struct LeaseHolders {
    gateways: BTreeMap<NodeId, Instant>,
    /// Until when untracked servers may hold leases. They would not be asked to confirm a change of the registry.
    pub(super) unknown_until: Option<Instant>,
}

impl LeaseHolders {
    /// Notes that a gateway has asked for a lease or a row. The gateway counts its lease from before it asked.
    pub(in crate::runtime) fn add(&mut self, gateway: NodeId, now: Instant) {
        if self.gateways.insert(gateway, now + LEASE).is_none() {
            self.gateways.retain(|_, until| now < *until);
        }
    }

    /// Records that untracked servers may hold leases: a restart forgets gateways, and a layout may remove members.
    pub(in crate::runtime) fn lose_track(&mut self, now: Instant) {
        self.unknown_until = Some(now + LEASE);
    }

    /// The gateways whose leases may be running, each with the latest end of its lease.
    pub(super) fn gateways(&self, now: Instant) -> Vec<(NodeId, Instant)> {
        let running = self.gateways.iter().filter(|(_, until)| now < **until);
        running.map(|(gateway, until)| (*gateway, *until)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gateway_counts_for_one_lease_after_its_last_request() {
        let (mut holders, now) = (LeaseHolders::default(), Instant::now());
        holders.add(NodeId(1), now);
        holders.add(NodeId(2), now);
        holders.add(NodeId(2), now + LEASE / 2);
        assert_eq!(holders.gateways(now + LEASE), [(NodeId(2), now + LEASE / 2 + LEASE)]);
        holders.add(NodeId(3), now + 2 * LEASE);
        assert_eq!(holders.gateways.len(), 1, "gateways that have gone take no memory");
    }
}
