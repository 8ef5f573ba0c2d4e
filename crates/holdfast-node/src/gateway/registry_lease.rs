//! A gateway's part in the lease of the registry (rules B4, B7). It gets the remaining time of a node's lease together
//! with the rows that have changed, and drops a row at once when a node invalidates it.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use holdfast_core::types::ids::{NodeId, Tick};
use tokio::time::timeout;
use tracing::warn;

use super::registry_cache::RegistryCache;
use crate::cluster::WeakClusterClient;
use crate::lease_protocol::{LeaseCalls, LeaseMessage, LeaseReply, LeaseRequest};
use crate::peer::NodeConnections;
use crate::random::random_u64;

/// How long a gateway waits for a lease. Its next attempt goes to another node.
const GRANTED_WITHIN: Duration = Duration::from_millis(500);

pub(super) struct RegistryLease {
    pub(super) cache: RegistryCache,
    pub(super) client: OnceLock<WeakClusterClient>,
    calls: LeaseCalls,
    /// Lease requests go to the first connected node from this id on. A random start spreads gateways over the nodes.
    ask_from: AtomicU64,
}

impl RegistryLease {
    pub(super) fn new() -> Self {
        Self {
            cache: RegistryCache::default(),
            client: OnceLock::new(),
            calls: LeaseCalls::default(),
            ask_from: AtomicU64::new(random_u64()),
        }
    }

    /// Asks a node for a new lease, and returns whether it got one. Only one renewal may run at a time, because each
    /// reply lists the changes since the one before.
    pub(super) async fn renew(&self, nodes: &NodeConnections) -> bool {
        let Some(node) = self.node_to_ask(nodes) else {
            return false;
        };
        let (asked_at, request) = (Instant::now(), LeaseRequest::ShareWithGateway(self.cache.digest()));
        if let Ok(LeaseReply::Granted(grant)) = timeout(GRANTED_WITHIN, self.call(nodes, node, request)).await
            && let Some(start) = asked_at.checked_sub(grant.age)
        {
            self.cache.renew(start, &grant, Instant::now());
            return true;
        }
        self.ask_from.store(node.0.wrapping_add(1), Ordering::Relaxed);
        false
    }

    /// Whether all members confirm this write of a row. The caller needs a timeout.
    pub(super) async fn confirm_change(&self, nodes: &NodeConnections, row_key: &str, tick: Tick) -> bool {
        let Some(node) = self.node_to_ask(nodes) else {
            return false;
        };
        let request = LeaseRequest::ConfirmEverywhere(row_key.to_owned(), tick);
        self.call(nodes, node, request).await == LeaseReply::Confirmed
    }

    pub(super) fn receive(&self, nodes: &NodeConnections, from: NodeId, head: &[u8]) {
        match LeaseMessage::decode(head) {
            Ok(LeaseMessage::Reply(number, reply)) => self.calls.deliver(from, number, reply),
            Ok(LeaseMessage::Request(number, LeaseRequest::Invalidate(row_key))) => {
                self.cache.invalidate(&row_key, Instant::now());
                if let Some(client) = self.client.get().and_then(WeakClusterClient::upgrade) {
                    client.forget_reads(&row_key);
                }
                nodes.send(
                    from,
                    LeaseMessage::Reply(number, LeaseReply::Confirmed).encode(),
                    Bytes::new(),
                );
            }
            _ => warn!(%from, "ignored an unknown message about leases; run gateway and nodes in the same version"),
        }
    }

    fn node_to_ask(&self, nodes: &NodeConnections) -> Option<NodeId> {
        nodes.next_connected(NodeId(self.ask_from.load(Ordering::Relaxed)))
    }

    async fn call(&self, nodes: &NodeConnections, node: NodeId, request: LeaseRequest) -> LeaseReply {
        self.calls
            .call(node, request, |head| nodes.send(node, head, Bytes::new()))
            .await
    }
}
