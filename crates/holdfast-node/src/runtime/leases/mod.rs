//! A node's part in the lease of the registry (rules B4, B7).
//!
//! `renew` gets the lease and passes it on. `confirm` lets a change be answered before the leases
//! end, and `holders` knows whom it has to ask. This file hands them the messages.
//!
//! **Invariant**: a lost, late or refused message costs only time. The server then reads its rows from
//! a majority, and a change waits for the leases to end. The model `leases` checks the rules.

mod confirm;
mod holders;
mod renew;

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use holdfast_core::types::ids::NodeId;
use parking_lot::{Mutex, RwLock};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tracing::warn;

use crate::cluster::LEASE;
use crate::lease_protocol::{LeaseCalls, LeaseMessage, LeaseReply, LeaseRequest};
use crate::peer::SendOutcome;
use crate::runtime::{Inner, RunningNode};
use holders::LeaseHolders;

/// The most lease requests that a node serves concurrently. Further ones are dropped.
const REQUESTS_MAX: usize = 4_096;

pub(super) struct NodeLeases {
    /// The start of this node's lease: its registry has every change that was chosen before this time.
    pub(super) start: RwLock<Option<Instant>>,
    pub(super) holders: Mutex<LeaseHolders>,
    calls: LeaseCalls,
    requests: Arc<Semaphore>,
}

/// The kind of server that has sent a request.
#[derive(Clone, Copy)]
pub(super) enum Requester {
    Member,
    Gateway,
}

impl NodeLeases {
    /// Creates a node's lease state. `has_run_before` says that an earlier run may have passed on leases.
    pub(super) fn new(has_run_before: bool) -> Self {
        let mut holders = LeaseHolders::default();
        if has_run_before {
            holders.lose_track(Instant::now());
        }
        Self {
            start: RwLock::default(),
            holders: Mutex::new(holders),
            calls: LeaseCalls::default(),
            requests: Arc::new(Semaphore::new(REQUESTS_MAX)),
        }
    }
}

impl Inner {
    pub(super) fn receive_lease_message(self: &Arc<Self>, from: NodeId, requester: Requester, head: &[u8]) {
        match LeaseMessage::decode(head) {
            Ok(LeaseMessage::Reply(number, reply)) => self.leases.calls.deliver(from, number, reply),
            Ok(LeaseMessage::Request(number, request)) => {
                if let (Some(node), Ok(permit)) = (self.running(), self.leases.requests.clone().try_acquire_owned()) {
                    tokio::spawn(async move {
                        let reply = timeout(LEASE, node.serve_lease_request(from, requester, request)).await;
                        let reply = reply.ok().flatten().unwrap_or(LeaseReply::Refused);
                        node.inner
                            .send_lease_message(from, LeaseMessage::Reply(number, reply).encode());
                        drop(permit);
                    });
                }
            }
            Err(_) => warn!(%from, "ignored a message about leases that cannot be decoded; upgrade this node"),
        }
    }

    fn send_lease_message(&self, to: NodeId, head: Vec<u8>) -> SendOutcome {
        let peers = self.peers.get();
        peers.map_or(SendOutcome::Down, |peers| peers.send(to, head, Bytes::new()))
    }

    async fn call_server(&self, to: NodeId, request: LeaseRequest) -> LeaseReply {
        let send = |head| self.send_lease_message(to, head);
        self.leases.calls.call(to, request, send).await
    }
}

impl RunningNode {
    /// Answers a member's or gateway's lease request, or returns `None` to refuse it.
    async fn serve_lease_request(
        &self,
        from: NodeId,
        requester: Requester,
        request: LeaseRequest,
    ) -> Option<LeaseReply> {
        let confirmed = |is_confirmed: bool| is_confirmed.then_some(LeaseReply::Confirmed);
        match (requester, request) {
            (Requester::Member, LeaseRequest::Vouch(stamp)) => self.inner.vouch(stamp).map(LeaseReply::Vouched),
            (Requester::Member, LeaseRequest::Share(stamp)) => {
                self.share_with_member(stamp).await.map(LeaseReply::Granted)
            }
            (Requester::Member, LeaseRequest::Confirm(stamp, row_key, tick)) => {
                confirmed(self.inner.confirm_here(stamp, &row_key, tick).await)
            }
            (Requester::Gateway, LeaseRequest::ShareWithGateway(since)) => {
                self.share_with_gateway(from, since).await.map(LeaseReply::Granted)
            }
            (Requester::Gateway, LeaseRequest::ConfirmEverywhere(row_key, tick)) => {
                confirmed(self.inner.confirm_everywhere(&row_key, tick).await)
            }
            _ => None,
        }
    }
}
